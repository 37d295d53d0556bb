//! Shows: the responses and records of consumer groups are those of Kafka 4.4.0, whose client uses them, and each can
//! take over a live group from the other.

use chiplog_tests::java::run_tool_of_kafka_4;
use chiplog_tests::node::{KafkaRelease, Target};
use chiplog_tests::raw::{Body, Connection};

use super::*;
use crate::librdkafka::{consumer, read_to_ends};
use crate::segments::kafka_4;

pub const HEARTBEAT: i16 = 68;

/// Appends a compact string; `None` is null.
pub fn text(body: Body, value: Option<&str>) -> Body {
    let length = value.map_or(0, |it| it.len() as u32 + 1);
    body.varint_unsigned(length)
        .raw(value.unwrap_or_default().as_bytes())
}

/// A body that begins with the tags of a flexible header, and the group.
pub fn of_group(group: &str) -> Body {
    text(Body::new().i8(0), Some(group))
}

/// A request with all fields, for the assignor `range`. Members whose id begins with `s` are static.
fn heartbeat(member: &str, epoch: i32, topic_id: &[u8], owned: &[i32]) -> Body {
    let body = text(of_group("billing"), Some(member)).i32(epoch);
    let body = text(text(body, member.starts_with('s').then_some("fixed")), None).i32(60_000);
    let body = text(text(text(body.i8(2), Some(TOPIC)), None), Some("range"));
    match owned {
        [] => body.i8(1).i8(0),
        _ => owned
            .iter()
            .fold(
                body.i8(2).raw(topic_id).i8(owned.len() as i8 + 1),
                |body, it| body.i32(*it),
            )
            .i8(0)
            .i8(0),
    }
}

fn commit(member: &str, epoch: i32, topic_id: &[u8], partition: i32) -> Body {
    let body = text(text(of_group("billing").i32(epoch), Some(member)), None);
    body.i8(2)
        .raw(topic_id)
        .i8(2)
        .i32(partition)
        .i64(7)
        .i32(-1)
        .i8(1)
        .i8(0)
        .i8(0)
        .i8(0)
}

fn fetch(member: &str, epoch: i32, topic_id: &[u8]) -> Body {
    let body = text(text(Body::new().i8(0).i8(2), Some("billing")), Some(member)).i32(epoch);
    body.i8(2)
        .raw(topic_id)
        .i8(2)
        .i32(0)
        .i8(0)
        .i8(0)
        .i8(0)
        .i8(0)
}

fn describe(group: &str) -> Body {
    text(Body::new().i8(0).i8(2), Some(group)).i8(0).i8(0)
}

fn topic_id(connection: &mut Connection) -> Vec<u8> {
    let body = text(Body::new().i8(0).i8(2).raw(&[0; 16]), Some(TOPIC))
        .i8(0)
        .i8(0)
        .i8(0)
        .i8(0);
    let response = connection.ask(3, 12, &body);
    let at = response
        .rest()
        .windows(TOPIC.len())
        .position(|it| it == TOPIC.as_bytes());
    response.rest()[at.unwrap() + TOPIC.len()..][..16].to_vec()
}

/// Sorts each list of partitions that follows the topic's id. Kafka lists them in an order that differs between its starts.
fn with_sorted_partitions(bytes: &[u8], topic_id: &[u8]) -> Vec<u8> {
    let mut sorted = bytes.to_vec();
    let places = bytes.windows(topic_id.len() + 1).enumerate();
    for (at, head) in places.filter(|(_, it)| it.starts_with(topic_id)) {
        let count = usize::from(head[topic_id.len()]).saturating_sub(1);
        let (numbers, _) = sorted[at + head.len()..].as_chunks_mut::<4>();
        if let Some(list) = numbers.get_mut(..count)
            && list.iter().all(|it| it.starts_with(&[0; 3]))
        {
            list.sort_unstable();
        }
    }
    sorted
}

/// The responses and then the records, without the topic's id, hashes and times.
fn transcript(node: &Node) -> Vec<String> {
    let mut connection = node.connect();
    let id = topic_id(&mut connection);
    connection.ask(10, 0, &Body::new().string("billing"));
    reach("the coordinator is loaded", SOON, || {
        (connection.ask(69, 1, &describe("billing")).rest()[6..8] == [0, 69]).then_some(())
    });
    let beat = |member, epoch, owned: &[i32]| (HEARTBEAT, 1, heartbeat(member, epoch, &id, owned));
    let requests = [
        beat("", 0, &[]),
        beat("a", 0, &[0]),
        beat("a", 0, &[]),
        beat("a", 3, &[]),
        beat("x", 1, &[]),
        beat("s1", 0, &[]),
        beat("a", 2, &[0, 1, 2, 3, 4, 5]),
        (69, 1, describe("other")),
        (15, 6, describe("billing")),
        (15, 5, describe("billing")),
        (16, 5, Body::new().i8(0).i8(1).i8(1).i8(0)),
        beat("a", 2, &[3, 4, 5]),
        beat("a", 2, &[3, 4, 5]),
        beat("s1", 3, &[]),
        (8, 10, commit("a", 2, &id, 3)),
        (8, 10, commit("a", 2, &id, 0)),
        (8, 10, commit("s1", 3, &id, 0)),
        (8, 10, commit("s1", 3, &[9; 16], 0)),
        (9, 10, fetch("s1", 3, &id)),
        (9, 10, fetch("s1", 2, &id)),
        (9, 10, fetch("s1", 3, &[9; 16])),
        beat("s2", 0, &[]),
        beat("s1", -2, &[]),
        beat("s2", 0, &[]),
        beat("s1", 3, &[0, 1, 2]),
        beat("a", -1, &[]),
        beat("s2", 3, &[0, 1, 2]),
        (69, 1, describe("billing")),
        beat("s2", -1, &[]),
    ];
    let shown = |bytes: &[u8]| {
        with_sorted_partitions(bytes, &id)
            .escape_ascii()
            .to_string()
            .replace(&id.escape_ascii().to_string(), "<id>")
    };
    let ask = |(key, version, body): &(i16, i16, Body)| {
        format!(
            "{key}: {}",
            shown(connection.ask(*key, *version, body).rest())
        )
    };
    let mut lines: Vec<_> = requests.iter().map(ask).collect();
    read_to_ends(
        &consumer(node, &[]),
        "__consumer_offsets",
        1,
        rdkafka::Offset::Beginning,
        |record| {
            let (key, mut value) = (
                record.key().unwrap(),
                record.payload().unwrap_or_default().to_vec(),
            );
            let varying = match (key[1], value.len()) {
                (1, length @ 1..) => length - 27..length - 19,
                (3 | 6, length @ 9..) => length - 8..length,
                _ => 0..0,
            };
            value[varying].fill(0);
            lines.push(format!("{} = {}", shown(key), shown(&value)));
        },
    );
    lines
}

fn start_kafka() -> Node {
    let node = Node::start_with(quick(kafka_4()));
    node.create_topic(TOPIC, PARTITIONS as i32);
    node
}

#[test]
fn responses_and_records_are_those_of_kafka() {
    let [mut own, mut of_kafka] = [start(), start_kafka()].map(|it| transcript(&it));
    // Kafka writes the targets of one assignment in the order of a hash table.
    for lines in [&mut own, &mut of_kafka] {
        let are_targets =
            |a: &String, b: &String| [a, b].iter().all(|it| it.starts_with(r"\x00\x07"));
        lines.chunk_by_mut(are_targets).for_each(<[_]>::sort);
    }
    let differing = own.iter().zip(&of_kafka).filter(|(a, b)| a != b);
    let differing: String = differing
        .map(|(a, b)| format!("chiplog {a}\nKafka   {b}\n"))
        .collect();
    assert!(
        differing.is_empty() && own.len() == of_kafka.len(),
        "{differing}"
    );
}

#[test]
fn a_live_group_goes_from_kafka_to_chiplog_and_back() {
    let (mut node, mut application) = (start_kafka(), Application::default());
    application.join(&node, TOPIC, CLASSIC);
    application.settle(&node);
    application.join(&node, "^ord.*", NEW);
    let before = application.settle(&node);
    node.stop();
    node.start_again_as(Target::Chiplog);
    assert_eq!(application.settle(&node), before);
    assert!(!node.output().contains("begins to rebalance"));
    let server = node.bootstrap();
    let alter = format!(
        "configs --bootstrap-server {server} --alter --topic __consumer_offsets --add-config segment.ms=1,min.cleanable.dirty.ratio=0"
    );
    chiplog(&alter.split(' ').collect::<Vec<_>>()).succeeded();
    application.join(&node, TOPIC, NEW);
    application.settle(&node);
    application.members.remove(1);
    let before = application.settle(&node);
    let list = node
        .log_directory()
        .join("__consumer_offsets-0/chiplog.batches");
    reach("the log is compacted", SOON, || list.exists().then_some(()));
    node.stop();
    node.start_again_as(Target::KafkaController(KafkaRelease::V4_4));
    assert_eq!(application.settle(&node), before);
}

#[test]
fn javas_consumer_reads_and_commits() {
    let (node, mut application) = (start(), Application::default());
    application.join(&node, TOPIC, NEW);
    application.settle(&node);
    let server = node.bootstrap();
    let arguments = format!(
        "--bootstrap-server {server} --topic {TOPIC} --group-id java --group-protocol consumer --max-messages {PARTITIONS}"
    );
    let arguments: Vec<_> = arguments.split(' ').collect();
    let printed =
        run_tool_of_kafka_4("org.apache.kafka.tools.VerifiableConsumer", &arguments).succeeded();
    assert!(
        printed.contains(r#""success":true"#) && !printed.contains(r#""success":false"#),
        "{printed}"
    );
    let described = chiplog(&[
        "consumer-groups",
        "--bootstrap-server",
        &server,
        "--describe",
        "--group",
        "java",
    ])
    .succeeded();
    let lags = described
        .lines()
        .filter(|it| it.contains(TOPIC))
        .map(|it| it.split_whitespace().nth(5));
    assert_eq!(
        lags.collect::<Vec<_>>(),
        [Some("0"); PARTITIONS],
        "{described}"
    );
}
