//! Shows: `listeners` can be altered at run time with Kafka's tool, and `advertised.listeners`
//! cannot, as with Kafka in KRaft mode.

use std::net::TcpStream;

use chiplog_tests::java::{Tool, ToolOutput, run};
use chiplog_tests::node::{Node, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::{Body, Connection};
use chiplog_tests::state::{SOON, reach};

const API_VERSIONS: i16 = 18;

/// Runs `kafka-configs --alter` for the broker.
fn alter(node: &Node, change: &[&str]) -> ToolOutput {
    let bootstrap = node.bootstrap();
    let id = run(
        Tool::LogDirs,
        &["--bootstrap-server", &bootstrap, "--describe"],
    );
    let id = id.succeeded();
    let id = id.lines().nth(1).and_then(|line| line.rsplit(' ').next());
    let mut words = vec!["--bootstrap-server", &*bootstrap, "--alter"];
    words.extend([
        "--entity-type",
        "brokers",
        "--entity-name",
        id.expect("an id"),
    ]);
    words.extend(change);
    run(Tool::Configs, &words)
}

fn is_served(port: u16) -> bool {
    Connection::open(port)
        .and_then(|mut client| client.try_ask(API_VERSIONS, 0, &Body::new()))
        .is_ok()
}

#[test]
fn listeners_are_added_and_removed_at_run_time() {
    if Target::selected() == Target::Kafka {
        return; // The listener of its controller would have to be in the list.
    }
    let mut node = Node::start();
    let (own, more) = (node.port(), free_port());
    let listeners = format!("listeners=[PLAINTEXT://127.0.0.1:{own},EXTRA://127.0.0.1:{more}]");
    let map = "listener.security.protocol.map=[PLAINTEXT:PLAINTEXT,EXTRA:PLAINTEXT]";
    let change = format!("{map},{listeners}");
    alter(&node, &["--add-config", &change]).succeeded();
    reach("the new listener responds", SOON, || {
        is_served(more).then_some(())
    });
    node.kill();
    node.start_again();
    reach("it is available again", SOON, || {
        is_served(more).then_some(())
    });

    let mut client = Connection::open(more).expect("it is open");
    client.ask(API_VERSIONS, 0, &Body::new());
    alter(&node, &["--delete-config", "listeners"]).succeeded();
    reach("its connection is closed", SOON, || {
        client.try_ask(API_VERSIONS, 0, &Body::new()).err()
    });
    assert!(TcpStream::connect(("127.0.0.1", more)).is_err());
    assert!(is_served(own));
    // The address can be used by another listener.
    let again = listeners.replace("EXTRA", "OTHER");
    let change = format!("{},{again}", map.replace("EXTRA", "OTHER"));
    alter(&node, &["--add-config", &change]).succeeded();
    reach("another listener responds there", SOON, || {
        is_served(more).then_some(())
    });
}

#[test]
fn advertised_listeners_cannot_be_altered() {
    let node = Node::start();
    for host in ["elsewhere", "127.0.0.1"] {
        let change = format!("advertised.listeners=PLAINTEXT://{host}:1234");
        let rejected = alter(&node, &["--add-config", &change]);
        let text = format!("{}{}", rejected.output, rejected.errors);
        let reason =
            "Advertised listeners cannot be altered when using a Raft-based metadata quorum.";
        assert!(rejected.exit != 0 && text.contains(reason), "{text}");
    }
    assert!(is_served(node.port()));
}
