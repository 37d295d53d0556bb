//! Segments of one record each, for tests that need many segments.

use std::sync::Arc;

use engine::LogFlushScope;
use engine::config::LogConfig;
use engine::log::Log;
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};

use crate::append::{NOW, append};

/// With this configuration, a log starts a new segment for every [`append_record`].
pub fn config() -> Arc<LogConfig> {
    Arc::new(LogConfig {
        segment_bytes_max: 200,
        ..LogConfig::default()
    })
}

pub fn append_record(runtime: &mut ring::Runtime, log: &mut Log) {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(&NewRecord {
        timestamp: NOW,
        value: Some(&[7; 120]),
        ..NewRecord::default()
    });
    append(runtime, log, batch.finish().into());
}

/// Flushes the sealed segments.
pub fn flush(runtime: &mut ring::Runtime, log: &mut Log) {
    let flush = log.start_flush(LogFlushScope::SealedSegments).unwrap();
    let flushed = runtime.block_on(flush.run());
    log.finish_flush(flushed).unwrap();
}
