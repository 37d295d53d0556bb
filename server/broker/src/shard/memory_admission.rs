//! Lets requests wait for the node's memory (`queued.max.request.bytes`), which all shards take from one count.
//!
//! A request takes memory in two [`Stage`]s, and waits in its shard's queue while that would exceed the limit of its
//! [`Kind`]. Produce cannot take the last quarter. A Produce may hold memory until another request is served, such as a
//! follower's fetch or the check of a transaction, and so those never wait for it.
//!
//! If all memory belonged to waiting requests, none could go on. So for each kind and stage one request of the node at a
//! time may exceed the limit. It keeps its [`ExceedPermit`] until its memory is free, and its connection is closed if that
//! takes too long.
//!
//! Invariant: a request waits only for requests in its own or a later stage.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use protocol::api::ApiKey;
use ring::buffer::{MemoryCharge, pool};

use super::Shard;
use super::task_lock::TaskLock;

/// Smaller requests need no permit to be served.
pub const LARGE_REQUEST_BYTES: usize = 256 * 1024;

/// How often the first request of a queue checks the memory.
pub const MEMORY_CHECK_INTERVAL: Duration = Duration::from_millis(1);
/// Shorter waits for memory are ordinary back pressure.
const LOGGED_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    Produce,
    #[default]
    Other,
}

#[derive(Clone, Copy)]
pub enum Stage {
    /// The request needs a buffer for its frame.
    Receive,
    /// A large one needs memory for its elements and its response.
    Serve,
}

/// The waiting requests of one shard.
pub struct MemoryQueues([Queue; 4]);

struct Queue {
    waiting: TaskLock,
    /// Whether a request of any shard has the [`ExceedPermit`].
    is_exceeding: Arc<AtomicBool>,
}

/// Allows one request to exceed the limit. It is released on drop, on any thread.
pub struct ExceedPermit {
    is_taken: Arc<AtomicBool>,
    taken_at: Arc<Instant>,
}

/// Shows a connection whether one of its requests still has a permit.
pub struct PermitWatch {
    taken_at: Weak<Instant>,
    kind: Kind,
}

/// The memory of one large request and its response, counted until this is dropped.
pub struct MemoryPermit {
    pub charge: MemoryCharge,
    pub(crate) exceeding: Option<ExceedPermit>,
}

impl Kind {
    /// `None` if too little of the frame has arrived.
    pub fn of_frame(frame: &[u8]) -> Option<Kind> {
        let code = i16::from_be_bytes(*frame.first_chunk()?);
        Some(ApiKey::from_code(code).map_or(Kind::Other, Kind::of))
    }

    pub fn of(api: ApiKey) -> Kind {
        match api {
            ApiKey::Produce => Kind::Produce,
            _ => Kind::Other,
        }
    }

    /// Whether a request of this kind may take `bytes`. The limit is doubled if `has_reserve`.
    #[inline]
    fn has_room(self, bytes: usize, has_reserve: impl FnOnce() -> bool) -> bool {
        let (needed, limit) = (
            pool().in_use_bytes().saturating_add(bytes),
            pool().limit_bytes(),
        );
        let own_limit = match self {
            Kind::Produce => limit - limit / 4,
            Kind::Other => limit,
        };
        needed <= own_limit || needed - own_limit <= limit && has_reserve()
    }
}

impl Shard {
    /// Appends that wait for a stalled disk may hold all memory. Then the limit is doubled, and that disk gets no more
    /// appends (`shard_requests/append_records`).
    #[inline]
    pub(crate) fn has_room(&self, kind: Kind, bytes: usize) -> bool {
        let directories = &self.node.directories;
        kind.has_room(bytes, || {
            directories.is_memory_held_by_a_stall(ring::timer::now())
        })
    }

    /// Waits until the caller may take `bytes`. Returns the permit if that exceeds the limit.
    pub(crate) async fn wait_for_memory(
        &self,
        kind: Kind,
        stage: Stage,
        bytes: usize,
    ) -> Option<ExceedPermit> {
        let queue = &self.admission.0[2 * kind as usize + stage as usize];
        queue.wait(|| self.has_room(kind, bytes)).await
    }

    /// Waits until a large request may be served with `bytes`.
    pub(crate) async fn admit(&self, api: ApiKey, bytes: usize) -> MemoryPermit {
        let exceeding = self
            .wait_for_memory(Kind::of(api), Stage::Serve, bytes)
            .await;
        MemoryPermit {
            charge: MemoryCharge::new(bytes),
            exceeding,
        }
    }
}

impl MemoryQueues {
    pub fn new(exceeding: &[Arc<AtomicBool>; 4]) -> MemoryQueues {
        MemoryQueues(exceeding.clone().map(|is_exceeding| Queue {
            waiting: TaskLock::default(),
            is_exceeding,
        }))
    }

    /// Whether requests of any shard may be waiting for memory.
    pub fn is_awaited(&self) -> bool {
        (self.0.iter()).any(|it| it.is_exceeding.load(Ordering::Relaxed))
    }
}

impl Queue {
    async fn wait(&self, has_room: impl Fn() -> bool) -> Option<ExceedPermit> {
        if self.waiting.task_count() == 0 && has_room() {
            return None;
        }
        let mut wait = MemoryWait::begin();
        let _turn = self.waiting.lock().await;
        while !has_room() {
            // Reading first keeps the cache line shared while the permit is taken.
            let is_exceeding = &self.is_exceeding;
            if !is_exceeding.load(Ordering::Relaxed) && !is_exceeding.swap(true, Ordering::Acquire)
            {
                return Some(ExceedPermit {
                    is_taken: is_exceeding.clone(),
                    taken_at: Arc::new(ring::timer::now()),
                });
            }
            wait.log_if_long();
            ring::timer::sleep(MEMORY_CHECK_INTERVAL).await;
        }
        None
    }
}

impl PermitWatch {
    pub fn is_held(&self) -> bool {
        self.taken_at.strong_count() > 0
    }

    /// The fetches of followers may be waiting for the permit of other requests, and must come before these leave the ISR.
    pub fn is_overdue(&self, now: Instant) -> bool {
        let held_max = Duration::from_secs(match self.kind {
            Kind::Produce => 30,
            Kind::Other => 10,
        });
        (self.taken_at.upgrade()).is_some_and(|at| now > *at + held_max)
    }
}

impl ExceedPermit {
    pub fn watch(&self, kind: Kind) -> PermitWatch {
        let taken_at = Arc::downgrade(&self.taken_at);
        PermitWatch { taken_at, kind }
    }
}

impl Drop for ExceedPermit {
    fn drop(&mut self) {
        self.is_taken.store(false, Ordering::Release);
    }
}

/// The same bytes, whose last slice drops `guard`: a permit, or a charge for their memory.
pub fn guarded(bytes: impl AsRef<[u8]> + Send + 'static, guard: impl Send + 'static) -> Bytes {
    struct Guarded<B, G> {
        bytes: B,
        _guard: G,
    }
    impl<B: AsRef<[u8]>, G> AsRef<[u8]> for Guarded<B, G> {
        fn as_ref(&self) -> &[u8] {
            self.bytes.as_ref()
        }
    }
    Bytes::from_owner(Guarded {
        bytes,
        _guard: guard,
    })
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
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn run(test: impl Future<Output = ()>) {
        let options = ring::RuntimeOptions {
            buffer_bytes_max: 1000,
            ..ring::RuntimeOptions::default()
        };
        ring::Runtime::new(options).expect("a ring").block_on(test);
    }

    #[test]
    fn produce_leaves_a_quarter_to_other_requests() {
        run(async {
            let _used = MemoryCharge::new(700);
            let room = |kind: Kind, has_reserve| {
                (0..2000).rfind(|bytes| kind.has_room(*bytes, || has_reserve))
            };
            assert_eq!(room(Kind::Produce, false), Some(50));
            assert_eq!(room(Kind::Other, false), Some(300));
            assert_eq!(room(Kind::Produce, true), Some(1050));
            assert_eq!(room(Kind::Other, true), Some(1300));
        });
    }

    #[test]
    fn one_request_of_all_shards_exceeds_the_limit_until_its_frame_is_dropped() {
        run(async {
            let exceeding = Default::default();
            let [one, two] = [(); 2].map(|()| MemoryQueues::new(&exceeding));
            let permit = one.0[0].wait(|| false).await.expect("it exceeds the limit");
            let slice = guarded(Bytes::from_static(b"frame"), permit).slice(1..);
            let context = &mut Context::from_waker(Waker::noop());
            let mut second = pin!(two.0[0].wait(|| false));
            assert!(second.as_mut().poll(context).is_pending());
            let mut behind = pin!(two.0[0].wait(|| true));
            assert!(behind.as_mut().poll(context).is_pending());
            let of_other_queue = pin!(two.0[1].wait(|| false)).poll(context);
            assert!(matches!(of_other_queue, Poll::Ready(Some(_))));
            drop(slice);
            assert!(second.await.is_some());
            assert!(behind.await.is_none());
        });
    }
}
