//! Shows: with default settings a power loss costs no record with acks=all, also without a journal, and acks=1 waits for no sync.

use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{PRODUCE, batch, produce, produce_to, try_end_offset};
use chiplog_tests::state::{SOON, reach};

const RECORDS: i64 = 50;

/// The end of a log whose records were all acknowledged before a power loss; `None` if the test is skipped.
fn end_after_power_loss(setup: Setup, acks: i16) -> Option<i64> {
    let mut disk = LoopDisk::mount()?;
    let directory = disk.log_directory();
    let setup = setup.of(Target::Chiplog).set("chiplog.journal", "off");
    let mut node = Node::start_with(setup.set("log.dirs", directory.to_str().unwrap()));
    node.create_topic("t", 1);
    disk.sync();
    let mut client = node.connect();
    for _ in 0..RECORDS {
        client.ask(PRODUCE, 7, &produce("t", acks, &batch(&[b"value"])));
    }
    assert_eq!(try_end_offset(&mut client, "t", 0), Ok(RECORDS));
    disk.lose_power();
    node.kill();
    disk.mount_again();
    node.start_again();
    let end = || try_end_offset(&mut node.connect(), "t", 0).ok();
    Some(reach("the log is served", SOON, end))
}

#[test]
fn only_acks_all_is_synced_and_the_setting_turns_that_off() {
    let off = Setup::new().set("chiplog.durable.acks", "false");
    assert!(end_after_power_loss(Setup::new(), -1).is_none_or(|end| end == RECORDS));
    assert!(end_after_power_loss(Setup::new(), 1).is_none_or(|end| end < RECORDS));
    assert!(end_after_power_loss(off, -1).is_none_or(|end| end < RECORDS));
}

#[test]
fn a_segment_that_is_synced_for_acks_all_ends_with_its_last_batch() {
    let node = Node::start_with(Setup::new().of(Target::Chiplog));
    node.create_topic("t", 1);
    let (mut client, records) = (node.connect(), batch(&[b"value"]));
    for offset in 0..RECORDS {
        assert_eq!(produce_to(&mut client, "t", &records).unwrap(), (0, offset));
    }
    let segment = node.log_directory().join("t-0/00000000000000000000.log");
    let bytes = segment.metadata().unwrap().len();
    assert_eq!(bytes, RECORDS as u64 * records.len() as u64);
}
