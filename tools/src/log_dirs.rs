//! `chiplog log-dirs`: describes the log directories of brokers, with kafka-log-dirs' flags and
//! lines. The report is always JSON; `--output json` omits the two lines before it.

use std::collections::BTreeSet;
use std::io::Write;

use clap::Args;
use protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResult,
};
use serde_json::json;

use crate::connection_options::{ToolConnectionOptions, ToolOutputFormatOptions};
use crate::java_order::{java_hash, map_order, partition_hash};
use crate::tool_error::{ToolError, ToolResult};
use client::join::join;
use client::note;
use client::{ClientResult, ClientTopicPartition, ToolClientError, ToolClusterClient};

/// kafka-log-dirs' options, under its names.
#[derive(Args)]
pub struct LogDirsCommandOptions {
    #[command(flatten)]
    connect: ToolConnectionOptions,
    /// REQUIRED: Describe the specified log directories on the specified brokers.
    #[arg(long)]
    describe: bool,
    /// The topics, in the form "topic1,topic2,topic3". By default, all topics.
    #[arg(long, value_name = "Topic list", default_value = "")]
    topic_list: String,
    /// The brokers, in the form "0,1,2". By default, all brokers.
    #[arg(long, value_name = "Broker list", default_value = "")]
    broker_list: String,
    #[command(flatten)]
    output: ToolOutputFormatOptions,
}

pub fn run(options: &LogDirsCommandOptions, out: &mut dyn Write) -> ToolResult {
    if !options.describe {
        return Err(ToolError::usage("Missing required argument \"[describe]\""));
    }
    let chosen = brokers(&options.broker_list)?;
    let topics: BTreeSet<&str> = words(&options.topic_list).collect();
    let mut client = options.connect.client("log-dirs-tool")?;
    client.retry(ToolClusterClient::refresh)?;
    let existing: BTreeSet<i32> = client.broker_ids().into_iter().collect();
    let missing: BTreeSet<i32> = chosen.difference(&existing).copied().collect();
    if !missing.is_empty() {
        return Err(ToolError::message(format!(
            "ERROR: The given brokers do not exist from --broker-list: {}. Current existent \
             brokers: {}",
            join(&missing, ","),
            join(&existing, ",")
        )));
    }
    if chosen.is_empty() {
        warn_about_stopped_brokers(&mut client, &existing)?;
    }
    let mut queried = if chosen.is_empty() { existing } else { chosen };
    if !options.output.is_json() {
        writeln!(out, "Querying brokers for log directories information")?;
    }
    let mut described = Vec::new();
    for broker in queried.clone() {
        let request = DescribeLogDirsRequest { topics: None };
        let response = match client.retry_at_broker(broker, &request) {
            Err(error) if error.is_unavailable() => {
                let what = format!("The log directories of broker {broker} are not known");
                client.warn_lacking(&what, &error);
                queried.remove(&broker);
                continue;
            }
            response => response?,
        };
        ToolClientError::check(response.error_code, None)?;
        let directories = map_order(response.results, |it| java_hash(&it.log_dir));
        let directories = directories.into_iter().map(|it| json_of(it, &topics));
        described.push(object(vec![
            ("broker", broker.to_string()),
            ("logDirs", array(directories)),
        ]));
    }
    if !options.output.is_json() {
        writeln!(
            out,
            "Received log directory information from brokers {}",
            join(&queried, ",")
        )?;
    }
    let all = vec![("version", "1".to_owned()), ("brokers", array(described))];
    writeln!(out, "{}", object(all))?;
    ToolError::if_incomplete(&client)
}

/// Names the brokers that have replicas, but are not in the cluster at the moment.
fn warn_about_stopped_brokers(
    client: &mut ToolClusterClient,
    running: &BTreeSet<i32>,
) -> ClientResult {
    let topics = client.all_topics()?;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let replicas = partitions.flat_map(|partition| &partition.replicas);
    let replicas: BTreeSet<i32> = replicas.copied().collect();
    for broker in replicas.difference(running) {
        note!("WARN Broker {broker} has replicas, but is not running.");
    }
    Ok(())
}

fn json_of(directory: DescribeLogDirsResult<'_>, topics: &BTreeSet<&str>) -> String {
    let error = match ToolClientError::check(directory.error_code, None) {
        Ok(()) => "null".to_owned(),
        Err(error) => text(&error.java_class()),
    };
    let mut replicas: Vec<(ClientTopicPartition, DescribeLogDirsPartition)> = Vec::new();
    for topic in directory.topics {
        if !topics.is_empty() && !topics.contains(topic.name.as_ref()) {
            continue;
        }
        for partition in topic.partitions {
            let at = ClientTopicPartition::new(topic.name.as_ref(), partition.partition_index);
            replicas.push((at, partition));
        }
    }
    let replicas = map_order(replicas, |(at, _)| partition_hash(at));
    let partitions = replicas.into_iter().map(|(at, replica)| {
        object(vec![
            ("partition", text(&at.to_string())),
            ("size", replica.partition_size.to_string()),
            ("offsetLag", replica.offset_lag.to_string()),
            ("isFuture", replica.is_future_key.to_string()),
        ])
    });
    object(vec![
        ("logDir", text(&directory.log_dir)),
        ("error", error),
        ("partitions", array(partitions)),
    ])
}

/// Formats an object with its members in the order of Java's hash map.
fn object(members: Vec<(&str, String)>) -> String {
    let members = map_order(members, |(name, _)| java_hash(name)).into_iter();
    let members = members.map(|(name, value)| format!("\"{name}\":{value}"));
    format!("{{{}}}", join(members, ","))
}

fn array(elements: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", join(elements, ","))
}

fn text(value: &str) -> String {
    json!(value).to_string()
}

fn brokers(list: &str) -> ToolResult<BTreeSet<i32>> {
    let id = |word: &str| {
        let wrong = |_| ToolError::message(format!("For input string: \"{word}\""));
        word.parse().map_err(wrong)
    };
    words(list).map(id).collect()
}

fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').filter(|word| !word.is_empty())
}
