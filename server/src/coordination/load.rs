//! Replays a partition of an internal topic into its state machine, from the first offset of the
//! log to its end.
//!
//! The log is read in chunks, between which the shard does other work. Records appended in the
//! meantime are read too: the last check of the log's end and the return are not separated by an
//! await.

use std::io;
use std::rc::Rc;

use coordinator::state_machine::{CoordinatorReplayBatchMetadata, ProducerIdAndEpoch};
use engine::{LogRead, LogReadRange, TopicPartition};
use protocol::batch::control::EndTransactionMarker;
use protocol::batch::{BatchError, BatchView};
use protocol::ids::{Offset, TimestampMs};
use protocol::legacy_record_set::{self, LegacyRecordSetEntryIter};

use super::{CoordinatorDriver, HostedCoordinatorStateMachine};

/// The size of a chunk. A larger batch is read whole.
const CHUNK_BYTES: u32 = 128 << 10;
/// The limit of a batch's decompressed records.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// Why a partition cannot be replayed.
#[derive(Debug, thiserror::Error)]
pub enum CoordinatorLoadError {
    #[error("the log is not available: {0}")]
    NoLog(&'static str),
    /// The log's files cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the batch at offset {0} is damaged: {1}")]
    Batch(Offset, String),
}

fn damaged(offset: Offset, reason: impl ToString) -> CoordinatorLoadError {
    CoordinatorLoadError::Batch(offset, reason.to_string())
}

/// Replays the log into the driver's machine, unless the driver ends before. Returns the number of
/// records.
pub async fn replay<C: HostedCoordinatorStateMachine>(
    driver: &Rc<CoordinatorDriver<C>>,
) -> Result<u64, CoordinatorLoadError> {
    // A transaction must not be completed by a record that a power loss can still remove.
    driver.partition.wait_for_sync().await;
    let mut loading = CoordinatorLoader {
        driver,
        next: Offset::ZERO,
        planned_to: Offset::ZERO,
        records: 0,
        scratch: Vec::new(),
    };
    while let Some(read) = loading.plan()? {
        let bytes = match read {
            Read::Memory(tail) => Vec::from_iter(tail.into_pieces()).concat().into(),
            Read::File(read) => read.run().await?.bytes().await?.freeze(),
        };
        if bytes.is_empty() {
            // The records were removed by compaction. New ones may have been appended since.
            loading.next = loading.planned_to;
            continue;
        }
        loading.replay_chunk(&bytes)?;
        ring::yield_to_end_of_turn().await;
    }
    Ok(loading.records)
}

enum Read {
    /// On a full disk, batches that are pending in a journal can be read only from there.
    Memory(engine::TailSlice),
    File(LogRead),
}

struct CoordinatorLoader<'a, C: HostedCoordinatorStateMachine> {
    driver: &'a CoordinatorDriver<C>,
    next: Offset,
    /// The end of the log when the current read was planned.
    planned_to: Offset,
    records: u64,
    scratch: Vec<u8>,
}

impl<C: HostedCoordinatorStateMachine> CoordinatorLoader<'_, C> {
    /// Returns the next read, or `None` at the end of the log.
    fn plan(&mut self) -> Result<Option<Read>, CoordinatorLoadError> {
        if self.driver.has_ended() {
            return Ok(None);
        }
        let log = self.driver.partition.log();
        let log = log.map_err(|error| CoordinatorLoadError::NoLog(error.name()))?;
        self.next = self.next.max(log.log_start_offset());
        self.planned_to = log.log_end_offset();
        if self.next >= self.planned_to {
            return Ok(None);
        }
        let from = LogReadRange {
            offset: self.next,
            upper_bound: self.planned_to,
            bytes_max: CHUNK_BYTES,
            min_one_batch: true,
        };
        if let Some(tail) = log.read_tail(&from) {
            return Ok(Some(Read::Memory(tail)));
        }
        let read = log.read(from).map(|it| Some(Read::File(it)));
        read.map_err(|error| CoordinatorLoadError::NoLog(error.code().name()))
    }

    /// Replays the complete batches of a chunk.
    fn replay_chunk(&mut self, bytes: &[u8]) -> Result<(), CoordinatorLoadError> {
        let begin = self.next;
        let mut rest = bytes;
        while !rest.is_empty() {
            let taken = match BatchView::first_of(rest) {
                Ok(batch) => {
                    self.replay_batch(&batch)?;
                    batch.bytes.len()
                }
                Err(BatchError::OtherMagic(0 | 1)) => match self.replay_old(rest)? {
                    Some(taken) => taken,
                    None => break,
                },
                Err(BatchError::Truncated { .. }) => break,
                Err(error) => return Err(damaged(self.next, error)),
            };
            rest = &rest[taken..];
        }
        match self.next > begin {
            true => Ok(()),
            false => Err(damaged(begin, "it is incomplete")),
        }
    }

    fn replay_batch(&mut self, batch: &BatchView<'_>) -> Result<(), CoordinatorLoadError> {
        let header = &batch.header;
        let damaged = |error: BatchError| damaged(header.base_offset, error);
        batch.validate_relaxed().map_err(damaged)?;
        let producer = ProducerIdAndEpoch {
            id: header.producer_id,
            epoch: header.producer_epoch,
        };
        let origin = CoordinatorReplayBatchMetadata {
            producer: header.attributes.is_transactional().then_some(producer),
            timestamp: header.max_timestamp,
        };
        let mut scratch = std::mem::take(&mut self.scratch);
        let records = batch.records_in(&mut scratch, DECOMPRESSED_BYTES_MAX);
        for record in records.map_err(damaged)? {
            let record = record.map_err(damaged)?;
            self.records += 1;
            if !header.attributes.is_control() {
                self.replay_record(&origin, record.offset, record.key, record.value);
            } else if let Some(marker) =
                EndTransactionMarker::parse(record.key.unwrap_or_default(), record.value)
            {
                let replay = |it: &mut C| it.replay_marker(producer, marker.result, record.offset);
                self.driver.with_machine(replay);
            }
        }
        self.scratch = scratch;
        self.next = header.last_offset().next();
        Ok(())
    }

    /// Replays a message of formats 0 and 1, which an adopted log may contain. Returns its size, or
    /// `None` if it is incomplete.
    fn replay_old(&mut self, bytes: &[u8]) -> Result<Option<usize>, CoordinatorLoadError> {
        let mut entries = LegacyRecordSetEntryIter::new(bytes);
        let Some(Ok(_)) = entries.next() else {
            return Ok(None);
        };
        let size = entries.position();
        let mut last = self.next;
        let mut each = |record: legacy_record_set::LegacyRecord<'_>| {
            let origin = CoordinatorReplayBatchMetadata {
                producer: None,
                timestamp: record.timestamp.unwrap_or(TimestampMs::NONE),
            };
            self.records += 1;
            self.replay_record(&origin, record.offset, record.key, record.value);
            last = last.max(record.offset);
        };
        legacy_record_set::read(&bytes[..size], DECOMPRESSED_BYTES_MAX, &mut each)
            .map_err(|error| damaged(self.next, error))?;
        self.next = last.next();
        Ok(Some(size))
    }

    /// A record that cannot be decoded is skipped, as in Kafka.
    fn replay_record(
        &self,
        origin: &CoordinatorReplayBatchMetadata,
        offset: Offset,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) {
        let key = key.unwrap_or_default();
        let replay = |machine: &mut C| machine.replay(origin, offset, key, value);
        if let Err(error) = self.driver.with_machine(replay) {
            tracing::warn!(
                partition = %TopicPartition::new(C::TOPIC, self.driver.partition.key.partition),
                offset = offset.0,
                %error,
                "skipping an unknown record of a coordinator"
            );
        }
    }
}
