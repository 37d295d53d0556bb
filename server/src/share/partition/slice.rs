//! Finds the next batches of a share partition, in its log or in the store.
//!
//! While the store has not returned them, or fails, the share partition has no records, and its fetches wait as they
//! do for new ones.

use std::io;

use broker::partition::changes::Changes;
use broker::partition::kafka_error;
use broker::partition::record_slice::RecordSlice;
use broker::shard_requests::fetch_records::FetchIsolation;
use broker::shard_requests::remote_reads::{RemoteRead, RemoteReads, RemoteRecords, add_aborted};
use engine::ReaderId;
use engine::{AbortedTransaction, LogReadError, LogReadRange};
use node::clock;
use protocol::error::ErrorCode;
use protocol::ids::Offset;

use super::SharePartition;

/// A fetch acquires few records however many bytes it allows, and a read looks at the headers of all that it returns.
const REMOTE_BYTES_MAX: u32 = 1 << 20;

pub(super) struct Found {
    pub slice: RecordSlice,
    pub aborted: Vec<AbortedTransaction>,
}

impl SharePartition {
    /// Whether a read from this offset would have to wait for the store again.
    pub(super) fn awaits_store(&self, from: Offset) -> bool {
        let download = self.download.borrow();
        download
            .as_ref()
            .is_some_and(|(offset, download)| *offset == from && !download.is_due())
    }

    /// Returns `None` if the store is awaited.
    pub(super) async fn find(&self, range: LogReadRange) -> Result<Option<Found>, ErrorCode> {
        let look_up = {
            let log = self.partition.log()?;
            log.on_read(ReaderId::of(&self.group), range.offset, clock::turn_ms());
            let look_up = || log.aborted_transactions(range.offset, range.upper_bound);
            self.settings.get().reads_committed.then(look_up)
        };
        let tail = self.partition.log()?.read_tail(&range);
        if let Some(slice) = tail.filter(|it| !it.is_empty()).map(RecordSlice::Tail) {
            let aborted = match look_up {
                Some(look_up) => or_code(look_up.run().await)?,
                None => Vec::new(),
            };
            return Ok(Some(Found { slice, aborted }));
        }
        let mut read = self.partition.log()?.read(range);
        if let Err(LogReadError::Tiered {
            local_start: offset,
            ..
        }) = read
        {
            read = match self.read_remote(range)? {
                RemoteRead::Records(records) => {
                    return Box::pin(complete(records, range)).await.map(Some);
                }
                RemoteRead::Local => self.partition.log()?.read(LogReadRange { offset, ..range }),
                RemoteRead::Wait(_) => return Ok(None),
            };
        }
        let read = read.map_err(|error| error.code())?;
        let slice = or_code(read.run().await)?;
        if slice.available_bytes == 0 {
            self.empty.set((range.offset, range.upper_bound));
        }
        let aborted = match look_up.filter(|_| slice.len >= slice.first_batch_bytes.max(1)) {
            Some(look_up) => or_code(look_up.below(slice.segment_end).run().await)?,
            None => Vec::new(),
        };
        Ok(Some(Found {
            slice: RecordSlice::File(slice),
            aborted,
        }))
    }

    fn read_remote(&self, mut range: LogReadRange) -> Result<RemoteRead, ErrorCode> {
        range.bytes_max = range.bytes_max.min(REMOTE_BYTES_MAX);
        let isolation = match self.settings.get().reads_committed {
            true => FetchIsolation::ReadCommitted,
            false => FetchIsolation::ReadUncommitted,
        };
        let changed = self.waiting.changed.clone();
        let download = Changes::new(move |_| changed.notify());
        let read = RemoteReads::read(&self.shard, &self.partition, range, isolation, &download)?;
        if let RemoteRead::Wait(_) = read {
            self.download.replace(Some((range.offset, download)));
        }
        Ok(read)
    }
}

/// Applies the limits of `range`, and adds the aborts in local segments.
async fn complete(records: RemoteRecords, range: LogReadRange) -> Result<Found, ErrorCode> {
    let (mut slice, mut aborted) = (RecordSlice::Buffer(records.bytes), records.aborted);
    let bytes_max = match range.min_one_batch {
        true => range.bytes_max.max(slice.first_batch_bytes()),
        false => range.bytes_max,
    };
    slice.narrow(0..slice.len().min(bytes_max));
    if let Some(look_up) = records.aborted_locally {
        add_aborted(&mut aborted, or_code(look_up.run().await)?);
    }
    Ok(Found { slice, aborted })
}

fn or_code<T>(result: io::Result<T>) -> Result<T, ErrorCode> {
    result.map_err(|error| kafka_error::of_io(&error))
}
