//! The permits that limit how many moves of the node copy data at the same time.

use std::rc::Rc;
use std::time::Duration;

use ring::event::first_of;

use crate::moving::Moves;
use crate::shard::Shard;

/// How often a waiting move checks for a slot that another shard has released.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Holds one of the node's move slots, and releases it on drop.
#[must_use]
pub(super) struct Slot(Rc<Shard>);

/// Waits for a slot.
pub(super) async fn take(shard: &Rc<Shard>) -> Slot {
    while !shard.node.move_slots.try_take() {
        let here = Moves::of(shard).slot_free.wait();
        first_of(here, ring::timer::sleep(LOOK_INTERVAL)).await;
    }
    Slot(shard.clone())
}

impl Drop for Slot {
    fn drop(&mut self) {
        let Slot(shard) = self;
        shard.node.move_slots.give_back();
        Moves::of(shard).slot_free.notify();
    }
}
