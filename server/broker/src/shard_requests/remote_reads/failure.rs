//! Logs why reads from the store fail, and keeps the last cause of each partition for the console.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::{Rc, Weak};

use logging::rate_limit::LineLimit;
use node::state::integer_hash_map::TrustedKeyMap;
use node::state::remote_counters::Count;
use node::{TopicIdPartition, clock};
use protocol::error::ErrorCode;
use protocol::ids::{Offset, TimestampMs};
use remote::ErrorKind;

use super::remote_log::RemoteLog;
use super::{DOWNLOADS_MAX, STORE_ERROR, StoreWait};
use crate::partition::Partition;

#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// The replica was removed meanwhile, or its disk has failed.
    #[error("{}", .0.name())]
    Replica(#[from] ErrorCode),
    #[error("the partition's segments are not loaded from __remote_log_metadata: {0}")]
    NotLoaded(String),
    #[error(
        "__remote_log_metadata has no segment with offsets {} to {}; `chiplog tiered restore` lists them again if the store has them \
         (docs/topics_from_bucket.md), and only otherwise delete the records before offset {}",
        .0.start, .0.end - 1, .0.end
    )]
    NoSegment(Range<Offset>),
    #[error(
        "a transaction may have been aborted in a segment that is lost, from offset {0} on; only read_uncommitted can read it"
    )]
    UnknownOutcome(Offset),
    #[error(transparent)]
    Store(#[from] remote::Error),
    #[error("a remote segment is damaged: {0}")]
    Damaged(#[from] engine::index_bytes::Damaged),
    #[error("the shard has {DOWNLOADS_MAX} downloads already")]
    TooMany,
    #[error(
        "a ListOffsets request has timed out (remote.list.offsets.request.timeout.ms, or the client's limit)"
    )]
    TimedOut,
}

impl Failure {
    /// Whether it usually ends without an operator.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::NotLoaded(_) | Self::TooMany | Self::TimedOut => true,
            Self::Store(error) => matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Busy),
            Self::Replica(_) | Self::NoSegment(_) | Self::UnknownOutcome(_) | Self::Damaged(_) => {
                false
            }
        }
    }

    /// A lost or damaged object gets the same error as from Kafka, which clients report. The metadata may only be late.
    pub(super) fn code(&self) -> ErrorCode {
        match self.is_transient() || matches!(self, Self::Replica(_) | Self::NoSegment(_)) {
            true => STORE_ERROR,
            false => ErrorCode::UnknownServerError,
        }
    }

    /// Whether a limit of this node is the cause.
    fn is_back_pressure(&self) -> bool {
        matches!(self, Self::TooMany)
            || matches!(self, Self::Store(error) if error.kind == ErrorKind::Busy)
    }
}

/// A read from the store that has failed.
#[derive(Debug, Clone)]
pub struct ReadFailure {
    pub at: TimestampMs,
    pub offset: Offset,
    pub cause: String,
}

/// The last failure of each partition of a shard.
#[derive(Default)]
pub(super) struct LastErrors(
    RefCell<TrustedKeyMap<TopicIdPartition, (Weak<Partition>, ReadFailure)>>,
);

impl LastErrors {
    pub(super) fn of(&self, key: &TopicIdPartition) -> Option<ReadFailure> {
        let all = self.0.borrow();
        let (partition, failure) = all.get(key)?;
        let log_start = partition.upgrade()?.log().ok()?.log_start_offset();
        (failure.offset >= log_start).then(|| failure.clone())
    }

    pub(super) fn on_read(&self, key: &TopicIdPartition, offsets: Range<Offset>) {
        let mut all = self.0.borrow_mut();
        if all
            .get(key)
            .is_some_and(|it| offsets.contains(&it.1.offset))
        {
            all.remove(key);
        }
    }

    fn set(&self, partition: &Rc<Partition>, failure: ReadFailure) {
        let mut all = self.0.borrow_mut();
        if all.len() == all.capacity() {
            all.retain(|_, it| it.0.strong_count() > 0);
        }
        all.insert(partition.key, (Rc::downgrade(partition), failure));
    }
}

impl RemoteLog {
    /// Reports a read from `offset` on, and returns what its fetches get.
    pub(super) fn report(&self, offset: Offset, failure: &Failure) -> StoreWait {
        static LINES: LineLimit = LineLimit::few();
        // Retention deletes objects while they are read. The next read gets the log's own error.
        if !self.offsets().is_ok_and(|it| it.start <= offset) {
            return StoreWait::Downloading;
        }
        let (wait, event) = match failure.is_back_pressure() {
            true => (
                StoreWait::Downloading,
                "a read of tiered records has to wait",
            ),
            false => (
                StoreWait::Failed(failure.code()),
                "could not read tiered records",
            ),
        };
        if let Some(more) = LINES.due((self.partition.key, event)) {
            tracing::warn!(partition = %self.partition.name(), %offset, "{event}: {failure}{more}");
        }
        if matches!(wait, StoreWait::Failed(_)) {
            self.count(Count::FetchErrors, 1);
            let (at, cause) = (clock::now_ms(), failure.to_string());
            self.errors
                .set(&self.partition, ReadFailure { at, offset, cause });
        }
        wait
    }
}
