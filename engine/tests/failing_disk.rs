//! Reads from a failing disk: an ext4 file system in a file that is truncated while it is mounted.

mod append;
mod mounted;
mod segments;

use engine::config::LogConfig;
use engine::directory::LogDirectory;
use engine::{LogReadRange, TopicPartition};
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::ids::{Offset, PartitionIndex, Uuid};
use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use append::{NOW, append};

#[test]
fn read_failures_are_errors() {
    mounted::on(
        "cd \"$1\" && truncate -s 32M disk && mkfs.ext4 -q disk && mkdir -p ext4 && \
         mount -o loop disk ext4",
        "read_failures_are_errors",
        inside,
    );
}

fn inside(place: &Path) {
    const RECORDS: i64 = 200;
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).expect("io_uring");
    let directory = LogDirectory::open(place.join("ext4/data")).unwrap();
    let config = Arc::new(LogConfig {
        segment_bytes_max: 50_000,
        index_interval_bytes: 1000,
        ..LogConfig::default()
    });
    let partition = TopicPartition::new("t", PartitionIndex(0));
    let created = directory.create_log(&partition, Uuid([1; 16]), config, NOW);
    let mut log = created.unwrap();
    for _ in 0..RECORDS {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(&NewRecord {
            timestamp: NOW,
            value: Some(&[7; 700]),
            ..NewRecord::default()
        });
        append(&mut runtime, &mut log, batch.finish().into());
    }
    assert!(segments::segment_count(&log) > 2);
    for entry in std::fs::read_dir(place.join("ext4/data/t-0")).unwrap() {
        let file = File::open(entry.unwrap().path()).unwrap();
        file.sync_all().unwrap();
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
    }
    let empty = "truncate -s 0 disk && losetup --set-capacity \"$(findmnt -n -o SOURCE ext4)\"";
    let emptied = Command::new("sh")
        .args(["-c", empty])
        .current_dir(place)
        .status();
    assert!(emptied.unwrap().success());
    let from = LogReadRange {
        offset: Offset(RECORDS / 4),
        upper_bound: Offset(RECORDS),
        bytes_max: 1000,
        min_one_batch: true,
    };
    let error = runtime.block_on(log.read(from).unwrap().run()).unwrap_err();
    let text = error.to_string();
    assert!(text.contains(".index: Input/output error"), "{text}");
}
