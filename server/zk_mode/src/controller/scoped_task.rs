//! A task that ends with its owner, so that nothing of a term outlives it.

use ring::event::{OneshotSender, first_of, oneshot};

/// A running task. Dropping this ends it.
#[must_use]
pub struct CancelOnDropTaskHandle {
    _owner: OneshotSender<()>,
}

impl CancelOnDropTaskHandle {
    /// Runs `work` on this thread.
    pub fn spawn(work: impl Future<Output = ()> + 'static) -> CancelOnDropTaskHandle {
        let (owner, dropped) = oneshot();
        ring::spawn(async move {
            first_of(dropped, work).await;
        });
        CancelOnDropTaskHandle { _owner: owner }
    }
}
