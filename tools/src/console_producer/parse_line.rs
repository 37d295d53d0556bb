//! Parses a line of input into a record: optional headers, an optional key, and the value.

use protocol::config_values::ValidatedConfigValues;
use regex::Regex;

use crate::tool_error::{ToolError, ToolResult};

/// A header: its name and value.
pub type ProducerRecordHeader = (String, Option<Vec<u8>>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerRecord {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<ProducerRecordHeader>,
}

/// Parses lines into records.
pub struct LineMessageReader {
    parses_key: bool,
    key_separator: String,
    parses_headers: bool,
    headers_delimiter: String,
    headers_separator: Regex,
    headers_key_separator: String,
    ignores_errors: bool,
    null_marker: Option<String>,
    line_number: u64,
}

impl LineMessageReader {
    /// Creates a reader with these properties and Kafka's defaults.
    pub fn new(values: &ValidatedConfigValues) -> ToolResult<LineMessageReader> {
        let text = |key: &str, default: &str| {
            let given = values.given().get(key);
            given.map_or(default, String::as_str).to_owned()
        };
        let separator = text("headers.separator", ",");
        let reader = LineMessageReader {
            parses_key: values.flag("parse.key"),
            key_separator: text("key.separator", "\t"),
            parses_headers: values.flag("parse.headers"),
            headers_delimiter: text("headers.delimiter", "\t"),
            headers_separator: Regex::new(&separator)
                .map_err(|error| ToolError::message(format!("headers.separator: {error}")))?,
            headers_key_separator: text("headers.key.separator", ":"),
            ignores_errors: values.flag("ignore.error"),
            null_marker: values.given().get("null.marker").cloned(),
            line_number: 0,
        };
        let marker = reader.null_marker.as_deref().map(|it| ("null.marker", it));
        let key = ("key.separator", reader.key_separator.as_str());
        let delimiter = ("headers.delimiter", reader.headers_delimiter.as_str());
        let separator = ("headers.separator", separator.as_str());
        let header_key = ("headers.key.separator", &*reader.headers_key_separator);
        let mut pairs = vec![
            (delimiter, separator),
            (delimiter, header_key),
            (separator, header_key),
        ];
        for other in [key, separator, delimiter, header_key] {
            pairs.extend(marker.map(|marker| (marker, other)));
        }
        match pairs.iter().find(|((_, one), (_, other))| one == other) {
            Some(((one, _), (other, _))) => Err(ToolError::message(format!(
                "{one} and {other} may not be equal"
            ))),
            None => Ok(reader),
        }
    }

    /// Returns the number of the last line, starting at 1.
    pub fn line_number(&self) -> u64 {
        self.line_number
    }

    /// Parses the next line.
    pub fn record(&mut self, line: &[u8]) -> ToolResult<ProducerRecord> {
        self.line_number += 1;
        let mut rest = line;
        let mut record = ProducerRecord::default();
        if self.parses_headers {
            let delimiter = &self.headers_delimiter;
            if let Some(headers) = self.cut(&mut rest, delimiter, "headers delimiter", line)? {
                record.headers = self.headers(headers)?;
            }
        }
        if self.parses_key {
            let key = self.cut(&mut rest, &self.key_separator, "key separator", line)?;
            record.key = key.and_then(|key| self.unless_null(key));
        }
        record.value = self.unless_null(rest);
        Ok(record)
    }

    /// Removes the text up to the separator from `rest`, and returns it without the separator.
    fn cut<'l>(
        &self,
        rest: &mut &'l [u8],
        separator: &str,
        what: &str,
        line: &[u8],
    ) -> ToolResult<Option<&'l [u8]>> {
        match find(rest, separator.as_bytes()) {
            Some(at) => {
                let before = &rest[..at];
                *rest = &rest[at + separator.len()..];
                Ok(Some(before))
            }
            None if self.ignores_errors => Ok(None),
            None => Err(ToolError::message(format!(
                "No {what} found on line number {}: '{}'",
                self.line_number,
                String::from_utf8_lossy(line)
            ))),
        }
    }

    fn headers(&self, text: &[u8]) -> ToolResult<Vec<ProducerRecordHeader>> {
        if self.unless_null(text).is_none() {
            return Ok(Vec::new());
        }
        let text = String::from_utf8_lossy(text);
        let mut pairs: Vec<&str> = self.headers_separator.split(&text).collect();
        while pairs.len() > 1 && pairs.last().is_some_and(|pair| pair.is_empty()) {
            pairs.pop();
        }
        pairs.into_iter().map(|pair| self.header(pair)).collect()
    }

    fn header(&self, pair: &str) -> ToolResult<ProducerRecordHeader> {
        let number = self.line_number;
        match pair.split_once(&self.headers_key_separator) {
            None if self.ignores_errors => Ok((pair.to_owned(), None)),
            None => Err(ToolError::message(format!(
                "No header key separator found in pair '{pair}' on line number {number}"
            ))),
            Some((name, _)) if self.null_marker.as_deref() == Some(name) => {
                Err(ToolError::message(format!(
                    "Header keys should not be equal to the null marker '{name}' as they can't be \
                     null"
                )))
            }
            Some((name, value)) => Ok((name.to_owned(), self.unless_null(value.as_bytes()))),
        }
    }

    fn unless_null(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        let marker = self.null_marker.as_ref().map(|marker| marker.as_bytes());
        (marker != Some(bytes)).then(|| bytes.to_vec())
    }
}

fn find(bytes: &[u8], piece: &[u8]) -> Option<usize> {
    match piece.is_empty() {
        true => Some(0),
        false => bytes.windows(piece.len()).position(|it| it == piece),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::known_properties;

    fn reader(pairs: &[(&str, &str)]) -> ToolResult<LineMessageReader> {
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        LineMessageReader::new(&ValidatedConfigValues::new(
            pairs.iter().map(owned).collect(),
            known_properties::console,
        )?)
    }

    #[test]
    fn headers_come_before_the_key_and_the_key_before_the_value() {
        let all = [
            ("parse.key", "true"),
            ("parse.headers", "true"),
            ("null.marker", "NULL"),
        ];
        let mut reader = reader(&all).unwrap();
        let record = reader
            .record(b"h1:v1,h2:NULL\tkey\tvalue\twith tab")
            .unwrap();
        assert_eq!(record.key.as_deref(), Some(&b"key"[..]));
        assert_eq!(record.value.as_deref(), Some(&b"value\twith tab"[..]));
        let headers = vec![
            ("h1".to_owned(), Some(b"v1".to_vec())),
            ("h2".to_owned(), None),
        ];
        assert_eq!(record.headers, headers);
        let record = reader.record(b"NULL\tNULL\tNULL").unwrap();
        assert_eq!(record, ProducerRecord::default());
    }

    #[test]
    fn errors_name_the_line_unless_ignored() {
        let mut strict = reader(&[("parse.key", "true"), ("key.separator", ":")]).unwrap();
        strict.record(b"a:b").unwrap();
        let failure = strict.record(b"none").unwrap_err();
        assert_eq!(
            failure.to_string(),
            "No key separator found on line number 2: 'none'"
        );
        let mut lax = reader(&[("parse.key", "true"), ("ignore.error", "true")]).unwrap();
        let record = lax.record(b"none").unwrap();
        assert_eq!((record.key, record.value), (None, Some(b"none".to_vec())));
    }

    #[test]
    fn separators_differ_from_each_other() {
        assert!(reader(&[("headers.delimiter", ":")]).is_err());
        assert!(reader(&[("null.marker", "\t")]).is_err());
    }
}
