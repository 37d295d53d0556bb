//! Reads what decides whether a node may use a log directory, without locking it or opening a log.
//!
//! Blocking; only reads.

use crate::directory::contents::names_in;
use crate::directory::{LOG_STARTS, METADATA_TOPIC, checkpoint};
use crate::disk::error::if_valid;
use crate::metadata_log_files::snapshot::{self, MetadataSnapshotId};
use crate::open::leftover_files::segments;
use crate::tiered::remote_part;
use protocol::batch::BatchView;
use protocol::ids::Offset;
use std::io;
use std::ops::ControlFlow;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The path of the metadata log in a log directory.
pub fn metadata_log(log_directory: &Path) -> PathBuf {
    log_directory.join(format!("{METADATA_TOPIC}-0"))
}

/// The newest complete snapshot of a metadata log.
pub fn newest_snapshot(log: &Path) -> io::Result<Option<MetadataSnapshotId>> {
    Ok(snapshot::complete(log)?.into_iter().max())
}

/// Calls `each` with the batches of a log that end after `from`. An invalid batch ends its segment, as the
/// zeroes after a crash do.
pub fn read_batches(
    log: &Path,
    from: Offset,
    each: &mut dyn FnMut(&BatchView<'_>),
) -> io::Result<()> {
    let segments = segments(log)?;
    let first = segments.partition_point(|(base, _)| *base <= from);
    for (_, path) in &segments[first.saturating_sub(1)..] {
        let read = snapshot::read_file(path, &mut |batch| {
            if batch.header.next_offset() > from {
                each(batch);
            }
            ControlFlow::Continue(())
        });
        if_valid(read)?;
    }
    Ok(())
}

/// The topics whose files show that they are tiered (KIP-405), once for each log. What cannot be read is skipped.
///
/// Kafka checkpoints the start of every tiered log, and that of another log only above its first segment's base.
/// A crash can leave such an entry out of date, so the broker must also have directories of tiered storage.
pub fn tiered_topics(log_directories: &[PathBuf]) -> Vec<String> {
    tiered_topics_where(log_directories, |_, _| true)
}

/// Those of [`tiered_topics`] with a log that would lose its remote records if it were opened without the topic's settings.
pub fn unmarked_tiered_topics(log_directories: &[PathBuf]) -> Vec<String> {
    tiered_topics_where(log_directories, |log, remote| {
        !remote.is_empty() && !remote_part::is_marked(log).unwrap_or(false)
    })
}

/// `is_chosen` gets a log's directory and its remote offsets.
fn tiered_topics_where(
    log_directories: &[PathBuf],
    is_chosen: impl Fn(&Path, Range<Offset>) -> bool,
) -> Vec<String> {
    let mut names = log_directories.iter().flat_map(|it| names_in(it)).flatten();
    if !names.any(|it| it == "remote-log-index-cache" || it.starts_with("__remote_log_metadata-")) {
        return Vec::new();
    }
    let mut topics = Vec::new();
    for directory in log_directories {
        let starts = checkpoint::read_offsets(&directory.join(LOG_STARTS));
        for (partition, start) in starts.unwrap_or_default() {
            let log = directory.join(partition.to_string());
            let first = segments(&log).unwrap_or_default().first().map(|it| it.0);
            if first.is_some_and(|base| start <= base && is_chosen(&log, start..base)) {
                topics.push(partition.topic.to_string());
            }
        }
    }
    topics
}
