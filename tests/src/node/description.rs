//! A node's description of its cluster, from a Metadata response.

use super::Node;
use crate::raw::{Body, Connection, METADATA};

/// The brokers and partitions of a cluster.
#[derive(Debug)]
pub struct ClusterDescription {
    /// The ids of the brokers that are alive.
    pub brokers: Vec<i32>,
    /// The id of the controller, or -1.
    pub controller: i32,
    /// All partitions of all topics.
    pub partitions: Vec<PartitionDescription>,
}

/// The replicas of a partition.
#[derive(Debug)]
pub struct PartitionDescription {
    /// The name of the topic.
    pub topic: String,
    /// The number in the topic.
    pub number: i32,
    /// The leader's id, or -1.
    pub leader: i32,
    /// The preferred leader comes first.
    pub replicas: Vec<i32>,
    /// The replicas that are in sync.
    pub in_sync: Vec<i32>,
}

impl ClusterDescription {
    /// Whether the cluster has this number of brokers and a controller, all replicas are in sync, and the
    /// preferred ones lead.
    pub fn is_settled(&self, brokers: usize) -> bool {
        let is_settled = |it: &PartitionDescription| {
            it.in_sync.len() == it.replicas.len() && it.replicas.first() == Some(&it.leader)
        };
        self.brokers.len() == brokers
            && self.controller >= 0
            && self.partitions.iter().all(is_settled)
    }

    /// Partition 0 of a topic.
    pub fn first_of(&self, topic: &str) -> Option<&PartitionDescription> {
        let mut all = self.partitions.iter();
        all.find(|it| it.topic == topic && it.number == 0)
    }

    /// The leader of a partition, if it exists and has one.
    pub fn leader(&self, topic: &str, number: i32) -> Option<i32> {
        let mut partitions = self.partitions.iter();
        let partition = partitions.find(|it| it.topic == topic && it.number == number)?;
        (partition.leader >= 0).then_some(partition.leader)
    }
}

impl Node {
    /// Returns the node's description of its cluster, if it responds.
    pub fn describe(&self) -> Option<ClusterDescription> {
        const ALL_TOPICS: i32 = -1;
        let mut client = Connection::open_at(self.address()).ok()?;
        let body = Body::new().i32(ALL_TOPICS);
        let mut response = client.try_ask(METADATA, 1, &body).ok()?;
        let mut brokers = Vec::new();
        for _ in 0..response.i32() {
            brokers.push(response.i32());
            response.string(); // host
            response.i32(); // port
            response.string(); // rack
        }
        let controller = response.i32();
        let mut partitions = Vec::new();
        for _ in 0..response.i32() {
            response.i16(); // error
            let topic = response.string().expect("topics have names");
            response.i8(); // whether it is internal
            for _ in 0..response.i32() {
                response.i16(); // error
                let (number, leader) = (response.i32(), response.i32());
                let mut ids = || (0..response.i32()).map(|_| response.i32()).collect();
                partitions.push(PartitionDescription {
                    topic: topic.clone(),
                    number,
                    leader,
                    replicas: ids(),
                    in_sync: ids(),
                });
            }
        }
        Some(ClusterDescription {
            brokers,
            controller,
            partitions,
        })
    }
}
