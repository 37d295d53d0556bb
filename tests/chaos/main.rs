//! Shows: clients of three brokers observe no anomaly while brokers are killed, paused, cut off and copied, while they lose
//! packets, disks and power, and while ZooKeeper or the KRaft controllers are down.
//! After each fault the cluster recovers, and at the end all replicas are equal.
//!
//! `schedule` draws faults from a seed, and `faults` applies them. A seed repeats the faults, but not the timing of
//! the processes. `cargo xtask chaos` selects longer runs.

mod faults;
mod leader_acks;
mod linearizability;
mod options;
mod power;
mod schedule;

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use chiplog_tests::cluster::{
    BrokerKind, Cluster, ClusterOptions, KraftQuorumOptions, MetadataService, Network,
};
use chiplog_tests::load::{Load, LoadOptions};
use chiplog_tests::node::KafkaRelease;
use chiplog_tests::own_network;
use chiplog_tests::paths::target_directory;
use chiplog_tests::share::{self, Queue};

use leader_acks::LeaderAcks;
use linearizability::Porcupine;
use options::Options;
use power::Disks;
use schedule::Schedule;

/// The ids of the brokers.
const BROKERS: [i32; 3] = [1, 2, 3];
/// The broker that has a second log directory in a run with the fault `disk`. It is Kafka only if all are.
const WITH_TWO_DISKS: i32 = 3;
/// The time after which the metadata service gives up on a broker, and a leader on a follower.
const SESSION_TIMEOUT: Duration = Duration::from_secs(4);

#[test]
fn faults_cause_no_anomaly() {
    let options = Options::from_environment();
    let porcupine = options.uses_porcupine.then(Porcupine::build);
    if !own_network::enter(
        "faults_cause_no_anomaly",
        "localhost",
        "127.0.0.1 localhost\n",
    ) {
        return;
    }
    println!("{options}");
    let loses_power = options.faults.iter().any(|it| it.starts_with("power"));
    let Some(mut disks) = (if loses_power {
        Disks::mount()
    } else {
        Some(Disks::default())
    }) else {
        return;
    };
    let mut cluster = start_cluster(&options, &disks);
    disks.link(&cluster);
    let mut load = Load::start_with(
        &cluster,
        LoadOptions {
            acks: options.acks,
            short_timeouts: true,
            frequent_metadata: false,
            consumer_group: false,
            copiers: None,
            streams: false,
        },
        options.pace,
        &[],
    );
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let queue = has_levels_of_kafka_4(&options).then(|| {
            load.add_group_of_kafka_4();
            Queue::start(&cluster)
        });
        let leader_acks = options.has_leader_acks.then(|| LeaderAcks::start(&cluster));
        run_rounds(&options, &mut cluster, &mut disks, &load, queue.as_ref());
        if let Some(producers) = leader_acks {
            producers.finish(&cluster);
        }
        if let Some(queue) = queue {
            queue.finish(&cluster);
        }
        load.finish(&cluster);
        if options.ends_with_loss() {
            disks.lose_unflushed(&mut cluster);
        }
    }));
    // Each checker gives its result, whatever the other has found.
    let judged = catch_unwind(AssertUnwindSafe(|| {
        porcupine.and_then(|it| load.timeline().map(|lines| it.assert_linearizable(&lines)))
    }));
    if let Err(panic) = outcome.and(judged) {
        let directory = target_directory().join(format!("chaos/{}", options.seed));
        fs::create_dir_all(&directory).expect("writable");
        fs::write(directory.join("history.txt"), load.history()).expect("writable");
        save_logs(&cluster, &directory);
        drop(cluster);
        println!(
            "history and logs: {}\nrepeat with: {options}",
            directory.display()
        );
        resume_unwind(panic);
    }
    println!("no anomaly, and all replicas are equal");
}

fn run_rounds(
    options: &Options,
    cluster: &mut Cluster,
    disks: &mut Disks,
    load: &Load,
    queue: Option<&Queue>,
) {
    let begin = Instant::now();
    let is_combined = faults::is_combined(cluster);
    let mut kinds = options.faults.clone();
    kinds.retain(|it| *it != "power-all" || !options.ends_with_loss());
    let faults = Schedule::new(options.seed, &kinds, options.outage, is_combined);
    for (round, fault) in (1..).zip(faults) {
        if options.ends_before(round, begin.elapsed()) {
            break;
        }
        let seconds = begin.elapsed().as_secs();
        let controller = cluster.active_controller();
        println!("{round:3} at {seconds:4} s, controller {controller}: {fault:?}");
        let fault_begin = Instant::now();
        let figures = load.measure(|| {
            faults::apply(fault, cluster, disks, load.progress());
            cluster.wait_until_settled();
        });
        queue.inspect(|it| it.wait_for_progress());
        let seconds = fault_begin.elapsed().as_secs_f64();
        println!("    recovered after {seconds:.1} s; {figures}");
        faults::hold(options.interval.saturating_sub(fault_begin.elapsed()));
    }
}

/// Whether all nodes have share groups and the consumer protocol.
fn has_levels_of_kafka_4(options: &Options) -> bool {
    let is_kafka_4 =
        KraftQuorumOptions::selected().is_some_and(|it| it.release == KafkaRelease::V4_4);
    options.kafka == 0 && (is_kafka_4 || has_own_quorum())
}

fn has_own_quorum() -> bool {
    KraftQuorumOptions::selected().is_some_and(|it| it.kinds == [BrokerKind::Chiplog])
}

/// The first brokers are those of Kafka.
fn start_cluster(options: &Options, disks: &Disks) -> Cluster {
    let segment_bytes = (65536 / options.pace.slowdown()).to_string();
    let timeout_ms = SESSION_TIMEOUT.as_millis().to_string();
    let mut kinds = [BrokerKind::Chiplog; 3];
    kinds[..options.kafka].fill(BrokerKind::Kafka);
    let mut quorum = KraftQuorumOptions::selected();
    if let Some(quorum) = quorum.as_mut().filter(|_| has_levels_of_kafka_4(options)) {
        quorum.release_version = "4.3";
    }
    Cluster::start(ClusterOptions {
        adapt: &|id, setup| {
            // Silence shortens only the default timeout.
            let mut setup = match has_own_quorum() {
                true => setup.without("zookeeper.session.timeout.ms"),
                false => setup.set("zookeeper.session.timeout.ms", &timeout_ms),
            };
            if has_levels_of_kafka_4(options) {
                setup = share::quick(setup);
            }
            if options.flushes {
                setup = setup.set("log.flush.interval.messages", "1");
            }
            if options.allows_unclean {
                setup = setup.set("unclean.leader.election.enable", "true");
            }
            let has_two_disks = id == WITH_TWO_DISKS && options.faults.contains(&"disk");
            if has_two_disks {
                // A directory that is missing fails after a few of these.
                setup = setup.set("replica.high.watermark.checkpoint.interval.ms", "500");
            }
            setup
                .set(
                    "log.dirs",
                    &disks.log_dirs(id, 1 + usize::from(has_two_disks)),
                )
                .set("replica.lag.time.max.ms", &timeout_ms)
                .set("auto.create.topics.enable", "false")
                // Recovery and truncation cross the ends of segments.
                .set("log.segment.bytes", &segment_bytes)
                // Replicas would be compacted at different times, and are compared.
                .set("log.cleaner.enable", "false")
        },
        network: Network::Namespaces,
        metadata: quorum.map_or_else(MetadataService::own_zookeeper, MetadataService::Kraft),
        ..ClusterOptions::replicated(kinds)
    })
}

/// Writes each broker's log, its description of the cluster and its data to `directory`, and the logs of KRaft
/// controllers.
fn save_logs(cluster: &Cluster, directory: &Path) {
    if let Some(quorum) = cluster.quorum.as_ref().filter(|it| !it.is_combined()) {
        for id in quorum.ids() {
            let file = directory.join(format!("controller-{id}.log"));
            fs::write(file, quorum[id].output()).expect("writable");
        }
    }
    for (broker, id) in cluster.brokers().zip(BROKERS) {
        let text = format!("{}{:#?}\n", broker.output(), broker.describe());
        fs::write(directory.join(format!("broker-{id}.log")), text).expect("writable");
        let data = directory.join(format!("broker-{id}"));
        // An earlier run may have had the same seed. Files that vanish while they are copied do no harm.
        let _ = fs::remove_dir_all(&data);
        let _ = Command::new("cp")
            .arg("-rH")
            .args([broker.log_directory(), data])
            .output();
    }
}
