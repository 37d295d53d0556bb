//! Shows: the controller fills a new broker at the rate, and replaces a destroyed one although it is killed meanwhile. The
//! clients see no anomaly. It also replaces the replicas of a failed directory. `retire` continues after an interruption. In
//! `long` a voter that leads is destroyed, and a broker evens out its disks.

use std::time::Instant;

use chiplog_tests::cluster::{
    BrokerKind, Cluster, ClusterOptions, KraftVoterSource, stored_batches,
};
use chiplog_tests::node::{PartitionDescription, Setup};
use chiplog_tests::state::{SOON, reach_sparingly};
use serde_json::Value;

use super::combined;
use super::growth::numbered_load::{NumberedLoad, PARTITIONS, TOPIC};

const RATE: u64 = 8_000_000;
/// The size of each partition of the topic `large`.
const LARGE_BYTES: u64 = 8_000_000;

fn balancing(setup: Setup) -> Setup {
    (setup.set("chiplog.balance.enable", "true"))
        .set("chiplog.balance.wait.ms", "10000")
        .set("chiplog.balance.bytes.per.second", &RATE.to_string())
}

/// Three combined nodes with four large partitions.
fn start(adapt: fn(Setup) -> Setup) -> Cluster {
    let cluster = Cluster::start(ClusterOptions {
        adapt: &|_, setup| adapt(setup),
        ..combined(KraftVoterSource::Static)
    });
    for number in 0..4 {
        let topic = format!("large-{number}");
        cluster.create_topic_on(&topic, &[1, 2, 3], 2);
        let line = format!("{}\n", "x".repeat(100_000));
        let lines = line.repeat(LARGE_BYTES as usize / line.len());
        let produce = format!("console-producer --topic {topic}");
        cluster.run_with_input(1, &produce, &lines).succeeded();
    }
    cluster
}

fn add_broker(cluster: &mut Cluster, id: i32, adapt: fn(Setup) -> Setup) {
    let setup = adapt(cluster.setup(id, BrokerKind::Chiplog));
    cluster.add(vec![(id, setup)]);
}

/// Returns what `chiplog cluster` has of the balancer.
fn wait_for_balancer(cluster: &Cluster, asked: i32, states: &[&str]) -> Value {
    reach_sparingly(&format!("the balancer is {states:?}"), 2 * SOON, || {
        let report = cluster.run(asked, "cluster --output json").output;
        let balancer = serde_json::from_str::<Value>(&report).ok()?["balancer"].take();
        states
            .contains(&balancer["state"].as_str()?)
            .then_some(balancer)
    })
}

/// The disk of this machine may be more than 80% full.
const AT_REST: &[&str] = &["AtRest", "CannotRelieve"];

/// The number of in-sync replicas that a broker has of the topics whose names begin with `prefix`.
fn in_sync_on(cluster: &Cluster, id: i32, prefix: &str) -> usize {
    let partitions = cluster[1].describe().unwrap().partitions.into_iter();
    (partitions.filter(|it| it.topic.starts_with(prefix) && it.in_sync.contains(&id))).count()
}

fn set_rate(cluster: &Cluster, asked: i32, rate: u64) {
    let setting = format!("chiplog.balance.bytes.per.second={rate}");
    let command = format!("configs --alter --broker-defaults --add-config {setting}");
    cluster.run(asked, &command).succeeded();
}

/// Waits until all partitions have three replicas in sync without broker `gone`, and checks what the clients have seen.
fn assert_repaired(cluster: &Cluster, asked: i32, gone: i32, load: NumberedLoad) {
    cluster.wait_until_says(asked, "all partitions have three replicas", |it| {
        let is_whole = |it: &PartitionDescription| it.replicas.len() == 3 && it.in_sync.len() == 3;
        (it.partitions.iter()).all(|it| is_whole(it) && !it.replicas.contains(&gone))
    });
    wait_for_balancer(cluster, asked, AT_REST);
    load.wait_for_progress("at the end");
    load.finish();
    cluster.assert_replicas_are_equal();
}

#[test]
fn a_new_broker_is_filled_and_a_destroyed_one_replaced() {
    let mut cluster = start(balancing);
    cluster.create_topic(TOPIC, PARTITIONS);
    let load = NumberedLoad::start(&cluster.bootstrap());
    wait_for_balancer(&cluster, 1, AT_REST);
    let begin = Instant::now();
    add_broker(&mut cluster, 4, balancing);
    reach_sparingly("the new broker has its share", SOON, || {
        (in_sync_on(&cluster, 4, "large") == 3).then_some(())
    });
    // The imbalance has to last for 2 s, and a fetch of 1 MB is not delayed.
    let least = 2.0 + (3 * (LARGE_BYTES - 1_500_000)) as f64 / RATE as f64;
    assert!(begin.elapsed().as_secs_f64() > least);
    wait_for_balancer(&cluster, 1, AT_REST);
    let controller = cluster.active_controller();
    cluster[controller].wait_for_line(&[
        "moving a partition to balance the ",
        "partition=large-",
        // A replica of nearly `LARGE_BYTES` is copied. Its position among the replicas depends on the traffic.
        " bytes=7",
    ]);
    assert!(
        cluster
            .run(1, "cluster")
            .succeeded()
            .contains("\nThe balancer ")
    );

    reach_sparingly("the new broker has records of the load", SOON, || {
        (in_sync_on(&cluster, 4, TOPIC) > 0).then_some(())
    });
    // At this rate a large partition takes 16 s.
    set_rate(&cluster, 1, 1_000_000);
    drop(cluster.remove(4));
    let other = controller % 3 + 1;
    cluster[controller].wait_for_line(&[
        "moving a partition to replace a replica whose broker or disk is gone",
        "partition=large-",
    ]);
    cluster[controller].kill();
    assert_ne!(cluster.active_controller(), controller);
    cluster.wait_until_says(other, "a move has not ended", |it| {
        it.partitions.iter().any(|it| it.replicas.len() > 3)
    });
    cluster[controller].start_again();
    set_rate(&cluster, other, RATE);
    assert_repaired(&cluster, other, 4, load);
}

#[test]
fn the_replicas_of_a_failed_directory_are_replaced_while_their_broker_runs() {
    let mut cluster = Cluster::start(ClusterOptions {
        adapt: &|_, setup| balancing(setup),
        ..combined(KraftVoterSource::Static)
    });
    add_broker(&mut cluster, 4, |setup| {
        (balancing(setup).set("log.dirs", "{directory}/data,{directory}/more-data"))
            .set("metadata.log.dir", "{directory}/metadata")
            // A failed directory is noticed after some of these intervals.
            .set("replica.high.watermark.checkpoint.interval.ms", "500")
    });
    // Each broker has three replicas and leads one, so the balancer has no other reason for a move.
    let topics = [
        ("failing", [4, 1, 2]),
        ("healthy", [3, 4, 1]),
        ("a", [2, 3, 4]),
        ("b", [1, 2, 3]),
    ];
    for (topic, replicas) in topics {
        cluster.create_topic_on(topic, &replicas, 2);
        cluster.produce(replicas[0], topic, &[b"before"]);
    }
    let [failing, healthy] = ["failing-0", "healthy-0"].map(|it| cluster.log(4, it));
    assert_ne!(failing.parent(), healthy.parent());
    let directory = failing.parent().unwrap();
    // Without this file the directory fails, although its logs could still be deleted.
    std::fs::remove_file(directory.join("meta.properties")).unwrap();

    cluster.wait_until_says(1, "broker 3 has replaced broker 4", |it| {
        let has_three = |it: &PartitionDescription| it.replicas.len() == 3 && it.in_sync.len() == 3;
        it.partitions.iter().all(has_three) && it.first_of("failing").unwrap().in_sync.contains(&3)
    });
    cluster[4].wait_for_line(&["in a failed directory was moved", "failing-0"]);
    assert!(healthy.exists());
    assert_eq!(stored_batches(&failing).len(), 1);
    let [copy, original] = [3, 1].map(|id| stored_batches(&cluster.log(id, "failing-0")));
    assert_eq!((copy.len(), &copy), (1, &original));
    wait_for_balancer(&cluster, 1, AT_REST);
}

#[test]
fn retiring_continues_a_drain_and_removes_its_throttles() {
    let mut cluster = start(|it| it);
    add_broker(&mut cluster, 4, |it| it);
    let plan = cluster.run(1, "reassign-partitions --generate --balance --output json");
    assert!(
        plan.errors.contains("0 B -> 22.") && plan.errors.contains(" in 3 replicas"),
        "{plan:?}"
    );
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, plan.succeeded()).unwrap();
    let with_plan = format!(
        "reassign-partitions --reassignment-json-file {}",
        file.path().display()
    );
    cluster
        .run(1, &format!("{with_plan} --execute --wait"))
        .succeeded();
    let refused = cluster.run(1, "cluster retire 3");
    assert!(
        refused.exit == 1 && refused.errors.contains("static quorum"),
        "{refused:?}"
    );

    let interrupt = || {
        let mut interrupted = std::process::Command::new(chiplog_tests::paths::chiplog_command());
        interrupted.args(["cluster", "retire", "4", "--throttle", "1000"]);
        let mut interrupted = interrupted
            .env("CHIPLOG_BOOTSTRAP_SERVER", cluster.bootstrap())
            .spawn()
            .unwrap();
        cluster.wait_until_says(1, "replicas are being added", |it| {
            it.partitions.iter().any(|it| it.replicas.len() == 4)
        });
        interrupted.kill().unwrap();
        interrupted.wait().unwrap();
    };
    interrupt();
    cluster.run(1, "cluster retire 4 --cancel").succeeded();
    cluster.wait_until_says(1, "the moves are cancelled", |it| {
        it.partitions.iter().all(|it| it.replicas.len() <= 3)
    });
    assert!(in_sync_on(&cluster, 4, "large") > 0);
    interrupt();
    cluster.run(1, "cluster retire 4 --no-wait").succeeded();
    assert_eq!(
        [1, 2, 3, 4].map(|id| in_sync_on(&cluster, id, "large")),
        [4, 4, 4, 0]
    );
    cluster[4].stop();
    assert!(
        cluster
            .run(1, "cluster retire 4")
            .succeeded()
            .contains("Node 4 is retired.")
    );
    reach_sparingly("no throttle is left", SOON, || {
        let described = ["--broker 1", "--entity-type topics"].map(|it| {
            cluster
                .run(1, &format!("configs --describe {it}"))
                .succeeded()
        });
        (!described.concat().contains("throttled")).then_some(())
    });
}

mod long {
    use chiplog_tests::loop_disk::LoopDisk;

    use super::*;

    #[test]
    fn a_destroyed_voter_that_leads_is_replaced() {
        let mut cluster = start(balancing);
        cluster.create_topic(TOPIC, PARTITIONS);
        let load = NumberedLoad::start(&cluster.bootstrap());
        add_broker(&mut cluster, 4, balancing);
        load.wait_for_progress("with four brokers");
        let leader = reach_sparingly("a voter leads a partition of the load", SOON, || {
            let described = cluster[4].describe()?;
            let mut leaders = (0..PARTITIONS).filter_map(|it| described.leader(TOPIC, it));
            leaders.find(|it| *it != 4)
        });
        drop(cluster.remove(leader));
        assert_repaired(&cluster, 4, leader, load);
    }

    #[test]
    fn a_broker_moves_logs_off_its_full_disk() {
        let Some(disks) = [(); 2]
            .map(|()| LoopDisk::mount_of("ext4", 512 << 20))
            .into_iter()
            .collect::<Option<Vec<_>>>()
        else {
            return;
        };
        let [full, other] = [0, 1].map(|it| disks[it].log_directory());
        let log_dirs = format!("{},{}", full.display(), other.display());
        let cluster = Cluster::start(ClusterOptions {
            adapt: &|id, setup| match balancing(setup) {
                setup if id == 2 => setup.set("log.dirs", &log_dirs),
                setup => setup,
            },
            ..combined(KraftVoterSource::Static)
        });
        // Broker 2 uses its two directories in turn.
        for topic in ["t", "u"] {
            cluster.create_topic_on(topic, &[1, 2, 3], 2);
            cluster.produce(1, topic, &[b"record"]);
        }
        let ballast = vec![1; disks[0].available_bytes() as usize - (90 << 20)];
        std::fs::write(full.with_file_name("ballast"), ballast).unwrap();
        cluster[2].wait_for_line(&["moving a log to fill the disks of this broker evenly"]);
        reach_sparingly("both logs are on the other disk", SOON, || {
            (other.join("t-0").exists() && other.join("u-0").exists()).then_some(())
        });
        wait_for_balancer(&cluster, 1, &["CannotRelieve"]);
    }
}
