//! Admits large requests, and requests with large responses, one after another while memory is available.
//!
//! A permit is held until the response is sent. Invariants: permits are granted in the order of the calls. If
//! there is no other permit, the next one is granted regardless of the memory limit, so that one request
//! always makes progress.

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ring::buffer::{MemoryCharge, pool};

use super::task_lock::TaskLock;

/// Smaller requests need no permit.
pub const LARGE_REQUEST_BYTES: usize = 256 * 1024;

/// How often a waiting request checks the memory.
const MEMORY_CHECK_INTERVAL: Duration = Duration::from_millis(1);
/// Shorter waits for memory are ordinary back pressure.
const LOGGED_AFTER: Duration = Duration::from_secs(5);

/// The queue of large requests on one shard.
#[derive(Default)]
pub struct MemoryQueue {
    waiting: TaskLock,
    /// Has one more reference for each permit. Responses may be dropped on another thread.
    held: Arc<()>,
    /// Has a second reference while a connection holds the priority permit.
    priority: Rc<()>,
}

/// Allows one connection to receive the rest of its request although the memory limit is exceeded. Without it
/// all connections could wait for each other with partial requests. It is released on drop.
pub struct ExceedPermit {
    _priority: Rc<()>,
}

/// The memory of one large request and its response, counted until this is dropped.
pub struct MemoryPermit {
    pub charge: MemoryCharge,
    _held: Arc<()>,
}

impl MemoryQueue {
    /// Waits for a permit of `bytes`.
    pub async fn admit(&self, bytes: usize) -> MemoryPermit {
        let mut wait = MemoryWait::begin();
        let _turn = self.waiting.lock().await;
        let fits = || pool().in_use_bytes() + bytes <= pool().limit_bytes();
        while !fits() && Arc::strong_count(&self.held) > 1 {
            wait.log_if_long();
            ring::timer::sleep(MEMORY_CHECK_INTERVAL).await;
        }
        MemoryPermit {
            charge: MemoryCharge::new(bytes),
            _held: self.held.clone(),
        }
    }

    /// Whether requests wait for a permit.
    pub fn has_waiting(&self) -> bool {
        self.waiting.task_count() > 0
    }

    /// Returns the priority permit, unless a connection holds it.
    pub fn try_priority(&self) -> Option<ExceedPermit> {
        let is_free = Rc::strong_count(&self.priority) == 1;
        is_free.then(|| ExceedPermit {
            _priority: self.priority.clone(),
        })
    }
}

/// A client's wait for memory, which is logged once if it lasts.
pub struct MemoryWait(Option<Instant>);

impl MemoryWait {
    pub fn begin() -> MemoryWait {
        MemoryWait(Some(ring::timer::now() + LOGGED_AFTER))
    }

    /// The client still waits.
    pub fn log_if_long(&mut self) {
        if self.0.take_if(|at| *at <= ring::timer::now()).is_some() {
            tracing::warn!(
                "requests have waited for seconds, because others use all of queued.max.request.bytes: raise \
                 it, or look for clients that send or read large messages slowly"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_requests_are_admitted_in_order() {
        let options = ring::RuntimeOptions {
            buffer_bytes_max: 1000,
            ..ring::RuntimeOptions::default()
        };
        let mut runtime = ring::Runtime::new(options).expect("a ring");
        runtime.block_on(async {
            let admission = MemoryQueue::default();
            let soon = Duration::from_millis(20);
            let larger_than_all = admission.admit(5000).await;
            assert!(
                ring::timer::timeout(soon, admission.admit(1))
                    .await
                    .is_err()
            );
            assert!(
                !admission.has_waiting(),
                "a cancelled request leaves the queue"
            );
            drop(larger_than_all);
            let mut first = admission.admit(600).await;
            assert!(
                ring::timer::timeout(soon, admission.admit(600))
                    .await
                    .is_err()
            );
            first.charge.resize(300);
            let second = admission.admit(600).await;
            assert!(
                ring::timer::timeout(soon, admission.admit(600))
                    .await
                    .is_err()
            );
            drop((first, second));
            assert_eq!(pool().in_use_bytes(), 0);
        });
    }
}
