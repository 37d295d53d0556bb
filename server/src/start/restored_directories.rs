//! Finds the log directories of a KRaft broker that are from a backup. If it led with them, its followers would delete
//! the committed records that the backup lacks.
//!
//! | The directory was put back if | because |
//! |---|---|
//! | its marker of a clean shutdown is older than the last registration that served | a broker removes the marker before it is unfenced |
//! | it has no marker, and the copy of the metadata log lacks that registration or its controlled shutdown | the broker has fetched those records |
//! | it has no marker, and its `chiplog.run` is a copy | nothing shows whether the copy was made before the crash or after it |
//! | it has no marker, and its `chiplog.run` is minutes older than the end of the run, or from an earlier run than that of another directory | a running broker replaces the file every few seconds |
//!
//! A snapshot of a disk from the last minutes before a crash looks like a power loss. Only `compare_replicas`
//! protects the followers then, which cannot keep a partition from taking new records while they are down.
//!
//! chiplog's controller compares such logs with the other replicas (`compare_replicas`). Under Kafka's,
//! the whole start is refused: once the broker was unfenced, the newer directory would look restored too.

use std::path::{Path, PathBuf};

use cluster::kraft::observer::ServedBrokerRegistration;
use controller::image::{MetadataImage, RegisteredBroker};
use controller::replica_directories::{are_recorded, directory_of};
use engine::log::Log;
use engine::metadata_log_files::unverified_end;
use engine::{FoundRunCheckpoint, KraftBrokerRunCheckpoint};
use node::directories::KraftLogDirOpener;
use protocol::ids::{BrokerEpoch, Offset, Uuid};

use super::lost_logs::NAMED_MAX;

/// A log directory from an earlier time has last in-sync replicas, whose followers may have newer records.
#[derive(Debug, thiserror::Error)]
#[error(
    "the log directory {path} {evidence}. It has the last in-sync replicas of {count} partitions \
     ({names}), whose followers would delete any newer records. No partition's log was changed. If this is the \
     directory that you want, remove {files}. Otherwise put the newer directory back, or give these partitions other \
     leaders with `chiplog leader-election --election-type unclean`"
)]
pub(super) struct RestoredLogDirError {
    path: String,
    evidence: String,
    files: String,
    count: usize,
    names: String,
}

/// Where the copy of the metadata log ended before the broker fetched anything.
pub(super) struct MetadataLogEndAtStart {
    directory: PathBuf,
    /// `None` if that shows nothing.
    end: Option<Offset>,
}

/// What a log directory's files show of the last run that used it.
#[derive(Clone, Copy)]
struct FoundDirectory<'a> {
    id: Uuid,
    path: &'a Path,
    /// The epoch in its marker of a clean shutdown.
    closed: Option<BrokerEpoch>,
    run: Option<FoundRunCheckpoint>,
}

/// Why a directory is taken for a backup.
struct BackupEvidence {
    /// What follows the directory's name in a message.
    finding: String,
    /// The file that an operator removes to accept the directory.
    file: PathBuf,
}

/// The partitions of which a directory has the last in-sync replica.
#[derive(Default)]
struct LastInSyncPartitionNames {
    with_followers: Vec<String>,
    unreplicated: Vec<String>,
}

impl MetadataLogEndAtStart {
    /// Keeps the end for later attempts, since this one fetches the rest of the log.
    pub(super) fn record(opener: &KraftLogDirOpener, log: &Log) -> Self {
        let (directory, end) = (log.directory().to_owned(), log.log_end_offset());
        let has_no_marker = opener.clean_shutdown_epochs().any(|(.., it)| it.is_none());
        let stored = has_no_marker.then(|| {
            unverified_end::read_or_write(&directory, end).unwrap_or_else(|error| {
                tracing::warn!(%error, "could not record where the metadata log ends");
                end
            })
        });
        // An empty copy was removed, to be fetched again.
        let end = stored.filter(|end| *end > Offset::ZERO);
        Self { directory, end }
    }

    /// The start has accepted the directories, and is about to replace the files that show a backup. If one was
    /// `put_back`, the next start has to find that until the controller knows it.
    pub(super) fn accept(self, put_back: &[Uuid]) {
        let stored = unverified_end::remove(&self.directory).and_then(|()| match put_back {
            [] => Ok(()),
            _ => unverified_end::read_or_write(&self.directory, Offset(1)).map(drop),
        });
        if let Err(error) = stored {
            tracing::warn!(%error, "could not record whether the logs are from a backup");
        }
    }
}

/// `last` is the last registration of this broker that is known to have been unfenced. Returns the ids of the
/// directories that were put back and may be used.
pub(super) fn check(
    opener: &KraftLogDirOpener,
    image: &MetadataImage,
    last: &ServedBrokerRegistration,
    copy: &MetadataLogEndAtStart,
) -> Result<Vec<Uuid>, RestoredLogDirError> {
    let read = |(id, path, closed)| FoundDirectory {
        id,
        path,
        closed,
        run: read_run(path),
    };
    let directories = Vec::from_iter(opener.clean_shutdown_epochs().map(read));
    find_put_back(&directories, image, last, copy)
}

fn find_put_back(
    directories: &[FoundDirectory<'_>],
    image: &MetadataImage,
    last: &ServedBrokerRegistration,
    copy: &MetadataLogEndAtStart,
) -> Result<Vec<Uuid>, RestoredLogDirError> {
    let (served, mut put_back) = (&last.registration, Vec::new());
    // The markers of ZooKeeper mode have epochs of another kind.
    if served.is_migrating_zk_broker {
        return Ok(put_back);
    }
    // Kafka does not replace the file, so only one from the last run shows that the others should be.
    let has_last_run = (directories.iter().filter_map(|it| it.run))
        .any(|found| found.run.broker_epoch == served.epoch);
    let is_compared =
        are_recorded(image) && image.broker(served.id).is_some_and(|it| it.compares_logs);
    for &FoundDirectory {
        id,
        path,
        closed,
        run,
    } in directories
    {
        let run = run.filter(|_| has_last_run && closed.is_none());
        let run = run.map(|it| FoundRunCheckpoint {
            is_copy: it.is_copy && !is_compared,
            ..it
        });
        let evidence = [
            evidence_of_shutdown(path, closed, last, copy),
            run.and_then(|found| evidence_of_run(path, found, last)),
        ];
        let evidence: Vec<_> = evidence.into_iter().flatten().collect();
        if !evidence.is_empty() && served.log_dirs.contains(&id) {
            let mut found = last_in_sync(image, served, id);
            if is_compared {
                tracing::warn!(
                    "the log directory {} {}",
                    path.display(),
                    evidence[0].finding
                );
                found.with_followers.clear();
            }
            refuse_or_report(found, path, &evidence)?;
        }
        put_back.extend(evidence.first().map(|_| id));
    }
    Ok(put_back)
}

/// What the files of the last run show of the directories, by their ids.
#[derive(Default)]
pub(super) struct LastRun {
    /// They were closed, or their machine has run since. So a short log is no ordinary loss of power.
    pub without_reboot: Vec<Uuid>,
    /// They were copied while the broker ran, or after a crash.
    pub copied: Vec<Uuid>,
}

impl LastRun {
    /// To be called before [`begin_run`].
    pub(super) fn read(opener: &KraftLogDirOpener) -> Self {
        let mut last = Self::default();
        for (id, path, closed) in opener.clean_shutdown_epochs() {
            let run = closed.is_none().then(|| read_run(path)).flatten();
            last.without_reboot.extend(
                (closed.is_some() || run.is_some_and(|it| it.is_of_this_boot)).then_some(id),
            );
            last.copied
                .extend(run.is_some_and(|it| it.is_copy).then_some(id));
        }
        last
    }
}

/// Replaces the `chiplog.run` of the directories that a start has accepted.
pub(super) fn begin_run(opener: &KraftLogDirOpener, broker_epoch: BrokerEpoch, offset: Offset) {
    let run = KraftBrokerRunCheckpoint {
        broker_epoch,
        metadata_offset: offset,
        ran_at: None,
    };
    for (_, path, _) in opener.clean_shutdown_epochs() {
        // A power loss must not bring the former file back.
        if let Err(error) = KraftBrokerRunCheckpoint::remove(path).and_then(|()| run.write(path)) {
            tracing::warn!(%error, "could not record this run; a backup of it may not be detected");
        }
    }
}

fn read_run(directory: &Path) -> Option<FoundRunCheckpoint> {
    KraftBrokerRunCheckpoint::read(directory).unwrap_or_else(|error| {
        tracing::warn!(%error, "could not check whether a log directory is a backup");
        None
    })
}

fn evidence_of_shutdown(
    directory: &Path,
    closed: Option<BrokerEpoch>,
    last: &ServedBrokerRegistration,
    copy: &MetadataLogEndAtStart,
) -> Option<BackupEvidence> {
    let served = last.registration.epoch;
    match (closed, copy.end) {
        (Some(closed), _) if closed.0 >= 0 && closed < served => Some(BackupEvidence {
            finding: format!(
                "is an older copy: it was closed in broker epoch {closed}, but the broker has served in epoch {served}"
            ),
            file: directory.join(".kafka_cleanshutdown"),
        }),
        (None, Some(end)) if end <= last.ran_at => Some(BackupEvidence {
            finding: format!(
                "is an older copy: its metadata log lacks offset {}, at which the broker still ran",
                last.ran_at
            ),
            file: unverified_end::path(&copy.directory),
        }),
        _ => None,
    }
}

fn evidence_of_run(
    directory: &Path,
    FoundRunCheckpoint { run, is_copy, .. }: FoundRunCheckpoint,
    last: &ServedBrokerRegistration,
) -> Option<BackupEvidence> {
    let (used, served) = (run.broker_epoch, last.registration.epoch);
    let ran_at = run.ran_at.max(last.ran_long_after);
    let finding = match ran_at.filter(|ran_at| run.metadata_offset < *ran_at) {
        // That run was not unfenced, so it has taken no records.
        _ if used > served => return None,
        _ if used < served => format!(
            "is an older copy: it was last used in broker epoch {used}, but the broker has served in epoch {served}"
        ),
        Some(later) => {
            // The next attempt may begin with a snapshot that this one has written.
            if let Err(error) = (KraftBrokerRunCheckpoint { ran_at, ..run }).write(directory) {
                tracing::warn!(%error, "could not record that a log directory is a backup");
            }
            format!(
                "is an older copy: it was last used at metadata offset {}, but the broker still ran at offset {later}",
                run.metadata_offset
            )
        }
        None if is_copy => {
            "may be an older copy: it was copied while the broker ran, or after a crash".to_owned()
        }
        None => return None,
    };
    let file = KraftBrokerRunCheckpoint::path(directory);
    Some(BackupEvidence { finding, file })
}

/// `evidence` is not empty, and begins with the most certain one.
fn refuse_or_report(
    found: LastInSyncPartitionNames,
    directory: &Path,
    evidence: &[BackupEvidence],
) -> Result<(), RestoredLogDirError> {
    let finding = &evidence[0].finding;
    if let Some(names) = found.with_followers.chunks(NAMED_MAX).next() {
        let files = evidence.iter().map(|it| it.file.display().to_string());
        return Err(RestoredLogDirError {
            path: directory.display().to_string(),
            evidence: finding.clone(),
            files: files.collect::<Vec<_>>().join(" and "),
            count: found.with_followers.len(),
            names: names.join(", "),
        });
    }
    for names in found.unreplicated.chunks(NAMED_MAX) {
        tracing::error!(
            directory = %directory.display(),
            "the log directory {finding}. {} have no other replica, and lack any records that were written since. \
             Keep a copy of any newer directory",
            names.join(", ")
        );
    }
    Ok(())
}

fn last_in_sync(
    image: &MetadataImage,
    me: &RegisteredBroker,
    directory: Uuid,
) -> LastInSyncPartitionNames {
    let mut found = LastInSyncPartitionNames::default();
    for topic in image.topics() {
        for (index, state) in &topic.partitions {
            if state.is_last_or_in_elr(me.id) && directory_of(state, me.id) == Some(directory) {
                let names = match state.replicas.len() {
                    1 => &mut found.unreplicated,
                    _ => &mut found.with_followers,
                };
                names.push(format!("{}-{}", topic.name, index.0));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use controller::record::PartitionRecord;

    use super::super::test_images::ControllerKind::{self, Chiplog, Kafka};
    use super::super::test_images::{
        DIRECTORY, EPOCH, ME, SECOND_DIRECTORY, eligible, image, unreplicated, with_isr,
    };
    use super::*;

    const EARLIER: BrokerEpoch = BrokerEpoch(EPOCH.0 - 1);
    const LATER: BrokerEpoch = BrokerEpoch(EPOCH.0 + 1);
    const RAN_AT: Offset = Offset(80);

    /// The arguments of [`find_put_back`] other than the directories.
    struct Start {
        image: MetadataImage,
        last: ServedBrokerRegistration,
        copy: MetadataLogEndAtStart,
    }

    impl Start {
        /// With a complete copy of the metadata log.
        fn new(controller: ControllerKind, partition: PartitionRecord) -> Start {
            let image = image(controller, partition);
            let last = ServedBrokerRegistration {
                registration: image.broker(ME).unwrap().clone(),
                ran_at: RAN_AT,
                ran_long_after: None,
            };
            let copy = MetadataLogEndAtStart {
                directory: "metadata".into(),
                end: Some(RAN_AT.next()),
            };
            Start { image, last, copy }
        }

        /// The case in which a backup is refused.
        fn last_in_sync_under_kafka() -> Start {
            Start::new(Kafka, with_isr(&[1]))
        }

        fn put_back(&self, directories: &[FoundDirectory<'_>]) -> Vec<Uuid> {
            find_put_back(directories, &self.image, &self.last, &self.copy).unwrap()
        }

        fn refusal(&self, directories: &[FoundDirectory<'_>]) -> RestoredLogDirError {
            find_put_back(directories, &self.image, &self.last, &self.copy).unwrap_err()
        }
    }

    fn closed_in(epoch: BrokerEpoch) -> FoundDirectory<'static> {
        FoundDirectory {
            closed: Some(epoch),
            ..crashed_in(epoch)
        }
    }

    fn crashed_in(broker_epoch: BrokerEpoch) -> FoundDirectory<'static> {
        let run = KraftBrokerRunCheckpoint {
            broker_epoch,
            metadata_offset: RAN_AT,
            ran_at: None,
        };
        FoundDirectory {
            id: DIRECTORY,
            path: Path::new("data"),
            closed: None,
            run: Some(FoundRunCheckpoint {
                run,
                is_copy: false,
                is_of_this_boot: true,
            }),
        }
    }

    #[test]
    fn a_directory_of_the_last_run_or_of_a_later_attempt_is_accepted() {
        let start = Start::last_in_sync_under_kafka();
        for epoch in [EPOCH, LATER, BrokerEpoch::NONE] {
            assert_eq!(start.put_back(&[closed_in(epoch)]), []);
            assert_eq!(start.put_back(&[crashed_in(epoch)]), []);
        }
    }

    #[test]
    fn an_older_marker_is_refused_with_the_file_to_remove() {
        let refusal = Start::last_in_sync_under_kafka().refusal(&[closed_in(EARLIER)]);
        assert_eq!(refusal.files, "data/.kafka_cleanshutdown");
        assert_eq!((refusal.count, &*refusal.names), (1, "t-0"));
        let refusal = Start::new(Kafka, eligible()).refusal(&[closed_in(EARLIER)]);
        assert_eq!(refusal.names, "t-0");
    }

    #[test]
    fn a_backup_is_only_reported_if_no_follower_would_lose_records() {
        for start in [
            Start::new(Chiplog, with_isr(&[1])),
            Start::new(Kafka, with_isr(&[1, 2])),
            Start::new(Kafka, with_isr(&[2])),
            Start::new(Kafka, unreplicated()),
        ] {
            assert_eq!(start.put_back(&[closed_in(EARLIER)]), [DIRECTORY]);
        }
        let without_replica = FoundDirectory {
            id: SECOND_DIRECTORY,
            ..closed_in(EARLIER)
        };
        let start = Start::last_in_sync_under_kafka();
        let put_back = start.put_back(&[closed_in(EPOCH), without_replica]);
        assert_eq!(put_back, [SECOND_DIRECTORY]);
    }

    #[test]
    fn a_short_metadata_log_shows_a_backup_only_without_a_marker() {
        let mut start = Start::last_in_sync_under_kafka();
        start.copy.end = Some(RAN_AT);
        let refusal = start.refusal(&[crashed_in(EPOCH)]);
        let file = unverified_end::path(&start.copy.directory);
        assert_eq!(Path::new(&refusal.files), file);
        assert_eq!(start.put_back(&[closed_in(EPOCH)]), []);
        start.copy.end = None;
        assert_eq!(start.put_back(&[crashed_in(EPOCH)]), []);
    }

    #[test]
    fn an_earlier_run_shows_a_backup_only_beside_the_last_run() {
        let start = Start::last_in_sync_under_kafka();
        // Kafka may have run since.
        assert_eq!(start.put_back(&[crashed_in(EARLIER)]), []);
        let current = FoundDirectory {
            id: SECOND_DIRECTORY,
            ..crashed_in(EPOCH)
        };
        let refusal = start.refusal(&[crashed_in(EARLIER), current]);
        assert_eq!(refusal.files, "data/chiplog.run");
        assert_eq!(start.put_back(&[crashed_in(LATER), current]), []);
    }

    #[test]
    fn a_copy_after_a_crash_is_refused_only_under_kafkas_controller() {
        let mut copied = crashed_in(EPOCH);
        copied.run.as_mut().unwrap().is_copy = true;
        let start = Start::last_in_sync_under_kafka();
        let refusal = start.refusal(&[copied]);
        assert!(refusal.evidence.starts_with("may be an older copy"));
        assert_eq!(Start::new(Chiplog, with_isr(&[1])).put_back(&[copied]), []);
        copied.closed = Some(EPOCH);
        assert_eq!(start.put_back(&[copied]), []);
    }

    #[test]
    fn a_run_that_went_on_for_minutes_shows_a_backup_to_later_attempts_too() {
        let directory = tempfile::tempdir().unwrap();
        let mut found = FoundDirectory {
            path: directory.path(),
            ..crashed_in(EPOCH)
        };
        let mut start = Start::last_in_sync_under_kafka();
        start.last.ran_long_after = Some(RAN_AT);
        assert_eq!(start.put_back(&[found]), []);
        start.last.ran_long_after = Some(RAN_AT.next());
        let first = start.refusal(&[found]);
        start.last.ran_long_after = None;
        found.run = read_run(found.path);
        assert_eq!(start.refusal(&[found]).evidence, first.evidence);
    }

    #[test]
    fn markers_of_zookeeper_mode_are_not_compared() {
        let mut start = Start::last_in_sync_under_kafka();
        Arc::make_mut(&mut start.last.registration).is_migrating_zk_broker = true;
        assert_eq!(start.put_back(&[closed_in(EARLIER)]), []);
    }
}
