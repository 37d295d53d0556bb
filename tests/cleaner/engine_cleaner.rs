//! Compacts a log directory with the engine, as the node does.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::os::unix::fs::DirEntryExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use engine::ListOffsetsQuery;
use engine::compact::{
    CompactionResources, CompactionStepResult, CompactionStopSignal, CompactionThrottler,
};
use engine::config::LogConfig;
use engine::directory::LogDirectory;
use engine::log::Log;
use protocol::ids::{BrokerEpoch, Offset, TimestampMs};

use crate::dump::{self, Cleaning, Pass};
use crate::history::{BEGIN_MS, config, topic_partition};

/// `log.cleaner.io.buffer.load.factor` and half of `log.cleaner.io.buffer.size`: Kafka's defaults.
const LOAD_FACTOR: f64 = 0.9;
const IO_BUFFER_BYTES: usize = 512 * 1024;

/// Compacts the partition in a log directory. The log is closed after each pass, so that the next
/// one starts with the files and the checkpoint.
pub fn clean(parent: &Path, cleaning: &Cleaning) -> Vec<Pass> {
    let config = Arc::new(LogConfig {
        delete_retention_ms: cleaning.delete_retention_ms,
        compaction_lag_ms_min: cleaning.compaction_lag_ms,
        producer_expiration_ms: cleaning.producer_expiration_ms,
        ..config(cleaning.segment_bytes)
    });
    let starts = [(topic_partition(), Offset(cleaning.log_start))];
    let one_pass = |now_ms: &i64| {
        let now = TimestampMs(*now_ms);
        let directory = LogDirectory::open(parent).expect("the directory is writable");
        directory
            .write_log_start_offsets(&starts)
            .expect("the disk works");
        let log = directory.open_log(&topic_partition(), config.clone(), now);
        let mut log = log.expect("the log is valid").expect("the log exists");
        let pass = pass(&mut log, cleaning, now);
        let cleaned = [(topic_partition(), Offset(pass.next))];
        log.close().expect("the disk works");
        directory.write_cleaned(&cleaned).expect("the disk works");
        let epoch = BrokerEpoch(1);
        directory.mark_clean(epoch).expect("the disk works");
        pass
    };
    cleaning.passes_ms.iter().map(one_pass).collect()
}

/// Looks up offsets and timestamps in a log that Kafka has compacted, and checks that none of
/// Kafka's indexes is rebuilt.
pub fn assert_indexes_are_accepted(parent: &Path, cleaning: &Cleaning) {
    let directory = LogDirectory::open(parent).expect("the directory is writable");
    let now = TimestampMs(*cleaning.passes_ms.last().expect("there are passes"));
    let config = Arc::new(config(cleaning.segment_bytes));
    let log = directory.open_log(&topic_partition(), config, now);
    let log = log.expect("the log is valid").expect("the log exists");
    let before = files(log.directory());
    let end = log.log_end_offset().0;
    for at in (log.log_start_offset().0..end).step_by(37) {
        // Formats 0 and 1 cannot be replayed, but the lookup uses the index.
        let _ = log.replay(Offset(at), &mut |_| ControlFlow::Break(()));
    }
    let span_ms = now.0 - BEGIN_MS;
    for at in 0..200 {
        let time = TimestampMs(BEGIN_MS - 1_000_000 + at * (span_ms + 1_000_000) / 200);
        let query = ListOffsetsQuery::At(time);
        let found = log.offset_for_timestamp(query).run_blocking();
        found.expect("the indexes and batches are valid");
    }
    assert_eq!(files(log.directory()), before, "no index is rebuilt");
}

/// Returns the files of a directory with their inodes.
fn files(directory: &Path) -> BTreeMap<PathBuf, u64> {
    let files = fs::read_dir(directory).expect("the directory exists");
    let file = |entry: io::Result<fs::DirEntry>| {
        let entry = entry.expect("the directory exists");
        (entry.path(), entry.ino())
    };
    files.map(file).collect()
}

fn pass(log: &mut Log, cleaning: &Cleaning, now: TimestampMs) -> Pass {
    log.expire_producers(now);
    let end = log.log_end_offset();
    log.on_high_watermark(end);
    let from = log.cleaned_to().unwrap_or(log.log_start_offset());
    let check = log.check_dirty(end).expect("the topic is compacted");
    let cleanable = check.run_blocking(now).expect("the disk works");
    let cleanable = cleanable.expect("there are segments");
    assert_eq!(cleanable.first_dirty, from);
    if cleanable.ratio > 0.0 {
        let limits = CompactionResources {
            key_map_bytes: cleaning.dedupe_buffer_bytes,
            load_factor: LOAD_FACTOR,
            io_buffer_bytes: IO_BUFFER_BYTES,
            throttle: Arc::new(CompactionThrottler::new(f64::MAX)),
            stop_signal: Arc::new(CompactionStopSignal::default()),
        };
        let compaction = log.start_compaction(cleanable, limits, now);
        let mut compaction = compaction.expect("the log is online");
        loop {
            match compaction.step_blocking().expect("the disk works") {
                CompactionStepResult::Group(group) => {
                    let swap = log.start_swap(group).expect("the log has not changed");
                    let (swapped, removal) = swap.run_blocking().expect("the disk works");
                    log.finish_swap(swapped);
                    // As in Kafka, the old files are deleted after a delay.
                    drop(removal);
                }
                CompactionStepResult::Finished(cleaned) => {
                    log.finish_compaction(&cleaned);
                    break;
                }
            }
        }
    }
    Pass {
        from: from.0,
        uncleanable: cleanable.first_uncleanable.0,
        next: log.cleaned_to().unwrap_or(from).0,
        lines: dump::read(log.directory()),
    }
}
