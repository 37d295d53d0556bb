//! The scenarios that load the coordinators of a single broker: large-group and transactions.

use std::cell::RefCell;
use std::time::Duration;

use benches::large_group::SimulatedGroup;
use benches::small_transactions::TransactionalProducers;
use benches::thread_cpu::ThreadCpuMeter;
use generator::admin_client::{
    BenchAdminClient, BenchOffsetSpec, BenchTopicSpec, BenchTopicWithLeaders,
};
use generator::clock::Nanos;
use generator::{IoErrorContextExt, Result};
use protocol::messages::metadata::MetadataRequest;

use super::BenchScenarioRunner;
use super::probes::during_probes;
use crate::broker::BenchBrokerExtraConfig;
use crate::compared_server::BenchServerUnderTest;
use crate::scenario::BenchScenario::{self, LargeGroup, Transactions};
use crate::workloads::{NamedMetrics, PARTITIONS};

/// Sessions and connections last a day, since a side's clients are silent while another side runs.
const SETTINGS: &str = "group.consumer.heartbeat.interval.ms=500\n\
     group.consumer.min.heartbeat.interval.ms=500\n\
     group.consumer.session.timeout.ms=86400000\n\
     group.consumer.max.session.timeout.ms=86400000\n\
     connections.max.idle.ms=86400000\n\
     transaction.state.log.replication.factor=1\n\
     transaction.state.log.min.isr=1\n";
/// Kafka's controller limits the records of one request.
const PARTITIONS_PER_TOPIC: u32 = 1_000;
/// Several, so that one shares its thread with the coordinator.
const PROBE_CONNECTIONS: usize = 4;
const PROBE_INTERVAL: Duration = Duration::from_millis(5);
/// The fractional parts of its multiples are spread evenly, for any number of runs.
const GOLDEN_RATIO: f64 = 1.618_034;

impl BenchScenarioRunner<'_> {
    pub(super) fn coordinators(&mut self) -> Result<()> {
        let options = self.options;
        if options.wants(LargeGroup) {
            let form = |server: &BenchServerUnderTest| {
                let total = options.cluster_partitions;
                let topics = (0..total)
                    .step_by(PARTITIONS_PER_TOPIC as usize)
                    .map(|first| {
                        create_topic(
                            server,
                            format!("from-{first}"),
                            PARTITIONS_PER_TOPIC.min(total - first),
                        )
                    });
                let topics = topics.collect::<Result<Vec<_>>>()?;
                SimulatedGroup::form(
                    server.plain().address.into(),
                    &topics,
                    options.group_members as usize,
                )
            };
            self.compare_with_clients(LargeGroup, form, join_and_leave)?;
        }
        if options.wants(Transactions) {
            let start = |server: &BenchServerUnderTest| {
                let topic = create_topic(server, "transactions".to_owned(), PARTITIONS)?;
                TransactionalProducers::start(topic, options.transactional_producers as usize)
            };
            self.compare_with_clients(Transactions, start, |server, producers, _| {
                let (report, cpu) = with_cpu_time(server, || {
                    producers.run(options.transaction_rate, options.seconds)
                })?;
                let count = report.latencies.count as f64;
                Ok(vec![
                    ("broker CPU-us/transaction", cpu.seconds() * 1e6 / count),
                    ("transactions/s", count / report.duration.seconds()),
                    (
                        "p50 from intended begin, ms",
                        report.latencies.p50_ns.millis(),
                    ),
                    (
                        "p99 from intended begin, ms",
                        report.latencies.p99_ns.millis(),
                    ),
                    ("retries", report.retries as f64),
                ])
            })?;
        }
        Ok(())
    }

    /// Starts a broker and its clients for each side, and warms it up. Then the sides take turns in `round`, which
    /// gets the number of the run.
    fn compare_with_clients<C>(
        &mut self,
        scenario: BenchScenario,
        start_clients: impl Fn(&BenchServerUnderTest) -> Result<C>,
        round: impl Fn(&BenchServerUnderTest, &mut C, usize) -> Result<NamedMetrics>,
    ) -> Result<()> {
        let additions = BenchBrokerExtraConfig {
            settings: SETTINGS.to_owned(),
            ..BenchBrokerExtraConfig::default()
        };
        let mut sides = Vec::new();
        for side in self.options.broker_sides() {
            let server =
                BenchServerUnderTest::start_with(side, self.options, &self.dir, &additions)?;
            let clients = RefCell::new(start_clients(&server)?);
            self.warm_up_by(scenario, &server, |_| {
                round(&server, &mut clients.borrow_mut(), 0)
            })?;
            sides.push((server, clients.into_inner()));
        }
        for run in 0..self.options.runs {
            for (server, clients) in &mut sides {
                rustix::fs::sync();
                let figures = round(server, clients, run)?;
                self.keep(scenario, server.side, run, figures);
            }
        }
        sides
            .into_iter()
            .try_for_each(|(server, _)| server.remove())
    }
}

/// Creates a topic, and waits until the broker serves its partitions.
pub(super) fn create_topic(
    server: &BenchServerUnderTest,
    name: String,
    partitions: u32,
) -> Result<BenchTopicWithLeaders> {
    let spec = BenchTopicSpec {
        name,
        partitions,
        replication_factor: 1,
        replicas: Vec::new(),
        settings: Vec::new(),
    };
    let mut admin = server.admin()?;
    admin.create_topic(&spec)?;
    let topic = admin.topic(&spec.name)?;
    BenchAdminClient::offsets(&topic, BenchOffsetSpec::Latest)?;
    Ok(topic)
}

fn join_and_leave(
    server: &BenchServerUnderTest,
    group: &mut SimulatedGroup,
    run: usize,
) -> Result<NamedMetrics> {
    let probes = (0..PROBE_CONNECTIONS).map(|_| server.admin());
    let mut probes = probes.collect::<Result<Vec<_>>>()?;
    let request = MetadataRequest {
        topics: Some(Vec::new()),
        ..MetadataRequest::default()
    };
    let probe = |number: usize| probes[number % PROBE_CONNECTIONS].call(&request).map(drop);
    group.resume((run as f64 * GOLDEN_RATIO).fract())?;
    let ((stable_after, cpu), probe_ms) = during_probes(PROBE_INTERVAL, probe, || {
        with_cpu_time(server, || group.join())
    })?;
    group.leave()?;
    Ok(vec![
        ("join to stable, ms", stable_after.millis()),
        ("broker CPU in the window, ms", cpu.millis()),
        ("longest Metadata request meanwhile, ms", probe_ms.max),
    ])
}

/// Also returns the broker's CPU time during `work`.
fn with_cpu_time<T>(
    server: &BenchServerUnderTest,
    work: impl FnOnce() -> Result<T>,
) -> Result<(T, Nanos)> {
    let doing = "reading a broker's cost";
    let pid = server.pid().expect("the server is a broker");
    let mut meter = ThreadCpuMeter::start(pid).context(doing)?;
    Ok((work()?, meter.take().context(doing)?))
}
