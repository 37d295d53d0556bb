//! Shows: after a burst, a stop or a crash leaves no more space used than the segments have, on each file system.
//! Blocks are reserved only on those that give them back.

use std::fs;

use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{Body, Connection, batch, produce_to};
use chiplog_tests::state::{SOON, reach};

const DESCRIBE_LOG_DIRS: i16 = 35;
const MIB: u64 = 1 << 20;
/// The node takes its reserve of free space soon after each start.
const RESERVE_BYTES: u64 = 64 * MIB;
/// Indexes, the metadata log, and what the file system needs for them.
const OTHER_BYTES_MAX: u64 = 16 * MIB;

#[test]
fn ext4_gives_reserved_blocks_back() {
    assert_no_space_is_lost("ext4", Reserves::Yes);
}

#[test]
fn nothing_is_reserved_on_btrfs() {
    assert_no_space_is_lost("btrfs", Reserves::No);
}

#[derive(PartialEq)]
enum Reserves {
    Yes,
    No,
}

fn assert_no_space_is_lost(file_system: &str, reserves: Reserves) {
    let Some(disk) = LoopDisk::mount_of(file_system, 8192 * MIB) else {
        return;
    };
    let available_when_empty = disk.available_bytes();
    let wait_for_reserve = |written: u64| {
        reach("the node has its reserve", SOON, || {
            (disk.available_bytes() + written + RESERVE_BYTES <= available_when_empty).then_some(())
        });
    };
    let directory = disk.log_directory().display().to_string();
    let setup = Setup::new()
        .of(Target::Chiplog)
        // Only a fast log reserves blocks.
        .set("chiplog.durable.acks", "false")
        // A journal would take space too.
        .set("chiplog.journal", "off")
        .set("log.dirs", &directory);
    let mut node = Node::start_with(setup);
    wait_for_reserve(0);
    let available_at_first = disk.available_bytes();
    let mut written = 0;
    let lost = |written: u64| (available_at_first - disk.available_bytes()).saturating_sub(written);
    let ends: [fn(&mut Node); 2] = [|node| _ = node.stop(), Node::kill];
    for (topic, end) in ["stopped", "killed"].into_iter().zip(ends) {
        node.create_topic(topic, 1);
        let (mut client, records) = (node.connect(), batch(&[&vec![7; 1_000_000]]));
        let segments = || {
            let files = fs::read_dir(disk.log_directory().join(format!("{topic}-0"))).unwrap();
            let paths = files.map(|it| it.unwrap().path());
            paths
                .filter(|it| it.extension().is_some_and(|it| it == "log"))
                .count()
        };
        // A fast log rolls early, into its reserved blocks.
        for count in 0.. {
            if count >= 24 && (reserves == Reserves::No || segments() > 1) {
                break;
            }
            assert!(count < 500, "{topic} has not rolled");
            assert_eq!(
                produce_to(&mut client, topic, &records).unwrap(),
                (0, count)
            );
            written += records.len() as u64;
        }
        if reserves == Reserves::Yes {
            assert!(lost(written) > 100 * MIB, "{topic} has reserved blocks");
            // The balancer would move replicas off a disk that only seems full.
            let usable = usable_bytes(&mut client);
            assert!(
                usable.abs_diff(available_at_first - written) < 2 * OTHER_BYTES_MAX,
                "{usable} bytes are usable of {available_at_first}, after {written} were written"
            );
        }
        end(&mut node);
        node.start_again();
        wait_for_reserve(written);
        let lost = lost(written);
        assert!(
            lost < OTHER_BYTES_MAX,
            "{topic}: {lost} bytes are used besides the {written} of the segments"
        );
    }
}

/// Those of the only directory, by version 4 of DescribeLogDirs for no topic.
fn usable_bytes(client: &mut Connection) -> u64 {
    let request = Body::new().varint_unsigned(1);
    let mut response = client.ask_flexible(DESCRIBE_LOG_DIRS, 4, &request).unwrap();
    response.i32(); // throttle time
    assert_eq!((response.i16(), response.varint_unsigned()), (0, 2));
    assert_eq!(response.i16(), 0);
    response.compact_string(); // path
    assert_eq!(response.varint_unsigned(), 1);
    response.i64(); // total bytes
    response.i64().unsigned_abs()
}

mod long {
    use super::*;

    #[test]
    fn xfs_gives_reserved_blocks_back() {
        assert_no_space_is_lost("xfs", Reserves::Yes);
    }
}
