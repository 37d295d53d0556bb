//! The permits that limit how many moves of the node copy data at the same time.

use std::rc::Rc;
use std::time::Duration;

use broker::shard::Shard;
use ring::event::first_of;

use crate::log_dir_moves::LogDirMoves;

/// How often a waiting move checks for a slot that another shard has released.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Holds one of the node's move slots, and releases it on drop.
#[must_use]
pub(super) struct LogDirMovePermit(Rc<Shard>);

/// Waits for a slot.
pub(super) async fn take(shard: &Rc<Shard>) -> LogDirMovePermit {
    while !shard.node.move_slots.try_take() {
        let here = LogDirMoves::of(shard).slot_free.wait();
        first_of(here, ring::timer::sleep(LOOK_INTERVAL)).await;
    }
    LogDirMovePermit(shard.clone())
}

impl Drop for LogDirMovePermit {
    fn drop(&mut self) {
        let LogDirMovePermit(shard) = self;
        shard.node.move_slots.release();
        LogDirMoves::of(shard).slot_free.notify();
    }
}
