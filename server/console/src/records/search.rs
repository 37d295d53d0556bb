//! Searches records for a plain text, in any case and in any spelling of JSON. No pattern or script of a user is run.

use formats::decoder::RecordPart;

use super::decoder::RecordDecoder;
use super::json_spelling::{Backslash, JsonSpelling, is_punctuation};
use super::shown_record::WebConsoleFetchedRecord;
use crate::error::{WebConsoleApiResult, bad_request};

/// A long text is put into lower case in pieces, since a copy of a whole value could have 48 MiB.
const PIECE_BYTES: usize = 64 << 10;

pub struct WebConsoleRecordTextFilter {
    /// In lower case.
    text: String,
    /// The text as JSON is compared. A backslash gives it two readings.
    spellings: Vec<String>,
    /// Unless a record has escapes, it must have this part of the text.
    longest_word: String,
    in_key: bool,
    in_value: bool,
    in_headers: bool,
}

impl WebConsoleRecordTextFilter {
    /// `text` is in lower case, and `parts` a list such as `key,value`. Returns `None` if the text is empty.
    pub fn new(text: String, parts: Option<&str>) -> WebConsoleApiResult<Option<Self>> {
        const ALL: [&str; 3] = ["key", "value", "headers"];
        let parts: Vec<&str> = parts.map_or(ALL.to_vec(), |parts| {
            parts.split(',').map(str::trim).collect()
        });
        if !parts.iter().all(|part| ALL.contains(part)) {
            return Err(bad_request("in must be a list of: key, value, headers."));
        }
        let [in_key, in_value, in_headers] = ALL.map(|part| parts.contains(&part));
        let mut spellings = Vec::from([Backslash::Escape, Backslash::Literal].map(|backslash| {
            let mut spelling = String::new();
            JsonSpelling::new(&text, backslash).fill(&mut spelling, usize::MAX);
            spelling.to_lowercase()
        }));
        let words = spellings[0].split(|char| char == ' ' || is_punctuation(char));
        let longest_word = words
            .max_by_key(|it| it.len())
            .unwrap_or_default()
            .to_owned();
        spellings.dedup();
        spellings.retain(|it| it != " ");
        Ok((!text.is_empty()).then_some(WebConsoleRecordTextFilter {
            text,
            spellings,
            longest_word,
            in_key,
            in_value,
            in_headers,
        }))
    }

    pub fn matches(&self, record: &WebConsoleFetchedRecord<'_>, decoder: &RecordDecoder) -> bool {
        // Formats such as Avro have their texts between other bytes.
        let is_in = |bytes: &[u8]| bytes.utf8_chunks().any(|chunk| self.is_in(chunk.valid()));
        let is_in_decoded = |part| {
            decoder
                .searched_text(record, part)
                .is_some_and(|it| self.is_in(&it))
        };
        let mut headers = record.headers;
        (self.in_key && record.key.is_some_and(is_in))
            || (self.in_value && record.value.is_some_and(is_in))
            || (self.in_headers
                && headers.any(|(name, value)| is_in(name.as_bytes()) || value.is_some_and(is_in)))
            || (self.in_key && is_in_decoded(RecordPart::Key))
            || (self.in_value && is_in_decoded(RecordPart::Value))
    }

    fn is_in(&self, text: &str) -> bool {
        let has_escapes = text.contains('\\');
        if !has_escapes && !contains(text, &self.longest_word) {
            return false;
        }
        let may_be_json = || text.contains('"') || text.starts_with('[');
        contains(text, &self.text) || (may_be_json() && self.is_in_json(text))
    }

    fn is_in_json(&self, text: &str) -> bool {
        let (mut spelling, mut piece) = (JsonSpelling::new(text, Backslash::Escape), String::new());
        loop {
            let has_more = spelling.fill(&mut piece, PIECE_BYTES);
            if self.spellings.iter().any(|it| contains(&piece, it)) {
                return true;
            }
            if !has_more {
                return false;
            }
            piece.drain(..piece.floor_char_boundary(piece.len() - overlap_for(&self.text)));
        }
    }
}

/// `searched` is in lower case.
fn contains(text: &str, searched: &str) -> bool {
    (0..text.len()).step_by(PIECE_BYTES).any(|start| {
        let end = text.ceil_char_boundary(start + PIECE_BYTES + overlap_for(searched));
        text[text.ceil_char_boundary(start)..end]
            .to_lowercase()
            .contains(searched)
    })
}

/// A character has up to four bytes, and its lower case at least one. The case of a sigma depends on the
/// characters beside it.
fn overlap_for(searched: &str) -> usize {
    4 * (searched.len() + 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finds(searched: &str, text: &str) -> bool {
        let filter = WebConsoleRecordTextFilter::new(searched.to_lowercase(), None);
        filter.unwrap().unwrap().is_in(text)
    }

    #[test]
    fn json_is_found_in_any_spelling() {
        for (searched, text) in [
            ("München", r#"{"city":"M\u00fcnchen"}"#),
            ("münchen", r#""M\u00DCNCHEN""#),
            (r"M\u00dcnchen", r#"{"city":"München"}"#),
            (r"\u00f", r#""M\u00fcnchen""#),
            ("a😀", r#"["\ud83d","a\ud83d\ude00"]"#),
            (r#"  "status": "refund""#, r#"{"status":"refund"}"#),
            (r#""a":[1,2]}"#, "{\r\n\t\"a\" : [\n 1,\n 2\n ]\n}"),
            ("1, 2", "[1,2]"),
            (r#""a": 1"#, r#"{"inner":"{\"a\":1}"}"#),
            ("http://a/b", r#""http:\/\/a\/b""#),
            (r"C:\new", r#""C:\\new""#),
            ("one two", r#""one\ntwo""#),
        ] {
            assert!(finds(searched, text), "{searched} in {text}");
        }
        for (searched, text) in [
            ("ü", r#""\\u00fc""#),
            ("ü", r#""\u00fé\u\"#),
            ("new york", r#""newyork""#),
            (r#""a": "b""#, r#"{"a":"bc"}"#),
            ("a, b", "a,b"),
            (r"\n", r#""a b""#),
        ] {
            assert!(!finds(searched, text), "{searched} in {text}");
        }
    }

    #[test]
    fn a_match_in_json_may_cross_pieces() {
        let blanks = " ".repeat(PIECE_BYTES + 1);
        for before in PIECE_BYTES - 9..=PIECE_BYTES {
            let text = format!(r#"{}"é\u00fc"{blanks}:1"#, "x".repeat(before));
            assert!(finds(r#""éü": 1"#, &text), "{before}");
        }
    }

    #[test]
    fn a_match_may_cross_the_end_of_a_piece() {
        let filter = WebConsoleRecordTextFilter::new("kké".to_owned(), None);
        let filter = filter.unwrap().unwrap();
        for before in PIECE_BYTES - 9..=PIECE_BYTES {
            let filler = "x".repeat(before);
            // The Kelvin sign has three bytes, and its lower case is k.
            assert!(
                filter.is_in(&format!("{filler}\u{212a}\u{212a}É.")),
                "{before}"
            );
            assert!(!filter.is_in(&format!("{filler}\u{212a}É.")), "{before}");
        }
    }
}
