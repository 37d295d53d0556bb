//! What the tests of any crate may use.

mod documents;

use std::io::{self, Write};

pub use documents::assert_current;

/// What `cargo xtask check` looks for in the output of a test program.
pub const SKIPPED: &str = "test skipped: ";

/// Reports that this machine does not let the calling test run.
pub fn skip(reason: &str) {
    let thread = std::thread::current();
    let line = format!("{SKIPPED}{}: {reason}\n", thread.name().unwrap_or_default());
    // The harness would capture `eprintln!`, and discard it when the test passes.
    io::stderr()
        .write_all(line.as_bytes())
        .expect("standard error is open");
}
