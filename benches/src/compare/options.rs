//! The options of `bench-compare run`.

use std::path::PathBuf;

use benches::Error;
use clap::{Args, ValueEnum, value_parser};

use crate::broker::BrokerType;
use crate::child::Placement;

/// The directory to which `cargo xtask peers` downloads Kafka's jars.
const KAFKA_LIBS_DEFAULT: &str = "target/peers/libs";
/// The environment variable for another directory with Kafka's jars.
const KAFKA_LIBS_VARIABLE: &str = "CHIPLOG_KAFKA_LIBS";

/// The options of a comparison.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Scenario to measure; startup to open-loop by default.
    #[arg(long = "scenario", value_enum)]
    pub scenarios: Vec<Scenario>,
    /// Participant to measure; all but chiplog-epoll and baseline by default.
    #[arg(long = "side", value_enum)]
    pub sides: Vec<Side>,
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

/// The scenarios.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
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
}

/// The participants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Side {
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

impl Scenario {
    pub const ALL: [Scenario; 14] = [
        Scenario::Startup,
        Scenario::ProduceMax,
        Scenario::Consume,
        Scenario::Small,
        Scenario::SmallPaced,
        Scenario::OpenLoop,
        Scenario::GroupCommit,
        Scenario::SystemCalls,
        Scenario::Cleaning,
        Scenario::ReplicatedMax,
        Scenario::ReplicatedPaced,
        Scenario::ManyPartitions,
        Scenario::FailOver,
        Scenario::LargeCluster,
    ];

    /// The scenarios that send load to a running broker.
    pub const LOADS: [Scenario; 5] = [
        Scenario::ProduceMax,
        Scenario::Consume,
        Scenario::Small,
        Scenario::SmallPaced,
        Scenario::OpenLoop,
    ];

    /// Whether it is a load for a cluster of several brokers.
    pub fn is_replicated(self) -> bool {
        matches!(
            self,
            Scenario::ReplicatedMax | Scenario::ReplicatedPaced | Scenario::ManyPartitions
        )
    }

    /// The name in tables.
    pub fn name(self) -> &'static str {
        match self {
            Scenario::Startup => "startup",
            Scenario::ProduceMax => "produce-max",
            Scenario::Consume => "consume",
            Scenario::Small => "small",
            Scenario::SmallPaced => "small-paced",
            Scenario::OpenLoop => "open-loop",
            Scenario::GroupCommit => "group commit",
            Scenario::SystemCalls => "system calls",
            Scenario::Cleaning => "cleaning",
            Scenario::ReplicatedMax => "replicated-max",
            Scenario::ReplicatedPaced => "replicated-paced",
            Scenario::ManyPartitions => "many-partitions",
            Scenario::FailOver => "fail-over",
            Scenario::LargeCluster => "large-cluster",
        }
    }
}

impl Side {
    /// All participants, in the order in which they run.
    pub const ALL: [Side; 5] = [
        Side::Chiplog,
        Side::ChiplogEpoll,
        Side::Baseline,
        Side::Kafka,
        Side::Floor,
    ];

    /// The name in tables.
    pub fn name(self) -> &'static str {
        match self {
            Side::Chiplog => "chiplog",
            Side::ChiplogEpoll => "chiplog-epoll",
            Side::Baseline => "baseline",
            Side::Kafka => "Kafka",
            Side::Floor => "bare loop",
        }
    }
}

impl Options {
    /// Whether a scenario is selected.
    pub fn wants(&self, scenario: Scenario) -> bool {
        match self.scenarios.is_empty() {
            true => !matches!(
                scenario,
                Scenario::GroupCommit
                    | Scenario::SystemCalls
                    | Scenario::Cleaning
                    | Scenario::ReplicatedMax
                    | Scenario::ReplicatedPaced
                    | Scenario::ManyPartitions
                    | Scenario::FailOver
                    | Scenario::LargeCluster
            ),
            false => self.scenarios.contains(&scenario),
        }
    }

    /// The selected participants.
    pub fn sides(&self) -> impl Iterator<Item = Side> {
        let asked_for = |side: &Side| match self.sides.is_empty() {
            true => !matches!(side, Side::ChiplogEpoll | Side::Baseline),
            false => self.sides.contains(side),
        };
        Side::ALL.into_iter().filter(asked_for)
    }

    /// The selected participants without the bare loops.
    pub fn broker_sides(&self) -> impl Iterator<Item = Side> {
        self.sides().filter(|side| *side != Side::Floor)
    }

    /// The broker of a participant; `None` for the bare loops.
    pub fn make(&self, side: Side) -> Result<Option<BrokerType>, Error> {
        match side {
            Side::Floor => Ok(None),
            Side::Baseline => Ok(Some(BrokerType::Chiplog {
                binary: self.baseline.clone().expect("required with this side"),
                settings: Vec::new(),
            })),
            Side::Chiplog | Side::ChiplogEpoll => {
                let binary = match &self.chiplog {
                    Some(binary) => binary.clone(),
                    None => std::env::current_exe()
                        .map_err(|error| Error::Unusable(error.to_string()))?
                        .with_file_name("chiplog"),
                };
                if !binary.is_file() {
                    let path = binary.display();
                    let said = format!("{path} does not exist: run cargo build --profile dist");
                    return Err(Error::Unusable(said));
                }
                let mut settings = self.chiplog_overrides.clone();
                if side == Side::ChiplogEpoll {
                    settings.push("chiplog.io=epoll".to_owned());
                }
                Ok(Some(BrokerType::Chiplog { binary, settings }))
            }
            Side::Kafka => {
                let from_variable = std::env::var_os(KAFKA_LIBS_VARIABLE).map(PathBuf::from);
                let libs = self.kafka_libs.clone().or(from_variable);
                let libs = libs.unwrap_or_else(|| PathBuf::from(KAFKA_LIBS_DEFAULT));
                if !libs.is_dir() {
                    let path = libs.display();
                    let said = format!("{path} does not exist: run cargo xtask peers");
                    return Err(Error::Unusable(said));
                }
                let settings = self.kafka_overrides.clone();
                Ok(Some(BrokerType::Kafka { libs, settings }))
            }
        }
    }

    /// The CPU affinity of servers.
    pub fn server_placement(&self) -> Placement {
        if self.pin {
            Placement::Core(0)
        } else {
            Placement::Free
        }
    }

    /// The CPU affinity of the load generator.
    pub fn load_placement(&self) -> Placement {
        if self.pin {
            Placement::Core(1)
        } else {
            Placement::Free
        }
    }
}
