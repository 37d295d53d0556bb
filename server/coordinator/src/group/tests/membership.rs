//! Admission and removal of members, protocols and subscriptions.

use protocol::error::ErrorCode;
use protocol::messages::join_group::JoinGroupRequest;
use protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};

use super::{Harness, of_consumer};
use crate::group::request::{GroupCoordinatorRequest, GroupCoordinatorResponse};
use crate::state_machine::CoordinatorStateMachine;

#[test]
fn new_members_must_rejoin_with_their_id_since_version_4() {
    let mut harness = Harness::new();
    let first = harness.join(of_consumer(&[("range", "t")]), 4);
    assert_eq!(harness.rejection(first), ErrorCode::MemberIdRequired);
    let id = harness.joined(first).expect("completed").member_id.clone();
    assert!(id.starts_with("client-"), "{id}");
    let again = harness.join(
        JoinGroupRequest {
            member_id: id.clone(),
            ..of_consumer(&[("range", "t")])
        },
        4,
    );
    harness.pass(2999);
    assert_eq!(
        harness.joined(again),
        None,
        "the first rebalance is delayed"
    );
    harness.pass(1);
    let response = harness.joined(again).expect("an admitted member");
    assert_eq!((response.generation_id, &response.leader), (1, &id));
    // An id without a second JoinGroup expires.
    let other = harness.join(of_consumer(&[("range", "t")]), 4);
    let other_id = harness.joined(other).expect("completed").member_id.clone();
    harness.pass(60_000);
    let late = JoinGroupRequest {
        member_id: other_id,
        ..of_consumer(&[("range", "t")])
    };
    let late = harness.join(late, 4);
    assert_eq!(harness.rejection(late), ErrorCode::UnknownMemberId);
}

#[test]
fn members_vote_for_a_common_protocol() {
    let mut harness = Harness::new();
    let preferences: [&[(&str, &str)]; 3] = [
        &[("a", "t"), ("b", "t"), ("c", "t")],
        &[("c", "t"), ("b", "t")],
        &[("b", "t"), ("c", "t")],
    ];
    let tokens = preferences.map(|protocols| harness.join(of_consumer(protocols), 3));
    let stranger = harness.join(of_consumer(&[("a", "t")]), 3);
    assert_eq!(
        harness.rejection(stranger),
        ErrorCode::InconsistentGroupProtocol
    );
    let connect = JoinGroupRequest {
        protocol_type: "connect".into(),
        ..of_consumer(&[("b", "t")])
    };
    let connect = harness.join(connect, 3);
    assert_eq!(
        harness.rejection(connect),
        ErrorCode::InconsistentGroupProtocol
    );
    harness.pass(10_000);
    for token in tokens {
        let response = harness.joined(token).expect("an admitted member");
        assert_eq!(response.protocol_name.as_deref(), Some("b"));
    }
}

#[test]
fn session_timeouts_have_limits() {
    let mut harness = Harness::new();
    for session_timeout_ms in [5999, 60_001] {
        let request = JoinGroupRequest {
            session_timeout_ms,
            ..of_consumer(&[("range", "t")])
        };
        let token = harness.join(request, 3);
        assert_eq!(harness.rejection(token), ErrorCode::InvalidSessionTimeout);
    }
}

#[test]
fn subscriptions_with_missing_fields_are_parsed() {
    let mut harness = Harness::new();
    let mut request = of_consumer(&[("range", "t")]);
    // Version 3 without the fields added after version 0, as some clients send it.
    let metadata = &mut request.protocols[0].metadata;
    let mut bytes = metadata.to_vec();
    bytes.truncate(bytes.len() - 4);
    bytes[1] = 3;
    *metadata = bytes.into();
    let token = harness.join(request, 3);
    harness.pass(3000);
    assert_eq!(harness.rejection(token), ErrorCode::None);
    let mut delete = |topic: &'static str| {
        let token = harness.ask(GroupCoordinatorRequest::DeleteOffsets(Box::new(
            OffsetDeleteRequest {
                group_id: "g".into(),
                topics: vec![OffsetDeleteRequestTopic {
                    name: topic.into(),
                    partitions: vec![OffsetDeleteRequestPartition { partition_index: 0 }],
                }],
            },
        )));
        match &harness.responses[&token] {
            GroupCoordinatorResponse::DeleteOffsets(response_topics) => {
                response_topics.topics[0].partitions[0].error_code
            }
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(delete("t"), ErrorCode::GroupSubscribedToTopic.code());
    assert_eq!(delete("former"), ErrorCode::None.code());
}

#[test]
fn removed_members_have_no_deadlines() {
    let mut harness = Harness::new();
    let deadlines = |harness: &Harness| harness.groups.alarms.len();
    let leave = |harness: &mut Harness, id: &str| {
        harness.ask(GroupCoordinatorRequest::Leave(Box::new(
            LeaveGroupRequest {
                group_id: "g".into(),
                members: vec![MemberIdentity {
                    member_id: id.to_owned().into(),
                    ..Default::default()
                }],
                ..Default::default()
            },
        )))
    };
    let stays = harness.consumer();
    let before = deadlines(&harness);
    for version in [3, 4] {
        for _ in 0..5 {
            let token = harness.join(of_consumer(&[("range", "t")]), version);
            if version >= 4 {
                let id = harness
                    .joined(token)
                    .expect("completed")
                    .member_id
                    .to_string();
                leave(&mut harness, &id);
            }
        }
        let ids = harness.groups.groups["g"].classic().unwrap().member_ids();
        for id in ids.iter().filter(|id| ***id != stays) {
            leave(&mut harness, id);
        }
        // The group waits for the remaining member, with one deadline.
        assert_eq!(deadlines(&harness), before + 1, "version {version}");
    }
}

#[test]
fn a_static_member_without_a_recorded_id_expires() {
    let mut harness = Harness::new();
    let request = || JoinGroupRequest {
        group_instance_id: Some("static".into()),
        ..of_consumer(&[("range", "t")])
    };
    harness.consumer_of(request());
    harness.held = Some(Vec::new());
    let back = harness.join(request(), 5);
    harness.pass(61_000); // Its session expires while it waits.
    let held = harness.held.take().expect("held appends");
    let mut out = Vec::new();
    let error = Err(ErrorCode::KafkaStorageError);
    harness
        .groups
        .on_appended(harness.now, held[0], error, &mut out);
    harness.carry_out(out);
    assert_eq!(harness.rejection(back), ErrorCode::NotCoordinator);
    harness.pass(200_000);
    let group = harness.groups.groups.get("g");
    assert!(group.is_none_or(|group| group.classic().unwrap().len() == 0));
}
