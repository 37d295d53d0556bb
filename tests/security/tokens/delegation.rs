//! Delegation tokens with Java's client, on a standalone node and in ZooKeeper.

mod revocation;

use std::time::Duration;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::java;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::state::reach;

use super::assert_not_logged;
use crate::sasl::{SaslListener, with_plain_and_scram};

const SECRET: &str = "the key of all tokens";

struct Token {
    id: String,
    hmac: String,
}

/// PLAIN for users whose password is their name, and SCRAM for tokens.
fn with_logins(setup: Setup) -> Setup {
    let users = ["admin", "alice", "bob", "carol"].map(|it| format!("user_{it}=\"{it}\""));
    with_plain_and_scram(setup, &users.join(" "))
}

fn standalone(listener: SaslListener, target: Target) -> Setup {
    with_logins(listener.add_to(Setup::new(), target)).set("delegation.token.secret.key", SECRET)
}

fn run(listener: SaslListener, command: &[&str]) -> String {
    let address = listener.address();
    java::run_client("DelegationTokens", &[&[&*address], command].concat()).succeeded()
}

impl Token {
    fn create(listener: SaslListener) -> Token {
        let output = run(listener, &["create"]);
        let (id, hmac) = output.trim().split_once(' ').unwrap();
        let (id, hmac) = (id.to_owned(), hmac.to_owned());
        Token { id, hmac }
    }

    /// Waits until logins are `accepted` or `rejected`.
    fn wait_until(&self, state: &str, listener: SaslListener) {
        run(listener, &[state, &self.id, &self.hmac]);
    }

    fn expire(&self, listener: SaslListener, period_ms: i64) {
        run(
            listener,
            &["expire", &self.id, &self.hmac, &period_ms.to_string()],
        );
    }
}

#[test]
fn owners_renewers_and_acls_decide_who_may_use_a_token() {
    let listener = SaslListener::new();
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let setup = standalone(listener, Target::selected())
        .set("authorizer.class.name", authorizer)
        .set("super.users", "User:ANONYMOUS;User:admin");
    let _node = Node::start_with(setup);
    run(listener, &["rights"]);
}

#[test]
fn tokens_survive_a_restart_and_are_removed_when_they_have_expired() {
    let listener = SaslListener::new();
    let setup = standalone(listener, Target::Chiplog);
    let mut node = Node::start_with(setup.set("delegation.token.expiry.check.interval.ms", "50"));
    let token = Token::create(listener);
    let described = run(listener, &["describe"]);
    node.kill();
    node.start_again();
    assert_eq!(run(listener, &["describe"]), described);
    token.wait_until("accepted", listener);
    token.expire(listener, 0);
    node.wait_for_line(&["removed expired delegation tokens"]);
    assert_eq!(run(listener, &["describe"]), "");
    assert_not_logged(&node, &[SECRET, &token.hmac]);
}

#[test]
fn without_a_secret_key_there_are_no_tokens() {
    let listener = SaslListener::new();
    let _node = Node::start_with(with_logins(
        listener.add_to(Setup::new(), Target::selected()),
    ));
    let outcome = run(listener, &["try-create"]);
    assert_eq!(outcome.trim(), "DelegationTokenDisabledException");
}

/// Brokers 1 and 2, each with its listener for SASL.
fn start_cluster(kinds: [BrokerKind; 2]) -> (Cluster, [SaslListener; 2]) {
    let listeners = [SaslListener::new(), SaslListener::new()];
    let adapt = |id: i32, setup| with_logins(listeners[id as usize - 1].add_to_member(setup));
    let cluster = Cluster::start(ClusterOptions {
        brokers: (1..).zip(kinds).collect(),
        settings: &[
            ("delegation.token.secret.key", SECRET),
            ("delegation.token.expiry.check.interval.ms", "100"),
        ],
        adapt: &adapt,
        ..ClusterOptions::default()
    });
    (cluster, listeners)
}

#[test]
fn all_brokers_of_a_cluster_follow_a_token() {
    let (mut cluster, [first, second]) = start_cluster([BrokerKind::Chiplog; 2]);
    let token = Token::create(first);
    let path = format!("/delegation_token/tokens/{}", token.id);
    let znode = cluster.zookeeper.znodes()[&path].clone();
    let renewers = r#""renewers":["User%3ACN%3Da%20b%2CO%3D%C3%A4"]"#;
    assert!(
        znode.contains(renewers) && !znode.contains(&token.hmac),
        "{znode}"
    );
    token.wait_until("accepted", first);
    token.wait_until("accepted", second);
    cluster[2].stop();
    cluster[2].start_again();
    token.wait_until("accepted", second);
    token.expire(second, 0);
    cluster[1].wait_for_line(&["removed expired delegation tokens"]);
    assert!(!cluster.zookeeper.znodes().contains_key(&path));
    token.wait_until("rejected", second);
}

mod long {
    use super::*;

    fn wait_until_removed(cluster: &Cluster, token: &Token) {
        let path = format!("/delegation_token/tokens/{}", token.id);
        let is_gone = || (!cluster.zookeeper.znodes().contains_key(&path)).then_some(());
        reach("the token is removed", Duration::from_secs(120), is_gone);
    }

    #[test]
    fn kafka_and_chiplog_share_tokens_in_zookeeper() {
        let (mut cluster, [kafka, chiplog]) =
            start_cluster([BrokerKind::Kafka, BrokerKind::Chiplog]);
        // A client chooses a broker at random, so both kinds write and follow.
        for period_ms in [-1, 0, -1, 0, -1, 0] {
            let token = Token::create(chiplog);
            token.wait_until("accepted", kafka);
            token.wait_until("accepted", chiplog);
            token.expire(kafka, period_ms);
            wait_until_removed(&cluster, &token);
            token.wait_until("rejected", kafka);
            token.wait_until("rejected", chiplog);
        }

        cluster[2].stop();
        cluster.wait_until_gone(2);
        let by_kafka = Token::create(kafka);
        let described = run(kafka, &["describe"]);
        cluster[2].start_again();
        cluster[1].stop();
        cluster.wait_until_gone(1);
        assert_eq!(run(chiplog, &["describe"]), described);
        by_kafka.expire(chiplog, -1);
        let by_chiplog = Token::create(chiplog);
        let described = run(chiplog, &["describe"]);
        cluster[1].start_again();
        cluster[2].stop();
        cluster.wait_until_gone(2);
        by_chiplog.wait_until("accepted", kafka);
        assert_eq!(run(kafka, &["describe"]), described);
    }
}
