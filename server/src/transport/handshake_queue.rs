//! Lets the handshakes of one listener and shard compute one after another, in the order of their arrival.
//!
//! A signature takes up to milliseconds, and thousands of clients may connect at once. They wait here and not
//! in the queue of the computing threads, which other listeners and large requests need too. A connection that
//! is closed leaves the queue, so nothing is computed for it.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use ring::event::{OneshotSender, oneshot};

/// The steps of handshakes that wait for a computing thread.
#[derive(Default)]
pub struct HandshakeQueue {
    is_computing: Cell<bool>,
    waiting: RefCell<VecDeque<OneshotSender<ComputingPermit>>>,
}

/// Passed to the next step when it is dropped.
struct ComputingPermit(Rc<HandshakeQueue>);

impl HandshakeQueue {
    /// Runs `step` on a computing thread, after the steps that were queued earlier.
    pub async fn compute<T: Send + 'static>(
        self: &Rc<Self>,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let _permit = match self.is_computing.replace(true) {
            false => ComputingPermit(self.clone()),
            true => {
                let (sender, permit) = oneshot();
                self.waiting.borrow_mut().push_back(sender);
                permit.await.expect("the queue keeps the sender")
            }
        };
        ring::compute(step).await
    }
}

impl Drop for ComputingPermit {
    fn drop(&mut self) {
        let mut waiting = self.0.waiting.borrow_mut();
        let next = std::iter::from_fn(|| waiting.pop_front()).find(|next| !next.is_closed());
        drop(waiting);
        match next {
            Some(next) => next.send(ComputingPermit(self.0.clone())),
            None => self.0.is_computing.set(false),
        }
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
            let (queue, order) = (
                Rc::<HandshakeQueue>::default(),
                Arc::new(Mutex::new(vec![])),
            );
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
            // It has the permit.
            drop(third);
            fourth.await;
            fifth.await;
            assert_eq!(*order.lock().unwrap(), [4, 5]);
            assert!(!queue.is_computing.get());
        });
    }
}
