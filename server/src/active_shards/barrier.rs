//! A barrier at which threads vote, and which a late thread cannot hold for long.
//!
//! Invariant: all threads get the same result of each vote.

use std::sync::{Condvar, Mutex};
use std::time::Instant;

pub struct VotingBarrier {
    threads: usize,
    deadline: Instant,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The threads that have voted in this round, and those that have agreed.
    votes: (usize, usize),
    round: u64,
    /// The result of the round before.
    have_all_agreed: bool,
}

impl VotingBarrier {
    pub fn new(threads: usize, deadline: Instant) -> VotingBarrier {
        VotingBarrier {
            threads,
            deadline,
            state: Mutex::default(),
            changed: Condvar::new(),
        }
    }

    /// Blocks until all threads have voted, and returns whether all agree. `None` if the deadline comes first.
    pub fn vote(&self, agrees: bool) -> Option<bool> {
        let mut state = self.state.lock().expect("lock poisoned");
        // The clock is read under the lock, so no round ends after a thread has given up.
        let time_left = || self.deadline.checked_duration_since(Instant::now());
        time_left()?;
        let round = state.round;
        state.votes = (state.votes.0 + 1, state.votes.1 + usize::from(agrees));
        if state.votes.0 == self.threads {
            state.have_all_agreed = std::mem::take(&mut state.votes).1 == self.threads;
            state.round += 1;
            self.changed.notify_all();
        }
        while state.round == round {
            let left = time_left()?;
            state = (self.changed.wait_timeout(state, left))
                .expect("lock poisoned")
                .0;
        }
        Some(state.have_all_agreed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;
    use std::time::Duration;

    #[test]
    fn all_threads_get_the_same_results_up_to_the_deadline() {
        for micros in (0..5000).step_by(100) {
            let barrier = &VotingBarrier::new(3, Instant::now() + Duration::from_micros(micros));
            let run = |own| Vec::from_iter((0..).map_while(|round| barrier.vote(round % 4 != own)));
            let results = thread::scope(|scope| {
                let threads = [0, 1, 2].map(|own| scope.spawn(move || run(own)));
                threads.map(|it| it.join().unwrap())
            });
            let expected = Vec::from_iter((0..results[0].len()).map(|round| round % 4 == 3));
            assert!(results.iter().all(|it| *it == expected), "{results:?}");
        }
    }

    #[test]
    fn a_late_thread_does_not_complete_a_vote() {
        let barrier = VotingBarrier::new(2, Instant::now() + Duration::from_millis(1));
        assert_eq!([barrier.vote(true), barrier.vote(true)], [None; 2]);
    }
}
