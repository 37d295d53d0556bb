//! Searches records for a plain text, in any case. No pattern or script of a user is run.

use super::shown_record::WebConsoleFetchedRecord;
use crate::error::{WebConsoleApiResult, bad_request};

/// A long text is put into lower case in pieces, since a copy of a whole value could have 48 MiB.
const PIECE_BYTES: usize = 64 << 10;

pub struct WebConsoleRecordTextFilter {
    /// In lower case.
    text: String,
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
        Ok((!text.is_empty()).then_some(WebConsoleRecordTextFilter {
            text,
            in_key,
            in_value,
            in_headers,
        }))
    }

    pub fn matches(&self, record: &WebConsoleFetchedRecord<'_>) -> bool {
        // Formats such as Avro have their texts between other bytes.
        let is_in = |bytes: &[u8]| bytes.utf8_chunks().any(|chunk| self.is_in(chunk.valid()));
        let mut headers = record.headers;
        (self.in_key && record.key.is_some_and(is_in))
            || (self.in_value && record.value.is_some_and(is_in))
            || (self.in_headers
                && headers.any(|(name, value)| is_in(name.as_bytes()) || value.is_some_and(is_in)))
    }

    fn is_in(&self, text: &str) -> bool {
        // A character has up to four bytes, and its lower case at least one. The case of a sigma depends on the
        // characters beside it.
        let overlap = 4 * (self.text.len() + 2);
        let boundary = |at: usize| {
            (at..text.len())
                .find(|at| text.is_char_boundary(*at))
                .unwrap_or(text.len())
        };
        (0..text.len()).step_by(PIECE_BYTES).any(|start| {
            let piece = &text[boundary(start)..boundary(start + PIECE_BYTES + overlap)];
            piece.to_lowercase().contains(&self.text)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
