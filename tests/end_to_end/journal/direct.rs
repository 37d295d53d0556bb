//! Shows: busy logs bypass the page cache unless a reader lags, lose nothing by that, and let no append wait for the device.

use std::io;
use std::os::unix::fs::MetadataExt;

use chiplog_tests::batch::FetchedBatch;
use chiplog_tests::journal_load::{LARGE, LARGEST};
use chiplog_tests::raw::Connection;

use super::*;

/// The journal of large writes has up to 512 MiB, and is created only with eight times as much free.
const DISK_BYTES: u64 = 6 << 30;
/// So few requests reach the rate that creates a journal also on a busy machine.
const LARGE_ACKS_1: Shape = Shape { acks: 1, ..LARGEST };
/// A log's segment rolls during the longer loads.
const ROLLING: &[(&str, &str)] = &[("segment.bytes", "70000000")];

#[test]
fn a_busy_log_bypasses_the_cache_and_its_consumer_reads_no_disk() {
    for shape in [LARGE_ACKS_1, LARGE, LARGEST] {
        let Some(disk) = LoopDisk::mount_of("ext4", DISK_BYTES) else {
            return;
        };
        let node = start(with_defaults_on(&disk), &[]);
        // Each batch is read before the next is sent, since a busy machine would let a consumer lag.
        Load::start_with(shape, &node, &disk.log_directory()).stop();
        let (mut consumer, mut producer) = (Consumer::at_end(&node), node.connect());
        let (records, before) = (batch(&[&vec![1; shape.value_bytes]]), read_from(&disk));
        let start = segment_bytes(&disk);
        for _ in 0..SHOWN_BYTES / shape.value_bytes {
            let request = produce(TOPIC, shape.acks, &records);
            producer.ask(PRODUCE, 3, &request);
            consumer.catch_up();
        }
        assert!(read_from(&disk) - before < 2 << 20, "{shape:?}");
        let uncached = uncached_bytes(&disk, start);
        assert!(uncached > SHOWN_BYTES as u64 / 4, "{shape:?}: {uncached}");
    }
}

/// How long the cache then keeps the records is up to the kernel.
#[test]
fn a_log_returns_to_the_cache_when_one_of_its_consumers_stops() {
    let Some(disk) = LoopDisk::mount_of("ext4", DISK_BYTES) else {
        return;
    };
    let node = start(with_defaults_on(&disk), &[]);
    let load = Load::start_with(LARGE_ACKS_1, &node, &disk.log_directory());
    let [mut stopped, mut reading] = [(); 2].map(|()| Consumer::at_end(&node));
    // A new reader can be taken for the continuation of a silent one, which then counts as new itself.
    for _ in 0..3 {
        stopped.catch_up();
        reading.catch_up();
    }
    let markers = |it| journal_files(&disk.log_directory().join(format!("{TOPIC}-{it}"))).len();
    reach("only the other partition to use the journal", SOON, || {
        reading.catch_up();
        ([0, 1].map(markers) == [0, 1]).then_some(())
    });
    let acknowledged = load.stop();
    stopped.catch_up();
    assert_eq!(acknowledged.count_lost(&node), 0);
}

#[test]
fn an_append_without_a_sync_waits_for_no_direct_write() {
    let Some(mut device) = LoopDisk::mount_of("ext4", 2 * DISK_BYTES) else {
        return;
    };
    // The journal of ext4 would make all writes wait sooner or later.
    let disk = device
        .mount_inner("ext4 -O ^has_journal", DISK_BYTES)
        .unwrap();
    let node = start(with_defaults_on(&disk), &[]);
    let load = Load::start_with(LARGE_ACKS_1, &node, &disk.log_directory());
    // The first segments are closed early.
    load.wait_for_requests(30);
    let stalled = device.freeze();
    // Several passes are due meanwhile.
    load.wait_for_requests(20);
    drop(stalled);
    assert_eq!(load.stop().count_lost(&node), 0);
}

#[test]
fn a_kill_loses_nothing_of_large_writes() {
    crashes("ext4", Crash::Kill, LARGE_ACKS_1, 1);
}

#[test]
fn a_power_loss_loses_nothing_of_large_writes_with_default_settings() {
    for shape in [LARGE, LARGEST] {
        crashes("ext4", Crash::PowerLoss, shape, 1);
    }
}

#[test]
fn kafka_serves_large_writes_after_the_replay() {
    let Some(disk) = LoopDisk::mount_of("ext4", DISK_BYTES) else {
        return;
    };
    let (mut node, directory) = (
        start(on(&disk).for_kafka_3(), ROLLING),
        disk.log_directory(),
    );
    // The start of Kafka formats its directories unless the usual one has a `meta.properties`.
    fs::remove_dir(node.log_directory()).unwrap();
    std::os::unix::fs::symlink(&directory, node.log_directory()).unwrap();
    let load = Load::start_with(LARGE_ACKS_1, &node, &directory);
    node.kill();
    let acknowledged = load.stop();
    node.select(Target::Kafka);
    node.try_start_again().expect_err("Kafka refuses the node");
    chiplog(&["segments", "replay", directory.to_str().unwrap()]).succeeded();
    node.start_again();
    assert_eq!(acknowledged.count_lost(&node), 0);
}

#[test]
fn a_full_disk_gets_the_acknowledged_large_writes() {
    let Some(disk) = LoopDisk::mount_of("ext4", DISK_BYTES) else {
        return;
    };
    let (mut node, directory) = (start(on(&disk), ROLLING), disk.log_directory());
    let load = Load::start_with(LARGE_ACKS_1, &node, &directory);
    let _ballast = Ballast::fill_completely(&node, &directory);
    let acknowledged = load.stop();
    reach("no journal", SOON, || {
        journal_files(&directory).is_empty().then_some(())
    });
    node.kill();
    node.start_again();
    assert_eq!(acknowledged.count_lost(&node), 0);
}

mod long {
    use super::*;

    #[test]
    fn many_kills_lose_nothing_of_large_writes() {
        for file_system in ["ext4", "xfs"] {
            crashes(file_system, Crash::Kill, LARGE_ACKS_1, rounds());
        }
    }

    #[test]
    fn many_power_losses_lose_nothing_of_large_writes() {
        for file_system in ["ext4", "xfs"] {
            for shape in [LARGE, LARGEST] {
                crashes(file_system, Crash::PowerLoss, shape, rounds() / 2);
            }
        }
    }

    /// Each takes some seconds. `CHIPLOG_SEEDS=100` gives 200 of each kind.
    fn rounds() -> u64 {
        test_rng::seed_count(10, 10)
    }
}

const SHOWN_BYTES: usize = 60_000_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Crash {
    Kill,
    PowerLoss,
}

fn crashes(file_system: &str, crash: Crash, shape: Shape, rounds: u64) {
    let Some(mut disk) = LoopDisk::mount_of(file_system, DISK_BYTES) else {
        return;
    };
    let delete_at_once = with_defaults_on(&disk).set("log.segment.delete.delay.ms", "0");
    let mut node = start(delete_at_once, ROLLING);
    for round in 0..rounds {
        let load = Load::start_with(shape, &node, &disk.log_directory());
        let bytes = 10_000_000 + Rng::scrambled(round).below(30_000_000_usize);
        load.wait_for_requests(bytes / shape.value_bytes);
        if crash == Crash::PowerLoss {
            disk.lose_power();
        }
        node.kill();
        let acknowledged = load.stop();
        if crash == Crash::PowerLoss {
            disk.mount_again();
        }
        node.start_again();
        let lost = acknowledged.count_lost(&node);
        assert_eq!(lost, 0, "{file_system}, {shape:?}, round {round}");
        create_again(&node, ROLLING);
    }
    assert!(!node.output().contains("lost here"));
}

/// One of the first partition.
struct Consumer {
    connection: Connection,
    offset: i64,
}

impl Consumer {
    fn at_end(node: &Node) -> Self {
        let mut connection = node.connect();
        let offset = try_end_offset(&mut connection, TOPIC, 0).unwrap();
        let mut consumer = Self { connection, offset };
        consumer.catch_up();
        consumer
    }

    fn catch_up(&mut self) {
        loop {
            let (isolation, connection) = (Isolation::ReadUncommitted, &mut self.connection);
            let read = fetch_partition(connection, (TOPIC, 0), self.offset, isolation, 1 << 20);
            assert_eq!(read.error, 0);
            let batches = FetchedBatch::all(&read.records);
            self.offset += batches.count() as i64;
            if self.offset >= read.high_watermark {
                return;
            }
        }
    }
}

fn segments(disk: &LoopDisk) -> Vec<fs::File> {
    let all = fs::read_dir(disk.log_directory().join(format!("{TOPIC}-0"))).unwrap();
    let mut paths = Vec::from_iter(all.map(|it| it.unwrap().path()));
    paths.retain(|it| it.extension().is_some_and(|it| it == "log"));
    paths.sort();
    paths.iter().map(|it| fs::File::open(it).unwrap()).collect()
}

fn segment_bytes(disk: &LoopDisk) -> u64 {
    segments(disk)
        .iter()
        .map(|it| it.metadata().unwrap().len())
        .sum()
}

/// What a read of the first partition takes from the device, without its first `skipped` bytes.
fn uncached_bytes(disk: &LoopDisk, mut skipped: u64) -> u64 {
    let before = read_from(disk);
    for mut file in segments(disk) {
        let start = skipped.min(file.metadata().unwrap().len());
        skipped -= io::Seek::seek(&mut file, io::SeekFrom::Start(start)).unwrap();
        io::copy(&mut file, &mut io::sink()).unwrap();
    }
    read_from(disk) - before
}

/// The bytes that were read from its device.
fn read_from(disk: &LoopDisk) -> u64 {
    let device = fs::metadata(disk.log_directory()).unwrap().dev();
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let counts = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).unwrap();
    let sectors = counts.split_whitespace().nth(2).unwrap();
    512 * sectors.parse::<u64>().unwrap()
}
