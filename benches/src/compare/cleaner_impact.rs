//! Measures the open-loop scenario with and without the broker's cleaner compacting another topic.
//!
//! Each run is a pair, whose order alternates. The topic for the cleaner is filled beforehand, and
//! a high dirty ratio prevents its compaction until it is lowered. Compacting it takes longer than
//! the measurement. The cleaner's CPU time is also measured, to show that it was active.

use std::fs;

use generator::clock::Nanos;
use generator::latency::LatencyPercentiles;
use generator::produce::ProduceBenchOptions;
use generator::{BenchError, IoErrorContextExt, Result};

use crate::compared_server::BenchServerUnderTest;
use crate::options::BrokerComparisonBenchOptions;
use crate::scenario::BenchScenario;
use crate::workloads::{self, NamedMetrics};

/// The number of keys in the topic to compact: at most a tenth of a partition's records remain.
const KEYS: u64 = 60_000;
const RECORD_BYTES: usize = 1000;
const SEGMENT_BYTES: usize = 64 << 20;
/// The dirty ratio that prevents compaction.
const NEVER: &str = "1.0";
/// The dirty ratio that allows compaction.
const ALWAYS: &str = "0.001";
/// The prefixes of the cleaner threads' names in both brokers; the kernel stores 15 bytes.
const CLEANER_THREADS: [&str; 2] = ["log-cleaner", "kafka-log-clean"];
const CLEANER_WITHIN: Nanos = Nanos(60_000_000_000);
/// The time after which the files of a deleted topic are removed; brokers wait one second.
const REMOVED_AFTER: Nanos = Nanos(3_000_000_000);
const LOOK_AGAIN_AFTER: Nanos = Nanos(20_000_000);
const TICKS_PER_SECOND: f64 = 100.0;

/// Measures one pair; returns `None` for the bare loops, which have no cleaner.
pub fn measure(
    options: &BrokerComparisonBenchOptions,
    who: &BenchServerUnderTest,
    run: usize,
) -> Result<Option<NamedMetrics>> {
    let Some(pid) = who.pid() else {
        return Ok(None);
    };
    let garbage = format!("garbage-{run}");
    who.produce(&garbage, filling(options))?;
    rustix::fs::sync();
    let (without, with) = if run.is_multiple_of(2) {
        let without = load(options, who, pid, &format!("without-{run}"))?;
        (without, beside_cleaner(options, who, pid, &garbage, run)?)
    } else {
        let with = beside_cleaner(options, who, pid, &garbage, run)?;
        wait_for_idle(pid)?;
        rustix::fs::sync();
        (load(options, who, pid, &format!("without-{run}"))?, with)
    };
    wait_for_idle(pid)?;
    who.delete(&garbage)?;
    REMOVED_AFTER.pause();
    Ok(Some(figures(&without, &with)))
}

/// The results of one half of a pair.
struct CleanerImpactSample {
    latency: LatencyPercentiles,
    cleaner_cores: f64,
}

fn figures(without: &CleanerImpactSample, with: &CleanerImpactSample) -> NamedMetrics {
    let (alone, beside) = (&without.latency, &with.latency);
    let p99_ratio = beside.p99_ns.millis() / alone.p99_ns.millis();
    vec![
        ("p50 without, ms", alone.p50_ns.millis()),
        ("p50 beside the cleaner, ms", beside.p50_ns.millis()),
        ("p99 without, ms", alone.p99_ns.millis()),
        ("p99 beside the cleaner, ms", beside.p99_ns.millis()),
        ("p99 beside it / without", p99_ratio),
        ("p99.9 without, ms", alone.p99_9_ns.millis()),
        ("p99.9 beside the cleaner, ms", beside.p99_9_ns.millis()),
        ("max without, ms", alone.max_ns.millis()),
        ("max beside the cleaner, ms", beside.max_ns.millis()),
        ("cleaner without, cores", without.cleaner_cores),
        ("cleaner, cores", with.cleaner_cores),
    ]
}

fn filling(options: &BrokerComparisonBenchOptions) -> ProduceBenchOptions {
    let settings = [
        "cleanup.policy=compact".to_owned(),
        format!("segment.bytes={SEGMENT_BYTES}"),
        format!("min.cleanable.dirty.ratio={NEVER}"),
    ];
    ProduceBenchOptions {
        topic_config: settings.to_vec(),
        record_size: RECORD_BYTES,
        keys: KEYS,
        records: Some((options.garbage_gb * 1e9 / RECORD_BYTES as f64) as u64),
        ..ProduceBenchOptions::default()
    }
}

fn beside_cleaner(
    options: &BrokerComparisonBenchOptions,
    who: &BenchServerUnderTest,
    pid: u32,
    garbage: &str,
    run: usize,
) -> Result<CleanerImpactSample> {
    let before = cleaner_seconds(pid)?;
    who.set(garbage, "min.cleanable.dirty.ratio", ALWAYS)?;
    let begun = Nanos::now();
    // An idle cleaner uses less than three ticks.
    while cleaner_seconds(pid)? < before + 0.03 {
        if begun.elapsed() > CLEANER_WITHIN {
            let doing = "waiting for the cleaner to begin";
            return Err(BenchError::timed_out(doing, CLEANER_WITHIN));
        }
        LOOK_AGAIN_AFTER.pause();
    }
    load(options, who, pid, &format!("beside-{run}"))
}

fn load(
    options: &BrokerComparisonBenchOptions,
    who: &BenchServerUnderTest,
    pid: u32,
    topic: &str,
) -> Result<CleanerImpactSample> {
    let (began, before) = (Nanos::now(), cleaner_seconds(pid)?);
    let load = workloads::load(BenchScenario::OpenLoop, options, options.seconds);
    let report = who.produce(topic, load)?;
    let cleaner_cores = (cleaner_seconds(pid)? - before) / began.elapsed().seconds();
    who.delete(topic)?;
    REMOVED_AFTER.pause();
    let Some(latency) = report.latency_from_intended else {
        return Err(BenchError::Unusable(
            "no record was acknowledged".to_owned(),
        ));
    };
    Ok(CleanerImpactSample {
        latency,
        cleaner_cores,
    })
}

/// Waits until the cleaner is idle.
fn wait_for_idle(pid: u32) -> Result<()> {
    let begun = Nanos::now();
    loop {
        let before = cleaner_seconds(pid)?;
        Nanos(1_000_000_000).pause();
        if cleaner_seconds(pid)? < before + 0.05 {
            return Ok(());
        }
        if begun.elapsed() > CLEANER_WITHIN {
            let doing = "waiting for the cleaner to end";
            return Err(BenchError::timed_out(doing, CLEANER_WITHIN));
        }
    }
}

/// The CPU time of the cleaner's threads.
pub fn cleaner_seconds(pid: u32) -> Result<f64> {
    let reading = || format!("reading the threads of the process {pid}");
    let mut ticks = 0;
    for thread in fs::read_dir(format!("/proc/{pid}/task")).context(reading())? {
        let path = thread.context(reading())?.path();
        // A thread may have ended.
        let Ok(stat) = fs::read_to_string(path.join("stat")) else {
            continue;
        };
        let Some((front, fields)) = stat.rsplit_once(") ") else {
            continue;
        };
        let name = front.split_once('(').map_or("", |(_, name)| name);
        if CLEANER_THREADS.iter().any(|known| name.starts_with(known)) {
            // User and system time are fields 14 and 15, of which two were already removed.
            let times = fields.split(' ').skip(11).take(2);
            ticks += times.filter_map(|t| t.parse::<u64>().ok()).sum::<u64>();
        }
    }
    Ok(ticks as f64 / TICKS_PER_SECOND)
}
