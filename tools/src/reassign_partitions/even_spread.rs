//! Spreads the replicas or the leaders of partitions over brokers as evenly as a rule allows, at the lowest cost.
//!
//! This is a minimum-cost flow, solved by shortest paths between brokers. The edge from broker a to broker b is the
//! cheapest partition that may move from a to b. A path a, b, c takes one from a and gives one to c, which helps
//! where no partition of a may go to c, or only a large one. Taking back a move has a negative cost.
//!
//! Invariant: no assignment with the same count on each broker is cheaper, so no cycle has a negative cost. Of equally
//! cheap paths the one with the fewest edges is taken, which makes its moves valid together.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap, VecDeque};

/// The brokers that have the replicas, or the leadership, of a partition. A broker is an index.
pub struct ReplicaBalancingPartitionState {
    /// The brokers that cost nothing.
    pub before: Vec<usize>,
    /// The brokers so far. At the start they must be a cheapest choice that the rule allows.
    pub now: Vec<usize>,
    /// The cost of each broker that is not in `before`.
    pub cost: i64,
    /// Of equally cheap partitions, that with the lowest rank moves first.
    pub rank: u32,
}

/// Whether the partition with an index may move from the first broker to the second, which it is not on.
pub type PartitionMoveRule<'a> =
    &'a dyn Fn(usize, &ReplicaBalancingPartitionState, usize, usize) -> bool;

/// A move of a partition along an edge. Cheaper ones are ordered first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PartitionMoveCandidate {
    cost: i64,
    rank: u32,
    partition: usize,
}

/// The partitions that may move from one broker to another.
#[derive(Default)]
struct BrokerPairMoveCandidates {
    /// How many of the first broker's `unmoved` partitions are ruled out.
    skipped: usize,
    /// Partitions that have moved before. Entries that are no longer valid are removed when they are on top.
    moved: BinaryHeap<Reverse<PartitionMoveCandidate>>,
    cheapest: Option<PartitionMoveCandidate>,
}

/// The cheapest known path to a broker.
#[derive(Clone, Copy)]
struct CheapestReplicaMovePathEntry {
    cost_and_edges: (i64, usize),
    previous: Option<usize>,
}

struct ReplicaMoveCostGraph<'a> {
    partitions: &'a mut [ReplicaBalancingPartitionState],
    may_move: PartitionMoveRule<'a>,
    has_moved: Vec<bool>,
    counts: Vec<usize>,
    /// For each broker its partitions at the start, the cheapest first.
    unmoved: Vec<Vec<usize>>,
    /// By the broker that gives, then by the one that takes.
    edges: Vec<Vec<BrokerPairMoveCandidates>>,
}

/// Changes `now` of the partitions. `on_progress` gets the number of replicas or leaders by which brokers are
/// still above the average.
pub fn spread_evenly(
    partitions: &mut [ReplicaBalancingPartitionState],
    brokers: usize,
    may_move: PartitionMoveRule<'_>,
    on_progress: &mut dyn FnMut(usize),
) {
    let mut graph = ReplicaMoveCostGraph::new(partitions, brokers, may_move);
    let average = graph.counts.iter().sum::<usize>().div_ceil(brokers.max(1));
    while let Some(path) = graph.improving_path() {
        let surpluses = graph.counts.iter().map(|it| it.saturating_sub(average));
        on_progress(surpluses.sum());
        graph.move_along(&path);
    }
}

impl ReplicaBalancingPartitionState {
    fn cost_on(&self, broker: usize) -> i64 {
        match self.before.contains(&broker) {
            true => 0,
            false => self.cost,
        }
    }
}

impl<'a> ReplicaMoveCostGraph<'a> {
    fn new(
        partitions: &'a mut [ReplicaBalancingPartitionState],
        brokers: usize,
        may_move: PartitionMoveRule<'a>,
    ) -> Self {
        let mut unmoved = vec![Vec::new(); brokers];
        for (index, partition) in partitions.iter().enumerate() {
            for &broker in &partition.now {
                unmoved[broker].push(index);
            }
        }
        for of_broker in &mut unmoved {
            of_broker.sort_by_key(|&index| (partitions[index].cost, partitions[index].rank));
        }
        let edges_of_broker = |_| (0..brokers).map(|_| Default::default()).collect();
        let mut graph = ReplicaMoveCostGraph {
            has_moved: vec![false; partitions.len()],
            partitions,
            may_move,
            counts: unmoved.iter().map(Vec::len).collect(),
            unmoved,
            edges: (0..brokers).map(edges_of_broker).collect(),
        };
        for index in 0..graph.partitions.len() {
            if graph.partitions[index].now != graph.partitions[index].before {
                graph.add_moved(index);
            }
        }
        (0..brokers).for_each(|broker| graph.update_edges_from(broker));
        graph
    }

    fn move_along(&mut self, path: &[(usize, usize)]) {
        let (mut moved, mut affected) = (BTreeSet::new(), BTreeSet::new());
        for &(from, to) in path {
            let edge = self.edges[from][to].cheapest;
            let index = edge.expect("a path consists of edges").partition;
            let now = &mut self.partitions[index].now;
            now.retain(|broker| *broker != from);
            now.push(to);
            self.counts[from] -= 1;
            self.counts[to] += 1;
            moved.insert(index);
            affected.extend(now.iter().copied().chain([from]));
        }
        moved.into_iter().for_each(|index| self.add_moved(index));
        for broker in affected {
            self.update_edges_from(broker);
        }
    }

    /// Adds all next moves of a partition that has moved.
    fn add_moved(&mut self, index: usize) {
        self.has_moved[index] = true;
        for from in self.partitions[index].now.clone() {
            for to in 0..self.counts.len() {
                if let Some(candidate) = self.candidate(index, from, to) {
                    self.edges[from][to].moved.push(Reverse(candidate));
                }
            }
        }
    }

    fn update_edges_from(&mut self, from: usize) {
        for to in (0..self.counts.len()).filter(|to| *to != from) {
            let mut edge = std::mem::take(&mut self.edges[from][to]);
            let mut unmoved = None;
            while let Some(&index) = self.unmoved[from].get(edge.skipped) {
                unmoved = self.candidate(index, from, to);
                unmoved = unmoved.filter(|_| !self.has_moved[index]);
                if unmoved.is_some() {
                    break;
                }
                edge.skipped += 1;
            }
            while let Some(Reverse(top)) = edge.moved.peek()
                && self.candidate(top.partition, from, to).is_none()
            {
                edge.moved.pop();
            }
            let moved = edge.moved.peek().map(|Reverse(top)| *top);
            edge.cheapest = unmoved.into_iter().chain(moved).min();
            self.edges[from][to] = edge;
        }
    }

    fn candidate(&self, index: usize, from: usize, to: usize) -> Option<PartitionMoveCandidate> {
        let partition = &self.partitions[index];
        let is_valid = partition.now.contains(&from)
            && !partition.now.contains(&to)
            && (self.may_move)(index, partition, from, to);
        is_valid.then(|| PartitionMoveCandidate {
            cost: partition.cost_on(to) - partition.cost_on(from),
            rank: partition.rank,
            partition: index,
        })
    }

    /// Returns the edges of a path that makes the counts more even, or leaves them as even at a lower cost.
    fn improving_path(&self) -> Option<Vec<(usize, usize)>> {
        let levels: BTreeSet<usize> = self.counts.iter().copied().collect();
        // Brokers with the lowest count have nothing to give.
        levels.iter().skip(1).rev().find_map(|&level| {
            let paths = self.paths_from_brokers_with(level);
            let ends = paths.iter().enumerate().filter_map(|(broker, path)| {
                let (count, (cost, edges)) = (self.counts[broker], (*path)?.cost_and_edges);
                let improves = count + 1 < level || (count < level && cost < 0);
                improves.then_some((count, cost, edges, broker))
            });
            let (.., mut to) = ends.min()?;
            let mut path = Vec::new();
            while let Some(from) = paths[to].and_then(|end| end.previous) {
                path.push((from, to));
                to = from;
            }
            Some(path)
        })
    }

    /// The algorithm of Bellman and Ford, from all brokers that have `count`.
    fn paths_from_brokers_with(&self, count: usize) -> Vec<Option<CheapestReplicaMovePathEntry>> {
        let start = CheapestReplicaMovePathEntry {
            cost_and_edges: (0, 0),
            previous: None,
        };
        let mut is_queued: Vec<bool> = self.counts.iter().map(|it| *it == count).collect();
        let mut paths: Vec<_> = is_queued.iter().map(|it| it.then_some(start)).collect();
        let mut queue: VecDeque<usize> = (0..paths.len()).filter(|it| is_queued[*it]).collect();
        while let Some(from) = queue.pop_front() {
            is_queued[from] = false;
            let (cost, edges) = paths[from].expect("it was reached").cost_and_edges;
            for (to, edge) in self.edges[from].iter().enumerate() {
                let Some(cheapest) = &edge.cheapest else {
                    continue;
                };
                let cost_and_edges = (cost + cheapest.cost, edges + 1);
                if paths[to].is_none_or(|known| cost_and_edges < known.cost_and_edges) {
                    assert!(edges + 1 < paths.len(), "no cycle has a negative cost");
                    paths[to] = Some(CheapestReplicaMovePathEntry {
                        cost_and_edges,
                        previous: Some(from),
                    });
                    if !std::mem::replace(&mut is_queued[to], true) {
                        queue.push_back(to);
                    }
                }
            }
        }
        paths
    }
}
