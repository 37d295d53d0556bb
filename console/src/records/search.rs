//! Searches records for a plain text, in any case. No pattern or script of a user is run.

use super::shown_record::WebConsoleFetchedRecord;
use crate::error::{WebConsoleApiResult, bad_request};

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
        let is_in = |bytes: &[u8]| {
            bytes.utf8_chunks().any(|chunk| {
                !chunk.valid().is_empty() && chunk.valid().to_lowercase().contains(&self.text)
            })
        };
        let mut headers = record.headers;
        (self.in_key && record.key.is_some_and(is_in))
            || (self.in_value && record.value.is_some_and(is_in))
            || (self.in_headers
                && headers.any(|(name, value)| is_in(name.as_bytes()) || value.is_some_and(is_in)))
    }
}
