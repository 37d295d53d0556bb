//! The workloads that are part of the program, from the files in `benches/workloads`.

use super::most_similar;

macro_rules! with_toml {
    ($($name:literal,)*) => {
        &[$(($name, include_str!(concat!("../../../workloads/", $name, ".toml"))),)*]
    };
}

const WORKLOADS: &[(&str, &str)] = with_toml![
    "omb-simple-workload",
    "omb-1-topic-1-partition-100b",
    "omb-1-topic-1-partition-1kb",
    "omb-1-topic-16-partition-100b",
    "omb-1-topic-16-partitions-1kb",
    "omb-1-topic-100-partitions-1kb",
    "omb-1-topic-100-partitions-1kb-4p-4c-200k",
    "omb-1-topic-10000-partitions-1kb-4p-4c-200k",
    "omb-100-topics-1-partitions-1kb",
    "omb-1m-10-topics-3-partitions-100b",
    "omb-backlog-1-topic-1-partition-1kb",
    "omb-backlog-1-topic-16-partitions-1kb",
    "omb-max-rate-1-topic-1-partition-1p-1c-1kb",
    "omb-max-rate-1-topic-10-partitions-10p-10c-64kb",
    "omb-max-rate-1-topic-16-partitions-100b",
    "omb-max-rate-1-topic-16-partitions-1kb",
    "omb-max-rate-1-topic-100-partitions-100p-100c-1kb",
    "linkedin-producer-no-replication",
    "linkedin-producer-async-replication",
    "linkedin-producer-sync-replication",
    "linkedin-three-producers",
    "linkedin-stored-data",
    "linkedin-record-size-10",
    "linkedin-record-size-100",
    "linkedin-record-size-1000",
    "linkedin-record-size-10000",
    "linkedin-record-size-100000",
    "linkedin-consumer",
    "linkedin-three-consumers",
    "linkedin-producer-and-consumer",
    "linkedin-end-to-end-latency",
    "keyed-compressed",
    "transactions",
    "queue",
    "catch-up-beside-tail",
];

/// The names of all built-in workloads.
pub fn names() -> impl Iterator<Item = &'static str> {
    WORKLOADS.iter().map(|(name, _)| *name)
}

/// The text of a built-in workload.
pub fn toml(name: &str) -> Option<&'static str> {
    let found = WORKLOADS.iter().find(|(known, _)| *known == name);
    found.map(|(_, toml)| *toml)
}

/// The end of an error message about a name that is not built in.
pub fn hint(name: &str) -> String {
    // The name may lack the prefix of its source.
    let completed = names().find(|it| it.split_once('-').is_some_and(|(_, rest)| rest == name));
    let advice = match completed.or_else(|| most_similar(name, names())) {
        Some(meant) => format!("did you mean {meant}?"),
        None => "`chiplog bench workloads` lists them".to_owned(),
    };
    format!("no built-in workload has this name; {advice}")
}
