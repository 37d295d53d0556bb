//! The lag of groups, and kafka_exporter's series.

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::node::Setup;
use chiplog_tests::paths::free_port;
use chiplog_tests::secured_node::login_module;
use chiplog_tests::share::dead_letters::{OPT_IN, TOPIC_NAME, UPGRADE};
use chiplog_tests::share::{ACCEPT, REJECT, RELEASE, SharePartition, ShareSession};

use super::{
    commit, monitored, produce, run, standalone, value, wait_for_more_than, wait_for_values,
};

#[test]
fn a_share_groups_lag_is_its_unfinished_records() {
    let node = standalone(&[("offsets.topic.num.partitions", "1")]);
    node.create_topic("t", 1);
    produce(&node, "t", 10);
    let partition = SharePartition::first(&node, "g", "t");
    partition.group_coordinator(&node);
    assert_eq!(partition.reset(&node, 0), 0);
    let mut member = ShareSession::new(node.connect(), &partition, "a");
    assert_eq!(member.acquire(), [(0, 9, 1)]);
    assert_eq!(
        member.acknowledge(&[(0, 3, &[ACCEPT, RELEASE, ACCEPT, ACCEPT])]),
        [0; 3]
    );
    wait_for_values(
        &node,
        &[
            ("chiplog_share_group_lag group=g topic=t", 7),
            ("chiplog_share_records_in_flight", 9),
            ("kafka_server_sharesessioncache_sharesessionscount", 1),
            (
                "kafka_server_sharegroupmetrics_recordacknowledgements_total ackType=Accept",
                3,
            ),
        ],
    );
}

#[test]
fn dead_letters_are_counted_by_group() {
    let node = standalone(&[("offsets.topic.num.partitions", "1")]);
    node.create_topic("t", 1);
    node.create_topic_with("dlq.open", 1, &[OPT_IN]);
    node.create_topic_with("dlq.small", 1, &[OPT_IN, ("max.message.bytes", "100")]);
    produce(&node, "t", 3);
    run(&node, UPGRADE);
    for group in ["open", "small"] {
        run(
            &node,
            &format!("configs --alter --group {group} --add-config {TOPIC_NAME}=dlq.{group}"),
        );
        let partition = SharePartition::first(&node, group, "t");
        partition.group_coordinator(&node);
        assert_eq!(partition.reset(&node, 0), 0);
        let mut member = ShareSession::new(node.connect(), &partition, group);
        assert_eq!(member.acquire(), [(0, 2, 1)]);
        assert_eq!(member.acknowledge(&[(0, 2, &[REJECT])]), [0; 3]);
    }
    let of = |name: &str| format!("kafka_server_sharegroupmetrics_deadletterqueue{name}");
    wait_for_values(
        &node,
        &[
            (&of("recordcount_count_total group=open"), 3),
            (&of("totalproducerequests_total group=open"), 1),
            (&of("failedproducerequests_total group=open"), 0),
            (&of("failedproducerequests_total group=small"), 3),
            ("chiplog_share_dropped_dead_letters_total", 3),
        ],
    );
}

#[test]
fn lag_is_the_high_watermark_minus_the_commit() {
    let node = standalone(&[
        ("chiplog.metrics.consumer.lag", "partition"),
        ("chiplog.metrics.consumer.lag.interval.ms", "100"),
        ("chiplog.metrics.kafka.exporter.names", "true"),
        ("offsets.topic.num.partitions", "2"),
    ]);
    node.create_topic("t", 3);
    produce(&node, "t", 10);
    // Partition 1 is empty, so its commit is beyond the end. Partition 2 has none.
    commit(&node, "g", "t", &[(0, 4), (1, 9)]);
    let id = node.describe().unwrap().brokers[0];
    let address = format!("kafka_broker_info id={id} address={}", node.bootstrap());
    let page = wait_for_values(
        &node,
        &[
            ("chiplog_consumer_group_lag group=g topic=t", 6),
            ("chiplog_consumer_group_lag_max group=g topic=t", 6),
            (
                "chiplog_consumer_group_partition_lag group=g topic=t partition=0",
                6,
            ),
            (
                "chiplog_consumer_group_partition_lag group=g topic=t partition=1",
                0,
            ),
            ("chiplog_consumer_group_lag_unknown_partitions", 0),
            (
                "kafka_consumergroup_lag consumergroup=g topic=t partition=0",
                6,
            ),
            (
                "kafka_consumergroup_lag consumergroup=g topic=t partition=2",
                -1,
            ),
            ("kafka_consumergroup_lag_sum consumergroup=g topic=t", 6),
            (
                "kafka_consumergroup_current_offset consumergroup=g topic=t partition=1",
                9,
            ),
            (
                "kafka_consumergroup_current_offset consumergroup=g topic=t partition=2",
                -1,
            ),
            (
                "kafka_consumergroup_current_offset_sum consumergroup=g topic=t",
                13,
            ),
            ("kafka_brokers", 1),
            (&address, 1),
            ("kafka_topic_partitions topic=t", 3),
            (
                "kafka_topic_partition_current_offset topic=t partition=0",
                10,
            ),
            ("kafka_topic_partition_oldest_offset topic=t partition=0", 0),
            (
                "kafka_topic_partition_leader topic=t partition=0",
                id.into(),
            ),
            ("kafka_topic_partition_replicas topic=t partition=0", 1),
            (
                "kafka_topic_partition_in_sync_replica topic=t partition=0",
                1,
            ),
            (
                "kafka_topic_partition_leader_is_preferred topic=t partition=0",
                1,
            ),
            (
                "kafka_topic_partition_under_replicated_partition topic=t partition=0",
                0,
            ),
        ],
    );
    assert_eq!(
        page.samples("chiplog_consumer_group_partition_lag").len(),
        2
    );
    wait_for_more_than(&node, "chiplog_group_lag_seconds group=g topic=t", 0.0);
    commit(&node, "g", "t", &[(0, 10)]);
    wait_for_more_than(
        &node,
        "chiplog_group_read_records_per_second group=g topic=t",
        0.0,
    );
    let caught_up =
        ["lag", "catch_up"].map(|it| format!("chiplog_group_{it}_seconds group=g topic=t"));
    wait_for_values(&node, &caught_up.each_ref().map(|it| (it.as_str(), 0)));

    run(&node, "topics --delete --topic t");
    let page = wait_for_values(&node, &[("controller:globaltopiccount", 1)]);
    assert!(page.samples("chiplog_consumer_group_lag").is_empty());
}

#[test]
fn the_setting_decides_which_lag_is_reported() {
    for (detail, expected) in [("topic", Some(3.0)), ("none", None)] {
        let node = standalone(&[
            ("chiplog.metrics.consumer.lag", detail),
            ("offsets.topic.num.partitions", "1"),
        ]);
        node.create_topic("t", 1);
        produce(&node, "t", 5);
        commit(&node, "g", "t", &[(0, 2)]);
        let page = wait_for_values(&node, &[("groups:numgroups", 1)]);
        assert_eq!(
            value(&page, "chiplog_consumer_group_lag group=g topic=t"),
            expected
        );
        for absent in [
            "chiplog_consumer_group_partition_lag",
            "kafka_consumergroup_lag",
        ] {
            assert!(page.samples(absent).is_empty(), "{absent}");
        }
    }
}

/// Brokers log in to each other as a user that may do only what no ACL restricts. Clients are super users.
fn secured(setup: Setup) -> Setup {
    let listeners = format!(
        "PLAINTEXT://127.0.0.1:{{port}},BROKERS://127.0.0.1:{}",
        free_port()
    );
    let users = r#"username="broker" password="secret" user_broker="secret""#;
    let jaas = format!("{} required {users};", login_module("PLAIN"));
    setup
        .set("listeners", &listeners)
        .set("advertised.listeners", &listeners)
        .set(
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,BROKERS:SASL_PLAINTEXT",
        )
        .set("inter.broker.listener.name", "BROKERS")
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("sasl.mechanism.inter.broker.protocol", "PLAIN")
        .set("listener.name.brokers.plain.sasl.jaas.config", &jaas)
        .set(
            "authorizer.class.name",
            "kafka.security.authorizer.AclAuthorizer",
        )
        .set("allow.everyone.if.no.acl.found", "true")
        .set("chiplog.metrics.public", "true")
        .set("super.users", "User:ANONYMOUS")
}

/// Broker 1 coordinates the group, and has no replica of the topics that broker 2 leads.
fn lag_follows_another_leader(kind: BrokerKind) {
    let mut cluster = Cluster::start(ClusterOptions {
        brokers: vec![(1, BrokerKind::Chiplog)],
        settings: &[
            ("offsets.topic.num.partitions", "1"),
            ("offsets.topic.replication.factor", "1"),
        ],
        adapt: &|_, setup| {
            monitored(secured(setup)).set("chiplog.metrics.consumer.lag.interval.ms", "100")
        },
        ..ClusterOptions::default()
    });
    cluster.create_topic_on("local", &[1], 1);
    commit(&cluster[1], "g", "local", &[(0, 0)]);
    cluster
        .run(
            1,
            "acls --add --allow-principal User:alice --operation All --topic closed",
        )
        .succeeded();
    cluster.add(vec![(2, secured(cluster.setup(2, kind)))]);
    cluster.wait_until_settled();
    for topic in ["open", "closed"] {
        cluster.create_topic_on(topic, &[2], 1);
        cluster.produce(2, topic, &[&b"value"[..]; 5]);
        commit(&cluster[1], "g", topic, &[(0, 1)]);
    }
    let unknown = "chiplog_consumer_group_lag_unknown_partitions";
    let lags = |lag| {
        let open = "chiplog_consumer_group_lag group=g topic=open";
        [
            (open, lag),
            ("chiplog_consumer_group_lag group=g topic=closed", lag),
            (unknown, 0),
        ]
    };
    wait_for_values(&cluster[1], &lags(4));
    let denied = cluster[1].wait_for_line(&["this broker may not describe a topic"]);
    assert!(denied.contains("closed"), "{denied}");

    for topic in ["open", "closed"] {
        cluster.produce(2, topic, &[b"one", b"more"]);
    }
    wait_for_values(&cluster[1], &lags(6));
    wait_for_more_than(
        &cluster[1],
        "chiplog_group_written_records_per_second group=g topic=open",
        0.0,
    );

    cluster[2].stop();
    wait_for_values(&cluster[1], &[("controller:offlinepartitionscount", 2)]);
    wait_for_values(&cluster[1], &lags(6));
}

#[test]
fn lag_follows_another_leader_in_a_secured_cluster() {
    lag_follows_another_leader(BrokerKind::Chiplog);
}

mod long {
    use super::*;

    #[test]
    fn lag_follows_a_kafka_broker() {
        lag_follows_another_leader(BrokerKind::Kafka);
    }
}
