//! Says how to correct common slips in a line that is not valid TOML.

use super::settings::BACKSLASH_HINT;
use super::units::{parse_duration, parse_size};

const CURLY_QUOTES: [char; 5] = ['\u{2018}', '\u{2019}', '\u{201c}', '\u{201d}', '\u{201e}'];

/// The advice for a line that the parser has rejected with the message `cause`.
pub(super) fn syntax_hint(line: &str, cause: &str) -> Option<String> {
    if let Some((index, found)) = line.chars().enumerate().find(|(_, it)| is_invisible(*it)) {
        let (column, code) = (index + 1, u32::from(found));
        return Some(format!(
            "column {column} has the invisible character U+{code:04X}: delete it, or type a plain space"
        ));
    }
    if line.contains(CURLY_QUOTES) {
        return Some("replace curly quotes with straight ones (\")".to_owned());
    }
    if line.contains('\\') && cause.contains("expected") {
        return Some(BACKSLASH_HINT.to_owned());
    }
    let (_, value) = line.split('#').next()?.split_once('=')?;
    let value = value.trim();
    let is_digits = |it: &str| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_digit());
    let is_group = |it: &str| it.len() == 3 && is_digits(it);
    match value.split_once(',') {
        Some((first, rest))
            if is_digits(first) && first != "0" && rest.split(',').all(is_group) =>
        {
            Some(format!("write {}", value.replace(',', "_")))
        }
        Some((first, rest)) if is_digits(first) && is_digits(rest) => {
            Some(format!("write {first}.{rest}"))
        }
        _ if is_digits(value) => None,
        _ => (parse_duration(value).is_ok() || parse_size(value).is_ok())
            .then(|| format!("write \"{value}\" with its quotes")),
    }
}

/// Other spaces than TOML's two, control characters, and characters without width.
fn is_invisible(c: char) -> bool {
    let has_no_width = matches!(
        c,
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}'
    );
    has_no_width || ((c.is_whitespace() || c.is_control()) && !matches!(c, ' ' | '\t'))
}
