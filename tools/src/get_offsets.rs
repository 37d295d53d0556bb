//! `chiplog get-offsets`: offsets of partitions, with kafka-get-offsets' flags and lines.

mod partition_rules;

use std::collections::BTreeMap;
use std::io::Write;
use std::process::ExitCode;

use clap::Args;
use serde_json::json;

use crate::connection_options::{ToolConnectionOptions, ToolOutputFormatOptions};
use crate::tool_error::{ToolError, ToolResult, exit_code};
use crate::topic_filter::is_internal;
use client::{ClientIsolationLevel, ClientTopicPartition, OffsetSpec};
use client::{note, terminal};

use partition_rules::TopicPartitionFilter;

/// kafka-get-offsets' options, under its names.
#[derive(Args)]
pub struct GetOffsetsCommandOptions {
    #[command(flatten)]
    connect: ToolConnectionOptions,
    /// Comma separated list of topic-partition patterns: a regular expression for topics, then
    /// optionally a colon and a partition, or a range of them such as 0-3, 5- or -3 (the upper
    /// bound is not part of it).
    #[arg(long, value_name = "topic1:1,topic2:0-3,topic3,topic4:5-,topic5:-3")]
    topic_partitions: Option<String>,
    /// A regular expression for the topics. Without it, all topics.
    #[arg(long, value_name = "topic")]
    topic: Option<String>,
    /// Comma separated list of partition ids. Without it, all partitions.
    #[arg(long, value_name = "partition ids")]
    partitions: Option<String>,
    /// Which offset: a timestamp in milliseconds for the first record not older, or -1 or latest,
    /// -2 or earliest, -3 or max-timestamp, -4 or earliest-local, -5 or latest-tiered, -6 or
    /// earliest-pending-upload.
    #[arg(long, default_value = "latest", allow_hyphen_values = true)]
    time: String,
    /// Leave internal topics out.
    #[arg(long)]
    exclude_internal_topics: bool,
    #[command(flatten)]
    output: ToolOutputFormatOptions,
}

pub fn run(options: &GetOffsetsCommandOptions) -> ExitCode {
    let result = get_offsets(options, &mut terminal::stdout());
    exit_code(result, |failure| note!("Error occurred: {failure}"))
}

fn get_offsets(options: &GetOffsetsCommandOptions, out: &mut dyn Write) -> ToolResult {
    let spec = offset_spec(&options.time)?;
    let rules = TopicPartitionFilter::new(
        options.topic_partitions.as_deref(),
        options.topic.as_deref(),
        options.partitions.as_deref(),
    )?;
    let mut client = options.connect.client("GetOffsetShell")?;
    let mut wanted = BTreeMap::new();
    for topic in client.all_topics()? {
        if options.exclude_internal_topics && is_internal(&topic) {
            continue;
        }
        for at in topic.all_partitions() {
            if rules.allow(&at)? {
                wanted.insert(at, spec);
            }
        }
    }
    if wanted.is_empty() {
        return Err(ToolError::message(
            "Could not match any topic-partitions with the specified filters",
        ));
    }
    let mut found: BTreeMap<String, (ClientTopicPartition, i64)> = BTreeMap::new();
    let mut is_complete = true;
    for (at, response) in client.list_offsets(&wanted, ClientIsolationLevel::ReadUncommitted)? {
        match response {
            Ok(-1) => {}
            Ok(offset) => {
                // Sorted as texts: `topic-10` comes before `topic-2`.
                found.insert(at.to_string(), (at, offset));
            }
            Err(error) => {
                note!(
                    "Skip getting offsets for topic-partition {at} due to error: {}: {error}",
                    error.java_class()
                );
                is_complete = false;
            }
        }
    }
    if options.output.is_json() {
        let rows = found.values().map(
            |(at, offset)| json!({"topic": at.topic, "partition": at.partition, "offset": offset}),
        );
        writeln!(out, "{}", json!(rows.collect::<Vec<_>>()))?;
    } else {
        for (at, offset) in found.values() {
            writeln!(out, "{}:{}:{offset}", at.topic, at.partition)?;
        }
    }
    match is_complete {
        true => Ok(()),
        false => Err(ToolError::message(
            "The offsets of some partitions are not known",
        )),
    }
}

fn offset_spec(text: &str) -> ToolResult<OffsetSpec> {
    Ok(match text {
        "latest" | "-1" => OffsetSpec::Latest,
        "earliest" | "-2" => OffsetSpec::Earliest,
        "max-timestamp" | "-3" => OffsetSpec::MaxTimestamp,
        "earliest-local" | "-4" => OffsetSpec::EarliestLocal,
        "latest-tiered" | "-5" => OffsetSpec::LatestTiered,
        "earliest-pending-upload" | "-6" => OffsetSpec::EarliestPendingUpload,
        number => OffsetSpec::Timestamp(number.parse().map_err(|_| {
            ToolError::message(format!(
                "Malformed time argument {number}. Please use -1 or latest / -2 or earliest / \
                 -3 or max-timestamp / -4 or earliest-local / -5 or latest-tiered, or a \
                 specified long format timestamp"
            ))
        })?),
    })
}
