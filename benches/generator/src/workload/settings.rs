//! A workload as a list of dotted keys, each with its value and the line or option that set it.
//!
//! Tables are entries too, so that an empty one counts. The second `[[groups]]` is `groups.2`.

use std::fmt;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::most_similar;
use super::syntax_hints::syntax_hint;
use super::units::{duration_text, parse_duration, parse_size, size_text};
use crate::clock::Nanos;

/// All keys. `#` stands for the number of a group.
pub(super) const KEYS: &[&str] = &[
    "description",
    "duration",
    "warmup",
    "backlog",
    "interval",
    "drain_timeout",
    "request_timeout",
    "topics.count",
    "topics.partitions",
    "topics.replication_factor",
    "records.size",
    "records.random_ratio",
    "records.payload_file",
    "records.payload_format",
    "records.keys",
    "records.key_count",
    "producers.per_topic",
    "producers.rate",
    "producers.records",
    "producers.acks",
    "producers.batch_size",
    "producers.linger",
    "producers.compression",
    "producers.in_flight",
    "producers.idempotence",
    "producers.max_request_size",
    "producers.buffer_memory",
    "producers.delivery_timeout",
    "transactions.duration",
    "transactions.abort_every",
    "groups.#.members",
    "groups.#.read",
    "groups.#.protocol",
    "groups.#.isolation_level",
    "groups.#.fetch_min_size",
    "groups.#.fetch_max_size",
    "groups.#.partition_fetch_size",
    "groups.#.fetch_max_wait",
    "groups.#.commit_interval",
    "groups.#.check_crcs",
    "groups.#.fetch_max_records",
    "groups.#.release_every",
    "groups.#.reject_every",
];
const TABLES: &[&str] = &[
    "topics",
    "topics.config",
    "records",
    "producers",
    "transactions",
    "groups.#",
];
/// The keys below it are Kafka's, and the cluster checks them.
pub(super) const TOPIC_CONFIG: &str = "topics.config.";
pub(super) const GROUPS_MAX: usize = 100;
pub(super) const BACKSLASH_HINT: &str =
    r"write a path with backslashes in single quotes, as in 'data\values.txt'";

/// The settings of a workload, in the order of its file.
#[derive(Clone)]
pub(super) struct WorkloadFileSettings {
    file: PathBuf,
    entries: Vec<WorkloadFileEntry>,
}

/// A key with its value.
#[derive(Clone)]
pub(super) struct WorkloadFileEntry {
    pub key: String,
    pub value: WorkloadFileValue,
    origin: WorkloadEntryOrigin,
}

/// A value of TOML, as far as workloads use them.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum WorkloadFileValue {
    Text(String),
    Integer(i64),
    Float(f64),
    Boolean(bool),
    Table,
    /// What no key accepts, such as "a date".
    Other(&'static str),
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum WorkloadEntryOrigin {
    Line(usize),
    Option(&'static str),
    /// The file's format implies it.
    Implied,
}

impl WorkloadFileSettings {
    pub fn empty(file: &Path) -> Self {
        Self {
            file: file.to_owned(),
            entries: Vec::new(),
        }
    }

    /// Parses the text of `file`, and rejects unknown keys.
    pub fn parse(file: &Path, toml: &str) -> Result<Self, String> {
        let table = DeTable::parse(toml).map_err(|error| {
            let (file, cause) = (file.display(), error.message());
            let Some(span) = error.span() else {
                return format!("{file}: {cause}");
            };
            let line = line_at(toml, span.start);
            let text = toml.lines().nth(line - 1).unwrap_or_default();
            match syntax_hint(text, cause) {
                Some(hint) => format!("{file}:{line}: {cause}; {hint}"),
                None => format!("{file}:{line}: {cause}"),
            }
        })?;
        let mut settings = Self::empty(file);
        settings.add_table(toml, "", table.get_ref());
        settings.entries.sort_by(|a, b| a.origin.cmp(&b.origin));
        for (index, entry) in settings.entries.iter().enumerate() {
            settings.check_key(entry)?;
            // TOML takes a quoted key with dots for another key than the same one without quotes.
            let is_same = |it: &WorkloadFileEntry| it.key == entry.key;
            if entry.value != WorkloadFileValue::Table
                && settings.entries[..index].iter().any(is_same)
            {
                return Err(settings.error_at(entry, "is set twice"));
            }
        }
        Ok(settings)
    }

    /// Adds a known key for a line of a file in another format.
    pub fn push(&mut self, line: Option<usize>, key: &str, value: WorkloadFileValue) {
        self.entries.push(WorkloadFileEntry {
            key: key.to_owned(),
            value,
            origin: line.map_or(WorkloadEntryOrigin::Implied, WorkloadEntryOrigin::Line),
        });
    }

    /// Sets a key for an option of the command line, and returns the value that it had.
    pub fn set(
        &mut self,
        option: &'static str,
        key: &str,
        value: WorkloadFileValue,
    ) -> Result<Option<WorkloadFileValue>, String> {
        let entry = WorkloadFileEntry {
            key: key.to_owned(),
            value,
            origin: WorkloadEntryOrigin::Option(option),
        };
        self.check_key(&entry)?;
        match self.entries.iter_mut().find(|it| it.key == key) {
            Some(old) => Ok(Some(std::mem::replace(old, entry).value)),
            None => {
                self.entries.push(entry);
                Ok(None)
            }
        }
    }

    /// Removes a key or a table, and returns whether it was set.
    pub fn remove(&mut self, key: &str) -> bool {
        let was_set = self.has(key);
        self.entries.retain(|it| !it.is_within(key));
        was_set
    }

    /// The entries that are not tables.
    pub fn values(&self) -> impl Iterator<Item = &WorkloadFileEntry> {
        let entries = self.entries.iter();
        entries.filter(|it| it.value != WorkloadFileValue::Table)
    }

    /// Whether a key or a table is set.
    pub fn has(&self, key: &str) -> bool {
        self.entries.iter().any(|it| it.is_within(key))
    }

    /// The keys of the groups' tables, such as `groups.1`.
    pub fn groups(&self) -> Vec<String> {
        let keys = (1..=GROUPS_MAX).map(|number| format!("groups.{number}"));
        keys.filter(|key| self.has(key)).collect()
    }

    pub fn value(&self, key: &str) -> Option<&WorkloadFileValue> {
        let entry = self.values().find(|it| it.key == key);
        entry.map(|it| &it.value)
    }

    /// Converts the value of a key, if it is set. The error of `convert` follows the key in the message.
    pub fn read<T>(
        &self,
        key: &str,
        convert: impl Fn(&WorkloadFileValue) -> Result<T, String>,
    ) -> Result<Option<T>, String> {
        let Some(value) = self.value(key) else {
            return Ok(None);
        };
        convert(value).map(Some).map_err(|mut cause| {
            if let WorkloadFileValue::Text(text) = value
                && let unquoted = WorkloadFileValue::of_argument(text)
                && !matches!(unquoted, WorkloadFileValue::Text(_))
                && convert(&unquoted).is_ok()
            {
                cause += "; drop the quotes";
            }
            self.error(key, &cause)
        })
    }

    pub fn text(&self, key: &str) -> Result<Option<String>, String> {
        self.read(key, |value| match value {
            WorkloadFileValue::Text(text) => Ok(text.clone()),
            other => Err(other.is_not("a string")),
        })
    }

    pub fn boolean(&self, key: &str) -> Result<Option<bool>, String> {
        self.read(key, |value| match value {
            WorkloadFileValue::Boolean(value) => Ok(*value),
            other => Err(other.is_not("true or false")),
        })
    }

    pub fn integer<T: TryFrom<u64>>(
        &self,
        key: &str,
        range: RangeInclusive<u64>,
    ) -> Result<Option<T>, String> {
        self.read(key, |value| {
            let (min, max) = (range.start(), range.end());
            within(value.unsigned(), &range)
                .ok_or_else(|| value.is_not(&format!("an integer from {min} to {max}")))
        })
    }

    pub fn size<T: TryFrom<u64>>(
        &self,
        key: &str,
        range: RangeInclusive<u64>,
    ) -> Result<Option<T>, String> {
        self.read(key, |value| {
            let bytes = match value {
                WorkloadFileValue::Text(text) => Some(parse_size(text).map_err(is_invalid)?),
                other => other.unsigned(),
            };
            let (min, max) = (size_text(*range.start()), size_text(*range.end()));
            within(bytes, &range)
                .ok_or_else(|| value.is_not(&format!("a size from {min} to {max}")))
        })
    }

    pub fn duration(
        &self,
        key: &str,
        range: RangeInclusive<Nanos>,
    ) -> Result<Option<Nanos>, String> {
        self.read(key, |value| {
            let duration = match value {
                WorkloadFileValue::Text(text) => parse_duration(text).map_err(is_invalid)?,
                WorkloadFileValue::Integer(0) => Nanos(0),
                other => return Err(other.is_not("a duration with a unit, such as \"30s\"")),
            };
            let (min, max) = (duration_text(*range.start()), duration_text(*range.end()));
            match range.contains(&duration) {
                true => Ok(duration),
                false => Err(value.is_not(&format!("from {min} to {max}"))),
            }
        })
    }

    pub fn choice<T: Copy>(&self, key: &str, choices: &[(&str, T)]) -> Result<Option<T>, String> {
        self.read(key, |value| {
            let text = value.to_string();
            let chosen = choices.iter().find(|(name, _)| *name == text);
            chosen.map(|(_, it)| *it).ok_or_else(|| {
                let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
                value.is_not(&format!("one of {}", names.join(", ")))
            })
        })
    }

    /// The directory that a relative path in this key starts from.
    pub fn directory_of(&self, key: &str) -> &Path {
        let entry = self.entries.iter().find(|it| it.key == key);
        match (entry.map(|it| &it.origin), self.file.parent()) {
            (Some(WorkloadEntryOrigin::Line(_)), Some(directory)) => directory,
            _ => Path::new(""),
        }
    }

    /// A message about a key or a table, with its line or option. `cause` continues a sentence that starts with the key.
    pub fn error(&self, key: &str, cause: &str) -> String {
        let entry = self.entries.iter().find(|it| it.is_within(key));
        format!("{}: {key} {cause}", self.place(entry))
    }

    /// The name of the file, with the line of an entry; or its option.
    pub fn place(&self, entry: Option<&WorkloadFileEntry>) -> String {
        match entry.map(|it| &it.origin) {
            Some(WorkloadEntryOrigin::Line(line)) => format!("{}:{line}", self.file.display()),
            Some(WorkloadEntryOrigin::Option(option)) => (*option).to_owned(),
            Some(WorkloadEntryOrigin::Implied) | None => self.file.display().to_string(),
        }
    }

    fn error_at(&self, entry: &WorkloadFileEntry, cause: &str) -> String {
        format!("{}: {} {cause}", self.place(Some(entry)), entry.key)
    }

    /// The parser limits the depth of tables, and so of this recursion.
    fn add_table(&mut self, toml: &str, prefix: &str, table: &DeTable<'_>) {
        for (name, value) in table {
            let key = format!("{prefix}{}", name.get_ref());
            match value.get_ref() {
                DeValue::Array(groups) if key == "groups" => {
                    for (number, group) in (1..).zip(groups.iter()) {
                        self.add(toml, format!("groups.{number}"), group);
                    }
                }
                _ => self.add(toml, key, value),
            }
        }
    }

    fn add(&mut self, toml: &str, key: String, value: &Spanned<DeValue<'_>>) {
        let prefix = format!("{key}.");
        self.entries.push(WorkloadFileEntry {
            key,
            value: WorkloadFileValue::of(value.get_ref()),
            origin: WorkloadEntryOrigin::Line(line_at(toml, value.span().start)),
        });
        if let DeValue::Table(table) = value.get_ref() {
            self.add_table(toml, &prefix, table);
        }
    }

    fn check_key(&self, entry: &WorkloadFileEntry) -> Result<(), String> {
        let mut parts: Vec<&str> = entry.key.split('.').collect();
        let mut group = "1";
        if let ["groups", number, ..] = parts.as_mut_slice()
            && let Ok(parsed) = number.parse::<usize>()
            && parsed.to_string() == *number
        {
            if !(1..=GROUPS_MAX).contains(&parsed) {
                let cause = format!("is not allowed: groups have the numbers 1 to {GROUPS_MAX}");
                return Err(self.error_at(entry, &cause));
            }
            group = std::mem::replace(number, "#");
        } else if entry.key.contains('#') {
            return Err(self.error_at(entry, "is not a known key"));
        }
        let pattern = parts.join(".");
        let is_table = entry.value == WorkloadFileValue::Table;
        let cause = match pattern.as_str() {
            "groups" => "is a list: begin each group with [[groups]]".to_owned(),
            key if TABLES.contains(&key) && is_table => return Ok(()),
            key if TABLES.contains(&key) => entry.value.is_not("a table"),
            key if KEYS.contains(&key) && is_table => "must be a value, not a table".to_owned(),
            key if KEYS.contains(&key) => return Ok(()),
            key if key.starts_with(TOPIC_CONFIG) => match entry.value {
                WorkloadFileValue::Other(_) => entry.value.is_not("a string or a number"),
                _ => return Ok(()),
            },
            key => match suggestion(key, &entry.value) {
                Some(meant) => {
                    let meant = meant.replace('#', group);
                    format!("is not a known key; did you mean {meant}?")
                }
                None => "is not a known key".to_owned(),
            },
        };
        Err(self.error_at(entry, &cause))
    }
}

/// The key or table that an unknown one most likely means: a similar name in its table, or else in any table.
fn suggestion(key: &str, value: &WorkloadFileValue) -> Option<&'static str> {
    fn split(key: &str) -> (&str, &str) {
        key.rsplit_once('.').unwrap_or(("", key))
    }
    let (table, name) = split(key);
    let tables = TABLES.iter().map(|it| it.trim_end_matches(".#"));
    let all: Vec<&'static str> = match value {
        WorkloadFileValue::Table | WorkloadFileValue::Other(_) => tables.collect(),
        _ => KEYS.iter().copied().chain(tables).collect(),
    };
    let beside = all.iter().copied().filter(|it| split(it).0 == table);
    let among = |keys: Vec<&'static str>| {
        let similar = most_similar(name, keys.iter().map(|it| split(it).1))?;
        keys.iter().copied().find(|it| split(it).1 == similar)
    };
    let moved = all.iter().copied().find(|it| split(it).1 == name);
    let similar = moved.or_else(|| among(beside.collect()));
    similar.or_else(|| among(all.clone()))
}

impl WorkloadFileEntry {
    fn is_within(&self, key: &str) -> bool {
        let rest = self.key.strip_prefix(key);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }
}

impl WorkloadFileValue {
    /// Reads a value of the command line, where a string needs no quotes.
    pub fn of_argument(text: &str) -> Self {
        match DeValue::parse(text).map(|it| Self::of(it.get_ref())) {
            Ok(Self::Table | Self::Other(_)) | Err(_) => Self::Text(text.to_owned()),
            Ok(value) => value,
        }
    }

    fn of(value: &DeValue<'_>) -> Self {
        match value {
            DeValue::String(text) => Self::Text(text.to_string()),
            DeValue::Integer(it) => i64::from_str_radix(it.as_str(), it.radix()).map_or(
                Self::Other("an integer of more than 64 bits"),
                Self::Integer,
            ),
            DeValue::Float(it) => {
                let parsed = it.as_str().parse();
                parsed.map_or(Self::Other("an invalid number"), Self::Float)
            }
            DeValue::Boolean(value) => Self::Boolean(*value),
            DeValue::Datetime(_) => Self::Other("a date"),
            DeValue::Array(_) => Self::Other("a list"),
            DeValue::Table(_) => Self::Table,
        }
    }

    pub fn unsigned(&self) -> Option<u64> {
        match self {
            Self::Integer(value) => u64::try_from(*value).ok(),
            _ => None,
        }
    }

    /// The cause of an error, if `expected` is not what this is.
    pub fn is_not(&self, expected: &str) -> String {
        match self {
            Self::Text(text) => format!("must be {expected}, not {text:?}"),
            other => format!("must be {expected}, not {other}"),
        }
    }
}

impl fmt::Display for WorkloadFileValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Integer(value) => write!(f, "{value}"),
            Self::Float(value) => write!(f, "{value:?}"),
            Self::Boolean(value) => write!(f, "{value}"),
            Self::Table => f.write_str("a table"),
            Self::Other(kind) => f.write_str(kind),
        }
    }
}

fn within<T: TryFrom<u64>>(value: Option<u64>, range: &RangeInclusive<u64>) -> Option<T> {
    T::try_from(value.filter(|it| range.contains(it))?).ok()
}

fn is_invalid(cause: String) -> String {
    format!("is invalid: {cause}")
}

fn line_at(text: &str, position: usize) -> usize {
    1 + text
        .bytes()
        .take(position)
        .filter(|it| *it == b'\n')
        .count()
}
