//! Lists the logs of tiered topics, and downloads the segments that may have a match.
//!
//! The copies of different leaders can overlap, and an unclean election can replace their ends. A log has each
//! offset once, from the copies that a restore would use.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use engine::TopicPartition;
use protocol::ids::PartitionIndex;
use remote::block_on;
use remote::inventory::Stored;
use remote::restore::Survey;
use scan::{Bounds, Log, Segment, SegmentFiles, Skipping};
use tiering::History;

use super::{Input, SearchOptions};
use crate::tiered::bucket::{Bucket, Selected};
use crate::tiered::completeness;
use crate::tool_error::ToolResult;

/// A log keeps its first downloads, since a search by time looks up its start and its end before it reads.
const KEPT_DOWNLOADS_MAX: usize = 2;

/// A segment with the offsets that the log takes from it.
#[derive(Clone)]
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

pub fn input<'a>(bucket: &'a Bucket, partition: &'a Selected) -> ToolResult<Input<'a>> {
    let (name, copies) = (&partition.0[0].name, copies(bucket, partition)?);
    let name = TopicPartition::new(&name.topic, PartitionIndex(name.partition));
    Ok(Input {
        name: Some(name.clone()),
        bytes: copies.iter().map(|it| u64::from(it.segment.size)).sum(),
        open: Box::new(move || Ok(log(bucket, name.clone(), copies.clone()))),
    })
}

fn log<'a>(bucket: &'a Bucket, name: TopicPartition, copies: Vec<Copy<'a>>) -> Log<'a> {
    let kept = Mutex::new(HashMap::<usize, Arc<SegmentFiles>>::new());
    let segments = copies.iter().map(|it| Segment {
        path: format!("{}.log", it.stored.stem).into(),
        base: it.segment.start.0,
        offsets: it.offsets.clone(),
        bytes: it.segment.size.into(),
    });
    Log {
        name: Some(name),
        segments: segments.collect(),
        open: Box::new(move |index, bounds| {
            let mut kept = kept.lock().expect("lock poisoned");
            if let Some(files) = kept.get(&index) {
                return Ok(Some(files.clone()));
            }
            let files = open(bucket, &copies[index], bounds);
            let files = files
                .map_err(|it| io::Error::other(it.to_string()))?
                .map(Arc::new);
            if kept.len() < KEPT_DOWNLOADS_MAX {
                kept.extend(files.clone().map(|it| (index, it)));
            }
            Ok(files)
        }),
    }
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

/// Downloads a segment, unless all its records are too early.
fn open(bucket: &Bucket, copy: &Copy<'_>, bounds: &Bounds) -> ToolResult<Option<SegmentFiles>> {
    if bounds.skipping != Skipping::Nothing && copy.segment.max_timestamp.0 < *bounds.times.start()
    {
        return Ok(None);
    }
    let Some(download) = completeness::download(bucket, copy.stored)? else {
        return Ok(None);
    };
    // The files are deleted at once, and take space until they are closed.
    let mut files = SegmentFiles::new(File::open(&download.log)?, &download.log);
    files.kept = copy.offsets.clone();
    Ok(Some(files))
}
