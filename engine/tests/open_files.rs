//! Unflushed sealed segments keep their files open, but only up to a limit: a writer that closes
//! segments faster than they are flushed waits for the disk, but not for flushes of other logs.
//! Runs in its own process, since it counts open files.

mod append;
mod segments;
mod small_segments;

use engine::directory::LogDirectory;
use engine::log::Log;
use engine::{LogFlushScope, TopicPartition};
use protocol::ids::{Offset, PartitionIndex, Uuid};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use append::NOW;
use small_segments::{append_record, config, flush};

const PARTITIONS: usize = 8;
const SEGMENTS: usize = 30;
/// Maximum number of open sealed segments; each log has one more open file.
const OPEN_MAX: usize = 32;
const APPENDS_WITHIN: Duration = Duration::from_secs(60);

/// Number of open segment files of this process.
fn open_files() -> usize {
    let files = std::fs::read_dir("/proc/self/fd").unwrap();
    let paths = files.filter_map(|file| std::fs::read_link(file.unwrap().path()).ok());
    paths
        .filter(|path| path.extension().is_some_and(|e| e == "log"))
        .count()
}

#[test]
fn open_files_of_unflushed_segments_are_limited() {
    engine::set_open_segments_max(OPEN_MAX);
    let root = tempfile::tempdir().unwrap();
    let directory = LogDirectory::open(root.path()).unwrap();
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
    let mut logs: Vec<Log> = (0..PARTITIONS)
        .map(|n| {
            let partition = TopicPartition::new("t", PartitionIndex(n as i32));
            directory
                .create_log(&partition, Uuid([1; 16]), config(), NOW)
                .unwrap()
        })
        .collect();
    // Blocks all threads for background syncs, like long flushes of other logs.
    let (release, held) = mpsc::channel::<()>();
    let held = Arc::new(Mutex::new(held));
    let others = [(); 64].map(|()| {
        let held = held.clone();
        let wait = move || held.lock().unwrap().recv_timeout(APPENDS_WITHIN);
        directory
            .disk()
            .offload(ring::DiskCallKind::BackgroundSync, wait)
    });
    for _ in 0..SEGMENTS {
        for log in &mut logs {
            append_record(&mut runtime, log);
        }
    }
    drop(release);
    for other in others {
        let ended = runtime.block_on(other);
        assert_eq!(
            ended,
            Err(mpsc::RecvTimeoutError::Disconnected),
            "an append has waited for those threads"
        );
    }
    let open = open_files();
    assert!(open <= PARTITIONS + OPEN_MAX, "{open} files");
    assert!(open > PARTITIONS, "unflushed segments stay open");
    for log in &mut logs {
        assert_eq!(segments::segment_count(log), SEGMENTS);
        assert_eq!(log.flush_due(), Some(LogFlushScope::SealedSegments));
        flush(&mut runtime, log);
        assert_eq!(log.recovery_point(), Offset(SEGMENTS as i64 - 1));
    }
    for _ in 0..OPEN_MAX {
        append_record(&mut runtime, &mut logs[0]);
    }
    let open = open_files();
    assert!(open <= PARTITIONS + OPEN_MAX, "{open} files");
    for log in logs {
        log.close().unwrap();
    }
}
