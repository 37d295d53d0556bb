//! `chiplog tiered list`: prints what the keys in the bucket say.

use std::io::Write;

use clap::Args;
use client::{note, terminal};
use remote::Suffix;
use remote::inventory::Stored;

use super::bucket::{Bucket, BucketOption, by_partition, by_topic, last_upload};
use crate::table::TextTable;
use crate::tool_error::ToolResult;

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    bucket: BucketOption,
    /// Print the segments of this topic.
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Print a JSON array.
    #[arg(long)]
    json: bool,
}

pub fn run(options: &Options, out: &mut dyn Write) -> ToolResult {
    let bucket = Bucket::open(&options.bucket.store_config)?;
    let mut listed = match &options.topic {
        None => bucket.segments()?,
        Some(topic) => Vec::from_iter(bucket.select(topic)?.into_iter().flat_map(|it| it.0)),
    };
    note_incomplete(&listed);
    let table = match options.topic {
        None => topics(&listed),
        Some(_) => {
            listed.retain(Stored::is_uploaded);
            segments(&listed)
        }
    };
    Ok(table.print(options.json, out)?)
}

/// Keys do not show whether a broker is at work on such a segment.
fn note_incomplete(segments: &[Stored]) {
    let is_incomplete = |it: &&Stored| {
        Suffix::ALL
            .iter()
            .any(|suffix| it.object(*suffix).is_none())
    };
    let mut incomplete = segments.iter().filter(is_incomplete);
    if let Some(first) = incomplete.next() {
        note!(
            "NOTE Segments that lack an object: {}, such as {}. `chiplog segments verify --store-config` shows whether \
             records are missing.",
            1 + incomplete.count(),
            terminal::single_line(&first.stem)
        );
    }
}

fn topics(segments: &[Stored]) -> TextTable {
    let mut table = TextTable::new(&[
        "Topic",
        "TopicId",
        "Partitions",
        "Segments",
        "Bytes",
        "LastUpload",
    ]);
    for topic in by_topic(segments) {
        table.push(vec![
            topic[0].name.topic.clone(),
            topic[0].name.topic_id.to_string(),
            by_partition(topic).count().to_string(),
            topic.len().to_string(),
            topic.iter().map(Stored::bytes).sum::<u64>().to_string(),
            last_upload(topic),
        ]);
    }
    table
}

fn segments(segments: &[Stored]) -> TextTable {
    let mut table = TextTable::new(&["Partition", "StartOffset", "Bytes", "Uploaded", "Key"]);
    for segment in segments {
        table.push(vec![
            segment.name.partition.to_string(),
            segment.name.start.to_string(),
            segment.bytes().to_string(),
            last_upload(std::slice::from_ref(segment)),
            format!("{}.log", segment.stem),
        ]);
    }
    table
}
