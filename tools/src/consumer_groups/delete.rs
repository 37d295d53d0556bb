//! `consumer-groups --delete` and `--delete-offsets`.

use std::io::Write;

use protocol::error::ErrorCode;
use serde_json::{Value, json};

use super::{ConsumerGroupCommandOptions, chosen_groups, print_error, topics};
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::tool_error::{ToolError, ToolResult};
use client::terminal;
use client::{ClientResult, ClientTopicPartition, ToolClientError, ToolClusterClient};

/// Deletes groups, and prints the errors.
pub fn delete_groups(
    client: &mut ToolClusterClient,
    options: &ConsumerGroupCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let mut deleted = Vec::new();
    let mut failed = Vec::new();
    let groups = chosen_groups(client, options)?;
    let bar = ToolProgressBar::new(
        "Deleting groups",
        ProgressBarUnit::Items,
        groups.len() as u64,
    );
    for group in bar.counting(groups) {
        match client.delete_group(&group) {
            Ok(()) => deleted.push(group),
            Err(error) => {
                client.note_lacking(&error);
                failed.push((group, error));
            }
        }
    }
    drop(bar);
    if options.output.is_json() {
        let deleted = deleted.iter().map(|group| (group, None));
        let failed = failed
            .iter()
            .map(|(id, error)| (id, Some(error_text(error))));
        let rows = deleted.chain(failed);
        let rows = rows.map(|(group, error)| json!({"group": group, "error": error}));
        return Ok(writeln!(out, "{}", Value::from_iter(rows))?);
    }
    if failed.is_empty() {
        writeln!(
            out,
            "Deletion of requested consumer groups ('{}') was successful.",
            terminal::cell(&deleted.join(", "))
        )?;
        return Ok(());
    }
    print_error(out, "Deletion of some consumer groups failed:")?;
    for (group, error) in failed {
        writeln!(
            out,
            "* Group '{}' could not be deleted due to: \
             java.util.concurrent.ExecutionException: {}",
            terminal::cell(&group),
            error_text(&error)
        )?;
    }
    if !deleted.is_empty() {
        writeln!(
            out,
            "\nThese consumer groups were deleted successfully: '{}', '",
            terminal::cell(&deleted.join("'"))
        )?;
    }
    Ok(())
}

/// Deletes offsets of a group, and prints the result for each partition.
pub fn delete_offsets(
    client: &mut ToolClusterClient,
    options: &ConsumerGroupCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let [group] = &options.group[..] else {
        return Err(ToolError::message(
            "Found multiple arguments for option group, but you asked for only one",
        ));
    };
    let (mut partitions, without) = topics::parse(&options.topic)?;
    let mut results: Vec<(ClientTopicPartition, ClientResult)> = Vec::new();
    for topic in without {
        match client.topic(&topic) {
            Ok(topic) => partitions.extend(topic.all_partitions()),
            Err(error) => results.push((ClientTopicPartition::new(topic, -1), Err(error))),
        }
    }
    partitions.sort();
    partitions.dedup();
    let responses = client.delete_offsets(group, &partitions);
    let first_error = match &responses {
        Ok(responses) => responses.values().find_map(|it| it.as_ref().err()),
        Err(error) => Some(error),
    };
    let errors = results.iter().filter_map(|(_, it)| it.as_ref().err());
    for error in errors.chain(first_error) {
        client.note_lacking(error);
    }
    if !options.output.is_json() {
        print_result(group, options, first_error, out)?;
    }
    match responses {
        Ok(responses) => results.extend(responses),
        Err(error) => {
            let text = error_text(&error);
            let rejected = |at| (at, Err(ToolClientError::Settings(text.clone())));
            results.extend(partitions.into_iter().map(rejected));
        }
    }
    results.sort_by_key(|(at, _)| format!("{}{}", at.topic, at.partition));
    if options.output.is_json() {
        let rows = results.iter().map(|(at, result)| {
            json!({
                "group": group,
                "topic": at.topic,
                "partition": (at.partition >= 0).then_some(at.partition),
                "error": result.as_ref().err().map(error_text),
            })
        });
        return Ok(writeln!(out, "{}", Value::from_iter(rows))?);
    }
    write!(out, "\n{:30} {:15} {:15}", "TOPIC", "PARTITION", "STATUS")?;
    for (at, result) in results {
        let partition = match at.partition {
            -1 => "Not Provided".to_owned(),
            index => index.to_string(),
        };
        let status = match result {
            Ok(()) => "Successful".to_owned(),
            Err(error) => format!("Error: :{}", error_text(&error)),
        };
        write!(out, "{:30} {partition:15} {status:15}", at.topic)?;
    }
    Ok(())
}

/// Formats an error as Java does. The text of [`ToolClientError::Settings`] is already formatted.
fn error_text(error: &ToolClientError) -> String {
    match error {
        ToolClientError::Settings(text) => text.clone(),
        error => format!("{}: {error}", error.java_class()),
    }
}

fn print_result(
    group: &str,
    options: &ConsumerGroupCommandOptions,
    error: Option<&ToolClientError>,
    out: &mut dyn Write,
) -> ToolResult {
    let Some(error) = error else {
        writeln!(
            out,
            "Request succeed for deleting offsets with topic {} group {group}",
            options.topic.join(", ")
        )?;
        return Ok(());
    };
    let text = match error.code() {
        Some(ErrorCode::InvalidGroupId) => format!("'{group}' is not valid."),
        Some(ErrorCode::GroupIdNotFound) => format!("'{group}' does not exist."),
        Some(ErrorCode::GroupAuthorizationFailed) => {
            format!("Access to '{group}' is not authorized.")
        }
        Some(ErrorCode::NonEmptyGroup) => format!(
            "Deleting offsets of a consumer group '{group}' is forbidden if the group is not empty."
        ),
        Some(
            ErrorCode::GroupSubscribedToTopic
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::UnknownTopicOrPartition,
        ) => "Encounter some partition level error, see the follow-up details:".to_owned(),
        code => format!(
            "Encounter some unknown error: {}",
            code.map_or("UNKNOWN_SERVER_ERROR", ErrorCode::name)
        ),
    };
    Ok(print_error(out, &text)?)
}
