//! `chiplog consumer-groups`: lists, describes and deletes groups, and resets or deletes their
//! offsets, with kafka-consumer-groups' flags and lines.
//!
//! Like Kafka's tool, it prints errors to standard output, and exits with code 0 if the cluster
//! rejects a request. If the cluster is not available or the input is invalid, the code is 1.

mod delete;
mod describe;
mod list;
mod reset;
mod reset_plan;
mod reset_time;
mod topics;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use security::re2_pattern;

use crate::connection_options::{ToolConnectionOptions, ToolOutputFormatOptions, given_names};
use crate::java_order::{java_hash, map_order};
use crate::tool_error::{ToolError, ToolResult, run_tool};
use client::ToolClusterClient;
use client::{note, terminal};

/// kafka-consumer-groups' options, under its names.
#[derive(Args)]
pub struct ConsumerGroupCommandOptions {
    #[command(flatten)]
    connect: ToolConnectionOptions,
    #[command(flatten)]
    action: ConsumerGroupCommandActionFlags,
    /// The consumer group; may be given several times.
    #[arg(long, value_name = "consumer group")]
    group: Vec<String>,
    /// Apply to all consumer groups.
    #[arg(long)]
    all_groups: bool,
    /// The topic whose offsets are reset or deleted, as `topic` or `topic:0,1,2`; may be given
    /// several times.
    #[arg(long, value_name = "topic")]
    topic: Vec<String>,
    /// Reset the offsets of all topics with committed offsets of the group.
    #[arg(long)]
    all_topics: bool,
    /// Describe the members of the group.
    #[arg(long)]
    members: bool,
    /// Describe more: the partitions of each member, and the epochs of a group of the type consumer.
    #[arg(long)]
    verbose: bool,
    /// Describe the offsets of the group; this is the default of --describe.
    #[arg(long)]
    offsets: bool,
    /// With --describe, the state of the group. With --list, the states of all groups, or only
    /// groups in these states.
    #[arg(long, num_args = 0..=1, default_missing_value = "")]
    state: Option<String>,
    /// With --list the types of all groups, or only groups of these types.
    #[arg(long = "type", num_args = 0..=1, default_missing_value = "")]
    kind: Option<String>,
    /// The timeout of each request to the cluster, in milliseconds.
    #[arg(long, value_name = "timeout (ms)", default_value_t = 5000)]
    timeout: u64,
    #[command(flatten)]
    reset: ResetOffsetsFlags,
    #[command(flatten)]
    output: ToolOutputFormatOptions,
}

/// The action; exactly one is required.
#[derive(Args)]
struct ConsumerGroupCommandActionFlags {
    /// List all consumer groups.
    #[arg(long)]
    list: bool,
    /// Describe groups and how far they lag behind.
    #[arg(long)]
    describe: bool,
    /// Delete groups with their offsets.
    #[arg(long)]
    delete: bool,
    /// Reset offsets of groups without members.
    #[arg(long)]
    reset_offsets: bool,
    /// Delete offsets of a group.
    #[arg(long)]
    delete_offsets: bool,
    /// Check the syntax of a pattern for subscriptions, without a cluster.
    #[arg(long, value_name = "regex", conflicts_with_all = ["list", "describe", "delete", "reset_offsets", "delete_offsets"])]
    validate_regex: Option<String>,
}

/// How to reset offsets.
#[derive(Args)]
struct ResetOffsetsFlags {
    /// Only print the new offsets; this is the default.
    #[arg(long)]
    dry_run: bool,
    /// Commit the new offsets.
    #[arg(long)]
    execute: bool,
    /// Print the plan as CSV, for --from-file.
    #[arg(long)]
    export: bool,
    /// Reset to this offset.
    #[arg(long, value_name = "offset", allow_negative_numbers = true)]
    to_offset: Option<i64>,
    /// Reset to the offsets in a CSV file.
    #[arg(long, value_name = "path to CSV file")]
    from_file: Option<PathBuf>,
    /// Reset to the first offset not older than 'YYYY-MM-DDTHH:mm:SS.sss'.
    #[arg(long, value_name = "datetime")]
    to_datetime: Option<String>,
    /// Reset to the first offset not older than 'PnDTnHnMnS' before now.
    #[arg(long, value_name = "duration")]
    by_duration: Option<String>,
    /// Reset to the earliest offset.
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the latest offset.
    #[arg(long)]
    to_latest: bool,
    /// Reset to the current offset.
    #[arg(long)]
    to_current: bool,
    /// Shift the current offset by this number, which may be negative.
    #[arg(long, value_name = "number-of-offsets", allow_negative_numbers = true)]
    shift_by: Option<i64>,
}

impl ResetOffsetsFlags {
    /// Returns the given options that determine the new offsets; there must be exactly one.
    fn scenarios(&self) -> Vec<&'static str> {
        let all = [
            ("to-offset", self.to_offset.is_some()),
            ("shift-by", self.shift_by.is_some()),
            ("to-datetime", self.to_datetime.is_some()),
            ("by-duration", self.by_duration.is_some()),
            ("to-earliest", self.to_earliest),
            ("to-latest", self.to_latest),
            ("to-current", self.to_current),
            ("from-file", self.from_file.is_some()),
        ];
        given_names(all).collect()
    }
}

pub fn run(options: &ConsumerGroupCommandOptions) -> ExitCode {
    if let Some(pattern) = &options.action.validate_regex {
        return run_tool(validate_regex, &pattern.as_str());
    }
    let out = &mut terminal::stdout();
    let timeout = Duration::from_millis(options.timeout);
    let client = check(options).and_then(|()| {
        let connect = &options.connect;
        connect.client_with("chiplog-consumer-groups", Some(timeout))
    });
    let mut client = match client {
        Ok(client) => client,
        Err(failure) => return fail(&failure, ExitCode::FAILURE, out),
    };
    let acted = act(&mut client, options, out).and_then(|()| Ok(out.flush()?));
    match acted.and_then(|()| ToolError::if_incomplete(&client)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            let is_rejection = !client.is_incomplete()
                && matches!(&failure, ToolError::Client(error) if !error.is_unavailable());
            fail(&failure, ExitCode::from(u8::from(!is_rejection)), out)
        }
    }
}

fn validate_regex(pattern: &&str, out: &mut dyn Write) -> ToolResult {
    let verdict = re2_pattern::whole(pattern)
        .map_or_else(|cause| format!("invalid: {cause}"), |_| "valid".to_owned());
    Ok(writeln!(
        out,
        "The regular expression `{pattern}` is {verdict}."
    )?)
}

/// Prints a failure. Returns `code` for one that Kafka's tool prints to standard output.
fn fail(failure: &ToolError, code: ExitCode, out: &mut dyn Write) -> ExitCode {
    let cause = match failure {
        _ if failure.is_broken_pipe() => return ExitCode::FAILURE,
        ToolError::Usage(_) | ToolError::Incomplete | ToolError::Output(_) => {
            note!("{failure}");
            return ExitCode::FAILURE;
        }
        ToolError::Client(error) => format!("{}: {error}", error.java_class()),
        ToolError::Message(_) | ToolError::Terse(_) | ToolError::Setting(_) => failure.to_string(),
    };
    let text = format!("Executing consumer group command failed due to {cause}");
    print_error(out, &text).map_or(ExitCode::FAILURE, |()| code)
}

fn act(
    client: &mut ToolClusterClient,
    options: &ConsumerGroupCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let action = &options.action;
    if action.list {
        list::list(client, options, out)
    } else if action.describe {
        describe::describe(client, options, out)
    } else if action.delete {
        delete::delete_groups(client, options, out)
    } else if action.reset_offsets {
        reset::reset(client, options, out)
    } else {
        delete::delete_offsets(client, options, out)
    }
}

/// Prints an error as Kafka's tool does.
fn print_error(out: &mut dyn Write, text: &str) -> io::Result<()> {
    writeln!(out, "\nError: {}", terminal::cell(text))
}

/// Returns the selected groups, in the order of Kafka's tool.
fn chosen_groups(
    client: &mut ToolClusterClient,
    options: &ConsumerGroupCommandOptions,
) -> ToolResult<Vec<String>> {
    let groups: Vec<String> = match options.all_groups {
        true => {
            let listed = client.list_groups(&[], &[])?.into_iter();
            listed.map(|group| group.group_id.into_owned()).collect()
        }
        false => {
            let mut groups = options.group.clone();
            groups.sort();
            groups.dedup();
            groups
        }
    };
    Ok(map_order(groups, |group| java_hash(group)))
}

fn check(options: &ConsumerGroupCommandOptions) -> ToolResult {
    let action = &options.action;
    let actions = [
        ("list", action.list),
        ("describe", action.describe),
        ("delete", action.delete),
        ("reset-offsets", action.reset_offsets),
        ("delete-offsets", action.delete_offsets),
    ];
    let mut chosen = given_names(actions);
    let (Some(action_name), None) = (chosen.next(), chosen.next()) else {
        return Err(ToolError::usage(
            "Command must include exactly one action: --list, --describe, --delete, \
             --reset-offsets, --delete-offsets",
        ));
    };
    check_scope(options, action_name)?;
    check_report(options)?;
    let has_states = action.describe || action.list;
    let inapplicable = [
        ("members", options.members && !action.describe),
        ("verbose", options.verbose && !action.describe),
        ("offsets", options.offsets && !action.describe),
        ("state", options.state.is_some() && !has_states),
        ("type", options.kind.is_some() && !action.list),
    ];
    if let Some(name) = given_names(inapplicable).next() {
        return Err(ToolError::usage(format!(
            "Option(s) [{name}] are unavailable given other options on the command line"
        )));
    }
    match action.reset_offsets {
        true => check_reset(options),
        false => Ok(()),
    }
}

/// Checks the options that select groups and topics.
fn check_scope(options: &ConsumerGroupCommandOptions, action_name: &str) -> ToolResult {
    let action = &options.action;
    let needs_groups = action.describe || action.delete || action.reset_offsets;
    if needs_groups && options.group.is_empty() && !options.all_groups {
        return Err(ToolError::usage(format!(
            "Option [{action_name}] takes one of these options: [group], [all-groups]"
        )));
    }
    if action.delete_offsets && (options.group.is_empty() || options.topic.is_empty()) {
        return Err(ToolError::usage(
            "Option [delete-offsets] takes the following options: [group], [topic]",
        ));
    }
    if !options.group.is_empty() && options.all_groups {
        return Err(ToolError::conflict("group", "all-groups"));
    }
    if !options.group.is_empty() && action.list {
        return Err(ToolError::conflict("group", "list"));
    }
    if action.delete && !options.topic.is_empty() {
        return Err(ToolError::usage(
            "The consumer does not support topic-specific offset deletion from a consumer group.",
        ));
    }
    if !options.topic.is_empty() && (action.list || action.describe) {
        return Err(ToolError::conflict("topic", action_name));
    }
    Ok(())
}

/// Checks that `--describe` has at most one kind of report.
fn check_report(options: &ConsumerGroupCommandOptions) -> ToolResult {
    let described = [options.members, options.offsets, options.state.is_some()];
    let described = described.iter().filter(|given| **given).count();
    if options.action.describe && described > 1 {
        return Err(ToolError::usage(
            "Option [describe] takes at most one of these options: [members], [offsets], [state]",
        ));
    }
    if options.action.describe && !options.state.as_deref().unwrap_or("").is_empty() {
        return Err(ToolError::usage(
            "Option [describe] does not take a value for [state]",
        ));
    }
    Ok(())
}

fn check_reset(options: &ConsumerGroupCommandOptions) -> ToolResult {
    let reset = &options.reset;
    if reset.dry_run && reset.execute {
        return Err(ToolError::usage(
            "Option [reset-offsets] only accepts one of [execute] and [dry-run]",
        ));
    }
    if !reset.dry_run && !reset.execute {
        note!("WARN: No action will be performed as the --execute option is missing.");
    }
    match &reset.scenarios()[..] {
        [] => Err(ToolError::usage(
            "Option '[reset-offsets]' requires one of the following scenarios: [to-offset], \
             [shift-by], [to-datetime], [by-duration], [to-earliest], [to-latest], [to-current], \
             [from-file]",
        )),
        [_] => Ok(()),
        [one, other, ..] => Err(ToolError::conflict(one, other)),
    }
}
