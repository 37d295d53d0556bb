//! Spreads a long loop over the turns of a shard, so that requests are served in between.

use std::time::{Duration, Instant};

/// The time after which the shard does other work. A turn has at most two such slices.
const SLICE_MAX: Duration = Duration::from_micros(100);
/// Reading the clock costs as much as a step.
const STEPS_PER_LOOK_AT_CLOCK: usize = 16;

/// The time that a task has used since it last let the shard do other work. Steps differ in their cost: the size
/// of a log is a sum over its segments.
pub struct ShardTaskYieldBudget {
    steps: usize,
    slice_began: Instant,
}

impl ShardTaskYieldBudget {
    /// The first slice begins now.
    pub fn begin() -> ShardTaskYieldBudget {
        ShardTaskYieldBudget {
            steps: 0,
            slice_began: Instant::now(),
        }
    }

    /// Counts a small step, and waits for the end of the turn if the slice is used up.
    pub async fn spend(&mut self) {
        self.steps += 1;
        if self.steps.is_multiple_of(STEPS_PER_LOOK_AT_CLOCK) {
            self.yield_if_used_up().await;
        }
    }

    /// The same after a step that may take a large part of a slice.
    pub async fn yield_if_used_up(&mut self) {
        if self.slice_began.elapsed() >= SLICE_MAX {
            ring::yield_to_end_of_turn().await;
            self.slice_began = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;

    use super::*;

    #[test]
    fn other_tasks_run_once_a_slice_is_used_up() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let (has_run, mut budget) = (Rc::new(Cell::new(false)), ShardTaskYieldBudget::begin());
            let of_task = has_run.clone();
            ring::spawn(async move { of_task.set(true) });
            budget.slice_began -= SLICE_MAX;
            for _ in 0..STEPS_PER_LOOK_AT_CLOCK {
                assert!(!has_run.get());
                budget.spend().await;
            }
            assert!(has_run.get());
        });
    }
}
