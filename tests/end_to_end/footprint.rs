//! Shows: the node starts fast and uses little memory. The limits are generous, because they apply
//! to debug builds too. An idle node of a release build may take 40 MiB; docs/benchmarks.md has the measured values.

use std::time::Duration;

use chiplog_tests::node::{Node, Target};

#[test]
fn start_time_and_memory_are_bounded() {
    const RESIDENT_BYTES_MAX: u64 = 64 * 1024 * 1024;
    let node = Node::start();
    if node.target() == Target::Chiplog {
        let after = node.first_response_after().min(node.processor_time());
        assert!(
            after < Duration::from_secs(3),
            "first response after {after:?}"
        );
        let resident = node.resident_bytes();
        assert!(
            resident < RESIDENT_BYTES_MAX,
            "{resident} bytes are resident"
        );
    }
}
