//! Reads the closed segments of each log directory at a limited rate, and reports damage. `sendfile` checks no CRC.
//!
//! Each directory has a thread of its own, which ends with the process.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::thread::park_timeout;
use std::time::{Duration, Instant};

use engine::LogDirectoryHealth;
use engine::verify::{Segment, closed};
use logging::rate_limit::LineLimit;
use node::SharedNodeState;
use node::entropy::random_u64;
use ring::rate_limiter::RateLimiter;

/// How soon a damaged segment that was deleted is no longer counted.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(10);

/// Does nothing unless a rate is set.
pub fn start(node: &SharedNodeState) {
    let rate = node.config.values.whole("chiplog.verify.bytes.per.second");
    let interval = node.config.values.millis("chiplog.verify.interval.ms");
    for (n, (id, _)) in node.directories.disks().enumerate().filter(|_| rate > 0) {
        let directories = node.directories.clone();
        let spawned = ring::affinity::spawn_unpinned("verify", move || {
            let mut verifier = Verifier {
                health: directories.health_at(n),
                rate: rate as f64,
                limiter: RateLimiter::default(),
                damaged: BTreeMap::new(),
                counted_at: Instant::now(),
            };
            while !directories.has_failed(id) {
                let began = Instant::now();
                verifier.pass(directories.path_of(id));
                while let Some(left) = interval.checked_sub(began.elapsed()) {
                    park_timeout(left.min(RECOUNT_INTERVAL));
                    verifier.count();
                }
            }
        });
        if let Err(error) = spawned {
            tracing::error!(%error, "could not start a thread; segments are not verified");
        }
    }
}

struct Verifier<'a> {
    health: &'a LogDirectoryHealth,
    rate: f64,
    limiter: RateLimiter,
    damaged: BTreeMap<PathBuf, Segment>,
    counted_at: Instant,
}

impl Verifier<'_> {
    fn pass(&mut self, directory: &Path) {
        let mut partitions = or_warn(closed::partitions(directory));
        // A node that is often restarted would never reach the last ones.
        let first = random_u64() as usize % partitions.len().max(1);
        partitions.rotate_left(first);
        for partition in partitions {
            for segment in or_warn(closed::segments(&partition)) {
                self.verify(segment);
                self.count();
            }
        }
    }

    fn verify(&mut self, segment: Segment) {
        static LINES: LineLimit = LineLimit::few();
        let found = closed::first_damage(&segment, &mut |bytes| {
            self.health.verified_bytes.fetch_add(bytes, Relaxed);
            park_timeout(
                self.limiter
                    .acquire(bytes as f64, self.rate, Instant::now()),
            );
        });
        let Some(finding) = or_warn(found) else {
            self.damaged.remove(&segment.path);
            return;
        };
        if let Some(more) = LINES.due(&segment.path) {
            tracing::error!(%finding, "a segment is damaged, and its readers fail there; see `chiplog segments repair`{more}");
        }
        self.damaged.insert(segment.path.clone(), segment);
    }

    fn count(&mut self) {
        if self.counted_at.elapsed() >= RECOUNT_INTERVAL {
            self.damaged.retain(|_, it| closed::is_current(it));
            self.counted_at = Instant::now();
        }
        self.health
            .damaged_segments
            .store(self.damaged.len() as u64, Relaxed);
    }
}

/// Files are deleted at any time.
fn or_warn<T: Default>(result: io::Result<T>) -> T {
    static LINES: LineLimit = LineLimit::few();
    result.unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound
            && let Some(more) = LINES.due(())
        {
            tracing::warn!(%error, "could not verify segments; the next pass tries again{more}");
        }
        T::default()
    })
}
