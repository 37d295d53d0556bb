//! The operations in flight, and the memory that the kernel may still access for them.
//!
//! Must not know the ring. A slot is taken when an operation is queued. It is freed when the
//! operation is completed *and* its future has taken the result or was dropped. Until then, all
//! memory given to the kernel stays in the slot.

use crate::buffer::PooledBuffer;
use crate::descriptor::SharedFd;
use bytes::{Buf, Bytes};
use rustix::net::SocketAddrAny;
use smallvec::SmallVec;
use std::cell::RefCell;
use std::os::fd::FromRawFd;
use std::task::Waker;

/// The memory of an operation. Everything that the kernel accesses is on the heap, so that moving a
/// `IoOperationResources` does not move it.
pub(crate) enum IoOperationResources {
    /// Poll, which has no memory.
    Descriptor(SharedFd),
    /// Receive.
    Buffer(SharedFd, PooledBuffer),
    /// Vectored send and write.
    Gather(SharedFd, Box<VectoredBuffers>),
    /// The peer's address, for a connect.
    Address(
        SharedFd,
        #[allow(dead_code, reason = "held, not read")] Box<SocketAddrAny>,
    ),
    /// Accept, which returns a new descriptor.
    Accept(SharedFd, Box<RawSocketAddress>),
}

impl IoOperationResources {
    fn descriptor(&self) -> &SharedFd {
        match self {
            Self::Descriptor(descriptor)
            | Self::Buffer(descriptor, _)
            | Self::Gather(descriptor, _)
            | Self::Address(descriptor, _)
            | Self::Accept(descriptor, _) => descriptor,
        }
    }
}

/// Room for the peer's address, which an accept writes in the kernel's format.
pub(crate) struct RawSocketAddress {
    pub(crate) storage: libc::sockaddr_storage,
    pub(crate) len: libc::socklen_t,
}

/// Several buffers for one system call. It is always boxed, since the kernel gets the address of its vectors.
pub(crate) struct VectoredBuffers {
    pieces: SmallVec<Bytes, 2>,
    /// Index of the first piece that is not completely written.
    next: usize,
    vectors: SmallVec<libc::iovec, 2>,
    pub(crate) header: libc::msghdr,
}

/// `IOV_MAX` of Linux: pieces in one system call.
const VECTORS_MAX: usize = 1024;

/// The number of unused lists that a thread keeps: enough for the writes of a busy turn.
const SPARE_LISTS_MAX: usize = 1024;
/// A list with room for more pieces is not kept.
const SPARE_PIECES_MAX: usize = 4;

thread_local! {
    #[allow(clippy::vec_box, reason = "the kernel gets their addresses")]
    static SPARE: RefCell<Vec<Box<VectoredBuffers>>> = const { RefCell::new(Vec::new()) };
}

impl VectoredBuffers {
    pub(crate) fn new(pieces: Vec<Bytes>) -> Box<Self> {
        Box::new(Self {
            vectors: SmallVec::with_capacity(pieces.len().min(VECTORS_MAX)),
            pieces: pieces.into(),
            next: 0,
            // SAFETY: a msghdr is plain data for which all zeroes means: no name, no vectors.
            header: unsafe { std::mem::zeroed() },
        })
    }

    /// The same in a list that [`Self::recycle`] has kept.
    pub(crate) fn reuse(pieces: impl IntoIterator<Item = Bytes>) -> Box<Self> {
        let spare = SPARE.with_borrow_mut(Vec::pop);
        let mut this = spare.unwrap_or_else(|| Self::new(Vec::new()));
        this.pieces.extend(pieces);
        this
    }

    /// Drops the pieces, and keeps the list for the thread's next call.
    pub(crate) fn recycle(mut self: Box<Self>) {
        self.pieces.clear();
        self.next = 0;
        SPARE.with_borrow_mut(|spare| {
            if self.pieces.capacity() <= SPARE_PIECES_MAX && spare.len() < SPARE_LISTS_MAX {
                spare.push(self);
            }
        });
    }

    /// Points the vectors and the header at the remaining data, up to `bytes_max` and the limit of
    /// one call, and returns the vectors. Both stay valid until `self` is changed or dropped.
    pub(crate) fn prepare(&mut self, bytes_max: usize) -> (*const libc::iovec, u32) {
        let mut room = bytes_max;
        self.vectors.clear();
        for piece in self.pieces[self.next..].iter().take(VECTORS_MAX) {
            let iov_len = piece.len().min(room);
            self.vectors.push(libc::iovec {
                iov_base: piece.as_ptr().cast_mut().cast(),
                iov_len,
            });
            room -= iov_len;
            if room == 0 {
                break;
            }
        }
        self.header.msg_iov = self.vectors.as_mut_ptr();
        self.header.msg_iovlen = self.vectors.len();
        (self.vectors.as_ptr(), self.vectors.len() as u32)
    }

    /// Marks `bytes` more bytes as written.
    ///
    /// # Panics
    /// If fewer bytes were left.
    pub(crate) fn advance(&mut self, mut bytes: usize) {
        while let Some(piece) = self.pieces.get_mut(self.next) {
            if bytes < piece.len() {
                piece.advance(bytes);
                return;
            }
            bytes -= piece.len();
            *piece = Bytes::new();
            self.next += 1;
        }
        assert_eq!(bytes, 0, "the kernel wrote more than it was given");
    }

    pub(crate) fn is_done(&self) -> bool {
        self.pieces[self.next..].iter().all(Bytes::is_empty)
    }
}

/// Identifies one use of a slot. The kernel returns it as `user_data`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct IoOperationKey {
    slot: u32,
    generation: u32,
}

impl IoOperationKey {
    pub(crate) fn user_data(self) -> u64 {
        u64::from(self.generation) << 32 | u64::from(self.slot)
    }

    pub(crate) fn from_user_data(user_data: u64) -> Self {
        Self {
            slot: user_data as u32,
            generation: (user_data >> 32) as u32,
        }
    }
}

/// The result of an operation, with its memory.
pub(crate) struct IoCompletion {
    /// Like the return value of the system call, but errors are negative errno.
    result: i32,
    pub(crate) held: IoOperationResources,
}

impl IoCompletion {
    pub(crate) fn result(&self) -> std::io::Result<u32> {
        u32::try_from(self.result).map_err(|_| std::io::Error::from_raw_os_error(-self.result))
    }
}

#[derive(Debug, Default)]
enum IoOperationPhase {
    #[default]
    Free,
    /// In flight, with a waiting future, whose first poll sets the waker.
    Waiting(Option<Waker>),
    /// Completed with this result, which the future has not taken yet.
    Done(i32),
    /// In flight, but the future was dropped.
    Abandoned,
}

#[derive(Default)]
struct IoOperationSlot {
    generation: u32,
    phase: IoOperationPhase,
    /// Set unless the slot is free.
    held: Option<IoOperationResources>,
}

/// The slab of operations.
#[derive(Default)]
pub(crate) struct InFlightIoOperations {
    slots: Vec<IoOperationSlot>,
    free: Vec<u32>,
}

/// What to do after a completion, once the slab is no longer borrowed.
pub(crate) enum IoCompletionAction {
    Wake(Waker),
    /// The future was dropped: drop the completion too.
    Release(IoCompletion),
    Nothing,
}

impl InFlightIoOperations {
    pub(crate) fn insert(&mut self, held: IoOperationResources) -> IoOperationKey {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(IoOperationSlot::default());
            (self.slots.len() - 1) as u32
        });
        let place = &mut self.slots[slot as usize];
        place.phase = IoOperationPhase::Waiting(None);
        place.held = Some(held);
        IoOperationKey {
            slot,
            generation: place.generation,
        }
    }

    /// Records the result of an operation.
    pub(crate) fn complete(&mut self, key: IoOperationKey, result: i32) -> IoCompletionAction {
        let place = self.place(key);
        match std::mem::replace(&mut place.phase, IoOperationPhase::Done(result)) {
            IoOperationPhase::Waiting(Some(waker)) => IoCompletionAction::Wake(waker),
            IoOperationPhase::Waiting(None) => IoCompletionAction::Nothing,
            IoOperationPhase::Abandoned => IoCompletionAction::Release(self.release(key, result)),
            phase => panic!("completion of {key:?}, {phase:?}"),
        }
    }

    /// Takes the completion if available; otherwise stores `waker`.
    pub(crate) fn take(&mut self, key: IoOperationKey, waker: &Waker) -> Option<IoCompletion> {
        match &mut self.place(key).phase {
            IoOperationPhase::Waiting(Some(stored)) => stored.clone_from(waker),
            IoOperationPhase::Waiting(stored) => *stored = Some(waker.clone()),
            &mut IoOperationPhase::Done(result) => return Some(self.release(key, result)),
            phase => panic!("poll of {key:?}, {phase:?}"),
        }
        None
    }

    /// The future was dropped. Returns the completion if available; `None` means that the operation
    /// is still in flight and should be cancelled.
    pub(crate) fn abandon(&mut self, key: IoOperationKey) -> Option<IoCompletion> {
        match std::mem::replace(&mut self.place(key).phase, IoOperationPhase::Abandoned) {
            IoOperationPhase::Waiting(_) => None,
            IoOperationPhase::Done(result) => Some(self.release(key, result)),
            phase => panic!("drop of {key:?}, {phase:?}"),
        }
    }

    /// The keys of all operations in flight.
    pub(crate) fn keys_at_kernel(&self) -> Vec<IoOperationKey> {
        let slots = self.slots.iter().enumerate();
        slots
            .filter(|(_, slot)| {
                matches!(
                    slot.phase,
                    IoOperationPhase::Waiting(_) | IoOperationPhase::Abandoned
                )
            })
            .map(|(i, slot)| IoOperationKey {
                slot: i as u32,
                generation: slot.generation,
            })
            .collect()
    }

    /// The descriptor that an operation in flight is for.
    pub(crate) fn descriptor(&self, key: IoOperationKey) -> &SharedFd {
        let held = self.slots[key.slot as usize].held.as_ref();
        held.expect("a slot in use holds something").descriptor()
    }

    fn place(&mut self, key: IoOperationKey) -> &mut IoOperationSlot {
        let place = &mut self.slots[key.slot as usize];
        assert_eq!(place.generation, key.generation, "{key:?} is outdated");
        place
    }

    fn release(&mut self, key: IoOperationKey, result: i32) -> IoCompletion {
        let place = &mut self.slots[key.slot as usize];
        place.phase = IoOperationPhase::Free;
        place.generation = place.generation.wrapping_add(1);
        let held = place.held.take().expect("a slot in use holds something");
        self.free.push(key.slot);
        IoCompletion { result, held }
    }
}

/// Drops the memory of an operation whose future was dropped, and closes the descriptor that it may
/// have returned.
pub(crate) fn discard(completion: IoCompletion) {
    if matches!(completion.held, IoOperationResources::Accept(..)) && completion.result >= 0 {
        // SAFETY: an accept returns a new descriptor, which only the dropped future could have
        // taken.
        drop(unsafe { std::os::fd::OwnedFd::from_raw_fd(completion.result) });
    }
}
