//! The causes of rebalances.

use protocol::messages::join_group::JoinGroupRequest;
use protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};

use super::{Harness, of_consumer};
use crate::group::logged_events::{RebalanceCauseKind, RebalanceEvent};
use crate::group::request::GroupCoordinatorRequest;

/// A stable group of one member, whose id is returned.
fn stable() -> (Harness, String) {
    let mut harness = Harness::new();
    let id = harness.consumer_of(JoinGroupRequest {
        reason: Some("first".into()),
        ..of_consumer(&[("range", "t")])
    });
    let joined =
        RebalanceEvent::Rebalance(RebalanceCauseKind::Joined.explained_by(&id, Some("first")));
    let reports = std::mem::take(&mut harness.reports);
    assert_eq!(reports, [joined, RebalanceEvent::Stable { members: 1 }]);
    (harness, id)
}

#[test]
fn members_that_leave_or_expire_are_reported() {
    let (mut harness, id) = stable();
    harness.ask(GroupCoordinatorRequest::Leave(Box::new(
        LeaveGroupRequest {
            group_id: "g".into(),
            members: vec![MemberIdentity {
                member_id: id.clone().into(),
                reason: Some("closed".into()),
                ..Default::default()
            }],
            ..Default::default()
        },
    )));
    let left =
        RebalanceEvent::Rebalance(RebalanceCauseKind::Left.explained_by(&id, Some("closed")));
    assert_eq!(harness.reports, [left, RebalanceEvent::Empty]);

    let (mut harness, id) = stable();
    harness.pass(60_000);
    let expired = RebalanceEvent::Rebalance(RebalanceCauseKind::SessionExpired.by(&id));
    assert_eq!(harness.reports, [expired, RebalanceEvent::Empty]);
}

#[test]
fn members_that_join_again_or_are_late_are_reported() {
    for (topic, kind) in [
        ("t", RebalanceCauseKind::LeaderRejoined),
        ("u", RebalanceCauseKind::MetadataChanged),
    ] {
        let (mut harness, id) = stable();
        let again = JoinGroupRequest {
            member_id: id.clone().into(),
            ..of_consumer(&[("range", topic)])
        };
        harness.join(again, 3);
        harness.pass(20_000);
        let causes =
            [kind, RebalanceCauseKind::SyncMissed].map(|it| RebalanceEvent::Rebalance(it.by(&id)));
        assert_eq!(harness.reports[..2], causes);
    }
    let (mut harness, id) = stable();
    harness.join(of_consumer(&[("range", "t")]), 3);
    harness.pass(20_000);
    assert_eq!(
        harness.reports[1..],
        [RebalanceEvent::Removed(
            RebalanceCauseKind::JoinMissed.by(&id)
        )]
    );
}
