//! The scenarios that measure what TLS, ACLs, quotas and logins cost. They have brokers of their own, and no bare loop.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use benches::admin_client::TopicAcl;
use benches::clock::Nanos;
use benches::process_cost::ProcessResourceUsage;
use benches::produce::{ProduceBenchOptions, ProduceReport};
use benches::{IoContext, Result, login_burst};
use rustix::process::setpriority_process;
use rustix::thread::gettid;

use super::ScenarioRunner;
use crate::broker::ExtraBrokerSetup;
use crate::compared_server::{ComparedServer, ListenerAccess};
use crate::options::BenchScenario::{Acls, LoginBurst, ProduceMax, Quota, Small, SmallPaced, Tls};
use crate::options::{ComparisonOptions, ComparisonSide};
use crate::secured_server::{self, LIMITED_USER, SecuredServer};
use crate::workloads::{self, NamedMetrics, cost};

const ACLS: usize = 10_000;
/// The ACLs that apply to the measured topic, one of them for the measured user.
const ACLS_OF_THE_TOPIC: usize = 100;
const ACL_USERS: usize = 1_000;
const TOPIC_PREFIX: &str = "small-";
/// Brokers need no ACLs of their own: the cluster has none, and so allows everyone.
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                          allow.everyone.if.no.acl.found=true\n";

const QUOTA_BYTES_PER_S: f64 = 10e6;
const QUOTA_CLIENTS: usize = 3;
/// A user at rest may send ten seconds of its quota at once. That is over before the measurement begins.
const QUOTA_SETTLE_SECONDS: f64 = 15.0;
/// Small enough that the requests in flight at the end do not change the rate.
const QUOTA_REQUEST_BYTES: usize = 131_072;

/// The nice value of the thread that logs in: its computations must not delay the measured client's threads.
const LOWEST_PRIORITY: i32 = 19;

/// One run of a scenario. Its topics begin with the given name.
type SecuredMeasurement = fn(&ComparisonOptions, &SecuredServer, &str) -> Result<NamedMetrics>;

impl ScenarioRunner<'_> {
    /// Runs the selected scenarios of this file.
    pub(super) fn security(&mut self) -> Result<()> {
        let options = self.options;
        if options.wants(Acls) {
            self.acls()?;
        }
        let all: [(_, SecuredMeasurement); 3] = [(Tls, tls), (Quota, quota), (LoginBurst, logins)];
        let wanted: Vec<_> = all.into_iter().filter(|it| options.wants(it.0)).collect();
        if wanted.is_empty() {
            return Ok(());
        }
        let start = |side| SecuredServer::start(side, options, &self.dir);
        let servers: Vec<_> = options.broker_sides().map(start).collect::<Result<_>>()?;
        for (scenario, measure) in wanted {
            for secured in &servers {
                self.warm_up_by(secured.server.side, |name| {
                    measure(options, secured, &format!("{}-{name}", scenario.name())).map(drop)
                })?;
            }
            for run in 0..options.runs {
                for secured in &servers {
                    self.settle((options.produce_gb * 1.5e9) as u64);
                    let figures = measure(options, secured, &format!("{}-{run}", scenario.name()))?;
                    self.keep(scenario, secured.server.side, run, figures);
                }
            }
        }
        servers.into_iter().try_for_each(|it| it.server.remove())
    }

    /// Each side has two brokers: one without an authorizer, and one with ACLs.
    fn acls(&mut self) -> Result<()> {
        let options = self.options;
        let small = |server: &ComparedServer, name: &str| {
            let topic = format!("{TOPIC_PREFIX}{name}");
            let report =
                server.produce(&topic, workloads::load(Small, options, options.seconds))?;
            server.delete(&topic).map(|()| report)
        };
        let mut pairs = Vec::new();
        for side in options.broker_sides() {
            let without = ComparedServer::start(side, options, &self.dir.join("without-acls"))?;
            let with = self.start_with_acls(side)?;
            for server in [&without, &with] {
                self.warm_up_by(side, |name| small(server, name).map(drop))?;
            }
            pairs.push([without, with]);
        }
        for run in 0..options.runs {
            for pair in &pairs {
                let measure = |at: usize| {
                    rustix::fs::sync();
                    small(&pair[at], &run.to_string())
                };
                // The order alternates.
                let mut reports = [measure(run % 2)?, measure(1 - run % 2)?];
                reports.rotate_left(run % 2);
                self.keep(Acls, pair[0].side, run, acl_figures(&reports));
            }
        }
        let mut servers = pairs.into_iter().flatten();
        servers.try_for_each(ComparedServer::remove)
    }

    fn start_with_acls(&self, side: ComparisonSide) -> Result<ComparedServer> {
        let additions = ExtraBrokerSetup {
            settings: AUTHORIZER.to_owned(),
            ..ExtraBrokerSetup::default()
        };
        let dir = self.dir.join("with-acls");
        let server = ComparedServer::start_with(side, self.options, &dir, &additions)?;
        let acl = |number| TopicAcl {
            user: match number {
                0 => "ANONYMOUS".to_owned(),
                _ => format!("user-{}", number % ACL_USERS),
            },
            topic: match number < ACLS_OF_THE_TOPIC {
                true => TOPIC_PREFIX.to_owned(),
                false => format!("{TOPIC_PREFIX}other-{number}"),
            },
            is_prefix: number < ACLS_OF_THE_TOPIC || number.is_multiple_of(2),
        };
        let acls: Vec<TopicAcl> = (0..ACLS).map(acl).collect();
        server.admin()?.create_acls(&acls)?;
        Ok(server)
    }

    /// Repeats a load for the time of the warm-up, and gives it a new name each time.
    fn warm_up_by(&self, side: ComparisonSide, load: impl Fn(&str) -> Result<()>) -> Result<()> {
        let begun = Nanos::now();
        for round in (0..).take_while(|_| begun.elapsed().seconds() < self.options.warmup) {
            eprintln!("warming up {}", side.name());
            load(&format!("warm-{round}"))?;
        }
        Ok(())
    }
}

fn acl_figures([without, with]: &[ProduceReport; 2]) -> NamedMetrics {
    let [cpu_without, cpu_with] = [without, with].map(|it| cost(&it.broker).cpu_us_per_record);
    vec![
        ("broker CPU-us/record without authorizer", cpu_without),
        ("broker CPU-us/record with 10,000 ACLs", cpu_with),
        ("with ACLs, % of without", 100.0 * cpu_with / cpu_without),
        ("records/s without authorizer", without.records_per_second),
        ("records/s with 10,000 ACLs", with.records_per_second),
    ]
}

fn tls(options: &ComparisonOptions, secured: &SecuredServer, topic: &str) -> Result<NamedMetrics> {
    let SecuredServer { server, tls, .. } = secured;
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

fn quota(options: &ComparisonOptions, secured: &SecuredServer, name: &str) -> Result<NamedMetrics> {
    let server = &secured.server;
    let mut admin = server.admin()?;
    admin.set_user_quota(LIMITED_USER, "producer_byte_rate", QUOTA_BYTES_PER_S)?;
    let topics = ["alone", "beside", "limited"].map(|part| format!("{name}-{part}"));
    let paced = workloads::load(SmallPaced, options, options.quota_seconds);
    let alone = p99_ms(server, &secured.other_user, &topics[0], paced.clone())?;
    let paced = ProduceBenchOptions {
        warmup: QUOTA_SETTLE_SECONDS,
        ..paced
    };
    let unlimited = ProduceBenchOptions {
        connections: QUOTA_CLIENTS,
        request_bytes: QUOTA_REQUEST_BYTES,
        warmup: QUOTA_SETTLE_SECONDS,
        duration: Some(options.quota_seconds),
        ..ProduceBenchOptions::default()
    };
    let (limited, beside) = thread::scope(|scope| {
        let limited = || server.produce_by(&secured.limited_user, &topics[2], unlimited);
        let limited = scope.spawn(limited);
        let beside = p99_ms(server, &secured.other_user, &topics[1], paced);
        (limited.join().expect("a load thread panicked"), beside)
    });
    let (limited, beside) = (limited?, beside?);
    topics.iter().try_for_each(|topic| server.delete(topic))?;
    // A quota counts whole requests.
    let mb_per_second = limited.wire_bytes as f64 / 1e6 / limited.seconds;
    Ok(vec![
        ("three clients with a quota of 10, MB/s", mb_per_second),
        ("another user's p99 alone, ms", alone),
        ("another user's p99 beside them, ms", beside),
    ])
}

/// Bursts follow each other while the other client is measured, so that its percentile is that of a burst.
fn logins(
    options: &ComparisonOptions,
    secured: &SecuredServer,
    name: &str,
) -> Result<NamedMetrics> {
    let (server, access) = (&secured.server, &secured.tls_and_scram);
    let (broker, clients) = (secured_server::endpoint(access)?, options.burst_clients);
    let topics = ["alone", "beside"].map(|part| format!("{name}-{part}"));
    let paced = workloads::load(SmallPaced, options, options.seconds);
    let alone = p99_ms(server, access, &topics[0], paced.clone())?;

    let pid = server.pid().expect("the server is a broker");
    let usage = || ProcessResourceUsage::of(pid).context("reading a broker's cost");
    let before = usage()?;
    let burst = login_burst::run(&broker, clients)?;
    let cpu_ms = (usage()?.cpu_seconds - before.cpu_seconds) * 1e3;

    let is_over = AtomicBool::new(false);
    let repeat_bursts = || -> Result<()> {
        setpriority_process(Some(gettid()), LOWEST_PRIORITY).context("lowering a priority")?;
        while !is_over.load(Ordering::Relaxed) {
            login_burst::run(&broker, clients)?;
        }
        Ok(())
    };
    let beside = thread::scope(|scope| {
        let bursts = scope.spawn(repeat_bursts);
        let beside = p99_ms(server, access, &topics[1], paced);
        is_over.store(true, Ordering::Relaxed);
        bursts.join().expect("a load thread panicked").and(beside)
    })?;
    topics.iter().try_for_each(|topic| server.delete(topic))?;
    Ok(vec![
        ("until all have logged in, s", burst.seconds()),
        ("broker CPU-ms/client", cpu_ms / clients as f64),
        ("another client's p99 alone, ms", alone),
        ("another client's p99 during bursts, ms", beside),
        ("rise of that p99, ms", beside - alone),
    ])
}

/// The 99th percentile of a paced load's latencies from the intended send time.
fn p99_ms(
    server: &ComparedServer,
    access: &ListenerAccess,
    topic: &str,
    paced: ProduceBenchOptions,
) -> Result<f64> {
    let latencies = server
        .produce_by(access, topic, paced)?
        .latency_from_intended;
    Ok(latencies.expect("the load has a rate").p99_ns.millis())
}
