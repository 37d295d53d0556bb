//! Finds what a command that reads remote segments could not see, from the store alone.
//!
//! Brokers may upload and delete meanwhile. An upload writes the log, the indexes and the manifest, and a deletion
//! removes them in the opposite order. So a fault counts only if a second listing shows it too.

use std::ops::Range;
use std::path::{Path, PathBuf};

use client::{note, terminal};
use engine::verify::{Finding, Kind};
use protocol::ids::Offset;
use remote::inventory::Stored;
use remote::restore::{StoredLog, Survey};
use remote::{Suffix, block_on};
use tiering::gaps;

use super::bucket::{Bucket, Download, Selected};
use crate::tool_error::ToolResult;

#[derive(Default)]
pub struct Missing {
    /// Damage, and notes on what is harmless.
    pub findings: Vec<Finding>,
    /// Segments that could not be read, and that the log may not need.
    pub doubts: Vec<String>,
}

/// `None` if the segment was deleted since it was listed, or has a fault that [`check`] reports.
pub fn download(bucket: &Bucket, stored: &Stored) -> ToolResult<Option<Download>> {
    let result = match block_on(stored.inspect(&bucket.store))? {
        Ok(segment) => match bucket.download(&segment) {
            Ok(download) => return Ok(Some(download)),
            Err(error) => Err(error),
        },
        Err(_) => Ok(None),
    };
    let is_there = |it: &Stored| it.stem == stored.stem && it.is_uploaded();
    if list_again(bucket, stored).map_or(true, |all| all.iter().any(is_there)) {
        return result;
    }
    let stem = terminal::single_line(&stored.stem);
    note!("NOTE {stem} was deleted after it was listed");
    Ok(None)
}

/// What the named segments lack, and the offsets between them that no segment has.
pub fn check(bucket: &Bucket, partition: &Selected) -> ToolResult<Missing> {
    let first = Missing::of(bucket, &partition.0)?;
    if first.findings.is_empty() && first.doubts.is_empty() {
        return Ok(first);
    }
    let mut listed = list_again(bucket, &partition.0[0])?;
    let starts = partition.0[0].name.start..=partition.0[partition.0.len() - 1].name.start;
    listed.retain(|it| starts.contains(&it.name.start));
    let mut second = Missing::of(bucket, &listed)?;
    second.doubts.retain(|it| first.doubts.contains(it));
    let is_same = |a: &Finding, b: &Finding| (a.kind, &a.file) == (b.kind, &b.file);
    second
        .findings
        .retain(|it| first.findings.iter().any(|earlier| is_same(it, earlier)));
    Ok(second)
}

/// What the keys of a segment's partition have in common.
pub fn folder(segment: &Stored) -> PathBuf {
    Path::new(&segment.stem).with_file_name("")
}

impl Missing {
    fn of(bucket: &Bucket, listed: &[Stored]) -> ToolResult<Missing> {
        let survey = block_on(Survey::of(&bucket.store, listed))?;
        let (log, mut missing) = (survey.log.as_ref(), Missing::default());
        for (start, cause) in &survey.damaged {
            // Of several copies, the cause names the damaged one.
            let copies = listed.iter().filter(|it| it.name.start == *start);
            if let Some(stored) =
                copies.max_by_key(|it| (cause.contains(&it.stem), it.is_uploaded()))
            {
                let lost = lost_at_end(bucket, stored, log);
                missing.add(Kind::Missing, key_of_log(stored), cause, lost);
            }
        }
        for stored in listed.iter().filter(|it| !it.is_uploaded()) {
            missing.add_without_manifest(stored, log);
        }
        for gap in log.iter().flat_map(|it| &it.gaps) {
            let cause = "no complete segment has these offsets";
            missing.add(Kind::Missing, folder(&listed[0]), cause, gap.clone());
        }
        Ok(missing)
    }

    fn add_without_manifest(&mut self, stored: &Stored, log: Option<&StoredLog>) {
        let (start, none) = (stored.name.start, Range::default());
        let around = log.filter(|it| it.offsets.contains(&start));
        // Another replica's segment begins within the last complete one, and may end after it.
        let is_followed = |log: &StoredLog| log.segments.iter().any(|it| it.start >= start);
        let (kind, cause) = match around {
            Some(log) if log.gaps.iter().any(|it| it.contains(&start)) => {
                (Kind::Missing, "its manifest is missing")
            }
            Some(log) if is_followed(log) => (
                Kind::Note,
                "it has no manifest, and another segment has its first offset",
            ),
            _ if stored.object(Suffix::Indexes).is_none() => (
                Kind::Note,
                "it has no indexes and no manifest, as during its upload or deletion",
            ),
            _ => {
                return self.doubts.push(format!(
                    "{}.rsm-manifest is missing, so the segment cannot be read. It is lost, unless its upload or \
                     deletion is not complete; `chiplog tiered check` shows which",
                    terminal::single_line(&stored.stem)
                ));
            }
        };
        self.add(kind, key_of_log(stored), cause, none);
    }

    fn add(&mut self, kind: Kind, file: PathBuf, cause: &str, lost: Range<Offset>) {
        self.findings.push(Finding {
            kind,
            file,
            bytes: 0..0,
            lost,
            cause: cause.to_owned(),
        });
    }
}

fn list_again(bucket: &Bucket, stored: &Stored) -> ToolResult<Vec<Stored>> {
    let name = &stored.name;
    bucket.partition(&name.topic, name.topic_id, name.partition)
}

fn key_of_log(stored: &Stored) -> PathBuf {
    format!("{}.log", stored.stem).into()
}

/// The offsets of a damaged segment that lie before or after the log, where no gap shows them.
fn lost_at_end(bucket: &Bucket, stored: &Stored, log: Option<&StoredLog>) -> Range<Offset> {
    let key = format!("{}.{}", stored.stem, Suffix::Manifest.name());
    let segment = block_on(bucket.store.manifest(&key))
        .ok()
        .and_then(|it| it.segment);
    let held = log.map(|it| it.offsets.clone());
    let outside = segment.and_then(|it| gaps(held.into_iter(), it.start..it.end).pop());
    outside.unwrap_or_default()
}
