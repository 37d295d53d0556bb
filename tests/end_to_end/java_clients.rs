//! Shows: the Java client 3.9.1 works: producer, consumer with assigned partitions, groups with all
//! assignors and other protocol types, transactions, and Admin.

use chiplog_tests::cluster::KraftQuorumOptions;
use chiplog_tests::java::run_client;
use chiplog_tests::node::{Node, Setup};

use crate::transactions;

#[test]
fn java_producer_and_consumer_round_trip_with_each_codec() {
    // Topics are created by the first metadata request.
    let node = Node::start_alone_or_in_cluster(Setup::new());
    run_client("RoundTrip", &[&node.bootstrap()]).succeeded();
}

#[test]
fn java_admin_manages_topics_partitions_and_configs() {
    let node = Node::start_alone_or_in_cluster(Setup::new());
    let brokers = node.replication_factor().to_string();
    let is_kraft = brokers != "1" && KraftQuorumOptions::selected().is_some();
    let mode = if is_kraft { "kraft" } else { "" };
    run_client("Administration", &[&node.bootstrap(), &brokers, mode]).succeeded();
}

#[test]
fn java_transactions_copy_exactly_once_and_fence() {
    let node = Node::start_alone_or_in_cluster(transactions::setup());
    run_client("ExactlyOnce", &[&node.bootstrap()]).succeeded();
}

#[test]
fn java_transactions_stay_in_order_with_five_requests_in_flight() {
    let node = Node::start_alone_or_in_cluster(transactions::setup());
    node.create_topic("pipelined", 12);
    let words = [&node.bootstrap(), "pipelined", "12", "100"];
    run_client("PipelinedTransactions", &words).succeeded();
}

#[test]
fn java_groups_rebalance_and_resume() {
    for assignor in ["RangeAssignor", "CooperativeStickyAssignor"] {
        let mut node = Node::start_alone_or_in_cluster(
            Setup::new().set("group.initial.rebalance.delay.ms", "0"),
        );
        node.create_topic("numbers", 6);
        // The second run must start at the offsets that the first one committed; otherwise it finds
        // unexpected numbers.
        for first in ["0", "900"] {
            let group = [&node.bootstrap(), "numbers", "sharers", assignor];
            run_client("Groups", &[&group[..], &[first, "300"]].concat()).succeeded();
            node.kill();
            node.start_again();
        }
    }
}

#[test]
fn java_has_only_classic_groups_at_the_levels_of_3_9() {
    let node = Node::start_alone_or_in_cluster(
        Setup::new()
            .for_kafka_3()
            .set("group.initial.rebalance.delay.ms", "0"),
    );
    let rejection = "The version of API is not supported.";
    run_client("GroupProtocols", &[&node.bootstrap(), rejection]).succeeded();
}

#[test]
fn java_groups_of_other_protocol_types_elect_a_leader() {
    let node =
        Node::start_alone_or_in_cluster(Setup::new().set("group.initial.rebalance.delay.ms", "0"));
    run_client("LeaderElection", &[&node.bootstrap()]).succeeded();
}
