//! Reports how far a run is, from a thread of its own, so that the load threads do no work for it.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

const REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// Gets the completed share of a run, from 0 to 1. Without one, no thread is started.
pub type BenchProgressObserver<'a> = Option<&'a (dyn Fn(f64) + Sync)>;

/// Runs `work`, and meanwhile passes `share` to the observer.
pub(crate) fn observed<T>(
    observer: BenchProgressObserver<'_>,
    share: impl Fn() -> f64 + Send,
    work: impl FnOnce() -> T,
) -> T {
    let Some(observer) = observer else {
        return work();
    };
    thread::scope(|scope| {
        let (_is_running, end) = channel::<()>();
        scope.spawn(move || {
            // At once too, since `work` may be one of many short passes.
            loop {
                observer(share().min(1.0));
                if end.recv_timeout(REPORT_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    break;
                }
            }
        });
        work()
    })
}
