//! A log on a full file system: a tmpfs of one MiB. The crate's unit tests inject failing writes of
//! every kind.

mod mounted;
mod segments;

use bytes::Bytes;
use engine::append::{AppendError, AppendOrigin, AppendRequest};
use engine::config::LogConfig;
use engine::directory::LogDirectory;
use engine::log::Log;
use engine::{LogReadRange, TopicPartition};
use protocol::batch::{BatchBuilder, BatchIter, BatchOptions, NewRecord};
use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, TimestampMs, Uuid};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

const NOW: TimestampMs = TimestampMs(1_700_000_000_000);
const RECORDS_A_BATCH: i64 = 10;

#[test]
fn a_full_file_system_loses_no_records() {
    mounted::on(
        "mount -t tmpfs -o size=1m none \"$1\"",
        "a_full_file_system_loses_no_records",
        inside,
    );
}

fn batch() -> Bytes {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for _ in 0..RECORDS_A_BATCH {
        batch.append(&NewRecord {
            timestamp: NOW,
            value: Some(&[7; 700]),
            ..NewRecord::default()
        });
    }
    batch.finish().into()
}

fn append(
    log: &mut Log,
    runtime: &mut ring::Runtime,
) -> Vec<Result<engine::append::LogAppendInfo, AppendError>> {
    for token in 0..3 {
        let (leader_epoch, origin) = (LeaderEpoch(0), AppendOrigin::Client);
        log.enqueue(AppendRequest {
            token,
            batches: batch(),
            leader_epoch,
            origin,
        })
        .unwrap();
    }
    let mut done = Vec::new();
    while let Some(write) = log.start_write(NOW) {
        log.finish_write(runtime.block_on(write.run()), &mut done);
    }
    done.into_iter().map(|(_, result)| result).collect()
}

fn check(log: &Log, runtime: &mut ring::Runtime, acknowledged: i64) {
    assert_eq!(log.log_end_offset(), Offset(acknowledged));
    let mut next = Offset(0);
    while next < log.log_end_offset() {
        let upper_bound = log.log_end_offset();
        let from = LogReadRange {
            offset: next,
            upper_bound,
            bytes_max: 1 << 20,
            min_one_batch: true,
        };
        let slice = runtime.block_on(log.read(from).unwrap().run()).unwrap();
        let bytes = runtime.block_on(slice.bytes()).unwrap();
        for batch in BatchIter::new(&bytes).map_while(Result::ok) {
            batch.validate_relaxed().unwrap();
            assert_eq!(batch.header.base_offset, next);
            next = batch.header.next_offset();
        }
    }
}

fn inside(mounted: &Path) {
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).expect("io_uring");
    let root = mounted.join("data");
    let directory = LogDirectory::open(&root).unwrap();
    let config = LogConfig {
        segment_bytes_max: 150_000,
        ..LogConfig::default()
    };
    let (config, partition) = (
        Arc::new(config),
        TopicPartition::new("t", PartitionIndex(0)),
    );
    let mut log = directory
        .create_log(&partition, Uuid([1; 16]), config.clone(), NOW)
        .unwrap();
    let mut acknowledged = 0;
    for round in 0..3 {
        let mut rejected = 0;
        while rejected < 5 {
            for result in append(&mut log, &mut runtime) {
                match result {
                    Ok(_) => acknowledged += RECORDS_A_BATCH,
                    Err(AppendError::WriteFailed(_)) => rejected += 1,
                    Err(other) => panic!("{other:?}"),
                }
            }
            check(&log, &mut runtime, acknowledged);
        }
        assert!(segments::segment_count(&log) > 3);
        // Adds free space.
        resize(mounted, 2 + round);
    }
    assert!(acknowledged > 0);
    let closed = log.close().unwrap();
    assert_eq!(closed.recovery_point, Offset(acknowledged));
    drop(directory);
    let directory = LogDirectory::open(&root).unwrap();
    let log = directory
        .open_log(&partition, config, NOW)
        .unwrap()
        .unwrap();
    check(&log, &mut runtime, acknowledged);
}

fn resize(mounted: &Path, mib: u64) {
    let size = format!("remount,size={mib}m");
    let status = Command::new("mount")
        .args(["-o", &size])
        .arg(mounted)
        .status()
        .unwrap();
    assert!(status.success());
}
