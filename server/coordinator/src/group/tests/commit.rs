//! Permissions of commits, the resulting offsets, and large commits.

use protocol::error::ErrorCode;
use protocol::ids::Offset;
use protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};

use super::{Harness, STEPS_MAX};
use crate::group::request::{
    GroupCoordinatorRequest, GroupCoordinatorResponse, OffsetCommitWithSizeLimit,
};
use crate::state_machine::{CoordinatorRequestId, CoordinatorStateMachine};

#[test]
fn only_current_members_or_empty_groups_may_commit() {
    let mut harness = Harness::new();
    assert_eq!(
        harness.commit("", 1, "t"),
        ErrorCode::IllegalGeneration.code()
    );
    assert_eq!(harness.commit("", -1, "t"), 0);
    let id = harness.consumer();
    assert_eq!(harness.commit(&id, 1, "t"), 0);
    assert_eq!(
        harness.commit(&id, 2, "t"),
        ErrorCode::IllegalGeneration.code()
    );
    assert_eq!(
        harness.commit("other", 1, "t"),
        ErrorCode::UnknownMemberId.code()
    );
    assert_eq!(
        harness.commit("", -1, "t"),
        ErrorCode::UnknownMemberId.code()
    );
}

#[test]
fn the_last_offset_for_a_partition_is_used() {
    let mut harness = Harness::new();
    let partition = |committed_offset| OffsetCommitRequestPartition {
        committed_offset,
        commit_timestamp: -1,
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: "g".into(),
        generation_id_or_member_epoch: -1,
        retention_time_ms: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![partition(7), partition(8)],
            ..Default::default()
        }],
        ..Default::default()
    };
    harness.ask(GroupCoordinatorRequest::Commit(Box::new(
        OffsetCommitWithSizeLimit {
            version: 8,
            request,
            batch_bytes_max: None,
        },
    )));
    let group = &harness.groups.groups["g"];
    let held = group.offsets.committed("t", 0).expect("a committed offset");
    assert_eq!(
        held.offset,
        Offset(8),
        "the same as after a replay of the log"
    );
}

#[test]
fn large_commits_take_several_turns() {
    const PARTITIONS: i32 = 1050;
    let turns_of = |harness: &mut Harness, token: CoordinatorRequestId| {
        let mut turns = 1;
        while harness.codes(token).is_none() {
            let before = harness.end;
            harness.pass(1);
            turns += 1;
            assert!(harness.end - before <= STEPS_MAX as i64, "turn {turns}");
        }
        turns
    };
    let mut harness = Harness::new();
    let token = harness.begin_commit("", -1, ("t", PARTITIONS), None);
    assert_eq!(harness.end, STEPS_MAX as i64, "the first turn");
    // Other commits are served meanwhile.
    assert_eq!(harness.commit("", -1, "other"), 0);
    assert_eq!(turns_of(&mut harness, token), 11);
    let all: Vec<_> = (0..PARTITIONS).map(|partition| (partition, 0)).collect();
    assert_eq!(harness.codes(token).as_ref(), Some(&all));
    assert_eq!(harness.end, i64::from(PARTITIONS) + 1);
    assert_eq!(harness.committed().len(), 2);

    // A commit that exceeds the batch size is rejected completely.
    let end = harness.end;
    let token = harness.begin_commit("", -1, ("t", PARTITIONS), Some(10_000));
    assert_eq!(turns_of(&mut harness, token), 11);
    let code = ErrorCode::InvalidCommitOffsetSize.code();
    let rejected: Vec<_> = all
        .iter()
        .map(|(partition, _)| (*partition, code))
        .collect();
    assert_eq!(harness.codes(token), Some(rejected));
    assert_eq!(harness.end, end);
}

#[test]
fn unfinished_large_commits_get_a_response_on_unload() {
    let mut harness = Harness::new();
    let token = harness.begin_commit("", -1, ("t", 250), None);
    let second = harness.begin_commit("", -1, ("u", 150), None);
    let mut out = Vec::new();
    harness.groups.on_unload(&mut out);
    harness.carry_out(out);
    let error = ErrorCode::NotCoordinator.code();
    let expected = |partition| (partition, if partition < 100 { 0 } else { error });
    assert_eq!(harness.codes(token), Some((0..250).map(expected).collect()));
    assert_eq!(
        harness.codes(second),
        Some((0..150).map(|n| (n, error)).collect())
    );
}

#[test]
fn a_large_commit_that_fits_is_one_batch() {
    const PARTITIONS: i32 = 1050;
    let mut harness = Harness::new();
    let token = harness.begin_commit("", -1, ("t", PARTITIONS), Some(100_000));
    assert_eq!(harness.appends, [PARTITIONS as usize]);
    let all: Vec<_> = (0..PARTITIONS).map(|partition| (partition, 0)).collect();
    assert_eq!(harness.codes(token), Some(all));
}

#[test]
fn large_groups_are_deleted_in_several_turns() {
    const PARTITIONS: i32 = 1050;
    let mut harness = Harness::new();
    harness.begin_commit("", -1, ("t", PARTITIONS), Some(100_000));
    harness.appends.clear();
    let token = harness.ask(GroupCoordinatorRequest::Delete("g".into()));
    assert_eq!(
        harness.responses[&token],
        GroupCoordinatorResponse::Delete(ErrorCode::None)
    );
    // One tombstone for each offset; a group without members has no other records.
    assert_eq!(harness.appends.iter().sum::<usize>(), PARTITIONS as usize);
    assert_eq!(harness.appends.len(), 11);
    assert!(harness.appends.iter().all(|records| *records <= STEPS_MAX));
    assert!(harness.groups.groups.is_empty());
}
