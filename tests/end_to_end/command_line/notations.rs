//! Shows: chiplog's tools read addresses, patterns, settings and input in the notations that Kafka's
//! tools accept, with the same meaning.

use std::fs;

use chiplog_tests::command_line::{
    assert_same, assert_same_normalized, chiplog, chiplog_with_input, sorted,
};
use chiplog_tests::java::{Tool, ToolOutput, run_with_input};
use chiplog_tests::node::Node;

use super::console::one_partition_of_offsets;
use super::produce;

#[test]
fn bootstrap_addresses_may_have_a_protocol() {
    let node = Node::start();
    node.create_topic("words", 1);
    let address = format!("PLAINTEXT://{}", node.bootstrap());
    let listed = assert_same(
        Tool::Topics,
        "topics",
        &["--bootstrap-server", &address, "--list"],
    );
    assert_eq!(listed.succeeded(), "words\n");
}

#[test]
fn topic_patterns_match_as_in_java() {
    let node = Node::start_with(one_partition_of_offsets());
    // To Java, [[:alpha:]] is a set of the characters in ":alph".
    for topic in ["a", "z", "words", "more.words"] {
        node.create_topic(topic, 1);
        produce(&node, topic, &format!("key:{topic}\n"));
    }
    let bootstrap = node.bootstrap();
    let to = ["--bootstrap-server", &bootstrap];
    for (pattern, topics) in [
        ("(?!__).*", &["a", "more.words", "words", "z"][..]),
        (r"\Qmore.words\E", &["more.words"]),
        ("[[:alpha:]]", &["a"]),
    ] {
        let all = [&to[..], &["--list", "--topic", pattern]].concat();
        let listed = assert_same(Tool::Topics, "topics", &all).succeeded();
        assert!(
            listed.lines().eq(topics.iter().copied()),
            "{pattern}: {listed}"
        );
        let all = [&to[..], &["--topic", pattern]].concat();
        let listed = assert_same(Tool::GetOffsets, "get-offsets", &all).succeeded();
        assert_eq!(listed.lines().count(), topics.len(), "{pattern}: {listed}");
        let count = topics.len().to_string();
        let until = ["--from-beginning", "--max-messages", &count];
        let all = [&to[..], &["--include", pattern], &until].concat();
        let (tool, subcommand) = (Tool::ConsoleConsumer, "console-consumer");
        let read = assert_same_normalized(tool, subcommand, &all, sorted).succeeded();
        assert_eq!(sorted(&read), topics.join("\n"), "{pattern}");
    }
}

/// Reads a record of "words" with this `consumer.properties`.
fn consume(node: &Node, properties: &str) -> ToolOutput {
    let file = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    fs::write(&file, properties).expect("it can be written");
    let (bootstrap, file) = (
        node.bootstrap(),
        file.path().to_str().expect("a UTF-8 path"),
    );
    let from = ["--bootstrap-server", &bootstrap, "--topic", "words"];
    let until = ["--from-beginning", "--max-messages", "1"];
    let words = [&["console-consumer"], &from[..], &until];
    chiplog(&[&words.concat()[..], &["--consumer.config", file]].concat())
}

#[test]
fn consumer_settings_have_types() {
    let node = Node::start_with(one_partition_of_offsets());
    node.create_topic("words", 1);
    produce(&node, "words", "a:1\nb:2\n");
    for _ in 0..2 {
        let read = consume(&node, "group.id=readers \nenable.auto.commit=False \n");
        assert_eq!(read.succeeded(), "1\n", "nothing is committed");
    }
    for value in ["1\n", "2\n"] {
        let read = consume(&node, "group.id=readers \nenable.auto.commit=TRUE\n");
        assert_eq!(read.succeeded(), value);
    }
    let bootstrap = node.bootstrap();
    let list = [
        "consumer-groups",
        "--bootstrap-server",
        &bootstrap,
        "--list",
    ];
    assert_eq!(chiplog(&list).succeeded(), "readers\n");
    for (key, value, expected) in [
        ("fetch.max.bytes", "abc", "Not a number of type INT"),
        (
            "enable.auto.commit",
            "no",
            "Expected value to be either true or false",
        ),
        ("isolation.level", "none", "String must be one of"),
    ] {
        let rejected = consume(&node, &format!("{key}={value}\n"));
        let text = format!("{}{}", rejected.output, rejected.errors);
        let reason = format!("Invalid value {value} for configuration {key}");
        assert_eq!(rejected.exit, 1, "{text}");
        assert!(text.contains(&reason) && text.contains(expected), "{text}");
    }
}

#[test]
fn lines_end_with_cr_lf_or_both() {
    let node = Node::start();
    let bootstrap = node.bootstrap();
    let to = |topic| ["--bootstrap-server", &bootstrap, "--topic", topic];
    for topic in ["kafkas", "ours"] {
        node.create_topic(topic, 1);
    }
    let input = b"a\rb\r\nc\nd";
    run_with_input(Tool::ConsoleProducer, &to("kafkas"), input).succeeded();
    chiplog_with_input(&[&["console-producer"], &to("ours")[..]].concat(), input).succeeded();
    for topic in ["kafkas", "ours"] {
        let all = ["--from-beginning", "--timeout-ms", "2000"];
        let read = chiplog(&[&["console-consumer"], &to(topic)[..], &all].concat());
        assert_eq!(read.succeeded(), "a\nb\nc\nd\n", "{topic}");
    }
}
