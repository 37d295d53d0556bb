//! Shows: kafka-python and aiokafka work in groups and with transactions, confluent-kafka's
//! AdminClient works, and all three clients read all records at any fetch limit.

use std::process::Command;

use chiplog_tests::paths::tests_directory;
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
    let ends = uneven::create(&node, "uneven", uneven::partitions());
    let words = uneven::arguments(&node, "uneven", &ends);
    println!(
        "{}",
        Program::run(&mut python("uneven_partitions.py", &words))
    );
}
