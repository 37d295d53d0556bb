//! Translates a workload of the OpenMessaging Benchmark into settings, which keep the lines of its YAML file.
//!
//! There the settings of clients and topics are in a second file. Those of `kafka-latency.yaml` are used, as in
//! the built-in workloads.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use super::most_similar;
use super::settings::WorkloadFileValue::{self, Float, Integer, Text};
use super::settings::{GROUPS_MAX, WorkloadFileSettings};
use super::units::size_text;
use super::yaml_mapping::{self, YamlEntry, YamlValue};

const KEYS: [&str; 16] = [
    "name",
    "topics",
    "partitionsPerTopic",
    "keyDistributor",
    "messageSize",
    "payloadFile",
    "useRandomizedPayloads",
    "randomBytesRatio",
    "randomizedPayloadPoolSize",
    "producersPerTopic",
    "producerRate",
    "subscriptionsPerTopic",
    "consumerPerSubscription",
    "consumerBacklogSizeGB",
    "warmupDurationMinutes",
    "testDurationMinutes",
];
const DRIVER_SETTINGS: [(&str, &str); 5] = [
    ("topics.replication_factor", "3"),
    ("topics.config.min.insync.replicas", "2"),
    ("producers.acks", "all"),
    ("producers.batch_size", "128KiB"),
    ("producers.linger", "1ms"),
];
/// The rate with which the `max-rate` workloads say that there is no limit.
const UNLIMITED_RATE: i64 = 10_000_000;
const POSITIVE: RangeInclusive<i64> = 1..=i32::MAX as i64;
const NOT_NEGATIVE: RangeInclusive<i64> = 0..=i32::MAX as i64;

struct Translation<'a> {
    path: &'a Path,
    entries: &'a [YamlEntry],
    settings: WorkloadFileSettings,
    notes: Vec<String>,
}

/// Whether the file is meant as YAML. One without that extension, such as a pipe, is known by its keys.
pub(super) fn is_yaml(path: &Path, text: &str) -> bool {
    if toml::de::DeTable::parse(text).is_ok_and(|it| !it.get_ref().is_empty()) {
        return false;
    }
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    let has_key = |entries: Vec<YamlEntry>| entries.iter().any(|it| it.key == "partitionsPerTopic");
    extension == "yaml" || extension == "yml" || yaml_mapping::parse(text).is_ok_and(has_key)
}

/// The settings, and sentences on where they differ from the file.
pub(super) fn translate(
    path: &Path,
    yaml: &str,
) -> Result<(WorkloadFileSettings, Vec<String>), String> {
    let entries = yaml_mapping::parse(yaml);
    let entries = entries.map_err(|(line, cause)| format!("{}:{line}: {cause}", path.display()))?;
    let mut translation = Translation {
        path,
        entries: &entries,
        settings: WorkloadFileSettings::empty(path),
        notes: Vec::new(),
    };
    translation.check_keys()?;
    translation.add_run()?;
    translation.add_keys()?;
    translation.add_values()?;
    translation.add_groups()?;
    for (key, value) in DRIVER_SETTINGS {
        (translation.settings).push(None, key, WorkloadFileValue::of_argument(value));
    }
    Ok((translation.settings, translation.notes))
}

impl<'a> Translation<'a> {
    /// The benchmark ignores unknown keys, and its forks have many.
    fn check_keys(&mut self) -> Result<(), String> {
        if self.entry("driverClass").is_some() {
            return Err(self.error(
                "driverClass",
                "is a key of a driver's file; give a workload's file",
            ));
        }
        for YamlEntry { key, line, .. } in self.entries {
            if !KEYS.contains(&key.as_str()) {
                let absent = KEYS.into_iter().filter(|it| self.entry(it).is_none());
                let hint = most_similar(key, absent).map(|it| format!(" Did you mean {it}?"));
                let hint = hint.unwrap_or_default();
                self.notes.push(format!(
                    "The key {key:?} in line {line} has no effect.{hint}"
                ));
            }
        }
        Ok(())
    }

    fn add_run(&mut self) -> Result<(), String> {
        if let Some(name) = self.text("name")? {
            self.add("name", "description", Text(name.to_owned()));
        }
        for (from, to) in [
            ("topics", "topics.count"),
            ("partitionsPerTopic", "topics.partitions"),
            ("producersPerTopic", "producers.per_topic"),
        ] {
            self.add(from, to, Integer(self.required(from, POSITIVE)?));
        }
        let warm_up = self
            .integer("warmupDurationMinutes", NOT_NEGATIVE)?
            .unwrap_or(1);
        self.add(
            "warmupDurationMinutes",
            "warmup",
            Text(format!("{warm_up}min")),
        );
        let duration = self.required("testDurationMinutes", POSITIVE)?;
        self.add(
            "testDurationMinutes",
            "duration",
            Text(format!("{duration}min")),
        );
        let rate = match self.integer("producerRate", NOT_NEGATIVE)?.unwrap_or(0) {
            rate @ 1..UNLIMITED_RATE => Integer(rate),
            rate => {
                self.notes.push(format!(
                    "producerRate {rate} is read as the highest rate. --rate sets a fixed one, and \
                     --p99-limit searches for one that the cluster sustains."
                ));
                Text("highest".into())
            }
        };
        self.add("producerRate", "producers.rate", rate);
        Ok(())
    }

    fn add_keys(&mut self) -> Result<(), String> {
        let expected = "NO_KEY, KEY_ROUND_ROBIN or RANDOM_NANO";
        let keys = self.read("keyDistributor", expected, |text| match text {
            "NO_KEY" => Some("none"),
            "KEY_ROUND_ROBIN" => Some("round-robin"),
            "RANDOM_NANO" => Some("random"),
            _ => None,
        })?;
        if let Some(keys) = keys {
            self.add("keyDistributor", "records.keys", Text(keys.into()));
        }
        Ok(())
    }

    fn add_values(&mut self) -> Result<(), String> {
        let size = self.required("messageSize", NOT_NEGATIVE)?;
        let is_random = self.read(
            "useRandomizedPayloads",
            "true or false",
            |text| match &*text.to_lowercase() {
                "true" | "yes" | "on" => Some(true),
                "false" | "no" | "off" => Some(false),
                _ => None,
            },
        )?;
        if is_random == Some(true) {
            let ratio = self.read("randomBytesRatio", "a number from 0 to 1", |text| {
                text.parse().ok().filter(|it| (0.0..=1.0).contains(it))
            })?;
            self.add(
                "randomBytesRatio",
                "records.random_ratio",
                Float(ratio.unwrap_or(0.0)),
            );
        } else if let Some(written) = self.text("payloadFile")? {
            let cause = match self.find_payload(written) {
                Some((path, bytes)) if bytes == size as u64 => {
                    self.add(
                        "payloadFile",
                        "records.payload_file",
                        Text(path.display().to_string()),
                    );
                    self.add(
                        "payloadFile",
                        "records.payload_format",
                        Text("whole".into()),
                    );
                    return Ok(());
                }
                Some((_, bytes)) => format!("has {bytes} bytes"),
                None => "was not found".to_owned(),
            };
            self.notes.push(format!(
                "payloadFile {written:?} {cause}, so values are {size} random bytes, as messageSize says."
            ));
        }
        self.add("messageSize", "records.size", Integer(size));
        Ok(())
    }

    fn add_groups(&mut self) -> Result<(), String> {
        const BACKLOG: &str = "consumerBacklogSizeGB";
        const MEMBERS: &str = "consumerPerSubscription";
        let groups = self
            .integer("subscriptionsPerTopic", 0..=GROUPS_MAX as i64)?
            .unwrap_or(0);
        let backlog_gib = self.integer(BACKLOG, NOT_NEGATIVE)?.unwrap_or(0);
        let members = if groups > 0 {
            self.required(MEMBERS, NOT_NEGATIVE)?
        } else {
            0
        };
        if members == 0 {
            return match backlog_gib {
                0 => Ok(()),
                _ => Err(self.error(BACKLOG, "needs a subscription with consumers")),
            };
        }
        if backlog_gib > 0 {
            // The benchmark adds up the backlogs of all subscriptions.
            let bytes = (backlog_gib << 30) / groups;
            self.add(BACKLOG, "backlog", Text(size_text(bytes as u64)));
        }
        for number in 1..=groups {
            let key = |name: &str| format!("groups.{number}.{name}");
            self.add(MEMBERS, &key("members"), Integer(members));
            (self.settings).push(None, &key("partition_fetch_size"), Text("10MiB".into()));
            if backlog_gib > 0 {
                self.add(BACKLOG, &key("read"), Text("catch-up".into()));
            }
        }
        Ok(())
    }

    fn add(&mut self, from: &str, key: &str, value: WorkloadFileValue) {
        self.settings
            .push(self.entry(from).map(|it| it.line), key, value);
    }

    /// The file and its size. Its path starts at the benchmark's directory: the current one, or one above the workload.
    fn find_payload(&self, written: &str) -> Option<(PathBuf, u64)> {
        let workload = std::path::absolute(self.path).ok()?;
        let mut directories = [Path::new(".")]
            .into_iter()
            .chain(workload.ancestors().skip(1));
        directories.find_map(|directory| {
            let path = std::path::absolute(directory.join(written.replace('\\', "/"))).ok()?;
            let bytes = path.metadata().ok().filter(|it| it.is_file())?.len();
            Some((path, bytes))
        })
    }

    fn required(&self, key: &str, range: RangeInclusive<i64>) -> Result<i64, String> {
        self.integer(key, range)?.ok_or_else(|| {
            let unknown = self
                .entries
                .iter()
                .map(|it| &*it.key)
                .filter(|it| !KEYS.contains(it));
            match most_similar(key, unknown) {
                Some(similar) => {
                    self.error(similar, &format!("is not supported, and {key} is missing"))
                }
                None => self.error(key, "is missing"),
            }
        })
    }

    fn integer(&self, key: &str, range: RangeInclusive<i64>) -> Result<Option<i64>, String> {
        let expected = format!("an integer from {} to {}", range.start(), range.end());
        self.read(key, &expected, |text| {
            // The benchmark also takes 50_000 and 5e4.
            let number: f64 = text.trim().replace('_', "").parse().ok()?;
            Some(number as i64).filter(|it| number.fract() == 0.0 && range.contains(it))
        })
    }

    fn text(&self, key: &str) -> Result<Option<&'a str>, String> {
        self.read(key, "a string", Some)
    }

    fn read<T>(
        &self,
        key: &str,
        expected: &str,
        convert: impl Fn(&'a str) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let is_not = |found: &str| self.error(key, &format!("must be {expected}, not {found}"));
        match self.entry(key).map(|it| &it.value) {
            None | Some(YamlValue::Null) => Ok(None),
            Some(YamlValue::Nested) => Err(is_not("a list or a mapping")),
            Some(YamlValue::Scalar(text)) => convert(text)
                .map(Some)
                .ok_or_else(|| is_not(&format!("{text:?}"))),
        }
    }

    /// As in the benchmark, the last one of a repeated key counts.
    fn entry(&self, key: &str) -> Option<&'a YamlEntry> {
        self.entries.iter().rfind(|it| it.key == key)
    }

    fn error(&self, key: &str, cause: &str) -> String {
        let line = self
            .entry(key)
            .map_or(String::new(), |it| format!(":{}", it.line));
        format!(
            "{}{line}: {} {cause}",
            self.path.display(),
            key.escape_debug()
        )
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use crate::driver::{BenchProducerRate, BenchRecordKeys, BenchRecordValues};
    use crate::workload::BenchWorkload;

    const YAML: &str = "name: 'Größe: 1'\ntopics: &one 1\npartitionsPerTopic: 16 # each\nmessageSize: 1024\n\
        subscriptionsPerTopic: *one\nconsumerPerSubscription: \"1\"\nproducersPerTopic: 1\n\
        producerRate: 50_000\ntestDurationMinutes: 15\n";

    /// Loads `workloads/NAME` beside `payload/p.data`.
    fn load(name: &str, yaml: &str) -> Result<BenchWorkload, String> {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("workloads").join(name);
        for (path, text) in [(&path, yaml), (&root.path().join("payload/p.data"), "a\nb")] {
            fs::create_dir(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        BenchWorkload::load(path.to_str().unwrap(), &Default::default())
    }

    fn with(more: &str) -> Result<BenchWorkload, String> {
        load("w.yaml", &format!("{YAML}{more}"))
    }

    #[test]
    fn a_file_gives_the_plan_of_its_built_in_workload() {
        let built_in =
            BenchWorkload::load("omb-1-topic-16-partitions-1kb", &Default::default()).unwrap();
        let of_windows = format!("\u{feff}---\n{YAML}").replace('\n', "\r\n");
        for (name, yaml) in [("w.yaml", YAML), ("W.YML", &of_windows), ("pipe", YAML)] {
            let workload = load(name, yaml).unwrap();
            assert_eq!(
                format!("{:?}", workload.plan),
                format!("{:?}", built_in.plan)
            );
            assert_eq!(workload.topics, built_in.topics);
            assert_eq!(
                (&*workload.description, workload.notes.len()),
                ("Größe: 1", 0)
            );
        }
        assert_eq!(
            load("toml.yaml", "topics.count = 2").unwrap().topics.count,
            2
        );
    }

    #[test]
    fn keys_values_and_backlogs_are_translated() {
        let plan = |more| with(more).unwrap().plan;
        assert_eq!(
            plan("keyDistributor: RANDOM_NANO").keys,
            BenchRecordKeys::Random(10_000)
        );
        assert_eq!(
            plan("producerRate: 0").producers.rate,
            BenchProducerRate::Highest
        );
        assert!(plan("consumerPerSubscription: 0").groups.is_empty());
        let backlog = plan("subscriptionsPerTopic: 4\nconsumerBacklogSizeGB: 2");
        assert_eq!(
            (backlog.groups.len(), backlog.backlog_bytes),
            (4, 512 << 20)
        );
        let values = plan("useRandomizedPayloads: true\nrandomBytesRatio: 0.5").values;
        assert!(matches!(
            values,
            BenchRecordValues::Random {
                bytes: 1024,
                random_ratio: 0.5
            }
        ));
        let values = plan("messageSize: 3\npayloadFile: payload/p.data").values;
        assert!(matches!(values, BenchRecordValues::Listed(it) if it[..] == [b"a\nb"]));
    }

    #[test]
    fn what_is_not_followed_is_noted() {
        for (more, note) in [
            (
                "payloadFile: payload/p.data",
                "has 3 bytes, so values are 1024 random",
            ),
            ("payloadFile: absent", "was not found"),
            (
                "keyDistributer: {a: [b]}",
                "line 10 has no effect. Did you mean keyDistributor?",
            ),
            ("producerRate: 10000000", "the highest rate"),
        ] {
            let notes = with(more).unwrap().notes.concat();
            assert!(notes.contains(note), "{notes}");
        }
    }

    #[test]
    fn errors_name_the_line_and_the_cause() {
        let deep = format!("topics:\n{}1", "- ".repeat(30_000));
        for (more, cause) in [
            ("topics: many", ":10: topics must be an integer from 1"),
            ("topics: 1.5", "not \"1.5\""),
            (&deep, ":11: recursion limit"),
            ("topics: [1]", "not a list or a mapping"),
            ("messageSize:", ":10: messageSize is missing"),
            (
                "partitionsPerTopic: 999999",
                ":10: topics.partitions must be",
            ),
            ("keyDistributor: ZIPF", "must be NO_KEY"),
            ("driverClass: x", "a driver's file"),
            ("---\ntopics: 2", ":11: a second document"),
            ("a: b: c", ":10: mapping values are not allowed"),
        ] {
            let error = with(more).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
        assert!(
            load("w.yaml", "")
                .unwrap_err()
                .ends_with("topics is missing")
        );
        assert!(
            load("w.yaml", "- a")
                .unwrap_err()
                .contains(":1: expected a key")
        );
    }
}
