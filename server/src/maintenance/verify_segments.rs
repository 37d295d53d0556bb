//! Reads the closed segments of each log directory at a limited rate, and has damage mended (`patch_segments`) or reports it. `sendfile` checks no CRC.
//!
//! Each directory has a thread of its own, which ends with the process.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc;
use std::thread::park_timeout;
use std::time::{Duration, Instant};

use broker::shard::Shard;
use engine::LogDirectoryHealth;
use engine::verify::{Finding, Patch, Segment, closed};
use logging::rate_limit::LineLimit;
use node::entropy::random_u64;
use ring::mailbox::{self, MailboxSender};
use ring::rate_limiter::RateLimiter;

use super::patch_segments::{self, Outcome, Request};

/// How soon a damaged segment that was deleted is no longer counted.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(10);
/// The most places of one segment that are mended in a pass.
const PATCHES_MAX: usize = 16;

/// Does nothing unless a rate is set.
pub fn start(shard: &Rc<Shard>) {
    let node = &shard.node;
    let rate = node.config.values.whole("chiplog.verify.bytes.per.second");
    let interval = node.config.values.millis("chiplog.verify.interval.ms");
    for (n, (id, _)) in node.directories.disks().enumerate().filter(|_| rate > 0) {
        let (directories, (requests, receiver)) = (node.directories.clone(), mailbox::channel(1));
        ring::spawn(patch_segments::serve_forever(shard.clone(), receiver));
        let spawned = ring::affinity::spawn_unpinned("verify", move || {
            let mut verifier = Verifier {
                directory: n,
                requests,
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
    directory: usize,
    requests: MailboxSender<Request>,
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

    /// A segment is read again after each patch, which also shows that the device has kept that.
    fn verify(&mut self, segment: Segment) {
        static LINES: LineLimit = LineLimit::few();
        let mut patches = 0;
        while let Some(finding) = self.first_damage(&segment) {
            let outcome = match Patch::of(&segment, &finding) {
                Some(_) if patches == PATCHES_MAX => {
                    Err("it is damaged in too many places".to_owned())
                }
                Some(patch) => self.request(patch),
                None => Err("the damage cannot be mended in place".to_owned()),
            };
            match outcome {
                _ if !closed::is_current(&segment) => break,
                Ok(source) => {
                    tracing::warn!(%finding, %source, "a segment was damaged, and got those batches from another replica; check the disk")
                }
                Err(cause) => {
                    if let Some(more) = LINES.due(&segment.path) {
                        tracing::error!(%finding, cause, "a segment is damaged, and its readers fail there; see `chiplog segments repair`{more}");
                    }
                    self.damaged.insert(segment.path.clone(), segment);
                    return;
                }
            }
            patches += 1;
        }
        self.damaged.remove(&segment.path);
    }

    fn first_damage(&mut self, segment: &Segment) -> Option<Finding> {
        or_warn(closed::first_damage(segment, &mut |bytes| {
            self.health.verified_bytes.fetch_add(bytes, Relaxed);
            park_timeout(
                self.limiter
                    .acquire(bytes as f64, self.rate, Instant::now()),
            );
        }))
    }

    fn request(&self, patch: Patch) -> Outcome {
        let ((done, outcome), directory) = (mpsc::channel(), self.directory);
        drop(self.requests.try_send(Request {
            patch,
            directory,
            done,
        }));
        outcome.recv().map_err(|_| "the node is stopping")?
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
