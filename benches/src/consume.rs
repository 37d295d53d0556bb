//! `bench consume`: reads a topic and reports the rate and the broker's cost.
//!
//! `load` contains the connections of one thread, `request` encodes Fetch requests and reads their
//! batches, and `tail` reads a topic while records are produced to it.

mod load;
mod options;
mod report;
pub(crate) mod request;
pub(crate) mod tail;

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use protocol::api::ApiKey;

pub use options::ConsumeBenchOptions;
pub use report::ConsumeBenchReport;

use crate::admin_client::{BenchAdminClient, BenchOffsetSpec};
use crate::clock::Nanos;
use crate::measurement_window::BenchMeasurementWindow;
use crate::progress::{self, BenchProgressObserver};
use crate::{BenchError, Result, client_properties};
use load::{ConsumeBenchSharedState, ConsumeBenchThread, ConsumeBenchThreadStats};
use request::{BenchFetchSettings, ConsumeBenchFetchSession, ConsumeBenchPartitionPosition};

/// Runs `bench consume`.
pub fn run(options: ConsumeBenchOptions) -> Result<ConsumeBenchReport> {
    run_observed(options, None)
}

/// Like [`run`], and reports the progress.
pub fn run_observed(
    options: ConsumeBenchOptions,
    observer: BenchProgressObserver<'_>,
) -> Result<ConsumeBenchReport> {
    options.check()?;
    let connector = client_properties::connector(options.command_config.as_deref())?;
    let mut cluster = BenchAdminClient::connect(&options.bootstrap_server, &connector)?;
    let topic = cluster.existing_topic(&options.topic, "")?;
    let mut api = cluster.negotiate(ApiKey::Fetch, 4..=17)?;
    // Requests contain topic ids from version 13 on, but not all brokers have ids.
    if topic.id.is_zero() {
        api.version = api.version.min(12);
    }
    let from = BenchAdminClient::offsets(&topic, BenchOffsetSpec::Earliest)?;
    let to = BenchAdminClient::offsets(&topic, BenchOffsetSpec::Latest)?;
    let wire = BenchFetchSettings {
        api,
        topic,
        max_bytes: options.max_bytes,
        partition_max_bytes: options.partition_max_bytes,
        max_wait_ms: options.max_wait_ms,
        min_bytes: options.min_bytes,
        check_crc: options.check_crc,
        is_read_committed: false,
    };
    let window = BenchMeasurementWindow::new(Nanos::now(), options.broker_pid.clone());
    let mut total = ConsumeBenchThreadStats::default();
    let there: i64 = to.iter().zip(&from).map(|(to, from)| to - from).sum();
    let of_pass = options.records.unwrap_or(u64::MAX).min(there as u64);
    for done in 0..options.passes {
        let so_far = AtomicU64::new(0);
        let share = || {
            let of_this = so_far.load(Ordering::Relaxed) as f64 / of_pass.max(1) as f64;
            (f64::from(done) + of_this.min(1.0)) / f64::from(options.passes)
        };
        let work = || pass(&options, &wire, &window, (&from, &to), &so_far);
        total.merge(&progress::observed(observer, share, work)?);
    }
    let (records, bytes) = (total.fetched.records, total.fetched.bytes);
    let there = there as u64 * u64::from(options.passes);
    if options.records.is_none() && records < there {
        return Err(BenchError::Broken(format!(
            "{records} records came, and the offsets say {there}"
        )));
    }
    let costs = window.close(total.last_at, records, bytes)?;
    Ok(ConsumeBenchReport::new(
        &options,
        &wire.topic,
        &total,
        costs,
    ))
}

/// Reads all records once.
fn pass(
    options: &ConsumeBenchOptions,
    wire: &BenchFetchSettings,
    window: &BenchMeasurementWindow,
    (from, to): (&[i64], &[i64]),
    so_far: &AtomicU64,
) -> Result<ConsumeBenchThreadStats> {
    let enough = AtomicU64::new(options.records.unwrap_or(u64::MAX));
    let timeout = Nanos::from_seconds(options.timeout);
    let plan = ConsumeBenchSharedState {
        wire: wire.clone(),
        window,
        timeout,
        enough: &enough,
        so_far,
    };
    let loads = loads(options, &plan, from, to)?;
    window.is_open(Nanos::now());
    thread::scope(|scope| {
        let threads: Vec<_> = loads
            .into_iter()
            .map(|load| scope.spawn(move || load.run(|_, _| Ok(()))))
            .collect();
        let mut total = ConsumeBenchThreadStats::default();
        for thread in threads {
            total.merge(&thread.join().expect("a load thread panicked")?);
        }
        Ok(total)
    })
}

fn loads<'a>(
    options: &ConsumeBenchOptions,
    plan: &'a ConsumeBenchSharedState<'a>,
    from: &[i64],
    to: &[i64],
) -> Result<Vec<ConsumeBenchThread<'a>>> {
    let consumers = options.connections;
    let threads = options.threads.min(consumers);
    let mut loads: Vec<ConsumeBenchThread> = (0..threads)
        .map(|_| ConsumeBenchThread::new(plan))
        .collect::<Result<_>>()?;
    for consumer in 0..consumers {
        for (leader, partitions) in plan.wire.topic.by_leader() {
            let own = partitions
                .into_iter()
                .filter(|it| it % consumers == consumer);
            let cursor = |partition: usize| ConsumeBenchPartitionPosition {
                partition,
                next: from[partition],
                end: to[partition],
            };
            let cursors: Vec<ConsumeBenchPartitionPosition> = own.map(cursor).collect();
            let session = options
                .fetch_session
                .then(ConsumeBenchFetchSession::default);
            if !cursors.is_empty() {
                loads[consumer % threads].add(leader, cursors, session)?;
            }
        }
    }
    Ok(loads)
}
