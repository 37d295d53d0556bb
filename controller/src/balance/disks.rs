//! How full a disk may be, and the moves that keep it so: between the disks of a broker, and to other brokers.

use super::layout::Layout;
use super::{Broker, Disk, Reason, Replica, Role};

/// A disk that is fuller gives replicas away.
pub const FULL: f64 = 0.8;
/// It does so down to this fill, up to which other disks take them. The gap keeps replicas from returning.
const FILL_LIMIT: f64 = 0.75;
/// In a cluster that is fuller than that as a whole, the limit is this much above its mean fill.
const ABOVE_MEAN: f64 = 0.02;
/// No replica goes to a disk that it would fill beyond this.
pub const FILL_MAX: f64 = 0.95;
/// Logs move between two disks of a broker while their fills differ by more.
const DIFFERENCE_MAX: f64 = 0.05;
/// The most moves between the disks of one broker in a plan.
const MOVES_MAX: usize = 100;

/// A log on one of the disks of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Log {
    /// A position in the list of disks.
    pub disk: usize,
    /// The size of its local segments.
    pub bytes: u64,
}

/// The moves that fill the disks of one broker evenly, each as a position in `logs` and one in `disks`.
pub fn moves_between(mut disks: Vec<Disk>, mut logs: Vec<Log>) -> Vec<(usize, usize)> {
    let moves = std::iter::from_fn(|| {
        let (log, to) = next_move(&disks, &logs)?;
        // Without its bytes it does not move again.
        let (from, bytes) = (logs[log].disk, std::mem::take(&mut logs[log].bytes));
        disks[from].used_bytes = disks[from].used_bytes.saturating_sub(bytes);
        disks[to].used_bytes += bytes;
        Some((log, to))
    });
    moves.take(MOVES_MAX).collect()
}

/// From the fullest disk, the largest log that leaves it no emptier than the other one. A cordoned disk keeps its logs,
/// unless it is too full.
fn next_move(disks: &[Disk], logs: &[Log]) -> Option<(usize, usize)> {
    let to = emptiest(disks, 0)?;
    let helps = |log: &Log| {
        let from = disks[log.disk];
        let after = from.fill() - log.bytes as f64 / from.total_bytes as f64;
        log.bytes > 0
            && (!from.is_cordoned || from.fill() > FULL)
            && from.fill() > disks[to].fill() + DIFFERENCE_MAX
            && after.min(FILL_MAX) >= disks[to].fill_with(log.bytes)
    };
    let helping = logs.iter().enumerate().filter(|(_, log)| helps(log));
    let fill = |log: &Log| disks[log.disk].fill();
    let best =
        helping.max_by(|(_, a), (_, b)| fill(a).total_cmp(&fill(b)).then(a.bytes.cmp(&b.bytes)))?;
    Some((best.0, to))
}

/// The disk that takes replicas, and is the emptiest with a further log of this size.
pub(super) fn emptiest(disks: &[Disk], bytes: u64) -> Option<usize> {
    let open = (0..disks.len()).filter(|it| !disks[*it].is_cordoned);
    open.min_by(|a, b| (disks[*a].fill_with(bytes)).total_cmp(&disks[*b].fill_with(bytes)))
}

pub(super) fn fill_limit(brokers: &[Broker]) -> f64 {
    let open = brokers.iter().filter(|it| it.role == Role::Open);
    let disks = open.flat_map(|it| &it.disks).filter(|it| !it.is_cordoned);
    let (used, total) = disks.fold((0.0, 1.0), |(used, total), it| {
        (used + it.used_bytes as f64, total + it.total_bytes as f64)
    });
    (used / total + ABOVE_MEAN).clamp(FILL_LIMIT, FILL_MAX)
}

pub(super) fn even_out(layout: &mut Layout<'_>) {
    for broker in layout.open_brokers() {
        let (replicas, logs): (Vec<_>, Vec<_>) = replicas_on(layout, broker).into_iter().unzip();
        for (log, to) in moves_between(layout.disks[broker].clone(), logs.clone()) {
            let why = match layout.disks[broker][logs[log].disk].fill() > FULL {
                true => Reason::FullDisk,
                false => Reason::Disks,
            };
            let disk = Some(to);
            layout.put(replicas[log], Replica { broker, disk }, why);
        }
    }
}

/// Has each disk that is too full give replicas to other brokers. First go the largest that are not more than it has
/// to give, and then the smallest.
pub(super) fn relieve(layout: &mut Layout<'_>) {
    let limit = layout.fill_limit;
    for broker in 0..layout.disks.len() {
        for disk in 0..layout.disks[broker].len() {
            if layout.disks[broker][disk].fill() <= FULL.max(limit + ABOVE_MEAN) {
                continue;
            }
            let mut replicas = replicas_on(layout, broker);
            replicas.retain(|(_, log)| log.disk == disk && log.bytes > 0);
            replicas.sort_by_key(|(_, log)| log.bytes);
            let largest_first = replicas.iter().rev().map(|it| (it, it.1.bytes));
            let smallest_first = replicas.iter().map(|it| (it, 1));
            for ((replica, _), surplus_min) in largest_first.chain(smallest_first) {
                let (now, (partition, position)) = (layout.disks[broker][disk], *replica);
                let surplus = (now.fill() - limit) * now.total_bytes as f64;
                let fits = |to| {
                    layout.keeps_racks(partition, broker, to)
                        && layout.fill_with(partition, to) <= limit
                };
                if surplus >= surplus_min as f64
                    && layout.replicas[partition][position].broker == broker
                    && let Some(to) = layout.best_broker(*replica, fits)
                {
                    layout.move_replica(*replica, to, Reason::FullDisk);
                }
            }
        }
    }
}

/// The replicas of a broker whose disk is known, each as its partition and its position there.
fn replicas_on(layout: &Layout<'_>, broker: usize) -> Vec<((usize, usize), Log)> {
    let replicas = layout.partitions_after(broker, 0).filter_map(|it| {
        let position = layout.position(it, broker)?;
        let (disk, bytes) = (layout.replicas[it][position].disk?, layout.bytes(it));
        Some(((it, position), Log { disk, bytes }))
    });
    replicas.collect()
}
