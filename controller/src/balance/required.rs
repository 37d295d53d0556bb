//! The moves that are made whatever they cost. The largest partitions go first, so that the small ones fill the gaps.

use super::layout::Layout;
use super::{Reason, Role};

pub(super) fn empty_leaving_brokers(layout: &mut Layout<'_>) {
    for partition in layout.largest_first() {
        for position in 0..layout.replicas[partition].len() {
            let from = layout.replicas[partition][position].broker;
            if layout.cluster.brokers[from].role == Role::Leaving
                && let Some(to) = layout.best_broker((partition, position), |_| true)
            {
                layout.move_replica((partition, position), to, Reason::LeavingBroker);
            }
        }
    }
}

/// Moves replicas to racks that have at least two fewer of their partition. Followers go before the leader.
pub(super) fn spread_over_racks(layout: &mut Layout<'_>) {
    let mut racks = layout.cluster.brokers.iter().map(|it| &it.rack);
    if racks.next().is_none_or(|first| racks.all(|it| it == first)) {
        return;
    }
    for partition in layout.largest_first() {
        while let Some((position, to)) = better_rack(layout, partition) {
            layout.move_replica((partition, position), to, Reason::Racks);
        }
    }
}

fn better_rack(layout: &Layout<'_>, partition: usize) -> Option<(usize, usize)> {
    let replicas = layout.replicas[partition].iter().enumerate();
    replicas.rev().find_map(|(position, replica)| {
        let crowd = Some(layout.in_rack_of(partition, replica.broker)).filter(|it| *it > 1)?;
        let is_better = |to| {
            layout.in_rack_of(partition, to) + 1 < crowd
                && layout.fill_with(partition, to) <= layout.fill_limit
        };
        let to = layout.best_broker((partition, position), is_better)?;
        Some((position, to))
    })
}
