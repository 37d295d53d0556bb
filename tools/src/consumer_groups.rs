//! `chiplog consumer-groups`: lists, describes and deletes groups, and resets or deletes their
//! offsets, with kafka-consumer-groups' flags and lines.

mod delete;
mod describe;
mod list;
mod rates;
mod reset;

use std::io::Write;
use std::process::ExitCode;

use clap::Args;
use security::re2_pattern;

use crate::group_command::{GroupKind, GroupOptions, ResetOffsetsFlags};
use crate::tool_error::{ToolError, ToolResult, run_tool};

const KIND: GroupKind = GroupKind::Consumer;

/// kafka-consumer-groups' options, under its names.
#[derive(Args)]
pub struct ConsumerGroupCommandOptions {
    #[command(flatten)]
    groups: GroupOptions,
    /// Check the syntax of a pattern for subscriptions, without a cluster.
    #[arg(long, value_name = "regex", conflicts_with_all = ["list", "describe", "delete", "reset_offsets", "delete_offsets"])]
    validate_regex: Option<String>,
    /// The topic whose offsets are reset or deleted, as `topic` or `topic:0,1,2`; may be given
    /// several times.
    #[arg(long, value_name = "topic")]
    topic: Vec<String>,
    /// Reset the offsets of all topics with committed offsets of the group.
    #[arg(long)]
    all_topics: bool,
    /// With --list the types of all groups, or only groups of these types.
    #[arg(long = "type", num_args = 0..=1, default_missing_value = "")]
    kind: Option<String>,
    /// With --describe, also the lag in seconds, the rates of writing and reading, and the time to catch up.
    #[arg(long, requires = "describe", conflicts_with_all = ["members", "state", "list", "delete", "reset_offsets", "delete_offsets"])]
    rates: bool,
    /// The timeout of each request to the cluster, in milliseconds.
    #[arg(long, value_name = "timeout (ms)", default_value_t = 5000)]
    timeout: u64,
    #[command(flatten)]
    reset: ResetOffsetsFlags,
}

pub fn run(options: &ConsumerGroupCommandOptions) -> ExitCode {
    if let Some(pattern) = &options.validate_regex {
        return run_tool(validate_regex, &pattern.as_str());
    }
    let groups = &options.groups;
    let client = check(options).and_then(|()| KIND.connect(groups, options.timeout));
    KIND.run(client, |client, out| {
        if groups.list {
            list::list(client, options, out)
        } else if groups.describe {
            describe::describe(client, options, out)
        } else if groups.delete {
            delete::delete_groups(client, groups, out)
        } else if groups.reset_offsets {
            reset::reset(client, options, out)
        } else {
            delete::delete_offsets(client, options, out)
        }
    })
}

fn validate_regex(pattern: &&str, out: &mut dyn Write) -> ToolResult {
    let verdict = re2_pattern::whole(pattern)
        .map_or_else(|cause| format!("invalid: {cause}"), |_| "valid".to_owned());
    Ok(writeln!(
        out,
        "The regular expression `{pattern}` is {verdict}."
    )?)
}

fn check(options: &ConsumerGroupCommandOptions) -> ToolResult {
    let groups = &options.groups;
    let action = groups.check(KIND)?;
    let has_topic = !options.topic.is_empty();
    ToolError::usage_if(
        groups.delete_offsets && (groups.group.is_empty() || !has_topic),
        "Option [delete-offsets] takes the following options: [group], [topic]",
    )?;
    ToolError::usage_if(
        groups.delete && has_topic,
        "The consumer does not support topic-specific offset deletion from a consumer group.",
    )?;
    if has_topic && (groups.list || groups.describe) {
        return Err(ToolError::conflict("topic", action));
    }
    if options.kind.is_some() && !groups.list {
        return Err(ToolError::unavailable("type"));
    }
    match groups.reset_offsets {
        true => options.reset.check(KIND),
        false => Ok(()),
    }
}
