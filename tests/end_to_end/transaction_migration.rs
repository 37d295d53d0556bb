//! Shows: transactions survive the migration of the data directory between Kafka 3.9.1 and chiplog,
//! in both directions, in KRaft mode and with ZooKeeper. Ended transactions stay committed or
//! aborted. Open transactions block read_committed consumers until the coordinator of the next
//! owner aborts them. Producers continue with their transactional ids.

use chiplog_tests::node::{Node, Target};
use chiplog_tests::state::{SOON, reach};
use chiplog_tests::zookeeper::ZooKeeper;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use crate::librdkafka::consumer;
use crate::transactions::{initialised, producer, seen, setup};

fn begin(producer: &BaseProducer, value: &str) {
    producer.begin_transaction().expect("none is open");
    let record: BaseRecord<'_, [u8], str> = BaseRecord::to("moved");
    producer
        .send(record.partition(0).payload(value))
        .expect("the queue is not full");
    producer.flush(SOON).expect("it is delivered");
}

fn committed(node: &Node) -> Vec<String> {
    let reader = consumer(node, &[("isolation.level", "read_committed")]);
    seen(&reader, "moved", 1).remove(0)
}

/// Runs an owner of the directory: checks for the `expected` records, aborts the open transaction
/// of the previous owner, commits and aborts transactions, and leaves one open.
fn owner(node: &Node, name: &str, expected: &mut Vec<String>) {
    assert_eq!(committed(node), *expected, "{name} finds it");
    // Initialising a producer with the same id aborts the open transaction.
    let keeper = initialised(node, "keeper");
    begin(&keeper, name);
    keeper.commit_transaction(SOON).expect("it is committed");
    expected.push(name.to_owned());
    let waverer = initialised(node, "waverer");
    begin(&waverer, "never seen");
    waverer.abort_transaction(SOON).expect("it is aborted");
    reach("the abandoned transaction is aborted", SOON, || {
        (committed(node) == *expected).then_some(())
    });
    drop(waverer);
    let keeper = initialised(node, "keeper");
    begin(&keeper, "left open");
    let late = producer(node, "late", 60_000);
    late.init_transactions(SOON).expect("it is initialised");
    begin(&late, &format!("behind {name}"));
    late.commit_transaction(SOON).expect("it is committed");
    assert_eq!(committed(node), *expected, "the open transaction hides it");
    expected.push(format!("behind {name}"));
}

fn migrate_transactions(kafka: Target) {
    let setup = setup()
        .set("node.id", "1")
        // The time for which ZooKeeper keeps the registration of a killed broker, which delays its
        // next start.
        .set("zookeeper.session.timeout.ms", "6000");
    let mut node = Node::start_with(setup.of(kafka));
    node.create_topic("moved", 1);
    let mut expected = Vec::new();
    owner(&node, "Kafka", &mut expected);
    for (target, name, cleanly) in [
        (Target::Chiplog, "chiplog", true),
        (kafka, "Kafka again", true),
        (Target::Chiplog, "chiplog after a crash", false),
        (kafka, "Kafka after a crash", false),
    ] {
        match cleanly {
            true => drop(node.stop()),
            false => node.kill(),
        }
        node.start_again_as(target);
        // The last committed record is still after the start of the open transaction.
        let behind = expected.pop().expect("something was committed");
        assert_eq!(committed(&node), expected, "{name} finds it");
        drop(initialised(&node, "keeper"));
        expected.push(behind);
        reach("the open transaction is aborted", SOON, || {
            (committed(&node) == expected).then_some(())
        });
        owner(&node, name, &mut expected);
    }
}

/// Every check migrates ended transactions in `migration`, and prepared ones in `prepared_transactions`.
mod long {
    use super::*;

    #[test]
    fn transactions_survive_migration() {
        migrate_transactions(Target::Kafka);
    }

    #[test]
    fn transactions_survive_migration_with_zookeeper() {
        let zookeeper = ZooKeeper::start();
        migrate_transactions(Target::KafkaWithZooKeeper {
            port: zookeeper.port(),
        });
    }
}
