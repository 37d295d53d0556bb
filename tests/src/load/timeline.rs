//! The times of the operations on the topic without transactions and on committed offsets, for a checker of
//! linearizability. tests/chaos/porcupine describes the lines.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Instant;

use super::history::{ConsumedRecord, GroupEvent, History, Record};
use super::{PLAIN, encode};

#[derive(Clone, Default)]
pub struct Timeline {
    pub sent: BTreeMap<Record, Instant>,
    pub acknowledged: BTreeMap<Record, Instant>,
    pub reads: Vec<(ConsumedRecord, Instant)>,
    /// With the times of its call and of its return.
    pub groups: Vec<(&'static str, GroupEvent, [Instant; 2])>,
}

/// One line for each operation since `began`.
pub fn lines(history: &History, began: Instant) -> String {
    let (times, mut text) = (&history.timeline, String::new());
    let mut add = |what: String, call: Instant, end: Option<Instant>| {
        let nanos = |time: Instant| (time - began).as_nanos() as i64;
        writeln!(
            text,
            "{what} {} {}",
            nanos(call),
            end.map_or(i64::MAX, nanos)
        )
        .expect("a string grows");
    };
    let place = |record: Record, offset| {
        format!("{PLAIN}-{} {offset} {}", record.partition.1, encode(record))
    };
    let mut found = BTreeMap::new();
    for (read, at) in times
        .reads
        .iter()
        .filter(|it| it.0.record.partition.0 == PLAIN)
    {
        found.insert(read.record, read.offset);
        // The consumer has fetched it earlier, but a record that exists must stay.
        add(
            format!("read {}", place(read.record, read.offset)),
            *at,
            Some(*at),
        );
    }
    for (record, call) in times.sent.iter().filter(|it| it.0.partition.0 == PLAIN) {
        let end = times.acknowledged.get(record).copied();
        // One that was neither acknowledged nor read has had no effect.
        let offset = history.sent[record].offset.or(found.get(record).copied());
        if let Some(offset) = offset.or(end.map(|_| -1)) {
            add(format!("append {}", place(*record, offset)), *call, end);
        }
    }
    for &(group, event, [call, end]) in &times.groups {
        let (verb, offset, end) = match event {
            GroupEvent::Committed(offset) => ("commit", offset, Some(end)),
            GroupEvent::CommitUnknown(offset) => ("commit", offset, None),
            GroupEvent::Fetched(offset) => ("fetch", offset.unwrap_or(-1), Some(end)),
        };
        add(format!("{verb} {group} {offset} -"), call, end);
    }
    text
}
