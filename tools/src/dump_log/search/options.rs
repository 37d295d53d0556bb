//! The options of a search.
//!
//! None is the start of one of Kafka's options, since that is an abbreviation of it: `--key` is
//! `--key-decoder-class`.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::thread;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, value_parser};
use scan::{Bounds, Filter, Format, Outcome, SearchedKey, SearchedText, Skipping};

use super::time::{self, Period};
use crate::connection_options::ToolOutputFormatOptions;
use crate::option_spellings::YIELDING_HEADING;
use crate::tool_error::{ToolError, ToolResult};

#[derive(Args, Default, PartialEq)]
#[command(next_help_heading = YIELDING_HEADING)]
pub struct SearchOptions {
    /// Only these topics of a log directory.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    topic: Vec<String>,
    /// Only these partitions.
    #[arg(long, value_name = "INDEX", value_delimiter = ',')]
    partition: Vec<i32>,
    /// The first offset.
    #[arg(long, value_name = "OFFSET", value_parser = value_parser!(i64).range(0..))]
    from_offset: Option<i64>,
    /// The last offset.
    #[arg(long, value_name = "OFFSET", value_parser = value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Begin each partition at the first record with this time or a later one, as Kafka's offsets for times do. A
    /// time is like 2026-01-31T14:02, or milliseconds since 1970. Without a zone it is UTC.
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    from_time: Option<Period>,
    /// End each partition before the first record that is later than this day, minute or second.
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    to_time: Option<Period>,
    /// Only records with this timestamp or a later one.
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    min_timestamp: Option<Period>,
    /// Only records with this timestamp or an earlier one, wherever they are. It reads the log to its end.
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    max_timestamp: Option<Period>,
    /// Only the batches of these producers; -1 stands for those that are not idempotent.
    #[arg(
        long,
        value_name = "ID",
        value_delimiter = ',',
        allow_hyphen_values = true
    )]
    producer_id: Vec<i64>,
    /// Only records whose transaction has one of these outcomes.
    #[arg(long, value_enum, value_delimiter = ',')]
    outcome: Vec<Outcome>,
    /// Only records with this key, as it is stored or printed. If repeated, with any of them.
    #[arg(long, value_name = "KEY", allow_negative_numbers = true)]
    with_key: Vec<String>,
    /// Only records with this header. If repeated, with all of them.
    #[arg(long, value_name = "NAME[=VALUE]")]
    with_header: Vec<String>,
    /// Only records with this text in the key, the value or a header. If repeated, with all of them.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    with_text: Vec<String>,
    /// Only records whose key, value and headers have at least this size together.
    #[arg(long, value_name = "BYTES")]
    min_size: Option<u64>,
    /// Only records whose key or value cannot be decoded.
    #[arg(long)]
    undecodable: bool,
    /// The format that keys should have [default: auto].
    #[arg(long, value_enum, value_name = "FORMAT")]
    key_format: Option<Format>,
    /// The format that values should have, as for keys [default: auto].
    #[arg(long, value_enum, value_name = "FORMAT", hide_possible_values = true)]
    value_format: Option<Format>,
    /// The address of a Schema Registry, for Avro and Protobuf.
    #[arg(long, value_name = "URL")]
    pub registry_url: Option<String>,
    /// A properties file with the keys chiplog.console.schema.registry.*, such as that of a node.
    #[arg(long, value_name = "FILE")]
    pub registry_config: Option<PathBuf>,
    #[command(flatten)]
    pub output: ToolOutputFormatOptions,
    /// Print the batches that have a matching record, and not the records.
    #[arg(long, conflicts_with_all = ["summary", "skip_values"])]
    pub batches: bool,
    /// Print records without their values.
    #[arg(long, conflicts_with = "summary")]
    pub skip_values: bool,
    /// Print figures about the matching records of each topic, and not the records.
    #[arg(long)]
    pub summary: bool,
    /// Read everything, and do not trust the indexes.
    #[arg(long)]
    read_all: bool,
    /// The number of threads that read [default: one for each core].
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(1..=256))]
    threads: Option<u16>,
}

impl SearchOptions {
    pub fn is_given(&self) -> bool {
        *self != Self::default()
    }

    /// Whether `--topic` and `--partition` select a log with this name, or without one.
    pub fn selects(&self, name: Option<(&str, i32)>) -> bool {
        (self.topic.is_empty()
            || name.is_some_and(|it| self.topic.iter().any(|topic| topic == it.0)))
            && (self.partition.is_empty() || name.is_some_and(|it| self.partition.contains(&it.1)))
    }

    /// Describes what they select.
    pub fn selection(&self) -> String {
        let indexes = Vec::from_iter(self.partition.iter().map(|it| format!(" {it}")));
        let of = if self.topic.is_empty() { "" } else { " of " };
        format!(
            "partition{}{of}{}",
            indexes.join(" or"),
            self.topic.join(" or ")
        )
    }

    pub fn bounds(&self) -> ToolResult<Bounds> {
        let offsets = self.from_offset.unwrap_or(i64::MIN)..=self.to_offset.unwrap_or(i64::MAX);
        ToolError::usage_if(offsets.is_empty(), "--from-offset is after --to-offset.")?;
        // A record without a timestamp has -1, and is at no time.
        let earliest = if self.max_timestamp.is_some() {
            0
        } else {
            i64::MIN
        };
        let first = self.min_timestamp.map_or(earliest, |it| it.first_ms);
        let times = first..=self.max_timestamp.map_or(i64::MAX, |it| it.last_ms);
        ToolError::usage_if(
            times.is_empty(),
            "--min-timestamp is after --max-timestamp.",
        )?;
        ToolError::usage_if(self.period().is_empty(), "--from-time is after --to-time.")?;
        let skipping = if self.read_all {
            Skipping::Nothing
        } else {
            Skipping::Excluded
        };
        Ok(Bounds {
            offsets,
            times,
            skipping,
        })
    }

    pub fn period(&self) -> RangeInclusive<i64> {
        let first = self.from_time.map_or(i64::MIN, |it| it.first_ms);
        first..=self.to_time.map_or(i64::MAX, |it| it.last_ms)
    }

    pub fn has_period(&self) -> bool {
        self.from_time.is_some() || self.to_time.is_some()
    }

    pub fn filter(&self) -> Filter {
        let header = |text: &String| match text.split_once('=') {
            Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
            None => (text.clone(), None),
        };
        Filter {
            producers: self.producer_id.clone(),
            outcomes: self.outcome.clone(),
            keys: self
                .with_key
                .iter()
                .map(|it| SearchedKey::new(it))
                .collect(),
            headers: self.with_header.iter().map(header).collect(),
            texts: self
                .with_text
                .iter()
                .map(|it| SearchedText::new(it))
                .collect(),
            record_bytes_min: self.min_size.unwrap_or(0),
            wants_undecodable: self.undecodable,
        }
    }

    /// Those of keys and of values.
    pub fn formats(&self) -> [Format; 2] {
        [self.key_format, self.value_format].map(Option::unwrap_or_default)
    }

    pub fn threads(&self) -> usize {
        let cores = || thread::available_parallelism().map_or(1, usize::from);
        self.threads.map_or_else(cores, usize::from)
    }
}
