//! `chiplog tiered check`: prints the differences between a bucket and a cluster, and deletes orphans on request.

use std::io::Write;
use std::process::ExitCode;

use clap::Args;
use client::{note, terminal};
use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use remote::block_on;
use serde_json::{Value, json};

use super::bucket::{Bucket, BucketOption, by_topic};
use super::compare::{self, Finding, Kind, OrphanRules};
use super::observe::Observation;
use crate::clock;
use crate::connection_options::ToolConnectionOptions;
use crate::tool_error::{ToolError, ToolResult};

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    connect: ToolConnectionOptions,
    #[command(flatten)]
    bucket: BucketOption,
    /// Delete what is listed as ORPHAN.
    #[arg(long)]
    delete_orphans: bool,
    /// Count the objects of this topic id as orphans. The cluster must not have the topic, and no other may need it.
    /// May be repeated.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    abandoned_topic_id: Vec<Uuid>,
    /// Do not report REPLACED segments as a loss. Those that the metadata lacks count as orphans.
    #[arg(long)]
    give_up_replaced: bool,
    /// Younger objects are never orphans.
    #[arg(long, value_name = "HOURS", default_value_t = 24)]
    min_age_hours: u32,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

pub fn run(options: &Options, out: &mut dyn Write) -> ToolResult<ExitCode> {
    let client = &mut options.connect.client("chiplog-tiered")?;
    let bucket = Bucket::open(&options.bucket.store_config)?;
    let old_until_ms = clock::now_millis() - i64::from(options.min_age_hours) * 3_600_000;
    let seen = Observation::of(client, &bucket, |_| true)?;
    if let Some((id, name)) = options
        .abandoned_topic_id
        .iter()
        .find_map(|it| seen.topics.get_key_value(it))
    {
        return Err(ToolError::message(format!(
            "The id {id} is not abandoned: it is that of the topic {name}."
        )));
    }
    // Topics that the client may not describe are not listed.
    for topic in by_topic(&seen.stored)
        .filter(|it| options.abandoned_topic_id.contains(&it[0].name.topic_id))
    {
        if let Err(error) = client.topic(&topic[0].name.topic)
            && error.code() != Some(ErrorCode::UnknownTopicOrPartition)
        {
            return Err(error.into());
        }
    }
    for text in seen.unchecked.values() {
        note!("WARN {}", terminal::single_line(text));
    }
    let rules = OrphanRules {
        abandoned: &options.abandoned_topic_id,
        old_until_ms,
        gives_up_replaced: options.give_up_replaced,
    };
    let findings = compare::findings(&seen, &rules);
    let losses = findings.iter().filter(|it| it.kind.is_loss()).count();
    let orphans = findings.iter().filter(|it| it.kind == Kind::Orphan).count();
    let keys = findings
        .iter()
        .filter(|_| options.delete_orphans)
        .flat_map(|it| it.orphaned_keys.clone());
    let keys = Vec::from_iter(keys);
    let (segments, deleted) = (seen.stored.len(), keys.len());
    if deleted > 0 {
        block_on(bucket.store.delete_keys(keys))?;
    }
    if options.json {
        let findings = Value::from_iter(
            findings
                .iter()
                .map(|it| json!({"kind": it.kind.name(), "text": it.text})),
        );
        let unchecked = Vec::from_iter(seen.unchecked.values());
        let all = json!({"segments": segments, "losses": losses, "orphans": orphans, "deletedObjects": deleted, "findings": findings, "unchecked": unchecked});
        writeln!(out, "{all:#}")?;
    } else {
        for Finding { kind, text, .. } in &findings {
            writeln!(out, "{} {}", kind.name(), terminal::single_line(text))?;
        }
        writeln!(
            out,
            "Segments: {segments}, losses: {losses}, orphans: {orphans}, deleted objects: {deleted}"
        )?;
    }
    if losses > 0 {
        return Ok(ExitCode::from(2));
    }
    match seen.unchecked.len() {
        0 => Ok(ExitCode::SUCCESS),
        count => Err(ToolError::message(format!(
            "ERROR The result is incomplete. Partitions that are not checked: {count}"
        ))),
    }
}
