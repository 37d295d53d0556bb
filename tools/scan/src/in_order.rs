//! Runs jobs on several threads, and consumes their results in the order of the jobs.
//!
//! A job can have any number of results. Threads wait while the consumer is behind, so that at most
//! `RESULTS_OF_JOB_MAX` results of two jobs for each thread are in memory.

use std::io;
use std::ops::ControlFlow;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

const RESULTS_OF_JOB_MAX: usize = 16;

/// Takes the results of one job.
pub struct Results<'a, T> {
    sender: SyncSender<T>,
    is_stopped: &'a AtomicBool,
}

impl<T> Results<'_, T> {
    pub fn send(&self, result: T) {
        // It fails only after the consumer has stopped.
        let _ = self.sender.send(result);
    }

    /// Whether the consumer wants no more results.
    pub fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }
}

/// Returns the state of each thread, and whether `consume` has stopped early. That runs on the calling thread.
pub fn run<J, S: Send, T: Send, B>(
    states: Vec<S>,
    jobs: impl Iterator<Item = J> + Send,
    work: impl Fn(&mut S, J, &Results<'_, T>) + Sync,
    consume: impl FnMut(T) -> ControlFlow<B>,
) -> io::Result<(Vec<S>, ControlFlow<B>)> {
    let (jobs, work) = (&Mutex::new(jobs.fuse()), &work);
    let is_stopped = &AtomicBool::new(false);
    let (queue, queued) = sync_channel(2 * states.len());
    thread::scope(|scope| {
        let spawn = move |mut state: S| {
            let queue = queue.clone();
            // The lock is held until the job has its place in the queue.
            let take_job = move || {
                let mut jobs = jobs.lock().expect("lock poisoned");
                let job = (!is_stopped.load(Ordering::Relaxed)).then(|| jobs.next())??;
                let (sender, receiver) = sync_channel(RESULTS_OF_JOB_MAX);
                queue.send(receiver).ok()?;
                Some((job, Results { sender, is_stopped }))
            };
            thread::Builder::new().spawn_scoped(scope, move || {
                while let Some((job, results)) = take_job() {
                    work(&mut state, job, &results);
                }
                state
            })
        };
        let threads: io::Result<Vec<_>> = states.into_iter().map(spawn).collect();
        let flow = match threads {
            Ok(_) => queued.iter().flatten().try_for_each(consume),
            Err(_) => ControlFlow::Continue(()),
        };
        is_stopped.store(true, Ordering::Relaxed);
        // This wakes the threads that wait to send.
        queued.into_iter().for_each(drop);
        let states = threads?.into_iter().map(|it| it.join());
        Ok((states.map(|it| it.expect("no panic")).collect(), flow))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_their_order_and_a_stop_ends_endless_jobs() {
        let mut seen = Vec::new();
        let work = |_: &mut (), job: usize, results: &Results<'_, usize>| {
            (0..50).for_each(|it| results.send(job * 50 + it));
        };
        let (_, flow) = run(vec![(); 4], 0.., work, |result| {
            seen.push(result);
            match result {
                5000 => ControlFlow::Break("stopped"),
                _ => ControlFlow::Continue(()),
            }
        })
        .unwrap();
        assert_eq!(flow, ControlFlow::Break("stopped"));
        assert!(seen.into_iter().eq(0..=5000));
    }
}
