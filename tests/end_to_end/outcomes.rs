//! Shows: a request of an administrator succeeds only if it takes effect and lasts, and one that would hide
//! stored state is refused with the reason. Kafka 3.9 differs in each of these.

use chiplog_tests::command_line::chiplog;
use chiplog_tests::fetched::{Isolation, fetch};
use chiplog_tests::java::{Tool, run};
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{Body, FIND_COORDINATOR, batch, produce_to};

const DELETE_RECORDS: i16 = 21;
const OFFSET_OUT_OF_RANGE: i16 = 1;

fn start() -> Node {
    let setup = Setup::new()
        .of(Target::Chiplog)
        .set("offsets.topic.num.partitions", "1")
        .set("transaction.state.log.num.partitions", "1")
        .set("replica.high.watermark.checkpoint.interval.ms", "3600000");
    Node::start_with(setup)
}

#[test]
fn internal_topics_get_no_more_partitions() {
    let node = start();
    let bootstrap = node.bootstrap();
    for (key_type, topic) in (0..).zip(["__consumer_offsets", "__transaction_state"]) {
        let find = Body::new().string("key").i8(key_type);
        node.connect().ask(FIND_COORDINATOR, 1, &find);
        let rejected = chiplog(&[
            "topics",
            "--bootstrap-server",
            &bootstrap,
            "--alter",
            "--topic",
            topic,
            "--partitions",
            "2",
        ]);
        assert_eq!(rejected.exit, 1, "{rejected:?}");
        assert!(
            format!("{rejected:?}").contains("would lose their"),
            "{rejected:?}"
        );
    }
    assert_eq!(node.describe().unwrap().partitions.len(), 2);
}

#[test]
fn kraft_version_is_not_reported_as_upgraded() {
    let node = start();
    let bootstrap = node.bootstrap();
    let arguments = [
        "--bootstrap-server",
        &bootstrap,
        "upgrade",
        "--feature",
        "kraft.version=1",
    ];
    let rejected = run(Tool::Features, &arguments);
    assert!(
        rejected.exit != 0
            && rejected
                .output
                .contains("has no quorum that could become dynamic"),
        "{rejected:?}"
    );
}

#[test]
fn deleted_records_stay_deleted_after_a_kill() {
    let mut node = start();
    node.create_topic("t", 1);
    let mut client = node.connect();
    for _ in 0..3 {
        assert_eq!(produce_to(&mut client, "t", &batch(&[b"x"])).unwrap().0, 0);
    }
    let before_2 = Body::new()
        .i32(1)
        .string("t")
        .i32(1)
        .i32(0)
        .i64(2)
        .i32(30_000);
    let mut response = client.ask(DELETE_RECORDS, 0, &before_2);
    let _up_to_partition = (
        response.i32(),
        response.i32(),
        response.string(),
        response.i32(),
        response.i32(),
    );
    assert_eq!((response.i64(), response.i16()), (2, 0));
    node.kill();
    node.start_again();
    let fetched = fetch(
        &mut node.connect(),
        "t",
        0,
        Isolation::ReadUncommitted,
        1 << 20,
    );
    assert_eq!(fetched.error, OFFSET_OUT_OF_RANGE);
}
