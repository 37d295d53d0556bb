//! `reassign-partitions --drain`, `--balance` and `--wait` in clusters.

use std::collections::BTreeMap;
use std::thread;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::node::ClusterDescription;

use super::pty::ToolOnTerminal;
use super::{
    SETTINGS, create, create_throttled, file, hold_copies_from, plan, wait_for_settings,
    wait_until_unthrottled,
};

type ReplicasByPartitionName = BTreeMap<(String, i32), Vec<i32>>;

fn start(brokers: i32, racks: &[&str]) -> Cluster {
    Cluster::start(ClusterOptions {
        brokers: BrokerKind::Chiplog.with_ids(1..=brokers),
        settings: SETTINGS,
        adapt: &|id, setup| match racks.get(id as usize - 1) {
            Some(rack) => setup.set("broker.rack", rack),
            None => setup,
        },
        ..ClusterOptions::default()
    })
}

fn replicas_of(described: &ClusterDescription) -> ReplicasByPartitionName {
    let partitions = described.partitions.iter();
    partitions
        .map(|it| ((it.topic.clone(), it.number), it.replicas.clone()))
        .collect()
}

/// Generates a plan, executes it to its end, and returns the replicas before and after, and the summary.
fn reassign(cluster: &Cluster, how: &str) -> ([ReplicasByPartitionName; 2], String) {
    let before = replicas_of(&cluster[1].describe().unwrap());
    let generated = cluster.run(
        1,
        &format!("reassign-partitions --generate {how} --output json"),
    );
    let summary = generated.errors.clone();
    let (_file, path) = file(&generated.succeeded());
    let execute =
        "reassign-partitions --execute --wait --throttle 900000000 --reassignment-json-file";
    let output = cluster.run(1, &format!("{execute} {path}")).succeeded();
    assert!(
        output.contains("is completed.") && !output.contains("in progress"),
        "{output}"
    );
    let planned: serde_json::Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    let mut after = before.clone();
    for it in planned["partitions"].as_array().unwrap() {
        let name = (
            it["topic"].as_str().unwrap().to_owned(),
            it["partition"].as_i64().unwrap() as i32,
        );
        after.insert(
            name,
            serde_json::from_value(it["replicas"].clone()).unwrap(),
        );
    }
    cluster.wait_until_says(
        1,
        "the plan is in effect, and its first replicas lead",
        |it| replicas_of(it) == after && it.is_settled(it.brokers.len()),
    );
    ([before, after], summary)
}

/// The numbers of replicas and of leaders differ by at most one between these brokers.
fn assert_even(replicas: &ReplicasByPartitionName, brokers: &[i32]) {
    let leaders = Vec::from_iter(replicas.values().map(|it| it[0]));
    for ids in [replicas.values().flatten().copied().collect(), leaders] {
        let counts = brokers
            .iter()
            .map(|id| ids.iter().filter(|it| *it == id).count());
        let (least, most) = (counts.clone().min().unwrap(), counts.clone().max().unwrap());
        assert!(
            most - least <= 1 && counts.sum::<usize>() == ids.len(),
            "{replicas:?}"
        );
    }
}

#[test]
fn draining_one_of_four_brokers_moves_only_its_replicas_and_ends_even() {
    let cluster = start(4, &[]);
    create(&cluster, "one", "4,1,2,3,4", "");
    create(&cluster, "two", "4:1,1:2,2:3,3:4,4:2,1:3,2:4,3:1,4:3", "");
    create(&cluster, "three", "4:1:2,1:2:3,2:3:4,3:4:1,4:2:3,1:3:4", "");
    for topic in ["one", "two", "three"] {
        cluster.produce(4, topic, &[topic.as_bytes()]);
    }
    let ([before, after], summary) = reassign(&cluster, "--drain 4");
    for (name, replicas) in &before {
        let mut kept = replicas.iter().filter(|id| **id != 4);
        assert!(
            kept.all(|id| after[name].contains(id)),
            "{name:?} is on {:?}",
            after[name]
        );
        assert_eq!(after[name].len(), replicas.len());
    }
    assert_even(&after, &[1, 2, 3]);
    assert!(summary.contains(" in 12 replicas"), "{summary}");
    for topic in ["one", "two", "three"] {
        let consume =
            format!("console-consumer --topic {topic} --partition 0 --offset 0 --max-messages 1");
        assert_eq!(cluster.run(1, &consume).succeeded().trim(), topic);
    }
    (1..=4).for_each(|id| wait_until_unthrottled(&cluster, id, "two"));
    for (how, error) in [
        (
            "--drain 3,4",
            "has 3 replicas, but only 2 broker(s) would remain",
        ),
        ("--drain 5", "Unknown broker id 5"),
    ] {
        let refused = cluster.run(1, &format!("reassign-partitions --generate {how}"));
        assert!(
            refused.exit == 1 && refused.output.contains(error),
            "{refused:?}"
        );
    }
}

#[test]
fn balancing_keeps_to_racks_and_leaves_the_large_partition() {
    let cluster = start(4, &["a", "b", "a", "b"]);
    create(&cluster, "large", "1:2", "");
    cluster.produce(1, "large", &[&[7; 50_000]]);
    create(&cluster, "small", "1:2,1:2,1:2,1:2,1:2,1:2,1:3", "");
    let ([_, after], summary) = reassign(&cluster, "--balance");
    assert_even(&after, &[1, 2, 3, 4]);
    assert!(
        after.values().all(|it| (it[0] + it[1]) % 2 == 1),
        "{after:?}"
    );
    assert!(summary.contains("copies 0 B in 7 replicas"), "{summary}");
    let again = cluster.run(1, "reassign-partitions --generate --balance --output json");
    let empty = again.succeeded();
    assert_eq!(empty, "{\"version\":1,\"partitions\":[]}\n");
    let (_file, path) = file(&empty);
    let execute = format!("reassign-partitions --execute --wait --reassignment-json-file {path}");
    assert!(
        cluster
            .run(1, &execute)
            .succeeded()
            .contains("nothing to move")
    );
}

#[test]
fn a_stopped_broker_is_drained_and_an_unclean_leader_elected() {
    let mut cluster = start(3, &[]);
    create(&cluster, "ships", "3:2", "");
    cluster.leader_in_sync("ships");
    cluster[2].stop();
    cluster.wait_for_isr(&[1], "ships", 3, &[3]);
    cluster[3].stop();
    cluster.wait_until_says(1, "it is alone", |it| it.brokers == [1]);
    cluster[2].start_again();
    for id in [1, 2] {
        cluster.wait_until_says(id, "there is no leader", |it| {
            it.brokers.len() == 2 && it.first_of("ships").is_some_and(|it| it.leader < 0)
        });
    }
    let elect = "leader-election --topic ships --partition 0 --election-type";
    let refused = cluster.run(1, &format!("{elect} preferred"));
    assert!(
        refused.exit == 1 && refused.output.contains("PreferredLeaderNotAvailable"),
        "{refused:?}"
    );
    let elected = cluster
        .run(1, &format!("{elect} unclean --output json"))
        .succeeded();
    assert_eq!(
        elected,
        "[{\"elected\":true,\"error\":null,\"partition\":0,\"topic\":\"ships\"}]\n"
    );
    cluster.wait_for_isr(&[1, 2], "ships", 2, &[2]);
    let refused = cluster.run(1, "reassign-partitions --generate --balance");
    assert!(
        refused
            .output
            .contains("Broker 3 has replicas, but is not running"),
        "{refused:?}"
    );
    let ([_, after], _) = reassign(&cluster, "--drain 3");
    assert_even(&after, &[1, 2]);
}

#[test]
fn a_wait_shows_its_progress_and_removes_the_throttle() {
    let cluster = start(2, &[]);
    create_throttled(&cluster, "ships", "1");
    hold_copies_from(&cluster, 1);
    let (_file, path) = file(&plan(&[("ships", 0, &[2, 1])]));
    let with_plan =
        |how: &str| format!("reassign-partitions {how} --reassignment-json-file {path}");
    let on_terminal = |how: &str| {
        let line = format!(
            "{} --bootstrap-server {}",
            with_plan(how),
            cluster[1].bootstrap()
        );
        ToolOnTerminal::start(&Vec::from_iter(line.split(' ')), "")
    };
    let interrupted = on_terminal("--execute --wait --throttle 1000");
    interrupted.wait_for(&["Moving 1 partition [", " of 1.91 MiB", " left"]);
    drop(interrupted);
    let refused = cluster.run(1, "reassign-partitions --generate --balance");
    assert!(
        refused.output.contains("ships-0 is being reassigned"),
        "{refused:?}"
    );
    let (_topics, topics) = file(r#"{"topics":[{"topic":"ships"}]}"#);
    let generate = "reassign-partitions --generate --broker-list 1 --topics-to-move-json-file";
    for line in [
        format!("{generate} {topics}"),
        with_plan("--execute --additional --throttle 50"),
    ] {
        let ended = cluster.run(1, &line);
        assert_eq!(
            ended.errors.contains("bytes a second"),
            line.contains("--throttle")
        );
        assert!(ended.succeeded().contains(r#""replicas":[1],"#), "{line}");
    }
    let resumed = on_terminal("--verify --wait");
    resumed.wait_for(&["Moving 1 partition ["]);
    cluster
        .run(1, &with_plan("--execute --additional --throttle 900000000"))
        .succeeded();
    let shown = resumed.succeeded();
    let end = "\u{1b}[2KStatus of partition reassignment:\n\
               Reassignment of partition ships-0 is completed.\n\n\
               Elected the preferred leader of 1 partition\n\
               Clearing broker-level throttles on brokers 1,2\n\
               Clearing topic-level throttles on topic ships\n";
    assert!(shown.ends_with(end), "{shown:?}");
    cluster.wait_for_isr(&[1, 2], "ships", 2, &[1, 2]);
    (1..=2).for_each(|id| wait_until_unthrottled(&cluster, id, "ships"));
}

#[test]
fn a_wait_fails_if_its_reassignment_is_cancelled() {
    let cluster = start(2, &[]);
    create_throttled(&cluster, "ships", "1");
    hold_copies_from(&cluster, 1);
    // It only adds a replica, which Kafka's tool cannot cancel.
    let (_file, path) = file(&plan(&[("ships", 0, &[1, 2])]));
    let (bootstrap, file) = (
        cluster[1].bootstrap(),
        format!("--reassignment-json-file {path}"),
    );
    let line =
        format!("reassign-partitions --execute --wait --bootstrap-server {bootstrap} {file}");
    thread::scope(|scope| {
        let waited =
            scope.spawn(|| chiplog_tests::command_line::chiplog(&Vec::from_iter(line.split(' '))));
        cluster.wait_until_says(1, "the replica is added", |it| {
            it.partitions[0].replicas.len() == 2
        });
        let cancelled = cluster.run(
            1,
            &format!("reassign-partitions --cancel --output json {file}"),
        );
        let expected = "{\"logDirs\":[],\"partitions\":[{\"partition\":0,\"topic\":\"ships\"}]}\n";
        assert_eq!(cancelled.succeeded(), expected);
        let waited = waited.join().unwrap();
        assert!(
            waited.exit == 1 && waited.output.contains("replica set is 1 rather than 1,2"),
            "{waited:?}"
        );
        assert!(!waited.errors.contains('\u{1b}'), "{waited:?}");
    });
}

#[test]
fn a_repeated_cancellation_removes_the_throttles_of_a_broker_that_was_down() {
    let mut cluster = start(2, &[]);
    create_throttled(&cluster, "ships", "1");
    hold_copies_from(&cluster, 1);
    let (_file, path) = file(&plan(&[("ships", 0, &[1, 2])]));
    let with_plan =
        |how: &str| format!("reassign-partitions {how} --reassignment-json-file {path}");
    cluster
        .run(1, &with_plan("--execute --throttle 1000"))
        .succeeded();
    cluster[2].stop();
    cluster.wait_until_gone(2);

    let incomplete = cluster.run(1, &with_plan("--cancel"));
    let remedy = "Repeat this command when broker 2 runs again.";
    assert!(
        incomplete.exit == 1 && incomplete.errors.contains(remedy),
        "{incomplete:?}"
    );

    cluster[2].start_again();
    cluster.wait_until_all_say("both brokers run", |it| it.brokers.len() == 2);
    wait_for_settings(&cluster, 2, "--broker 2", |it| it.contains("throttled"));
    cluster.run(1, &with_plan("--cancel")).succeeded();
    (1..=2).for_each(|id| wait_until_unthrottled(&cluster, id, "ships"));
}
