//! Relates a partition's log to its remote segments: by its leader epochs, and by restarting it at the end of one.

use std::ops::Range;
use std::rc::Rc;

use engine::TieredStart;
use engine::log::Log;
use engine::reserves::essential;
use node::clock;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};
use tiering::{EpochStart, History, Index};

use super::Partition;

impl Partition {
    /// The leader epochs by which the log's remote segments are found.
    pub fn history(&self) -> Result<History, ErrorCode> {
        let log = self.log()?;
        Ok(History::new(log.epoch_starts(), log.log_end_offset()))
    }

    /// From the log start to the local start.
    pub fn remote_offsets(&self) -> Result<Range<Offset>, ErrorCode> {
        let log = self.log()?;
        Ok(log.log_start_offset()..log.local_start_offset())
    }

    /// Takes the earlier epochs that the log's checkpoint lacked from the remote segments. It must precede decisions by the
    /// [`Partition::history`], which would take those segments for another log's.
    pub fn complete_history(&self, index: &Index) {
        if self.log().is_ok_and(|log| log.is_start_in_doubt()) {
            let _ = self.with_log(|log| complete_epochs(log, index));
        }
    }

    /// Settles a log start that had no checkpoint. `index` must have been compared with the store: segments below the start
    /// are deleted.
    pub fn confirm_start(&self, index: &Index) {
        if self.log().is_ok_and(|log| log.is_start_in_doubt()) {
            self.update(|state, _| {
                complete_epochs(state.log.in_use(), index);
                confirm_start(state.log.in_use(), index);
                state.assert_offset_order();
                state.fetches.mark_changed();
            });
        }
    }

    /// See [`Log::set_tiered_end`]. No effect during a truncation.
    pub fn set_tiered_end(&self, end: Option<Offset>) {
        let _ = self.with_log(|log| log.set_tiered_end(end));
    }

    /// Runs a blocking call with the log of a replica that does not lead. NOT_LEADER_OR_FOLLOWER if it does, or is closed.
    pub async fn with_idle_log<T: Send + 'static>(
        self: &Rc<Self>,
        call: impl FnOnce(&mut Log) -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        let epoch = self.leader_epoch();
        let _held = self.hold().await.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let lent = self.lend_log(epoch, call).await;
        let (result, log) = lent.ok_or(ErrorCode::NotLeaderOrFollower)?;
        self.update(|state, _| {
            let sent_below = state.log.sent_below;
            state.log.take_back(log, sent_below);
        });
        Ok(result)
    }

    /// Lets a follower's log continue at `local_start`, with the epochs and the producer snapshot of the remote segment that ends
    /// there. Meanwhile clients get NOT_LEADER_OR_FOLLOWER.
    ///
    /// Fails with that error if the leader epoch ends first or the log already reaches further,
    /// and with CORRUPT_MESSAGE if the bytes are damaged.
    pub async fn restart_from_tiered(
        self: &Rc<Self>,
        log_start: Offset,
        local_start: Offset,
        epochs: Vec<u8>,
        snapshot: Vec<u8>,
    ) -> Result<(), ErrorCode> {
        let epoch = self.leader_epoch();
        let snapshot = self.restoration.snapshot_at(local_start, snapshot);
        let start =
            ring::compute(move || TieredStart::parse(log_start..local_start, &epochs, &snapshot));
        let start = start.await.map_err(|_| ErrorCode::CorruptMessage)?;
        let held = self.hold().await.ok_or(ErrorCode::NotLeaderOrFollower)?;
        if held.log().log_end_offset() > local_start {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let now = clock::now_ms();
        let restart = move |log: &mut Log| essential(|| log.restart_from_tiered(start, now));
        let lent = self.lend_log(epoch, restart).await;
        let (removed, log) = lent.ok_or(ErrorCode::NotLeaderOrFollower)?;
        self.end_truncation(held, log, Offset::ZERO, removed)
    }
}

fn complete_epochs(log: &mut Log, index: &Index) {
    let (epoch, offset) = log
        .epoch_starts()
        .next()
        .unwrap_or((LeaderEpoch(i32::MAX), log.local_start_offset()));
    if log.prepend_epochs(&index.epochs_before(EpochStart { epoch, offset })) {
        tracing::warn!(
            partition = %log.topic_partition(),
            "leader-epoch-checkpoint lacked the epochs before offset {offset}; took them from the remote segments"
        );
    }
}

fn confirm_start(log: &mut Log, index: &Index) {
    let first = index.first_offset(log.log_start_offset()..log.local_start_offset());
    if log.confirm_start(first) {
        tracing::info!(
            partition = %log.topic_partition(), log_start = %log.log_start_offset(),
            "a tiered log had no checkpoint of its start, and begins with its first segment in either tier"
        );
    }
}
