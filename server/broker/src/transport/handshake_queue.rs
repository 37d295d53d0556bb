//! Lets the handshakes of one listener and shard compute one after another, in the order of their arrival.
//!
//! A signature takes up to milliseconds, and thousands of clients may connect at once. They wait here and not
//! in the queue of the computing threads, which other listeners and large requests need too. A connection that
//! is closed leaves the queue, so nothing is computed for it.

use crate::shard::task_lock::TaskLock;

/// The steps of handshakes that wait for a computing thread.
#[derive(Default)]
pub struct HandshakeQueue(TaskLock);

impl HandshakeQueue {
    /// Runs `step` on a computing thread, after the steps that were queued earlier.
    pub async fn compute<T: Send + 'static>(&self, step: impl FnOnce() -> T + Send + 'static) -> T {
        let _turn = self.0.lock().await;
        ring::compute(step).await
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::sync::{Arc, Mutex, mpsc};
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn steps_run_in_order_without_those_that_were_dropped() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let (queue, order) = (HandshakeQueue::default(), Arc::new(Mutex::new(vec![])));
            let begin = |step: Pin<&mut dyn Future<Output = ()>>| {
                assert!(
                    step.poll(&mut Context::from_waker(Waker::noop()))
                        .is_pending()
                );
            };
            let (release, released) = mpsc::channel();
            let mut first = Box::pin(queue.compute(move || released.recv().unwrap()));
            begin(first.as_mut());
            let [second, third, fourth, fifth] = [2, 3, 4, 5].map(|number| {
                let order = order.clone();
                let mut step = Box::pin(queue.compute(move || order.lock().unwrap().push(number)));
                begin(step.as_mut());
                step
            });
            drop(second);
            release.send(()).unwrap();
            first.await;
            // It is next.
            drop(third);
            fourth.await;
            fifth.await;
            assert_eq!(*order.lock().unwrap(), [4, 5]);
            assert_eq!(queue.compute(|| 6).await, 6);
        });
    }
}
