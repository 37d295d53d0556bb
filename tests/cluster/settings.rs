//! Settings and znodes that are misspelt, changed at run time or edited by hand. Shows: a member does not turn
//! standalone by accident, and returns if it did; listeners in ZooKeeper replace those of the file; znodes that
//! are not valid stop no start and cost no records. With `CHIPLOG_TEST_TARGET=kafka` the brokers are Kafka.

use std::fs;
use std::path::{Path, PathBuf};

use chiplog_tests::batch::FetchedBatch;
use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions, stored_batches};
use chiplog_tests::node::{Node, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::{Body, Connection, METADATA, try_end_offset};
use chiplog_tests::state::{SOON, reach, reach_sparingly};

const KEY: &str = "zookeeper.connect=";
/// With it a node without `zookeeper.connect` starts, as it did without it in earlier versions.
const ALONE: &str = "chiplog.standalone=true\nzookeeper.conect=";

const PROPERTIES: &str = "broker.id={id}\n\
     zookeeper.connect={zookeeper}\n\
     zookeeper.session.timeout.ms=6000\n\
     zookeeper.connection.timeout.ms=60000\n\
     listeners=PLAINTEXT://127.0.0.1:{port}\n\
     log.dirs={directory}/data\n\
     controlled.shutdown.retry.backoff.ms=200\n";

/// Starts these brokers with `more` lines in their files.
fn start(ids: &[i32], more: &str) -> Cluster {
    Cluster::start(ClusterOptions {
        brokers: BrokerKind::selected().with_ids(ids.iter().copied()),
        properties: Some(&format!("{PROPERTIES}{more}")),
        ..ClusterOptions::default()
    })
}

fn file(node: &Node) -> PathBuf {
    node.log_directory().with_file_name("server.properties")
}

fn edit(node: &Node, old: &str, new: &str) {
    let text = fs::read_to_string(file(node)).expect("the node has a file");
    fs::write(file(node), text.replace(old, new)).expect("it can be written");
}

/// The output of a start with the file of the stopped broker 1, which must fail.
fn rejection(cluster: &Cluster) -> String {
    let node = &cluster[1];
    let text = fs::read_to_string(file(node)).expect("the node has a file");
    let text = text.replace(&format!(":{}\n", node.port()), ":{port}\n");
    let setup = cluster.setup(1, BrokerKind::selected());
    let failed = Node::try_start_with(setup.properties(&text));
    failed.expect_err("the start is refused").output
}

fn values(log: &Path) -> Vec<String> {
    let batches = stored_batches(log).concat();
    let values = FetchedBatch::all(&batches).filter_map(|batch| batch.first_value());
    values
        .map(|it| String::from_utf8_lossy(it).into())
        .collect()
}

/// The values in all `-stray` directories of a topic.
fn stray_values(node: &Node, topic: &str) -> Vec<String> {
    let entries = fs::read_dir(node.log_directory()).expect("it exists");
    let strays = entries.flatten().filter(|entry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        name.starts_with(&format!("{topic}-0.")) && name.ends_with("-stray")
    });
    strays.flat_map(|entry| values(&entry.path())).collect()
}

/// Waits until these brokers are in sync with equal batches, and returns their values.
fn replicated(cluster: &Cluster, ids: &[i32], topic: &str) -> Vec<String> {
    let log = |id: i32| cluster[id].log_directory().join(format!("{topic}-0"));
    reach_sparingly(&format!("all replicas of {topic} are equal"), SOON, || {
        let in_sync = cluster[0].describe()?.first_of(topic)?.in_sync.len();
        let first = stored_batches(&log(0));
        let are_equal = ids.iter().all(|id| stored_batches(&log(*id)) == first);
        (in_sync == ids.len() && are_equal).then(|| values(&log(0)))
    })
}

/// Brokers 0 to 2 with the record `shared` in the topic `t`, which broker 0 leads.
fn three_brokers() -> Cluster {
    let cluster = start(&[0, 1, 2], "min.insync.replicas=2\n");
    cluster
        .run(0, "topics --create --topic t --replica-assignment 0:1:2")
        .succeeded();
    cluster.produce(0, "t", &[b"shared"]);
    replicated(&cluster, &[0, 1, 2], "t");
    cluster
}

/// Starts a stopped member as a standalone node, writes a record to each topic, and stops it.
fn write_alone(cluster: &mut Cluster, id: i32, topics: &[&str], value: &str) {
    edit(&cluster[id], KEY, ALONE);
    cluster[id].start_again();
    for topic in topics {
        cluster.produce(id, topic, &[value.as_bytes()]);
    }
    cluster[id].stop();
    edit(&cluster[id], ALONE, KEY);
}

#[test]
fn a_member_without_zookeeper_connect_is_refused() {
    let mut cluster = start(&[1], "");
    cluster[1].create_topic("t", 1);
    cluster[1].stop();
    for mistake in [
        "zookeeper.conect=",
        "#zookeeper.connect=",
        "zookeeper.connect=\n#",
    ] {
        edit(&cluster[1], KEY, mistake);
        let output = rejection(&cluster);
        let is_named = output.contains("zookeeper.connect is not set, but");
        assert!(
            is_named || cluster[1].target() != Target::Chiplog,
            "{output}"
        );
        edit(&cluster[1], mistake, KEY);
    }
    assert!(
        !cluster[1]
            .log_directory()
            .join("__cluster_metadata-0")
            .exists()
    );
    cluster[1].start_again();
}

#[test]
fn a_broker_that_ran_alone_returns_to_a_cluster_that_went_on() {
    if Target::selected() != Target::Chiplog {
        return; // Kafka cannot run alone.
    }
    let mut cluster = three_brokers();
    cluster
        .run(0, "topics --create --topic own --replica-assignment 0")
        .succeeded();
    cluster[0].stop();
    cluster.produce(1, "t", &[b"cluster"]);
    write_alone(&mut cluster, 0, &["t", "own"], "alone");
    cluster[0].start_again();
    assert_eq!(replicated(&cluster, &[0, 1, 2], "t"), ["shared", "cluster"]);
    assert!(stray_values(&cluster[0], "t").contains(&"alone".to_owned()));
    assert!(cluster[0].output().contains("are not in the cluster's log"));
    cluster.produce(0, "own", &[b"later"]);
    assert_eq!(replicated(&cluster, &[0], "own"), ["alone", "later"]);
}

#[test]
fn brokers_that_all_ran_alone_return_with_one_log() {
    if Target::selected() != Target::Chiplog {
        return; // Kafka cannot run alone.
    }
    let mut cluster = three_brokers();
    // All stay in sync. Each start as a standalone node raises the epoch of its records.
    cluster.brokers_mut().for_each(Node::kill);
    for id in 0..3 {
        write_alone(&mut cluster, id, &["t"], &format!("first of {id}"));
        write_alone(&mut cluster, id, &["t"], &format!("second of {id}"));
    }
    cluster.brokers_mut().for_each(Node::start_again);
    replicated(&cluster, &[0, 1, 2], "t");
    let leader = reach("t has a leader", SOON, || {
        cluster[0].describe()?.leader("t", 0)
    });
    cluster.produce(leader, "t", &[b"later"]);
    let own = |id| [format!("first of {id}"), format!("second of {id}")];
    let [first, second] = own(leader);
    let expected = ["shared", &first, &second, "later"];
    assert_eq!(replicated(&cluster, &[0, 1, 2], "t"), expected);
    for (broker, id) in cluster.brokers().zip(0..).filter(|(_, id)| *id != leader) {
        assert!(stray_values(broker, "t").ends_with(&own(id)), "broker {id}");
    }
}

/// The address that the only broker advertises to clients of the listener at this port.
fn advertised(port: u16) -> Option<String> {
    let mut client = Connection::open(port).ok()?;
    let mut response = client.try_ask(METADATA, 1, &Body::new().i32(0)).ok()?;
    (response.i32() == 1).then_some(())?;
    response.i32(); // id
    Some(format!("{}:{}", response.string()?, response.i32()))
}

#[test]
fn listeners_in_zookeeper_replace_those_of_the_file() {
    let mut cluster = start(&[1], "");
    let (own, more) = (cluster[1].port(), free_port());
    let reach_address = |expected: &str| {
        reach(&format!("{expected} is advertised"), SOON, || {
            advertised(more).filter(|found| found == expected)
        })
    };
    let settings = |protocol: &str| {
        format!(
            r#"{{"version":1,"config":{{
            "listener.security.protocol.map":"PLAINTEXT:{protocol},MORE:PLAINTEXT",
            "listeners":"PLAINTEXT://127.0.0.1:{own},MORE://127.0.0.1:{more}",
            "advertised.listeners":"PLAINTEXT://127.0.0.1:{own},MORE://first.invalid:1"}}}}"#
        )
    };
    cluster[1].stop();
    cluster
        .zookeeper
        .write("/config/brokers/1", &settings("PLAINTEXT"));
    cluster[1].start_again();
    reach_address("first.invalid:1");
    cluster
        .run(
            1,
            &format!(
                "configs --alter --entity-type brokers --entity-name 1 --add-config \
             advertised.listeners=[PLAINTEXT://127.0.0.1:{own},MORE://second.invalid:2]"
            ),
        )
        .succeeded();
    reach_address("second.invalid:2");
    if cluster[1].target() == Target::Chiplog {
        cluster[1].stop();
        cluster
            .zookeeper
            .write("/config/brokers/1", &settings("SSL"));
        let output = rejection(&cluster);
        let reason = "listener PLAINTEXT: ";
        assert!(output.contains(reason), "{output}");
        assert!(output.contains("/config/brokers/1"), "{output}");
        let keys = "advertised.listeners,listener.security.protocol.map,listeners";
        assert!(output.contains(keys), "{output}");
    }
}

#[test]
fn a_control_plane_without_a_listener_is_refused() {
    let cluster = start(&[], "control.plane.listener.name=SSL\n");
    let setup = cluster.setup(1, BrokerKind::selected());
    let failed = Node::try_start_with(setup).expect_err("the controller would reach no broker");
    let reason = "control.plane.listener.name must be a listener name defined in advertised";
    assert!(failed.output.contains(reason), "{}", failed.output);
}

#[test]
fn znodes_that_are_not_valid_stop_no_start_and_cost_no_records() {
    const TOPICS: [&str; 7] = [
        "good",
        "cut",
        "empty",
        "no-partitions",
        "no-id",
        "other-id",
        "settings",
    ];
    let retention = "log.retention.ms=1\nlog.retention.check.interval.ms=50\n\
                     log.initial.task.delay.ms=0\n";
    let mut cluster = start(&[1], retention);
    for topic in TOPICS {
        cluster[1].create_topic_with(topic, 1, &[("retention.ms", "-1")]);
        cluster.produce(1, topic, &[b"kept"]);
    }
    cluster[1].stop();
    let before = cluster.zookeeper.znodes();
    let of_topic = |name| format!("/brokers/topics/{name}");
    let damaged = [
        (of_topic("cut"), r#"{"partitions":{"0":"#),
        (of_topic("empty"), ""),
        (of_topic("no-partitions"), "{}"),
        ("/config/topics/settings".into(), r#"{"config":{"ret"#),
    ];
    for (path, data) in &damaged {
        cluster.zookeeper.write(path, data);
    }
    cluster
        .zookeeper
        .write(&of_topic("no-id"), r#"{"partitions":{"0":[1]}}"#);
    let other_id = r#"{"partitions":{"0":[1]},"topic_id":"MDEyMzQ1Njc4OWFiY2RlZg"}"#;
    cluster.zookeeper.write(&of_topic("other-id"), other_id);
    cluster.zookeeper.write("/config/users/ann", "x");
    cluster
        .zookeeper
        .write("/config/brokers/1", r#"{"config":{"listeners":"x"}}"#);
    cluster[1].start_again();
    let reach_record = |topic| {
        reach(&format!("{topic} is served"), SOON, || {
            (try_end_offset(&mut cluster[1].connect(), topic, 0) == Ok(1)).then_some(())
        });
        let log = cluster[1].log_directory().join(format!("{topic}-0"));
        assert_eq!(values(&log), ["kept"], "{topic}");
    };
    // A later record expires, so retention has looked at the others.
    cluster[1].create_topic("expiring", 1);
    cluster.produce(1, "expiring", &[b"gone"]);
    reach("retention deletes a record", SOON, || {
        let log = cluster[1].log_directory().join("expiring-0");
        values(&log).is_empty().then_some(())
    });
    for topic in ["good", "no-id", "other-id", "settings"] {
        reach_record(topic);
    }
    for (path, _) in &damaged {
        assert!(cluster[1].output().contains(path), "{path} is named");
        cluster.zookeeper.write(path, &before[path]);
    }
    for topic in TOPICS {
        reach_record(topic);
    }
}
