//! `bench produce`: produces to a topic and reports the rate, the latencies and the broker's cost.
//!
//! `load` contains the connections of one thread, `feed` decides what to send and when, and
//! `request` encodes requests. This module starts the threads and combines their results.

mod feed;
mod load;
mod options;
mod report;
pub(crate) mod request;
mod slices;

use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::thread;

use protocol::api::ApiKey;
use protocol::batch::BATCH_OVERHEAD;

pub use options::ProduceBenchOptions;
pub use report::ProduceBenchReport;
pub use slices::PausableProduceBenchRun;

use crate::acknowledged_offsets::AcknowledgedOffsets;
use crate::admin_client::{
    BenchAdminClient, BenchOffsetSpec, BenchTopicSpec, BenchTopicWithLeaders,
};
use crate::batch_template::{
    BenchBatchTemplateOptions, BenchProducerSequenceState, BenchRecordBatchTemplate,
};
use crate::clock::Nanos;
use crate::connection::BenchConnection;
use crate::consume::tail;
use crate::endpoint::BrokerConnector;
use crate::latency::LatencyHistogram;
use crate::measurement_window::BenchMeasurementWindow;
use crate::progress::{self, BenchProgressObserver};
use crate::schedule::{OpenLoopSchedule, share_of};
use crate::{BenchError, IoErrorContextExt, Result, client_properties};
use feed::{
    FixedRateBenchRecordSource, LeaderPartitionCursor, ProduceBenchRecordSource,
    ProduceBenchRequestLimits, UnthrottledBenchRecordSource,
};
use load::{BenchProducer, ProduceBenchSharedState, ProduceBenchThread, ProduceBenchThreadStats};
use request::BenchProduceSettings;

/// The time between the start of the threads and the first record.
const START_AFTER: Nanos = Nanos(20_000_000);

/// The topic of a run, and what its threads share.
struct PreparedProduceBenchRun {
    topic: BenchTopicWithLeaders,
    first_offsets: Vec<i64>,
    plan: ProduceBenchSharedState,
}

/// A producer with its connections to all leaders.
type ConnectedProducer = (BenchProducerSequenceState, Vec<BenchConnection>);

/// Runs `bench produce`.
pub fn run(options: ProduceBenchOptions) -> Result<ProduceBenchReport> {
    run_observed(options, None)
}

/// Like [`run`], and reports the progress.
pub fn run_observed(
    options: ProduceBenchOptions,
    observer: BenchProgressObserver<'_>,
) -> Result<ProduceBenchReport> {
    let (setup, producers) = set_up(&options)?;
    let PreparedProduceBenchRun {
        topic,
        first_offsets,
        plan,
    } = &setup;
    let loads = loads(&options, plan, topic, producers)?;
    let share = || completed_share(options.records, plan, first_offsets);
    let work = || run_all(&options, plan, topic, first_offsets, loads);
    let (tally, end_to_end) = progress::observed(observer, share, work)?;
    let payload_bytes = tally.records * options.record_size as u64;
    let costs = plan
        .window
        .close(tally.last_ack, tally.records, payload_bytes);
    check_offsets(&options, &setup, &tally)?;
    let report = ProduceBenchReport::new(&options, topic, &tally, costs?, end_to_end.as_ref());
    Ok(report)
}

/// The share of the time or of the records, whichever ends the run first.
fn completed_share(
    records: Option<u64>,
    plan: &ProduceBenchSharedState,
    first_offsets: &[i64],
) -> f64 {
    let of_time =
        Nanos::now().since(plan.begin).seconds() / plan.stop_at.since(plan.begin).seconds();
    let of_records = records.map_or(0.0, |records| {
        let ends = plan.acknowledged.iter();
        let ends = ends.map(|it| it.lock().expect("no thread panicked").next_offset());
        let acknowledged: i64 = ends
            .zip(first_offsets)
            .map(|(end, first)| end - first)
            .sum();
        acknowledged as f64 / records as f64
    });
    of_time.max(of_records)
}

fn set_up(
    options: &ProduceBenchOptions,
) -> Result<(PreparedProduceBenchRun, Vec<ConnectedProducer>)> {
    options.check()?;
    let connector = client_properties::connector(options.command_config.as_deref())?;
    let mut cluster = BenchAdminClient::connect(&options.bootstrap_server, &connector)?;
    let topic = find_topic(&mut cluster, options)?;
    let first_offsets = match options.raw_target {
        true => vec![0; topic.leaders.len()],
        false => BenchAdminClient::offsets(&topic, BenchOffsetSpec::Latest)?,
    };
    let senders = senders(&mut cluster, options, topic.leaders.len())?;
    let wire = wire(&cluster, options, &topic)?;
    let template = template(options)?;
    let connections = connections(options, &topic)?;
    let begin = Nanos::now().plus(START_AFTER);
    let plan = plan(options, wire, template, begin, &first_offsets)?;
    let setup = PreparedProduceBenchRun {
        topic,
        first_offsets,
        plan,
    };
    Ok((setup, senders.into_iter().zip(connections).collect()))
}

fn find_topic(
    cluster: &mut BenchAdminClient,
    options: &ProduceBenchOptions,
) -> Result<BenchTopicWithLeaders> {
    if options.create_topic {
        cluster.controller()?.create_topic(&BenchTopicSpec {
            name: options.topic.clone(),
            partitions: options.partitions,
            replication_factor: options.replication_factor,
            replicas: Vec::new(),
            settings: options.settings()?,
        })?;
        return cluster.topic(&options.topic);
    }
    cluster.existing_topic(&options.topic, "; add --create-topic")
}

fn senders(
    cluster: &mut BenchAdminClient,
    options: &ProduceBenchOptions,
    partitions: usize,
) -> Result<Vec<BenchProducerSequenceState>> {
    let mut senders = Vec::with_capacity(options.connections);
    for _ in 0..options.connections {
        senders.push(match options.idempotent {
            false => BenchProducerSequenceState::default(),
            true => {
                let (producer_id, epoch) = cluster.producer_id()?;
                BenchProducerSequenceState::idempotent(producer_id, epoch, partitions)
            }
        });
    }
    Ok(senders)
}

fn wire(
    cluster: &BenchAdminClient,
    options: &ProduceBenchOptions,
    topic: &BenchTopicWithLeaders,
) -> Result<BenchProduceSettings> {
    Ok(BenchProduceSettings {
        topic: topic.name.clone(),
        transactional_id: None,
        acks: options.acks()?,
        timeout_ms: (options.timeout * 1e3) as i32,
        api: cluster.negotiate(ApiKey::Produce, 3..=11)?,
        is_bare_loop: options.raw_target,
        stamps_send_time: options.end_to_end,
    })
}

fn template(options: &ProduceBenchOptions) -> Result<BenchRecordBatchTemplate> {
    let template = BenchRecordBatchTemplate::new(BenchBatchTemplateOptions {
        record_bytes: options.record_size,
        random_ratio: options.random_ratio,
        seed: options.seed,
        batch_bytes_max: options.batch_bytes,
        batch_records_max: options.unless_one_record(usize::MAX),
        compression: options.compression()?,
        keys: options.keys,
    });
    // The most frequent batches are built before the measurement.
    template.payload_crc(template.records_max());
    Ok(template)
}

fn plan(
    options: &ProduceBenchOptions,
    wire: BenchProduceSettings,
    template: BenchRecordBatchTemplate,
    begin: Nanos,
    first_offsets: &[i64],
) -> Result<ProduceBenchSharedState> {
    let (warmup, duration) = options.spans();
    let opens_at = begin.plus(warmup);
    let limits = ProduceBenchRequestLimits {
        batch_records_max: template.records_max(),
        batches_max: options.unless_one_record(usize::MAX),
        request_bytes_max: options.request_bytes,
        batch_overhead_bytes: BATCH_OVERHEAD,
        record_bytes_max: template.record_bytes_max(),
    };
    Ok(ProduceBenchSharedState {
        wire,
        template,
        limits,
        in_flight_max: options.unless_one_record(options.in_flight),
        acknowledged: first_offsets
            .iter()
            .map(|&first| Mutex::new(AcknowledgedOffsets::new(first)))
            .collect(),
        begin,
        stop_at: duration.map_or(Nanos(u64::MAX), |duration| opens_at.plus(duration)),
        window: BenchMeasurementWindow::new(opens_at, options.broker_pid.clone()),
        timeout: Nanos::from_seconds(options.timeout),
    })
}

/// Opens each producer's connections to all leaders. This is done before the measurement, because
/// many connections can fill the broker's backlog.
fn connections(
    options: &ProduceBenchOptions,
    topic: &BenchTopicWithLeaders,
) -> Result<Vec<Vec<BenchConnection>>> {
    let leaders = topic.by_leader();
    let open = |(leader, _): &(&BrokerConnector, _)| {
        BenchConnection::open(leader).context(format!("connecting to {leader}"))
    };
    (0..options.connections)
        .map(|_| leaders.iter().map(open).collect())
        .collect()
}

/// Distributes the producers over the threads.
fn loads<'a>(
    options: &ProduceBenchOptions,
    plan: &'a ProduceBenchSharedState,
    topic: &BenchTopicWithLeaders,
    producers: Vec<ConnectedProducer>,
) -> Result<Vec<ProduceBenchThread<'a>>> {
    let threads = options.threads.min(options.connections);
    let mut loads: Vec<ProduceBenchThread> = (0..threads)
        .map(|_| ProduceBenchThread::new(plan))
        .collect::<Result<_>>()?;
    let partitions_by_leader = topic.by_leader();
    for (at, (sender, connections)) in producers.into_iter().enumerate() {
        let feed = feed(options, at, topic.leaders.len(), plan.begin);
        let leaders = partitions_by_leader.iter().zip(connections);
        let own_leaders = leaders.map(|((leader, partitions), connection)| {
            let partitions = LeaderPartitionCursor::new(partitions.clone(), at);
            (leader.address, connection, partitions)
        });
        loads[at % threads].add(BenchProducer { feed, sender }, own_leaders)?;
    }
    Ok(loads)
}

/// The records of producer `at`.
fn feed(
    options: &ProduceBenchOptions,
    at: usize,
    partitions: usize,
    begin: Nanos,
) -> ProduceBenchRecordSource {
    let (producer, producers) = (at as u64, options.connections as u64);
    let records = options.records.unwrap_or(u64::MAX);
    let Some(rate) = options.rate else {
        return ProduceBenchRecordSource::Flood(UnthrottledBenchRecordSource::new(share_of(
            records, producer, producers,
        )));
    };
    let (warmup, duration) = options.spans();
    let scheduled = duration.map_or(u64::MAX, |duration| {
        (rate as f64 * (warmup.seconds() + duration.seconds())) as u64
    });
    let schedule = OpenLoopSchedule::new(begin, rate, records.min(scheduled), producer, producers);
    let linger = Nanos::from_millis(options.linger_ms);
    let paced =
        FixedRateBenchRecordSource::new(schedule, options.partitioner, linger, partitions, at);
    ProduceBenchRecordSource::Paced(paced)
}

/// Runs all threads, and the consumer if there is one, and combines their results.
fn run_all(
    options: &ProduceBenchOptions,
    plan: &ProduceBenchSharedState,
    topic: &BenchTopicWithLeaders,
    first_offsets: &[i64],
    loads: Vec<ProduceBenchThread<'_>>,
) -> Result<(ProduceBenchThreadStats, Option<LatencyHistogram>)> {
    let expected = AtomicU64::new(u64::MAX);
    let opens_at = plan.window.opens_at();
    thread::scope(|scope| {
        let tail = options.end_to_end.then(|| {
            scope.spawn(|| tail::follow(topic, first_offsets, opens_at, &expected, plan.timeout))
        });
        let threads: Vec<_> = loads
            .into_iter()
            .map(|load| scope.spawn(move || load.run()))
            .collect();
        let mut total = ProduceBenchThreadStats::default();
        let mut failure = None;
        for thread in threads {
            match thread.join().expect("a load thread panicked") {
                Ok(tally) => total.merge(&tally),
                Err(error) => failure = Some(error),
            }
        }
        // The consumer must not wait for records that were not sent.
        let produced = failure.as_ref().map_or(total.records_ever, |_| 0);
        expected.store(produced, std::sync::atomic::Ordering::Release);
        let end_to_end = tail.map(|tail| tail.join().expect("the consumer panicked"));
        match failure {
            Some(error) => Err(error),
            None => Ok((total, end_to_end.transpose()?)),
        }
    })
}

/// Checks that the acknowledged offsets have no gaps, and that the logs contain all records.
fn check_offsets(
    options: &ProduceBenchOptions,
    setup: &PreparedProduceBenchRun,
    tally: &ProduceBenchThreadStats,
) -> Result<()> {
    let PreparedProduceBenchRun {
        topic,
        first_offsets,
        plan,
    } = setup;
    for (partition, acknowledged) in plan.acknowledged.iter().enumerate() {
        let acknowledged = acknowledged.lock().expect("no thread panicked");
        if let Some((from, to)) = acknowledged.gap() {
            let said =
                format!("no batch was acknowledged at offsets {from} to {to} of {partition}");
            return Err(BenchError::Broken(said));
        }
    }
    if !options.verify_offsets {
        return Ok(());
    }
    let ends = BenchAdminClient::offsets(topic, BenchOffsetSpec::Latest)?;
    let ranges = ends.iter().zip(first_offsets);
    let there: i64 = ranges.map(|(end, first)| end - first).sum();
    if there as u64 != tally.records_ever && options.acks()? != 0 {
        return Err(BenchError::Broken(format!(
            "{} records were acknowledged, and the logs grew by {there}",
            tally.records_ever
        )));
    }
    Ok(())
}
