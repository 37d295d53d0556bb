//! Runs loads with Kafka's Java client, in one JVM for all sides and runs (tests/java/BenchClient.java).

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{ChildStdin, ChildStdout};

use generator::consume::ConsumeBenchOptions;
use generator::process_cost::{BenchCpuAndMemoryCost, ProcessResourceUsage};
use generator::produce::ProduceBenchOptions;
use generator::{BenchError, IoErrorContextExt, Result};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::child_process::BenchChildProcess;
use crate::kafka_process::KafkaReleaseJars;

/// The name in messages.
pub const NAME: &str = "Java's client";
/// The file name and the source of the program that produces and consumes.
pub const BENCH_CLIENT: (&str, &str) = (
    "BenchClient.java",
    include_str!("../../../tests/java/BenchClient.java"),
);
/// Those of the program with a share group.
pub const QUEUE_CLIENT: (&str, &str) = (
    "QueueClient.java",
    include_str!("../../../tests/java/QueueClient.java"),
);
/// Java's default `batch.size`. A producer allocates this much for a batch of one record too.
const ONE_RECORD_BATCH_BYTES: usize = 16_384;
/// At the highest rate the producer sends whatever it has when a connection is free, unless it may wait for full
/// batches.
const FULL_BATCHES_LINGER_MS: u64 = 100;

/// The running JVM.
pub struct JavaBenchClientProcess {
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    process: BenchChildProcess,
}

/// What the JVM reports about a produce load. Only `records_ever` includes the warm-up.
#[derive(Deserialize)]
pub struct JavaClientProduceResult {
    pub records: u64,
    pub records_ever: u64,
    pub retries: u64,
    pub seconds: f64,
    /// p50, p99, p99.9 and the maximum.
    pub latencies_ms: [f64; 4],
    /// For each second, the longest latency that ended in it.
    pub longest_ms_by_second: Vec<f64>,
}

/// What the JVM reports about a consume load.
#[derive(Deserialize)]
pub struct JavaClientConsumeResult {
    pub records: u64,
    pub value_bytes: u64,
    pub seconds: f64,
}

/// The usage of the brokers, and that of the JVM, before and after the measured part of a load.
pub struct JavaClientRunUsage([[ProcessResourceUsage; 2]; 2]);

impl JavaBenchClientProcess {
    /// Starts the JVM with its files in `dir`. It runs on the cores of the calling thread.
    pub fn start((file, text): (&str, &str), jars: &KafkaReleaseJars, dir: &Path) -> Result<Self> {
        fs::create_dir_all(dir).context(format!("creating {}", dir.display()))?;
        let source = dir.join(file);
        fs::write(&source, text).context(format!("writing {}", source.display()))?;
        let mut command = jars.java(dir, "WARN")?;
        // The collector with the least overhead, since the JVM shares its cores with the brokers.
        command.args(["-Xms1G", "-Xmx1G", "-XX:+UseSerialGC"]);
        command.arg(source);
        let (process, input, output) =
            BenchChildProcess::start_piped(NAME, &mut command, &dir.join("output.log"))?;
        Ok(Self {
            input,
            output: BufReader::new(output),
            process,
        })
    }

    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Produces to a topic that exists.
    pub fn produce(
        &mut self,
        load: &ProduceBenchOptions,
    ) -> Result<(JavaClientProduceResult, JavaClientRunUsage)> {
        let (batch_bytes, linger_ms) = match (load.one_record_in_flight, load.rate) {
            (true, _) => (ONE_RECORD_BATCH_BYTES, 0),
            (false, None) => (load.batch_bytes, FULL_BATCHES_LINGER_MS),
            (false, Some(_)) => (load.batch_bytes, load.linger_ms.ceil() as u64),
        };
        let (warm_up, duration) = load.spans();
        let unlimited = i64::MAX as u64;
        let request = json!({ "produce": {
            "bootstrap_server": load.bootstrap_server,
            "topic": load.topic,
            "producers": load.connections,
            "record_bytes": load.record_size,
            "batch_bytes": batch_bytes,
            "linger_ms": linger_ms,
            "one_record_in_flight": load.one_record_in_flight,
            "rate": load.rate.unwrap_or(0),
            "records": load.records.unwrap_or(unlimited),
            "warm_up_ns": warm_up.0,
            "duration_ns": duration.map_or(unlimited, |it| it.0),
        }});
        self.run(&request, &load.broker_pid)
    }

    /// Reads a topic from its beginning.
    pub fn consume(
        &mut self,
        load: &ConsumeBenchOptions,
    ) -> Result<(JavaClientConsumeResult, JavaClientRunUsage)> {
        let request = json!({ "consume": {
            "bootstrap_server": load.bootstrap_server,
            "topic": load.topic,
            "passes": load.passes,
        }});
        self.run(&request, &load.broker_pid)
    }

    /// Sends a load to the program, and waits for its end.
    pub fn run<T: DeserializeOwned>(
        &mut self,
        request: &Value,
        broker_pids: &[u32],
    ) -> Result<(T, JavaClientRunUsage)> {
        let own_pid = self.pid();
        let usage = || -> Result<_> {
            let doing = "reading the cost of the brokers and the client";
            let brokers = ProcessResourceUsage::of_all(broker_pids).context(doing)?;
            Ok([brokers, ProcessResourceUsage::of(own_pid).context(doing)?])
        };
        if self
            .input
            .write_all(format!("{request}\n").as_bytes())
            .is_err()
        {
            return Err(self.process.failure("takes no more loads"));
        }
        self.read_line(|line| (line == "measuring").then_some(()))?;
        let before = usage()?;
        let result = self.read_line(|line| serde_json::from_str(line).ok())?;
        let after = usage()?;
        self.read_line(|line| (line == "closed").then_some(()))?;
        Ok((result, JavaClientRunUsage([before, after])))
    }

    fn read_line<T>(&mut self, parse: impl FnOnce(&str) -> Option<T>) -> Result<T> {
        let mut line = String::new();
        let read = self.output.read_line(&mut line);
        if read.context(format!("reading from {NAME}"))? == 0 {
            return Err(self.process.failure("ended"));
        }
        let line = line.trim_end();
        parse(line).ok_or_else(|| BenchError::Unusable(format!("{NAME}: {line}")))
    }
}

impl JavaClientRunUsage {
    /// The cost of the brokers, and that of the JVM.
    pub fn costs(&self, seconds: f64, records: u64, bytes: u64) -> [BenchCpuAndMemoryCost; 2] {
        let [before, after] = self.0;
        [0, 1].map(|at| {
            BenchCpuAndMemoryCost::between(before[at], after[at], seconds, records, bytes)
        })
    }
}
