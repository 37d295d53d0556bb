//! Counts what a node needs with 2, 16 and 64 shards. Only the shards' threads grow with them, and the messages to the
//! shards that a request touches. Each of three nodes has up to 32 fetchers.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use chiplog_tests::cluster::{Cluster, POLL};
use chiplog_tests::journal_load::journal_files;
use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::node::Node;
use chiplog_tests::raw::{Body, CREATE_TOPICS, PRODUCE, batch};
use chiplog_tests::share::find_coordinator;
use chiplog_tests::state::{SOON, reach_in_steps};
use chiplog_tests::transactional::TransactionalProducer;

use super::{produce_to_all, start_cluster, start_node};
use crate::metrics_page::MetricsPage;

const SHARDS: [i32; 3] = [2, 16, 64];
/// These two ask every shard for its partitions, which the tests would count.
const NO_CHECKPOINTS: (&str, &str) = ("replica.high.watermark.checkpoint.interval.ms", "600000");
const NO_CLEANER: (&str, &str) = ("log.cleaner.backoff.ms", "600000");

/// Each thread's name, and how often it has gone to sleep. Without the kernel's workers, which end when they are idle.
fn threads(node: &Node) -> BTreeMap<String, (String, u64)> {
    let tasks = fs::read_dir(format!("/proc/{}/task", node.process_id())).unwrap();
    let thread = |task: fs::DirEntry| {
        let status = fs::read_to_string(task.path().join("status")).ok()?;
        let field = |name| Some(status.lines().find_map(|it| it.strip_prefix(name))?.trim());
        let (name, sleeps) = (field("Name:")?, field("voluntary_ctxt_switches:")?);
        let counted = (
            field("Pid:")?.to_owned(),
            (name.to_owned(), sleeps.parse().ok()?),
        );
        (!name.starts_with("iou-wrk")).then_some(counted)
    };
    tasks.flatten().filter_map(thread).collect()
}

/// Waits until no other shard has woken for 2 s, while the first one, which has the node's timers, has.
/// Every 2.5 s a shard is asked for its traffic or for its groups' commits.
fn wait_for_idle_shards(node: &Node) {
    let sleeps = || {
        let shards = threads(node)
            .into_values()
            .filter(|it| it.0.starts_with("shard-"));
        shards.fold([0, 0], |mut sums, (name, sleeps)| {
            sums[usize::from(name != "shard-0")] += sleeps;
            sums
        })
    };
    let (mut before, mut since) = (sleeps(), Instant::now());
    reach_in_steps(POLL, "idle shards sleep", SOON, || {
        let (slept, now) = (since.elapsed(), sleeps());
        if now[1] != before[1] {
            (before, since) = (now, Instant::now());
        }
        (slept >= Duration::from_secs(2) && now[0] >= before[0] + 15).then_some(())
    });
}

#[test]
fn threads_wake_ups_and_messages_of_a_node() {
    for shards in SHARDS {
        let node = start_node(&[
            ("num.shards", &shards.to_string()),
            NO_CHECKPOINTS,
            NO_CLEANER,
        ]);
        let other_threads = threads(&node).len().saturating_sub(shards as usize);

        node.create_topic("keyed", shards);
        let (mut client, records) = (node.connect(), batch(&[b"value"]));
        let mut messages_after_request = || {
            let errors = produce_to_all(&mut client, "keyed", shards, &records);
            assert_eq!(errors, vec![0; shards as usize]);
            MetricsPage::of(&node).sum("chiplog_shard_messages_total", &[]) as i32
        };
        let before = messages_after_request();
        let messages = messages_after_request() - before;

        println!("{shards} shards: {other_threads} other threads, {messages} messages");
        wait_for_idle_shards(&node);
        assert!(other_threads <= 20, "{:?}", threads(&node).values());
        assert_eq!(messages, 2 * (shards - 1), "to each other shard and back");
    }
}

/// The journal's writer begins with the first shard that is ready. All others share its next write, if they are ready by then.
#[test]
fn journals_and_syncs_of_a_node() {
    const PARTITIONS: i32 = 64;
    for shards in SHARDS {
        let Some(mut disk) = LoopDisk::mount_of("ext4", 2 << 30) else {
            return;
        };
        let directory = disk.log_directory();
        let node = start_node(&[
            ("num.shards", &shards.to_string()),
            ("log.dirs", directory.to_str().unwrap()),
            ("log.flush.interval.messages", "1"),
            NO_CHECKPOINTS,
            NO_CLEANER,
        ]);
        node.create_topic("keyed", PARTITIONS);
        let (mut client, records) = (node.connect(), batch(&[b"value"]));
        let mut produce = || {
            assert_eq!(
                produce_to_all(&mut client, "keyed", PARTITIONS, &records),
                [0; PARTITIONS as usize]
            )
        };
        let counts = || {
            let page = MetricsPage::of(&node);
            ["journal_entries", "journal_writes", "shard_messages"]
                .map(|it| page.sum(&format!("chiplog_{it}_total"), &[]) as i32)
        };
        reach_in_steps(POLL, "all partitions use the journal", SOON, || {
            (0..5).for_each(|_| produce());
            (counts()[0] >= 2 * PARTITIONS).then_some(())
        });

        let before = counts();
        std::thread::scope(|scope| {
            let _frozen = disk.freeze();
            scope.spawn(&mut produce);
            reach_in_steps(POLL, "all shards have their batches", SOON, || {
                (counts()[2] >= before[2] + shards - 1).then_some(())
            });
            // Every shard has ended a turn before the second of these.
            _ = [counts(), counts()];
        });
        let after = counts();
        let (entries, writes) = (after[0] - before[0], after[1] - before[1]);
        let journals = journal_files(&directory).len();
        println!(
            "{shards} shards: {journals} journal, {writes} synced writes for {entries} partitions"
        );
        assert_eq!((journals, entries), (1, PARTITIONS));
        assert!((1..=2).contains(&writes), "{writes} writes");
    }
}

/// The established connections to the listeners of all brokers.
fn connections(cluster: &Cluster) -> usize {
    connections_to(cluster.brokers().map(Node::port))
}

fn connections_to(ports: impl Iterator<Item = u16>) -> usize {
    let ports = Vec::from_iter(ports.map(|port| format!(":{port:04X}")));
    let table = |name| fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default();
    let is_counted = |line: &&str| {
        let fields = Vec::from_iter(line.split_whitespace());
        fields[3] == "01" && ports.iter().any(|port| fields[1].ends_with(port))
    };
    (table("tcp") + &table("tcp6"))
        .lines()
        .filter(is_counted)
        .count()
}

#[test]
fn connections_between_three_nodes() {
    for shards in SHARDS.into_iter().rev() {
        let cluster = start_cluster(&[
            ("num.shards", &shards.to_string()),
            ("max.connections.per.ip", "50"),
        ]);
        // Every shard follows both other brokers.
        let partitions = 3 * shards;
        cluster.create_topic("keyed", partitions);
        let mut missing = Vec::from_iter(0..partitions as usize);
        reach_in_steps(POLL, "all partitions are replicated", SOON, || {
            for broker in cluster.brokers() {
                let errors = produce_to_all(
                    &mut broker.connect(),
                    "keyed",
                    partitions,
                    &batch(&[b"value"]),
                );
                missing.retain(|index| errors[*index] != 0);
            }
            missing.is_empty().then_some(())
        });
        let expected = 3 * 2 * shards.min(16) as usize;
        println!("{shards} shards: {} connections", connections(&cluster));
        reach_in_steps(POLL, "a node has up to 32 fetchers", SOON, || {
            (connections(&cluster) == expected).then_some(())
        });
    }
}

/// Each transaction writes through another shard, on a broker that is not its coordinator.
#[test]
fn transactions_of_all_shards_share_the_connections_between_nodes() {
    const TRANSACTION: i8 = 1;
    for shards in SHARDS {
        let cluster = start_cluster(&[
            ("num.shards", &shards.to_string()),
            ("transaction.state.log.num.partitions", "50"),
            // 50 for each of the other two nodes, which share an address.
            ("max.connections.per.ip", "100"),
        ]);
        cluster.create_topic("keyed", 3 * shards);
        find_coordinator(&cluster[1], TRANSACTION, "first");
        cluster.wait_for_topic("__transaction_state");
        let described = cluster[1].describe().unwrap();
        let mut ids = (0..).map(|number| {
            let id = format!("producer-{number}");
            (find_coordinator(&cluster[1], TRANSACTION, &id), id)
        });
        for partition in 0..3 * shards {
            let leader = described.leader("keyed", partition).unwrap();
            let (coordinator, id) = ids.find(|it| it.0 != leader).unwrap();
            let (coordinator, leader) = (&cluster[coordinator], &cluster[leader]);
            let producer = TransactionalProducer::initialise(coordinator, &id);
            let mut client = coordinator.connect();
            producer.add(&mut client, "keyed", &[partition]);
            let request = producer.produce("keyed", &[(partition, producer.batch(0, &[b"value"]))]);
            let mut response = leader.connect().ask(PRODUCE, 3, &request);
            let _topic_and_partition = (response.i32(), response.string(), response.i64());
            assert_eq!(response.i16(), 0, "partition {partition}");
            producer.end(&mut client, true);
            producer.wait_until_complete(&mut client);
        }
        // Each node has its fetchers to each other one, up to four connections for verifications, and as many for markers.
        let expected = 3 * 2 * (shards.min(16) + 2 * shards.min(4)) as usize;
        println!("{shards} shards: {} connections", connections(&cluster));
        reach_in_steps(POLL, "only those of the nodes are left", SOON, || {
            (connections(&cluster) <= expected).then_some(())
        });
    }
}

#[test]
fn forwarded_requests_of_all_shards_share_a_few_connections() {
    const SHARDS: usize = 64;
    let cluster = start_cluster(&[("num.shards", &SHARDS.to_string())]);
    let controller = cluster.active_controller();
    let address = cluster.quorum().address(controller);
    let port = address.rsplit_once(':').unwrap().1.parse().unwrap();
    let connections = || connections_to([port].into_iter());
    let before = connections();

    let broker = &cluster[controller % 3 + 1];
    let mut clients = Vec::from_iter((0..2 * SHARDS).map(|_| broker.connect()));
    let topic = Body::new().i32(1).string("t").i32(1).i16(3).i32(0).i32(0);
    let validate_only = topic.i32(30_000).i8(1);
    for client in &mut clients {
        let mut response = client.ask(CREATE_TOPICS, 2, &validate_only);
        let _throttle_time_and_topic = (response.i32(), response.i32(), response.string());
        assert_eq!(response.i16(), 0);
    }
    // The other two nodes may also have opened some for themselves since their start.
    let added = connections().saturating_sub(before);
    assert!(added <= 4 + 2 * 4, "{added} connections");
}
