//! Finds the brokers that clients of a run talk to: the leaders of partitions, and coordinators.

use std::collections::BTreeMap;

use client::CoordinatorType;
use protocol::messages::find_coordinator::FindCoordinatorRequest;

use super::BenchAdminClient;
use crate::endpoint::BrokerConnector;
use crate::{BenchError, Result};

/// The leaders of some topics at one time.
#[derive(Debug, PartialEq)]
pub(crate) struct BenchLeaderMap {
    /// The live brokers by their ids.
    pub brokers: BTreeMap<i32, BrokerConnector>,
    /// For each topic and partition, one of `brokers`.
    leaders: Vec<Vec<Option<i32>>>,
}

impl BenchLeaderMap {
    pub fn leader(&self, topic: usize, partition: usize) -> Option<i32> {
        *self.leaders[topic].get(partition)?
    }

    /// Whether every partition has a leader.
    pub fn is_complete(&self) -> bool {
        self.leaders.iter().flatten().all(Option::is_some)
    }
}

impl BenchAdminClient {
    /// The current leaders of these topics, in one request.
    pub(crate) fn leader_map(&mut self, topics: &[String]) -> Result<BenchLeaderMap> {
        let response = self.metadata(topics)?;
        let mut brokers = BTreeMap::new();
        for broker in &response.brokers {
            let mut partitions = response.topics.iter().flat_map(|it| &it.partitions);
            match self.broker.peer(&broker.host, broker.port) {
                Ok(connector) => drop(brokers.insert(broker.node_id, connector)),
                Err(error) if partitions.any(|it| it.leader_id == broker.node_id) => {
                    return Err(error);
                }
                Err(_) => {}
            }
        }
        let by_name = response.topics.iter().map(|it| (it.name.as_deref(), it));
        let by_name: BTreeMap<_, _> = by_name.collect();
        let mut leaders = Vec::new();
        for name in topics {
            let missing = || BenchError::Broken(format!("Metadata does not name the topic {name}"));
            let topic = by_name.get(&Some(name.as_str())).ok_or_else(missing)?;
            BenchError::rejected(|| format!("looking up the topic {name}"), topic.error_code)?;
            let mut of_topic = vec![None; topic.partitions.len()];
            for partition in &topic.partitions {
                if let Some(leader) = of_topic.get_mut(partition.partition_index as usize) {
                    *leader = Some(partition.leader_id).filter(|id| brokers.contains_key(id));
                }
            }
            leaders.push(of_topic);
        }
        Ok(BenchLeaderMap { brokers, leaders })
    }

    /// The coordinator of a group or of a transactional id.
    pub(crate) fn coordinator(
        &mut self,
        of: CoordinatorType,
        key: &str,
    ) -> Result<BrokerConnector> {
        let response = self.call(&FindCoordinatorRequest {
            key: key.into(),
            key_type: of as i8,
            ..FindCoordinatorRequest::default()
        })?;
        BenchError::rejected(|| "FindCoordinator".to_owned(), response.error_code)?;
        self.broker.peer(&response.host, response.port)
    }
}
