//! Lists the logs of tiered topics, and downloads the segments that may have a match.
//!
//! The copies of different leaders can overlap, and an unclean election can replace their ends. A log has each
//! offset once, from the copies that a restore would use.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use engine::TopicPartition;
use protocol::ids::PartitionIndex;
use remote::block_on;
use remote::inventory::Stored;
use remote::restore::Survey;
use scan::{Bounds, Log, Segment, SegmentFiles, Skipping};
use tiering::History;

use super::SearchOptions;
use crate::tiered::bucket::{Bucket, Selected};
use crate::tiered::completeness;
use crate::tool_error::ToolResult;

/// A segment with the offsets that the log takes from it.
struct Copy<'a> {
    stored: &'a Stored,
    segment: Arc<tiering::Segment>,
    offsets: Range<i64>,
}

pub fn select(
    bucket: &Bucket,
    places: &[String],
    options: &SearchOptions,
) -> ToolResult<Vec<Selected>> {
    let mut partitions = Vec::new();
    for place in places {
        partitions.extend(bucket.select(place)?);
    }
    partitions.retain(|it| options.selects(Some((&it.0[0].name.topic, it.0[0].name.partition))));
    Ok(partitions)
}

pub fn log<'a>(bucket: &'a Bucket, partition: &'a Selected) -> ToolResult<Log<'a>> {
    let (name, copies) = (&partition.0[0].name, copies(bucket, partition)?);
    let segments = copies.iter().map(|it| Segment {
        path: format!("{}.log", it.stored.stem).into(),
        base: it.segment.start.0,
        offsets: it.offsets.clone(),
        bytes: it.segment.size.into(),
    });
    Ok(Log {
        name: Some(TopicPartition::new(
            &name.topic,
            PartitionIndex(name.partition),
        )),
        segments: segments.collect(),
        open: Box::new(move |index, bounds| {
            open(bucket, &copies[..=index], bounds).map_err(|it| io::Error::other(it.to_string()))
        }),
    })
}

fn copies<'a>(bucket: &Bucket, partition: &'a Selected) -> ToolResult<Vec<Copy<'a>>> {
    let Some(mut log) = block_on(Survey::of(&bucket.store, &partition.0))?.log else {
        return Ok(Vec::new());
    };
    let history = History::new(log.epochs, log.offsets.end);
    let (mut copies, mut next) = (Vec::new(), log.offsets.start);
    log.segments.sort_by_key(|it| it.start);
    for segment in log.segments {
        let stored = partition
            .uploaded()
            .find(|it| it.name.id == segment.id.uuid);
        if let (Some(stored), Some(end)) = (stored, history.common_end(&segment))
            && next < end
        {
            let offsets = next.max(segment.start).0..end.0;
            copies.push(Copy {
                stored,
                segment,
                offsets,
            });
            next = end;
        }
    }
    Ok(copies)
}

/// Downloads the last of `copies`, unless it is too early or too late.
fn open(bucket: &Bucket, copies: &[Copy<'_>], bounds: &Bounds) -> ToolResult<Option<SegmentFiles>> {
    let (copy, before) = copies.split_last().expect("the index is valid");
    if bounds.skipping != Skipping::Nothing && copy.segment.max_timestamp.0 < *bounds.times.start()
    {
        return Ok(None);
    }
    if before.last().is_some_and(|it| bounds.is_late(it.segment.max_timestamp.0))
        // The download reports what is wrong with the indexes.
        && let Ok(indexes) = block_on(bucket.store.indexes(&copy.segment))
        && let Some(first_time) = indexes.time.first_chunk()
        && bounds.is_late(i64::from_be_bytes(*first_time))
    {
        return Ok(None);
    }
    let Some(download) = completeness::download(bucket, copy.stored)? else {
        return Ok(None);
    };
    // The files are deleted at once, and take space until they are closed.
    let mut files = SegmentFiles::open(&download.log)?;
    files.kept = copy.offsets.clone();
    Ok(Some(files))
}
