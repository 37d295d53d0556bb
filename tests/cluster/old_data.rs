//! Clusters that began before Kafka 0.11. Shows: messages of formats 0 and 1 are replicated byte for byte
//! between Kafka and chiplog in both directions, and brokers take over the files and znodes of Kafka 0.9.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use chiplog_tests::batch::{Batch, Record};
use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::messages::{GZIP, Message, gzip};
use chiplog_tests::raw::{Body, produce_to};
use chiplog_tests::state::{SOON, reach};
use chiplog_tests::zookeeper::ZooKeeper;
use tempfile::TempDir;

use super::{CHIPLOG, KAFKA};

const ALTER_REPLICA_LOG_DIRS: i16 = 34;
/// The position of the format in a message or a batch.
const MAGIC_AT: usize = 16;

const BACKOFF: (&str, &str) = ("replica.fetch.backoff.ms", "100");

/// Starts these brokers; the first is the controller.
fn start(brokers: &[(i32, BrokerKind)], settings: &[(&str, &str)]) -> Cluster {
    Cluster::start(ClusterOptions {
        brokers: brokers.to_vec(),
        settings,
        ..ClusterOptions::default()
    })
}

/// The segments of a log, one after the other. A segment may be deleted meanwhile.
fn stored(log: &Path) -> Vec<u8> {
    let files = fs::read_dir(log).into_iter().flatten().flatten();
    let mut segments: Vec<PathBuf> = files.map(|file| file.path()).collect();
    segments.retain(|path| path.extension().is_some_and(|it| it == "log"));
    segments.sort();
    segments.iter().flat_map(fs::read).flatten().collect()
}

/// Waits until both brokers say that this one leads all partitions, and that both are in sync.
fn reach_in_sync(cluster: &Cluster, leader: i32) {
    cluster.wait_until_all_say(&format!("all are in sync with {leader}"), |described| {
        let mut each = described.partitions.iter();
        each.len() > 0 && each.all(|it| it.leader == leader && it.in_sync.len() == 2)
    });
}

#[test]
fn old_formats_are_replicated_between_kafka_and_chiplog() {
    // With this protocol Kafka still writes a topic's own format, and keeps no leader epochs for it.
    let settings = [
        BACKOFF,
        ("inter.broker.protocol.version", "2.8"),
        ("auto.leader.rebalance.enable", "false"),
    ];
    let mut cluster = start(
        &[(CHIPLOG, BrokerKind::Chiplog), (KAFKA, BrokerKind::Kafka)],
        &settings,
    );
    let mut topics = Vec::new();
    for (magic, version) in [(0, "0.9.0"), (1, "0.10.2")] {
        for codec in ["uncompressed", "gzip", "snappy", "lz4"] {
            let topic = format!("{codec}-{magic}");
            let create = format!(
                "topics --create --topic {topic} --replica-assignment 1:2 --config \
                 message.format.version={version} --config compression.type={codec}"
            );
            cluster.run(KAFKA, &create).succeeded();
            topics.push((topic, magic));
        }
    }
    // The leader appends, and then both have the same bytes.
    let assert_replicated = |cluster: &Cluster, leader, follower| {
        reach_in_sync(cluster, leader);
        for (topic, magic) in &topics {
            cluster.produce(leader, topic, &[b"one", b"two", b"three"]);
            let log = |id| stored(&cluster.log(id, &format!("{topic}-0")));
            assert_eq!(log(leader)[MAGIC_AT], *magic, "{topic}");
            assert_eq!(log(leader), log(follower), "{topic}");
        }
    };
    assert_replicated(&cluster, KAFKA, CHIPLOG);

    cluster[KAFKA].stop();
    for (topic, _) in &topics {
        let log = cluster[KAFKA].log_directory().join(format!("{topic}-0"));
        fs::remove_dir_all(log).expect("Kafka has the log");
    }
    cluster[KAFKA].start_again();
    assert_replicated(&cluster, CHIPLOG, KAFKA);

    // chiplog's log now ends with a leader epoch that Kafka does not know.
    cluster[CHIPLOG].stop();
    cluster[CHIPLOG].start_again();
    assert_replicated(&cluster, KAFKA, CHIPLOG);
}

fn message(magic: i8, offset: i64, key: &[u8], value: &[u8]) -> Vec<u8> {
    let message = Message {
        magic,
        offset,
        attributes: 0,
        timestamp_ms: 1000 * (offset + 1),
        key: Some(key),
        value: Some(value),
    };
    message.encode()
}

/// A wrapper of format 1 with three messages, whose timestamps are 1, 2 and 3 s.
fn wrapper(last_offset: i64) -> Vec<u8> {
    let inner = [(0, b"a"), (1, b"b"), (2, b"c")].map(|(at, key)| message(1, at, key, b"inner"));
    let wrapper = Message {
        magic: 1,
        offset: last_offset,
        attributes: GZIP,
        timestamp_ms: 3000,
        key: None,
        value: Some(&gzip(&inner.concat())),
    };
    wrapper.encode()
}

/// Records of `__consumer_offsets` in their first versions: the group "first" is at offset 1 of "old",
/// and "second" at offset 2.
fn old_commits() -> Vec<u8> {
    let now = Record::now(b"").timestamp_ms;
    let key = |version, group| Body::new().i16(version).string(group);
    let of_old = |version, group| key(version, group).string("old").i32(0);
    let commit = |version, offset| Body::new().i16(version).i64(offset).string("").i64(now);
    let empty_group = Body::new().i16(0).string("consumer").i32(3);
    let records = [
        (of_old(0, "first"), commit(0, 1)),
        (of_old(1, "second"), commit(1, 2).i64(now + 86_400_000)),
        (key(2, "second"), empty_group.i16(-1).i16(-1).i32(0)),
    ];
    let numbered = records.iter().zip(0..);
    numbered
        .flat_map(|((key, value), offset)| message(0, offset, &key.0, &value.0))
        .collect()
}

fn write_old_topic(zookeeper: &ZooKeeper, topic: &str, config: &str) {
    let path = format!("/brokers/topics/{topic}");
    zookeeper.write(&path, r#"{"version":1,"partitions":{"0":[1,2]}}"#);
    let state = r#"{"controller_epoch":4,"leader":1,"version":1,"leader_epoch":6,"isr":[1]}"#;
    zookeeper.write(&format!("{path}/partitions/0/state"), state);
    let config = format!(r#"{{"version":1,"config":{{{config}}}}}"#);
    zookeeper.write(&format!("/config/topics/{topic}"), &config);
}

/// Two log directories, of which the first has these segments, no indexes, and no files about topic ids,
/// leader epochs or the cluster.
fn old_directories(id: i32, segments: &[(&str, i64, &[u8])]) -> [TempDir; 2] {
    let directories = [(); 2].map(|()| tempfile::tempdir().expect("a directory can be made"));
    let write = |path: PathBuf, bytes: &[u8]| {
        fs::create_dir_all(path.parent().expect("it is in a directory")).expect("it can be made");
        fs::write(path, bytes).expect("it is writable");
    };
    for directory in &directories {
        let identity = format!("version=0\nbroker.id={id}\n");
        write(
            directory.path().join("meta.properties"),
            identity.as_bytes(),
        );
        write(directory.path().join(".kafka_cleanshutdown"), b"");
    }
    let first = directories[0].path();
    write(
        first.join("replication-offset-checkpoint"),
        b"0\n1\nold 0 1\n",
    );
    for (topic, base, bytes) in segments {
        let path = first.join(format!("{topic}-0/{base:020}.log"));
        write(path.clone(), bytes);
        // The time of messages without timestamps.
        let segment = fs::File::open(path).expect("it exists");
        let written = UNIX_EPOCH + Duration::from_secs(1);
        segment.set_modified(written).expect("the file is ours");
    }
    directories
}

#[test]
fn a_log_that_ends_within_a_wrapper_of_the_leader_gets_that_wrapper() {
    let mut cluster = start(&[], &[BACKOFF]);
    cluster.zookeeper.write("/controller_epoch", "4");
    write_old_topic(&cluster.zookeeper, "old", r#""retention.ms":"-1""#);
    let plain = |end| (0..end).flat_map(|offset| message(1, offset, b"a", b"plain"));
    let leaders: Vec<u8> = plain(3).chain(wrapper(5)).collect();
    let followers: Vec<u8> = plain(4).collect();
    let directories = [(1, &leaders), (2, &followers)].map(|(id, log)| {
        let [directory, _] = old_directories(id, &[("old", 0, log)]);
        let checkpoint = directory.path().join("replication-offset-checkpoint");
        fs::write(checkpoint, "0\n1\nold 0 4\n").expect("it is writable");
        let setup = cluster
            .setup(id, BrokerKind::Chiplog)
            .set("log.dirs", &directory.path().to_string_lossy());
        cluster.add(vec![(id, setup)]);
        directory
    });
    reach_in_sync(&cluster, 1);
    reach("the follower has the leader's messages", SOON, || {
        (stored(&directories[1].path().join("old-0")) == leaders).then_some(())
    });
}

#[test]
fn brokers_take_over_the_files_and_znodes_of_an_old_cluster() {
    let mut cluster = start(&[], &[BACKOFF]);
    cluster.zookeeper.write("/controller_epoch", "4");
    cluster
        .zookeeper
        .write("/consumers/ancient/offsets/old/0", "1");
    let settings = r#""retention.ms":"-1","message.format.version":"0.9.0""#;
    write_old_topic(&cluster.zookeeper, "old", settings);
    let compact = r#""cleanup.policy":"compact""#;
    write_old_topic(&cluster.zookeeper, "__consumer_offsets", compact);
    // The first message is larger than `max.message.bytes` and `replica.fetch.max.bytes`. Offset 2 is
    // removed by compaction.
    let large = message(0, 0, b"a", &vec![b'x'; 1_200_000]);
    let first = [large.clone(), message(0, 1, b"b", b"kept")].concat();
    let second = [wrapper(5), message(1, 6, b"b", b"last")].concat();
    let not_committed = [large, message(0, 1, b"b", b"lost")].concat();
    let commits = old_commits();
    let directories = [
        old_directories(
            1,
            &[
                ("old", 0, &first),
                ("old", 2, &second),
                ("__consumer_offsets", 0, &commits),
            ],
        ),
        old_directories(2, &[("old", 0, &not_committed)]),
    ];
    for (id, directories) in (1..).zip(&directories) {
        let paths = directories.each_ref().map(|it| it.path().to_string_lossy());
        let setup = cluster
            .setup(id, BrokerKind::selected())
            .set("log.dirs", &paths.join(","))
            .set("log.cleaner.backoff.ms", "100");
        cluster.add(vec![(id, setup)]);
    }
    reach_in_sync(&cluster, 1);
    let all = [first, second].concat();
    let log = |broker: usize, at: usize| stored(&directories[broker][at].path().join("old-0"));
    assert!(log(1, 0) == all, "the follower has the leader's messages");

    let target = directories[1][1].path().to_string_lossy();
    let request = Body::new().i32(1).string(&target).i32(1).string("old");
    let request = request.i32(1).i32(0);
    cluster[2]
        .connect()
        .ask(ALTER_REPLICA_LOG_DIRS, 1, &request);
    reach("the log is moved", SOON, || {
        (log(1, 1) == all).then_some(())
    });

    let offset_at = |time| {
        cluster
            .run(1, &format!("get-offsets --topic old --time {time}"))
            .succeeded()
    };
    assert_eq!(offset_at(1500), "old:0:4\n");
    let plan = tempfile::NamedTempFile::new().expect("a file can be made");
    let before_1 = r#"{"partitions":[{"topic":"old","partition":0,"offset":1}]}"#;
    fs::write(plan.path(), before_1).expect("it is writable");
    let delete = format!(
        "delete-records --offset-json-file {}",
        plan.path().display()
    );
    assert!(
        cluster
            .run(1, &delete)
            .succeeded()
            .contains("low_watermark: 1")
    );

    // Now the follower serves what it has copied.
    cluster[1].stop();
    for (group, offset) in [("first", 1), ("second", 2)] {
        let describe = format!("consumer-groups --describe --group {group} --output json");
        let described = cluster
            .run(2, &format!("{describe} --timeout 60000"))
            .succeeded();
        let expected = format!(r#""currentOffset":{offset}"#);
        assert!(described.contains(&expected), "{described}");
    }
    let consume = "console-consumer --topic old --from-beginning --max-messages";
    assert_eq!(
        cluster.run(2, &format!("{consume} 5")).succeeded(),
        "kept\ninner\ninner\ninner\nlast\n"
    );

    cluster[1].start_again();
    let compacted = "cleanup.policy=compact,min.cleanable.dirty.ratio=0,segment.ms=1";
    cluster
        .run(
            2,
            &format!("configs --alter --topic old --add-config {compacted}"),
        )
        .succeeded();
    let mut leader = cluster[2].connect();
    let has = |log: &[u8], value: &[u8]| log.windows(value.len()).any(|it| it == value);
    reach("leader and follower are compacted", SOON, || {
        let record = Record {
            key: Some(b"d"),
            ..Record::now(b"new")
        };
        produce_to(&mut leader, "old", &Batch::PLAIN.of(&[record])).expect("a response");
        let logs = [log(0, 0), log(1, 1)];
        let is_compacted = |log: &Vec<u8>| has(log, b"last") && !has(log, b"kept");
        logs.iter().all(is_compacted).then_some(())
    });
    // The leader reads from the old segments until the new files are synced.
    reach("the leader serves the compacted log", SOON, || {
        let consumed = cluster.run(2, &format!("{consume} 3")).succeeded();
        assert!(consumed.starts_with("kept\n") || consumed == "inner\ninner\nlast\n");
        (!consumed.starts_with("kept\n")).then_some(())
    });
}
