//! Shows: the node starts fast and uses little memory. The limits are generous, because they apply
//! to debug builds too. An idle node of a release build may take 40 MiB; docs/benchmarks.md has the measured values.

use std::time::Duration;

use chiplog_tests::node::{Node, Target};

#[test]
fn start_time_and_memory_are_bounded() {
    /// Most of it is the program, which is several times as large in a debug build.
    const RESIDENT_BYTES_MAX: u64 = 96 << 20;
    const WITHOUT_FILES_BYTES_MAX: u64 = 40 << 20;
    let node = Node::start();
    if node.target() == Target::Chiplog {
        let after = node.first_response_after().min(node.processor_time());
        assert!(
            after < Duration::from_secs(3),
            "first response after {after:?}"
        );
        let resident = node.resident_bytes();
        let without_files = resident.saturating_sub(node.resident_file_bytes());
        assert!(
            resident < RESIDENT_BYTES_MAX && without_files < WITHOUT_FILES_BYTES_MAX,
            "{resident} bytes are resident, {without_files} without files"
        );
    }
}
