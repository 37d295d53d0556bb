//! The tasks that change a partition's files: at most one writes, one flushes, and one changes old
//! segments. A task that finds one busy waits in `Partition::wait_until`.

use std::sync::Arc;

use engine::compact::CompactionStopSignal;

/// The task that writes to the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum LogWriteTaskState {
    /// Nothing is queued or being written.
    #[default]
    Idle,
    /// A task is writing.
    Busy,
    /// A task is writing. After its current write `Partition::hold` is next, before queued appends.
    BusyHoldRequested,
    /// Nothing is being written; only `Partition::hold` may begin.
    ReservedForHold,
}

impl LogWriteTaskState {
    /// Becomes busy if it is idle. Returns whether it was.
    pub(super) fn try_begin(&mut self) -> bool {
        let is_idle = *self == LogWriteTaskState::Idle;
        if is_idle {
            *self = LogWriteTaskState::Busy;
        }
        is_idle
    }

    /// Becomes busy for `Partition::hold`, or reserves the next turn for it. Returns whether it became
    /// busy.
    pub(super) fn try_hold(&mut self) -> bool {
        match self {
            LogWriteTaskState::Idle | LogWriteTaskState::ReservedForHold => {
                *self = LogWriteTaskState::Busy;
                true
            }
            LogWriteTaskState::Busy | LogWriteTaskState::BusyHoldRequested => {
                *self = LogWriteTaskState::BusyHoldRequested;
                false
            }
        }
    }

    /// Ends a turn between two writes if `Partition::hold` waits. Returns whether it does.
    pub(super) fn yield_to_hold(&mut self) -> bool {
        let gives_way = *self == LogWriteTaskState::BusyHoldRequested;
        if gives_way {
            *self = LogWriteTaskState::ReservedForHold;
        }
        gives_way
    }
}

/// The task that flushes the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum LogFlushTaskState {
    /// Nothing is due.
    #[default]
    Idle,
    /// A task is flushing, or excludes flushes.
    Busy,
    /// The task waits until `unflushed` has this number of appends.
    Lingering(usize),
}

impl LogFlushTaskState {
    /// Becomes busy if it is idle. Returns whether it was.
    pub(super) fn try_begin(&mut self) -> bool {
        let is_idle = *self == LogFlushTaskState::Idle;
        if is_idle {
            *self = LogFlushTaskState::Busy;
        }
        is_idle
    }
}

/// The task that deletes or replaces old segments.
#[derive(Debug, Default)]
pub(super) enum LogCleanupTaskState {
    /// No task changes old segments.
    #[default]
    Idle,
    /// A task is deleting old segments, or excludes changes of them.
    Busy,
    /// A compaction is running. The signal stops it.
    Compacting(Arc<CompactionStopSignal>),
}

impl LogCleanupTaskState {
    pub(super) fn is_idle(&self) -> bool {
        matches!(self, LogCleanupTaskState::Idle)
    }

    /// Becomes busy if it is idle. Returns whether it was.
    pub(super) fn try_begin(&mut self) -> bool {
        let is_idle = self.is_idle();
        if is_idle {
            *self = LogCleanupTaskState::Busy;
        }
        is_idle
    }
}

#[cfg(test)]
mod tests {
    use super::LogWriteTaskState::{self, Busy, BusyHoldRequested, Idle, ReservedForHold};

    #[test]
    fn writer_transitions() {
        let after = |mut writer: LogWriteTaskState, step: fn(&mut LogWriteTaskState) -> bool| {
            (step(&mut writer), writer)
        };
        // From, after `try_begin`, after `try_hold`, after `yield_to_hold`.
        let moves = [
            (Idle, (true, Busy), (true, Busy), (false, Idle)),
            (
                Busy,
                (false, Busy),
                (false, BusyHoldRequested),
                (false, Busy),
            ),
            (
                BusyHoldRequested,
                (false, BusyHoldRequested),
                (false, BusyHoldRequested),
                (true, ReservedForHold),
            ),
            (
                ReservedForHold,
                (false, ReservedForHold),
                (true, Busy),
                (false, ReservedForHold),
            ),
        ];
        for (from, begun, held, given) in moves {
            assert_eq!(after(from, LogWriteTaskState::try_begin), begun, "{from:?}");
            assert_eq!(after(from, LogWriteTaskState::try_hold), held, "{from:?}");
            assert_eq!(
                after(from, LogWriteTaskState::yield_to_hold),
                given,
                "{from:?}"
            );
        }
    }
}
