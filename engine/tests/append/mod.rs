//! Appends a batch and waits for the result, at a fixed time.

use bytes::Bytes;
use engine::append::{AppendOrigin, AppendRequest};
use engine::log::Log;
use protocol::ids::{LeaderEpoch, TimestampMs};

/// The time of all operations.
pub const NOW: TimestampMs = TimestampMs(1_700_000_000_000);

/// Appends one batch like a client, and writes it.
pub fn append(runtime: &mut ring::Runtime, log: &mut Log, batch: Bytes) {
    log.enqueue(AppendRequest {
        token: 0,
        batches: batch,
        leader_epoch: LeaderEpoch(0),
        origin: AppendOrigin::Client,
    })
    .unwrap();
    let write = log.start_write(NOW).unwrap();
    let mut done = Vec::new();
    log.finish_write(runtime.block_on(write.run()), &mut done);
    assert!(matches!(done[..], [(0, Ok(_))]), "{done:?}");
}
