//! `chiplog groups`: lists the groups of all types, with kafka-groups' flags and lines.

use std::io::Write;

use clap::Args;
use protocol::messages::list_groups::ListedGroup;
use serde_json::{Value, json};

use crate::connection_options::{ToolConnectionOptions, ToolOutputFormatOptions};
use crate::java_order::{java_hash, map_order};
use crate::tool_error::{ToolError, ToolResult};
use client::terminal;

const TYPES: [&str; 4] = ["Classic", "Consumer", "Share", "Streams"];

/// kafka-groups' options, under its names.
#[derive(Args)]
pub struct GroupsCommandOptions {
    #[command(flatten)]
    connect: ToolConnectionOptions,
    /// List the groups.
    #[arg(long, required = true)]
    list: bool,
    /// Only groups of this type.
    #[arg(long, value_name = "type", value_parser = TYPES, ignore_case = true, conflicts_with = "kind")]
    group_type: Option<String>,
    /// Only groups with this protocol type, such as consumer or connect.
    #[arg(long, value_name = "protocol", conflicts_with = "kind")]
    protocol: Option<String>,
    /// Only groups of consumers: those of the type consumer, and classic ones with that protocol or none.
    #[arg(long, group = "kind")]
    consumer: bool,
    /// Only share groups.
    #[arg(long, group = "kind")]
    share: bool,
    /// Only streams groups.
    #[arg(long, group = "kind")]
    streams: bool,
    #[command(flatten)]
    output: ToolOutputFormatOptions,
}

impl GroupsCommandOptions {
    fn selects(&self, group: &ListedGroup<'_>) -> bool {
        let has_type = |name: &str| group.group_type.eq_ignore_ascii_case(name);
        let protocol = &*group.protocol_type;
        self.group_type.as_deref().is_none_or(has_type)
            && self.protocol.as_deref().is_none_or(|it| it == protocol)
            && (!self.consumer || has_type("consumer") || matches!(protocol, "consumer" | ""))
            && (!self.share || has_type("share"))
            && (!self.streams || has_type("streams"))
    }
}

pub fn run(options: &GroupsCommandOptions, out: &mut dyn Write) -> ToolResult {
    let mut client = options.connect.client("chiplog-groups")?;
    let mut groups = map_order(client.list_all_groups(&[], &[])?, |it| {
        java_hash(&it.group_id)
    });
    groups.retain(|group| options.selects(group));
    if options.output.is_json() {
        let rows = groups.iter().map(|group| {
            json!({"group": group.group_id, "type": type_name(group), "protocol": group.protocol_type})
        });
        writeln!(out, "{}", Value::from_iter(rows))?;
        return ToolError::if_incomplete(&client);
    }
    let rows = groups
        .iter()
        .map(|it| [&*it.group_id, type_name(it), &*it.protocol_type].map(terminal::cell));
    let rows: Vec<_> = rows.collect();
    let width = rows
        .iter()
        .flatten()
        .map(|it| it.chars().count())
        .fold(20, usize::max);
    writeln!(
        out,
        "{:width$} {:width$} {:width$}",
        "GROUP", "TYPE", "PROTOCOL"
    )?;
    for [group, kind, protocol] in rows {
        writeln!(out, "{group:width$} {kind:width$} {protocol:width$} ")?;
    }
    ToolError::if_incomplete(&client)
}

/// Empty if the broker is older than Kafka 3.8.
fn type_name(group: &ListedGroup<'_>) -> &'static str {
    let known = TYPES
        .into_iter()
        .find(|it| it.eq_ignore_ascii_case(&group.group_type));
    known.unwrap_or(if group.group_type.is_empty() {
        ""
    } else {
        "Unknown"
    })
}
