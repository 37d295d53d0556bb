//! The matches of one partition that wait for their turn on the page, within the partition's share of memory.

use std::collections::VecDeque;

use super::shown_record::WebConsoleShownRecord;

/// How much one partition keeps. The record that reaches a limit is still kept.
#[derive(Clone, Copy)]
pub struct WebConsoleRecordMatchLimits {
    pub records_max: usize,
    pub bytes_max: usize,
}

#[derive(Default)]
pub struct WebConsoleRecordMatchQueue {
    /// Boxed, so that the spare capacity of thousands of queues is small.
    records: VecDeque<Box<WebConsoleShownRecord>>,
    bytes: usize,
}

impl WebConsoleRecordMatchQueue {
    pub fn push(&mut self, record: WebConsoleShownRecord) {
        self.bytes += record.counted_bytes();
        self.records.push_back(Box::new(record));
    }

    pub fn pop(&mut self) -> Option<WebConsoleShownRecord> {
        let record = self.records.pop_front()?;
        self.bytes -= record.counted_bytes();
        Some(*record)
    }

    /// Drops the first records that are beyond the limits, but never the last one. Returns whether there were any.
    pub fn keep_last(&mut self, limits: WebConsoleRecordMatchLimits) -> bool {
        let before = self.records.len();
        while self.records.len() > 1
            && (self.records.len() > limits.records_max || self.bytes > limits.bytes_max)
        {
            self.pop();
        }
        self.records.len() < before
    }

    pub fn append_reversed(&mut self, other: WebConsoleRecordMatchQueue) {
        self.bytes += other.bytes;
        self.records.extend(other.records.into_iter().rev());
    }

    pub fn is_full(&self, limits: WebConsoleRecordMatchLimits) -> bool {
        self.records.len() >= limits.records_max || self.bytes >= limits.bytes_max
    }

    pub fn front(&self) -> Option<&WebConsoleShownRecord> {
        self.iter().next()
    }

    pub fn iter(&self) -> impl Iterator<Item = &WebConsoleShownRecord> {
        self.records.iter().map(|record| &**record)
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
