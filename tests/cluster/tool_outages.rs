//! chiplog's tools while a part of the cluster is not available. Shows: they print what they have, name what
//! they lack, and exit with code 1. The console consumer goes on when its coordinator changes.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::command_line::chiplog;
use chiplog_tests::java::ToolOutput;
use chiplog_tests::state::{SOON, reach, reach_sparingly};

/// The coordinator of the first group leads partition 0 of `__consumer_offsets`, that of the second one
/// partition 1.
const GROUPS: [&str; 2] = ["served-2", "orphaned"];

/// Starts these brokers. Without the first there is no controller.
fn start(ids: &[i32]) -> Cluster {
    Cluster::start(ClusterOptions {
        brokers: BrokerKind::Chiplog.with_ids(ids.iter().copied()),
        settings: &[
            ("zookeeper.session.timeout.ms", "20000"),
            ("group.initial.rebalance.delay.ms", "0"),
        ],
        adapt: &|id, setup| setup.set("chiplog.controller.enable", &(id == ids[0]).to_string()),
        ..ClusterOptions::default()
    })
}

#[track_caller]
fn assert_partial(run: &ToolOutput, has: &str, lacks: &str) {
    let is_partial = run.output.contains(has) && run.errors.contains(lacks) && run.exit == 1;
    assert!(is_partial, "has {has:?} and lacks {lacks:?}: {run:?}");
}

/// Creates "t" and the internal topics with partition 0 on broker 1 and partition 1 on broker 3, and lets both
/// groups read "t".
fn fill(cluster: &Cluster) {
    for topic in ["t", "__consumer_offsets", "__transaction_state"] {
        let create = format!("topics --create --topic {topic} --replica-assignment 1,3");
        cluster.run(1, &create).succeeded();
    }
    let keyed = "console-producer --topic t --property parse.key=true --property key.separator=:";
    let lines: String = (0..8).map(|key| format!("{key}:value\n")).collect();
    cluster.run_with_input(1, keyed, &lines).succeeded();
    for group in GROUPS {
        let read = "console-consumer --topic t --from-beginning --max-messages 8";
        cluster
            .run(1, &format!("{read} --group {group}"))
            .succeeded();
    }
}

#[test]
fn tools_report_what_they_have_and_name_what_they_lack() {
    let mut cluster = start(&[2, 1, 3]);
    fill(&cluster);
    // They are stopped while tools use the cluster.
    let (mut controller, mut three) = (cluster.remove(2), cluster.remove(3));
    let file = |text: &str| {
        let file = tempfile::NamedTempFile::new().expect("a file can be made");
        fs::write(file.path(), text).expect("it is writable");
        file
    };
    let config = file("default.api.timeout.ms=500\n");
    let hurried = |command: &str| {
        let (tool, arguments) = command.split_once(' ').unwrap_or((command, ""));
        let config = config.path().display();
        cluster.run(1, &format!("{tool} --command-config {config} {arguments}"))
    };

    three.stop();
    reach_sparingly("partition 1 has no leader", SOON, || {
        let described = cluster[1].describe()?;
        (described.brokers.len() == 2 && described.leader("t", 1).is_none()).then_some(())
    });
    let begin = Instant::now();
    assert_partial(&cluster.run(1, "get-offsets --topic t"), "t:0:", "t-1");
    assert!(begin.elapsed() < Duration::from_secs(40));
    let groups = |action: &str| cluster.run(1, &format!("consumer-groups --timeout 500 {action}"));
    let [served, orphaned] = GROUPS;
    let no_coordinator = "partitions 1 of __consumer_offsets";
    assert_partial(&groups("--list"), served, no_coordinator);
    let both = format!("--group {served} --group {orphaned}");
    assert_partial(&groups(&format!("--describe {both}")), served, orphaned);
    let reset = format!("--reset-offsets --to-earliest --topic t --execute --group {served}");
    assert_partial(&groups(&reset), served, "t-1");
    for action in ["--describe", "--delete", "--delete-offsets --topic t"] {
        let failed = groups(&format!("{action} --group {orphaned}"));
        assert_partial(&failed, "CoordinatorNotAvailable", "");
    }
    let listed = hurried("transactions list");
    assert_partial(&listed, "TransactionalId", "__transaction_state");
    let hanging = hurried("transactions find-hanging --topic t");
    assert_partial(&hanging, "StartOffset", "t-1");
    let read = "console-consumer --topic t --from-beginning --timeout-ms 2000";
    assert_partial(&cluster.run(1, read), "value", "t-1");
    let before_1 = |at| format!(r#"{{"topic":"t","partition":{at},"offset":1}}"#);
    let plan = file(&format!(
        r#"{{"partitions":[{},{}]}}"#,
        before_1(0),
        before_1(1)
    ));
    let delete = format!(
        "delete-records --offset-json-file {}",
        plan.path().display()
    );
    assert_partial(&hurried(&delete), "low_watermark: 1", "incomplete");
    let directories = hurried("log-dirs --describe");
    assert!(directories.errors.contains("Broker 3"), "{directories:?}");

    // The cluster lists a killed broker until its session ends, and without a controller for ever.
    three.start_again();
    reach("partition 1 has a leader", SOON, || {
        cluster[1].describe()?.leader("t", 1)
    });
    controller.stop();
    three.kill();
    assert_partial(&hurried("log-dirs --describe"), r#""broker":1"#, "broker 3");
    let configs = hurried("configs --describe --entity-type brokers");
    assert_partial(&configs, "Default configs", "broker 3");
    assert_partial(&groups("--list"), served, "broker 3");
    assert_partial(&hurried("cluster"), "Controller", "broker 3");
    assert_partial(&cluster.run(1, read), "value", "t-1");
    let described = hurried("topics --describe --topic t");
    assert_partial(&described, "Partition: 1", "controller");
    assert_eq!(hurried("topics --create --topic more").exit, 1);

    let bootstrap = three.bootstrap();
    let list = ["consumer-groups", "--list", "--timeout", "200"];
    let unreachable = chiplog(&[&list[..], &["--bootstrap-server", &bootstrap]].concat());
    assert_partial(&unreachable, "Timed out", &bootstrap);
}

#[test]
fn a_consumer_commits_to_the_next_coordinator() {
    let mut cluster = start(&[2, 1]);
    // It is stopped while tools use the cluster.
    let mut one = cluster.remove(1);
    for (topic, replicas) in [("t", "2"), ("__consumer_offsets", "1:2")] {
        let create = format!("topics --create --topic {topic} --replica-assignment {replicas}");
        cluster.run(2, &create).succeeded();
    }
    let produce = |line| {
        cluster
            .run_with_input(2, "console-producer --topic t", line)
            .succeeded()
    };
    let is_at = |offset: i64| {
        let described = cluster.run(2, "consumer-groups --describe --group g --output json");
        let expected = format!(r#""currentOffset":{offset}"#);
        described.output.contains(&expected).then_some(())
    };
    // The timeout ends the consumer if the test fails.
    let read = "console-consumer --topic t --group g --from-beginning --max-messages 2 \
                --timeout-ms 60000 --consumer-property auto.commit.interval.ms=100";
    thread::scope(|scope| {
        let consumer = scope.spawn(|| cluster.run(2, read));
        produce("before\n");
        reach("the first line is committed", SOON, || is_at(1));
        one.stop();
        produce("after\n");
        let consumed = consumer.join().expect("it ends");
        assert_eq!(consumed.succeeded(), "before\nafter\n");
    });
    reach("the second line is committed", SOON, || is_at(2));
}
