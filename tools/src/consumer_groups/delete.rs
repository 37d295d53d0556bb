//! `consumer-groups --delete` and `--delete-offsets`. The lines are those of Kafka 3.9, but those of Kafka 4.3 if all
//! groups have the type `consumer`.

use std::io::Write;

use protocol::error::ErrorCode;
use serde_json::{Value, json};

use super::{ConsumerGroupCommandOptions, chosen_groups, print_error, topics};
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::table::or_nothing;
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
    let has_consumer_type =
        !groups.is_empty() && groups.iter().all(|it| client.has_consumer_type(it));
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
    let deleted: Vec<_> = deleted.iter().map(|it| terminal::cell(it)).collect();
    if failed.is_empty() {
        let names = deleted.join(if has_consumer_type { "', '" } else { ", " });
        writeln!(
            out,
            "Deletion of requested consumer groups ('{names}') was successful."
        )?;
        return Ok(());
    }
    let (wrapper, names) = match has_consumer_type {
        true => ("", deleted.join("', '")),
        false => (
            "java.util.concurrent.ExecutionException: ",
            deleted.join("'") + "', ",
        ),
    };
    print_error(out, "Deletion of some consumer groups failed:")?;
    for (group, error) in failed {
        let (group, error) = (terminal::cell(&group), error_text(&error));
        writeln!(
            out,
            "* Group '{group}' could not be deleted due to: {wrapper}{error}"
        )?;
    }
    if !deleted.is_empty() {
        writeln!(
            out,
            "\nThese consumer groups were deleted successfully: '{names}'"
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
    let is_of_kafka_4 = !options.output.is_json() && client.has_consumer_type(group);
    let responses = client.delete_offsets(group, &partitions);
    let first_error = match &responses {
        Ok(responses) => responses.values().find_map(|it| it.as_ref().err()),
        Err(error) => Some(error),
    };
    let errors = results.iter().filter_map(|(_, it)| it.as_ref().err());
    for error in errors.chain(first_error) {
        client.note_lacking(error);
    }
    if is_of_kafka_4 {
        print_result_of_consumer_type(group, first_error, out)?;
    } else if !options.output.is_json() {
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
    if is_of_kafka_4 {
        return print_fitted_table(&results, out);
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

fn print_fitted_table(
    results: &[(ClientTopicPartition, ClientResult)],
    out: &mut dyn Write,
) -> ToolResult {
    let width = results
        .iter()
        .map(|(at, _)| at.topic.len())
        .fold(15, usize::max);
    writeln!(out, "\n{:width$} PARTITION  {:15}", "TOPIC", "STATUS")?;
    for (at, result) in results {
        let partition = or_nothing(Some(at.partition).filter(|it| *it >= 0));
        let status = match result {
            Ok(()) => "Successful".to_owned(),
            Err(error) => format!("Error: {}", error_text(error)),
        };
        writeln!(out, "{:width$} {partition:10} {status:15}", at.topic)?;
    }
    Ok(())
}

fn print_result_of_consumer_type(
    group: &str,
    error: Option<&ToolClientError>,
    out: &mut dyn Write,
) -> ToolResult {
    use ErrorCode as E;
    let Some(error) = error else {
        let group = terminal::cell(group);
        return Ok(writeln!(
            out,
            "Request succeeded for deleting offsets from group {group}."
        )?);
    };
    let text = match error.code().unwrap_or(E::UnknownServerError) {
        E::InvalidGroupId | E::GroupIdNotFound | E::GroupAuthorizationFailed | E::NonEmptyGroup => {
            error.to_string()
        }
        E::GroupSubscribedToTopic | E::TopicAuthorizationFailed | E::UnknownTopicOrPartition => {
            "Encountered some partition-level error, see the follow-up details.".to_owned()
        }
        code => format!("Encountered some unknown error: {}", code.name()),
    };
    Ok(print_error(out, &text)?)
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
