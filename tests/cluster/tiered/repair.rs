//! `segments repair` takes the records of damaged local segments from the store.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use chiplog_tests::batch::FetchedBatch;
use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::Node;
use chiplog_tests::tiered::{self, LATEST_TIERED, Log, Store};

use crate::elections::elect_uncleanly;
use crate::tools::{assert_prints, offline};

const KEEP_LOCAL: &str = "local.retention.bytes=-2";

pub fn command(node: &Node) -> String {
    format!("segments repair {}/t-0", node.log_directory().display())
}

pub fn segment(node: &Node, base: i64) -> PathBuf {
    node.log_directory().join(format!("t-0/{base:020}.log"))
}

/// Returns the former content.
pub fn zero(file: &Path, bytes: Range<usize>) -> Vec<u8> {
    let original = fs::read(file).unwrap();
    let mut damaged = original.clone();
    damaged[bytes.start..bytes.end.min(original.len())].fill(0);
    fs::write(file, damaged).unwrap();
    original
}

/// A stopped node whose three closed segments are both local and in the store.
fn uploaded(store: &Store) -> (Node, Log) {
    let mut node = tiered::node(store);
    let mut log = Log::create(&node, "t");
    tiered::alter(&node, "t", KEEP_LOCAL);
    log.write_segments(&node, 3);
    log.wait_for_offset(&node, LATEST_TIERED, 299);
    node.stop();
    (node, log)
}

#[test]
fn a_damaged_segment_is_repaired_from_the_store() {
    let store = Store::directory();
    let (mut node, log) = uploaded(&store);
    let (file, repair) = (segment(&node, 100), command(&node));
    let original = zero(&file, 60_000..160_000);

    let without_store = chiplog(&Vec::from_iter(repair.split(' ')));
    assert_prints(&without_store, 2, &["is tiered", "--store-config"]);
    assert!(!without_store.output.contains("--accept-loss"));

    let away = store.root().with_extension("away");
    fs::rename(store.root(), &away).unwrap();
    let down = offline(&store, &format!("{repair} --execute --accept-loss"));
    assert!(
        down.exit == 1 && down.errors.contains("Nothing was changed"),
        "{down:?}"
    );
    fs::rename(&away, store.root()).unwrap();

    // The remote copy is damaged too: first in one of the same batches, then in another.
    let key = &store.keys_of("t", ".log")[1];
    let object = store.root().join(key);
    zero(&object, 60_000..60_100);
    let plan = [
        "Take offsets 110 to 119 from the store",
        "no intact copy of offsets 105 to 109",
        "--accept-loss",
    ];
    assert_prints(&offline(&store, &format!("{repair} --execute")), 2, &plan);
    store.write(key, &original);
    zero(&object, 600_000..600_100);
    let repaired = offline(&store, &format!("{repair} --execute"));
    assert_prints(&repaired, 0, &["Take offsets 105 to 119 from the store"]);
    assert!(fs::read(&file).unwrap() == original);
    node.start_again();
    log.assert_complete(&node);
}

#[test]
fn a_replica_that_has_rolled_elsewhere_is_repaired_from_the_store() {
    let store = Store::directory();
    let (mut node, log) = uploaded(&store);
    let mut all = Vec::new();
    for base in [0, 100, 200] {
        all.extend(fs::read(segment(&node, base)).unwrap());
        for extension in ["log", "index", "timeindex"] {
            fs::remove_file(segment(&node, base).with_extension(extension)).unwrap();
        }
    }
    let before = FetchedBatch::all(&all).take_while(|it| it.base_offset() < 50);
    let (first, second) = all.split_at(before.map(|it| it.size()).sum());
    fs::write(segment(&node, 0), first).unwrap();
    fs::write(segment(&node, 50), vec![0; second.len()]).unwrap();
    let repaired = offline(&store, &format!("{} --execute", command(&node)));
    assert_prints(&repaired, 0, &["Take offsets 50 to 299 from the store"]);
    assert!(fs::read(segment(&node, 50)).unwrap() == second);
    node.start_again();
    log.assert_complete(&node);
}

#[test]
fn records_that_a_backup_has_replaced_are_not_taken() {
    let store = Store::directory();
    let (node, _) = uploaded(&store);
    // The local log has other records from offset 110 on, in the same leader epoch.
    let file = segment(&node, 100);
    let mut bytes = fs::read(&file).unwrap();
    let other = fs::read(segment(&node, 0)).unwrap();
    let size = bytes.len() / 20;
    for at in (2 * size..bytes.len()).step_by(size) {
        bytes[at + 8..at + size].copy_from_slice(&other[at + 8..at + size]);
    }
    fs::write(&file, bytes).unwrap();
    zero(&file, size..4 * size);
    let plan = offline(&store, &command(&node));
    assert_prints(&plan, 2, &["Leave offsets 105 to 119 without"]);
}

#[test]
fn records_that_an_unclean_election_has_replaced_are_not_taken() {
    let store = Store::directory();
    let mut cluster = tiered::cluster(&store, 3);
    let mut log = elect_uncleanly(&mut cluster, 30);
    let replaced = store.keys();
    tiered::alter(&cluster[2], "t", KEEP_LOCAL);
    log.write(&cluster[2], 31);
    let is_new = |key: &String| !replaced.contains(key);
    store.wait_until("t", "the new branch is uploaded", |_| {
        store
            .keys_of("t", ".rsm-manifest")
            .iter()
            .filter(|it| is_new(it))
            .count()
            == 2
    });
    cluster[2].stop();
    let (files, repair) = (
        [100, 200].map(|it| segment(&cluster[2], it)),
        command(&cluster[2]),
    );
    let damage = || files.each_ref().map(|it| zero(it, 0..usize::MAX));
    let originals = damage();
    assert_prints(
        &offline(&store, &format!("{repair} --execute")),
        0,
        &["Take offsets 100 to 299"],
    );
    assert!(files.each_ref().map(|it| fs::read(it).unwrap()) == originals);

    damage();
    store
        .keys()
        .iter()
        .filter(|it| is_new(it))
        .for_each(|it| store.remove(it));
    let plan = [
        "Take offsets 100 to 149 from",
        "Leave offsets 150 to 299 without",
        "leader epochs",
    ];
    assert_prints(&offline(&store, &repair), 2, &plan);
    // Without the checkpoint no intact batch shows how far the old epoch went.
    fs::write(
        files[0].with_file_name("leader-epoch-checkpoint"),
        "damaged",
    )
    .unwrap();
    assert_prints(
        &offline(&store, &repair),
        2,
        &["Leave offsets 100 to 299 without"],
    );
}
