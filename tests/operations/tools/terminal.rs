//! What a terminal gets: texts of clients with escapes, and progress bars. Pipes get neither.

use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{Body, INIT_PRODUCER_ID, batch, produce_to};
use chiplog_tests::state::{SOON, reach};
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};

use super::file;
use super::pty::ToolOnTerminal;

/// It sets the window's title, erases the screen with an 8-bit control, and begins a row of its own.
const NAME: &str = "a\u{1b}]0;x\u{7}\u{9b}2J\rb\nc";
const NAME_SHOWN: &str = r"a\u001b]0;x\u0007\u009b2J\u000db\u000ac";

fn node() -> Node {
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let setup = Setup::new()
        .of(Target::Chiplog)
        .set("authorizer.class.name", authorizer)
        .set("super.users", "User:ANONYMOUS")
        .set("broker.rack", "a\u{1b}[2Jb")
        .set("offsets.topic.num.partitions", "1")
        .set("transaction.state.log.num.partitions", "1")
        .set("group.initial.rebalance.delay.ms", "0");
    let node = Node::start_with(setup);
    node.create_topic("ships", 1);
    node
}

/// The words of a command with the node's address. `NAME` in a word is replaced.
fn words(node: &Node, command: &str) -> Vec<String> {
    let mut words: Vec<String> = command
        .split(' ')
        .map(|it| it.replace("NAME", NAME))
        .collect();
    if words[0] != "dump-log" {
        let at = if words[0] == "bench" { 2 } else { 1 };
        words.splice(at..at, ["--bootstrap-server".to_owned(), node.bootstrap()]);
    }
    words
}

fn piped(node: &Node, command: &str) -> String {
    chiplog(&Vec::from_iter(
        words(node, command).iter().map(String::as_str),
    ))
    .succeeded()
}

/// Runs a command on a terminal, which must get no control characters but line breaks and tabs.
fn on_terminal(node: &Node, command: &str) -> String {
    let shown = ToolOnTerminal::run(&Vec::from_iter(
        words(node, command).iter().map(String::as_str),
    ));
    // On a busy machine a progress bar may have been drawn and erased.
    let without_bars = shown.replace("\r\u{1b}[2K", "");
    let is_control = |c: char| c.is_control() && c != '\n' && c != '\t';
    assert!(!without_bars.contains(is_control), "{command}: {shown:?}");
    shown
}

#[test]
fn names_of_clients_are_escaped_only_on_a_terminal() {
    let node = node();
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", node.bootstrap())
        .set("group.id", NAME)
        .set("client.id", NAME)
        .create()
        .unwrap();
    consumer.subscribe(&["ships"]).unwrap();
    reach("the consumer has its partition", SOON, || {
        consumer.poll(chiplog_tests::cluster::POLL);
        (consumer.assignment().unwrap().count() == 1).then_some(())
    });
    reach("the transactional id exists", SOON, || {
        let find = Body::new().string(NAME).i8(1);
        node.connect()
            .ask(chiplog_tests::raw::FIND_COORDINATOR, 1, &find);
        let mut response =
            node.connect()
                .ask(INIT_PRODUCER_ID, 0, &Body::new().string(NAME).i32(60_000));
        response.i32(); // throttle time
        (response.i16() == 0).then_some(())
    });
    piped(
        &node,
        "acls --add --allow-principal User:NAME --operation Read --group NAME",
    );
    piped(
        &node,
        "configs --alter --client NAME --add-config producer_byte_rate=9000000",
    );
    piped(
        &node,
        "configs --alter --user NAME --add-config SCRAM-SHA-256=[password=secret]",
    );
    for command in [
        "consumer-groups --list",
        "consumer-groups --list --state",
        "consumer-groups --describe --all-groups",
        "consumer-groups --describe --all-groups --members",
        "consumer-groups --describe --all-groups --state",
        "consumer-groups --reset-offsets --all-groups --all-topics --to-earliest --dry-run",
        "consumer-groups --delete --all-groups",
        "transactions list",
        "acls --list",
        "configs --describe --entity-type clients",
        "configs --describe --entity-type users",
    ] {
        let (raw, shown) = (piped(&node, command), on_terminal(&node, command));
        assert!(raw.contains(NAME), "{command}: {raw:?}");
        let counts = (shown.matches(NAME_SHOWN).count(), raw.matches(NAME).count());
        assert_eq!(counts.0, counts.1, "{command}: {shown}");
    }
    assert!(on_terminal(&node, "cluster").contains(r"a\u001b[2Jb"));
    let json = on_terminal(&node, "consumer-groups --list --output json");
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json[0]["group"], NAME);
    // A broker's error message, on standard error.
    let command = words(
        &node,
        "configs --alter --topic ships --add-config cleanup.policy=\u{1b}c",
    );
    let refused = ToolOnTerminal::start(&Vec::from_iter(command.iter().map(String::as_str)), "");
    refused.wait_for(&["InvalidConfigurationException", r"\u001bc"]);
}

#[test]
fn records_are_escaped_only_on_a_terminal() {
    let node = node();
    let value = [NAME.as_bytes(), b"\t\xff"].concat();
    let produced = produce_to(&mut node.connect(), "ships", &batch(&[&value]));
    assert_eq!(produced.unwrap().0, 0);
    let consume = "console-consumer --topic ships --from-beginning --max-messages 1";
    assert_eq!(piped(&node, consume), format!("{NAME}\t\u{fffd}\n"));
    let with_lines = NAME_SHOWN.replace(r"\u000a", "\n");
    assert!(on_terminal(&node, consume).contains(&format!("{with_lines}\t\\xff\n")));
    let segment = node
        .log_directory()
        .join("ships-0/00000000000000000000.log");
    let dump = format!("dump-log --print-data-log --files {}", segment.display());
    assert!(piped(&node, &dump).contains(NAME));
    assert!(on_terminal(&node, &dump).contains(NAME_SHOWN));
    let search = format!("{dump} --value-decoder-class --from-offset 0");
    assert!(on_terminal(&node, &search).contains(NAME_SHOWN));
}

#[test]
fn progress_bars_show_the_time_left() {
    let node = node();
    let start = |command, redirections: &str| {
        let words = words(&node, command);
        ToolOnTerminal::start(
            &Vec::from_iter(words.iter().map(String::as_str)),
            redirections,
        )
    };
    let (_file, output) = file("");
    let bench = start("bench produce --topic ships --rate 20 --duration 3600", "");
    let consumer = "console-consumer --topic ships --from-beginning --max-messages 50000";
    let consumer = start(consumer, &format!("> {output}"));
    let workload = "bench run linkedin-producer-no-replication --rate 20 --duration 1h";
    let workload = start(workload, "");
    bench.wait_for(&["Producing [", "%", " left"]);
    workload.wait_for(&["measuring ", "/s, p99 ", " ms [", "%", " left"]);
    consumer.wait_for(&["Consuming [", " of 50,000", " left"]);
}
