//! Shows: requests that the clients in other tests do not send get the same responses as from
//! Kafka.

use std::io;

use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{
    API_VERSIONS, Body, CREATE_TOPICS, Connection, FIND_COORDINATOR, METADATA,
    OFFSET_FOR_LEADER_EPOCH, PRODUCE, batch, end_offset, produce, produce_to,
};
use chiplog_tests::state::{SOON, reach};

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const COORDINATOR_NOT_AVAILABLE: i16 = 15;
const TOPIC_ALREADY_EXISTS: i16 = 36;
const INVALID_TOPIC: i16 = 17;
const INVALID_REQUEST: i16 = 42;

#[test]
fn finding_a_coordinator_creates_its_topic() {
    let node = Node::start();
    let mut client = node.connect();
    for (key_type, topic) in [(0, "__consumer_offsets"), (1, "__transaction_state")] {
        reach("the coordinator is found", SOON, || {
            let key = Body::new().string("key").i8(key_type);
            let mut response = client.ask(FIND_COORDINATOR, 1, &key);
            response.i32(); // throttle time
            match response.i16() {
                0 => {}
                COORDINATOR_NOT_AVAILABLE => return None,
                other => panic!("error {other}"),
            }
            response.string(); // message
            response.i32(); // node
            response.string(); // host
            assert_eq!(response.i32(), i32::from(node.port()));
            Some(())
        });
        assert_eq!(metadata_error(&mut client, topic), 0, "{topic}");
        let rejected = produce_to(&mut client, topic, &batch(&[b"x"])).expect("a response");
        assert_eq!(
            rejected.0, INVALID_TOPIC,
            "only the coordinator writes to {topic}"
        );
    }
    let mut response = client.ask(FIND_COORDINATOR, 1, &Body::new().string("key").i8(9));
    response.i32(); // throttle time
    assert_eq!(response.i16(), INVALID_REQUEST);
}

/// Returns the error code of `topic` in a Metadata response.
fn metadata_error(client: &mut Connection, topic: &str) -> i16 {
    let mut response = client.ask(METADATA, 1, &Body::new().i32(1).string(topic));
    assert_eq!(response.i32(), 1, "one broker");
    response.i32(); // id
    response.string(); // host
    response.i32(); // port
    response.string(); // rack
    response.i32(); // controller
    assert_eq!(response.i32(), 1, "one topic");
    response.i16()
}

#[test]
fn topics_are_created_on_demand_only_if_allowed() {
    let node = Node::start_with(Setup::new().set("auto.create.topics.enable", "false"));
    let mut client = node.connect();
    for _ in 0..2 {
        assert_eq!(
            metadata_error(&mut client, "absent"),
            UNKNOWN_TOPIC_OR_PARTITION
        );
    }
    let (error, _) = produce_to(&mut client, "absent", &batch(&[b"x"])).expect("a response");
    assert_eq!(error, UNKNOWN_TOPIC_OR_PARTITION);

    let node = Node::start_with(Setup::new().set("num.partitions", "7"));
    let mut client = node.connect();
    reach("the topic is created by asking for it", SOON, || {
        (metadata_error(&mut client, "wanted") == 0).then_some(())
    });
    let again = Body::new()
        .i32(1)
        .string("wanted")
        .i32(1)
        .i16(1)
        .i32(0)
        .i32(0)
        .i32(30_000)
        .i8(0);
    let mut response = client.ask(CREATE_TOPICS, 2, &again);
    response.i32(); // throttle time
    assert_eq!(
        (response.i32(), response.string().as_deref()),
        (1, Some("wanted"))
    );
    assert_eq!(response.i16(), TOPIC_ALREADY_EXISTS);
}

#[test]
fn errors_with_acks_0_close_the_connection() -> io::Result<()> {
    let node = Node::start_with(Setup::new().set("auto.create.topics.enable", "false"));
    node.create_topic("there", 1);
    let mut client = node.connect();
    client.send(PRODUCE, 7, &produce("there", 0, &batch(&[b"silent"])))?;
    assert_eq!(
        produce_to(&mut client, "there", &batch(&[b"heard"]))?,
        (0, 1)
    );
    client.send(PRODUCE, 7, &produce("absent", 0, &batch(&[b"lost"])))?;
    assert!(client.is_closed_by_node());
    Ok(())
}

#[test]
fn end_offsets_of_leader_epochs_are_returned() -> io::Result<()> {
    let node = Node::start();
    node.create_topic("epochs", 1);
    let mut client = node.connect();
    produce_to(&mut client, "epochs", &batch(&[b"a", b"b", b"c"]))?;
    let end_of = |client: &mut Connection, epoch: i32| {
        // In version 2, the current leader epoch (unknown here) precedes the requested one.
        let one = Body::new()
            .i32(1)
            .string("epochs")
            .i32(1)
            .i32(0)
            .i32(-1)
            .i32(epoch);
        let mut response = client.ask(OFFSET_FOR_LEADER_EPOCH, 2, &one);
        response.i32(); // throttle time
        assert_eq!(
            (response.i32(), response.string().as_deref()),
            (1, Some("epochs"))
        );
        assert_eq!(
            (response.i32(), response.i16(), response.i32()),
            (1, 0, 0),
            "one partition, 0"
        );
        (response.i32(), response.i64())
    };
    assert_eq!(
        end_of(&mut client, 0),
        (0, 3),
        "the current epoch ends where the log ends"
    );
    assert_eq!(
        end_of(&mut client, 1_000),
        (-1, -1),
        "an unknown epoch has no end offset"
    );
    Ok(())
}

#[test]
fn all_partitions_are_reachable_from_all_shards() -> io::Result<()> {
    const PARTITIONS: i32 = 16;
    let mut setup = Setup::new();
    if Target::selected() == Target::Chiplog {
        setup = setup.set("num.shards", "4");
    }
    let node = Node::start_with(setup);
    node.create_topic("spread", PARTITIONS);
    // Each connection and each partition belongs to one of the shards.
    for round in 0..8 {
        let mut client = node.connect();
        let mut body = Body::new()
            .i16(-1)
            .i16(-1)
            .i32(30_000)
            .i32(1)
            .string("spread");
        body = body.i32(PARTITIONS);
        for partition in 0..PARTITIONS {
            let value = format!("{round} {partition}");
            body = body.i32(partition).bytes(&batch(&[value.as_bytes()]));
        }
        let mut response = client.ask(PRODUCE, 7, &body);
        assert_eq!(
            (response.i32(), response.string().as_deref()),
            (1, Some("spread"))
        );
        assert_eq!(response.i32(), PARTITIONS);
        let mut responded: Vec<i32> = Vec::new();
        for _ in 0..PARTITIONS {
            responded.push(response.i32());
            assert_eq!(
                (response.i16(), response.i64()),
                (0, round),
                "error and offset"
            );
            response.i64(); // log append time
            response.i64(); // log start offset
        }
        responded.sort_unstable();
        assert_eq!(responded, (0..PARTITIONS).collect::<Vec<i32>>());
        assert_eq!(end_offset(&mut client, "spread"), round + 1);
    }
    Ok(())
}

#[test]
fn default_tagged_fields_are_omitted() {
    let node = Node::start();
    // Header and body of the request are flexible, but not the header of the response.
    let name = |body: Body| body.varint_unsigned(2).raw(b"t");
    let body = name(name(Body::new().raw(&[0]))).raw(&[0]);
    let mut response = node.connect().ask(API_VERSIONS, 3, &body);
    assert_eq!(response.i16(), 0);
    for _ in 1..response.varint_unsigned() {
        assert!(response.i16() >= 0, "an API");
        assert!(response.i16() <= response.i16(), "its versions");
        assert_eq!(response.varint_unsigned(), 0, "no tagged fields");
    }
    response.i32(); // throttle time
    const EMPTY: &[u8] = &[1];
    // The default values of supported features, epoch of finalized features, finalized features,
    // and readiness for a migration from ZooKeeper.
    let defaults: [&[u8]; 4] = [EMPTY, &[0xff; 8], EMPTY, &[0]];
    for _ in 0..response.varint_unsigned() {
        let (tag, size) = (response.varint_unsigned(), response.varint_unsigned());
        let value: Vec<u8> = (0..size).map(|_| response.i8().cast_unsigned()).collect();
        assert_ne!(value, defaults[tag as usize], "tag {tag}");
    }
    assert!(response.rest().is_empty());
}
