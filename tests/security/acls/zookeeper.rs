//! ACLs in a cluster with ZooKeeper.

use std::thread;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::command_line::chiplog;
use chiplog_tests::java::{self, Tool};

use super::*;

const SETTINGS: &[(&str, &str)] = &[
    (
        "authorizer.class.name",
        "kafka.security.authorizer.AclAuthorizer",
    ),
    ALLOW_EVERYONE,
];

fn cluster_of(kinds: [BrokerKind; 2]) -> Cluster {
    Cluster::start(ClusterOptions {
        brokers: (1..).zip(kinds).collect(),
        settings: SETTINGS,
        ..ClusterOptions::default()
    })
}

/// Runs Kafka's authorizer in the tool, which reads and writes ZooKeeper itself.
fn run_on_zookeeper(cluster: &Cluster, command: &str) -> String {
    let connect = format!("zookeeper.connect={}", cluster.zookeeper.connect());
    let arguments = ["--authorizer-properties", &connect].into_iter();
    let arguments: Vec<_> = arguments.chain(command.split(' ')).collect();
    java::run(Tool::Acls, &arguments).succeeded()
}

fn assert_acls_apply_on_all_brokers(cluster: &Cluster) {
    let kept = delete_one_of_several(&cluster[1]);
    cluster
        .brokers()
        .for_each(|broker| assert_others_are_kept(broker, &kept));
    delete(&cluster[2], &[EVERYTHING]);
    cluster
        .brokers()
        .for_each(|broker| wait_for_acls(broker, &[]));
    for (writer, reader) in [(&cluster[1], &cluster[2]), (&cluster[2], &cluster[1])] {
        let acls = [
            Acl::denying_all(LITERAL, "a:b"),
            Acl::denying_all(PREFIXED, "p"),
        ];
        create(writer, &acls);
        assert!(is_denied(writer, "a:b") && is_denied(writer, "p1"));
        wait_for_acls(reader, &acls);
        assert!(is_denied(reader, "a:b") && is_denied(reader, "p1") && !is_denied(reader, "a"));
        let deleted = delete(reader, &[acls[1].clone(), EVERYTHING]);
        assert_eq!(deleted, [(0, acls[1..].to_vec()), (0, acls[..1].to_vec())]);
        wait_for_acls(writer, &[]);
        assert!(!is_denied(writer, "a:b") && !is_denied(writer, "p1"));
    }
    let contended = (0..12).map(|n| Acl::reading(&n.to_string(), LITERAL, "contended"));
    let contended: Vec<_> = contended.collect();
    thread::scope(|scope| {
        for (broker, acls) in cluster.brokers().zip(contended.chunks(6)) {
            scope.spawn(move || acls.chunks(1).for_each(|acl| create(broker, acl)));
        }
    });
    for broker in cluster.brokers() {
        wait_for_acls(broker, &contended);
    }
    let invalid = try_create(
        &mut cluster[2].connect(),
        &[Acl::reading("a", LITERAL, "a/b")],
    );
    assert_eq!(invalid[0].0, INVALID_REQUEST);
    delete(&cluster[2], &[EVERYTHING]);
}

#[test]
fn brokers_and_kafkas_authorizer_share_the_acls() {
    let mut cluster = cluster_of([BrokerKind::selected(); 2]);
    assert_acls_apply_on_all_brokers(&cluster);
    let literal = Acl::reading("a", LITERAL, "t");
    create(&cluster[1], std::slice::from_ref(&literal));
    cluster[2].stop();
    let deny = "--add --deny-principal User:ANONYMOUS --topic p --resource-pattern-type prefixed";
    run_on_zookeeper(&cluster, deny);
    wait_for_acls(&cluster[1], &[literal, Acl::denying_all(PREFIXED, "p")]);
    let listed = run_on_zookeeper(&cluster, "--list --topic t");
    let entry = "(principal=User:a, host=*, operation=READ, permissionType=ALLOW)";
    assert!(listed.contains(entry), "{listed}");
    cluster[2].start_again();
    assert!(is_denied(&cluster[2], "p1"));
}

#[test]
fn a_change_applies_although_the_last_notification_is_deleted_unread() {
    let cluster = Cluster::start(ClusterOptions {
        brokers: BrokerKind::Chiplog.with_ids([1]),
        settings: SETTINGS,
        ..ClusterOptions::default()
    });
    let notifications = "/kafka-acl-changes/acl_changes_";
    let acls = ["a", "b"].map(|topic| Acl::denying_all(LITERAL, topic));
    for (number, acl) in acls.chunks(1).enumerate() {
        create(&cluster[1], acl);
        // A broker reads all notifications before it applies a filter. It does not miss those that it has read.
        delete(&cluster[1], &[Acl::reading("a", LITERAL, "none")]);
        cluster
            .zookeeper
            .delete(&format!("{notifications}{number:010}"));
    }
    assert!(!cluster[1].output().contains("a notification is gone"));
    cluster.pause(1, || {
        cluster.zookeeper.delete("/kafka-acl/Topic/a");
        cluster.zookeeper.write(notifications, "TOPIC:a");
        cluster
            .zookeeper
            .delete(&format!("{notifications}0000000002"));
    });
    wait_for_acls(&cluster[1], &acls[1..]);
}

mod long {
    use super::*;

    #[test]
    fn kafka_and_chiplog_apply_each_others_acls() {
        assert_acls_apply_on_all_brokers(&cluster_of([BrokerKind::Kafka, BrokerKind::Chiplog]));
        assert_acls_apply_on_all_brokers(&cluster_of([BrokerKind::Chiplog, BrokerKind::Kafka]));
    }

    #[test]
    fn a_new_session_reads_acls_whose_notifications_are_gone() {
        let cluster = Cluster::start(ClusterOptions {
            brokers: BrokerKind::Chiplog.with_ids([1, 2]),
            settings: SETTINGS,
            adapt: &|_, setup| setup.set("zookeeper.session.timeout.ms", "6000"),
            ..ClusterOptions::default()
        });
        create(&cluster[2], &[Acl::denying_all(LITERAL, "opened")]);
        cluster.pause(2, || {
            cluster.zookeeper.wait_until_deleted("/brokers/ids/2");
            cluster.zookeeper.delete("/kafka-acl/Topic/opened");
            cluster.zookeeper.write("/kafka-acl/Topic/damaged", "{");
        });
        let for_everyone = Acl {
            principal: Some("User:*".to_owned()),
            ..Acl::denying_all(LITERAL, "damaged")
        };
        wait_for_acls(&cluster[2], &[for_everyone]);
        assert!(is_denied(&cluster[2], "damaged") && !is_denied(&cluster[2], "opened"));
        cluster[2].wait_for_line(&["cannot be read", "/kafka-acl/Topic/damaged"]);
    }

    #[test]
    fn a_plaintext_broker_reads_no_tokens_and_its_recovery_mentions_the_acls() {
        let mut cluster = Cluster::start(ClusterOptions {
            brokers: BrokerKind::Chiplog.with_ids([1]),
            settings: SETTINGS,
            adapt: &|_, setup| setup.set("delegation.token.secret.key", "left over"),
            ..ClusterOptions::default()
        });
        create(&cluster[1], &[Acl::denying_all(LITERAL, "t")]);
        cluster[1].stop();
        cluster.zookeeper.wait_until_deleted("/brokers/ids/1");
        let znodes = cluster.zookeeper.znodes();
        assert!(!znodes.contains_key("/delegation_token/tokens"));

        let options = cluster[1].options();
        let mut arguments = vec!["recover-zookeeper", "--brokers", "1"];
        arguments.extend(options.iter().map(String::as_str));
        let output = chiplog(&arguments).succeeded();
        assert!(output.contains("ACLs are those of the backup"), "{output}");
    }

    #[test]
    fn ten_thousand_acls_reach_all_brokers() {
        let cluster = cluster_of([BrokerKind::Chiplog; 2]);
        let acls = (0..10_500).map(|n| Acl::reading("a", LITERAL, &format!("t{n:05}")));
        let acls: Vec<_> = acls.collect();
        create(&cluster[1], &acls);
        // The other broker may not have read them yet.
        assert!(delete(&cluster[2], &[EVERYTHING]) == [(0, acls)]);
        wait_for_acls(&cluster[1], &[]);
    }
}
