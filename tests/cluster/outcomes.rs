//! Shows: a request of an administrator succeeds only if it has taken effect, and the logs say what happened
//! and what keeps clients waiting. With `CHIPLOG_TEST_TARGET=kafka` the brokers are Kafka, whose log lines differ.

mod logs;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::node::Target;
use chiplog_tests::raw::{Body, CREATE_TOPICS, DELETE_TOPICS, batch, produce_to};
use chiplog_tests::state::{SOON, reach_sparingly};

const ELECT_LEADERS: i16 = 43;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const REQUEST_TIMED_OUT: i16 = 7;
const NOT_CONTROLLER: i16 = 41;

/// Starts brokers with the ids 0, 1 and so on, of which only the first is elected.
fn start(count: i32, options: ClusterOptions<'_>) -> Cluster {
    Cluster::start(ClusterOptions {
        brokers: BrokerKind::selected().with_ids(0..count),
        adapt: &|id, setup| {
            setup
                .set("chiplog.controller.enable", &(id == 0).to_string())
                .set("group.initial.rebalance.delay.ms", "0")
                .set("offsets.topic.num.partitions", "2")
                .set("offsets.topic.replication.factor", &count.to_string())
        },
        ..options
    })
}

fn create(cluster: &Cluster, topic: &str, replicas: &str) {
    let create = format!("topics --create --topic {topic} --replica-assignment {replicas}");
    cluster.run(0, &create).succeeded();
}

/// Sends a request about one topic to the controller, and returns the topic's error code.
fn error_of(cluster: &Cluster, api: i16, body: &Body) -> i16 {
    let mut response = cluster[0].connect().ask(api, 0, body);
    assert_eq!(response.i32(), 1);
    response.string(); // topic
    response.i16()
}

#[test]
fn a_deletion_does_not_wait_for_a_stuck_reassignment() {
    let cluster = start(1, ClusterOptions::default());
    create(&cluster, "t", "0");
    cluster.produce(0, "t", &[b"x"]);
    let plan = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[9]}]}"#;
    cluster.zookeeper.write("/admin/reassign_partitions", plan);
    cluster.wait_until_says(0, "the reassignment has begun", |it| {
        it.first_of("t").is_some_and(|it| it.replicas == [9, 0])
    });
    let deletion = Body::new().i32(1).string("t").i32(20_000);
    assert_eq!(error_of(&cluster, DELETE_TOPICS, &deletion), 0);
    let (error, _) = produce_to(&mut cluster[0].connect(), "t", &batch(&[b"x"])).unwrap();
    assert_eq!(error, UNKNOWN_TOPIC_OR_PARTITION);
    if cluster[0].target() != Target::Chiplog {
        return; // Kafka keeps the name in use until broker 9 has come.
    }
    reach_sparingly("the name is free", SOON, || {
        (cluster.run(0, "topics --create --topic t").exit == 0).then_some(())
    });
    assert!(
        !cluster
            .zookeeper
            .znodes()
            .contains_key("/admin/reassign_partitions")
    );
}

#[test]
fn a_topic_whose_brokers_are_down_is_not_reported_as_created() {
    let mut cluster = start(2, ClusterOptions::default());
    cluster[1].stop();
    cluster.wait_until_says(0, "broker 1 is gone", |it| it.brokers == [0]);
    let topic = Body::new().i32(1).string("t").i32(-1).i16(-1);
    let on_broker_1 = topic.i32(1).i32(0).i32(1).i32(1).i32(0).i32(300);
    assert_eq!(
        error_of(&cluster, CREATE_TOPICS, &on_broker_1),
        REQUEST_TIMED_OUT
    );
    cluster[1].start_again();
    cluster.produce(1, "t", &[b"x"]);
}

#[test]
fn only_the_controller_reports_that_no_election_is_needed() {
    let cluster = start(2, ClusterOptions::default());
    create(&cluster, "t", "0");
    cluster.wait_until_says(1, "the topic is known", |it| it.first_of("t").is_some());
    let of_all = Body::new().i8(0).i32(-1).i32(20_000);
    let mut response = cluster[1].connect().ask(ELECT_LEADERS, 1, &of_all);
    response.i32(); // throttle time
    assert_eq!(
        (response.i16(), response.i32()),
        (0, 1),
        "one topic has errors"
    );
    assert_eq!(response.string().as_deref(), Some("t"));
    assert_eq!(
        (response.i32(), response.i32(), response.i16()),
        (1, 0, NOT_CONTROLLER)
    );
}

#[test]
fn settings_are_written_although_the_broker_believes_that_it_has_them() {
    let cluster = start(1, ClusterOptions::default());
    create(&cluster, "t", "0");
    for (entity, path, key) in [
        ("--topic t", "/config/topics/t", "retention.ms"),
        ("--client c", "/config/clients/c", "producer_byte_rate"),
    ] {
        let alter = format!("configs --alter {entity} --add-config {key}=100000");
        cluster.run(0, &alter).succeeded();
        // Another broker has changed it, and the notification is on its way.
        let other = format!(r#"{{"version":1,"config":{{"{key}":"7"}}}}"#);
        cluster.zookeeper.write(path, &other);
        cluster.run(0, &alter).succeeded();
        let stored = &cluster.zookeeper.znodes()[path];
        assert!(stored.contains("100000"), "{stored}");
    }
}

#[test]
fn groups_keep_their_offsets_when_a_tool_adds_partitions_to_their_topic() {
    const ZNODE: &str = "/brokers/topics/__consumer_offsets";
    let mut cluster = start(1, ClusterOptions::default());
    create(&cluster, "t", "0");
    cluster.produce(0, "t", &[b"x"]);
    for group in 0..8 {
        let reset = "consumer-groups --reset-offsets --to-latest --topic t --execute";
        cluster
            .run(0, &format!("{reset} --group g{group}"))
            .succeeded();
    }
    let assert_kept = |cluster: &Cluster| {
        for group in 0..8 {
            let described = cluster.run(0, &format!("consumer-groups --describe --group g{group}"));
            let mut rows = described
                .output
                .lines()
                .map(|it| it.split_whitespace().skip(1).take(3));
            assert!(rows.any(|row| row.eq(["t", "0", "1"])), "{described:?}");
        }
    };
    assert_kept(&cluster);
    let stored = &cluster.zookeeper.znodes()[ZNODE];
    let grown = stored.replace(r#""1":[0]"#, r#""1":[0],"2":[0],"3":[0],"4":[0]"#);
    cluster.zookeeper.write(ZNODE, &grown);
    cluster.wait_until_says(0, "the partitions are added", |it| {
        it.leader("__consumer_offsets", 4).is_some()
    });
    assert_kept(&cluster);
    if cluster[0].target() != Target::Chiplog {
        return; // Kafka hides them from its next start on.
    }
    cluster[0].wait_for_line(&["WARN", "partitions were added to an internal topic"]);
    let rejected = cluster.run(
        0,
        "topics --alter --topic __consumer_offsets --partitions 6",
    );
    assert!(
        format!("{rejected:?}").contains("would lose their committed offsets"),
        "{rejected:?}"
    );
    cluster[0].stop();
    cluster[0].start_again();
    cluster.wait_until_says(0, "the partitions have leaders", |it| it.is_settled(1));
    assert_kept(&cluster);
}
