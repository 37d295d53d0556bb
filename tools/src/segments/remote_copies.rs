//! Downloads the segments of tiered storage that have offsets which a repair would lose.
//!
//! Replicas roll at different offsets, and the store keeps the branches that unclean elections have replaced. So
//! segments are chosen by their offsets and leader epochs, and not by their names.

use std::cmp::Reverse;
use std::ops::Range;

use engine::repair::{Plan, Uploaded};
use engine::verify::Offsets;
use protocol::ids::{LeaderEpoch, Offset};
use remote::{ErrorKind, block_on, in_parallel};
use tiering::{History, Segment};

use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::tiered::bucket::{Bucket, Download};
use crate::tool_error::{ToolError, ToolResult};

#[derive(Default)]
pub(super) struct RemoteCopies {
    /// Why offsets are still lost.
    pub notes: Vec<String>,
    /// The plan reads these files.
    _downloads: Vec<Download>,
}

impl RemoteCopies {
    /// What the store lacks is a note; a store that cannot be read is an error.
    pub fn add(bucket: &Bucket, plan: &mut Plan) -> ToolResult<RemoteCopies> {
        let mut notes = Vec::new();
        let useful = choose(bucket, plan, &mut notes)?;
        let bytes = useful.iter().map(|it| u64::from(it.0.size)).sum();
        let bar = ToolProgressBar::new("Downloading", ProgressBarUnit::Bytes, bytes);
        let (mut downloads, mut uploaded) = (Vec::new(), Vec::new());
        for (segment, common_end) in useful {
            match bucket.download(&segment) {
                Ok(download) => {
                    let files = download.files()?;
                    uploaded.push(Uploaded { files, common_end });
                    downloads.push(download);
                }
                Err(ToolError::Store(error))
                    if matches!(error.kind, ErrorKind::Missing | ErrorKind::Damaged) =>
                {
                    notes.push(error.to_string());
                }
                Err(error) => return Err(error),
            }
            bar.advance(segment.size.into());
        }
        plan.add_uploaded(uploaded, &mut |_| {})?;
        if plan.lost.is_empty() {
            notes.clear();
        } else {
            let lost =
                Vec::from_iter(plan.lost.iter().map(|it| Offsets(it).to_string())).join(", ");
            notes.push(bucket.lacks(&format!("intact copy of {lost}")).to_string());
        }
        Ok(RemoteCopies {
            notes,
            _downloads: downloads,
        })
    }
}

/// The segments with lost offsets of this log, the newest upload first, and up to where each belongs to the log.
fn choose(
    bucket: &Bucket,
    plan: &Plan,
    notes: &mut Vec<String>,
) -> ToolResult<Vec<(Segment, Offset)>> {
    let (name, id) = plan.identity().ok_or_else(|| {
        ToolError::message(
            "the directory needs the partition's name, and the topic's id in partition.metadata",
        )
    })?;
    let mut stored = bucket.partition(&name.topic, id, name.partition.0)?;
    stored.retain(|it| plan.lost.iter().any(|lost| it.name.start < lost.end));
    let has_lost = |offsets: Range<Offset>| {
        let mut lost = plan.lost.iter();
        lost.any(|it| it.start.max(offsets.start) < it.end.min(offsets.end))
    };
    let (epochs, mut useful) = (plan.epoch_ends(), Vec::new());
    let inspected = block_on(in_parallel(
        stored.iter().map(|it| it.inspect(&bucket.store)),
    ));
    for (stored, inspected) in stored.iter().zip(inspected) {
        let segment = match inspected? {
            Ok(segment) => segment,
            Err(cause) => {
                notes.push(cause);
                continue;
            }
        };
        let end = common_end(&epochs, &segment);
        if has_lost(end..segment.end) {
            notes.push(format!(
                "{}.log: the leader epochs do not show that this log has its records from offset {end} on",
                stored.stem
            ));
        }
        if has_lost(segment.start..end) {
            useful.push((segment, end));
        }
    }
    useful.sort_by_key(|it| Reverse(it.0.event_time));
    Ok(useful)
}

/// Each epoch is compared by itself, since damage may hide where the next one begins.
fn common_end(epoch_ends: &[(LeaderEpoch, Offset)], segment: &Segment) -> Offset {
    let ends = epoch_ends.iter().filter_map(|(epoch, end)| {
        History::new([(*epoch, Offset::ZERO)], *end).common_end(segment)
    });
    ends.fold(segment.start, Offset::max)
}
