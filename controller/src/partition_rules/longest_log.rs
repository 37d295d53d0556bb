//! Chooses among logs by their ends.

use std::cmp::Reverse;

use protocol::ids::{BrokerId, LeaderEpoch, Offset};

/// Where a replica's log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaLogEnd {
    /// The log end offset.
    pub offset: Offset,
    /// The leader epoch of the last record; `None` if the log is empty, or if the broker does not report it.
    pub epoch: Option<LeaderEpoch>,
}

/// The longest `trusted` log, unless one of the `others` has all its records and more. Those may end with
/// records that were never committed, so a later epoch proves nothing while a trusted log exists.
pub(super) fn choose_log(
    trusted: &[(BrokerId, ReplicaLogEnd)],
    others: &[(BrokerId, ReplicaLogEnd)],
) -> Option<BrokerId> {
    let Some((best, end)) = longest(trusted) else {
        return longest(others).map(|(id, _)| id);
    };
    let mut longer = others.to_vec();
    longer.retain(|(_, other)| {
        let continues =
            end.offset <= Offset::ZERO || (end.epoch.is_some() && other.epoch == end.epoch);
        continues && other.offset > end.offset
    });
    Some(longest(&longer).map_or(best, |(id, _)| id))
}

/// The log with the highest end among those whose last record has the latest epoch, or an unknown one. Of equal
/// logs it is the first, the preferred replica.
fn longest(logs: &[(BrokerId, ReplicaLogEnd)]) -> Option<(BrokerId, ReplicaLogEnd)> {
    let latest = logs.iter().filter_map(|(_, end)| end.epoch).max();
    let logs = logs.iter().copied();
    logs.filter(|(_, end)| end.epoch.is_none() || end.epoch == latest)
        .min_by_key(|(_, end)| Reverse(end.offset))
}
