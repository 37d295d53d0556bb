//! The tools that look into a bucket and into the metadata of tiered storage.

use chiplog_tests::command_line::chiplog;
use chiplog_tests::java::ToolOutput;
use chiplog_tests::node::Node;
use chiplog_tests::state::{SOON, reach};
use chiplog_tests::tiered::{self, Fault, Log, METADATA_TOPIC, Store};

const DELETE: &str = "--delete-orphans --min-age-hours 0";
const OTHER_ID: &str = "b3RoZXItb3RoZXItb3RoZQ";

pub fn check(node: &Node, store: &Store, options: &str) -> ToolOutput {
    tiered::run(
        node,
        &format!(
            "tiered check --store-config {} {options}",
            store.properties_file()
        ),
    )
}

pub fn remove_segment(store: &Store, start: i64) {
    let name = format!("/{start:020}-");
    store
        .keys()
        .iter()
        .filter(|it| it.contains(&name))
        .for_each(|it| store.remove(it));
}

pub fn offline(store: &Store, command: &str) -> ToolOutput {
    let command = format!("{command} --store-config {}", store.properties_file());
    chiplog(&Vec::from_iter(command.split(' ')))
}

#[track_caller]
pub fn assert_prints(output: &ToolOutput, exit: i32, parts: &[&str]) {
    assert!(
        output.exit == exit && parts.iter().all(|it| output.output.contains(it)),
        "{output:?}"
    );
}

#[test]
fn check_names_missing_objects_and_wrong_sizes() {
    let store = Store::directory();
    let node = tiered::node(&store);
    Log::create(&node, "t").tier(&node, 3);
    assert_prints(&check(&node, &store, ""), 0, &["Segments: 3, losses: 0"]);
    store.write(&store.keys_of("t", ".log")[1], b"cut");
    store.remove(&store.keys_of("t", ".indexes")[2]);
    remove_segment(&store, 0);
    let found = [
        "MISSING t-0, offsets 0 to 99",
        ".log has 3 bytes",
        ".indexes is missing",
    ];
    assert_prints(&check(&node, &store, ""), 2, &found);
    assert_prints(&check(&node, &store, "--json"), 2, &["\"losses\": 3"]);
}

#[test]
fn orphans_are_deleted_only_on_request() {
    let store = Store::directory();
    let node = tiered::node(&store);
    Log::create(&node, "t").tier(&node, 1);
    store.write("z.txt", b"x");
    let kept = store.keys();
    let own_id = &kept[0][2..24];
    for id in [own_id, OTHER_ID] {
        store.write(&format!("t-{id}/0/{:020}-{OTHER_ID}.log", 0), b"x");
    }
    assert_prints(
        &check(&node, &store, "--delete-orphans"),
        0,
        &["UNLISTED", "deleted objects: 0"],
    );
    assert_prints(
        &check(&node, &store, "--min-age-hours 0"),
        0,
        &["ORPHAN", "deleted objects: 0"],
    );
    assert_prints(
        &check(&node, &store, DELETE),
        0,
        &["may be another cluster's", "deleted objects: 1"],
    );
    let abandon = |id| {
        check(
            &node,
            &store,
            &format!("{DELETE} --abandoned-topic-id {id}"),
        )
    };
    assert!(abandon(own_id).errors.contains("is not abandoned"));
    assert_prints(&abandon(OTHER_ID), 0, &["deleted objects: 1"]);
    assert_eq!(store.keys(), kept);
}

#[test]
fn an_upload_in_progress_is_no_orphan() {
    let store = Store::s3();
    store
        .proxy()
        .fail(|it| it.uploads(".rsm-manifest").then_some(Fault::Stall));
    let node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    log.write_segments(&node, 1);
    reach("the upload stalls", SOON, || {
        (store.proxy().stalled() > 0).then_some(())
    });
    assert_eq!(
        check(&node, &store, DELETE).succeeded(),
        "Segments: 1, losses: 0, orphans: 0, deleted objects: 0\n"
    );
    store.proxy().repair();
    log.wait_until_tiered(&node);
    log.assert_complete(&node);
}

#[test]
fn remote_segments_are_listed_dumped_and_verified() {
    let store = Store::directory();
    let node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    log.write_aborted(&node, &node, 25);
    log.tier(&node, 1);
    drop(node);
    let key = &store.keys_of("t", ".log")[1];
    assert_prints(
        &offline(&store, "tiered list --json"),
        0,
        &["\"segments\":2"],
    );
    assert_prints(&offline(&store, "tiered list --topic t"), 0, &[key]);
    let dump = |key: &str| offline(&store, &format!("dump-log --files {key}"));
    assert_prints(&dump(key), 0, &["baseOffset: 100 lastOffset: 104"]);
    assert_prints(
        &dump(&key.replace(".log", ".indexes")),
        0,
        &["offset: 109 position:", "firstOffset: 0 lastOffset: 130"],
    );
    assert!(dump("u").errors.contains("no segment of u"));
    let sound = offline(&store, "segments verify t").succeeded();
    assert!(sound.starts_with("Partitions: 1, segments: 2"), "{sound}");
    let mut bytes = store.read(key);
    bytes[1000] ^= 1;
    store.write(key, &bytes);
    assert_prints(
        &offline(&store, "segments verify t"),
        2,
        &[key, "lost offsets: 5"],
    );
}

#[test]
fn a_search_downloads_only_the_segments_that_it_needs() {
    let store = Store::directory();
    let node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    log.write_aborted(&node, &node, 25);
    log.tier(&node, 4);
    drop(node);
    let search = |options: &str| offline(&store, &format!("dump-log --files t {options}"));
    let aborted = search("--outcome aborted --output json").succeeded();
    assert_eq!(aborted.lines().count(), 5, "{aborted}");
    assert_prints(&search("--summary"), 0, &["0 committed, 5 aborted, 0 open"]);
    let record = search("--from-offset 140 --to-offset 140 --output json").succeeded();
    let time = &serde_json::from_str::<serde_json::Value>(&record).unwrap()["timestamp"];
    let keys = store.keys_of("t", ".log");
    for key in [&keys[0], &keys[2]] {
        store.write(key, &vec![7; store.read(key).len()]);
    }
    assert_prints(&search("--with-text x"), 2, &[]);
    for bounds in [
        "--from-offset 140 --to-offset 140".into(),
        format!("--from-time {time} --to-time {time}"),
    ] {
        assert_eq!(
            search(&format!("{bounds} --output json")).succeeded(),
            record
        );
    }
}

#[test]
fn offsets_and_metadata_records_are_printed() {
    let store = Store::directory();
    let node = tiered::node(&store);
    Log::create(&node, "t").tier(&node, 1);
    for (time, offset) in [("-4", 100), ("-5", 99), ("earliest-pending-upload", 100)] {
        let found = tiered::run(&node, &format!("get-offsets --topic t --time {time}"));
        assert_eq!(found.succeeded(), format!("t:0:{offset}\n"));
    }
    let parts = [
        "startOffset=0, endOffset=99",
        "segmentLeaderEpochs={0=0}",
        "state=COPY_SEGMENT_FINISHED",
    ];
    let consume = format!(
        "console-consumer --topic {METADATA_TOPIC} --from-beginning --max-messages 2 --formatter \
         org.apache.kafka.server.log.remote.metadata.storage.serialization.RemoteLogMetadataSerde$RemoteLogMetadataFormatter"
    );
    assert_prints(&tiered::run(&node, &consume), 0, &parts);
    assert_prints(
        &tiered::run(&node, &format!("{consume} --output json")),
        0,
        &["\"endOffset\":99"],
    );
    assert_prints(
        &chiplog(&[
            "dump-log",
            "--remote-log-metadata-decoder",
            "--files",
            &metadata_files(&node),
        ]),
        0,
        &parts,
    );
}

pub fn metadata_files(node: &Node) -> String {
    let files = node
        .files("log")
        .into_iter()
        .map(|it| it.display().to_string());
    Vec::from_iter(files.filter(|it| it.contains(METADATA_TOPIC))).join(",")
}
