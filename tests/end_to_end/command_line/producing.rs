//! Shows: `chiplog console-producer` names each line that cannot be stored and exits with code 1.
//! All other lines are stored once and in order.

use std::io::Write;
use std::process::{Command, Stdio};

use chiplog_tests::command_line::{chiplog, chiplog_with_input, sorted};
use chiplog_tests::java::ToolOutput;
use chiplog_tests::node::Node;
use chiplog_tests::paths::chiplog_command;
use chiplog_tests::raw::end_offset;
use chiplog_tests::state::{SOON, reach};

fn produce(node: &Node, topic: &str, extra: &[&str], input: &str) -> ToolOutput {
    let bootstrap = node.bootstrap();
    let to = ["--bootstrap-server", &bootstrap, "--topic", topic];
    let words = [&["console-producer"], &to[..], extra].concat();
    chiplog_with_input(&words, input.as_bytes())
}

/// Returns the first `count` values of a topic.
fn values(node: &Node, topic: &str, count: usize) -> String {
    let (bootstrap, count) = (node.bootstrap(), count.to_string());
    let from = ["--bootstrap-server", &bootstrap, "--topic", topic];
    let all = ["--from-beginning", "--max-messages", &count];
    let words = [&["console-consumer"], &from[..], &all];
    chiplog(&[&words.concat()[..], &["--timeout-ms", "10000"]].concat()).succeeded()
}

/// Returns the numbers of the lines that were reported as not stored.
fn lost_lines(run: &ToolOutput) -> Vec<usize> {
    let lines = run.errors.lines();
    let named = lines.filter_map(|line| line.strip_prefix("ERROR Line "));
    let numbers = named.map(|line| line.split(' ').next().unwrap_or(""));
    numbers
        .map(|number| number.parse().expect("a number"))
        .collect()
}

#[test]
fn too_large_lines_fail_alone() {
    let node = Node::start();
    // The topic accepts the first large line, but not the second.
    let mut lines: Vec<String> = (0..100).map(|number| format!("short {number}")).collect();
    lines.extend([
        "a".repeat(1_045_000),
        "between".into(),
        "b".repeat(2_000_000),
        "last".into(),
    ]);
    let input = lines.join("\n");
    for (case, (extra, lost)) in [
        (&[][..], &[103][..]),
        (&["--batch-size", "5000000"], &[103]),
        (&["--sync"], &[103]),
        (
            &["--producer-property", "max.request.size=1000000"],
            &[101, 103],
        ),
    ]
    .into_iter()
    .enumerate()
    {
        let topic = format!("lines-{case}");
        node.create_topic(&topic, 1);
        let run = produce(&node, &topic, extra, &input);
        let errors: String = run.errors.chars().take(2_000).collect();
        assert_eq!(
            (lost_lines(&run), run.exit),
            (lost.to_vec(), 1),
            "{extra:?}: {errors}"
        );
        for part in ["(2000000 bytes)", "RecordTooLargeException", &topic] {
            assert!(errors.contains(part), "{part} in {errors}");
        }
        let numbered = (1..)
            .zip(&lines)
            .filter(|(number, _)| !lost.contains(number));
        let expected: Vec<&str> = numbered.map(|(_, line)| line.as_str()).collect();
        let stored = values(&node, &topic, expected.len());
        assert!(stored.lines().eq(expected.iter().copied()), "{extra:?}");
        let end = end_offset(&mut node.connect(), &topic);
        assert_eq!(end as usize, expected.len(), "{extra:?}");
    }
}

#[test]
fn lines_without_keys_fail_alone_on_compacted_topics() {
    let node = Node::start();
    node.create_topic_with("compacted", 2, &[("cleanup.policy", "compact")]);
    let keyed = (0..40).map(|number| format!("{number}:value {number}\n"));
    let with_and_without: String = keyed.map(|line| line + "no key\n").collect();
    let keys = ["parse.key=true", "key.separator=:", "ignore.error=true"];
    let keys: Vec<&str> = keys
        .into_iter()
        .flat_map(|key| ["--property", key])
        .collect();
    let run = produce(&node, "compacted", &keys, &with_and_without);
    let mut lost = lost_lines(&run);
    lost.sort_unstable();
    let even: Vec<usize> = (1..=40).map(|number| 2 * number).collect();
    assert_eq!((lost, run.exit), (even, 1), "{}", run.errors);
    let stored = values(&node, "compacted", 40);
    let expected: String = (0..40).map(|number| format!("value {number}\n")).collect();
    assert_eq!(sorted(&stored), sorted(&expected));
}

#[test]
fn lines_read_during_an_outage_are_stored_once() {
    let mut node = Node::start();
    node.create_topic("words", 1);
    let mut producer = Command::new(chiplog_command())
        .args(["console-producer", "--topic", "words", "--timeout", "0"])
        .args(["--bootstrap-server", &node.bootstrap()])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("chiplog can be started");
    let mut input = producer.stdin.take().expect("standard input is a pipe");
    input.write_all(b"before\n").expect("the producer reads");
    let mut client = node.connect();
    reach("the first line is stored", SOON, || {
        (end_offset(&mut client, "words") == 1).then_some(())
    });
    node.kill();
    input
        .write_all(b"meanwhile\nlast\n")
        .expect("the producer reads");
    drop(input);
    node.start_again();
    let ended = producer.wait_with_output().expect("the producer ends");
    let errors = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{errors}");
    assert_eq!(values(&node, "words", 3), "before\nmeanwhile\nlast\n");
    assert_eq!(end_offset(&mut node.connect(), "words"), 3);
}
