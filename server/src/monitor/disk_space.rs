//! The samples of the log directories. Their free space is measured by a timer, since that call may wait for a
//! stalled disk.

use std::collections::HashMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use broker::shard::Shard;
use engine::DiskSpace;
use logging::rate_limit::LineLimit;
use metrics::{MetricSamplesOfScrape, MetricSeries};
use node::SharedNodeState;
use ring::DiskCallKind;

use super::NodeHealthAndMetricsSource;

const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

/// The last result for each directory, by its configured path.
#[derive(Default)]
pub(super) struct DiskSpaceByLogDir(Mutex<HashMap<PathBuf, DiskSpace>>);

impl DiskSpaceByLogDir {
    pub fn add_samples(&self, samples: &mut MetricSamplesOfScrape, node: &SharedNodeState) {
        let mut offline = 0;
        for path in node.config.directories_in_use() {
            let absolute = std::path::absolute(path).unwrap_or_else(|_| path.clone());
            let name = absolute.to_string_lossy();
            let labels = [(&*name).into()];
            let usable = node.directories.usable_at(path);
            samples.add(MetricSeries::LogDirectoryOffline, &labels, usable.is_none());
            let Some(n) = usable else {
                offline += 1;
                continue;
            };
            let stalled_for = node.directories.disk_at(n).stalled_for(Instant::now());
            samples.add(
                MetricSeries::LogDirectoryStalledSeconds,
                &labels,
                stalled_for,
            );
            let health = node.directories.health_at(n);
            let journals = &health.journals;
            for (series, value) in [
                (MetricSeries::VerifiedBytes, &health.verified_bytes),
                (MetricSeries::DamagedSegments, &health.damaged_segments),
                (MetricSeries::DirectWrittenBytes, &health.direct_bytes),
                (MetricSeries::JournalEntries, &journals.entries),
                (MetricSeries::JournalWrites, &journals.writes),
                (MetricSeries::JournalOverflows, &journals.overflows),
            ] {
                samples.add(series, &labels, value.load(Relaxed));
            }
            let [size, used, pending] = journals.size_used_and_pending_bytes();
            samples.add(MetricSeries::JournalSizeBytes, &labels, size);
            samples.add(MetricSeries::JournalUsedBytes, &labels, used);
            samples.add(MetricSeries::JournalPendingBytes, &labels, pending);
            let set_aside = health.set_aside.bytes_by_partition();
            let set_aside: u64 = set_aside.iter().map(|(_, bytes)| bytes).sum();
            samples.add(MetricSeries::SetAsideBytes, &labels, set_aside);
            let measured = self.lock().get(path).copied();
            if let Some(space) = measured {
                samples.add(
                    MetricSeries::LogDirectoryFreeBytes,
                    &labels,
                    space.usable_bytes,
                );
                samples.add(
                    MetricSeries::LogDirectorySizeBytes,
                    &labels,
                    space.total_bytes,
                );
            }
        }
        samples.add(MetricSeries::OfflineLogDirectoryCount, &[], offline);
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<PathBuf, DiskSpace>> {
        self.0.lock().expect("lock poisoned")
    }
}

/// Starts a timer for each directory, so that a stalled disk holds back only its own.
pub(super) fn start(shard: &Rc<Shard>, monitor: &Arc<NodeHealthAndMetricsSource>) {
    for path in shard.config.directories_in_use() {
        ring::spawn(measure_forever(
            shard.clone(),
            monitor.clone(),
            path.clone(),
        ));
    }
}

/// Ends when the directory goes offline.
async fn measure_forever(
    shard: Rc<Shard>,
    monitor: Arc<NodeHealthAndMetricsSource>,
    path: PathBuf,
) {
    static FAILURES: LineLimit = LineLimit::few();
    while let Some(n) = shard.node.directories.usable_at(&path) {
        let directories = shard.node.directories.clone();
        let disk = directories.disk_at(n);
        match disk
            .offload(DiskCallKind::Read, move || directories.disk_space_at(n))
            .await
        {
            Ok(space) => drop(monitor.disk_space.lock().insert(path.clone(), space)),
            Err(error) => {
                monitor.disk_space.lock().remove(&path);
                if let Some(more) = FAILURES.due(&path) {
                    tracing::warn!(
                        directory = %path.display(),
                        %error,
                        "could not read the disk space of a log directory; its series are missing{more}"
                    );
                }
            }
        }
        ring::timer::sleep(MEASURE_INTERVAL).await;
    }
}
