//! What the bare broker asks of its storage. `cached` writes through the page cache, and `direct` past it.

use std::ops::Range;

use generator::{BenchError, Result};

use super::wire::Responses;

pub trait Storage {
    /// Copies a batch of `records` into memory, and returns the base offset that it gets.
    fn append(&mut self, partition: i32, batch: &[u8], records: u32) -> Result<i64>;

    /// Writes each appended batch to a journal or to its partition's file, and waits for that.
    fn write_appended(&mut self) -> Result<()>;

    /// The batch with an offset; `None` if the log does not have it.
    fn find(&self, partition: i32, offset: i64) -> Option<FoundBatch>;

    /// Adds `first` and the batches after it to a response, up to `bytes_max` unless `first` alone is larger.
    fn read(&mut self, first: FoundBatch, bytes_max: usize, out: &mut Responses) -> Result<()>;

    /// Fails if the partition does not exist.
    fn end_offset(&self, partition: i32) -> Result<i64>;

    /// The offsets that each partition has.
    fn offsets(&self) -> Vec<Range<i64>>;

    /// The number of batches since the start, in all partitions.
    fn batches_appended(&self) -> u64;
}

/// A batch that `find` has returned, valid until the next write.
#[derive(Clone, Copy)]
pub struct FoundBatch {
    pub partition: usize,
    pub index: usize,
}

pub fn unknown(partition: i32) -> BenchError {
    BenchError::Unusable(format!("partition {partition} does not exist"))
}
