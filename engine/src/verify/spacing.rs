//! White space in text files that chiplog ignores and Kafka does not: it fails the whole log directory.
//!
//! Each function takes a file that chiplog can read, and returns the cause for a finding.

use crate::disk::atomic_file;
use std::io;
use std::path::Path;

/// The version and the count must stand alone. An entry has several words, and no space before the first.
pub(super) fn of_checkpoint(file: &Path) -> io::Result<Option<String>> {
    first_refused(file, |number, line| match number {
        1 | 2 => line.parse::<i32>().is_ok(),
        _ => line.is_ascii() && line.trim_end().find(char::is_whitespace) > Some(0),
    })
}

/// In `partition.metadata` a value must have space before it and none after it.
pub(super) fn of_topic_id(file: &Path) -> io::Result<Option<String>> {
    first_refused(file, |number, line| {
        let spaced = line.split_once(':').unwrap_or_default().1;
        let value = spaced.trim_ascii_start();
        number > 2 || value != spaced && value.bytes().all(|it| it.is_ascii_graphic())
    })
}

fn first_refused(file: &Path, accepts: fn(usize, &str) -> bool) -> io::Result<Option<String>> {
    let bytes = atomic_file::read_bytes(file)?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes).replace("\r\n", "\n");
    let mut lines = (1..).zip(text.split_terminator(['\n', '\r']));
    let refused = lines.find(|(number, line)| !accepts(*number, line));
    Ok(refused.map(|(number, line)| {
        let line: String = line.chars().take(100).collect();
        format!("chiplog reads it, but Kafka refuses the spacing of line {number}: {line:?}")
    }))
}
