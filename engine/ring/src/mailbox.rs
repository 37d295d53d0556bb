//! A bounded queue from any number of threads to one.
//!
//! The receiver is woken only if it waits, and its thread (through its eventfd) only if it sleeps
//! in the kernel. Under load neither is necessary, and a message costs one compare-and-swap.
//!
//! The queue is a ring of cells, each with a sequence number (D. Vyukov's bounded queue, with one
//! consumer). For the cell at place `p`: sequence `p` means free for the sender who claims `p`;
//! `p + 1` means filled, for the receiver; `p + capacity` is free for the next round.
//! crossbeam's `ArrayQueue` is the same ring, but its receiver spins while a sender that has claimed a cell is preempted.
//!
//! Memory ordering:
//! - A sender claims `p` by compare-and-swap of `tail` (Relaxed: it orders nothing but itself), then
//!   writes the value, then stores sequence `p + 1` with Release. The receiver loads the sequence
//!   with Acquire before it reads the value: the write happens before the read.
//! - The receiver reads the value out, then stores `p + capacity` with Release; the sender of the
//!   next round loads that with Acquire before it writes: the read happens before the overwrite.
//! - No lost wake: the sender stores the sequence, fence(SeqCst), loads `waiting`. The receiver
//!   stores `waiting`, fence(SeqCst), loads the sequence. Of the two fences one comes first in the
//!   single order of SeqCst fences; the thread whose fence is second sees what the other stored. So
//!   the receiver finds the message before it sleeps, or the sender finds that it waits.

use std::cell::UnsafeCell;
use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering, fence};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

/// A sleeping receiver is woken after this number of messages, so that quiet ones cannot fill its mailbox.
const QUIET_MESSAGES_MAX: usize = 64;

/// The queue is full, or its receiver was dropped. Contains the message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct MailboxSendError<T>(pub T);

impl<T> std::fmt::Debug for MailboxSendError<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Full")
    }
}

impl<T> std::fmt::Display for MailboxSendError<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the mailbox is full")
    }
}

/// A mailbox for `capacity` messages, rounded up to a power of two.
pub fn channel<T: Send>(capacity: usize) -> (MailboxSender<T>, MailboxReceiver<T>) {
    let cells = (0..capacity.next_power_of_two().max(2)).map(|i| MailboxSlot {
        sequence: AtomicUsize::new(i),
        value: UnsafeCell::new(MaybeUninit::uninit()),
    });
    let shared = Arc::new(MailboxState {
        cells: cells.collect(),
        tail: CachePadded(AtomicUsize::new(0)),
        waiting: CachePadded(AtomicBool::new(false)),
        waker: Mutex::new(None),
        senders: AtomicUsize::new(1),
        receiver_gone: AtomicBool::new(false),
    });
    (
        MailboxSender {
            shared: shared.clone(),
        },
        MailboxReceiver { shared, head: 0 },
    )
}

/// Aligned to two cache lines, since neighbours are prefetched, so that threads do not share one.
#[repr(align(128))]
struct CachePadded<T>(T);

struct MailboxSlot<T> {
    sequence: AtomicUsize,
    value: UnsafeCell<MaybeUninit<T>>,
}

struct MailboxState<T> {
    cells: Box<[MailboxSlot<T>]>,
    tail: CachePadded<AtomicUsize>,
    waiting: CachePadded<AtomicBool>,
    waker: Mutex<Option<Waker>>,
    senders: AtomicUsize,
    receiver_gone: AtomicBool,
}

// SAFETY: values move between threads through the cells (so T must be Send); each is accessed by
// one thread at a time, as the sequence numbers say (see the head of this file).
unsafe impl<T: Send> Send for MailboxState<T> {}
// SAFETY: as above.
unsafe impl<T: Send> Sync for MailboxState<T> {}

/// The sending end. Clones use the same mailbox.
pub struct MailboxSender<T> {
    shared: Arc<MailboxState<T>>,
}

/// The receiving end, for one thread at a time.
pub struct MailboxReceiver<T> {
    shared: Arc<MailboxState<T>>,
    /// Position of the next message.
    head: usize,
}

impl<T: Send> MailboxSender<T> {
    /// Puts `message` into the mailbox, and wakes the receiver if it waits.
    pub fn try_send(&self, message: T) -> Result<(), MailboxSendError<T>> {
        self.push(message)?;
        self.shared.wake_receiver();
        Ok(())
    }

    /// The same for a message that is not worth a wake-up, which costs both threads more than most messages. If the
    /// receiver's thread sleeps, it gets the message when anything else wakes it. Otherwise it gets it before it sleeps.
    pub fn try_send_quietly(&self, message: T) -> Result<(), MailboxSendError<T>> {
        let shared = &*self.shared;
        let end = self.push(message)?.wrapping_add(1);
        fence(Ordering::SeqCst);
        // The receiver of a later message may have found this place empty, and begun to sleep again.
        let is_last = shared.tail.0.load(Ordering::Relaxed) == end;
        if !is_last || end.is_multiple_of(QUIET_MESSAGES_MAX.min(shared.cells.len())) {
            shared.wake_receiver();
        } else if let Some(waker) = &*shared.waker.lock().expect("lock poisoned") {
            // The receiver still counts as waiting, so that the next message wakes its thread.
            crate::task::wake_quietly(waker);
        }
        Ok(())
    }

    /// Returns the place of the message.
    fn push(&self, message: T) -> Result<usize, MailboxSendError<T>> {
        let shared = &*self.shared;
        if shared.receiver_gone.load(Ordering::Relaxed) {
            return Err(MailboxSendError(message));
        }
        let mask = shared.cells.len() - 1;
        let mut place = shared.tail.0.load(Ordering::Relaxed);
        let cell = loop {
            let cell = &shared.cells[place & mask];
            let ahead = cell.sequence.load(Ordering::Acquire).wrapping_sub(place) as isize;
            match ahead {
                0 => {
                    let next = place.wrapping_add(1);
                    let (won, lost) = (Ordering::Relaxed, Ordering::Relaxed);
                    match shared.tail.0.compare_exchange_weak(place, next, won, lost) {
                        Ok(_) => break cell,
                        Err(now) => place = now,
                    }
                }
                ..0 => return Err(MailboxSendError(message)),
                1.. => place = shared.tail.0.load(Ordering::Relaxed),
            }
        };
        // SAFETY: this thread has claimed the place, whose cell is free: no other thread accesses it
        // until the sequence says that it is filled.
        unsafe { (*cell.value.get()).write(message) };
        cell.sequence
            .store(place.wrapping_add(1), Ordering::Release);
        Ok(place)
    }
}

impl<T> MailboxState<T> {
    fn wake_receiver(&self) {
        fence(Ordering::SeqCst);
        if self.waiting.0.load(Ordering::Relaxed) && self.waiting.0.swap(false, Ordering::SeqCst) {
            let waker = self.waker.lock().expect("lock poisoned").take();
            if let Some(waker) = waker {
                waker.wake();
            }
        }
    }
}

impl<T: Send> MailboxReceiver<T> {
    /// Waits for messages and appends all available ones to `out`, at most the capacity of the
    /// mailbox. Returns their number; 0 when all senders were dropped.
    pub async fn recv_batch(&mut self, out: &mut Vec<T>) -> usize {
        poll_fn(|cx| {
            let received = self.try_recv_batch(out);
            if received > 0 {
                return Poll::Ready(received);
            }
            *self.shared.waker.lock().expect("lock poisoned") = Some(cx.waker().clone());
            self.shared.waiting.0.store(true, Ordering::SeqCst);
            fence(Ordering::SeqCst);
            // Read before the queue: the last sender has sent its messages before it was dropped.
            let closed = self.shared.senders.load(Ordering::Acquire) == 0;
            let received = self.try_recv_batch(out);
            if received == 0 && !closed {
                return Poll::Pending;
            }
            self.shared.waiting.0.store(false, Ordering::Relaxed);
            Poll::Ready(received)
        })
        .await
    }

    /// Appends the available messages to `out`, at most the capacity of the mailbox, and returns
    /// their number.
    pub fn try_recv_batch(&mut self, out: &mut Vec<T>) -> usize {
        for received in 0..self.shared.cells.len() {
            match self.pop() {
                Some(message) => out.push(message),
                None => return received,
            }
        }
        self.shared.cells.len()
    }
}

impl<T> MailboxReceiver<T> {
    fn pop(&mut self) -> Option<T> {
        let capacity = self.shared.cells.len();
        let cell = &self.shared.cells[self.head & (capacity - 1)];
        if cell.sequence.load(Ordering::Acquire) != self.head.wrapping_add(1) {
            return None;
        }
        // SAFETY: the sequence says that the cell is filled, and this is the only receiver.
        let message = unsafe { (*cell.value.get()).assume_init_read() };
        cell.sequence
            .store(self.head.wrapping_add(capacity), Ordering::Release);
        self.head = self.head.wrapping_add(1);
        Some(message)
    }
}

impl<T> Clone for MailboxSender<T> {
    fn clone(&self) -> Self {
        self.shared.senders.fetch_add(1, Ordering::Relaxed);
        Self {
            shared: self.shared.clone(),
        }
    }
}

impl<T> Drop for MailboxSender<T> {
    fn drop(&mut self) {
        if self.shared.senders.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.shared.wake_receiver();
        }
    }
}

impl<T> Drop for MailboxReceiver<T> {
    fn drop(&mut self) {
        self.shared.receiver_gone.store(true, Ordering::Relaxed);
        while self.pop().is_some() {}
    }
}

impl<T> Drop for MailboxState<T> {
    fn drop(&mut self) {
        // A message sent while the receiver was dropped may still be in its cell.
        let capacity = self.cells.len();
        let tail = *self.tail.0.get_mut();
        for back in 1..=capacity {
            let place = tail.wrapping_sub(back);
            let cell = &mut self.cells[place & (capacity - 1)];
            if *cell.sequence.get_mut() == place.wrapping_add(1) {
                // SAFETY: filled and never received, and `&mut self` is the only access.
                unsafe { cell.value.get_mut().assume_init_drop() };
            }
        }
    }
}
