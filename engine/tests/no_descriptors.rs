//! A process without free descriptors can still close and flush segments: files that are open only
//! for readers are closed. Runs in its own process, since it uses up all descriptors.

mod append;
mod small_segments;

use engine::directory::LogDirectory;
use engine::{LogReadRange, TopicPartition};
use protocol::ids::{Offset, PartitionIndex, Uuid};
use std::fs::File;

use append::NOW;
use small_segments::{append_record, config, flush};

const SEGMENTS: i64 = 40;

#[test]
fn readers_files_are_closed_for_writers() {
    let root = tempfile::tempdir().unwrap();
    let directory = LogDirectory::open(root.path()).unwrap();
    let partition = TopicPartition::new("t", PartitionIndex(0));
    let mut log = directory
        .create_log(&partition, Uuid([1; 16]), config(), NOW)
        .unwrap();
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
    for _ in 0..SEGMENTS {
        append_record(&mut runtime, &mut log);
    }
    flush(&mut runtime, &mut log);
    // Opens the segments for readers.
    for offset in 0..SEGMENTS - 1 {
        let read = log.read(LogReadRange {
            offset: Offset(offset),
            upper_bound: Offset(SEGMENTS),
            bytes_max: 1,
            min_one_batch: true,
        });
        assert!(runtime.block_on(read.unwrap().run()).unwrap().len > 0);
    }
    let mut hoard = Vec::new();
    while let Ok(file) = File::open("/dev/null") {
        hoard.push(file);
    }
    append_record(&mut runtime, &mut log);
    append_record(&mut runtime, &mut log);
    while let Ok(file) = File::open("/dev/null") {
        hoard.push(file);
    }
    flush(&mut runtime, &mut log);
    assert_eq!(log.recovery_point(), Offset(SEGMENTS + 1));
    drop(hoard);
    log.close().unwrap();
}
