//! Reads the text of a Java properties file: comments, continued lines, escapes.
//!
//! Must not know any keys. The grammar is that of `java.util.Properties`: a key ends at the first
//! unescaped `=`, `:` or blank; a line that ends with an odd number of backslashes continues on the
//! next one; of duplicate keys, the last value is used.

use std::collections::BTreeMap;

use crate::encoding::{decode, decode_latin1, decode_mixed};

const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

/// A key and its value, with their place in the file.
pub struct PropertiesFileEntry {
    /// The number of the line on which the key is.
    pub number: usize,
    /// The key, without escapes.
    pub key: String,
    /// The value, without escapes.
    pub value: String,
    /// Whether `=` or `:` follows the key.
    pub has_separator: bool,
}

/// Parses all pairs of a file. Blanks at the end of a value belong to it. Lines that are neither in
/// UTF-8 nor UTF-16 are decoded as ISO-8859-1. The error names the line and the problem.
pub fn parse(bytes: &[u8]) -> Result<BTreeMap<String, String>, String> {
    parse_lines(bytes).map(pairs)
}

/// Like [`parse`], but keeps the order of the file and duplicate keys.
pub fn parse_lines(bytes: &[u8]) -> Result<Vec<PropertiesFileEntry>, String> {
    // The separators of a file in UTF-16 contain zero bytes.
    match bytes.contains(&0) || std::str::from_utf8(bytes).is_ok() {
        true => property_lines(&decode(bytes)?),
        false => property_lines(&decode_mixed(bytes)),
    }
}

/// Parses a file like Java, which decodes every properties file as ISO-8859-1.
pub fn parse_latin1(bytes: &[u8]) -> Result<BTreeMap<String, String>, String> {
    property_lines(&decode_latin1(bytes)).map(pairs)
}

fn pairs(lines: Vec<PropertiesFileEntry>) -> BTreeMap<String, String> {
    let mut pairs = BTreeMap::new();
    pairs.extend(lines.into_iter().map(|line| (line.key, line.value)));
    pairs
}

fn property_lines(text: &str) -> Result<Vec<PropertiesFileEntry>, String> {
    let mut lines = Vec::new();
    for (number, line) in logical_lines(text)? {
        let (key, value) = split(&line);
        let after_key = line[key.len()..].trim_start_matches(BLANKS);
        let (Ok(key), Ok(value)) = (unescape(key), unescape(value)) else {
            return Err(format!("line {number}: malformed \\uxxxx encoding"));
        };
        lines.push(PropertiesFileEntry {
            number,
            key,
            value,
            has_separator: after_key.starts_with(['=', ':']),
        });
    }
    Ok(lines)
}

/// Returns lines joined with their continuations, without comments and blank lines.
fn logical_lines(text: &str) -> Result<Vec<(usize, String)>, String> {
    let mut lines = Vec::new();
    let mut open: Option<(usize, String)> = None;
    let mut natural = (1..).zip(text.split('\n')).peekable();
    while let Some((number, whole)) = natural.next() {
        let line = whole.trim_start_matches(BLANKS);
        if open.is_none() && is_comment(line) {
            continue;
        }
        if natural
            .peek()
            .is_some_and(|(_, next)| is_parted(whole, next))
        {
            return Err(format!(
                "line {number}: a blank after the backslash prevents the continuation on the next line; remove it"
            ));
        }
        let (first, mut joined) = open.take().unwrap_or((number, String::new()));
        if ends_in_backslash(line) {
            joined.push_str(&line[..line.len() - 1]);
            open = Some((first, joined));
        } else {
            joined.push_str(line);
            lines.push((first, joined));
        }
    }
    lines.extend(open);
    Ok(lines)
}

fn is_comment(line: &str) -> bool {
    line.is_empty() || line.starts_with(['#', '!'])
}

/// Whether a line's last backslash continues it on the next one.
fn ends_in_backslash(line: &str) -> bool {
    let backslashes = line.bytes().rev().take_while(|byte| *byte == b'\\');
    backslashes.count() % 2 == 1
}

/// Whether blanks after a line's last backslash prevent a continuation that seems intended: `next`
/// is indented further, or is not a pair. An escaped blank may also be the end of a value.
fn is_parted(line: &str, next: &str) -> bool {
    let kept = line.trim_end_matches(BLANKS);
    let indent = |line: &str| line.len() - line.trim_start_matches(BLANKS).len();
    kept.len() < line.len()
        && ends_in_backslash(kept)
        && !is_comment(next.trim_start_matches(BLANKS))
        && (indent(next) > indent(line) || !next.contains('='))
}

/// Key and value, both still escaped.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.char_indices().find(|(_, letter)| {
        let is_end = !escaped && (matches!(letter, '=' | ':') || BLANKS.contains(letter));
        escaped = !escaped && *letter == '\\';
        is_end
    });
    let Some((end, _)) = end else {
        return (line, "");
    };
    let rest = line[end..].trim_start_matches(BLANKS);
    let rest = match rest.strip_prefix(['=', ':']) {
        Some(rest) => rest.trim_start_matches(BLANKS),
        None => rest,
    };
    (&line[..end], rest)
}

fn unescape(text: &str) -> Result<String, ()> {
    let mut units = Vec::with_capacity(text.len());
    let mut letters = text.chars();
    let mut buffer = [0; 2];
    while let Some(letter) = letters.next() {
        let plain = if letter != '\\' {
            letter
        } else {
            match letters.next() {
                None => break,
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\x0c',
                Some('u') => {
                    let digits: String = letters.by_ref().take(4).collect();
                    let is_hex = digits.len() == 4 && digits.bytes().all(|b| b.is_ascii_hexdigit());
                    if !is_hex {
                        return Err(());
                    }
                    units.push(u16::from_str_radix(&digits, 16).map_err(|_| ())?);
                    continue;
                }
                Some(other) => other,
            }
        };
        units.extend_from_slice(plain.encode_utf16(&mut buffer));
    }
    Ok(String::from_utf16_lossy(&units))
}

/// Escapes a key or value so that Java can read it too.
pub fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        match letter {
            ' ' | '=' | ':' | '#' | '!' | '\\' => escaped.extend(['\\', letter]),
            '!'..='~' => escaped.push(letter),
            _ => {
                let mut units = [0; 2];
                let units = letter.encode_utf16(&mut units).iter();
                escaped.extend(units.map(|unit| format!("\\u{unit:04X}")));
            }
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        parse(text.as_bytes()).unwrap().into_iter().collect()
    }

    #[test]
    fn files_are_parsed_like_javas() {
        let cases = [
            ("a=b", "a", "b"),
            ("a = b ", "a", "b "),
            ("  a:b", "a", "b"),
            ("a b", "a", "b"),
            ("a\t=\tb=c", "a", "b=c"),
            ("a", "a", ""),
            ("a\\=b=c", "a=b", "c"),
            ("a=b\\\n   c", "a", "bc"),
            ("a=b\\\\", "a", "b\\"),
            ("a=\\u00e4\\ud83d\\ude00\\tx\\q", "a", "ä😀\txq"),
            ("# comment \\\na=b", "a", "b"),
            ("! comment\r\na=b\r\n", "a", "b"),
            ("a=1\na=2", "a", "2"),
            ("a=ä", "a", "ä"),
            ("a==b", "a", "=b"),
            ("a=b\\\n# c", "a", "b# c"),
            ("a=b\\\r\n   c\r\n", "a", "bc"),
            ("\u{feff}a=b", "a", "b"),
            ("a=b\\ \n", "a", "b "),
        ];
        for (text, key, value) in cases {
            assert_eq!(
                pairs(text),
                [(key.to_owned(), value.to_owned())],
                "{text:?}"
            );
        }
        assert!(pairs("\n \n#x").is_empty());
        assert_eq!(parse(b"a=\xe4").unwrap()["a"], "ä");
        let mixed = b"a=\xc3\xa4\n# Z\xfcrich\nb=\xe4\n";
        let pairs = parse(mixed).unwrap();
        assert_eq!((&*pairs["a"], &*pairs["b"]), ("ä", "ä"));
        assert_eq!(parse_latin1("a=ä".as_bytes()).unwrap()["a"], "Ã¤");
        assert_eq!(
            parse(b"\r\na=\\u12").unwrap_err(),
            "line 2: malformed \\uxxxx encoding"
        );
    }

    #[test]
    fn escaped_text_is_read_back() {
        for value in [" a b ", "=:#!\\", "données 😀", "\t\r\n\x0c"] {
            let line = format!("{}={}", escape("a b"), escape(value));
            assert!(line.is_ascii(), "{line}");
            assert_eq!(pairs(&line), [("a b".to_owned(), value.to_owned())]);
        }
    }

    #[test]
    fn a_blank_after_a_backslash_is_reported() {
        for text in ["dirs=/a,\\ \n  /b", "dirs=/a,\\\t\r\n/b", "x=\\ \n  user=1"] {
            let rejection = parse(text.as_bytes()).unwrap_err();
            assert!(
                rejection.starts_with("line 1: a blank after"),
                "{rejection}"
            );
        }
        let two = pairs("key.separator=\\ \nparse.key=true\n");
        assert_eq!(two[0], ("key.separator".to_owned(), " ".to_owned()));
        assert_eq!(two.len(), 2);
    }
}
