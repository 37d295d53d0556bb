//! Where the replicas are while a plan is made, and what a step gains.
//!
//! A broker has four loads. Its *level* in each is its load divided by its share, so 1 is the mean. The imbalance of a
//! cluster is the weighted sum of the squares of all levels, and a step gains what it takes from that sum.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use super::disks::{self, FILL_MAX};
use super::{Cluster, Disk, Load, Move, Reason, Replica, Role};

/// Bytes, traffic, replicas and leaders.
pub(super) type Loads = [f64; 4];

pub(super) const BYTES: usize = 0;
/// Counts yield to bytes and traffic.
const WEIGHTS: Loads = [1.0, 1.0, 0.1, 0.2];
const REASONS: [Reason; 4] = [
    Reason::Bytes,
    Reason::Traffic,
    Reason::Replicas,
    Reason::Leaders,
];
/// A lower mean counts as this, so that nothing moves for a few megabytes.
const MEANS_MIN: Loads = [64e6, 2e6, 1.0, 1.0];
/// A broker that is nearer to the mean than this share of it is no reason for the controller to begin.
const DEVIATION_MAX: f64 = 0.1;

pub(super) struct Layout<'a> {
    pub cluster: &'a Cluster,
    /// By partition, with the preferred leader first.
    pub replicas: Vec<Vec<Replica>>,
    /// By broker.
    pub disks: Vec<Vec<Disk>>,
    /// No disk is filled beyond this, except by a replica that has to move.
    pub fill_limit: f64,
    reasons: Vec<Option<Reason>>,
    /// The partitions of each broker that may move. Their bits are reversed, so that a few neighbours are of many topics.
    movable: Vec<BTreeSet<usize>>,
    /// A number for the rack of each broker.
    racks: Vec<usize>,
    /// As multiples of `units`.
    loads: Vec<Loads>,
    /// The mean loads of the open brokers, or [`MEANS_MIN`].
    units: Loads,
    /// The level of each load on a balanced broker.
    means: Loads,
    /// The share of each broker in the bytes, by the size of its disks. Their mean is 1.
    shares: Vec<f64>,
}

impl<'a> Layout<'a> {
    pub fn new(cluster: &'a Cluster) -> Self {
        let brokers = &cluster.brokers;
        let first_in =
            |rack: &Option<String>| brokers.iter().take_while(|it| it.rack != *rack).count();
        let mut layout = Self {
            cluster,
            replicas: Vec::from_iter(cluster.partitions.iter().map(|it| it.replicas.clone())),
            disks: brokers.iter().map(|it| it.disks.clone()).collect(),
            fill_limit: disks::fill_limit(brokers),
            reasons: vec![None; cluster.partitions.len()],
            movable: vec![BTreeSet::new(); brokers.len()],
            racks: brokers.iter().map(|it| first_in(&it.rack)).collect(),
            loads: vec![Loads::default(); brokers.len()],
            units: [1.0; 4],
            means: Loads::default(),
            shares: shares(cluster),
        };
        let mut sums = Loads::default();
        for (partition, replicas) in layout.replicas.iter().enumerate() {
            for (position, replica) in replicas.iter().enumerate() {
                let load = layout.load_of(partition, position);
                if !cluster.partitions[partition].is_fixed {
                    layout.movable[replica.broker].insert(partition.reverse_bits());
                }
                add(&mut layout.loads[replica.broker], load, 1.0);
                if brokers[replica.broker].role != Role::Closed {
                    add(&mut sums, load, 1.0);
                }
            }
        }
        let means = sums.map(|sum| sum / layout.open_brokers().count().max(1) as f64);
        let units: Loads = std::array::from_fn(|it| means[it].max(MEANS_MIN[it]));
        let in_units = |loads: Loads| std::array::from_fn(|it| loads[it] / units[it]);
        (layout.loads.iter_mut()).for_each(|it| *it = in_units(*it));
        (layout.units, layout.means) = (units, in_units(means));
        layout
    }

    pub fn open_brokers(&self) -> impl Iterator<Item = usize> + use<'a> {
        let brokers = self.cluster.brokers.iter().enumerate();
        brokers.filter_map(|(broker, it)| (it.role == Role::Open).then_some(broker))
    }

    /// The partitions that may move, the largest first.
    pub fn largest_first(&self) -> Vec<usize> {
        let all = &self.cluster.partitions;
        let mut movable = Vec::from_iter((0..all.len()).filter(|it| !all[*it].is_fixed));
        movable.sort_by_key(|it| std::cmp::Reverse((all[*it].bytes, all[*it].bytes_in)));
        movable
    }

    /// The partitions of a broker that may move, in a scattered order that begins after `partition`.
    pub fn partitions_after(&self, broker: usize, partition: usize) -> impl Iterator<Item = usize> {
        let (all, key) = (&self.movable[broker], partition.reverse_bits());
        let around = all
            .range((Excluded(key), Unbounded))
            .chain(all.range(..=key));
        around.map(|it| it.reverse_bits())
    }

    /// The number of those partitions.
    pub fn count_on(&self, broker: usize) -> usize {
        self.movable[broker].len()
    }

    /// Where a broker is among the replicas of a partition.
    pub fn position(&self, partition: usize, broker: usize) -> Option<usize> {
        (self.replicas[partition].iter()).position(|it| it.broker == broker)
    }

    pub fn bytes(&self, partition: usize) -> u64 {
        self.cluster.partitions[partition].bytes
    }

    /// Whether a replica on this broker would have to be copied.
    pub fn is_copy(&self, partition: usize, broker: usize) -> bool {
        let before = &self.cluster.partitions[partition].replicas;
        before.iter().all(|it| it.broker != broker)
    }

    pub fn has_moved(&self, partition: usize) -> bool {
        self.reasons[partition].is_some()
    }

    /// The replicas of a partition in the rack of a broker, without those on leaving brokers.
    pub fn in_rack_of(&self, partition: usize, broker: usize) -> usize {
        let stays = |it: &&Replica| self.cluster.brokers[it.broker].role != Role::Leaving;
        let replicas = self.replicas[partition].iter();
        let in_rack = replicas.filter(|it| self.racks[it.broker] == self.racks[broker]);
        in_rack.filter(stays).count()
    }

    /// Whether a partition is spread over the racks as well after a move of a replica as before.
    pub fn keeps_racks(&self, partition: usize, from: usize, to: usize) -> bool {
        self.racks[from] == self.racks[to]
            || self.in_rack_of(partition, from) > self.in_rack_of(partition, to)
    }

    /// Where a broker would have a replica: on its former disk if it returns, and otherwise on the emptiest one.
    fn place_on(&self, partition: usize, broker: usize) -> Replica {
        let mut before = self.cluster.partitions[partition].replicas.iter().copied();
        before.find(|it| it.broker == broker).unwrap_or_else(|| {
            let disk = disks::emptiest(&self.disks[broker], self.bytes(partition));
            Replica { broker, disk }
        })
    }

    /// The fill of that disk with the partition. Without known disks it is 0.
    pub fn fill_with(&self, partition: usize, broker: usize) -> f64 {
        match self.place_on(partition, broker).disk {
            Some(disk) => self.disks[broker][disk].fill_with(self.bytes(partition)),
            None if self.disks[broker].is_empty() => 0.0,
            None => f64::INFINITY,
        }
    }

    /// The best open broker for a replica that has to move, of those that `allows`.
    pub fn best_broker(
        &self,
        (partition, position): (usize, usize),
        allows: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        let (from, load) = (
            self.replicas[partition][position].broker,
            self.load_of(partition, position),
        );
        let free = (self.open_brokers()).filter(|it| self.position(partition, *it).is_none());
        let ranked = free.filter(|it| allows(*it)).filter_map(|to| {
            let fill = self.fill_with(partition, to);
            let rank = (self.in_rack_of(partition, to), fill > self.fill_limit);
            (fill <= FILL_MAX).then(|| (rank, self.gain(load, from, to), to))
        });
        let best = ranked.min_by(|a, b| a.0.cmp(&b.0).then(b.1.total_cmp(&a.1)));
        best.map(|it| it.2)
    }

    /// What a replica adds to the loads of its broker.
    pub fn load_of(&self, partition: usize, position: usize) -> Loads {
        let it = &self.cluster.partitions[partition];
        let mut load = [
            it.bytes as f64 / self.units[0],
            it.bytes_in as f64 / self.units[1],
            1.0 / self.units[2],
            0.0,
        ];
        if position == 0 {
            add(&mut load, self.load_of_leading(partition), 1.0);
        }
        load
    }

    /// What the leader has more than a follower: it sends to the followers and the consumers.
    pub fn load_of_leading(&self, partition: usize) -> Loads {
        let it = &self.cluster.partitions[partition];
        let sent = it.bytes_in as f64 * (it.replicas.len() - 1) as f64 + it.bytes_out as f64;
        [0.0, sent / self.units[1], 0.0, 1.0 / self.units[3]]
    }

    /// How far a broker is above its share.
    pub fn surplus_bytes(&self, broker: usize) -> f64 {
        self.loads[broker][BYTES] - self.means[BYTES] * self.shares[broker]
    }

    pub fn levels(&self, broker: usize) -> Loads {
        std::array::from_fn(|it| self.loads[broker][it] / self.share(broker, it))
    }

    pub fn gain(&self, load: Loads, from: usize, to: usize) -> f64 {
        self.gains(load, from, to).iter().sum()
    }

    /// The position of the load in which a step gains most.
    pub fn main_gain(&self, load: Loads, from: usize, to: usize) -> usize {
        let gains = self.gains(load, from, to);
        let best = (0..4).max_by(|a, b| gains[*a].total_cmp(&gains[*b]));
        best.expect("there are four")
    }

    pub fn reason_for(&self, load: Loads, from: usize, to: usize) -> Reason {
        REASONS[self.main_gain(load, from, to)]
    }

    fn gains(&self, load: Loads, from: usize, to: usize) -> Loads {
        let (giver, taker) = (self.levels(from), self.levels(to));
        std::array::from_fn(|it| {
            let closing = load[it] / self.share(from, it) + load[it] / self.share(to, it);
            WEIGHTS[it] * load[it] * (2.0 * (giver[it] - taker[it]) - closing)
        })
    }

    fn share(&self, broker: usize, load: usize) -> f64 {
        match load {
            BYTES => self.shares[broker],
            _ => 1.0,
        }
    }

    /// Moves a replica to another broker, with its leadership.
    pub fn move_replica(&mut self, (partition, position): (usize, usize), to: usize, why: Reason) {
        let place = self.place_on(partition, to);
        let (from, load) = (
            self.replicas[partition][position].broker,
            self.load_of(partition, position),
        );
        self.shift(load, from, to);
        self.movable[from].remove(&partition.reverse_bits());
        self.movable[to].insert(partition.reverse_bits());
        self.put((partition, position), place, why);
    }

    /// Changes only the place of a replica, and the fill of the disks.
    pub fn put(&mut self, (partition, position): (usize, usize), place: Replica, why: Reason) {
        let bytes = self.bytes(partition);
        let former = std::mem::replace(&mut self.replicas[partition][position], place);
        if let Some(disk) = former.disk {
            let used = &mut self.disks[former.broker][disk].used_bytes;
            *used = used.saturating_sub(bytes);
        }
        if let Some(disk) = place.disk {
            let used = &mut self.disks[place.broker][disk].used_bytes;
            *used = used.saturating_add(bytes);
        }
        self.note(partition, why);
    }

    /// Makes a follower the preferred leader.
    pub fn move_leader(&mut self, (partition, position): (usize, usize), why: Reason) {
        let replicas = &mut self.replicas[partition];
        replicas.swap(0, position);
        let (from, to) = (replicas[position].broker, replicas[0].broker);
        self.shift(self.load_of_leading(partition), from, to);
        self.note(partition, why);
    }

    fn shift(&mut self, load: Loads, from: usize, to: usize) {
        add(&mut self.loads[from], load, -1.0);
        add(&mut self.loads[to], load, 1.0);
    }

    fn note(&mut self, partition: usize, why: Reason) {
        let reason = &mut self.reasons[partition];
        *reason = Some(reason.map_or(why, |it| it.min(why)));
    }

    pub fn moves(&self) -> Vec<Move> {
        let all = self.cluster.partitions.iter().zip(&self.replicas);
        let moves = all.enumerate().filter_map(|(partition, (before, now))| {
            let copies = now.iter().filter(|it| !before.replicas.contains(it));
            let copies = copies.count() as u64;
            let reason = self.reasons[partition]?;
            (copies > 0 || now[0] != before.replicas[0]).then(|| Move {
                partition,
                replicas: now.clone(),
                reason,
                bytes: before.bytes.saturating_mul(copies),
            })
        });
        let mut moves = Vec::from_iter(moves);
        moves.sort_by_key(|it| it.reason);
        moves
    }

    pub fn stranded(&self) -> Vec<usize> {
        let leaves = |it: &Replica| self.cluster.brokers[it.broker].role == Role::Leaving;
        let partitions = 0..self.replicas.len();
        Vec::from_iter(partitions.filter(|it| self.replicas[*it].iter().any(leaves)))
    }

    pub fn loads(&self) -> Vec<Load> {
        let of_broker = |(loads, disks): (&Loads, &Vec<Disk>)| {
            let whole = |it: usize| (loads[it] * self.units[it]).round() as u64;
            Load {
                bytes: whole(0),
                traffic: whole(1),
                replicas: whole(2) as usize,
                leaders: whole(3) as usize,
                disks: disks.clone(),
            }
        };
        self.loads.iter().zip(&self.disks).map(of_broker).collect()
    }

    pub fn all_levels(&self) -> Vec<Loads> {
        self.open_brokers().map(|it| self.levels(it)).collect()
    }

    /// [`super::Plan::improvement`], compared with the result of [`Self::all_levels`].
    pub fn improvement_on(&self, before: &[Loads]) -> f64 {
        let steps = before.iter().zip(self.all_levels()).flat_map(|(was, is)| {
            let deviations = (0..4).map(move |it| [was, &is].map(|of| of[it] - self.means[it]));
            let large = deviations.filter(|[was, _]| was.abs() > DEVIATION_MAX);
            large.map(|[was, is]| was.abs() - is.abs())
        });
        steps.fold(0.0, f64::max)
    }
}

pub(super) fn weighted_sum(load: Loads) -> f64 {
    (0..4).map(|it| WEIGHTS[it] * load[it]).sum()
}

fn add(sum: &mut Loads, load: Loads, times: f64) {
    for (sum, load) in sum.iter_mut().zip(load) {
        *sum += times * load;
    }
}

/// Equal shares, unless the disks of all open brokers are known.
fn shares(cluster: &Cluster) -> Vec<f64> {
    let sizes = cluster.brokers.iter().map(|broker| {
        let size: f64 = broker.disks.iter().map(|it| it.total_bytes as f64).sum();
        (broker.role == Role::Open).then_some(size)
    });
    let open = Vec::from_iter(sizes.clone().flatten());
    let mean = open.iter().sum::<f64>() / open.len() as f64;
    let are_known = !open.contains(&0.0);
    let share = |size: Option<f64>| size.filter(|_| are_known).map_or(1.0, |it| it / mean);
    sizes.map(share).collect()
}
