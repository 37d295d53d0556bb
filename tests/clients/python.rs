//! Shows: kafka-python and aiokafka work in groups and with transactions, confluent-kafka's
//! AdminClient and ShareConsumer work, and all three clients read all records at any fetch limit.

use std::process::Command;

use chiplog_tests::node::{Node, Setup};
use chiplog_tests::paths::tests_directory;
use chiplog_tests::share::{self, SharePartition};
use chiplog_tests::uneven;

use crate::program::{Program, fetched};
use crate::scenarios;

pub fn python(script: &str, words: &[String]) -> Command {
    let mut command = Command::new("python3");
    command
        .arg(tests_directory().join("clients/python").join(script))
        .args(words)
        .env("PYTHONPATH", fetched("python/site"))
        // Keeps compiled files out of the source folder.
        .env("PYTHONDONTWRITEBYTECODE", "1");
    command
}

#[test]
fn kafka_python_groups_rebalance_and_resume() {
    scenarios::group(|words| python("kafka_python_group.py", words));
}

#[test]
fn kafka_python_copies_exactly_once() {
    scenarios::transactions(|words| python("kafka_python_transactions.py", words));
}

#[test]
fn aiokafka_groups_rebalance_and_resume() {
    scenarios::group(|words| python("aiokafka_group.py", words));
}

#[test]
fn aiokafka_copies_exactly_once() {
    scenarios::transactions(|words| python("aiokafka_transactions.py", words));
}

#[test]
fn the_admin_client_of_confluent_kafka_works() {
    let node = scenarios::node();
    let words = [node.bootstrap(), node.replication_factor().to_string()];
    Program::run(&mut python("confluent_kafka_admin.py", &words));
}

#[test]
fn python_clients_read_all_records_at_any_fetch_limit() {
    let node = scenarios::node();
    let ends = uneven::create(&node, "uneven", uneven::PARTITIONS);
    let words = uneven::arguments(&node, "uneven", &ends);
    println!(
        "{}",
        Program::run(&mut python("uneven_partitions.py", &words))
    );
}

#[test]
fn share_consumers_of_confluent_kafka_finish_each_record() {
    let node = Node::start_with(share::quick(Setup::new()));
    node.create_topic("jobs", 1);
    let partition = SharePartition::first(&node, "workers", "jobs");
    partition.group_coordinator(&node);
    assert_eq!(partition.reset(&node, 0), 0);
    let words = [node.bootstrap(), "workers".into(), "jobs".into()];
    Program::run(&mut python("confluent_kafka_share.py", &words));
    assert_eq!(partition.lag(&node), 0);
}
