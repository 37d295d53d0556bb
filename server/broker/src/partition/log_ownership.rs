//! Tracks who has a partition's log (its shard, a helper thread that truncates it, or none after it is
//! closed), and the offsets that a truncation must respect and report.

use std::sync::Arc;

use engine::config::LogConfig;
use engine::log::Log;
use protocol::ids::Offset;

pub(super) struct PartitionLogHolder {
    place: LogOwnership,
    /// The smallest log end offset since a move between directories last checked.
    pub(super) truncated_to: Option<Offset>,
    /// Responses may still be sent from the log's files below this offset.
    pub(super) sent_below: Offset,
}

#[expect(
    clippy::large_enum_variant,
    reason = "the log is nearly always on the shard"
)]
enum LogOwnership {
    OnShard(Log),
    /// It is being truncated on another thread, and gets this configuration when it is back.
    Lent(Option<Arc<LogConfig>>),
    Retired,
}

impl PartitionLogHolder {
    pub(super) fn new(log: Log) -> PartitionLogHolder {
        PartitionLogHolder {
            place: LogOwnership::OnShard(log),
            truncated_to: None,
            sent_below: Offset::ZERO,
        }
    }

    /// The log, if it is on the shard.
    pub(super) fn get(&self) -> Option<&Log> {
        match &self.place {
            LogOwnership::OnShard(log) => Some(log),
            LogOwnership::Lent(_) | LogOwnership::Retired => None,
        }
    }

    pub(super) fn get_mut(&mut self) -> Option<&mut Log> {
        match &mut self.place {
            LogOwnership::OnShard(log) => Some(log),
            LogOwnership::Lent(_) | LogOwnership::Retired => None,
        }
    }

    /// The log, for the writer, the flusher or the cleaner.
    pub(super) fn in_use(&mut self) -> &mut Log {
        self.get_mut()
            .expect("a log is not taken while it is written or flushed")
    }

    pub(super) fn set_config(&mut self, config: Arc<LogConfig>) {
        match &mut self.place {
            LogOwnership::OnShard(log) => log.set_config(config),
            LogOwnership::Lent(changed) => *changed = Some(config),
            LogOwnership::Retired => {}
        }
    }

    /// Takes the log for a truncation, until [`PartitionLogHolder::take_back`].
    pub(super) fn lend(&mut self) -> Option<Log> {
        self.take(LogOwnership::Lent(None))
    }

    /// The log is truncated. Responses that are still being sent end at `sent_below`.
    pub(super) fn take_back(&mut self, mut log: Log, sent_below: Offset) {
        if let LogOwnership::Lent(Some(config)) = &self.place {
            log.set_config(config.clone());
        }
        let end = log.log_end_offset();
        self.truncated_to = Some(self.truncated_to.map_or(end, |earlier| earlier.min(end)));
        self.sent_below = sent_below;
        self.place = LogOwnership::OnShard(log);
    }

    /// Takes the log permanently, when the partition is closed.
    pub(super) fn retire(&mut self) -> Option<Log> {
        self.take(LogOwnership::Retired)
    }

    /// Takes the log with its offsets, for another shard.
    pub(super) fn hand_over(&mut self) -> PartitionLogHolder {
        let place = std::mem::replace(&mut self.place, LogOwnership::Retired);
        PartitionLogHolder { place, ..*self }
    }

    /// Records below `end` may be in a response that is being sent.
    pub(super) fn on_sent(&mut self, end: Offset) {
        self.sent_below = self.sent_below.max(end);
    }

    pub(super) fn is_lent(&self) -> bool {
        matches!(self.place, LogOwnership::Lent(_))
    }

    fn take(&mut self, next: LogOwnership) -> Option<Log> {
        match std::mem::replace(&mut self.place, next) {
            LogOwnership::OnShard(log) => Some(log),
            absent => {
                self.place = absent;
                None
            }
        }
    }
}
