//! Moves leaders and replicas for as long as a step gains more than it costs.
//!
//! Each round begins with the leaders, which copy nothing. Then replicas move between two brokers at a time, first
//! between those whose levels differ most. A step costs what it adds to the bytes that the plan copies and to the load that gets
//! a new leader, so one that takes an earlier step back has a negative cost.
//!
//! Invariant: each step lowers the sum of the imbalance and the plan's cost, so the search ends.

use super::layout::{BYTES, Layout, Loads, weighted_sum};
use super::{Role, Scope};

/// The cost of moving as much of a load as a broker has. With it, one load alone moves until two brokers differ by half of it.
const COST_OF_LOAD: f64 = 0.08;
/// The least cost of a new leader or replica. Of two equally good layouts the present one stays.
const COST_OF_CHANGE: f64 = 1e-9;
/// Nothing moves between two brokers for the sake of a load in which their levels differ by no more.
const DIFFERENCE_MAX: f64 = 0.05;
/// The best steps are chosen among this many replicas of a broker.
const SAMPLE: usize = 256;
/// Two brokers that differ by more get further samples until one has a useful step: a few large logs may be the cause.
const DIFFERENCE_OF_ONE_SAMPLE_MAX: f64 = 0.15;
/// One such choice may move one in this many replicas of the two brokers.
const MOVED_ONE_IN: usize = 64;
/// The search ends after it has looked at this many replicas and pairs. The next plan continues it.
pub(super) const EVALUATIONS_MAX: usize = 15_000_000;

struct Search<'l, 'a> {
    layout: &'l mut Layout<'a>,
    scope: Scope,
    /// The last partition of each broker's last sample.
    cursors: Vec<usize>,
    evaluations: usize,
}

/// The move of a replica to another broker.
#[derive(Clone, Copy)]
struct Step {
    partition: usize,
    position: usize,
    from: usize,
    to: usize,
    load: Loads,
    /// The gain less the cost, and less still if a broker passes the mean.
    rank: f64,
}

/// Returns the number of evaluations.
pub(super) fn improve(layout: &mut Layout<'_>, scope: Scope) -> usize {
    let partitions = layout.largest_first();
    let mut search = Search {
        cursors: vec![0; layout.disks.len()],
        layout,
        scope,
        evaluations: 0,
    };
    loop {
        while search.move_leaders(&partitions) {}
        if !search.move_replicas() {
            return search.evaluations;
        }
    }
}

impl Search<'_, '_> {
    fn has_time(&self) -> bool {
        self.evaluations < EVALUATIONS_MAX
    }

    /// Returns whether one has moved.
    fn move_leaders(&mut self, partitions: &[usize]) -> bool {
        self.evaluations += partitions.len();
        self.has_time()
            && partitions
                .iter()
                .filter(|it| self.move_leader(**it))
                .count()
                > 0
    }

    fn move_leader(&mut self, partition: usize) -> bool {
        let layout = &mut *self.layout;
        let (replicas, load) = (
            &layout.replicas[partition],
            layout.load_of_leading(partition),
        );
        let (from, cluster) = (replicas[0].broker, layout.cluster);
        let is_open = |broker: usize| cluster.brokers[broker].role == Role::Open;
        if !is_open(from) || (self.scope == Scope::Drain && !layout.has_moved(partition)) {
            return false;
        }
        let cost = |broker| cost_of_leading(layout, partition, broker);
        let followers = replicas.iter().map(|it| it.broker).enumerate().skip(1);
        let profits = followers
            .filter(|(_, to)| is_open(*to))
            .filter(|(_, to)| difference(layout.levels(from), layout.levels(*to)) > DIFFERENCE_MAX)
            .map(|(at, to)| (layout.gain(load, from, to) + cost(from) - cost(to), at, to));
        let best = profits.max_by(|a, b| a.0.total_cmp(&b.0));
        let Some((_, position, to)) = best.filter(|it| it.0 > COST_OF_CHANGE / 2.0) else {
            return false;
        };
        layout.move_leader((partition, position), layout.reason_for(load, from, to));
        true
    }

    /// One round, in which a pair of brokers is left out once it has had no useful step. Returns whether one has moved.
    fn move_replicas(&mut self) -> bool {
        let brokers = Vec::from_iter(self.layout.open_brokers());
        let pairs = brokers.iter().enumerate();
        let pairs = pairs.flat_map(|(at, a)| brokers[..at].iter().map(|b| (*a, *b)));
        let (mut pairs, mut has_moved) = (Vec::from_iter(pairs), false);
        while !pairs.is_empty() && self.has_time() {
            self.evaluations += pairs.len();
            let levels = Vec::from_iter((0..self.cursors.len()).map(|it| self.layout.levels(it)));
            let of_pair = |(a, b): &(usize, usize)| difference(levels[*a], levels[*b]);
            pairs.retain(|it| of_pair(it) > DIFFERENCE_MAX);
            pairs.sort_by_cached_key(|it| of_pair(it).to_bits());
            // One sort serves all pairs that are nearly as far apart as the last, unless a broker has changed since.
            let nearly = pairs.last().map_or(0.0, |it| of_pair(it) * 0.9);
            let (mut changed, mut kept) = (vec![false; levels.len()], Vec::new());
            while let Some((a, b)) = pairs.pop_if(|it| of_pair(it) >= nearly) {
                if changed[a] || changed[b] {
                    kept.push((a, b));
                } else if self.exchange(a, b) {
                    (changed[a], changed[b], has_moved) = (true, true, true);
                    kept.push((a, b));
                }
            }
            pairs.append(&mut kept);
        }
        has_moved
    }

    /// Takes the best step between two brokers, and further ones that are nearly as good.
    fn exchange(&mut self, a: usize, b: usize) -> bool {
        let counts = [a, b].map(|it| self.layout.count_on(it));
        let (mut steps, mut sampled) = (Vec::new(), 0);
        let sampled_max = match difference(self.layout.levels(a), self.layout.levels(b)) {
            ..=DIFFERENCE_OF_ONE_SAMPLE_MAX => SAMPLE,
            _ => counts[0].max(counts[1]),
        };
        while steps.is_empty() && sampled < sampled_max && self.has_time() {
            for (from, to) in [(a, b), (b, a)] {
                let sample = self.layout.partitions_after(from, self.cursors[from]);
                for partition in sample.take(SAMPLE) {
                    steps.extend(self.step(partition, from, to));
                    (self.cursors[from], self.evaluations) = (partition, self.evaluations + 1);
                }
            }
            sampled += SAMPLE;
        }
        steps.sort_by(|a, b| b.rank.total_cmp(&a.rank));
        for best in steps
            .iter()
            .take(1 + (counts[0] + counts[1]) / MOVED_ONE_IN)
        {
            let step = self.step(best.partition, best.from, best.to);
            let Some(it) = step.filter(|it| it.rank >= best.rank * 0.8) else {
                break;
            };
            let why = self.layout.reason_for(it.load, it.from, it.to);
            (self.layout).move_replica((it.partition, it.position), it.to, why);
            self.move_leader(it.partition);
        }
        !steps.is_empty()
    }

    /// `None` unless the step is allowed and gains more than it costs.
    fn step(&self, partition: usize, from: usize, to: usize) -> Option<Step> {
        let layout = &*self.layout;
        let position = layout.position(partition, from)?;
        if layout.position(partition, to).is_some()
            || (self.scope == Scope::Drain && !layout.is_copy(partition, from))
            || !layout.keeps_racks(partition, from, to)
        {
            return None;
        }
        let load = layout.load_of(partition, position);
        let cost = |broker| {
            let copy = COST_OF_LOAD * load[BYTES] + COST_OF_CHANGE;
            f64::from(layout.is_copy(partition, broker)) * copy
                + f64::from(position == 0) * cost_of_leading(layout, partition, broker)
        };
        let profit = layout.gain(load, from, to) + cost(from) - cost(to);
        let main = || layout.main_gain(load, from, to);
        if profit <= COST_OF_CHANGE / 2.0
            || layout.levels(from)[main()] - layout.levels(to)[main()] <= DIFFERENCE_MAX
            || layout.fill_with(partition, to) > layout.fill_limit
        {
            return None;
        }
        // A step that evens out two brokers may leave both far from the mean, and others would have to correct that.
        let needed = layout.surplus_bytes(from).min(-layout.surplus_bytes(to));
        let needed_share = (needed.max(0.0) / load[BYTES]).min(1.0);
        Some(Step {
            partition,
            position,
            from,
            to,
            load,
            rank: profit * needed_share.max(0.01).powi(2),
        })
    }
}

/// A new leader copies nothing, but its clients pause while they look for it.
fn cost_of_leading(layout: &Layout<'_>, partition: usize, broker: usize) -> f64 {
    let present = layout.cluster.partitions[partition].replicas[0].broker;
    let load = weighted_sum(layout.load_of_leading(partition));
    f64::from(broker != present) * (COST_OF_LOAD * load + COST_OF_CHANGE)
}

fn difference(a: Loads, b: Loads) -> f64 {
    (0..4).map(|it| (a[it] - b[it]).abs()).fold(0.0, f64::max)
}
