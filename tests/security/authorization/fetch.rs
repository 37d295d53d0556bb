//! Shows: a fetch session does not outlast a right, of a consumer or of a follower, and a denial hides whether
//! a topic exists.

use std::collections::BTreeMap;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::node::{Setup, Target};
use chiplog_tests::raw::{Body, Connection, FETCH, batch, produce_to};

use super::{
    ACL_AUTHORIZER, ALL, AuthorizingNode, CLUSTER_ACTION, DENY, LiteralAcl, READ, THE_CLUSTER,
    TOPIC, TOPIC_AUTHORIZATION_FAILED,
};

const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;

/// The error code of each topic's partitions, and whether they have records.
type TopicResults = BTreeMap<String, (i16, bool)>;

/// A consumer with a session, which reads from offset 0 at every fetch.
struct Session {
    client: Connection,
    id: i32,
    epoch: i32,
}

impl Session {
    fn of(secured: &AuthorizingNode, user: &str) -> Session {
        Session {
            client: secured.log_in(user),
            id: 0,
            epoch: 0,
        }
    }

    /// Adds topics with a number of partitions to the session, and fetches.
    fn fetch(&mut self, topics: &[(&str, i32)]) -> Result<TopicResults, i16> {
        let head = Body::new().i32(-1).i32(0).i32(0).i32(i32::MAX).i8(0);
        let mut body = head.i32(self.id).i32(self.epoch).i32(topics.len() as i32);
        for (topic, partitions) in topics {
            body = body.string(topic).i32(*partitions);
            for partition in 0..*partitions {
                body = body.i32(partition).i64(0).i64(-1).i32(i32::MAX);
            }
        }
        let mut response = self.client.ask(FETCH, 7, &body.i32(0));
        response.i32(); // throttle time
        match response.i16() {
            0 => (self.id, self.epoch) = (response.i32(), self.epoch + 1),
            error => return Err(error),
        }
        let mut results = TopicResults::new();
        for _ in 0..response.i32() {
            let topic = response.string().unwrap();
            for _ in 0..response.i32() {
                response.i32(); // partition
                let error = response.i16();
                for _ in 0..3 {
                    response.i64(); // high watermark, last stable offset, log start
                }
                assert!(response.i32() <= 0, "no aborted transactions");
                let result = (error, !response.bytes().is_empty());
                assert_eq!(*results.entry(topic.clone()).or_insert(result), result);
            }
        }
        Ok(results)
    }
}

fn results(expected: &[(&str, i16)]) -> Result<TopicResults, i16> {
    let result = |(topic, error): &(&str, i16)| (topic.to_string(), (*error, *error == 0));
    Ok(expected.iter().map(result).collect())
}

fn create_with_record(secured: &AuthorizingNode, topic: &str) {
    secured.node.create_topic(topic, 1);
    let produced = produce_to(&mut secured.node.connect(), topic, &batch(&[b"value"]));
    assert_eq!(produced.unwrap().0, 0);
}

#[test]
fn a_revoked_right_stops_a_topic_of_a_session() {
    let secured = AuthorizingNode::start();
    let [_, on_b] = ["a", "b"].map(|topic| {
        create_with_record(&secured, topic);
        LiteralAcl::allowing("alice", READ, (TOPIC, topic)).create(&secured.node)
    });
    let mut session = Session::of(&secured, "alice");
    let both = results(&[("a", 0), ("b", 0)]);
    assert_eq!(session.fetch(&[("a", 1), ("b", 1)]), both);
    assert_ne!(session.id, 0);
    on_b.delete(&secured.node);
    for _ in 0..2 {
        let expected = results(&[("a", 0), ("b", TOPIC_AUTHORIZATION_FAILED)]);
        assert_eq!(session.fetch(&[]), expected);
    }
    on_b.create(&secured.node);
    assert_eq!(session.fetch(&[]), both);
}

#[test]
fn a_session_is_unknown_to_other_principals() {
    // With one shard both connections have the same cache. Kafka draws its ids at random instead.
    let secured = AuthorizingNode::standalone(Target::Chiplog, Setup::new().set("num.shards", "1"));
    create_with_record(&secured, "a");
    LiteralAcl::allowing("alice", READ, (TOPIC, "a")).create(&secured.node);
    let mut alice = Session::of(&secured, "alice");
    assert_eq!(alice.fetch(&[("a", 1)]), results(&[("a", 0)]));
    let mut bob = Session::of(&secured, "bob");
    (bob.id, bob.epoch) = (alice.id, alice.epoch);
    assert_eq!(bob.fetch(&[]), Err(FETCH_SESSION_ID_NOT_FOUND));
    // This would close the session if it were bob's.
    bob.epoch = -1;
    assert_eq!(bob.fetch(&[]), results(&[]));
    alice.client = secured.log_in("alice");
    assert_eq!(alice.fetch(&[]), results(&[("a", 0)]));
}

#[test]
fn a_fetch_of_very_many_partitions_hides_which_topics_exist() {
    let secured = AuthorizingNode::start();
    for topic in ["open", "secret"] {
        create_with_record(&secured, topic);
    }
    for topic in ["open", "gone"] {
        LiteralAcl::allowing("alice", READ, (TOPIC, topic)).create(&secured.node);
    }
    let topics = [("open", 1), ("secret", 2), ("missing", 5000), ("gone", 1)];
    let expected = results(&[
        ("open", 0),
        ("secret", TOPIC_AUTHORIZATION_FAILED),
        ("missing", TOPIC_AUTHORIZATION_FAILED),
        ("gone", UNKNOWN_TOPIC_OR_PARTITION),
    ]);
    assert_eq!(Session::of(&secured, "alice").fetch(&topics), expected);
}

#[test]
fn a_follower_replicates_only_while_it_has_cluster_action() {
    let cluster = Cluster::start(ClusterOptions {
        brokers: BrokerKind::Chiplog.with_ids(1..=2),
        settings: &[
            ("authorizer.class.name", ACL_AUTHORIZER),
            ("allow.everyone.if.no.acl.found", "true"),
            ("replica.lag.time.max.ms", "600000"),
            ("replica.fetch.backoff.ms", "50"),
        ],
        ..ClusterOptions::default()
    });
    cluster.create_topic_on("t", &[1, 2], 2);
    let (leader, follower) = (&cluster[1], &cluster[2]);

    cluster.produce(1, "t", &[b"value"]);
    LiteralAcl::allowing("ANONYMOUS", ALL, THE_CLUSTER).create(leader);
    let denial = LiteralAcl {
        permission: DENY,
        ..LiteralAcl::allowing("ANONYMOUS", CLUSTER_ACTION, THE_CLUSTER)
    };
    denial.create(leader);
    leader.wait_for_line(&["Denied Operation = ClusterAction", "request = Fetch"]);
    follower.wait_for_line(&["WARN", "does not authorize this broker", "t-0"]);
    denial.delete(leader);
    cluster.produce(1, "t", &[b"value"]);
}
