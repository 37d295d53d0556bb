//! The options of `bench-compare run`.

use std::path::PathBuf;

use benches::{BenchError, Result};
use clap::{Args, ValueEnum, value_parser};

use crate::broker::BenchBrokerBinaryAndSettings;
use crate::child_process::CpuAffinity;

/// The directory to which `cargo xtask peers` downloads Kafka's jars.
const KAFKA_LIBS_DEFAULT: &str = "target/peers/libs";
/// The environment variable for another directory with Kafka's jars.
const KAFKA_LIBS_VARIABLE: &str = "CHIPLOG_KAFKA_LIBS";

/// The options of a comparison.
#[derive(Args, Clone, Debug)]
pub struct BrokerComparisonBenchOptions {
    /// Scenario to measure; startup to open-loop by default.
    #[arg(long = "scenario", value_enum)]
    pub scenarios: Vec<BenchScenario>,
    /// Participant to measure; all but chiplog-epoll and baseline by default.
    #[arg(long = "side", value_enum)]
    pub sides: Vec<BrokerComparisonBenchParticipant>,
    /// Number of runs of each scenario for each participant.
    #[arg(long, default_value_t = 5)]
    pub runs: usize,
    /// Path of the chiplog binary; the one built with this program by default.
    #[arg(long)]
    pub chiplog: Option<PathBuf>,
    /// Path of another chiplog binary, for the side baseline.
    #[arg(long, required_if_eq("sides", "baseline"))]
    pub baseline: Option<PathBuf>,
    /// Additional setting of chiplog as key=value; can be repeated.
    #[arg(long = "chiplog-override", value_name = "KEY=VALUE")]
    pub chiplog_overrides: Vec<String>,
    /// Setting that replaces Kafka's default as key=value; can be repeated.
    #[arg(long = "kafka-override", value_name = "KEY=VALUE")]
    pub kafka_overrides: Vec<String>,
    /// Directory with Kafka's jars; $CHIPLOG_KAFKA_LIBS or target/peers/libs by default.
    #[arg(long)]
    pub kafka_libs: Option<PathBuf>,
    /// Directory for data; a new directory is created in it and deleted at the end.
    #[arg(long, default_value = "target")]
    pub data_dir: PathBuf,
    /// GB of values that each produce-max run sends and each consume run reads.
    #[arg(long, default_value_t = 3.0)]
    pub produce_gb: f64,
    /// Duration of small and open-loop runs in seconds.
    #[arg(long, default_value_t = 10.0)]
    pub seconds: f64,
    /// Duration of the warm-up in seconds, for each load and broker.
    #[arg(long, default_value_t = 20.0)]
    pub warmup: f64,
    /// Seconds after which Kafka's warm-up for a scenario ends although its cost is not steady.
    #[arg(long, default_value_t = 180.0)]
    pub warmup_max: f64,
    /// Records per second in open-loop runs.
    #[arg(long, default_value_t = 50_000)]
    pub rate: u64,
    /// Total records per second in small-paced runs.
    #[arg(long, default_value_t = 8_000)]
    pub small_rate: u64,
    /// Number of partitions in many-partitions runs.
    #[arg(long, default_value_t = 5_000)]
    pub many_partitions: u32,
    /// Numbers of partitions whose leader ends in fail-over runs.
    #[arg(long, value_delimiter = ',', default_value = "1,100,1000", value_parser = value_parser!(u32).range(1..))]
    pub led_partitions: Vec<u32>,
    /// Number of partitions in large-cluster runs.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..))]
    pub cluster_partitions: u32,
    /// Timeout of the brokers' ZooKeeper sessions in fail-over and large-cluster runs.
    #[arg(long, default_value_t = 6_000, value_parser = value_parser!(u32).range(1_000..=60_000))]
    pub session_ms: u32,
    /// Milliseconds that an open-loop record may wait for its batch to fill.
    #[arg(long, default_value_t = 1.0)]
    pub linger_ms: f64,
    /// GB for the cleaner to compact in each cleaning run.
    #[arg(long, default_value_t = 6.0)]
    pub garbage_gb: f64,
    /// Number of producers in produce-max runs.
    #[arg(long, default_value_t = 1)]
    pub producers: usize,
    /// Number of producers in group-commit runs.
    #[arg(long, default_value_t = 64)]
    pub waiting_producers: usize,
    /// Measured seconds of each quota run.
    #[arg(long, default_value_t = 30.0)]
    pub quota_seconds: f64,
    /// Number of clients that connect at once in login-burst runs.
    #[arg(long, default_value_t = 1_000)]
    pub burst_clients: usize,
    /// Number of replicas in scrape runs.
    #[arg(long, default_value_t = 10_000)]
    pub scraped_replicas: u32,
    /// Run servers only on core 0, and the load generator only on core 1.
    #[arg(long)]
    pub pin: bool,
    /// Do not write to all free memory first; see docs/benchmarks.md.
    #[arg(long)]
    pub skip_memory_touch: bool,
    /// Also write all results to this file as JSON.
    #[arg(long)]
    pub json: Option<PathBuf>,
    /// Also write the tables to this file as Markdown, between its marker lines if it has them.
    #[arg(long)]
    pub markdown: Option<PathBuf>,
}

/// The scenarios, in the order of the tables. Those up to `OpenLoop` run by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, ValueEnum)]
pub enum BenchScenario {
    /// Time to the first response, and memory and CPU time of an idle broker.
    Startup,
    /// Records of 1,000 bytes in batches of up to 128 KiB, as fast as possible, with acks=all.
    ProduceMax,
    /// Reads the records of produce-max, which it includes.
    Consume,
    /// 64 connections with one 100-byte record in flight each.
    Small,
    /// Like small, but at a fixed rate that does not saturate the machine.
    SmallPaced,
    /// Records of 1,000 bytes at a fixed rate, with acks=all.
    OpenLoop,
    /// 64 producers to topics with and without flush.messages=1; not run by default.
    GroupCommit,
    /// Counts the system calls of the other loads; requires perf and is not run by default.
    SystemCalls,
    /// The open-loop scenario with and without compaction of another topic; not run by default.
    Cleaning,
    /// Like produce-max, in a cluster of three brokers with three replicas; not run by default.
    ReplicatedMax,
    /// 10 MB/s in small batches in such a cluster; not run by default.
    ReplicatedPaced,
    /// Such a cluster with few and with many partitions; not run by default.
    ManyPartitions,
    /// The time without writes when a leader in such a cluster is killed or stopped; not run by default.
    FailOver,
    /// A restart of such a cluster with very many partitions, and kill -9 of its controller; not run by default.
    LargeCluster,
    /// Like produce-max and consume, over TLS; needs openssl and is not run by default.
    Tls,
    /// Like small, without an authorizer and with 10,000 ACLs; not run by default.
    Acls,
    /// Three clients of a user with a quota of 10 MB/s, beside another user; needs openssl and is not run by default.
    Quota,
    /// Many clients that connect at once over TLS and SCRAM, beside another client; needs openssl and is not run by default.
    LoginBurst,
    /// Like small, at chiplog with its HTTP port and at --baseline, or else at chiplog without it; not run by default.
    Counting,
    /// Scrapes of chiplog's metrics with many replicas, beside small-paced; not run by default.
    Scrape,
}

/// The participants, in the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum BrokerComparisonBenchParticipant {
    /// chiplog.
    Chiplog,
    /// chiplog without io_uring; not measured by default.
    ChiplogEpoll,
    /// Another build of chiplog, without --chiplog-override; not measured by default.
    Baseline,
    /// Apache Kafka.
    Kafka,
    /// The bare loop for the scenario.
    Floor,
}

impl BenchScenario {
    /// Whether it is a load for a cluster of several brokers.
    pub fn is_replicated(self) -> bool {
        matches!(
            self,
            Self::ReplicatedMax | Self::ReplicatedPaced | Self::ManyPartitions
        )
    }

    /// Whether it needs brokers with TLS, SASL or an authorizer.
    pub fn is_of_security(self) -> bool {
        matches!(
            self,
            Self::Tls | Self::Acls | Self::Quota | Self::LoginBurst
        )
    }

    /// The name in tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Startup => "startup",
            Self::ProduceMax => "produce-max",
            Self::Consume => "consume",
            Self::Small => "small",
            Self::SmallPaced => "small-paced",
            Self::OpenLoop => "open-loop",
            Self::GroupCommit => "group commit",
            Self::SystemCalls => "system calls",
            Self::Cleaning => "cleaning",
            Self::ReplicatedMax => "replicated-max",
            Self::ReplicatedPaced => "replicated-paced",
            Self::ManyPartitions => "many-partitions",
            Self::FailOver => "fail-over",
            Self::LargeCluster => "large-cluster",
            Self::Tls => "tls",
            Self::Acls => "acls",
            Self::Quota => "quota",
            Self::LoginBurst => "login-burst",
            Self::Counting => "counting",
            Self::Scrape => "scrape",
        }
    }
}

impl BrokerComparisonBenchParticipant {
    /// The name in tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Chiplog => "chiplog",
            Self::ChiplogEpoll => "chiplog-epoll",
            Self::Baseline => "baseline",
            Self::Kafka => "Kafka",
            Self::Floor => "bare loop",
        }
    }
}

impl BrokerComparisonBenchOptions {
    /// Whether a scenario is selected.
    pub fn wants(&self, scenario: BenchScenario) -> bool {
        match self.scenarios.is_empty() {
            true => scenario <= BenchScenario::OpenLoop,
            false => self.scenarios.contains(&scenario),
        }
    }

    /// Whether the bare loops are selected.
    pub fn wants_floor(&self) -> bool {
        self.sides()
            .any(|side| side == BrokerComparisonBenchParticipant::Floor)
    }

    /// Whether a scenario with this property is selected.
    pub fn wants_any(&self, has_property: impl Fn(BenchScenario) -> bool) -> bool {
        let mut all = BenchScenario::value_variants().iter();
        all.any(|&it| has_property(it) && self.wants(it))
    }

    /// The selected participants.
    pub fn sides(&self) -> impl Iterator<Item = BrokerComparisonBenchParticipant> {
        let is_selected = |side: &BrokerComparisonBenchParticipant| match self.sides.is_empty() {
            true => !matches!(
                side,
                BrokerComparisonBenchParticipant::ChiplogEpoll
                    | BrokerComparisonBenchParticipant::Baseline
            ),
            false => self.sides.contains(side),
        };
        let all = BrokerComparisonBenchParticipant::value_variants()
            .iter()
            .copied();
        all.filter(is_selected)
    }

    /// The selected participants without the bare loops.
    pub fn broker_sides(&self) -> impl Iterator<Item = BrokerComparisonBenchParticipant> {
        self.sides()
            .filter(|side| *side != BrokerComparisonBenchParticipant::Floor)
    }

    /// The broker of a participant; `None` for the bare loops.
    pub fn make(
        &self,
        side: BrokerComparisonBenchParticipant,
    ) -> Result<Option<BenchBrokerBinaryAndSettings>> {
        match side {
            BrokerComparisonBenchParticipant::Floor => Ok(None),
            BrokerComparisonBenchParticipant::Baseline => {
                Ok(Some(BenchBrokerBinaryAndSettings::Chiplog {
                    binary: self.baseline.clone().expect("required with this side"),
                    settings: Vec::new(),
                }))
            }
            BrokerComparisonBenchParticipant::Chiplog
            | BrokerComparisonBenchParticipant::ChiplogEpoll => {
                let binary = match &self.chiplog {
                    Some(binary) => binary.clone(),
                    None => std::env::current_exe()
                        .map_err(|error| BenchError::Unusable(error.to_string()))?
                        .with_file_name("chiplog"),
                };
                if !binary.is_file() {
                    let path = binary.display();
                    let said = format!("{path} does not exist: run cargo build --profile dist");
                    return Err(BenchError::Unusable(said));
                }
                let mut settings = self.chiplog_overrides.clone();
                if side == BrokerComparisonBenchParticipant::ChiplogEpoll {
                    settings.push("chiplog.io=epoll".to_owned());
                }
                Ok(Some(BenchBrokerBinaryAndSettings::Chiplog {
                    binary,
                    settings,
                }))
            }
            BrokerComparisonBenchParticipant::Kafka => {
                let from_variable = std::env::var_os(KAFKA_LIBS_VARIABLE).map(PathBuf::from);
                let libs = self.kafka_libs.clone().or(from_variable);
                let libs = libs.unwrap_or_else(|| PathBuf::from(KAFKA_LIBS_DEFAULT));
                if !libs.is_dir() {
                    let path = libs.display();
                    let said = format!("{path} does not exist: run cargo xtask peers");
                    return Err(BenchError::Unusable(said));
                }
                let settings = self.kafka_overrides.clone();
                Ok(Some(BenchBrokerBinaryAndSettings::Kafka { libs, settings }))
            }
        }
    }

    /// The CPU affinity of servers.
    pub fn server_placement(&self) -> CpuAffinity {
        if self.pin {
            CpuAffinity::Core(0)
        } else {
            CpuAffinity::Free
        }
    }

    /// The CPU affinity of the load generator.
    pub fn load_placement(&self) -> CpuAffinity {
        if self.pin {
            CpuAffinity::Core(1)
        } else {
            CpuAffinity::Free
        }
    }
}
