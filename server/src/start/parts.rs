//! Lists the services of a shard: the state that each component of the server keeps there.

use std::cell::RefCell;
use std::rc::Rc;

use crate::cluster::ZkBrokerState;
use crate::cluster::control::ControlLane;
use crate::cluster::isr_notification;
use crate::cluster::joining::Joined;
use crate::connection::registry::Connections;
use crate::coordination::Coordinators;
use crate::handle::records::fetch::follower::FollowerSessions;
use crate::handle::records::fetch::session::{FetchSessions, SessionIds};
use crate::links::controller::alter_partition::AlterPartitions;
use crate::links::fetcher::Fetchers;
use crate::maintenance::checkpoints::CheckpointRequests;
use crate::metadata::change::ChangeQueue;
use crate::metadata::producer_ids::ProducerIds;
use crate::metadata::store::Store;
use crate::moving::Moves;
use crate::node::Node;
use crate::routing::isr_changes::IsrChanges;
use crate::routing::session_shares::SessionShares;
use crate::routing::waits::FetchWaits;
use crate::routing::watches::Watches;
use crate::shard::ShardId;
use crate::shard::parts::{Parts, ShardPart};

/// Makes each type a [`ShardPart`] and adds its value, so that neither can be forgotten.
macro_rules! parts {
    ($($part:ty = $value:expr;)*) => {{
        $(#[allow(non_local_definitions)] impl ShardPart for $part {})*
        Parts::default()$(.with::<$part>($value))*
    }};
}

/// Only the metadata shard has a `store`, and in a cluster `joined`.
pub fn of_shard(
    id: ShardId,
    node: &Node,
    store: Option<Box<dyn Store>>,
    joined: Option<&Joined>,
) -> Parts {
    let slots = node.config.max_incremental_fetch_session_cache_slots;
    let slots = slots.div_ceil(node.shards);
    let ids = |cache| SessionIds::new(2 * id.0 + cache, 2 * node.shards);
    let is_metadata_shard = store.is_some();
    let notifier = joined.map(|joined| isr_notification::notifier(joined.session.clone()));
    parts! {
        Connections = Connections::default();
        Coordinators = Coordinators::default();
        FetchWaits = FetchWaits::default();
        Fetchers = Fetchers::default();
        IsrChanges = IsrChanges::default();
        Moves = Moves::default();
        ProducerIds = ProducerIds::default();
        Watches = Watches::default();
        SessionShares = SessionShares::default();
        RefCell<FetchSessions> = RefCell::new(FetchSessions::new(slots, ids(0)));
        RefCell<FollowerSessions> = RefCell::new(FollowerSessions::new(slots, ids(1)));
        // On the metadata shard.
        Option<AlterPartitions> = is_metadata_shard.then(|| AlterPartitions::new(notifier));
        Option<CheckpointRequests> = is_metadata_shard.then(CheckpointRequests::default);
        Option<Rc<ChangeQueue>> = store.map(ChangeQueue::new);
        // On the metadata shard of a broker with ZooKeeper.
        Option<ControlLane> = joined.map(Joined::control_lane);
        Option<Rc<ZkBrokerState>> = joined.map(Joined::broker_state);
    }
}
