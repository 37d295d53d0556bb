//! Plans which replicas move when brokers are drained or a cluster is balanced. It sends no requests.
//!
//! The aims, each as far as those before it allow:
//!
//! 1. The replicas of each partition are spread evenly over the racks.
//! 2. All brokers have the same number of replicas.
//! 3. The fewest bytes are copied.
//! 4. All brokers are the preferred leader of the same number of partitions.
//! 5. The fewest preferred leaders change.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use client::ClientTopicPartition;
use controller::ReplicaPlacementBroker;

use super::even_spread::{ReplicaBalancingPartitionState, spread_evenly};

/// Larger partitions count as this large, 64 TiB, so that no sum of costs overflows.
const BYTES_MAX: u64 = 1 << 46;

/// A partition before the reassignment.
#[derive(Clone, Debug)]
pub struct PartitionBeforeReassignment {
    pub at: ClientTopicPartition,
    /// The preferred leader comes first.
    pub replicas: Vec<i32>,
    /// The size of one replica.
    pub bytes: u64,
}

/// Which replicas may move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReassignmentDrainOrBalanceMode {
    /// Only those on drained brokers.
    Drain,
    /// All.
    Balance,
}

/// A partition has more replicas than brokers remain.
#[derive(Debug, thiserror::Error)]
#[error("Partition {at} has {replicas} replicas, but only {brokers} broker(s) would remain.")]
pub struct TooFewRemainingBrokersError {
    at: ClientTopicPartition,
    replicas: usize,
    brokers: usize,
}

/// The rack of each remaining broker, as a number. Brokers without a rack share one.
struct RemainingBrokerRacks(Vec<usize>);

/// Returns the new replicas of each partition. Brokers that are not among the `remaining` are drained.
/// `on_progress` gets an estimate of the moves that are still to be planned.
pub fn plan(
    partitions: &[PartitionBeforeReassignment],
    remaining: &[ReplicaPlacementBroker<'_>],
    scope: ReassignmentDrainOrBalanceMode,
    on_progress: &mut dyn FnMut(usize),
) -> Result<Vec<Vec<i32>>, TooFewRemainingBrokersError> {
    let brokers = remaining.len();
    if let Some(partition) = partitions.iter().find(|it| it.replicas.len() > brokers) {
        return Err(TooFewRemainingBrokersError {
            at: partition.at.clone(),
            replicas: partition.replicas.len(),
            brokers,
        });
    }
    let ids: Vec<i32> = remaining.iter().map(|broker| broker.id.0).collect();
    let indexes: BTreeMap<i32, usize> = ids.iter().copied().zip(0..).collect();
    let racks = RemainingBrokerRacks::of(remaining);
    let mut replicas = kept_replicas(partitions, &indexes);
    racks.place_missing(partitions, &mut replicas, scope);
    let may_move = |_, partition: &ReplicaBalancingPartitionState, from, to| {
        (scope == ReassignmentDrainOrBalanceMode::Balance || !partition.before.contains(&from))
            && racks.stay_as_even(&partition.now, from, to)
    };
    spread_evenly(&mut replicas, brokers, &may_move, on_progress);
    let leaders = preferred_leaders(partitions, &replicas, &indexes);
    let planned = partitions.iter().zip(replicas).zip(leaders);
    let planned = planned.map(|((partition, replicas), leader)| {
        let now: Vec<i32> = replicas.now.iter().map(|broker| ids[*broker]).collect();
        let mut ordered = in_former_order(&partition.replicas, &now);
        // The sort is stable, and so keeps the order of the followers.
        ordered.sort_by_key(|id| !leader.now.contains(&indexes[id]));
        ordered
    });
    Ok(planned.collect())
}

fn kept_replicas(
    partitions: &[PartitionBeforeReassignment],
    indexes: &BTreeMap<i32, usize>,
) -> Vec<ReplicaBalancingPartitionState> {
    let mut sizes_of_topics: BTreeMap<&str, u64> = BTreeMap::new();
    for partition in partitions {
        *sizes_of_topics.entry(&partition.at.topic).or_default() += 1;
    }
    let kept = partitions.iter().map(|partition| {
        let mut before = Vec::new();
        for broker in partition.replicas.iter().filter_map(|id| indexes.get(id)) {
            if !before.contains(broker) {
                before.push(*broker);
            }
        }
        // Of equally large partitions each topic gives the same share, and not the first topic all.
        let middle = (2 * u64::from(partition.at.partition.unsigned_abs()) + 1) << 24;
        let position = middle / sizes_of_topics[partition.at.topic.as_str()];
        ReplicaBalancingPartitionState {
            now: before.clone(),
            before,
            // An empty replica is not moved without need either.
            cost: partition.bytes.min(BYTES_MAX).cast_signed() + 1,
            rank: u32::try_from(position).unwrap_or(u32::MAX),
        }
    });
    kept.collect()
}

/// Chooses one of the new replicas of each partition. That copies nothing.
fn preferred_leaders(
    partitions: &[PartitionBeforeReassignment],
    replicas: &[ReplicaBalancingPartitionState],
    indexes: &BTreeMap<i32, usize>,
) -> Vec<ReplicaBalancingPartitionState> {
    let mut counts = vec![0usize; indexes.len()];
    let mut leaders = Vec::with_capacity(partitions.len());
    for (partition, replicas) in partitions.iter().zip(replicas) {
        let former = partition.replicas.first().and_then(|id| indexes.get(id));
        let kept = former.copied().filter(|it| replicas.now.contains(it));
        kept.into_iter().for_each(|broker| counts[broker] += 1);
        let is_in_plan = replicas.now.iter().any(|it| !replicas.before.contains(it));
        leaders.push(ReplicaBalancingPartitionState {
            before: Vec::from_iter(kept),
            now: Vec::from_iter(kept),
            // Of equally few changes, those are preferred that add no partition to the plan.
            cost: (1 << 32) + i64::from(!is_in_plan),
            rank: replicas.rank,
        });
    }
    for (leader, replicas) in leaders.iter_mut().zip(replicas) {
        let least_used = replicas.now.iter().min_by_key(|broker| counts[**broker]);
        if let Some(&broker) = least_used.filter(|_| leader.now.is_empty()) {
            counts[broker] += 1;
            leader.now.push(broker);
        }
    }
    let has_replica =
        |index: usize, _: &ReplicaBalancingPartitionState, _, to| replicas[index].now.contains(&to);
    spread_evenly(&mut leaders, indexes.len(), &has_replica, &mut drop);
    leaders
}

/// Orders the replicas `now` so that each new one has the position of one that is removed.
fn in_former_order(before: &[i32], now: &[i32]) -> Vec<i32> {
    let mut added = now.iter().filter(|id| !before.contains(id));
    let kept_or_added = |(position, id): (usize, &i32)| {
        let is_kept = now.contains(id) && !before[..position].contains(id);
        if is_kept {
            Some(*id)
        } else {
            added.next().copied()
        }
    };
    before
        .iter()
        .enumerate()
        .filter_map(kept_or_added)
        .collect()
}

impl RemainingBrokerRacks {
    fn of(brokers: &[ReplicaPlacementBroker<'_>]) -> Self {
        let first_in_rack = |broker: &ReplicaPlacementBroker<'_>| {
            let others = brokers.iter();
            others.take_while(|it| it.rack != broker.rack).count()
        };
        Self(brokers.iter().map(first_in_rack).collect())
    }

    /// Replaces the drained replicas, and with [`ReassignmentDrainOrBalanceMode::Balance`] those in racks that have too many.
    /// The largest go first, each to the broker with the least, which also spreads the bytes.
    fn place_missing(
        &self,
        partitions: &[PartitionBeforeReassignment],
        replicas: &mut [ReplicaBalancingPartitionState],
        scope: ReassignmentDrainOrBalanceMode,
    ) {
        let mut counts_and_bytes = vec![(0usize, 0i128); self.0.len()];
        let count = |load: &mut (usize, i128), cost: i64| {
            *load = (load.0 + 1, load.1 + i128::from(cost));
        };
        for partition in replicas.iter() {
            for &broker in &partition.now {
                count(&mut counts_and_bytes[broker], partition.cost);
            }
        }
        let mut largest_first: Vec<_> = partitions.iter().zip(replicas).collect();
        largest_first.sort_by_key(|(partition, _)| Reverse(partition.bytes));
        for (partition, ReplicaBalancingPartitionState { now, cost, .. }) in largest_first {
            loop {
                let load = |it: &usize| (self.in_rack_of(*it, now), counts_and_bytes[*it]);
                let free = (0..self.0.len()).filter(|broker| !now.contains(broker));
                let Some(to) = free.min_by_key(load) else {
                    break;
                };
                if now.len() == partition.replicas.len() {
                    let crowded = now.iter().copied().max_by_key(load).filter(|from| {
                        scope == ReassignmentDrainOrBalanceMode::Balance
                            && self.in_rack_of(*from, now) > self.in_rack_of(to, now) + 1
                    });
                    let Some(from) = crowded else { break };
                    now.retain(|broker| *broker != from);
                    counts_and_bytes[from].0 -= 1;
                    counts_and_bytes[from].1 -= i128::from(*cost);
                }
                now.push(to);
                count(&mut counts_and_bytes[to], *cost);
            }
        }
    }

    /// Whether `replicas` are spread over the racks as evenly after a move as before.
    fn stay_as_even(&self, replicas: &[usize], from: usize, to: usize) -> bool {
        self.0[from] == self.0[to]
            || self.in_rack_of(from, replicas) > self.in_rack_of(to, replicas)
    }

    fn in_rack_of(&self, broker: usize, replicas: &[usize]) -> usize {
        let others = replicas.iter();
        others.filter(|it| self.0[**it] == self.0[broker]).count()
    }
}

#[cfg(test)]
mod tests;
