//! Shows: with default settings, offset commits and transactions go through a journal, and survive a power loss there.

use std::fs;
use std::path::Path;

use chiplog_tests::fetched::{Isolation, fetch};
use chiplog_tests::journal_load::journal_files;
use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::node::Node;
use chiplog_tests::raw::{Body, Connection, FIND_COORDINATOR, PRODUCE};
use chiplog_tests::state::{SOON, reach};
use chiplog_tests::transactional::TransactionalProducer;

use super::{DISK_BYTES, with_defaults_on};
use crate::pipelining::{OFFSET_COMMIT, commit, fetch as fetch_offset, offset_after};

const TOPIC: &str = "results";
const GROUP: &str = "the-group";
const TRANSACTIONAL_ID: &str = "the-producer";

/// Commits a transaction with one record, and then the offset `round`.
fn run_round(producer: &TransactionalProducer, client: &mut Connection, round: i32) {
    producer.add(client, TOPIC, &[0]);
    let records = producer.batch(round, &[format!("record {round}.").as_bytes()]);
    client.ask(PRODUCE, 3, &producer.produce(TOPIC, &[(0, records)]));
    producer.end(client, true);
    let change = commit(GROUP, TOPIC, round.into());
    reach("the offset is committed", SOON, || {
        let fetch = fetch_offset(GROUP, TOPIC);
        let offset = offset_after(client, (OFFSET_COMMIT, 3, &change), &fetch).unwrap();
        offset.filter(|it| *it == i64::from(round))
    });
}

fn has_in_a_journal(directory: &Path, texts: [&str; 3]) -> bool {
    journal_files(directory).iter().any(|journal| {
        let bytes = fs::read(journal).unwrap();
        let content = String::from_utf8_lossy(&bytes);
        texts.iter().all(|it| content.contains(it))
    })
}

#[test]
fn commits_and_transactions_survive_a_power_loss() {
    let Some(mut disk) = LoopDisk::mount_of("ext4", DISK_BYTES) else {
        return;
    };
    let mut node = Node::start_with(with_defaults_on(&disk).set("num.shards", "1"));
    node.create_topic(TOPIC, 1);
    let producer = TransactionalProducer::initialise(&node, TRANSACTIONAL_ID);
    let (mut client, mut rounds) = (node.connect(), 0);
    client.ask(FIND_COORDINATOR, 0, &Body::new().string(GROUP));
    reach("a journal has the last round", SOON, || {
        (rounds..rounds + 100).for_each(|it| run_round(&producer, &mut client, it));
        rounds += 100;
        let last = format!("record {}.", rounds - 1);
        has_in_a_journal(&disk.log_directory(), [GROUP, TRANSACTIONAL_ID, &last]).then_some(())
    });
    disk.lose_power();
    node.kill();
    disk.mount_again();
    node.start_again();

    let (mut client, find) = (node.connect(), Body::new().string(GROUP));
    let offset = reach("the group is loaded", SOON, || {
        let fetch = fetch_offset(GROUP, TOPIC);
        offset_after(&mut client, (FIND_COORDINATOR, 0, &find), &fetch).unwrap()
    });
    assert_eq!(offset, i64::from(rounds - 1));
    producer.wait_until_complete(&mut client);
    let fetched = fetch(&mut client, TOPIC, 0, Isolation::ReadCommitted, 50 << 20);
    assert_eq!(fetched.returned_records(0).0.len(), rounds as usize);
}
