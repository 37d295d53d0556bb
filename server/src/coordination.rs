//! Runs the coordinators. Each partition of an internal topic has a driver on its shard, which
//! holds the partition's state machine and carries out its actions.
//!
//! A request is mapped to a partition by its key (`internal_topic`) and handled by the state machine on
//! the owning shard, unless the partition is still being loaded (`load`). Drivers start and stop
//! with the leadership of their partitions. The decisions are made in the `coordinator` crate.

pub(crate) mod append_markers;
pub(crate) mod append_to_leader;
mod driver;
mod encode_batch;
mod group_cluster;
mod group_share_state;
pub mod groups;
pub(crate) mod high_watermarks;
pub mod internal_topic;
mod load;
mod peer_queue;
pub(crate) mod producer_ids;
mod rebalance_logging;
mod remote_verification;
mod send_markers;
pub(crate) mod share_state;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod topic_expressions;
pub mod transactions;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use broker::partition::Partition;
use broker::partition::result_collector::ResultCollector;
use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use broker::shard::role_change_hooks::ReplicaRoleChangeListener;
use broker::shard::services::PerShardService;
use broker::shard_requests::split_by_shard::PartitionsByShard;
use coordinator::group::GroupType;
use coordinator::share::store::Store;
use coordinator::state_machine::{CoordinatorAppend, CoordinatorStateMachine};
pub use driver::{CoordinatorDriver, PARTITION_STATES};
use engine::append::AppendOrigin;
use node::TopicIdPartition;
use protocol::batch::Compression;
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;
use protocol::messages::add_partitions_to_txn::AddPartitionsToTxnTransaction;

use groups::GroupCoordinator;
use peer_queue::Queues;
use transactions::Transactions;

/// The state machine's response, or the error that kept the request from reaching it.
pub type CoordinatorResult<C> = Result<<C as CoordinatorStateMachine>::Response, ErrorCode>;

/// A state machine that runs on the shards.
pub trait HostedCoordinatorStateMachine:
    CoordinatorStateMachine<Request: Send, Response: Send> + Sized + 'static
{
    /// The internal topic that stores its state.
    const TOPIC: &'static str;

    /// The machine of one partition, before the partition is replayed.
    fn new(shard: &Rc<Shard>, partition: &Partition) -> Self;

    fn drivers(shard: &Shard) -> &CoordinatorDriversByPartition<Self>;

    fn append_settings(shard: &Shard) -> CoordinatorAppendSettings;

    /// The origin of an append that is in no producer's transaction.
    fn origin_of(_append: &CoordinatorAppend) -> AppendOrigin {
        AppendOrigin::Coordinator
    }

    /// Gives the machine what it needs of the cluster's metadata, before each event.
    fn follow_metadata(&mut self, _shard: &Shard) {}

    /// Carries out an action of the machine other than an append.
    fn carry_out(driver: &Rc<CoordinatorDriver<Self>>, effect: Self::Effect);
}

/// How a coordinator's records are appended.
#[derive(Clone, Copy, Debug)]
pub struct CoordinatorAppendSettings {
    /// The time allowed for replication to all in-sync replicas.
    pub timeout: Duration,
    pub compression: Compression,
}

/// The drivers of one shard, by partition.
pub struct CoordinatorDriversByPartition<C: HostedCoordinatorStateMachine> {
    by_partition: RefCell<HashMap<PartitionIndex, Rc<CoordinatorDriver<C>>>>,
}

impl<C: HostedCoordinatorStateMachine> Default for CoordinatorDriversByPartition<C> {
    fn default() -> Self {
        CoordinatorDriversByPartition {
            by_partition: RefCell::default(),
        }
    }
}

impl<C: HostedCoordinatorStateMachine> CoordinatorDriversByPartition<C> {
    pub fn of(&self, key: &TopicIdPartition) -> Option<Rc<CoordinatorDriver<C>>> {
        let drivers = self.by_partition.borrow();
        let driver = drivers.get(&key.partition)?;
        (driver.partition.key == *key).then(|| driver.clone())
    }

    pub fn all(&self) -> Vec<Rc<CoordinatorDriver<C>>> {
        self.by_partition.borrow().values().cloned().collect()
    }

    fn begin(&self, shard: &Rc<Shard>, partition: &Rc<Partition>) {
        let driver = CoordinatorDriver::begin(shard, partition);
        let index = partition.key.partition;
        let before = self.by_partition.borrow_mut().insert(index, driver);
        if let Some(before) = before {
            before.end_term();
        }
    }

    fn end(&self, key: &TopicIdPartition) {
        if let Some(driver) = self.of(key) {
            driver.end_term();
            self.by_partition.borrow_mut().remove(&key.partition);
        }
    }
}

/// The coordinators of one shard.
#[derive(Default)]
pub struct ShardCoordinators {
    groups: CoordinatorDriversByPartition<GroupCoordinator>,
    transactions: CoordinatorDriversByPartition<Transactions>,
    shares: CoordinatorDriversByPartition<Store>,
    share_requests: Queues<coordinator::share::state::Request>,
    verifications: Queues<AddPartitionsToTxnTransaction<'static>>,
    markers: Queues<send_markers::MarkersOfLeader>,
    /// The rebalances so far, by the type of their group.
    pub rebalances: [Cell<u64>; GroupType::ALL.len()],
}

impl PerShardService for ShardCoordinators {}

impl ShardCoordinators {
    pub fn of(shard: &Shard) -> &ShardCoordinators {
        shard.service()
    }
}

/// Starts and stops coordinators with the leadership of their partitions.
pub struct CoordinatorLeadershipListener;

impl ReplicaRoleChangeListener for CoordinatorLeadershipListener {
    fn leadership_began(&self, shard: &Rc<Shard>, partition: &Rc<Partition>) {
        let coordinators = ShardCoordinators::of(shard);
        match &*partition.topic {
            GroupCoordinator::TOPIC => coordinators.groups.begin(shard, partition),
            Transactions::TOPIC => coordinators.transactions.begin(shard, partition),
            Store::TOPIC => coordinators.shares.begin(shard, partition),
            _ => {}
        }
    }

    fn leadership_ended(&self, shard: &Shard, partition: &Partition) {
        let coordinators = ShardCoordinators::of(shard);
        match &*partition.topic {
            GroupCoordinator::TOPIC => coordinators.groups.end(&partition.key),
            Transactions::TOPIC => coordinators.transactions.end(&partition.key),
            Store::TOPIC => coordinators.shares.end(&partition.key),
            _ => {}
        }
    }

    fn topics_deleted(&self, shard: &Shard, names: &[String]) {
        groups::topics_deleted(shard, names);
    }
}

/// Completes the pending requests and rejects new ones, because the node is stopping.
pub fn end_all(shard: &Shard) {
    let coordinators = ShardCoordinators::of(shard);
    let groups = coordinators.groups.all();
    groups.iter().for_each(|driver| driver.end());
    let transactions = coordinators.transactions.all();
    transactions.iter().for_each(|driver| driver.end());
    let shares = coordinators.shares.all();
    shares.iter().for_each(|driver| driver.end());
}

/// Sends a request to the machine of a partition, on any shard.
pub async fn call_coordinator<C: HostedCoordinatorStateMachine>(
    shard: &Rc<Shard>,
    key: TopicIdPartition,
    request: C::Request,
) -> CoordinatorResult<C> {
    call_coordinator_as::<C>(shard, key, request, AppendOrigin::Coordinator).await
}

/// As [`call_coordinator`]; records that the machine appends in a producer's transaction have the given
/// origin.
pub async fn call_coordinator_as<C: HostedCoordinatorStateMachine>(
    shard: &Rc<Shard>,
    key: TopicIdPartition,
    request: C::Request,
    origin: AppendOrigin,
) -> CoordinatorResult<C> {
    let parts = vec![(key, request)];
    let request = CoordinatorShardRequest::<C> { parts, origin };
    let pending = shard.send_request(shard.owner(&key), request);
    pending.await.pop().expect("one result for each partition")
}

/// Sends requests to the machines of several partitions. The results are in the order of `parts`.
pub async fn call_coordinators<C: HostedCoordinatorStateMachine>(
    shard: &Rc<Shard>,
    parts: Vec<(TopicIdPartition, C::Request)>,
) -> Vec<CoordinatorResult<C>> {
    let mut scatter = PartitionsByShard::default();
    for (key, request) in parts {
        scatter.add(shard.owner(&key), (key, request));
    }
    let origin = AppendOrigin::Coordinator;
    let shard_request = |parts| CoordinatorShardRequest::<C> { parts, origin };
    scatter.gather(shard, shard_request).await
}

/// Requests to the state machines of one shard's partitions.
struct CoordinatorShardRequest<C: HostedCoordinatorStateMachine> {
    parts: Vec<(TopicIdPartition, C::Request)>,
    origin: AppendOrigin,
}

impl<C: HostedCoordinatorStateMachine> ShardRequest for CoordinatorShardRequest<C> {
    type Response = Vec<CoordinatorResult<C>>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        let gather = ResultCollector::new(self.parts.len(), |responses| done.put(responses));
        for (slot, (key, request)) in self.parts.into_iter().enumerate() {
            match C::drivers(shard).of(&key) {
                Some(driver) => driver.call_coordinator(request, self.origin, gather.clone(), slot),
                None => gather.put(slot, Err(ErrorCode::NotCoordinator)),
            }
        }
    }
}
