//! Removes what is damaged from a broker's copy of the metadata log, so that it is fetched again. Blocking.
//!
//! What is intact stays, since the quorum is compared with it. Each file that loses something is kept as
//! `<name>.damaged`. A record that has a valid checksum and does not apply is no damage: it would be fetched again.

use std::io;
use std::ops::ControlFlow;
use std::path::Path;

use engine::QuorumStateFileContents;
use engine::log::Log;
use engine::metadata_log_files::damaged_files::{
    copy_segments, set_quorum_state_aside, set_snapshot_aside,
};
use engine::metadata_log_files::snapshot::{self, MetadataSnapshotId};
use node::clock;
use protocol::ids::Offset;
use raft::{RaftLogSummary, RaftOffsetAndEpoch};

use super::errors::KraftMetadataLogCopyError;
use crate::metadata::kraft::replay::{MetadataReplayError, flow, replay_newest_snapshot};

type CopyResult<T> = Result<T, KraftMetadataLogCopyError>;

/// Whether the contents of a file are the cause, and not the disk or the controller's records.
pub fn is_damage(error: &KraftMetadataLogCopyError) -> bool {
    use KraftMetadataLogCopyError::{Batch, Io, Replay};
    use MetadataReplayError::{Incomplete, NoSnapshot, Read};
    match error {
        Io(error) | Replay(Read(error)) => is_invalid(error),
        Batch(_) | Replay(NoSnapshot(_) | Incomplete(_) | MetadataReplayError::Batch { .. }) => {
            true
        }
        _ => false,
    }
}

/// Reads `quorum-state`. Without it, the epoch is that of the log's end.
pub fn read_quorum_state(directory: &Path) -> io::Result<Option<QuorumStateFileContents>> {
    match QuorumStateFileContents::read(directory) {
        Err(error) if is_invalid(&error) => {
            report(&set_quorum_state_aside(directory)?, &error);
            Ok(None)
        }
        read => read,
    }
}

/// Sets the snapshots aside whose header is damaged. Retention reads it in those that no start reads.
pub fn check_snapshot_headers(directory: &Path) -> io::Result<()> {
    for id in snapshot::list(directory)? {
        match snapshot::read(directory, id, &mut |_| ControlFlow::Break(())) {
            Err(error) if is_invalid(&error) => report(&set_snapshot_aside(directory, id)?, &error),
            read => read?,
        }
    }
    Ok(())
}

/// Leaves the newest intact snapshot, and the intact batches that continue it.
pub fn keep_intact_part(cluster_id: &str, log: &mut Log) -> CopyResult<()> {
    let start = newest_intact_snapshot(cluster_id, log)?;
    let mut summary = RaftLogSummary::after_snapshot(start);
    let (mut last_valid, mut failed) = (start.offset, Ok(()));
    let read = log.replay(Offset(start.offset.0.max(1) - 1), &mut |batch| {
        flow(&mut failed, summary.append(batch))?;
        last_valid = last_valid.max(batch.header.base_offset);
        ControlFlow::Continue(())
    });
    let read = read.map_err(KraftMetadataLogCopyError::from);
    match read.and(failed.map_err(KraftMetadataLogCopyError::from)) {
        // That batch is removed too: its epoch, which no checksum covers, may be what is damaged.
        Err(error) if is_damage(&error) => Ok(cut(log, start.offset, last_valid, &error)?),
        read => read,
    }
}

/// Returns the end of that snapshot, or of an empty log if there is none.
fn newest_intact_snapshot(cluster_id: &str, log: &mut Log) -> CopyResult<RaftOffsetAndEpoch> {
    loop {
        let error = match replay_newest_snapshot(cluster_id, log) {
            Ok((_, None)) => return Ok(RaftOffsetAndEpoch::default()),
            Ok((_, Some(MetadataSnapshotId { epoch, offset }))) => {
                return Ok(RaftOffsetAndEpoch { offset, epoch });
            }
            Err(error) => KraftMetadataLogCopyError::Replay(error),
        };
        match (&error, snapshot::list(log.directory())?.pop()) {
            (KraftMetadataLogCopyError::Replay(MetadataReplayError::NoSnapshot(_)), _) => {
                cut(log, Offset::ZERO, Offset::ZERO, &error)?;
            }
            (_, Some(id)) if is_damage(&error) => {
                report(&set_snapshot_aside(log.directory(), id)?, &error);
            }
            _ => return Err(error),
        }
    }
}

/// Removes the records from `end` on; all records if that is the end of the snapshot.
fn cut(
    log: &mut Log,
    snapshot_end: Offset,
    end: Offset,
    cause: &KraftMetadataLogCopyError,
) -> io::Result<()> {
    let keeps_records = end > snapshot_end;
    let from = if keeps_records { end } else { Offset::ZERO };
    if let Err(error) = copy_segments(log.directory(), from) {
        tracing::warn!(%error, "could not keep the damaged segments of the metadata log");
    }
    tracing::warn!(
        directory = %log.directory().display(),
        error = %cause,
        "the copy of the metadata log is damaged: fetching it again from offset {end}. The former segments are \
         kept as *.damaged, and can be removed"
    );
    let removals = match keeps_records {
        true => log.truncate_to(end, clock::now_ms())?,
        false => log.truncate_fully_and_start_at(end, clock::now_ms())?,
    };
    removals.into_iter().for_each(|it| it.run_blocking());
    Ok(())
}

fn report(kept_as: &Path, cause: &dyn std::error::Error) {
    tracing::warn!(
        kept_as = %kept_as.display(),
        error = %cause,
        "a file in the copy of the metadata log is damaged: what it had is fetched from the controllers again"
    );
}

fn is_invalid(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, UnexpectedEof};
    matches!(error.kind(), InvalidData | UnexpectedEof)
}
