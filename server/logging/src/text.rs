//! Text from clients in log lines: it is short, and cannot end a line or control a terminal.

use std::borrow::Cow;
use std::fmt::{self, Write as _};

/// Ids may have 32 KiB.
const QUOTED_BYTES_MAX: usize = 300;

/// Shows the beginning of a text in quotes, with quotes and control characters escaped.
pub struct Quoted<'a>(pub &'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = self.0.floor_char_boundary(QUOTED_BYTES_MAX);
        let (shown, rest) = self.0.split_at(end);
        write!(f, "{shown:?}{}", if rest.is_empty() { "" } else { "..." })
    }
}

/// Escapes what would make a log line look like several, or like another one.
pub fn one_line(text: &str) -> Cow<'_, str> {
    // Unicode's separators of lines, and its controls of the direction of text.
    let is_escaped =
        |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    if !text.contains(is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut line = String::with_capacity(text.len());
    for c in text.chars() {
        match is_escaped(c) {
            true => line.extend(c.escape_default()),
            false => line.push(c),
        }
    }
    Cow::Owned(line)
}

/// JSON needs escapes only for the controls of ASCII. Others act on a terminal too.
pub fn json_for_terminals(line: String) -> String {
    if one_line(&line).len() == line.len() {
        return line;
    }
    let mut escaped = String::new();
    for letter in line.chars() {
        if one_line(letter.encode_utf8(&mut [0; 4])).len() == letter.len_utf8() {
            escaped.push(letter);
        } else {
            for unit in letter.encode_utf16(&mut [0; 2]) {
                let _ = write!(escaped, "\\u{unit:04x}"); // A string takes every write.
            }
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_in_its_line() {
        assert_eq!(
            one_line("ä\r\n\u{1b}[0m\u{2028}"),
            r"ä\r\n\u{1b}[0m\u{2028}"
        );
        assert_eq!(Quoted("a\" b=\n").to_string(), r#""a\" b=\n""#);
        let long = format!("a{}", "ä".repeat(1000));
        assert_eq!(
            Quoted(&long).to_string(),
            format!("\"{}\"...", &long[..299])
        );
    }
}
