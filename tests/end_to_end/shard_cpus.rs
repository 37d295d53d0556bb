//! Shows: shards are pinned where the settings and the CPUs of the process call for it, no other thread is, and a node
//! works with many more shards than CPUs. Needs two CPUs.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{batch, produce_to};
use chiplog_tests::sandbox::Sandbox;
use chiplog_tests::state::{SOON, reach};
use rdkafka::Offset;
use rdkafka::producer::BaseRecord;

use crate::librdkafka::{Sender, assert_all_delivered, consumer, read_to_ends};

/// The beginning of the names of io_uring's workers.
const KERNEL_WORKER: &str = "iou-wrk";

/// The CPUs of a thread, from its folder in /proc. `None` if it has ended.
fn cpus_of(thread: &Path) -> Option<Vec<usize>> {
    let status = fs::read_to_string(thread.join("status")).ok()?;
    let mut lines = status.lines();
    let list = lines.find_map(|line| line.strip_prefix("Cpus_allowed_list:"))?;
    let range = |text: &str| {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        first.parse::<usize>().unwrap()..=last.parse().unwrap()
    };
    Some(list.trim().split(',').flat_map(range).collect())
}

/// The names and CPUs of the node's threads.
fn threads(node: &Node) -> Vec<(String, Vec<usize>)> {
    let folders = fs::read_dir(format!("/proc/{}/task", node.process_id())).unwrap();
    let describe = |folder: fs::DirEntry| {
        let name = fs::read_to_string(folder.path().join("comm")).ok()?;
        Some((name.trim().to_owned(), cpus_of(&folder.path())?))
    };
    folders.flatten().filter_map(describe).collect()
}

/// Waits until each shard has another of the `shards`' sets of CPUs, and all other threads have `others`. A new thread
/// has the CPU of its shard for a moment. Not every kernel lets its workers be moved, so only new ones are checked.
fn wait_for_cpus(node: &Node, shards: &[&[usize]], others: &[usize]) {
    let what = format!("shards run on {shards:?}, and other threads on {others:?}");
    reach(&what, SOON, || {
        let (mut of_shards, mut of_others) = (BTreeSet::new(), BTreeSet::new());
        for (name, cpus) in threads(node) {
            if name.starts_with("shard-") {
                of_shards.insert(cpus);
            } else if !name.starts_with(KERNEL_WORKER) {
                of_others.insert(cpus);
            }
        }
        (of_shards.iter().eq(shards) && of_others.iter().eq([others])).then_some(())
    });
}

/// Appends, so that shards start helper threads and the kernel its workers, which must have `cpus`. Newer kernels
/// keep a worker on the CPU of its shard.
fn append_and_check_workers(node: &Node, cpus: &[usize]) {
    node.create_topic("ships", 1);
    let mut client = node.connect();
    let writer = match node.output().contains("io=io_uring") {
        true => KERNEL_WORKER,
        false => "file-",
    };
    reach("workers have the CPUs of the process", SOON, || {
        let (error, _) = produce_to(&mut client, "ships", &batch(&[b"ship"])).unwrap();
        assert_eq!(error, 0);
        let writers = threads(node)
            .into_iter()
            .filter(|(name, _)| name.starts_with(writer));
        let found: BTreeSet<_> = writers.map(|(_, cpus)| cpus).collect();
        let is_of_shard = |own: &Vec<usize>| {
            let mut all = threads(node).into_iter();
            writer == KERNEL_WORKER
                && all.any(|(name, it)| name.starts_with("shard-") && it == *own)
        };
        let is_confined = found.iter().all(|own| own == cpus || is_of_shard(own));
        (is_confined && !found.is_empty()).then_some(())
    });
}

fn two_cpus() -> [usize; 2] {
    let own = cpus_of(Path::new("/proc/self")).expect("this process runs");
    *own.first_chunk().expect("these tests need two CPUs")
}

fn list(cpus: &[usize]) -> String {
    let numbers: Vec<_> = cpus.iter().map(usize::to_string).collect();
    numbers.join(",")
}

fn on_cpus(cpus: &[usize]) -> Setup {
    // Without this a node in a pod would look at the pod's class.
    let command = [
        "env",
        "-u",
        "KUBERNETES_SERVICE_HOST",
        "taskset",
        "-c",
        &list(cpus),
    ];
    let setup = Setup::new().of(Target::Chiplog).through(&command);
    setup.set("num.shards", &cpus.len().to_string())
}

#[test]
fn only_shards_are_pinned_and_they_follow_the_cpus_of_the_process() {
    let both @ [first, second] = two_cpus();
    let node = Node::start_with(on_cpus(&both).set("chiplog.pin.shards", "true"));
    node.wait_for_line(&["INFO shards are pinned, because chiplog.pin.shards is true"]);
    append_and_check_workers(&node, &both);
    wait_for_cpus(&node, &[&[first], &[second]], &both);

    let give = |cpus: &[usize]| {
        let arguments = ["-pc", &list(cpus), &node.process_id().to_string()];
        let output = Command::new("taskset").args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    give(&[second]);
    node.wait_for_line(&["WARN shards are not pinned", "num.shards is 2"]);
    wait_for_cpus(&node, &[&[second]], &[second]);
    give(&both);
    wait_for_cpus(&node, &[&[first], &[second]], &both);
    node.wait_for_line(&["INFO shards are pinned", "change=2"]);
}

#[test]
fn by_default_shards_are_pinned_to_cpus_that_are_set_aside() {
    let [_, second] = two_cpus();
    let node = Node::start_with(on_cpus(&[second]));
    node.wait_for_line(&["INFO shards are pinned", &format!("cpus=[{second}]")]);
    append_and_check_workers(&node, &[second]);
}

#[test]
fn by_default_shards_are_not_pinned_to_cpus_that_others_use() {
    let own = cpus_of(Path::new("/proc/self")).expect("this process runs");
    let node = Node::start_with(Setup::new().of(Target::Chiplog));
    node.wait_for_line(&["INFO shards are not pinned, because"]);
    append_and_check_workers(&node, &own);
    wait_for_cpus(&node, &[&own], &own);
}

#[test]
fn a_node_that_may_not_pin_says_so_and_serves() {
    let own = cpus_of(Path::new("/proc/self")).expect("this process runs");
    let setup = Setup::new().of(Target::Chiplog).set("num.shards", "2");
    let setup = setup.set("chiplog.pin.shards", "true");
    let node = Node::start_with(setup.inside(Sandbox::without_affinity()));
    node.wait_for_line(&["WARN shards are not pinned", "Operation not permitted"]);
    append_and_check_workers(&node, &own);
    wait_for_cpus(&node, &[&own], &own);
}

#[test]
fn a_node_with_64_shards_serves_all_partitions() {
    const PARTITIONS: i32 = 64;
    const IDLE_BYTES_MAX: u64 = 128 << 20;
    let setup = Setup::new().of(Target::Chiplog).set("num.shards", "64");
    let mut node = Node::start_with(setup);
    let idle_bytes = node.resident_bytes();
    assert!(
        idle_bytes < IDLE_BYTES_MAX,
        "{idle_bytes} bytes are resident"
    );
    node.create_topic("ships", PARTITIONS);
    let sender = Sender::to(&node, &[]);
    for partition in 0..PARTITIONS {
        let value = partition.to_be_bytes();
        let record = BaseRecord::to("ships").partition(partition);
        sender.send(record.key(&value[..]).payload(&value[..]));
    }
    assert_all_delivered(&sender.finish(), PARTITIONS as usize);
    let mut read = 0;
    let consumer = consumer(&node, &[]);
    read_to_ends(&consumer, "ships", PARTITIONS, Offset::Beginning, |_| {
        read += 1
    });
    assert_eq!(read, PARTITIONS);
    node.stop();
}
