//! `topics --create`, and `--replica-assignment`, which `--alter` has too.

use std::io::Write;

use protocol::error::ErrorCode;
use protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};

use super::TopicCommandOptions;
use crate::connection_options::required;
use crate::tool_error::{ToolError, ToolResult};
use client::{ToolClientError, ToolClusterClient};

pub fn create(
    client: &mut ToolClusterClient,
    options: &TopicCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let name = required(options.topic.as_deref(), "topic")?;
    let assignment = assignment(options)?;
    let configs = configs(&options.config)?;
    if name.contains(['.', '_']) {
        writeln!(
            out,
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore \
             ('_') could collide. To avoid issues it is best to use either, but not both."
        )?;
    }
    if !(1..=i32::from(i16::MAX)).contains(&options.replication_factor.unwrap_or(1)) {
        return Err(ToolError::message(
            "The replication factor must be between 1 and 32767 inclusive",
        ));
    }
    if options.partitions.is_some_and(|partitions| partitions < 1) {
        return Err(ToolError::message("The partitions must be greater than 0"));
    }
    let assignments = (0..).zip(assignment.iter().flatten());
    let assignments = assignments.map(|(partition_index, brokers)| CreatableReplicaAssignment {
        partition_index,
        broker_ids: brokers.clone(),
    });
    let is_assigned = assignment.is_some();
    let by_count = |count: Option<i32>| match is_assigned {
        true => -1,
        false => count.unwrap_or(-1),
    };
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: name.into(),
            num_partitions: by_count(options.partitions),
            replication_factor: by_count(options.replication_factor) as i16,
            assignments: assignments.collect(),
            configs,
            ..CreatableTopic::default()
        }],
        timeout_ms: client.settings().request_timeout.as_millis() as i32,
        validate_only: false,
    };
    let response = client.retry(|client| {
        let response = client.send_to_controller(&request)?;
        let unknown = || ToolClientError::of(ErrorCode::UnknownServerError);
        let topic = response.topics.into_iter().next().ok_or_else(unknown)?;
        ToolClientError::check_item(topic.error_code, topic.error_message)
    })?;
    match response {
        Err(ToolClientError::Rejected { code, .. })
            if options.if_not_exists && code == ErrorCode::TopicAlreadyExists.code() => {}
        response => {
            response?;
            writeln!(out, "Created topic {name}.")?;
        }
    }
    Ok(())
}

fn configs(given: &[String]) -> ToolResult<Vec<CreatableTopicConfig<'static>>> {
    let config = |text: &String| match text.split_once('=') {
        Some((key, value)) if !value.trim().is_empty() && !value.contains('=') => {
            Ok(CreatableTopicConfig {
                name: key.trim().to_owned().into(),
                value: Some(value.trim().to_owned().into()),
            })
        }
        _ => Err(ToolError::message(
            "requirement failed: Invalid topic config: all configs to be added must be in the \
             format \"key=val\".",
        )),
    };
    given.iter().map(config).collect()
}

/// Returns the brokers of each partition in `--replica-assignment`: `1:2,2:3` are two partitions
/// with two replicas each.
pub fn assignment(options: &TopicCommandOptions) -> ToolResult<Option<Vec<Vec<i32>>>> {
    match options.replica_assignment.as_deref() {
        None | Some("") => Ok(None),
        Some(text) => parse_assignment(text).map(Some),
    }
}

fn parse_assignment(text: &str) -> ToolResult<Vec<Vec<i32>>> {
    let mut partitions: Vec<Vec<i32>> = Vec::new();
    for (at, list) in text.split(',').enumerate() {
        let brokers = list.split(':').map(str::trim).map(|id| {
            id.parse::<i32>()
                .map_err(|_| ToolError::message(format!("For input string: \"{id}\"")))
        });
        let brokers = brokers.collect::<ToolResult<Vec<i32>>>()?;
        let twice = (1..brokers.len()).find(|at| brokers[..*at].contains(&brokers[*at]));
        if let Some(twice) = twice {
            return Err(ToolError::message(format!(
                "Partition replica lists may not contain duplicate entries: {}",
                brokers[twice]
            )));
        }
        if at > 0 && partitions[0].len() != brokers.len() {
            return Err(ToolError::message(format!(
                "Partition {at} has different replication factor: {brokers:?}"
            )));
        }
        partitions.push(brokers);
    }
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_have_equal_replica_counts_without_duplicates() {
        assert_eq!(parse_assignment("1:2, 2:3").unwrap(), [[1, 2], [2, 3]]);
        for wrong in ["1:1", "1:2,3", "1:x"] {
            assert!(parse_assignment(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn settings_have_a_key_and_a_value() {
        let read = configs(&["a = b".to_owned()]).unwrap();
        assert_eq!((&*read[0].name, read[0].value.as_deref()), ("a", Some("b")));
        assert!(configs(&["a".to_owned()]).is_err());
        assert!(configs(&["a=".to_owned()]).is_err());
    }
}
