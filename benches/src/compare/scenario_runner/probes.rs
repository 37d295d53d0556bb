//! Repeats a request beside a workload, and measures how long it takes.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use generator::Result;
use generator::clock::Nanos;

use crate::summary::BenchMetricMedianAndRange;

/// Calls `probe` on another thread while `work` runs, with its number and a `pause` after each call. Also returns
/// the milliseconds that the calls took.
pub fn during_probes<T>(
    pause: Duration,
    mut probe: impl FnMut(usize) -> Result<()> + Send,
    work: impl FnOnce() -> Result<T>,
) -> Result<(T, BenchMetricMedianAndRange)> {
    let (working, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        let prober = scope.spawn(move || -> Result<_> {
            let mut milliseconds = Vec::new();
            loop {
                let begun = Nanos::now();
                probe(milliseconds.len())?;
                milliseconds.push(begun.elapsed().millis());
                if ended.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
                    return Ok(BenchMetricMedianAndRange::of(milliseconds).expect("not empty"));
                }
            }
        });
        let result = work();
        drop(working);
        Ok((
            result?,
            prober.join().expect("the probing thread panicked")?,
        ))
    })
}
