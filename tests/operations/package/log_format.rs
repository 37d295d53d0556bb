//! Log lines as JSON.

use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::{Node, Setup, Target};
use serde_json::Value;

#[test]
fn every_line_is_an_object_and_texts_stay_text() {
    let key = "a\"}\u{9b}2J\u{202e}b";
    let setup = Setup::new().of(Target::Chiplog);
    let mut node = Node::start_with(setup.set("chiplog.logging.format", "json").set(key, "1"));
    let server = format!("--bootstrap-server={}", node.bootstrap());
    chiplog(&["topics", &server, "--create", "--topic=orders"]).succeeded();
    assert!(node.stop().success());

    let output = node.output();
    assert!(!output.contains(['\u{9b}', '\u{202e}']), "{output}");
    let parse = |line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{line}: {error}"));
    let lines: Vec<Value> = output.lines().map(parse).collect();
    let with = |part: &str| {
        let has_part = |line: &&Value| line["message"].as_str().expect("a text").contains(part);
        lines
            .iter()
            .find(has_part)
            .unwrap_or_else(|| panic!("{part}: {output}"))
    };
    assert_eq!(with(key)["level"], "WARN");
    let started = with("] started");
    assert_eq!(started["logger"], "server.start");
    let time = started["time"].as_str().expect("a text");
    assert_eq!((&time[10..11], &time[19..20]), ("T", "."), "{time}");
    let cluster = &with("creating the metadata log")["fields"]["cluster"];
    assert_eq!(cluster.as_str().map(str::len), Some(22));
}
