//! Shows: rebalances are logged with their reasons, text from clients cannot forge log lines, each logger
//! has its effect, and no request waits for the output.

use std::io::{BufRead, BufReader};

use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{Body, FIND_COORDINATOR, INIT_PRODUCER_ID, batch, produce_to};
use chiplog_tests::state::{SOON, reach};

const DELETE_RECORDS: i16 = 21;
const JOIN_GROUP: i16 = 11;
const SYNC_GROUP: i16 = 14;

fn setup() -> Setup {
    Setup::new()
        .of(Target::Chiplog)
        .set("offsets.topic.num.partitions", "1")
        .set("group.initial.rebalance.delay.ms", "0")
        .set("group.min.session.timeout.ms", "100")
}

/// Runs a tool, whose arguments are separated by spaces.
fn run(node: &Node, command: &str) {
    let command = format!("{command} --bootstrap-server {}", node.bootstrap());
    chiplog(&command.split(' ').collect::<Vec<_>>()).succeeded();
}

/// Makes a group stable, with one member that sends no heartbeats.
fn form_group(node: &Node, group: &str, session_timeout_ms: i32) {
    let mut client = node.connect();
    let join = Body::new()
        .string(group)
        .i32(session_timeout_ms)
        .i32(60_000)
        .string("");
    let join = join.string("consumer").i32(1).string("range").bytes(b"");
    reach("the group is stable", SOON, || {
        client.ask(FIND_COORDINATOR, 0, &Body::new().string(group));
        let mut response = client.ask(JOIN_GROUP, 1, &join);
        let (error, generation) = (response.i16(), response.i32());
        (error == 0).then_some(())?;
        response.string(); // protocol
        let leader = response.string()?;
        let sync = Body::new()
            .string(group)
            .i32(generation)
            .string(&leader)
            .i32(0);
        (client.ask(SYNC_GROUP, 0, &sync).i16() == 0).then_some(())
    });
}

#[test]
fn rebalances_are_logged_with_their_reasons() {
    let node = Node::start_with(setup());
    form_group(
        &node,
        "g\n[2026-01-01 00:00:00,000] ERROR forged\u{1b}[2J",
        1000,
    );
    for reason in [
        "a new member has joined",
        "is stable",
        "session has expired",
        "is empty",
    ] {
        node.wait_for_line(&["INFO", "rebalance", reason, r#"group="g\n[2026"#]);
    }
    let output = node.output();
    assert!(
        !output.contains("\n[2026-01-01") && !output.contains('\u{1b}'),
        "{output}"
    );
}

#[test]
fn refused_records_are_logged_with_their_producer() {
    let node = Node::start_with(setup());
    node.create_topic_with("t", 1, &[("max.message.bytes", "100")]);
    produce_to(&mut node.connect(), "t", &batch(&[&[0; 200]])).unwrap();
    node.wait_for_line(&[
        "MESSAGE_TOO_LARGE",
        r#"topic="t""#,
        r#"client_id="chiplog-tests""#,
    ]);
}

#[test]
fn changes_that_remove_data_are_logged() {
    let node = Node::start_with(setup());
    node.create_topic("t", 1);
    produce_to(&mut node.connect(), "t", &batch(&[b"x"])).unwrap();
    let all = Body::new()
        .i32(1)
        .string("t")
        .i32(1)
        .i32(0)
        .i64(-1)
        .i32(30_000);
    node.connect().ask(DELETE_RECORDS, 0, &all);
    node.wait_for_line(&["deleted the records before offset 1", "t-0"]);
    let reset = "consumer-groups --reset-offsets --to-latest --topic t --execute --group";
    for (command, line) in [
        (
            &*format!("{reset} g"),
            "created a topic topic=__consumer_offsets",
        ),
        (
            "consumer-groups --delete --group g",
            "deleted a group with its offsets",
        ),
        (&*format!("{reset} h"), "created a topic topic=t"),
        (
            "consumer-groups --delete-offsets --group h --topic t",
            "deleted offsets of a group",
        ),
        (
            "configs --alter --topic t --add-config retention.ms=1",
            r#"retention.ms="1""#,
        ),
        ("topics --delete --topic t", "deleted a topic topic=t"),
    ] {
        run(&node, command);
        node.wait_for_line(&["INFO", line]);
    }
}

#[test]
fn a_transaction_that_times_out_is_logged() {
    const ADD_PARTITIONS_TO_TXN: i16 = 24;
    let node = Node::start_with(
        setup()
            .set("transaction.state.log.num.partitions", "1")
            .set(
                "transaction.abort.timed.out.transaction.cleanup.interval.ms",
                "50",
            ),
    );
    node.create_topic("t", 1);
    let (mut client, id) = (node.connect(), || Body::new().string("late"));
    let producer = reach("the producer has an id", SOON, || {
        client.ask(FIND_COORDINATOR, 1, &id().i8(1));
        let mut response = client.ask(INIT_PRODUCER_ID, 0, &id().i32(1));
        response.i32(); // throttle time
        (response.i16() == 0).then(|| id().i64(response.i64()).i16(response.i16()))
    });
    client.ask(
        ADD_PARTITIONS_TO_TXN,
        0,
        &producer.i32(1).string("t").i32(1).i32(0),
    );
    node.wait_for_line(&["aborting a transaction", r#"transactional_id="late""#]);
}

#[test]
fn each_logger_has_its_effect() {
    let node = Node::start_with(setup().variable("RUST_LOG", "error,ring=info"));
    node.wait_for_line(&["io="]);
    let lines = [
        ("controller", "changed the cluster's metadata"),
        ("coordinator", "a group is stable"),
        ("protocol", "api=JoinGroup"),
        ("replication", "committed up to"),
        ("ring", "accepted a connection"),
    ];
    for (at, (logger, line)) in lines.into_iter().enumerate() {
        assert!(!node.output().contains(line), "{logger} is not enabled yet");
        run(
            &node,
            &format!("configs --alter --broker-logger 0 --add-config {logger}=DEBUG"),
        );
        node.create_topic(&format!("t{at}"), 1);
        form_group(&node, logger, 60_000);
        node.wait_for_line(&[line]);
    }
}

#[test]
fn an_output_that_is_not_read_delays_no_append() {
    const ROLLS: i64 = 200;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("output");
    rustix::fs::mkfifoat(rustix::fs::CWD, &path, rustix::fs::Mode::RWXU).unwrap();
    let script = format!("exec \"$@\" 1<>'{}'", path.display());
    let node = Node::start_with(setup().through(&["sh", "-c", &script, "sh"]));
    let output = BufReader::new(std::fs::File::open(&path).unwrap());
    // With this name, the lines about the rolls are more than a pipe holds.
    let topic = "t".repeat(249);
    node.create_topic_with(&topic, 1, &[("segment.bytes", "100")]);
    let mut client = node.connect();
    for offset in 0..=ROLLS {
        assert_eq!(
            produce_to(&mut client, &topic, &batch(&[b"v"])).unwrap(),
            (0, offset)
        );
    }
    node.signal(rustix::process::Signal::TERM);
    let rolls = output
        .lines()
        .map(Result::unwrap)
        .filter(|line| line.contains("created a new segment") && line.contains(&topic));
    assert_eq!(rolls.count() as i64, ROLLS);
}
