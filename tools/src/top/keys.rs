//! Reads the newest records of a partition as a consumer without a group does, and ranks their keys.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use client::{
    ClientIsolationLevel, ClientTopicPartition, OffsetSpec, ToolClientError, ToolClusterClient,
};
use protocol::error::ErrorCode;
use scan::key_ranking::{Key, KeyRanking, LARGEST_MAX};
use scan::{FieldDecoder, Format};
use serde_json::{Value, json};

use super::layout::Table;
use crate::console_consumer::fetcher::ConsoleConsumerFetcher;
use crate::tool_error::{ToolError, ToolResult};

/// The sample grows backwards from the end to these numbers of offsets.
const STEPS: [i64; 4] = [10, 100, 1000, 10_000];
/// It takes no step after these bytes of keys and values, since that would read ten times as much.
const STEP_BYTES_MAX: u64 = 16 << 20;
const TIME_MAX: Duration = Duration::from_secs(10);

pub struct Sample {
    partition: ClientTopicPartition,
    first_offset: i64,
    records: u64,
    without_key: u64,
    bytes: u64,
    keys: KeyRanking,
}

pub fn sample(client: &mut ToolClusterClient, at: &ClientTopicPartition) -> ToolResult<Sample> {
    let partitions = super::find_topic(client, &at.topic)?.partitions.len();
    if !(0..partitions as i32).contains(&at.partition) {
        let text = format!("There is no partition {at}: the topic has {partitions}.");
        return Err(ToolError::message(text));
    }
    let isolation = ClientIsolationLevel::ReadUncommitted;
    let mut offset_of = |spec| {
        let found = client.list_offsets(&BTreeMap::from([(at.clone(), spec)]), isolation);
        let unknown = || Err(ToolClientError::of(ErrorCode::UnknownTopicOrPartition));
        found?.remove(at).unwrap_or_else(unknown)
    };
    let (start, end) = (
        offset_of(OffsetSpec::Earliest)?,
        offset_of(OffsetSpec::Latest)?,
    );
    let mut sample = Sample {
        partition: at.clone(),
        first_offset: end,
        records: 0,
        without_key: 0,
        bytes: 0,
        keys: KeyRanking::default(),
    };
    let deadline = Instant::now() + TIME_MAX;
    for offsets in STEPS {
        let earlier = start.max(end - offsets)..sample.first_offset;
        if sample.bytes > STEP_BYTES_MAX || Instant::now() > deadline {
            break;
        }
        sample.first_offset = earlier.start;
        sample.read(client, earlier, deadline)?;
    }
    match sample.records == 0 && Instant::now() > deadline {
        true => Err(ToolError::message(format!(
            "{at} could not be read within {TIME_MAX:?}."
        ))),
        false => Ok(sample),
    }
}

impl Sample {
    /// Adds the records at these offsets, or those that arrive in time.
    fn read(
        &mut self,
        client: &mut ToolClusterClient,
        offsets: Range<i64>,
        deadline: Instant,
    ) -> ToolResult {
        let (at, isolation) = (
            self.partition.clone(),
            ClientIsolationLevel::ReadUncommitted,
        );
        let mut fetcher = ConsoleConsumerFetcher::new(isolation, Some(OffsetSpec::Earliest));
        fetcher.assign([(at.clone(), offsets.start)].into(), BTreeMap::new());
        while (fetcher.positions().get(&at)).is_none_or(|it| *it < offsets.end)
            && Instant::now() <= deadline
        {
            fetcher.fetch(client)?;
            while let Some(record) = fetcher.next() {
                if offsets.contains(&record.offset) {
                    self.add(record.key.as_deref(), record.value.as_deref());
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let bytes = key.iter().chain(&value).map(|it| it.len() as u64).sum();
        (self.records, self.bytes) = (self.records + 1, self.bytes + bytes);
        match key {
            Some(key) => self.keys.add(key, bytes),
            None => self.without_key += 1,
        }
    }

    /// As `dump-log --with-key` takes it.
    fn text(&self, key: &Key) -> String {
        let decoder = FieldDecoder::new(&self.partition.topic, [Format::Auto; 2], None);
        scan::summary::shown(key, &decoder)
    }

    pub fn heading(&self) -> String {
        format!(
            "{}: {} records from offset {} on, {} of them without a key",
            self.partition, self.records, self.first_offset, self.without_key
        )
    }

    pub fn tables(&self) -> Vec<Table> {
        let (frequent, largest) = (
            self.keys.most_frequent(LARGEST_MAX),
            self.keys.largest(LARGEST_MAX),
        );
        let share =
            |part: u64, all: u64| format!("{:.1}%", 100.0 * part as f64 / all.max(1) as f64);
        let by_records = Table::default()
            .names(
                "MOST-FREQUENT-KEY",
                frequent.iter().map(|it| self.text(&it.key)),
            )
            .figures("RECORDS", frequent.iter().map(|it| it.records.to_string()))
            .figures(
                "OF-RECORDS",
                frequent.iter().map(|it| share(it.records, self.records)),
            )
            .figures(
                "OF-BYTES",
                frequent.iter().map(|it| share(it.bytes, self.bytes)),
            );
        let by_size = Table::default()
            .names(
                "KEY-OF-LARGEST-RECORD",
                largest.iter().map(|it| self.text(&it.key)),
            )
            .figures(
                "BYTES",
                largest.iter().map(|it| it.record_bytes.to_string()),
            );
        vec![by_records, by_size]
    }

    pub fn json(&self, keys_max: usize) -> Value {
        let frequent = self.keys.most_frequent(keys_max).into_iter();
        let frequent = frequent
            .map(|it| json!({"key": self.text(&it.key), "records": it.records, "bytes": it.bytes}));
        let largest = self.keys.largest(keys_max).iter();
        let largest =
            largest.map(|it| json!({"key": self.text(&it.key), "bytes": it.record_bytes}));
        json!({
            "topic": self.partition.topic,
            "partition": self.partition.partition,
            "firstOffset": self.first_offset,
            "records": self.records,
            "recordsWithoutKey": self.without_key,
            "bytes": self.bytes,
            "mostFrequent": frequent.collect::<Value>(),
            "largest": largest.collect::<Value>(),
        })
    }
}
