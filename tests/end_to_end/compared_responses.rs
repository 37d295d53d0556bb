//! Shows: valid and invalid requests of all versions about groups and transactions get the same
//! responses as from a node of Kafka 3.9.1.

use chiplog_tests::java::run_client;
use chiplog_tests::node::{Node, Setup, Target};

fn compare(class: &str) {
    let responses = |target: Target| {
        let setup = Setup::new().of(target);
        let setup = setup.set("group.initial.rebalance.delay.ms", "0");
        let setup = setup.set("auto.create.topics.enable", "false");
        let setup = setup.set("offsets.topic.num.partitions", "3");
        let node = Node::start_with(setup.set("transaction.state.log.num.partitions", "3"));
        node.create_topic("t", 4);
        node.create_topic("u", 4);
        run_client(class, &[&node.bootstrap()]).succeeded()
    };
    let (kafka, chiplog) = (responses(Target::Kafka), responses(Target::Chiplog));
    let pairs = kafka.lines().zip(chiplog.lines());
    let differ = pairs.filter(|(kafka, chiplog)| kafka != chiplog);
    let differ = differ.map(|(kafka, chiplog)| format!("kafka   {kafka}\nchiplog {chiplog}\n"));
    let differ: Vec<String> = differ.collect();
    assert!(
        differ.is_empty(),
        "{} differ:\n{}",
        differ.len(),
        differ.concat()
    );
    assert_eq!(kafka.lines().count(), chiplog.lines().count());
    assert!(
        kafka.lines().count() > 300,
        "the program has sent its requests"
    );
}

#[test]
fn group_responses_match_kafka() {
    compare("GroupResponses");
}

#[test]
fn transaction_responses_match_kafka() {
    compare("TransactionResponses");
}
