//! The metadata of a standalone node: KRaft records in the log `__cluster_metadata-0`, of which
//! this node is the only writer.
//!
//! A change is stored once its records are flushed (fdatasync). Invariant: the image is the replay
//! of the records on disk.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use config::MetadataLogSettings;
use controller::image::{METADATA_VERSION, TransactionalMetadataImageReplayer};
use controller::kraft_control::activation;
use controller::standalone_bootstrap::{
    METADATA_VERSION_LEVEL_DEFAULT, StandaloneBrokerRegistration,
};
use controller::{ApiError, MetadataImage, MetadataRecord};
use engine::LogFlushScope;
use engine::append::{AppendError, AppendOrigin, AppendRequest};
use engine::log::Log;
use engine::metadata_log_files::snapshot::MetadataSnapshotId;
use node::clock;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};
use ring::DiskCallKind;

use crate::metadata::kraft::batches::in_batches;
use crate::metadata::kraft::replay::{KraftVersionAndVoters, replay};
use crate::metadata::kraft::snapshots::MetadataSnapshotGenerator;
use crate::metadata::kraft::{bootstrap, quorum};
use crate::metadata::store::{
    MetadataStore, MetadataStoreFuture, MetadataStoreStartupError, MetadataWriteOutcome,
    StandaloneMetadataStore,
};

/// The number of records in a batch written at startup.
const START_BATCH_RECORDS_MAX: usize = 1000;
/// Changes of this size are applied on a computing thread. On the shard they would delay its requests, and leave
/// holes in its heap that slow all later ones down.
const COMPUTED_RECORDS_MIN: usize = 256;

/// The metadata log with its image and snapshots.
pub struct KraftMetadataLog {
    /// `None` once the log is closed.
    log: RefCell<Option<Log>>,
    loader: RefCell<TransactionalMetadataImageReplayer>,
    kraft: KraftVersionAndVoters,
    /// The epoch in which this node leads; before it registers, the epoch of the last record.
    epoch: LeaderEpoch,
    snapshots: MetadataSnapshotGenerator,
    /// The metadata.version with which `register` begins an empty log in a directory that was not formatted.
    pub level_of_new_cluster: i16,
}

impl KraftMetadataLog {
    /// Replays a recovered log. Blocking.
    pub fn open(
        cluster_id: &str,
        mut log: Log,
        settings: MetadataLogSettings,
    ) -> Result<KraftMetadataLog, MetadataStoreStartupError> {
        let replayed = replay(cluster_id, &mut log)?;
        let snapshots = MetadataSnapshotGenerator::new(log.directory(), settings);
        snapshots.committed(replayed.bytes_since_snapshot, replayed.last_timestamp);
        Ok(KraftMetadataLog {
            log: RefCell::new(Some(log)),
            loader: RefCell::new(replayed.loader),
            kraft: replayed.kraft,
            epoch: replayed.last_epoch,
            snapshots,
            level_of_new_cluster: METADATA_VERSION_LEVEL_DEFAULT,
        })
    }

    fn append_blocking(&mut self, batches: Vec<u8>) -> Result<(), MetadataStoreStartupError> {
        let bytes = batches.len() as u64;
        let append = self.to_append(batches);
        let log = self.log.get_mut().as_mut().expect("it is not closed yet");
        log.append_now(append, clock::now_ms())?;
        log.flush_blocking()?;
        self.snapshots.committed(bytes, clock::now_ms());
        Ok(())
    }

    fn to_append(&self, batches: Vec<u8>) -> AppendRequest {
        AppendRequest {
            token: 0,
            batches: Bytes::from(batches),
            leader_epoch: self.epoch,
            origin: AppendOrigin::Raft,
        }
    }

    async fn append(&self, batches: Vec<u8>) -> Result<(), ApiError> {
        let append = self.to_append(batches);
        let write = self.with_log(|log| {
            let queued = log.enqueue(append);
            queued.map(|()| log.start_write(clock::now_ms()))
        })?;
        let write = write.map_err(reject_write)?.expect("an append is queued");
        let written = write.run().await;
        let mut done = Vec::new();
        self.with_log(|log| log.finish_write(written, &mut done))?;
        for (_, result) in done {
            result.map_err(reject_write)?;
        }
        if let Some(flush) = self.with_log(|log| log.start_flush(LogFlushScope::WholeLog))? {
            let flushed = flush.run().await;
            if let Err(error) = self.with_log(|log| log.finish_flush(flushed))? {
                // The records may survive a restart or not: neither outcome can be reported.
                panic!("flushing the metadata log failed, so its content is unknown: {error}");
            }
        }
        Ok(())
    }

    /// Writes a snapshot of the image, and deletes the part of the log that an older snapshot
    /// covers.
    async fn take_snapshot(&self) {
        let ends = self.with_log(|log| (log.log_end_offset(), log.size_bytes()));
        let Ok((end, bytes)) = ends else {
            return; // The node stops.
        };
        let image = self.image();
        let id = MetadataSnapshotId {
            epoch: self.epoch,
            offset: end,
        };
        let written = self.snapshots.take(&image, &self.kraft, id, bytes).await;
        if let Some(start) = written.and_then(|written| written.log_start)
            && let Err(error) = self.delete_before(start).await
        {
            tracing::warn!(
                %error,
                "could not remove old segments of the metadata log; retrying after the next snapshot"
            );
        }
    }

    /// Deletes the segments that end before `start`.
    async fn delete_before(&self, start: Offset) -> io::Result<()> {
        let check = self.with_log(|log| {
            log.advance_log_start(start);
            log.check_retention(log.log_end_offset())
        });
        let Ok(Some(check)) = check else {
            return Ok(());
        };
        let disk = self.snapshots.disk;
        let check = move || check.run_blocking(clock::now_ms());
        let Some(expired) = disk.offload(DiskCallKind::Change, check).await? else {
            return Ok(());
        };
        if let Ok(Some(retired)) = self.with_log(|log| log.drop_expired(expired)) {
            let removal = disk.offload(DiskCallKind::Change, move || retired.run_blocking());
            ring::spawn(removal.await?.run());
        }
        Ok(())
    }

    fn with_log<T>(&self, call: impl FnOnce(&mut Log) -> T) -> Result<T, ApiError> {
        match &mut *self.log.borrow_mut() {
            Some(log) => Ok(call(log)),
            None => Err(ApiError::standard(ErrorCode::BrokerNotAvailable)),
        }
    }
}

impl MetadataStore for KraftMetadataLog {
    fn image(&self) -> Arc<MetadataImage> {
        Arc::new(self.loader.borrow().image().clone())
    }

    fn write<'a>(
        &'a self,
        records: &'a [MetadataRecord],
    ) -> MetadataStoreFuture<'a, Result<MetadataWriteOutcome, ApiError>> {
        Box::pin(async move {
            let loader = self.loader.borrow().clone();
            let loader = match records.len() < COMPUTED_RECORDS_MIN {
                true => with_records(loader, records),
                false => {
                    let records = records.to_vec();
                    ring::compute(move || with_records(loader, &records)).await
                }
            };
            let batch = in_batches(records, level_of(&loader), self.epoch, usize::MAX);
            let bytes = batch.len() as u64;
            self.append(batch).await?;
            self.snapshots.committed(bytes, clock::now_ms());
            self.loader.replace(loader);
            Ok(MetadataWriteOutcome::Stored)
        })
    }

    fn maintain(&self) -> MetadataStoreFuture<'_, ()> {
        Box::pin(async {
            if self.snapshots.is_due() {
                self.take_snapshot().await;
            }
        })
    }

    fn quorum_end(&self) -> Option<(LeaderEpoch, Offset)> {
        let log = self.log.borrow();
        Some((self.epoch, log.as_ref()?.recovery_point()))
    }

    fn close(&self) -> Option<Log> {
        self.log.borrow_mut().take()
    }
}

impl StandaloneMetadataStore for KraftMetadataLog {
    /// Begins a leader epoch first, since the registration's epoch is the offset of its record.
    fn register(
        &mut self,
        registration: StandaloneBrokerRegistration,
    ) -> Result<(), MetadataStoreStartupError> {
        let log = self.log.get_mut().as_mut().expect("it is not closed yet");
        let first = match self.loader.get_mut().image().feature(METADATA_VERSION) {
            None => bootstrap::of_standalone(log.directory(), self.level_of_new_cluster),
            Some(_) => Vec::new(),
        };
        let late = bootstrap::are_missing_in(log).then(|| bootstrap::records(log.directory()));
        let (epoch, leader_change) =
            quorum::begin_epoch(log.directory(), self.epoch, &self.kraft, registration.id)?;
        self.epoch = epoch;
        self.append_blocking(leader_change)?;
        if self.loader.get_mut().in_transaction() {
            let _ = self.write_blocking(&[activation::abort_transaction()])?;
        }
        if let Some(Ok(bootstrap)) = late {
            let records = activation::late_first_records(&self.image(), &bootstrap);
            let _ = self.write_blocking(&records)?;
        }
        let log_end = self.quorum_end().map_or(Offset::ZERO, |(_, end)| end);
        let records = quorum::start_records(&self.image(), log_end, registration, first);
        let _ = self.write_blocking(&records)?;
        Ok(())
    }

    fn write_blocking(
        &mut self,
        records: &[MetadataRecord],
    ) -> Result<MetadataWriteOutcome, MetadataStoreStartupError> {
        let mut loader = self.loader.get_mut().clone();
        for record in records {
            loader.apply(record)?;
        }
        let level = level_of(&loader);
        self.append_blocking(in_batches(
            records,
            level,
            self.epoch,
            START_BATCH_RECORDS_MAX,
        ))?;
        *self.loader.get_mut() = loader;
        Ok(MetadataWriteOutcome::Stored)
    }
}

/// The level of metadata.version in whose format the records are written that have led to this image.
fn level_of(loader: &TransactionalMetadataImageReplayer) -> i16 {
    let level = loader.image().feature(METADATA_VERSION);
    level.unwrap_or(METADATA_VERSION_LEVEL_DEFAULT)
}

fn with_records(
    mut loader: TransactionalMetadataImageReplayer,
    records: &[MetadataRecord],
) -> TransactionalMetadataImageReplayer {
    for record in records {
        let applied = loader.apply(record);
        applied.expect("a record that was decided on the image applies to it");
    }
    loader
}

fn reject_write(error: AppendError) -> ApiError {
    tracing::error!(%error, "could not write to the metadata log; the change is refused");
    ApiError::standard(ErrorCode::KafkaStorageError)
}

#[cfg(test)]
mod tests {
    use controller::producer_ids::next_block;
    use protocol::ids::{BrokerEpoch, BrokerId, ProducerId};

    use super::*;
    use crate::metadata::testing::{kraft_log, registration};

    #[test]
    fn a_reopened_log_has_the_same_image_and_a_greater_epoch() {
        let directory = tempfile::tempdir().unwrap();
        let mut before: Option<(Arc<MetadataImage>, LeaderEpoch)> = None;
        for start in 1..4 {
            let mut log = kraft_log(directory.path());
            if let Some((image, _)) = &before {
                assert_eq!(log.image(), *image);
            }
            log.register(registration(0)).unwrap();
            let (epoch, end) = log.quorum_end().unwrap();
            assert!(before.is_none_or(|(_, last)| epoch > last));
            let ids = next_block(&log.image(), BrokerId(0), BrokerEpoch(0)).unwrap();
            assert_eq!(
                log.write_blocking(&ids.records).unwrap(),
                MetadataWriteOutcome::Stored
            );
            assert_eq!(log.quorum_end(), Some((epoch, Offset(end.0 + 1))));
            assert_eq!(log.image().next_producer_id(), ProducerId(start * 1000));
            before = Some((log.image(), epoch));
        }
    }

    #[test]
    fn a_closed_log_refuses_writes() {
        let directory = tempfile::tempdir().unwrap();
        let mut log = kraft_log(directory.path());
        log.register(registration(0)).unwrap();
        let (image, end) = (log.image(), log.quorum_end().unwrap().1);
        let closed = log.close().unwrap();
        assert_eq!(closed.log_end_offset(), end);
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        let ids = next_block(&image, BrokerId(0), BrokerEpoch(0)).unwrap();
        let rejection = runtime.block_on(log.write(&ids.records)).unwrap_err();
        assert_eq!(rejection.code, ErrorCode::BrokerNotAvailable);
        assert_eq!((log.image(), log.quorum_end()), (image, None));
    }
}
