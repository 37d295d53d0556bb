//! Moves logs of partitions between the directories of `log.dirs` while they are in use (KIP-113).
//! A copy is filled beside the log and replaces it when it is complete.
//!
//! A shard moves its own partitions. `start_move` starts and cancels moves for clients, `copy_log` runs them,
//! the partition exchanges its log for the copy, `node/state/move_slots` limits concurrent moves and
//! `SharedNodeState::move_rate` their rate.
//!
//! Invariants: a partition has at most one move. A task that works on a copy takes it out of its
//! [`LogDirMove`], and puts it back before it waits for anything but the disk.

mod copy_log;
mod permit;
mod record_directory;
mod start_move;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::io;
use std::pin::Pin;
use std::rc::Rc;

use engine::log::Log;
use protocol::ids::{Offset, Uuid};
use ring::event::LocalNotify;
pub use start_move::{LogDirMovesShardRequest, RequestedLogDirMove};

use broker::partition::Partition;
use broker::shard::Shard;
use broker::shard::role_change_hooks::ReplicaRoleChangeListener;
use broker::shard::services::PerShardService;
use node::TopicIdPartition;
use node::directories::PartitionCheckpointOffsets;

/// The moves of one shard.
#[derive(Default)]
pub struct LogDirMoves {
    all: RefCell<HashMap<TopicIdPartition, Rc<LogDirMove>>>,
    /// Notified when a move of this shard has released its slot.
    slot_free: LocalNotify,
}

impl PerShardService for LogDirMoves {}

/// A move of one partition to another directory.
pub struct LogDirMove {
    partition: Rc<Partition>,
    to: Uuid,
    /// The end of the log when the move began.
    first_end: Offset,
    /// `None` while a task works on the copy.
    copy: RefCell<Option<Log>>,
    seen: RefCell<FutureLogSizeAndOffsets>,
    is_stopped: Cell<bool>,
    /// Whether the copy has replaced the log, or is unusable.
    is_done: Cell<bool>,
    /// Notified when the copy is put back or the move is done.
    returned: LocalNotify,
}

/// The state of a copy when it was last put back.
#[derive(Clone)]
pub struct FutureLogSizeAndOffsets {
    /// The entry for the copy in its directory's checkpoints.
    pub checkpoint: PartitionCheckpointOffsets,
    pub bytes: u64,
    pub end: Offset,
}

impl FutureLogSizeAndOffsets {
    fn of(shard: &Shard, copy: &Log) -> FutureLogSizeAndOffsets {
        let end = copy.log_end_offset();
        FutureLogSizeAndOffsets {
            checkpoint: shard.node.directories.checkpoint_of(copy, end),
            bytes: copy.size_bytes(),
            end,
        }
    }
}

/// Cancels the moves of deleted partitions.
pub struct LogDirMoveCanceller;

impl ReplicaRoleChangeListener for LogDirMoveCanceller {
    fn release_log<'a>(
        &'a self,
        shard: &'a Rc<Shard>,
        partition: &'a Partition,
    ) -> Pin<Box<dyn Future<Output = ()> + 'a>> {
        Box::pin(start_move::cancel(shard, partition))
    }
}

impl LogDirMoves {
    pub fn of(shard: &Shard) -> &LogDirMoves {
        shard.service()
    }

    /// The state of every copy, with its partition.
    pub fn seen(&self) -> Vec<(Rc<Partition>, FutureLogSizeAndOffsets)> {
        let moves = self.all.borrow();
        let seen = |it: &Rc<LogDirMove>| (it.partition.clone(), it.seen.borrow().clone());
        moves.values().map(seen).collect()
    }

    /// Cancels a move. Returns its copy, unless that has become the log or is unusable.
    pub async fn cancel(&self, key: &TopicIdPartition) -> Option<Log> {
        let log_move = self.find(key)?;
        let copy = log_move.stop().await;
        self.forget(&log_move);
        copy
    }

    fn find(&self, key: &TopicIdPartition) -> Option<Rc<LogDirMove>> {
        self.all.borrow().get(key).cloned()
    }

    fn forget(&self, ended: &Rc<LogDirMove>) {
        let mut moves = self.all.borrow_mut();
        let key = ended.partition.key;
        if moves.get(&key).is_some_and(|it| Rc::ptr_eq(it, ended)) {
            moves.remove(&key);
            ended.partition.set_moving(false);
        }
    }
}

/// Continues a move of an earlier process, before anything is written to the partition.
pub fn resume(shard: &Rc<Shard>, partition: &Rc<Partition>, copy: Log, to: Uuid) {
    let Ok(end) = partition.log().map(|log| log.log_end_offset()) else {
        return; // The copy is found again at the next start.
    };
    begin(shard, partition, copy, to, Some(end));
}

/// `found_end` is the end of the log when the copy of an earlier process was found.
fn begin(
    shard: &Rc<Shard>,
    partition: &Rc<Partition>,
    copy: Log,
    to: Uuid,
    found_end: Option<Offset>,
) {
    let log_move = Rc::new(LogDirMove {
        partition: partition.clone(),
        to,
        first_end: partition.log().map_or(Offset(0), |it| it.log_end_offset()),
        seen: RefCell::new(FutureLogSizeAndOffsets::of(shard, &copy)),
        copy: RefCell::new(Some(copy)),
        is_stopped: Cell::new(false),
        is_done: Cell::new(false),
        returned: LocalNotify::new(),
    });
    partition.set_moving(true);
    let mut moves = LogDirMoves::of(shard).all.borrow_mut();
    let former = moves.insert(partition.key, log_move.clone());
    assert!(former.is_none(), "a partition has one move at most");
    drop(moves);
    ring::spawn(copy_log::run_move(shard.clone(), log_move, found_end));
}

impl LogDirMove {
    /// Takes the copy to work on it; `None` if the move is over.
    fn take(&self) -> Option<Log> {
        self.copy.borrow_mut().take_if(|_| !self.is_over())
    }

    fn put_back(&self, shard: &Shard, copy: Log) {
        *self.seen.borrow_mut() = FutureLogSizeAndOffsets::of(shard, &copy);
        *self.copy.borrow_mut() = Some(copy);
        self.returned.notify();
    }

    /// Writes the log's checkpoint in the destination before the log is there, for a start after a
    /// crash: the log may begin within a batch, and may have been compacted.
    async fn write_checkpoint(&self, shard: &Shard) -> io::Result<()> {
        let Some(mut copy) = self.take() else {
            return Ok(());
        };
        if let Ok(log) = self.partition.log() {
            copy.advance_log_start(log.log_start_offset().min(copy.log_end_offset()));
        }
        self.put_back(shard, copy);
        let (directories, seen) = (shard.node.directories.clone(), self.seen.borrow().clone());
        // On this thread it is ordered after checkpoints that are being written.
        let disk = directories.disk_of(seen.checkpoint.directory);
        let write = move || directories.write_checkpoint_of(&seen.checkpoint);
        disk.offload(ring::DiskCallKind::Slow, write).await
    }

    fn done(&self) {
        self.is_done.set(true);
        self.returned.notify();
    }

    async fn stop(&self) -> Option<Log> {
        self.is_stopped.set(true);
        loop {
            if let Some(copy) = self.copy.borrow_mut().take() {
                return Some(copy);
            }
            if self.is_done.get() {
                return None;
            }
            self.returned.wait().await;
        }
    }

    fn is_over(&self) -> bool {
        self.is_stopped.get() || self.is_done.get()
    }
}
