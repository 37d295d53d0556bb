//! `chiplog leader-election`: has the controller elect preferred or unclean leaders, with kafka-leader-election's
//! flags and lines.

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use protocol::error::ErrorCode;
use protocol::messages::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use serde_json::{Value, json};

use crate::connection_options::{
    ToolConnectionOptions, ToolOutputFormatOptions, controller_timeout_ms, given_names,
};
use crate::java_order::{map_order, partition_hash};
use crate::tool_error::{ToolError, ToolResult};
use crate::{input_file, json_input};
use client::join::join;
use client::{ClientResult, ClientTopicPartition, ToolClientError, ToolClusterClient};

/// kafka-leader-election's options, under its names.
#[derive(Args)]
#[command(mut_arg("command_config", |option| option.visible_alias("admin.config")))]
pub struct LeaderElectionCommandOptions {
    #[command(flatten)]
    connect: ToolConnectionOptions,
    /// REQUIRED: The type of election.
    #[arg(long, value_name = "election type", ignore_case = true)]
    election_type: Option<LeaderElectionType>,
    /// Elect leaders for all partitions that need the election.
    #[arg(long)]
    all_topic_partitions: bool,
    /// The topic of the partition to elect a leader for.
    #[arg(long, value_name = "topic name")]
    topic: Option<String>,
    /// The partition to elect a leader for. REQUIRED with --topic.
    #[arg(long, value_name = "partition id", allow_negative_numbers = true)]
    partition: Option<i32>,
    /// The JSON file with the partitions to elect leaders for:
    /// {"partitions": [{"topic": "foo", "partition": 1}]}.
    #[arg(long, value_name = "Path to JSON file")]
    path_to_json_file: Option<PathBuf>,
    #[command(flatten)]
    output: ToolOutputFormatOptions,
}

/// A type of election with its code in requests.
#[derive(Clone, Copy, ValueEnum)]
pub enum LeaderElectionType {
    /// The first replica leads, if it is in sync.
    Preferred = 0,
    /// A partition without a leader gets one that is not in sync, which loses records.
    Unclean = 1,
}

/// The result for each partition.
type LeaderElectionResults = Vec<(ClientTopicPartition, ClientResult)>;

pub fn run(options: &LeaderElectionCommandOptions, out: &mut dyn Write) -> ToolResult {
    let election = check(options)?;
    let partitions = match (
        &options.path_to_json_file,
        &options.topic,
        options.partition,
    ) {
        (Some(path), ..) => Some(read_partitions(path)?),
        (_, Some(topic), Some(index)) => Some(vec![ClientTopicPartition::new(topic, index)]),
        _ => None,
    };
    let mut client = options.connect.client("chiplog-leader-election")?;
    let results = match elect(&mut client, election, partitions.as_deref()) {
        Ok(results) => map_order(results, |(at, _)| partition_hash(at)),
        Err(error) => {
            if let Some(line) = line_of_failure(&error).filter(|_| !options.output.is_json()) {
                writeln!(out, "{line}")?;
            }
            return Err(error.into());
        }
    };
    match options.output.is_json() {
        true => writeln!(out, "{}", Value::from_iter(results.iter().map(json_of)))?,
        false => print(election, &results, out)?,
    }
    match results.iter().filter_map(|(_, it)| failure(it)).count() {
        0 => Ok(()),
        failed => Err(ToolError::message(format!(
            "{failed} replica(s) could not be elected"
        ))),
    }
}

/// Elects leaders for these partitions, or for all that need it.
pub fn elect(
    client: &mut ToolClusterClient,
    election: LeaderElectionType,
    partitions: Option<&[ClientTopicPartition]>,
) -> ClientResult<LeaderElectionResults> {
    let request = ElectLeadersRequest {
        election_type: election as i8,
        topic_partitions: partitions.map(|partitions| {
            let topics = ClientTopicPartition::indexes_by_topic(partitions);
            let topics = topics.map(|(name, partitions)| TopicPartitions {
                topic: name.into(),
                partitions,
            });
            topics.collect()
        }),
        timeout_ms: controller_timeout_ms(client),
    };
    client.retry(|client| {
        let response = client.send_to_controller(&request)?;
        ToolClientError::check(response.error_code, None)?;
        let mut results = Vec::new();
        for topic in response.replica_election_results {
            for it in topic.partition_result {
                let at = ClientTopicPartition::new(topic.topic.as_ref(), it.partition_id);
                let result = ToolClientError::check_item(it.error_code, it.error_message)?;
                results.push((at, result));
            }
        }
        Ok(results)
    })
}

/// Returns the error of an election, unless the partition had the right leader already.
pub fn failure(result: &ClientResult) -> Option<&ToolClientError> {
    let error = result.as_ref().err();
    error.filter(|error| error.code() != Some(ErrorCode::ElectionNotNeeded))
}

fn line_of_failure(error: &ToolClientError) -> Option<&'static str> {
    match error {
        ToolClientError::TimedOut { .. } => Some("Timeout waiting for election results"),
        _ if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            Some("Not authorized to perform leader election")
        }
        _ => None,
    }
}

fn print(
    election: LeaderElectionType,
    results: &LeaderElectionResults,
    out: &mut dyn Write,
) -> ToolResult {
    let name = match election {
        LeaderElectionType::Preferred => "PREFERRED",
        LeaderElectionType::Unclean => "UNCLEAN",
    };
    let having = |is_chosen: fn(&ClientResult) -> bool| {
        let chosen = results.iter().filter(|(_, result)| is_chosen(result));
        map_order(chosen, |(at, _)| partition_hash(at))
    };
    let elected = format!("Successfully completed leader election ({name})");
    let unchanged = having(|result| result.is_err() && failure(result).is_none());
    for (what, chosen) in [
        (elected.as_str(), having(Result::is_ok)),
        ("Valid replica already elected", unchanged),
    ] {
        if !chosen.is_empty() {
            let partitions = join(chosen.iter().map(|(at, _)| at), ", ");
            writeln!(out, "{what} for partitions {partitions}")?;
        }
    }
    for (at, result) in having(|result| failure(result).is_some()) {
        if let Err(error) = result {
            let class = error.java_class();
            writeln!(
                out,
                "Error completing leader election ({name}) for partition: {at}: {class}: {error}"
            )?;
        }
    }
    Ok(())
}

fn json_of((at, result): &(ClientTopicPartition, ClientResult)) -> Value {
    json!({
        "topic": at.topic,
        "partition": at.partition,
        "elected": result.is_ok(),
        "error": failure(result).map(ToString::to_string),
    })
}

fn read_partitions(path: &Path) -> ToolResult<Vec<ClientTopicPartition>> {
    let json = json_input::object(&input_file::text(path)?)?;
    let missing = || ToolError::message("Replica election data is missing \"partitions\" field");
    let partitions = json.get("partitions").ok_or_else(missing)?;
    let partitions = json_input::list(partitions, json_input::topic_partition)?;
    let duplicates = join(json_input::duplicates(&partitions), ", ");
    match duplicates.is_empty() {
        true => Ok(partitions),
        false => Err(ToolError::message(format!(
            "Replica election data contains duplicate partitions: [{duplicates}]"
        ))),
    }
}

fn check(options: &LeaderElectionCommandOptions) -> ToolResult<LeaderElectionType> {
    let missing = |names: &str| ToolError::usage(format!("Missing required option(s): {names}"));
    let absent = given_names([
        ("bootstrap-server", !options.connect.has_bootstrap_server()),
        ("election-type", options.election_type.is_none()),
    ]);
    let absent = join(absent, ", ");
    let election = options.election_type.filter(|_| absent.is_empty());
    let election = election.ok_or_else(|| missing(&absent))?;
    let scopes = [
        options.topic.is_some(),
        options.all_topic_partitions,
        options.path_to_json_file.is_some(),
    ];
    if scopes.iter().filter(|is_given| **is_given).count() != 1 {
        return Err(ToolError::usage(
            "One and only one of the following options is required: topic, \
             all-topic-partitions, path-to-json-file",
        ));
    }
    match (&options.topic, options.partition) {
        (Some(_), None) => Err(missing("partition")),
        (None, Some(_)) => Err(ToolError::usage(
            "Option partition is only allowed if topic is used",
        )),
        _ => Ok(election),
    }
}
