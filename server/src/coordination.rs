//! Runs the coordinators. Each partition of an internal topic has a driver on its shard, which
//! holds the partition's state machine and carries out its actions.
//!
//! A request is mapped to a partition by its key (`internal_topic`) and handled by the state machine on
//! the owning shard, unless the partition is still being loaded (`load`). Drivers start and stop
//! with the leadership of their partitions. The decisions are made in the `coordinator` crate.

mod append;
mod driver;
mod ending;
pub mod groups;
pub mod internal_topic;
mod load;
pub(crate) mod markers;
mod peers;
mod rebalances;
#[cfg(test)]
mod tests;
pub(crate) mod transactional_append;
pub mod transactions;
mod verification;

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use coordinator::machine::Machine;
pub use driver::Driver;
use engine::append::Origin;
use groups::Groups;
use peers::Peers;
use protocol::batch::Compression;
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;
use transactions::Transactions;

use crate::partition::gather::Gather;
use crate::partition::{Partition, PartitionKey};
use crate::routing::scatter::Scatter;
use crate::shard::Shard;
use crate::shard::mail::{AnswerSender, Question};
use crate::shard::observer::Observer;

/// The state machine's response, or the error that kept the request from reaching it.
pub type Answer<C> = Result<<C as Machine>::Reply, ErrorCode>;

/// A state machine that runs on the shards.
pub trait Coordinator: Machine<Request: Send, Reply: Send> + Sized + 'static {
    /// The internal topic that stores its state.
    const TOPIC: &'static str;

    /// The machine of one partition, before the partition is replayed.
    fn new(shard: &Shard, partition: &Partition) -> Self;

    /// The drivers on a shard.
    fn drivers(shard: &Shard) -> &Drivers<Self>;

    /// How the machine's records are appended.
    fn append_settings(shard: &Shard) -> AppendSettings;

    /// Carries out an action of the machine other than an append.
    fn carry_out(driver: &Rc<Driver<Self>>, effect: Self::Effect);
}

/// How a coordinator's records are appended.
#[derive(Clone, Copy, Debug)]
pub struct AppendSettings {
    /// The time allowed for replication to all in-sync replicas.
    pub timeout: Duration,
    /// The compression of batches.
    pub compression: Compression,
}

/// The drivers of one shard, by partition.
pub struct Drivers<C: Coordinator> {
    by_partition: RefCell<HashMap<PartitionIndex, Rc<Driver<C>>>>,
}

impl<C: Coordinator> Default for Drivers<C> {
    fn default() -> Self {
        Drivers {
            by_partition: RefCell::default(),
        }
    }
}

impl<C: Coordinator> Drivers<C> {
    /// Returns the driver of a partition.
    pub fn of(&self, key: &PartitionKey) -> Option<Rc<Driver<C>>> {
        let drivers = self.by_partition.borrow();
        let driver = drivers.get(&key.partition)?;
        (driver.partition().key == *key).then(|| driver.clone())
    }

    fn all(&self) -> Vec<Rc<Driver<C>>> {
        self.by_partition.borrow().values().cloned().collect()
    }

    fn begin(&self, shard: &Rc<Shard>, partition: &Rc<Partition>) {
        let driver = Driver::begin(shard, partition);
        let index = partition.key.partition;
        let before = self.by_partition.borrow_mut().insert(index, driver);
        if let Some(before) = before {
            before.end_term();
        }
    }

    fn end(&self, key: &PartitionKey) {
        if let Some(driver) = self.of(key) {
            driver.end_term();
            self.by_partition.borrow_mut().remove(&key.partition);
        }
    }
}

/// The coordinators of one shard.
#[derive(Default)]
pub struct Coordinators {
    groups: Drivers<Groups>,
    transactions: Drivers<Transactions>,
    peers: Peers,
}

impl Coordinators {
    fn of(shard: &Shard) -> &Coordinators {
        shard.part()
    }
}

/// Starts and stops coordinators with the leadership of their partitions.
pub struct CoordinatorStarter;

impl Observer for CoordinatorStarter {
    fn leadership_began(&self, shard: &Rc<Shard>, partition: &Rc<Partition>) {
        let coordinators = Coordinators::of(shard);
        match &*partition.topic {
            Groups::TOPIC => coordinators.groups.begin(shard, partition),
            Transactions::TOPIC => coordinators.transactions.begin(shard, partition),
            _ => {}
        }
    }

    fn leadership_ended(&self, shard: &Shard, partition: &Partition) {
        let coordinators = Coordinators::of(shard);
        match &*partition.topic {
            Groups::TOPIC => coordinators.groups.end(&partition.key),
            Transactions::TOPIC => coordinators.transactions.end(&partition.key),
            _ => {}
        }
    }

    fn topics_deleted(&self, shard: &Shard, names: &[String]) {
        groups::topics_deleted(shard, names);
    }
}

/// Completes the pending requests and rejects new ones, because the node is stopping.
pub fn end_all(shard: &Shard) {
    let coordinators = Coordinators::of(shard);
    let groups = coordinators.groups.all();
    groups.iter().for_each(|driver| driver.end());
    let transactions = coordinators.transactions.all();
    transactions.iter().for_each(|driver| driver.end());
}

/// Sends a request to the machine of a partition, on any shard.
pub async fn consult<C: Coordinator>(
    shard: &Rc<Shard>,
    key: PartitionKey,
    request: C::Request,
) -> Answer<C> {
    consult_as::<C>(shard, key, request, Origin::Coordinator).await
}

/// As [`consult`]; records that the machine appends in a producer's transaction have the given
/// origin.
pub async fn consult_as<C: Coordinator>(
    shard: &Rc<Shard>,
    key: PartitionKey,
    request: C::Request,
    origin: Origin,
) -> Answer<C> {
    let parts = vec![(key, request)];
    let asked = shard.ask(shard.owner(&key), Consult::<C> { parts, origin });
    asked.await.pop().expect("one answer for each part")
}

/// Sends requests to the machines of several partitions. The results are in the order of `parts`.
pub async fn consult_each<C: Coordinator>(
    shard: &Rc<Shard>,
    parts: Vec<(PartitionKey, C::Request)>,
) -> Vec<Answer<C>> {
    let mut scatter = Scatter::new(shard.count());
    for (key, request) in parts {
        scatter.ask(shard.owner(&key), (key, request));
    }
    let origin = Origin::Coordinator;
    let question = |parts| Consult::<C> { parts, origin };
    scatter.gather(shard, question).await
}

/// Requests to the state machines of one shard's partitions.
struct Consult<C: Coordinator> {
    parts: Vec<(PartitionKey, C::Request)>,
    origin: Origin,
}

impl<C: Coordinator> Question for Consult<C> {
    type Answer = Vec<Answer<C>>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Self::Answer>) {
        let gather = Gather::new(self.parts.len(), |answers| done.put(answers));
        for (slot, (key, request)) in self.parts.into_iter().enumerate() {
            match C::drivers(shard).of(&key) {
                Some(driver) => driver.consult(request, self.origin, gather.clone(), slot),
                None => gather.put(slot, Err(ErrorCode::NotCoordinator)),
            }
        }
    }
}
