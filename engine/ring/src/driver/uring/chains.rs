//! Writes to files, which may wait for their disk. They are submitted as linked chains that begin
//! with an empty operation, and each disk has a limited number of chains in the kernel.
//!
//! The kernel gives a plain write to its workers by a hash of the inode, and runs one write for each
//! of 64 hash values at a time. So one write to a frozen file system also stops every 64th file of
//! all others. A worker that has run the head of a chain runs the rest itself, without that queue
//! (Linux 5.17 and newer, and not on a ring with `IORING_SETUP_DEFER_TASKRUN`). The submitting
//! thread then makes no attempt of its own, and all writes of a turn cost one wake-up of a worker.
//!
//! The end of a head wakes the submitting thread for nothing. So a single write has none if it is the only such write,
//! and therefore waits behind no other in that queue.

use crate::disk::MountedFileSystem;
use crate::in_flight::IoOperationKey;
use io_uring::squeue;
use std::collections::VecDeque;

/// Maximum number of writes in a chain.
const WRITES_PER_CHAIN_MAX: usize = 128;
/// Maximum number of chains, and so of a runtime's workers, for one disk. One is written while the runtime fills the other.
const CHAINS_MAX: usize = 2;

/// The writes of one runtime, by disk.
#[derive(Default)]
pub(super) struct WriteQueues {
    queues: Vec<WriteQueue>,
    /// The write in the kernel that has no head.
    plain: Option<IoOperationKey>,
}

struct WriteQueue {
    disk: MountedFileSystem,
    waiting: VecDeque<(IoOperationKey, squeue::Entry)>,
    /// The last operation of each chain in the kernel.
    ends: Vec<IoOperationKey>,
}

impl WriteQueues {
    pub(super) fn add(
        &mut self,
        disk: MountedFileSystem,
        key: IoOperationKey,
        entry: squeue::Entry,
    ) {
        let is_it = |queue: &WriteQueue| queue.disk == disk;
        let at = self.queues.iter().position(is_it).unwrap_or_else(|| {
            self.queues.push(WriteQueue {
                disk,
                waiting: VecDeque::new(),
                ends: Vec::new(),
            });
            self.queues.len() - 1
        });
        self.queues[at].waiting.push_back((key, entry));
    }

    /// Removes an operation that is not submitted yet. Returns whether it was found.
    pub(super) fn remove(&mut self, key: IoOperationKey) -> bool {
        self.queues.iter_mut().any(|queue| {
            let at = queue.waiting.iter().position(|(known, _)| *known == key);
            at.and_then(|at| queue.waiting.remove(at)).is_some()
        })
    }

    /// Whether a chain may be submitted.
    pub(super) fn has_next(&self) -> bool {
        self.queues.iter().any(WriteQueue::has_next)
    }

    /// Passes the entries of the next chain to `push`: up to `room`.
    pub(super) fn take_next(
        &mut self,
        room: usize,
        head: &squeue::Entry,
        mut push: impl FnMut(squeue::Entry),
    ) {
        let Some(queue) = self.queues.iter_mut().find(|queue| queue.has_next()) else {
            return;
        };
        let len = queue.waiting.len().min(WRITES_PER_CHAIN_MAX).min(room - 1);
        // Hard links, since an operation that fails must not cancel those of other files.
        let linked = squeue::Flags::ASYNC | squeue::Flags::IO_HARDLINK;
        match (len, self.plain) {
            (1, None) => self.plain = Some(queue.waiting[0].0),
            _ => push(head.clone().flags(linked)),
        }
        for (at, (key, entry)) in queue.waiting.drain(..len).enumerate() {
            if at + 1 < len {
                push(entry.flags(linked));
            } else {
                push(entry.flags(squeue::Flags::ASYNC));
                queue.ends.push(key);
            }
        }
    }

    /// Any operation of the ring has ended.
    pub(super) fn on_completion(&mut self, key: IoOperationKey) {
        self.plain.take_if(|it| *it == key);
        for queue in &mut self.queues {
            queue.ends.retain(|end| *end != key);
        }
    }
}

impl WriteQueue {
    fn has_next(&self) -> bool {
        !self.waiting.is_empty() && self.ends.len() < CHAINS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use io_uring::opcode;

    const HEAD: u64 = u64::MAX;

    fn add_write(chains: &mut WriteQueues, device: u64, number: u64) {
        let entry = opcode::Nop::new().build().user_data(number);
        let key = IoOperationKey::from_user_data(number);
        chains.add(MountedFileSystem::of_device(device), key, entry);
    }

    fn next(chains: &mut WriteQueues, room: usize) -> Vec<u64> {
        let mut chain = Vec::new();
        let head = opcode::Nop::new().build().user_data(HEAD);
        chains.take_next(room, &head, |entry| chain.push(entry.get_user_data()));
        chain
    }

    #[test]
    fn the_writes_of_a_turn_form_one_chain_for_each_disk() {
        let mut chains = WriteQueues::default();
        for number in 0..7 {
            add_write(&mut chains, number % 2, number);
        }
        assert!(chains.remove(IoOperationKey::from_user_data(3)));
        assert_eq!(next(&mut chains, 4), [HEAD, 0, 2, 4]);
        assert_eq!(next(&mut chains, 4), [6]);
        assert_eq!(next(&mut chains, 4), [HEAD, 1, 5]);
        assert!(!chains.has_next());
    }

    #[test]
    fn a_stalled_disk_takes_few_workers() {
        let mut chains = WriteQueues::default();
        for number in 0..CHAINS_MAX as u64 {
            add_write(&mut chains, 0, number);
            let has_head = number > 0;
            assert_eq!(
                next(&mut chains, 256),
                [HEAD, number][usize::from(!has_head)..]
            );
        }
        add_write(&mut chains, 0, 100);
        add_write(&mut chains, 1, 101);
        assert_eq!(next(&mut chains, 256), [HEAD, 101]);
        assert!(!chains.has_next());
        chains.on_completion(IoOperationKey::from_user_data(0));
        assert_eq!(next(&mut chains, 256), [100]);
    }
}
