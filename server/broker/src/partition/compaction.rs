//! Compacts a partition. The records are read and written on a cleaner thread; the shard replaces each group
//! of segments that is finished.
//!
//! Meanwhile no old segment is deleted and the partition is not closed: a task that needs the partition stops
//! the compaction first.

use std::io;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::sync::Arc;

use engine::compact::{
    CleanableRange, CompactionFailureRetryability, CompactionResources, CompactionStepResult,
    PlannedCompactionDirtyRangeCheck,
};
use node::clock;
use ring::LowPriorityThreadPool;

use super::Partition;
use super::task_states::Cleaner;

impl Partition {
    /// Plans a check of how dirty the log is, if it may be compacted.
    pub fn check_dirty(&self) -> Option<PlannedCompactionDirtyRangeCheck> {
        let state = self.state.borrow();
        if !state.cleaner.is_idle() || state.moving {
            return None;
        }
        state.log.get()?.check_dirty(state.role.high_watermark())
    }

    /// Compacts the log. Errors are logged and affect only this partition.
    pub async fn compact(
        self: &Rc<Self>,
        helpers: &Arc<LowPriorityThreadPool>,
        cleanable: CleanableRange,
        limits: CompactionResources,
    ) -> Result<(), CompactionFailureRetryability> {
        let mut compaction = {
            let mut state = self.state.borrow_mut();
            let stop_signal = limits.stop_signal.clone();
            let now = clock::now_ms();
            let planned = match state.log.get() {
                Some(log) if state.cleaner.is_idle() && !state.moving => {
                    log.start_compaction(cleanable, limits, now)
                }
                _ => None,
            };
            // Since the check, another task has begun to change old segments.
            let Some(planned) = planned else {
                return Ok(());
            };
            state.cleaner = Cleaner::Compacting(stop_signal);
            planned
        };
        let ended = loop {
            let step = move || (compaction.step_blocking(), compaction);
            let (step, back) = helpers.run(step).await;
            compaction = back;
            match self.take_step(helpers, step).await {
                Ok(ControlFlow::Continue(())) => {}
                ended => break ended,
            }
        };
        // It may have the last descriptors of removed files. Closing them frees their blocks, which
        // takes long.
        helpers.run(move || drop(compaction)).await;
        let mut state = self.state.borrow_mut();
        let result = match ended {
            Ok(_) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {
                tracing::info!(partition = %self.name(), "compaction was stopped");
                Ok(())
            }
            Err(error) => Err(state.log.in_use().fail_compaction(&error)),
        };
        state.cleaner = Cleaner::Idle;
        drop(state);
        self.changed.notify();
        result
    }

    async fn take_step(
        &self,
        helpers: &Arc<LowPriorityThreadPool>,
        step: io::Result<CompactionStepResult>,
    ) -> io::Result<ControlFlow<()>> {
        match step? {
            CompactionStepResult::Group(group) => {
                let swap = self.state.borrow_mut().log.in_use().start_swap(group);
                let swap = swap.ok_or(io::ErrorKind::Interrupted)?;
                let (swapped, removal) = helpers.run(move || swap.run_blocking()).await?;
                self.state.borrow_mut().log.in_use().finish_swap(swapped);
                let helpers = helpers.clone();
                ring::spawn(async move { removal.run_on(&helpers).await });
                Ok(ControlFlow::Continue(()))
            }
            CompactionStepResult::Finished(cleaned) => {
                let mut state = self.state.borrow_mut();
                state.log.in_use().finish_compaction(&cleaned);
                Ok(ControlFlow::Break(()))
            }
        }
    }

    /// Stops a running compaction. It ends after its current step.
    pub(super) fn stop_compaction(&self) {
        if let Cleaner::Compacting(stop_signal) = &self.state.borrow().cleaner {
            stop_signal.stop();
        }
    }
}
