//! What the cluster needs of its controller, which is a model of Kafka's (`model_controller`) or chiplog's own
//! (`chiplog_controller`).

use controller::zk_control::VersionedPartitionState;
use controller::zookeeper::ReplicaAssignment;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch};

use crate::chiplog_controller::ChiplogController;
use crate::leader::AlterPartitionRequest;
use crate::network::Message;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControllerKind {
    Model,
    Chiplog,
}

pub trait Controller {
    /// chiplog's controller, if it is not the model.
    fn chiplog(&mut self) -> Option<&mut ChiplogController>;
    fn stored(&self) -> &PartitionState;
    /// The registration of each broker that is alive.
    fn registered(&self) -> &[Option<BrokerEpoch>];
    /// Rises when another controller is elected.
    fn epoch(&self) -> u64;
    /// Registers a process.
    fn register(&mut self, broker: BrokerId, start: BrokerStartKind) -> BrokerEpoch;
    /// The broker's session ended.
    fn on_death(&mut self, broker: BrokerId);
    /// The broker requests a controlled shutdown. From now on it cannot join.
    fn on_shutdown(&mut self, broker: BrokerId);
    fn is_shutting_down(&self, broker: BrokerId) -> bool;
    /// The broker reports that a log directory has failed.
    fn on_failed_disk(&mut self, broker: BrokerId);
    /// Elects `preferred`, if it is in sync.
    fn elect(&mut self, preferred: Option<BrokerId>);
    /// Takes a broker's replica away, or gives one back. Returns what is sent, if it is taken away at once.
    fn reassign(&mut self, broker: BrokerId) -> Option<Vec<Message>>;
    /// Gives all brokers a replica.
    fn assign_all(&mut self);
    /// Another controller is elected. The earlier one does not know it yet.
    fn fail_over(&mut self);
    /// AlterPartition. Returns the response, if there is one at once.
    fn alter(
        &mut self,
        proposal: AlterPartitionRequest,
        handling: ProposalHandling,
    ) -> Option<Message>;
    /// What a broker is sent next.
    fn publish(&self, broker: BrokerId) -> Option<Message>;
    /// Does everything that needs no broker. Returns the responses to proposals.
    fn settle(&mut self) -> Vec<Message>;
}

/// What happened to a broker before it registers. Only the model knows whether a crash lost anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerStartKind {
    Clean,
    Unclean,
    Incomplete,
    WithLoss,
}

/// A step of chiplog's controller.
#[derive(Clone, Copy, Debug)]
pub enum ControllerStep {
    /// It reads the registrations.
    Watch,
    /// It decides on the queued events.
    Decide,
    /// Its next operation is sent to ZooKeeper.
    Operate(ZkWriteFate),
}

/// What the connection to ZooKeeper does to a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ZkWriteFate {
    Succeeds,
    RequestLost,
    ResponseLost,
    /// The response is lost, and the repeated write is rejected.
    Repeated,
}

/// The partition's state in ZooKeeper.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub assigned: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    /// Replicas that are not in sync and have all committed records: since they left, nothing can have been
    /// committed.
    pub complete: Vec<BrokerId>,
}

/// Which controller handles a proposal, and what becomes of its write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalHandling {
    ByPresentController,
    /// ZooKeeper's response to the write is lost, and the controller does not know that it was done.
    ZkResponseLost,
    /// A controller that has been replaced and does not know it.
    ByEarlierController,
}

impl PartitionState {
    /// All brokers are in sync, and none leads.
    pub fn first(brokers: usize) -> PartitionState {
        let all: Vec<_> = (0..brokers as i32).map(BrokerId).collect();
        PartitionState {
            leader: None,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            assigned: all.clone(),
            isr: all,
            complete: Vec::new(),
        }
    }

    pub fn of(stored: &VersionedPartitionState, assignment: &ReplicaAssignment) -> PartitionState {
        PartitionState {
            leader: stored.state.leader,
            leader_epoch: stored.state.leader_epoch,
            partition_epoch: stored.epoch,
            assigned: assignment.replicas.clone(),
            isr: stored.state.isr.clone(),
            complete: stored.state.eligible.clone(),
        }
    }

    /// The replicas that have all committed records.
    pub fn candidates(&self) -> impl Iterator<Item = BrokerId> {
        self.isr.iter().chain(&self.complete).copied()
    }
}
