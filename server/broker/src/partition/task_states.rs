//! The tasks that change a partition's files: at most one writes, one flushes, and one changes old
//! segments. A task that finds one busy waits in `Partition::wait_until`.

use std::sync::Arc;

use engine::compact::CompactionStopSignal;

/// Who writes to the log: the shard's `log_writer`, or a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Writer {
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

impl Writer {
    /// Becomes busy if it is idle. Returns whether it was.
    pub(super) fn try_begin(&mut self) -> bool {
        let is_idle = *self == Writer::Idle;
        if is_idle {
            *self = Writer::Busy;
        }
        is_idle
    }

    /// Becomes busy for `Partition::hold`, or reserves the next turn for it. Returns whether it became
    /// busy.
    pub(super) fn try_hold(&mut self) -> bool {
        let is_free = matches!(self, Writer::Idle | Writer::ReservedForHold);
        *self = match is_free {
            true => Writer::Busy,
            false => Writer::BusyHoldRequested,
        };
        is_free
    }

    /// Ends a turn between two writes. `Partition::hold` is next if it waits.
    pub(super) fn end(&mut self) {
        *self = match self {
            Writer::BusyHoldRequested => Writer::ReservedForHold,
            _ => Writer::Idle,
        };
    }
}

/// The task that flushes the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Flusher {
    /// Nothing is due.
    #[default]
    Idle,
    /// A task is flushing, or excludes flushes.
    Busy,
    /// The task waits until `unflushed` has this number of appends.
    Lingering(usize),
}

impl Flusher {
    /// Becomes busy if it is idle. Returns whether it was.
    pub(super) fn try_begin(&mut self) -> bool {
        let is_idle = *self == Flusher::Idle;
        if is_idle {
            *self = Flusher::Busy;
        }
        is_idle
    }
}

/// The task that deletes or replaces old segments.
#[derive(Debug, Default)]
pub(super) enum Cleaner {
    /// No task changes old segments.
    #[default]
    Idle,
    /// A task is deleting old segments, or excludes changes of them.
    Busy,
    /// A compaction is running. The signal stops it.
    Compacting(Arc<CompactionStopSignal>),
}

impl Cleaner {
    pub(super) fn is_idle(&self) -> bool {
        matches!(self, Cleaner::Idle)
    }

    /// Becomes busy if it is idle. Returns whether it was.
    pub(super) fn try_begin(&mut self) -> bool {
        let is_idle = self.is_idle();
        if is_idle {
            *self = Cleaner::Busy;
        }
        is_idle
    }
}

#[cfg(test)]
mod tests {
    use super::Writer::{self, Busy, BusyHoldRequested, Idle, ReservedForHold};

    #[test]
    fn writer_transitions() {
        let after = |mut writer: Writer, step: fn(&mut Writer) -> bool| (step(&mut writer), writer);
        // From, after `try_begin`, after `try_hold`, after `end`.
        let moves = [
            (Idle, (true, Busy), (true, Busy), Idle),
            (Busy, (false, Busy), (false, BusyHoldRequested), Idle),
            (
                BusyHoldRequested,
                (false, BusyHoldRequested),
                (false, BusyHoldRequested),
                ReservedForHold,
            ),
        ];
        for (mut from, begun, held, ended) in moves {
            assert_eq!(after(from, Writer::try_begin), begun, "{from:?}");
            assert_eq!(after(from, Writer::try_hold), held, "{from:?}");
            from.end();
            assert_eq!(from, ended);
        }
        assert_eq!(
            after(ReservedForHold, Writer::try_begin),
            (false, ReservedForHold)
        );
        assert_eq!(after(ReservedForHold, Writer::try_hold), (true, Busy));
    }
}
