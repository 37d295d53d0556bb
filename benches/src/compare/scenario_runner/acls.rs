//! The scenario that measures what 10,000 ACLs cost.
//!
//! The difference is far smaller than the drift of a machine's speed. The load therefore alternates in short slices
//! between a broker without an authorizer and one with ACLs, in blocks of the order A B B A, which cancels a steady
//! drift. Each run has new brokers, because a process keeps its memory layout.

use benches::admin_client::{BenchAclPermissionType, BenchTopicAcl};
use benches::clock::Nanos;
use benches::process_cost::ProcessResourceUsage;
use benches::produce::{PausableProduceBenchRun, ProduceBenchOptions};
use benches::thread_cpu::ThreadCpuMeter;
use benches::{BenchError, IoErrorContextExt, Result};
use protocol::error::ErrorCode;

use super::BenchScenarioRunner;
use crate::broker::BenchBrokerExtraConfig;
use crate::compared_server::BenchServerUnderTest;
use crate::options::BenchScenario::{Acls, Small};
use crate::options::BrokerComparisonBenchParticipant;
use crate::workloads::{self, NamedMetrics};

const ACLS: usize = 10_000;
/// The ACLs for the prefix of all topics, one of them for the measured user. The others have a pattern each.
const ACLS_OF_THE_PREFIX: usize = 100;
const ACL_USERS: usize = 1_000;
const USER: &str = "ANONYMOUS";
const TOPIC_PREFIX: &str = "small-";
/// A name among those of the ACLs, so that a lookup does not end early.
const TOPIC: &str = "small-5001";
/// Brokers need no ACLs of their own: the cluster has none, and so allows everyone.
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                          allow.everyone.if.no.acl.found=true\n";

/// About fifty requests of each connection.
const SLICE: Nanos = Nanos(50_000_000);
/// The load of each broker before the first slice that counts.
const SETTLE: Nanos = Nanos(300_000_000);
/// The maximum error of a difference of CPU times in clock ticks.
const TICKS_ERROR_SECONDS: f64 = 0.02;
/// The timeout for a new ACL to take effect.
const DENIED_WITHIN: Nanos = Nanos(10_000_000_000);
const READING_COST: &str = "reading a broker's cost";

impl BenchScenarioRunner<'_> {
    pub(super) fn acls(&mut self) -> Result<()> {
        for run in 0..self.options.runs {
            for side in self.options.broker_sides() {
                let without = self.start_for_acls(side, "without-acls", "")?;
                let with = self.start_for_acls(side, "with-acls", AUTHORIZER)?;
                let acls: Vec<BenchTopicAcl> = (0..ACLS).map(acl).collect();
                with.admin()?.create_acls(&acls)?;
                let figures = self.compare(&without, &with)?;
                self.keep(Acls, side, run, figures);
                without.remove()?;
                with.remove()?;
            }
        }
        Ok(())
    }

    fn start_for_acls(
        &self,
        side: BrokerComparisonBenchParticipant,
        name: &str,
        settings: &str,
    ) -> Result<BenchServerUnderTest> {
        let additions = BenchBrokerExtraConfig {
            settings: settings.to_owned(),
            ..BenchBrokerExtraConfig::default()
        };
        BenchServerUnderTest::start_with(side, self.options, &self.dir.join(name), &additions)
    }

    fn compare(
        &self,
        without: &BenchServerUnderTest,
        with: &BenchServerUnderTest,
    ) -> Result<NamedMetrics> {
        let small = workloads::load(Small, self.options, self.options.seconds);
        let load =
            |server: &BenchServerUnderTest| server.load_by(&server.plain(), TOPIC, small.clone());
        for server in [without, with] {
            self.warm_up_by(Acls, server, |name| {
                let seconds = self.options.seconds.min(self.options.warmup);
                let round = ProduceBenchOptions {
                    warmup: 0.0,
                    ..workloads::load(Small, self.options, seconds)
                };
                let report = server.produce(&format!("{TOPIC_PREFIX}{name}"), round)?;
                Ok(workloads::produce_figures(Small, &report))
            })?;
        }
        rustix::fs::sync();
        PausableProduceBenchRun::with(load(without), |to_without| {
            PausableProduceBenchRun::with(load(with), |to_with| {
                to_without.run_for(SETTLE)?;
                to_with.run_for(SETTLE)?;
                let mut a = AclBenchBrokerCpuMeter::start(without)?;
                let mut b = AclBenchBrokerCpuMeter::start(with)?;
                let blocks = (self.options.seconds / SLICE.seconds() / 2.0).max(2.0) as usize;
                let mut ratios = Vec::with_capacity(blocks);
                for _ in 0..blocks {
                    let first = a.run_slice(to_without)?;
                    let middle = b.run_slice(to_with)?.plus(b.run_slice(to_with)?);
                    let outer = first.plus(a.run_slice(to_without)?);
                    ratios.push(middle.cpu_us_per_record() / outer.cpu_us_per_record());
                }
                let figures = figures(a.finish()?, b.finish()?, &ratios);
                to_without.check_offsets()?;
                to_with.check_offsets()?;
                require_denial(with, to_with)?;
                Ok(figures)
            })
        })
    }
}

/// The work and the cost of one or more slices.
#[derive(Clone, Copy, Default)]
struct AclBenchRecordsAndCpuTime {
    records: u64,
    seconds: f64,
    cpu_seconds: f64,
}

impl AclBenchRecordsAndCpuTime {
    fn plus(self, other: Self) -> Self {
        Self {
            records: self.records + other.records,
            seconds: self.seconds + other.seconds,
            cpu_seconds: self.cpu_seconds + other.cpu_seconds,
        }
    }

    fn cpu_us_per_record(self) -> f64 {
        self.cpu_seconds * 1e6 / self.records as f64
    }

    fn records_per_second(self) -> f64 {
        self.records as f64 / self.seconds
    }
}

/// Measures one broker. What it uses between its slices counts for the next one.
struct AclBenchBrokerCpuMeter {
    pid: u32,
    threads: ThreadCpuMeter,
    at_start: ProcessResourceUsage,
    total: AclBenchRecordsAndCpuTime,
}

impl AclBenchBrokerCpuMeter {
    fn start(server: &BenchServerUnderTest) -> Result<Self> {
        let pid = server.pid().expect("the server is a broker");
        Ok(Self {
            pid,
            threads: ThreadCpuMeter::start(pid).context(READING_COST)?,
            at_start: ProcessResourceUsage::of(pid).context(READING_COST)?,
            total: AclBenchRecordsAndCpuTime::default(),
        })
    }

    fn run_slice(
        &mut self,
        producer: &mut PausableProduceBenchRun<'_>,
    ) -> Result<AclBenchRecordsAndCpuTime> {
        let begun = Nanos::now();
        let slice = AclBenchRecordsAndCpuTime {
            records: producer.run_for(SLICE)?,
            seconds: begun.elapsed().seconds(),
            cpu_seconds: self.threads.take().context(READING_COST)?.seconds(),
        };
        self.total = self.total.plus(slice);
        Ok(slice)
    }

    /// The sum of all slices. If the process's clock ticks show more, threads that have ended used the rest.
    fn finish(self) -> Result<AclBenchRecordsAndCpuTime> {
        let at_end = ProcessResourceUsage::of(self.pid).context(READING_COST)?;
        let at_least = at_end.cpu_seconds - self.at_start.cpu_seconds - TICKS_ERROR_SECONDS;
        Ok(AclBenchRecordsAndCpuTime {
            cpu_seconds: self.total.cpu_seconds.max(at_least),
            ..self.total
        })
    }
}

fn acl(number: usize) -> BenchTopicAcl {
    BenchTopicAcl {
        user: match number {
            0 => USER.to_owned(),
            _ => format!("user-{}", number % ACL_USERS),
        },
        topic: match number < ACLS_OF_THE_PREFIX {
            true => TOPIC_PREFIX.to_owned(),
            false => format!("{TOPIC_PREFIX}{number}"),
        },
        is_prefix: number < ACLS_OF_THE_PREFIX || number.is_multiple_of(2),
        permission: BenchAclPermissionType::Allow,
    }
}

/// Checks that the authorizer decides on the requests of the measured connections: a new ACL must stop them.
fn require_denial(
    server: &BenchServerUnderTest,
    producer: &mut PausableProduceBenchRun<'_>,
) -> Result<()> {
    server.admin()?.create_acls(&[BenchTopicAcl {
        user: USER.to_owned(),
        topic: TOPIC.to_owned(),
        is_prefix: false,
        permission: BenchAclPermissionType::Deny,
    }])?;
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    match producer.run_for(DENIED_WITHIN) {
        Err(BenchError::Rejected { code, .. }) if code == denied => Ok(()),
        Err(error) => Err(error),
        Ok(_) => Err(BenchError::Unusable(format!(
            "an ACL that denies {TOPIC} has no effect: {USER} must not be a super user"
        ))),
    }
}

fn figures(
    without: AclBenchRecordsAndCpuTime,
    with: AclBenchRecordsAndCpuTime,
    block_ratios: &[f64],
) -> NamedMetrics {
    let (cpu_without, cpu_with) = (without.cpu_us_per_record(), with.cpu_us_per_record());
    let ratio = cpu_with / cpu_without;
    vec![
        ("broker CPU-us/record without authorizer", cpu_without),
        ("broker CPU-us/record with 10,000 ACLs", cpu_with),
        ("with ACLs, % of without", 100.0 * ratio),
        ("added by ACLs, %", 100.0 * (ratio - 1.0)),
        (
            "its standard error within a run",
            100.0 * standard_error(block_ratios),
        ),
        ("records/s without authorizer", without.records_per_second()),
        ("records/s with 10,000 ACLs", with.records_per_second()),
    ]
}

/// The standard error of the mean of at least two values.
fn standard_error(values: &[f64]) -> f64 {
    let count = values.len() as f64;
    let mean = values.iter().sum::<f64>() / count;
    let squares: f64 = values.iter().map(|value| (value - mean).powi(2)).sum();
    (squares / (count - 1.0) / count).sqrt()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_standard_error_is_that_of_the_mean() {
        assert!((standard_error(&[1.0, 3.0]) - 1.0).abs() < 1e-9);
        assert!((standard_error(&[1.0, 1.0, 1.0, 5.0]) - 1.0).abs() < 1e-9);
    }
}
