//! Groups with members of both protocols, and their conversions.

use protocol::messages::heartbeat::HeartbeatRequest;
use protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
};
use protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use protocol::records::consumer_protocol::{
    ConsumerProtocolSubscription, ConsumerProtocolSubscriptionTopicPartition,
};

use super::super::classic::{decode_assignment, encode_assignment, with_ids};
use super::*;
use crate::group::GroupState;
use crate::group::request::JoinGroupRequestWithClient;
use crate::state_machine::encoded;

impl Client {
    fn subscription(&self) -> Vec<u8> {
        let owned = by_topic(&self.owned).into_iter().map(|(id, partitions)| {
            ConsumerProtocolSubscriptionTopicPartition {
                topic: char::from(id.0[0]).to_string().into(),
                partitions,
            }
        });
        let subscription = ConsumerProtocolSubscription {
            topics: self.names.iter().map(Into::into).collect(),
            owned_partitions: owned.collect(),
            ..Default::default()
        };
        encoded(1, |to, version| subscription.encode(to, version))
    }

    pub(super) fn join(&self, random: u64, metadata: Option<Vec<u8>>) -> Request {
        let metadata = metadata.unwrap_or_else(|| self.subscription()).into();
        let request = JoinGroupRequest {
            group_id: GROUP.into(),
            session_timeout_ms: 45_000,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            member_id: self.id.clone().into(),
            group_instance_id: self.instance.clone().map(Into::into),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "range".into(),
                metadata,
            }],
            reason: None,
        };
        Request::Join(Box::new(JoinGroupRequestWithClient {
            request,
            client_id: "classic".into(),
            client_host: "/127.0.0.1".into(),
            random_id: Uuid(u128::from(random).to_be_bytes()),
            requires_known_id: false,
            may_skip_assignment: false,
        }))
    }

    /// A leader takes all of topic `a` itself.
    pub(super) fn sync(&mut self, joined: &JoinGroupResponse<'_>, topics: &Topics) -> Request {
        (self.id, self.epoch) = (joined.member_id.to_string(), joined.generation_id);
        let all: Vec<_> = (0..6).map(|it| (id_of("a"), it)).collect();
        let own = SyncGroupRequestAssignment {
            member_id: self.id.clone().into(),
            assignment: encode_assignment(&all, &[0, 1], topics).into(),
        };
        Request::Sync(Box::new(SyncGroupRequest {
            group_id: GROUP.into(),
            generation_id: self.epoch,
            member_id: self.id.clone().into(),
            assignments: if joined.leader == self.id {
                vec![own]
            } else {
                Vec::new()
            },
            ..Default::default()
        }))
    }

    pub(super) fn take(&mut self, assignment: &[u8], topics: &Topics) {
        let assigned = decode_assignment(assignment)
            .unwrap_or_default()
            .assigned_partitions;
        self.owned = with_ids(
            assigned.iter().map(|it| (&it.topic, &it.partitions)),
            topics,
        );
    }

    pub(super) fn classic_heartbeat(&self) -> Request {
        Request::Heartbeat(Box::new(HeartbeatRequest {
            group_id: GROUP.into(),
            generation_id: self.epoch,
            member_id: self.id.clone().into(),
            group_instance_id: None,
        }))
    }
}

impl Harness {
    fn rejoin(&mut self, client: &mut Client) {
        let token = self.send(client.join(self.requests, None));
        self.store();
        self.pass(0);
        let Some(Response::Join(joined)) = self.responses.remove(&token) else {
            panic!("it waits");
        };
        assert_eq!(joined.error_code, 0);
        let Response::Sync(synced) = self.call(client.sync(&joined, &self.topics)) else {
            panic!("another response");
        };
        assert_eq!(synced.error_code, 0);
        client.take(&synced.assignment, &self.topics);
    }

    fn must_rejoin(&mut self, client: &Client) -> bool {
        self.call(client.classic_heartbeat()) != Response::Heartbeat(ErrorCode::None)
    }
}

/// A classic member with a committed offset, and a new one that has converted its group. Each has half of `a`.
fn upgraded() -> (Harness, Client, Client) {
    let (mut harness, mut old, mut new) = (
        Harness::new(),
        Client::new("", "a"),
        Client::new("new", "a"),
    );
    harness.rejoin(&mut old);
    assert_eq!(commit(&mut harness, &old.id, old.epoch, 0), ErrorCode::None);
    harness.beat(&mut new);
    assert_eq!(new.owned, []);
    while harness.must_rejoin(&old) {
        harness.rejoin(&mut old);
    }
    harness.beat(&mut new);
    assert_eq!(
        (old.owned.len(), new.owned.len(), harness.group().state()),
        (3, 3, State::Stable)
    );
    (harness, old, new)
}

#[test]
fn a_live_group_is_converted_and_back() {
    let (mut harness, mut old, new) = upgraded();
    harness.beat(&mut Client { epoch: -1, ..new });
    assert!(harness.is_classic() && harness.must_rejoin(&old));
    harness.rejoin(&mut old);
    let group = &harness.groups.groups[GROUP];
    let state = group.classic().unwrap().state();
    assert_eq!((old.owned.len(), state), (6, GroupState::Stable));
    assert!(group.offsets.committed("a", 0).is_some());
}

#[test]
fn a_failed_upgrade_keeps_its_tombstone_before_a_downgrade() {
    let (mut harness, mut old, new) = (
        Harness::new(),
        Client::new("", "a"),
        Client::new("new", "a"),
    );
    harness.rejoin(&mut old);
    harness.send(new.request());
    harness.send(Client { epoch: -1, ..new }.request());
    assert!(harness.finish(Err(ErrorCode::NotEnoughReplicas)));
    harness.pass(1000);
    assert!(harness.finish(Ok(())) && harness.is_classic());
    assert_kafka_loads::<Consumer>(&harness.log);
    harness.reload();
    let classic = harness.groups.groups[GROUP].classic().unwrap();
    assert!(classic.member(&old.id).is_some());
}

#[test]
fn a_cooperative_member_keeps_its_partitions_in_an_interrupted_rebalance() {
    let (mut harness, mut owner, mut new) = (
        Harness::new(),
        Client::new("", "a"),
        Client::new("new", "a"),
    );
    harness.rejoin(&mut owner);
    harness.send(Client::new("", "a").join(101, None));
    harness.send(owner.join(0, None));
    harness.send(Client::new("", "a").join(102, None));
    harness.beat(&mut new);
    assert_eq!((harness.group().len(), new.owned), (4, Vec::new()));
}

#[test]
fn offsets_before_their_group() {
    let (mut harness, ..) = upgraded();
    harness.log = compacted(&harness.log, harness.log.len());
    harness.log.retain(|it| it.value.is_some());
    harness.reload();
    assert_eq!(harness.group().len(), 2);
    assert!(
        harness.groups.groups[GROUP]
            .offsets
            .committed("a", 0)
            .is_some()
    );
}

#[test]
fn large_downgrade() {
    let mut kinds = BTreeSet::new();
    for bytes_max in (300..1200).step_by(20) {
        let (mut harness, _, new) = upgraded();
        harness.topics.batch_bytes_max.set(bytes_max);
        harness.beat(&mut Client { epoch: -1, ..new });
        kinds.insert(harness.is_classic());
    }
    assert_eq!(kinds.len(), 2);
}

#[test]
fn malformed_classic_join() {
    let (mut harness, old, _) = upgraded();
    let Response::Join(joined) = harness.call(old.join(0, Some(old.subscription()[..7].to_vec())))
    else {
        panic!("another response");
    };
    assert_eq!(
        joined.error_code,
        ErrorCode::InconsistentGroupProtocol.code()
    );
}

#[test]
fn static_member_returns_as_classic_with_other_topics() {
    let fixed = |id, names| Client {
        instance: Some("i".into()),
        ..Client::new(id, names)
    };
    let mut harness = Harness::new();
    harness.beat(&mut fixed("new", "a"));
    harness.call(fixed("", "b").join(0, None));
    assert!(harness.is_classic());
    // The member stays, and owns nothing of its former topic.
    let group = harness.groups.groups[GROUP].classic().unwrap();
    let (_, member) = group.members().next().unwrap();
    assert_eq!(
        decode_assignment(&member.assignment)
            .unwrap()
            .assigned_partitions[0]
            .topic,
        "b"
    );
}

#[test]
fn stale_member_after_round_trip() {
    let (mut harness, mut new) = (Harness::new(), Client::new("stale", "a"));
    harness.beat(&mut new);
    harness.reload();
    harness.pass(45_000);
    harness.rejoin(&mut Client::new("", "a"));
    let is_kept = |it: &&CoordinatorRecord| it.value.is_some();
    let log = compacted(&harness.log, harness.log.len());
    assert_eq!(
        log.iter()
            .filter(is_kept)
            .map(|it| it.key[1])
            .collect::<Vec<_>>(),
        [2]
    );
}

#[test]
fn the_time_of_a_classic_member_begins_when_it_is_told_to_join() {
    let (mut harness, mut old, new) = upgraded();
    harness.topics.set("a", 12);
    for _ in 0..3 {
        harness.call_without_replicas(new.request());
        harness.call_without_replicas(old.classic_heartbeat());
        harness.pass(REBALANCE_TIMEOUT_MS.into());
    }
    let id = old.id.clone();
    assert!(harness.must_rejoin(&old));
    harness.pass(i64::from(REBALANCE_TIMEOUT_MS) - 1);
    assert!(harness.group().members.contains_key(&*id));
    harness.rejoin(&mut old);
    harness.topics.set("a", 18);
    assert!(harness.must_rejoin(&old));
    harness.pass(REBALANCE_TIMEOUT_MS.into());
    assert!(!harness.group().members.contains_key(&*id));
}

#[test]
fn a_conversion_counts_compressed_bytes_and_is_one_batch() {
    let (mut harness, mut old, mut new) = (
        Harness::new(),
        Client::new("", "a"),
        Client::new("new", "a"),
    );
    harness.rejoin(&mut old);
    harness.topics.batch_bytes_max.set(300);
    assert_eq!(harness.try_beat(&mut new), Err(ErrorCode::GroupIdNotFound));
    harness.topics.saved_percent.set(90);
    harness.send(new.request());
    let types = harness.appends[0].records.iter().map(|it| it.key[1]);
    assert_eq!(Vec::from_iter(types), [2, 5, 3, 7, 6, 8]);
    harness.beat(&mut new);
    for client in [&mut old, &mut new] {
        client.names.push("c".repeat(200));
    }
    harness.rejoin(&mut old);
    harness.beat(&mut new);
    harness.send(Client { epoch: -1, ..new }.request());
    assert!(harness.finish(Ok(())) && harness.is_classic());
}
