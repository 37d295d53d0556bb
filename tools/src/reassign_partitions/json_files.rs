//! Reads and writes the files of kafka-reassign-partitions: a reassignment, and a list of topics.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::log_dir_moves::{LogDirsByReplica, TopicPartitionReplica};
use super::requests::ReplicasByPartition;
use crate::json_input::{self, duplicates, field, integer, list, string};
use crate::tool_error::{ToolError, ToolResult};
use client::ClientTopicPartition;
use client::join::join;

/// In `log_dirs`: the broker chooses the directory.
const ANY_LOG_DIR: &str = "any";
const PARTITION_FIELDS: [&str; 4] = ["topic", "partition", "replicas", "log_dirs"];

/// The content of `--reassignment-json-file`.
#[derive(Debug, PartialEq, Eq)]
pub struct ReassignmentJsonFile {
    pub replicas: ReplicasByPartition,
    /// The replicas that name a log directory.
    pub log_dirs: LogDirsByReplica,
    /// Fields of its entries that have no meaning, such as a misspelt `log_dirs`.
    pub ignored_fields: BTreeSet<String>,
    /// The partitions with several entries, of which the last one counts.
    repeated: BTreeSet<ClientTopicPartition>,
}

impl ReassignmentJsonFile {
    /// A plan without log directories.
    pub fn of(replicas: ReplicasByPartition) -> ReassignmentJsonFile {
        ReassignmentJsonFile {
            replicas,
            log_dirs: LogDirsByReplica::new(),
            ignored_fields: BTreeSet::new(),
            repeated: BTreeSet::new(),
        }
    }

    pub fn parse(text: &str) -> ToolResult<ReassignmentJsonFile> {
        if text.trim_start().starts_with(char::is_alphabetic) && text.contains(r#""partitions""#) {
            return Err(ToolError::message(
                "The file has text before its JSON. It must have one plan and nothing else, as \
                 --output json prints it.",
            ));
        }
        let mut file = ReassignmentJsonFile {
            ignored_fields: BTreeSet::new(),
            replicas: BTreeMap::new(),
            log_dirs: BTreeMap::new(),
            repeated: BTreeSet::new(),
        };
        for entry in entries(text, "partitions")? {
            let (at, replicas, log_dirs) = partition_entry(&entry)?;
            let fields = entry.as_object().into_iter().flat_map(|it| it.keys());
            let ignored = fields.filter(|it| !PARTITION_FIELDS.contains(&it.as_str()));
            file.ignored_fields.extend(ignored.cloned());
            let named = replicas.iter().zip(log_dirs);
            for (&broker, path) in named.filter(|(_, path)| path != ANY_LOG_DIR) {
                let at = at.clone();
                file.log_dirs
                    .insert(TopicPartitionReplica { broker, at }, path);
            }
            if file.replicas.insert(at.clone(), replicas).is_some() {
                file.repeated.insert(at);
            }
        }
        Ok(file)
    }

    /// Checks what `--execute` requires, and the other actions do not.
    pub fn check_executable(&self) -> ToolResult {
        let twice = self.replicas.iter().filter_map(|(at, replicas)| {
            let ids = join(duplicates(replicas), ",");
            (!ids.is_empty()).then(|| format!("{at} contains multiple entries for {ids}"))
        });
        let twice = join(twice, ". ");
        Err(ToolError::Message(if self.replicas.is_empty() {
            "Partition reassignment list cannot be empty".to_owned()
        } else if self.replicas.values().any(Vec::is_empty) {
            "Partition replica list cannot be empty".to_owned()
        } else if !self.repeated.is_empty() {
            let repeated = join(&self.repeated, ",");
            format!("Partition reassignment contains duplicate topic partitions: {repeated}")
        } else if !twice.is_empty() {
            format!("Partition replica lists may not contain duplicate entries: {twice}")
        } else {
            return Ok(());
        }))
    }

    /// Formats it, with the fields in Kafka's order.
    pub fn format(&self) -> String {
        let entries = self.replicas.iter().map(|(at, replicas)| {
            let log_dirs = replicas.iter().map(|&broker| {
                let at = at.clone();
                let named = self.log_dirs.get(&TopicPartitionReplica { broker, at });
                named.map_or(ANY_LOG_DIR, String::as_str)
            });
            format!(
                r#"{{"topic":{},"partition":{},"replicas":{},"log_dirs":{}}}"#,
                json!(at.topic),
                at.partition,
                json!(replicas),
                Value::from_iter(log_dirs)
            )
        });
        format!(r#"{{"version":1,"partitions":[{}]}}"#, join(entries, ","))
    }

    pub fn topics(&self) -> BTreeSet<&str> {
        self.replicas.keys().map(|at| at.topic.as_str()).collect()
    }

    pub fn brokers(&self) -> BTreeSet<i32> {
        self.replicas.values().flatten().copied().collect()
    }
}

/// Parses the content of `--topics-to-move-json-file`.
pub fn parse_topics(text: &str) -> ToolResult<Vec<String>> {
    let entries = entries(text, "topics")?;
    let topics = entries.iter().map(|entry| string(field(entry, "topic")?));
    let topics = topics.collect::<ToolResult<Vec<String>>>()?;
    let twice = join(duplicates(&topics), ", ");
    match twice.is_empty() {
        true => Ok(topics),
        false => Err(ToolError::message(format!(
            "List of topics to reassign contains duplicate entries: [{twice}]"
        ))),
    }
}

/// The list `name`. Kafka's tool takes a missing one as empty, and so reports success for a wrong file.
fn entries(text: &str, name: &str) -> ToolResult<Vec<Value>> {
    let json = json_input::object(text)?;
    match json.get("version").map_or(Ok(1), integer)? {
        1 => list(field(&json, name)?, |it| Ok(it.clone())),
        version => Err(ToolError::message(format!(
            "Not supported version field value {version}"
        ))),
    }
}

fn partition_entry(entry: &Value) -> ToolResult<(ClientTopicPartition, Vec<i32>, Vec<String>)> {
    let at = json_input::topic_partition(entry)?;
    let replicas = list(field(entry, "replicas")?, integer)?;
    let Some(log_dirs) = entry.get("log_dirs") else {
        return Ok((at, replicas, Vec::new()));
    };
    let log_dirs = list(log_dirs, string)?;
    match log_dirs.len() == replicas.len() {
        true => Ok((at, replicas, log_dirs)),
        false => Err(ToolError::message(format!(
            "Size of replicas list {replicas:?} is different from size of log dirs list [{}] for partition {at}",
            log_dirs.join(", ")
        ))),
    }
}

#[cfg(test)]
mod tests {
    use test_rng::Rng;

    use super::*;

    const PLAN: &str = r#"{"version":1,"partitions":[{"topic":"a","partition":0,"replicas":[1,2],
        "log_dirs":["any","/disk"]},{"topic":"b","partition":10,"replicas":[3]}]}"#;

    #[test]
    fn errors_name_the_field_or_the_value() {
        for (from, to, expected) in [
            (r#""topic":"b","#, "", "No such field exists: `topic` in {"),
            ("[3]", "3", "Expected JSON array, received 3"),
            (
                "[3]",
                r#"["3"]"#,
                r#"Expected `Integer` value, received "3""#,
            ),
            ("10", "4294967296", "`Integer` value, received 4294967296"),
            (r#""/disk""#, "null", "`String` value, received null"),
            (
                "]}]}",
                "]},]}",
                "not a valid JSON: trailing comma at line 2",
            ),
            (PLAN, "[]", "Expected JSON object, received []"),
            (PLAN, "\r\n", "The JSON file is empty"),
            ("partitions", "topics", "No such field exists: `partitions`"),
            (r#"{"version"#, "Current\n{\"version", "--output json"),
        ] {
            let error = ReassignmentJsonFile::parse(&PLAN.replace(from, to)).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }

    #[test]
    fn a_misspelt_field_is_noted_and_a_plan_is_no_list_of_topics() {
        let file = ReassignmentJsonFile::parse(&PLAN.replace("log_dirs", "logdirs")).unwrap();
        assert_eq!(Vec::from_iter(file.ignored_fields), ["logdirs"]);
        assert!(parse_topics(PLAN).is_err());
    }

    #[test]
    fn a_mutated_file_is_rejected_or_can_be_written_and_read_again() {
        let mut accepted = 0;
        for seed in 0..5000 {
            let rng = &mut Rng::scrambled(seed);
            let mut text: Vec<char> = PLAN.chars().collect();
            for _ in 0..=rng.below(3) {
                let (at, other) = (rng.below(text.len()), rng.one_of(&text));
                match rng.below(3) {
                    0 => text[at] = other,
                    1 => text.insert(at, rng.one_of(&[other, '-', '9', 'ä', '\\'])),
                    _ => drop(text.remove(at)),
                }
            }
            if let Ok(file) = ReassignmentJsonFile::parse(&String::from_iter(text)) {
                let again = ReassignmentJsonFile::parse(&file.format()).unwrap();
                assert_eq!(again.replicas, file.replicas, "seed {seed}");
                accepted += 1;
            }
        }
        assert!(accepted > 100, "{accepted}");
    }
}
