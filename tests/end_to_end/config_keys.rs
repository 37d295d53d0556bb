//! Shows: DescribeConfigs returns the same keys as a node of Kafka 3.9.1, in the same order, with
//! the same values, types, sources and synonyms, and with documentation if requested.

use std::collections::{BTreeMap, BTreeSet};

use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{Body, Response};

const DESCRIBE_CONFIGS: i16 = 32;
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// Read-only in Kafka 3.9.
const DYNAMIC_IN_KAFKA_4: [&str; 3] = [
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.reader.threads",
];

/// Broker keys with different values: those that depend on the node, those with other defaults (see
/// docs/settings.md), and the initial delay of rebalances, which is 0 on a standalone node.
const VALUES_OF_OUR_OWN: [&str; 10] = [
    "advertised.listeners",
    "controller.listener.names",
    "controller.quorum.voters",
    "group.initial.rebalance.delay.ms",
    "listeners",
    "log.dirs",
    "process.roles",
    "socket.listen.backlog.size",
    "socket.receive.buffer.bytes",
    "socket.send.buffer.bytes",
];

/// Whether a key is one that Kafka does not have.
fn is_our_own(key: &str) -> bool {
    key.starts_with("chiplog.") || key == "num.shards"
}

/// The description of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Entry {
    value: Option<String>,
    read_only: i8,
    source: i8,
    sensitive: i8,
    /// The names, values and sources of the synonyms, in order.
    synonyms: Vec<(Option<String>, Option<String>, i8)>,
    kind: i8,
    documentation: Option<String>,
}

enum Detail {
    All,
    Values,
}

fn describe(node: &Node, kind: i8, name: &str, detail: &Detail) -> BTreeMap<String, Entry> {
    let flag = match detail {
        Detail::All => 1,
        Detail::Values => 0,
    };
    let length = u32::try_from(name.len()).expect("names are short");
    // A flexible header ends with tagged fields.
    let body = Body::new().i8(0).varint_unsigned(2).i8(kind);
    let body = body.varint_unsigned(length + 1).raw(name.as_bytes());
    let body = body.i8(0).i8(0).i8(flag).i8(flag).i8(0);
    let mut response = node.connect().ask(DESCRIBE_CONFIGS, 4, &body);
    assert_eq!(
        (response.i8(), response.i32()),
        (0, 0),
        "tags and throttle time"
    );
    assert_eq!(response.varint_unsigned(), 2, "one resource");
    assert_eq!(
        (
            response.i16(),
            response.compact_string().unwrap_or_default()
        ),
        (0, String::new())
    );
    assert_eq!(
        (response.i8(), response.compact_string().as_deref()),
        (kind, Some(name))
    );
    let count = response.varint_unsigned() - 1;
    (0..count).map(|_| entry(&mut response)).collect()
}

fn entry(response: &mut Response) -> (String, Entry) {
    let name = response.compact_string().expect("a name");
    let value = response.compact_string();
    let (read_only, source, sensitive) = (response.i8(), response.i8(), response.i8());
    let synonyms = 1..response.varint_unsigned();
    let synonyms = synonyms.map(|_| {
        let synonym = (
            response.compact_string(),
            response.compact_string(),
            response.i8(),
        );
        assert_eq!(response.i8(), 0, "no tags");
        synonym
    });
    let entry = Entry {
        value,
        read_only,
        source,
        sensitive,
        synonyms: synonyms.collect(),
        kind: response.i8(),
        documentation: response.compact_string(),
    };
    assert_eq!(response.i8(), 0, "no tags");
    (name, entry)
}

fn keys(of: &BTreeMap<String, Entry>) -> BTreeSet<&str> {
    of.keys().map(String::as_str).collect()
}

/// Returns the keys that both must have, without the documentation, whose texts differ.
fn assert_same(ours: &BTreeMap<String, Entry>, kafkas: &BTreeMap<String, Entry>) {
    let mut common = keys(ours);
    common.retain(|key| !is_our_own(key));
    assert_eq!(common, keys(kafkas));
    for (key, kafkas) in kafkas {
        let mut ours = ours[key].clone();
        let is_documented =
            |entry: &Entry| entry.documentation.as_ref().map(|text| !text.is_empty());
        assert_eq!(is_documented(&ours), is_documented(kafkas), "{key}");
        ours.documentation.clone_from(&kafkas.documentation);
        if DYNAMIC_IN_KAFKA_4.contains(&key.as_str()) {
            ours.read_only = kafkas.read_only;
        }
        if VALUES_OF_OUR_OWN.contains(&key.as_str()) {
            ours.value.clone_from(&kafkas.value);
            ours.source = kafkas.source;
            ours.synonyms.clone_from(&kafkas.synonyms);
        }
        assert_eq!(&ours, kafkas, "{key}");
    }
}

#[test]
fn described_configs_match_kafka() {
    let setup = |target| {
        // Sets a static value, a synonym with a larger unit, and a password.
        let setup = match target {
            Target::Chiplog => Setup::new().for_kafka_3(),
            _ => Setup::new(),
        };
        let setup = setup.set("log.retention.bytes", "1073741824");
        let setup = setup
            .set("log.retention.hours", "24")
            .set("log.roll.jitter.ms", "5");
        let setup = setup.set("ssl.key.password", "secret");
        // Sets the properties of a single listener, one of which overrides a general property.
        let setup = setup
            .set("max.connections.per.ip", "1000")
            .set("max.connections", "1001")
            .set("listener.name.plaintext.max.connections", "1002")
            .set(
                "listener.name.plaintext.max.connection.creation.rate",
                "1003",
            )
            .set("listener.name.other.plain.sasl.jaas.config", "secret");
        setup.set("node.id", "1").of(target)
    };
    let kafka = Node::start_with(setup(Target::Kafka));
    let chiplog = Node::start_with(setup(Target::Chiplog));
    for node in [&kafka, &chiplog] {
        let settings = [("retention.ms", "77"), ("cleanup.policy", "compact,delete")];
        node.create_topic_with("plain", 1, &[]);
        node.create_topic_with("set", 1, &settings);
    }
    for (kind, name, at_least) in [(TOPIC, "plain", 30), (TOPIC, "set", 30), (BROKER, "1", 300)] {
        for detail in [Detail::All, Detail::Values] {
            let kafkas = describe(&kafka, kind, name, &detail);
            assert!(kafkas.len() > at_least, "{name}: {}", kafkas.len());
            assert_same(&describe(&chiplog, kind, name, &detail), &kafkas);
        }
    }
}

#[test]
fn unused_settings_are_described_as_without_effect() {
    if Target::selected() == Target::Kafka {
        return;
    }
    let node = Node::start_with(Setup::new().set("node.id", "1"));
    let described = describe(&node, BROKER, "1", &Detail::All);
    for (key, has_effect) in [
        ("queued.max.requests", false),
        ("log.flush.offset.checkpoint.interval.ms", false),
        ("offsets.load.buffer.size", false),
        ("queued.max.request.bytes", true),
    ] {
        let text = described[key].documentation.as_deref().expect("a text");
        assert_eq!(
            !text.starts_with("Accepted without effect"),
            has_effect,
            "{key}: {text}"
        );
    }
}
