//! The options of `bench-compare run` and `document`, and the sides that they describe.

use std::path::PathBuf;

use clap::{Args, ValueEnum, value_parser};
use generator::{BenchError, IoErrorContextExt, Result};

use crate::child_process::CpuAffinity;
use crate::kafka_process::KafkaJars;
use crate::scenario::Scenario;
use crate::side::{Program, Side};

/// What `run` compares.
#[derive(Args)]
pub struct RunOptions {
    /// Scenarios to measure.
    #[arg(long = "scenario", value_enum, value_delimiter = ',', required = true)]
    pub scenarios: Vec<Scenario>,
    /// Participants to measure. Ratios compare the first with the others.
    #[arg(
        long = "side",
        value_enum,
        value_delimiter = ',',
        default_value = "chiplog,kafka-4,floor"
    )]
    sides: Vec<SideName>,
    /// Path of another chiplog binary, for the side baseline.
    #[arg(long, required_if_eq("sides", "baseline"))]
    baseline: Option<PathBuf>,
    /// Additional setting of the side baseline; can be repeated.
    #[arg(long = "baseline-override", value_name = "KEY=VALUE")]
    baseline_overrides: Vec<String>,
    #[command(flatten)]
    pub common: Options,
}

/// The programs, the sizes of the loads, and how they are measured.
#[derive(Args)]
pub struct Options {
    /// Number of runs of each scenario for each side.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    pub runs: u32,
    /// Path of the chiplog binary; the one built with this program by default.
    #[arg(long)]
    chiplog: Option<PathBuf>,
    /// Additional setting of the side chiplog; can be repeated.
    #[arg(long = "chiplog-override", value_name = "KEY=VALUE")]
    chiplog_overrides: Vec<String>,
    /// Setting that replaces Kafka's default; can be repeated.
    #[arg(long = "kafka-override", value_name = "KEY=VALUE")]
    kafka_overrides: Vec<String>,
    /// Directory with Kafka 4's jars; $CHIPLOG_KAFKA_4_LIBS or target/peers/kafka-4/libs by default.
    #[arg(long)]
    kafka_4_libs: Option<PathBuf>,
    /// Directory for data; a new directory is created in it and deleted at the end.
    #[arg(long, default_value = "target")]
    pub data_dir: PathBuf,
    /// GB of values in each run of bulk and cold-read.
    #[arg(long, default_value_t = 3.0, value_parser = positive)]
    pub produce_gb: f64,
    /// Duration in seconds of each run of the keyed loads and of one-in-flight, and of each round of a warm-up.
    #[arg(long, default_value_t = 10.0, value_parser = positive)]
    pub seconds: f64,
    /// Seconds after which a JVM's warm-up for a scenario ends although its cost is not steady; 0 omits it.
    #[arg(long, default_value_t = 420)]
    pub warmup_max: u32,
    /// Records per second in steady runs.
    #[arg(long, default_value_t = 200_000, value_parser = value_parser!(u64).range(1..))]
    pub steady_rate: u64,
    /// Duration of each steady run in seconds.
    #[arg(long, default_value_t = 60.0, value_parser = positive)]
    pub steady_seconds: f64,
    /// GB that retention keeps in steady and keyed-durable runs.
    #[arg(long, default_value_t = 3.0, value_parser = positive)]
    pub retained_gb: f64,
    /// Run servers only on core 0, and clients only on core 1.
    #[arg(long)]
    pin: bool,
    /// Do not hold most memory and fill the page cache before each run; see benches/README.md.
    #[arg(long)]
    pub skip_memory_touch: bool,
    /// Add busy loops, pauses of nodes and lost packets to steady-replicated and keyed-replicated, and count elections; needs root and nft.
    #[arg(long)]
    pub disturb: bool,
    /// Also write all results to this file as JSON.
    #[arg(long)]
    pub json: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum SideName {
    /// chiplog.
    Chiplog,
    /// The chiplog of --baseline.
    Baseline,
    /// Apache Kafka 4; needs `cargo xtask peers`.
    #[value(name = "kafka-4")]
    Kafka4,
    /// The bare broker.
    Floor,
}

impl RunOptions {
    /// The selected sides, each once. Fails if a program is missing.
    pub fn sides(&self) -> Result<Vec<Side>> {
        let mut sides: Vec<Side> = Vec::new();
        for name in &self.sides {
            let side = match name {
                SideName::Chiplog => self.common.chiplog()?,
                SideName::Baseline => {
                    let binary = self.baseline.clone().expect("required with this side");
                    let overrides = &self.baseline_overrides;
                    self.common.of_binary("baseline", binary, overrides)?
                }
                SideName::Kafka4 => self.common.kafka()?,
                SideName::Floor => self.common.floor(),
            };
            if !sides.iter().any(|it| it.name == side.name) {
                sides.push(side);
            }
        }
        Ok(sides)
    }
}

impl Options {
    pub fn chiplog(&self) -> Result<Side> {
        let own = std::env::current_exe().context("looking for the own program")?;
        let binary = self.chiplog.clone();
        let binary = binary.unwrap_or_else(|| own.with_file_name("chiplog"));
        self.of_binary("chiplog", binary, &self.chiplog_overrides)
    }

    pub fn kafka(&self) -> Result<Side> {
        let libs = self.kafka_4_libs.clone();
        let libs = libs.or(std::env::var_os("CHIPLOG_KAFKA_4_LIBS").map(PathBuf::from));
        let jars = KafkaJars::find(libs.unwrap_or("target/peers/kafka-4/libs".into()))?;
        Ok(Side {
            name: "kafka-4",
            label: format!("Kafka {}", jars.version),
            program: Program::Kafka(jars),
            overrides: self.kafka_overrides.clone(),
            affinity: self.affinity(0),
        })
    }

    pub fn floor(&self) -> Side {
        Side {
            name: "floor",
            label: "bare broker".to_owned(),
            program: Program::Floor,
            overrides: Vec::new(),
            affinity: self.affinity(0),
        }
    }

    pub fn client_affinity(&self) -> CpuAffinity {
        self.affinity(1)
    }

    fn of_binary(&self, name: &'static str, binary: PathBuf, overrides: &[String]) -> Result<Side> {
        if !binary.is_file() {
            let path = binary.display();
            let said = format!("{path} does not exist: run cargo build --release");
            return Err(BenchError::Unusable(said));
        }
        Ok(Side {
            name,
            label: name.to_owned(),
            program: Program::Chiplog(binary),
            overrides: overrides.to_vec(),
            affinity: self.affinity(0),
        })
    }

    fn affinity(&self, core: usize) -> CpuAffinity {
        match self.pin {
            true => CpuAffinity::Core(core),
            false => CpuAffinity::Free,
        }
    }
}

fn positive(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(number) if number > 0.0 && number.is_finite() => Ok(number),
        _ => Err("expected a number above 0".to_owned()),
    }
}
