//! What `consumer-groups`, `share-groups` and `streams-groups` share: options, the choice of groups, and errors.
//!
//! Like Kafka's tools, they print errors to standard output. If the cluster rejects a request, only `streams-groups`
//! exits with code 1. All do if the cluster is not available or the input is invalid.

pub mod columns;
pub mod delete;
pub mod list;
pub mod new_offsets;
mod options;
pub mod print_plans;
pub mod reset_plan;
pub mod reset_time;
pub mod topics;

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use protocol::messages::list_groups::ListedGroup;
use serde_json::Value;

use crate::java_order::{java_hash, map_order};
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::tool_error::{ToolError, ToolResult};
use client::{ClientResult, ToolClientError, ToolClusterClient, note, terminal};

pub use options::{GroupOptions, ResetMode, ResetOffsetsFlags};

/// The groups that a command is about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum GroupKind {
    /// Those of the type `consumer`, and classic groups of consumers.
    Consumer,
    Share,
    Streams,
}

impl GroupKind {
    pub fn title(self) -> &'static str {
        match self {
            GroupKind::Consumer => "Consumer",
            GroupKind::Share => "Share",
            GroupKind::Streams => "Streams",
        }
    }

    pub fn name(self) -> String {
        self.title().to_lowercase()
    }

    /// Returns all groups of this kind or those in `states`, in the order of Kafka's tool.
    pub fn list(
        self,
        client: &mut ToolClusterClient,
        states: &[String],
    ) -> ClientResult<Vec<ListedGroup<'static>>> {
        let groups = match self {
            GroupKind::Consumer => client.list_groups(states, &[])?,
            GroupKind::Share | GroupKind::Streams => {
                client.list_all_groups(states, &[self.name()])?
            }
        };
        Ok(map_order(groups, |it| java_hash(&it.group_id)))
    }

    /// Returns the selected groups, in the order of Kafka's tool.
    pub fn chosen(
        self,
        client: &mut ToolClusterClient,
        options: &GroupOptions,
    ) -> ToolResult<Vec<String>> {
        if options.all_groups {
            let listed = self.list(client, &[])?.into_iter();
            return Ok(listed.map(|it| it.group_id.into_owned()).collect());
        }
        let mut groups = options.group.clone();
        groups.sort();
        groups.dedup();
        Ok(map_order(groups, |group| java_hash(group)))
    }

    /// Calls `describe` for each group. It prints the group, or returns its JSON. Of several groups, one that fails
    /// is left out with a warning.
    pub fn describe_each(
        self,
        client: &mut ToolClusterClient,
        ids: &[String],
        mut describe: impl FnMut(&mut ToolClusterClient, &str) -> ToolResult<Option<Value>>,
    ) -> ToolResult<Value> {
        let bar = ToolProgressBar::beside_output(
            "Describing groups",
            ProgressBarUnit::Items,
            ids.len() as u64,
        );
        let mut described = Vec::new();
        for id in bar.counting(ids) {
            match describe(client, id) {
                Err(ToolError::Client(error)) if ids.len() > 1 => {
                    self.warn_undescribed(client, id, &error)
                }
                json => described.extend(json?),
            }
        }
        Ok(described.into())
    }

    pub fn warn_undescribed(
        self,
        client: &mut ToolClusterClient,
        id: &str,
        error: &ToolClientError,
    ) {
        let (title, id) = (self.title(), terminal::cell(id));
        client.warn_lacking(&format!("{title} group '{id}' cannot be described"), error);
    }

    pub fn connect(self, options: &GroupOptions, timeout_ms: u64) -> ToolResult<ToolClusterClient> {
        let client_id = format!("chiplog-{}-groups", self.name());
        options
            .connect
            .client_with(&client_id, Some(Duration::from_millis(timeout_ms)))
    }

    /// Runs the command's action, and prints its failure.
    pub fn run(
        self,
        client: ToolResult<ToolClusterClient>,
        act: impl FnOnce(&mut ToolClusterClient, &mut dyn Write) -> ToolResult,
    ) -> ExitCode {
        let out = &mut terminal::stdout();
        let mut client = match client {
            Ok(client) => client,
            Err(failure) => return self.fail(&failure, ExitCode::FAILURE, out),
        };
        let acted = act(&mut client, out).and_then(|()| Ok(out.flush()?));
        let Err(failure) = acted.and_then(|()| ToolError::if_incomplete(&client)) else {
            return ExitCode::SUCCESS;
        };
        let is_rejection = !client.is_incomplete()
            && matches!(&failure, ToolError::Client(error) if !error.is_unavailable());
        let fails = !is_rejection || self == GroupKind::Streams;
        self.fail(&failure, ExitCode::from(u8::from(fails)), out)
    }

    /// Prints a failure. Returns `code` for one that Kafka's tool prints to standard output.
    fn fail(self, failure: &ToolError, code: ExitCode, out: &mut dyn Write) -> ExitCode {
        let cause = match failure {
            _ if failure.is_broken_pipe() => return ExitCode::FAILURE,
            ToolError::Usage(_)
            | ToolError::Incomplete
            | ToolError::Output(_)
            | ToolError::Store(_) => {
                note!("{failure}");
                return ExitCode::FAILURE;
            }
            ToolError::Client(error) => format!("{}: {error}", error.java_class()),
            ToolError::Message(_) | ToolError::Terse(_) | ToolError::Setting(_) => {
                failure.to_string()
            }
        };
        let text = format!(
            "Executing {} group command failed due to {cause}",
            self.name()
        );
        print_error(out, &text).map_or(ExitCode::FAILURE, |()| code)
    }
}

/// Prints an error as Kafka's tools do.
pub fn print_error(out: &mut dyn Write, text: &str) -> io::Result<()> {
    writeln!(out, "\nError: {}", terminal::cell(text))
}
