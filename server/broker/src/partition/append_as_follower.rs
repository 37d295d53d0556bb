//! Appends the leader's batches unchanged to a follower's log, and takes over its high watermark.

use std::rc::Rc;

use bytes::Bytes;
use engine::append::{AppendOrigin, AppendRequest};
use engine::{AppendCheckOutcome, QueuedAppend};
use node::metrics::scalars::ShardCounterKind;
use protocol::batch::BatchError;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};
use protocol::log_entry::BatchOrLegacyMessage;
use replication::ReplicaRole;

use super::advance_high_watermark::UNKNOWN_BYTES;
use super::truncate_log::TruncationTarget;
use super::{Acks, AppendOutcome, DelayedProduce, Partition, PartitionMutableState};
use crate::partition::result_collector::ResultCollector;

/// The limit of a wrapper's decompressed records.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// What a leader returned for a partition.
#[derive(Debug)]
pub struct FetchedRecords {
    /// Its batches from the requested offset on. The last one may be incomplete.
    pub records: Bytes,
    pub high_watermark: Offset,
    pub log_start: Offset,
}

impl Partition {
    /// Appends what was fetched in the leader epoch `epoch`, and passes the outcome to `done`. The
    /// write itself happens at the end of this turn. What does not fit into one segment is fetched
    /// again, so that nothing is appended behind batches that could not be written.
    pub fn append_fetched(
        self: &Rc<Self>,
        fetched: FetchedRecords,
        epoch: LeaderEpoch,
        done: impl FnOnce(Result<(), ErrorCode>) + 'static,
    ) {
        let bytes_max = self.log().map(|log| log.config().segment_bytes_max);
        let batches = match bytes_max.and_then(|max| split(&fetched.records, epoch, max as usize)) {
            Ok(chunks) => chunks.into_iter().next(),
            Err(error) => return done(Err(error)),
        };
        let Some(batches) = batches else {
            self.on_fetched(&fetched, epoch);
            return done(Ok(()));
        };
        if self.may_end_within_first(&batches) {
            let this = self.clone();
            ring::spawn(async move {
                match this.truncate_before_first(batches.clone(), epoch).await {
                    Ok(()) => this.append_chunk(batches, fetched, epoch, done),
                    Err(error) => done(Err(error)),
                }
            });
            return;
        }
        self.append_chunk(batches, fetched, epoch, done);
    }

    fn append_chunk(
        self: &Rc<Self>,
        batches: Bytes,
        fetched: FetchedRecords,
        epoch: LeaderEpoch,
        done: impl FnOnce(Result<(), ErrorCode>) + 'static,
    ) {
        let (this, bytes) = (self.clone(), batches.len() as u64);
        let gather = ResultCollector::new(1, move |outcomes: Vec<AppendOutcome>| {
            this.on_fetched(&fetched, epoch);
            done(match outcomes[0].error {
                ErrorCode::None => {
                    ShardCounterKind::ReplicationBytesIn.add(bytes);
                    Ok(())
                }
                error => Err(error),
            });
        });
        let wait = DelayedProduce {
            acks: Acks::Leader,
            deadline: ring::timer::now(),
            gather: gather.clone(),
            slot: 0,
        };
        let queued = self.state.borrow().check_fetched(batches, epoch);
        match queued {
            Ok(queued) => self.enqueue(queued, epoch, wait, None),
            Err(error) => gather.put(0, AppendOutcome::rejected(error)),
        }
    }

    /// Whether this log may end within the first batch. An empty log does if the leader's starts there. A
    /// log without epochs does after an unclean election, which its leader cannot notice.
    fn may_end_within_first(&self, records: &[u8]) -> bool {
        let (Ok(first), Ok(log)) = (BatchOrLegacyMessage::first_of(records), self.log()) else {
            return false;
        };
        // The header of a wrapper has only its last offset.
        let may_be_within = first.is_wrapper() || first.header().base_offset < log.log_end_offset();
        let is_empty = log.log_start_offset() == log.log_end_offset();
        may_be_within && (is_empty || log.latest_epoch().is_none())
    }

    /// Truncates the log to the beginning of the first batch, unless it ends before that.
    async fn truncate_before_first(
        self: &Rc<Self>,
        records: Bytes,
        epoch: LeaderEpoch,
    ) -> Result<(), ErrorCode> {
        let first = ring::compute(move || {
            BatchOrLegacyMessage::first_of(&records)
                .map(|first| first.first_offset(DECOMPRESSED_BYTES_MAX))
        });
        let first = first.await.map_err(|_| ErrorCode::CorruptMessage)?;
        let position = self.fetch_position()?;
        if first < position.log_start {
            self.truncate(TruncationTarget::BeginAt(first), epoch).await
        } else if first < position.start {
            self.truncate(TruncationTarget::To(first), epoch).await
        } else {
            Ok(())
        }
    }

    /// The records are appended. The high watermark and the log start follow the leader's.
    fn on_fetched(&self, fetched: &FetchedRecords, epoch: LeaderEpoch) {
        self.update(|state, completed| {
            let Some(log) = state.log.get().filter(|_| state.role.epoch() == epoch) else {
                return;
            };
            let range = log.local_start_offset()..log.log_end_offset();
            let mut log_start = log.log_start_offset();
            state.advance(UNKNOWN_BYTES, completed, |role| {
                if let ReplicaRole::Following(follower) = role {
                    follower.on_fetched(fetched.high_watermark, range);
                    log_start = follower.log_start(fetched.log_start);
                }
            });
            if state.log.in_use().advance_log_start(log_start) {
                state.assert_offset_order();
            }
        });
    }
}

impl PartitionMutableState {
    fn check_fetched(&self, batches: Bytes, epoch: LeaderEpoch) -> Result<QueuedAppend, ErrorCode> {
        let log = self.log.get().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let append = AppendRequest {
            token: self.appends.next_token(),
            batches,
            leader_epoch: epoch,
            origin: AppendOrigin::Leader,
        };
        match log.check(append) {
            Ok(AppendCheckOutcome::Ready(queued)) => Ok(queued),
            Ok(AppendCheckOutcome::Unprepared(_)) => {
                unreachable!("a leader's batches are stored unchanged")
            }
            Err(error) => Err(error.code()),
        }
    }
}

/// The complete batches up to the first one of an epoch above `epoch_max`, in chunks of up to `bytes_max`
/// or one batch.
fn split(
    records: &Bytes,
    epoch_max: LeaderEpoch,
    bytes_max: usize,
) -> Result<Vec<Bytes>, ErrorCode> {
    let mut chunks = Vec::new();
    let (mut start, mut end, mut first_offset) = (0, 0, Offset::ZERO);
    for entry in BatchOrLegacyMessage::all(records) {
        let header = match entry.map(|entry| entry.header()) {
            Ok(header) if header.leader_epoch > epoch_max => break,
            Ok(header) => header,
            Err(BatchError::Truncated { .. }) => break,
            Err(_) if end > 0 => break, // The next fetch begins with it.
            Err(_) => return Err(ErrorCode::CorruptMessage),
        };
        let is_full = end + header.size() - start > bytes_max
            || header.last_offset() - first_offset > i64::from(i32::MAX);
        if end > start && is_full {
            chunks.push(records.slice(start..end));
            start = end;
        }
        if end == start {
            first_offset = header.base_offset;
        }
        end += header.size();
    }
    if end > start {
        chunks.push(records.slice(start..end));
    }
    Ok(chunks)
}

#[cfg(test)]
mod tests {
    use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};

    use super::*;

    /// Batches of two records, one for each leader epoch.
    fn batches(epochs: &[i32]) -> (Bytes, usize) {
        let mut all = Vec::new();
        for (number, epoch) in epochs.iter().enumerate() {
            let mut batch = BatchBuilder::new(BatchOptions {
                base_offset: Offset(2 * number as i64),
                leader_epoch: LeaderEpoch(*epoch),
                ..Default::default()
            });
            for _ in 0..2 {
                batch.append(&NewRecord::default());
            }
            all.extend(batch.finish());
        }
        let size = all.len() / epochs.len();
        (all.into(), size)
    }

    /// The sizes of the appends, in batches.
    fn sizes(records: &Bytes, size: usize, epoch_max: i32, batches_max: usize) -> Vec<usize> {
        let chunks = split(records, LeaderEpoch(epoch_max), batches_max * size);
        let chunks = chunks.expect("intact batches");
        assert_eq!(chunks.concat(), records[..chunks.concat().len()]);
        chunks.iter().map(|chunk| chunk.len() / size).collect()
    }

    #[test]
    fn complete_batches_up_to_the_epoch_are_appended() {
        let (records, size) = batches(&[3, 3, 4, 5, 4]);
        assert_eq!(sizes(&records, size, 9, 9), [5]);
        assert_eq!(sizes(&records, size, 9, 2), [2, 2, 1]);
        assert_eq!(sizes(&records, size, 4, 9), [3]);
        assert!(sizes(&records, size, 2, 9).is_empty());
        let cut = |end| sizes(&records.slice(..end), size, 9, 9);
        assert_eq!(cut(3 * size - 1), [2]);
        assert_eq!(cut(2 * size + 5), [2]);
        assert!(cut(size - 1).is_empty());
        assert!(cut(0).is_empty());
    }

    #[test]
    fn a_damaged_batch_is_an_error_once_it_is_the_first() {
        let (records, size) = batches(&[3, 3]);
        let mut damaged = records.to_vec();
        damaged[size + 16] = 9; // The format.
        let damaged = Bytes::from(damaged);
        assert_eq!(sizes(&damaged, size, 9, 9), [1]);
        let first = split(&damaged.slice(size..), LeaderEpoch(9), 1 << 20);
        assert_eq!(first, Err(ErrorCode::CorruptMessage));
    }
}
