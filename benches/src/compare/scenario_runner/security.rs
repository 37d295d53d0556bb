//! The scenarios that measure what TLS, quotas and logins cost. Each has brokers of its own.

use std::thread;

use benches::login_burst;
use generator::process_cost::ProcessResourceUsage;
use generator::produce::{ProduceBenchOptions, ProduceBenchReport};
use generator::{IoErrorContextExt, Result};

use super::BenchScenarioRunner;
use crate::access_requests::AccessRequests;
use crate::burst_process::during_bursts;
use crate::compared_server::BenchServerUnderTest;
use crate::machine;
use crate::options::{BrokerComparisonBenchOptions, BrokerComparisonBenchParticipant};
use crate::scenario::BenchScenario::{self, Acls, LoginBurst, ProduceMax, Quota, SmallPaced, Tls};
use crate::secured_server::{self, BenchBrokerWithTlsAndSasl, LIMITED_USER};
use crate::workloads::{self, NamedMetrics, cost, p99_ms};

const QUOTA_BYTES_PER_S: f64 = 10e6;
/// A quota that has no effect.
const UNREACHED_BYTES_PER_S: f64 = 1e12;
const QUOTA_CLIENTS: usize = 3;
/// An idle user may send ten seconds of its quota at once. That is over before the measurement begins.
const QUOTA_SETTLE_SECONDS: f64 = 15.0;
/// Small enough that the requests in flight at the end do not change the rate.
const QUOTA_REQUEST_BYTES: usize = 131_072;

/// chiplog's default. With Kafka's 50, connections would be spread out by the retransmissions of TCP.
const BURST_SETTINGS: &str = "socket.listen.backlog.size=1024\n";

/// One run or one round of a warm-up. Its topics begin with the given name.
type SecuredMeasurement<'a> = &'a dyn Fn(&BenchBrokerWithTlsAndSasl, &str) -> Result<NamedMetrics>;

impl BenchScenarioRunner<'_> {
    /// Runs the selected scenarios of security.
    pub(super) fn security(&mut self) -> Result<()> {
        let options = self.options;
        if options.wants(Acls) {
            self.acls()?;
        }
        if options.wants(Tls) {
            let run: SecuredMeasurement = &|secured, name| tls(options, secured, name);
            self.secured(Tls, "", run, run)?;
        }
        if options.wants(Quota) {
            // A listener gives its connections to the shards in turn, as Kafka does to its three network threads.
            let settings = format!("num.shards={QUOTA_CLIENTS}\n");
            let round: SecuredMeasurement = &|secured, name| {
                let report = other_client(options, secured, name, options.seconds)?;
                Ok(workloads::produce_figures(SmallPaced, &(&report).into()))
            };
            self.secured(Quota, &settings, round, &|secured, name| {
                quota(options, secured, name)
            })?;
        }
        if options.wants(LoginBurst) {
            let floor = BenchServerUnderTest::start(
                BrokerComparisonBenchParticipant::Floor,
                options,
                &self.dir,
            )?;
            let run: SecuredMeasurement = &|secured, name| logins(options, secured, &floor, name);
            self.secured(LoginBurst, BURST_SETTINGS, run, run)?;
        }
        Ok(())
    }

    fn secured(
        &mut self,
        scenario: BenchScenario,
        settings: &str,
        warm_up_round: SecuredMeasurement<'_>,
        measure: SecuredMeasurement<'_>,
    ) -> Result<()> {
        let options = self.options;
        let memory_bytes = (options.produce_gb * 1.5e9) as u64;
        let start = |side| BenchBrokerWithTlsAndSasl::start(side, options, &self.dir, settings);
        let mut servers: Vec<_> = options.broker_sides().map(start).collect::<Result<_>>()?;
        for secured in &servers {
            self.warm_up_by(scenario, &secured.server, |name| {
                self.settle(memory_bytes);
                warm_up_round(secured, &format!("{}-{name}", scenario.name()))
            })?;
        }
        for run in 0..options.runs {
            for secured in &servers {
                self.settle(memory_bytes);
                let figures = measure(secured, &format!("{}-{run}", scenario.name()))?;
                self.keep(scenario, secured.server.side, run, figures);
            }
            // No side always gets the memory that the other has just freed.
            servers.reverse();
        }
        servers.into_iter().try_for_each(|it| it.server.remove())
    }
}

fn tls(
    options: &BrokerComparisonBenchOptions,
    secured: &BenchBrokerWithTlsAndSasl,
    topic: &str,
) -> Result<NamedMetrics> {
    let BenchBrokerWithTlsAndSasl { server, tls, .. } = secured;
    let produced = server.produce_by(tls, topic, workloads::load(ProduceMax, options, 0.0))?;
    let consumed = server.consume_by(tls, topic)?;
    server.delete(topic)?;
    let per_gb = |broker| cost(broker).cpu_seconds_per_gb;
    Ok(vec![
        ("produce: broker CPU-s/GB", per_gb(&produced.broker)),
        ("produce: MB/s", produced.mb_per_second),
        ("consume: broker CPU-s/GB", per_gb(&consumed.broker)),
        ("consume: MB/s", consumed.mb_per_second),
    ])
}

/// The other user is also measured beside the same rate without a quota, which shows what writing those bytes causes.
fn quota(
    options: &BrokerComparisonBenchOptions,
    secured: &BenchBrokerWithTlsAndSasl,
    name: &str,
) -> Result<NamedMetrics> {
    let (server, seconds) = (&secured.server, options.quota_seconds);
    let set_quota = |rate| {
        server
            .admin()?
            .set_user_quota(LIMITED_USER, "producer_byte_rate", rate)
    };
    let beside_other_user = |part: &str, load: ProduceBenchOptions| -> Result<_> {
        let topics = ["three", "other"].map(|user| format!("{name}-{part}-{user}"));
        let paced = ProduceBenchOptions {
            warmup: load.warmup,
            duration: load.duration,
            ..workloads::load(SmallPaced, options, seconds)
        };
        let (three, other) = thread::scope(|scope| {
            let three = scope.spawn(|| server.produce_by(&secured.limited_user, &topics[0], load));
            let other = server.produce_by(&secured.tls_and_scram, &topics[1], paced);
            (three.join().expect("a load thread panicked"), other)
        });
        let reports = (three?, other?);
        topics.iter().try_for_each(|it| server.delete(it))?;
        rustix::fs::sync();
        Ok(reports)
    };
    let stolen_before = machine::steal_seconds();
    let alone = other_client(options, secured, &format!("{name}-alone"), seconds)?;
    let unpaced = ProduceBenchOptions {
        connections: QUOTA_CLIENTS,
        request_bytes: QUOTA_REQUEST_BYTES,
        warmup: QUOTA_SETTLE_SECONDS,
        duration: Some(seconds),
        ..ProduceBenchOptions::default()
    };
    let self_paced = ProduceBenchOptions {
        rate: Some((QUOTA_BYTES_PER_S / unpaced.record_size as f64) as u64),
        linger_ms: 1e3 * (QUOTA_CLIENTS * QUOTA_REQUEST_BYTES) as f64 / QUOTA_BYTES_PER_S,
        warmup: 1.0,
        ..unpaced.clone()
    };
    set_quota(QUOTA_BYTES_PER_S)?;
    let (limited, beside) = beside_other_user("limited", unpaced)?;
    set_quota(UNREACHED_BYTES_PER_S)?;
    let (_, beside_self_paced) = beside_other_user("paced", self_paced)?;
    // A quota counts whole requests.
    let mb_per_second = limited.wire_bytes as f64 / 1e6 / limited.seconds;
    Ok(vec![
        ("three clients with a quota of 10, MB/s", mb_per_second),
        ("another user's p99 alone, ms", p99_ms(&alone)),
        ("another user's p99 beside them, ms", p99_ms(&beside)),
        (
            "its p99 beside 10 MB/s without a quota, ms",
            p99_ms(&beside_self_paced),
        ),
        (
            "steal time of the machine, s",
            machine::steal_seconds() - stolen_before,
        ),
    ])
}

/// Bursts follow each other while the other client is measured, so that its percentile is that of a burst. The same
/// load at a bare loop, during bursts at the broker, shows what the competition for cores causes.
fn logins(
    options: &BrokerComparisonBenchOptions,
    secured: &BenchBrokerWithTlsAndSasl,
    floor: &BenchServerUnderTest,
    name: &str,
) -> Result<NamedMetrics> {
    let (server, access) = (&secured.server, &secured.tls_and_scram);
    let (broker, clients) = (secured_server::endpoint(access)?, options.burst_clients);
    let alone = other_client(options, secured, &format!("{name}-alone"), options.seconds)?;

    let pid = server.pid().expect("the server is a broker");
    let usage = || ProcessResourceUsage::of(pid).context("reading a broker's cost");
    let before = usage()?;
    let burst = login_burst::run(&broker, clients)?;
    let cpu_ms = (usage()?.cpu_seconds - before.cpu_seconds) * 1e3;

    let topic = format!("{name}-beside");
    let paced = workloads::load(SmallPaced, options, options.seconds);
    let at_broker = || server.produce_by(access, &topic, paced.clone());
    let (beside, burst_seconds) = during_bursts(access, clients, at_broker)?;
    server.delete(&topic)?;
    let (at_floor, _) = during_bursts(access, clients, || floor.produce(&topic, paced))?;
    let (alone, beside) = (p99_ms(&alone), p99_ms(&beside));
    Ok(vec![
        ("until all have logged in, s", burst.seconds()),
        ("the same beside another client, s", burst_seconds),
        ("broker CPU-ms/client", cpu_ms / clients as f64),
        ("another client's p99 alone, ms", alone),
        ("another client's p99 during bursts, ms", beside),
        ("rise of that p99, ms", beside - alone),
        ("p99 at a bare loop during bursts, ms", p99_ms(&at_floor)),
    ])
}

/// Runs small-paced over TLS as the user without a quota, and deletes its topic.
fn other_client(
    options: &BrokerComparisonBenchOptions,
    secured: &BenchBrokerWithTlsAndSasl,
    topic: &str,
    seconds: f64,
) -> Result<ProduceBenchReport> {
    let (server, paced) = (
        &secured.server,
        workloads::load(SmallPaced, options, seconds),
    );
    let report = server.produce_by(&secured.tls_and_scram, topic, paced)?;
    server.delete(topic).map(|()| report)
}
