//! Elections by request (ElectLeaders) and by the automatic leader rebalance. A fail-over does not start here.

use std::collections::BTreeMap;

use protocol::error::ErrorCode;
use protocol::ids::BrokerId;

use super::{ActiveZkControllerStateMachine, PendingControllerActions};
use crate::zk_control::event::{PendingControllerRequestId, ZkTopicPartition};
use crate::zk_control::partition::{ControllerPartitionState, ElectionType, LeaderlessReason};
use crate::zk_control::pending_responses::PartitionResultPosition;

impl ActiveZkControllerStateMachine {
    /// The partitions that have begun to wait for a leader since the last call, or wait for another reason.
    pub fn take_new_waits(&mut self) -> BTreeMap<LeaderlessReason, Vec<ZkTopicPartition>> {
        let mut by_reason: BTreeMap<LeaderlessReason, Vec<ZkTopicPartition>> = BTreeMap::new();
        for name in std::mem::take(&mut self.new_waits) {
            let wait = self.waits[&name].clone();
            by_reason.entry(wait).or_default().push(name);
        }
        by_reason
    }

    pub(super) fn note_wait(&mut self, name: &ZkTopicPartition, wait: Option<LeaderlessReason>) {
        match wait {
            Some(wait) if self.waits.get(name) == Some(&wait) => {}
            Some(wait) => {
                self.waits.insert(name.clone(), wait);
                self.new_waits.insert(name.clone());
            }
            None => {
                self.waits.remove(name);
                self.new_waits.remove(name);
            }
        }
    }

    /// Elects the leaders of these partitions, or of all that need it.
    pub(super) fn on_elect_leaders(
        &mut self,
        request: PendingControllerRequestId,
        election_type: ElectionType,
        partitions: Option<Vec<ZkTopicPartition>>,
        next: &mut PendingControllerActions,
    ) {
        let partitions = partitions.unwrap_or_else(|| {
            let needed = self.partitions.iter().filter(|(_, partition)| {
                !partition.is_deleted() && self.needs_election(partition, election_type)
            });
            needed.map(|(name, _)| name.clone()).collect()
        });
        let response = self.responses.begin_elections(request, partitions.clone());
        next.actions.extend(response);
        for (position, name) in partitions.into_iter().enumerate() {
            let place = PartitionResultPosition { request, position };
            let rejection = match self.partitions.get(&name) {
                None => Some(ErrorCode::UnknownTopicOrPartition),
                Some(it) if it.is_deleted() => Some(ErrorCode::InvalidTopicException),
                Some(it) if !self.needs_election(it, election_type) => {
                    Some(ErrorCode::ElectionNotNeeded)
                }
                Some(_) => None,
            };
            if let Some(code) = rejection {
                let response = self.responses.record_election(place, Err(code));
                next.actions.extend(response);
                continue;
            }
            let partition = self.partitions.get_mut(&name);
            partition
                .expect("it was found")
                .on_election_request(election_type, Some(place));
            next.concerned.insert(name);
        }
    }

    fn needs_election(
        &self,
        partition: &ControllerPartitionState,
        election_type: ElectionType,
    ) -> bool {
        let leader = partition.leader();
        match election_type {
            ElectionType::Preferred => leader != partition.assignment.replicas.first().copied(),
            ElectionType::Unclean => leader.is_none_or(|id| self.live_brokers.epoch(id).is_none()),
        }
    }

    /// Has brokers lead their preferred partitions again, where others lead more than this percentage of
    /// them.
    pub(super) fn on_balance(&mut self, percentage_max: i32, next: &mut PendingControllerActions) {
        let mut brokers: BTreeMap<BrokerId, (i64, Vec<&ZkTopicPartition>)> = BTreeMap::new();
        for (name, partition) in &self.partitions {
            let Some(preferred) = partition.assignment.replicas.first() else {
                continue;
            };
            if partition.is_deleted() {
                continue;
            }
            let (count, led_by_others) = brokers.entry(*preferred).or_default();
            *count += 1;
            if partition.stored.is_some() && partition.leader() != Some(*preferred) {
                led_by_others.push(name);
            }
        }
        let percentage_max = i64::from(percentage_max);
        brokers.retain(|_, (count, led_by_others)| {
            led_by_others.len() as i64 * 100 > *count * percentage_max
        });
        let unbalanced = brokers.into_values().flat_map(|(_, names)| names).cloned();
        for name in unbalanced.collect::<Vec<_>>() {
            let partition = self.partitions.get_mut(&name);
            partition
                .expect("it was found")
                .on_election_request(ElectionType::Preferred, None);
            next.concerned.insert(name);
        }
    }
}
