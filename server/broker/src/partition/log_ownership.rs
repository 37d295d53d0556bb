//! Tracks who has a partition's log (its shard, a helper thread that truncates it, or none after it is
//! closed), and the offsets that a truncation must respect and report.

use std::sync::Arc;

use engine::config::LogConfig;
use engine::log::Log;
use protocol::ids::Offset;

#[derive(Default)]
pub(super) struct PartitionLogHolder {
    /// `None` while it is lent, and after the partition is closed.
    pub(super) on_shard: Option<Log>,
    /// It is being truncated on another thread.
    pub(super) is_lent: bool,
    /// A lent log gets it when it is back.
    next_config: Option<Arc<LogConfig>>,
    /// The smallest log end offset since a move between directories last checked.
    pub(super) truncated_to: Option<Offset>,
    /// Responses may still be sent from the log's files below this offset.
    pub(super) sent_below: Offset,
}

impl PartitionLogHolder {
    pub(super) fn new(log: Log) -> PartitionLogHolder {
        PartitionLogHolder {
            on_shard: Some(log),
            ..Default::default()
        }
    }

    pub(super) fn get(&self) -> Option<&Log> {
        self.on_shard.as_ref()
    }

    /// The log, for the writer, the flusher or the cleaner.
    pub(super) fn in_use(&mut self) -> &mut Log {
        (self.on_shard.as_mut()).expect("a log is not taken while it is written or flushed")
    }

    pub(super) fn set_config(&mut self, config: Arc<LogConfig>) {
        match &mut self.on_shard {
            Some(log) => log.set_config(config),
            None => self.next_config = Some(config),
        }
    }

    /// Takes the log for a truncation, until [`PartitionLogHolder::take_back`].
    pub(super) fn lend(&mut self) -> Option<Log> {
        self.on_shard.take().inspect(|_| self.is_lent = true)
    }

    /// The log is truncated. Responses that are still being sent end at `sent_below`.
    pub(super) fn take_back(&mut self, mut log: Log, sent_below: Offset) {
        if let Some(config) = self.next_config.take() {
            log.set_config(config);
        }
        let end = log.log_end_offset();
        self.truncated_to = Some(self.truncated_to.map_or(end, |earlier| earlier.min(end)));
        (self.on_shard, self.is_lent, self.sent_below) = (Some(log), false, sent_below);
    }

    /// Records below `end` may be in a response that is being sent.
    pub(super) fn on_sent(&mut self, end: Offset) {
        self.sent_below = self.sent_below.max(end);
    }
}
