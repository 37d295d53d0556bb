//! Shows: a standalone node with a `server.properties` of three lines serves groups and transactions.

use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::Body;
use chiplog_tests::state::{SOON, reach};

const FIND_COORDINATOR: i16 = 10;

#[test]
fn three_lines_are_enough_for_groups_and_transactions() {
    let text = "node.id=1\nlisteners=PLAINTEXT://127.0.0.1:{port}\nlog.dirs={directory}/data\n";
    let node = Node::start_with(Setup::new().of(Target::Chiplog).properties(text));
    let mut client = node.connect();
    for (kind, of) in [(0, "groups"), (1, "transactions")] {
        reach(&format!("there is a coordinator of {of}"), SOON, || {
            let mut response = client.ask(FIND_COORDINATOR, 1, &Body::new().string("a").i8(kind));
            response.i32(); // throttle time
            (response.i16() == 0).then_some(())
        });
    }
}
