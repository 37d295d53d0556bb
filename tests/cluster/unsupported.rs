//! Shows: in every mode a node refuses what it cannot serve before it changes a file, and names the feature and the
//! way out. The quick tests append Kafka's records to logs that chiplog has written; those in `long` run Kafka.

mod kafka_4;
mod tiered;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use chiplog_tests::batch::{Batch, FetchedBatch, Record};
use chiplog_tests::cluster::{
    BrokerKind, Cluster, ClusterOptions, KraftQuorumOptions, METADATA_LOG, MetadataService,
};
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::Body;

fn standalone() -> Setup {
    Setup::new().of(Target::Chiplog)
}

/// The id of the only KRaft controller.
const CONTROLLER: i32 = 101;

fn own_controller() -> MetadataService {
    MetadataService::Kraft(KraftQuorumOptions {
        kinds: vec![BrokerKind::Chiplog],
        ..KraftQuorumOptions::default()
    })
}

fn start(metadata: MetadataService, brokers: i32) -> Cluster {
    Cluster::start(ClusterOptions {
        brokers: BrokerKind::Chiplog.with_ids(1..=brokers),
        metadata,
        ..ClusterOptions::default()
    })
}

/// Starts a stopped node, which must end with a message that has all `parts`.
fn assert_refused(node: &mut Node, parts: &[&str]) {
    let (directory, known) = (node.log_directory(), node.output().len());
    assert_refused_in(&directory, parts, || {
        let mut failed = node.try_start_again().expect_err("the start is refused");
        assert!(!failed.status.success());
        failed.output.split_off(known)
    });
}

fn assert_refused_in(directory: &Path, parts: &[&str], start: impl FnOnce() -> String) {
    // Kafka removes it when it stops.
    let _ = fs::remove_file(directory.join(".lock"));
    let before = contents(directory);
    let output = start();
    assert_unchanged(directory, &before);
    for part in parts
        .iter()
        .chain(&["Run Kafka on this node", "No file was changed"])
    {
        assert!(output.contains(part), "{part}:\n{output}");
    }
}

/// The bytes of each file, and `None` for each directory.
type Contents = BTreeMap<PathBuf, Option<Vec<u8>>>;

fn contents(directory: &Path) -> Contents {
    let mut found = Contents::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let bytes = path.is_file().then(|| fs::read(&path).unwrap());
        if bytes.is_none() {
            found.extend(contents(&path));
        }
        found.insert(path, bytes);
    }
    found
}

fn assert_unchanged(directory: &Path, before: &Contents) {
    let after = contents(directory);
    let paths = before.keys().chain(after.keys());
    let changed: Vec<_> = paths
        .filter(|it| before.get(*it) != after.get(*it))
        .collect();
    assert!(changed.is_empty(), "changed: {changed:#?}");
}

/// Appends a record to a log of a stopped node, in the epoch of the last batch.
fn append(node: &Node, log: &str, record: Record<'_>) {
    let path = node
        .log_directory()
        .join(log)
        .join("00000000000000000000.log");
    let mut segment = fs::read(&path).unwrap();
    let mut batch = Batch::PLAIN.of(&[record]);
    batch[12..16].fill(0);
    if let Some(last) = FetchedBatch::all(&segment).last() {
        batch[..8].copy_from_slice(&(last.last_offset() + 1).to_be_bytes());
        batch[12..16].copy_from_slice(&last.bytes()[12..16]);
    }
    segment.extend(batch);
    fs::write(path, segment).unwrap();
}

/// Appends a metadata record of this type in version 0.
fn append_metadata(node: &Node, kind: i8, fields: &Body) {
    let value = Body::new().i8(1).i8(kind).i8(0).raw(&fields.0).i8(0);
    append(node, METADATA_LOG, Record::now(&value.0));
}

fn compact(body: Body, text: &str) -> Body {
    body.varint_unsigned(text.len() as u32 + 1)
        .raw(text.as_bytes())
}
