//! `chiplog tiered list`: prints what the keys in the bucket say.

use std::io::Write;

use clap::Args;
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
    let table = match &options.topic {
        None => topics(&bucket.segments()?),
        Some(topic) => segments(&bucket.segments_at(topic)?),
    };
    Ok(table.print(options.json, out)?)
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
