//! The tests that only a full check runs.

mod kafka;
mod random;

use chiplog_tests::node::Node;
use chiplog_tests::tiered;

/// Each replica then rolls at its broker's `log.segment.bytes`, so that the segments of different leaders overlap.
fn roll_as_brokers_do(node: &Node, topic: &str) {
    let command = format!("configs --alter --topic {topic} --delete-config segment.bytes");
    tiered::run(node, &command).succeeded();
}
