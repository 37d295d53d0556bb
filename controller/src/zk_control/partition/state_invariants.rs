//! The invariants of every state of a partition that this controller writes.
//!
//! A failed assertion ends the process, so it covers only the decision. Kafka or an operator may have left any
//! state in ZooKeeper, and the next one may inherit its faults.

use protocol::ids::BrokerId;

use crate::zookeeper::PartitionState;

/// Panics if `next` loses the ISR or has its leader outside, or if it elects a broker that is not one of `replicas`.
pub(super) fn assert_valid(
    before: Option<&PartitionState>,
    next: &PartitionState,
    replicas: &[BrokerId],
) {
    assert!(
        has_valid_isr(next) || before.is_some_and(|before| !has_valid_isr(before)),
        "the ISR is empty or lacks the leader: {next:?} after {before:?}"
    );
    if let Some(elected) = next.leader
        && before.is_none_or(|before| before.leader != next.leader)
    {
        assert!(
            replicas.contains(&elected) && next.isr.contains(&elected),
            "the elected leader is not an in-sync replica of {replicas:?}: {next:?} after {before:?}"
        );
    }
}

fn has_valid_isr(state: &PartitionState) -> bool {
    !state.isr.is_empty() && state.leader.is_none_or(|id| state.isr.contains(&id))
}

#[cfg(test)]
mod tests {
    use protocol::ids::LeaderEpoch;

    use super::*;
    use crate::image::LeaderRecoveryState;
    use crate::zookeeper::ControllerEpoch;

    fn state(leader: i32, isr: &[i32]) -> PartitionState {
        PartitionState {
            leader: (leader >= 0).then_some(BrokerId(leader)),
            leader_epoch: LeaderEpoch(0),
            isr: isr.iter().copied().map(BrokerId).collect(),
            recovery: LeaderRecoveryState::Recovered,
            controller_epoch: ControllerEpoch(1),
            eligible: Vec::new(),
            unclean: Vec::new(),
            incomplete: Vec::new(),
        }
    }

    #[test]
    fn faults_may_be_inherited_but_not_introduced() {
        let cases = [
            (state(1, &[1, 2]), state(2, &[2]), true),
            (state(1, &[1, 2]), state(-1, &[1]), true),
            (state(1, &[1, 2]), state(-1, &[]), false),
            (state(1, &[1, 2]), state(1, &[2]), false),
            (state(1, &[1, 9]), state(9, &[9]), false),
            (state(9, &[9, 2]), state(9, &[9]), true),
            (state(1, &[]), state(-1, &[]), true),
            (state(1, &[2]), state(1, &[2]), true),
            (state(1, &[]), state(2, &[]), false),
        ];
        for (before, next, is_valid) in cases {
            let check = || assert_valid(Some(&before), &next, &[BrokerId(1), BrokerId(2)]);
            let checked = std::panic::catch_unwind(check);
            assert_eq!(checked.is_ok(), is_valid, "{next:?} after {before:?}");
        }
    }
}
