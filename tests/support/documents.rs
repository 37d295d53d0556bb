//! The parts of the documents that are written from tables in the code.
//!
//! A part stands between `<!-- NAME: begin -->` and `<!-- NAME: end -->`. With `CHIPLOG_WRITE_DOCS=1`
//! a test writes it; otherwise the test fails if the document is not current.

use std::path::Path;
use std::{env, fs};

/// Writes or compares one part of a document in `docs/`.
pub fn assert_current(document: &str, name: &str, part: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../docs")
        .join(document);
    let text = fs::read_to_string(&path).expect("the document is readable");
    let (begin, end) = (
        format!("<!-- {name}: begin -->\n"),
        format!("<!-- {name}: end -->"),
    );
    let (before, rest) = text.split_once(&begin).expect("the part has its begin");
    let (_, after) = rest.split_once(&end).expect("the part has its end");
    let current = format!("{before}{begin}{part}{end}{after}");
    if env::var_os("CHIPLOG_WRITE_DOCS").is_some() {
        fs::write(&path, &current).expect("the document can be written");
        return;
    }
    assert!(
        text == current,
        "docs/{document} is not current: CHIPLOG_WRITE_DOCS=1 cargo test --workspace --lib current"
    );
}
