//! Consumes a topic while records are produced to it, for end-to-end latencies: each value begins
//! with the intended send time of its record.

use std::sync::atomic::{AtomicU64, Ordering};

use protocol::api::ApiKey;
use protocol::batch::BatchView;

use crate::admin_client::{BenchAdminClient, BenchTopicWithLeaders};
use crate::clock::Nanos;
use crate::consume::load::{ConsumeBenchSharedState, ConsumeBenchThread};
use crate::consume::request::{
    BenchFetchSettings, ConsumeBenchFetchSession, ConsumeBenchPartitionPosition,
};
use crate::latency::LatencyHistogram;
use crate::measurement_window::BenchMeasurementWindow;
use crate::{BenchError, Result};

/// Consumes from `first_offsets` on until `expected` records were received. Measures those with an
/// intended send time of `opens_at` or later.
pub fn follow(
    topic: &BenchTopicWithLeaders,
    first_offsets: &[i64],
    opens_at: Nanos,
    expected: &AtomicU64,
    timeout: Nanos,
) -> Result<LatencyHistogram> {
    let partitions_by_leader = topic.by_leader();
    let any = partitions_by_leader.first().map(|(leader, _)| *leader);
    let any =
        any.ok_or_else(|| BenchError::Unusable(format!("{} has no partition", topic.name)))?;
    let wire = BenchFetchSettings {
        topic: topic.clone(),
        api: BenchAdminClient::connect_to(any.clone())?.negotiate(ApiKey::Fetch, 4..=17)?,
        max_bytes: 52_428_800,
        partition_max_bytes: 1_048_576,
        max_wait_ms: 500,
        min_bytes: 1,
        check_crc: false,
        is_read_committed: false,
    };
    let window = BenchMeasurementWindow::new(opens_at, Vec::new());
    let so_far = AtomicU64::new(0);
    let plan = ConsumeBenchSharedState {
        wire,
        window: &window,
        timeout,
        enough: expected,
        so_far: &so_far,
    };
    let mut load = ConsumeBenchThread::new(&plan)?;
    for (leader, partitions) in partitions_by_leader {
        let cursor = |partition| ConsumeBenchPartitionPosition {
            partition,
            next: first_offsets[partition],
            end: i64::MAX,
        };
        let cursors = partitions.into_iter().map(cursor).collect();
        load.add(leader, cursors, Some(ConsumeBenchFetchSession::default()))?;
    }
    let mut latencies = LatencyHistogram::default();
    load.run(|batch, now| count(batch, now, opens_at, &mut latencies))?;
    let came = so_far.load(Ordering::Acquire);
    let wanted = expected.load(Ordering::Acquire);
    if came > wanted && wanted > 0 {
        return Err(BenchError::Broken(format!(
            "{came} records came where {wanted} were sent"
        )));
    }
    Ok(latencies)
}

fn count(
    batch: &BatchView<'_>,
    now: Nanos,
    opens_at: Nanos,
    latencies: &mut LatencyHistogram,
) -> Result<()> {
    let broken = |said: String| BenchError::Broken(format!("a batch that was fetched: {said}"));
    for record in batch.records().map_err(|error| broken(error.to_string()))? {
        let record = record.map_err(|error| broken(error.to_string()))?;
        let stamp = record.value.and_then(|value| value.first_chunk::<8>());
        let stamp = stamp.ok_or_else(|| broken("a value has no time in it".to_owned()))?;
        let intended = Nanos(u64::from_be_bytes(*stamp));
        if intended >= opens_at {
            latencies.record(now.since(intended));
        }
    }
    Ok(())
}
