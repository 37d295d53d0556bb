//! `bench-compare frozen-disk`: how long clients wait while one of a broker's two disks is frozen.
//!
//! Each try has a new broker with new files. The frozen disk has the first log directory, and so the metadata log.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use clap::{Args, value_parser};
use generator::admin_client::{BenchAdminClient, BenchOffsetSpec, BenchTopicSpec};
use generator::clock::Nanos;
use generator::{BenchError, IoErrorContextExt, Result};

use crate::broker::{BenchBroker, BenchBrokerBinaryAndSettings};
use crate::cluster_requests::{ClusterRequests, PartitionName};
use crate::loop_disk::LoopDeviceMount;
use crate::options::{BrokerComparisonBenchOptions, BrokerComparisonBenchParticipant};
use crate::summary::BenchMetricMedianAndRange;

const TOPIC: &str = "frozen-disk";
/// The pause of each client between two requests.
const PAUSE: Nanos = Nanos(5_000_000);
/// How long the clients run before and after the freeze.
const MARGIN: Nanos = Nanos(100_000_000);
/// The tries are counted in which no client that needs no write to the frozen disk waits this long.
const WAIT_MAX_MS: f64 = 100.0;
/// The clients, each with its own connection. The last one has to wait.
const CLIENTS: [&str; 4] = [
    "append, other disk",
    "Metadata",
    "fetch, both disks",
    "append, frozen disk",
];

/// The options of `bench-compare frozen-disk`.
#[derive(Args, Clone, Debug)]
pub struct FrozenDiskBenchOptions {
    /// Types of file systems to try.
    #[arg(long, value_delimiter = ',', default_value = "ext4,xfs")]
    file_systems: Vec<String>,
    /// Number of partitions on each disk.
    #[arg(long, default_value_t = 50, value_parser = value_parser!(u32).range(1..))]
    disk_partitions: u32,
    /// Duration of each freeze in milliseconds.
    #[arg(long, default_value_t = 1_500)]
    freeze_ms: u32,
    /// Of these, --side, --runs, --data-dir and those of the brokers apply.
    #[command(flatten)]
    common: BrokerComparisonBenchOptions,
}

/// Runs all tries and prints a table.
pub fn run(options: &FrozenDiskBenchOptions) -> Result<()> {
    let name = format!("bench-compare-{}", std::process::id());
    let dir = std::path::absolute(options.common.data_dir.join(name));
    let dir = dir.context("looking for the data directory")?;
    fs::create_dir_all(&dir).context(format!("creating {}", dir.display()))?;
    println!("The longest wait of a try in ms: median and maximum of all tries.\n");
    let clients = CLIENTS.join(" | ");
    println!("| file system | broker | tries below {WAIT_MAX_MS} ms | {clients} |");
    println!("|{}", "---|".repeat(3 + CLIENTS.len()));
    let mut file_systems = options.file_systems.iter();
    let outcome = file_systems.try_for_each(|file_system| measure(options, file_system, &dir));
    let removed = fs::remove_dir_all(&dir).context("removing the data");
    outcome.and(removed)
}

fn measure(options: &FrozenDiskBenchOptions, file_system: &str, dir: &Path) -> Result<()> {
    let mut frozen = LoopDeviceMount::mount(file_system, &dir.join("frozen"))?;
    let healthy = LoopDeviceMount::mount(file_system, &dir.join("healthy"))?;
    for side in options.common.broker_sides() {
        let mut tries = Vec::new();
        for run in 0..options.common.runs {
            let waits = try_once(options, side, dir, &mut frozen, &healthy)?;
            eprintln!("{file_system} {} {run}: {waits:.1?}", side.name());
            tries.push(waits);
        }
        let is_good = |waits: &&Vec<f64>| waits.iter().rev().skip(1).all(|ms| *ms < WAIT_MAX_MS);
        let good = tries.iter().filter(is_good).count();
        let spread = |client: usize| {
            BenchMetricMedianAndRange::of(tries.iter().map(|waits| waits[client]).collect())
        };
        let cells = (0..CLIENTS.len()).filter_map(spread);
        let cells: Vec<_> = cells
            .map(|it| format!("{:.1}, {:.1}", it.median, it.max))
            .collect();
        let (side, count, cells) = (side.name(), tries.len(), cells.join(" | "));
        println!("| {file_system} | {side} | {good} of {count} | {cells} |");
    }
    Ok(())
}

/// Returns the longest wait of each of [`CLIENTS`] in milliseconds.
fn try_once(
    options: &FrozenDiskBenchOptions,
    side: BrokerComparisonBenchParticipant,
    dir: &Path,
    frozen: &mut LoopDeviceMount,
    healthy: &LoopDeviceMount,
) -> Result<Vec<f64>> {
    let log_dirs = [frozen.path.join("data"), healthy.path.join("data")];
    let mut make = options.common.make(side)?.expect("the side has a broker");
    let (BenchBrokerBinaryAndSettings::Chiplog { settings, .. }
    | BenchBrokerBinaryAndSettings::Kafka { settings, .. }) = &mut make;
    let [first, second] = log_dirs.each_ref().map(|dir| dir.display());
    settings.push(format!("log.dirs={first},{second}"));
    // Checkpoints are due during each freeze.
    settings.push("replica.high.watermark.checkpoint.interval.ms=500".to_owned());
    let placement = options.common.server_placement();
    let broker = BenchBroker::start(&make, &dir.join("broker"), placement)?;
    let all = create_partitions(&broker, 2 * options.disk_partitions)?;
    let all: Vec<_> = all.iter().collect();
    let is_frozen =
        |(topic, index): &&PartitionName| log_dirs[0].join(format!("{topic}-{index}")).exists();
    let (on_frozen, on_healthy): (Vec<_>, Vec<_>) = all.iter().copied().partition(is_frozen);
    let requests: [&TimedRequestFn; CLIENTS.len()] = [
        &|broker| append(broker, &on_healthy),
        &|broker| broker.leaderships().map(drop),
        &|broker| broker.read_first_batches(&all),
        &|broker| append(broker, &on_frozen),
    ];
    let is_over = AtomicBool::new(false);
    let waits = thread::scope(|scope| {
        let (address, is_over) = (broker.address, &is_over);
        let clients = requests.map(|request| {
            scope.spawn(move || {
                longest_wait_ms(BenchAdminClient::connect_to(address)?, request, is_over)
            })
        });
        MARGIN.pause();
        let outcome = frozen.freeze_during(|| Nanos::from_millis(options.freeze_ms.into()).pause());
        MARGIN.pause();
        is_over.store(true, Ordering::Relaxed);
        let waits = clients.map(|client| client.join().expect("a client does not panic"));
        outcome.and(waits.into_iter().collect())
    });
    broker.remove()?;
    for log_dir in log_dirs {
        fs::remove_dir_all(log_dir).context("removing the logs")?;
    }
    waits
}

type TimedRequestFn<'a> = dyn Fn(&mut BenchAdminClient) -> Result<()> + Sync + 'a;

/// Creates partitions, each with a record.
fn create_partitions(broker: &BenchBroker, count: u32) -> Result<Vec<PartitionName>> {
    let mut cluster = BenchAdminClient::connect_to(broker.address)?;
    cluster.create_topic(&BenchTopicSpec {
        name: TOPIC.to_owned(),
        partitions: count,
        replication_factor: 1,
        replicas: Vec::new(),
        settings: Vec::new(),
    })?;
    // Waits until the logs exist.
    BenchAdminClient::offsets(&cluster.topic(TOPIC)?, BenchOffsetSpec::Latest)?;
    let all: Vec<_> = (0..count as i32)
        .map(|index| (TOPIC.to_owned(), index))
        .collect();
    append(&mut cluster, &all.iter().collect::<Vec<_>>())?;
    Ok(all)
}

fn append(broker: &mut BenchAdminClient, partitions: &[&PartitionName]) -> Result<()> {
    match partitions.len() - broker.write_once(partitions)?.len() {
        0 => Ok(()),
        rejected => Err(BenchError::Broken(format!(
            "{rejected} appends were refused"
        ))),
    }
}

fn longest_wait_ms(
    mut broker: BenchAdminClient,
    request: &TimedRequestFn,
    is_over: &AtomicBool,
) -> Result<f64> {
    let mut longest = Nanos(0);
    while !is_over.load(Ordering::Relaxed) {
        let begun = Nanos::now();
        request(&mut broker)?;
        longest = longest.max(begun.elapsed());
        PAUSE.pause();
    }
    Ok(longest.seconds() * 1000.0)
}
