//! The part of a record that a page shows.

use protocol::batch::{BatchHeader, Compression, RecordHeaders, TimestampType};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use crate::response::long_as_text;

const HEADERS_MAX: usize = 100;
/// What a record and a header count beside their texts.
const RECORD_OVERHEAD_BYTES: usize = 320;
const HEADER_OVERHEAD_BYTES: usize = 128;

/// How much of a record is shown.
#[derive(Clone, Copy)]
pub struct WebConsoleRecordTruncationLimits {
    /// Of the key, and of the value.
    field_bytes_max: usize,
    /// Of the names and values of all headers together.
    headers_bytes_max: usize,
}

pub const IN_LISTS: WebConsoleRecordTruncationLimits = WebConsoleRecordTruncationLimits {
    field_bytes_max: 4 << 10,
    headers_bytes_max: 8 << 10,
};

pub const IN_FULL: WebConsoleRecordTruncationLimits = WebConsoleRecordTruncationLimits {
    field_bytes_max: 1 << 20,
    headers_bytes_max: 1 << 20,
};

/// A record of any format in a fetch response.
pub struct WebConsoleFetchedRecord<'a> {
    pub offset: i64,
    /// In milliseconds since the epoch; negative if the record has none.
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: RecordHeaders<'a>,
}

pub struct WebConsoleShownRecord {
    pub partition: i32,
    pub offset: i64,
    pub timestamp: i64,
    batch: BatchHeader,
    key: Option<WebConsoleTruncatedRecordField>,
    value: Option<WebConsoleTruncatedRecordField>,
    headers: Vec<(String, Option<WebConsoleTruncatedRecordField>)>,
    header_count: usize,
}

/// The beginning of a key or a value.
struct WebConsoleTruncatedRecordField {
    first: Vec<u8>,
    size: usize,
}

impl WebConsoleShownRecord {
    pub fn of(
        partition: i32,
        batch: BatchHeader,
        record: &WebConsoleFetchedRecord<'_>,
        limits: WebConsoleRecordTruncationLimits,
    ) -> WebConsoleShownRecord {
        let (mut headers, mut bytes_left) = (Vec::new(), limits.headers_bytes_max);
        for (name, value) in record.headers.take(HEADERS_MAX) {
            let Some(for_value) = bytes_left.checked_sub(name.len()) else {
                break;
            };
            let value =
                WebConsoleTruncatedRecordField::of(value, for_value.min(limits.field_bytes_max));
            bytes_left = for_value - value.as_ref().map_or(0, |value| value.first.len());
            headers.push((name.to_owned(), value));
        }
        headers.shrink_to_fit();
        WebConsoleShownRecord {
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            batch,
            key: WebConsoleTruncatedRecordField::of(record.key, limits.field_bytes_max),
            value: WebConsoleTruncatedRecordField::of(record.value, limits.field_bytes_max),
            headers,
            header_count: record.headers.len(),
        }
    }

    /// At least its memory, and at least half of its JSON. There a quote takes two bytes, and a control
    /// character, which only the name of a header can have, takes six.
    pub fn counted_bytes(&self) -> usize {
        let bytes = |field: &Option<WebConsoleTruncatedRecordField>| {
            field.as_ref().map_or(0, |it| it.first.len())
        };
        let headers = self.headers.iter();
        let headers =
            headers.map(|(name, value)| HEADER_OVERHEAD_BYTES + 3 * name.len() + bytes(value));
        RECORD_OVERHEAD_BYTES + bytes(&self.key) + bytes(&self.value) + headers.sum::<usize>()
    }

    pub fn to_json(&self) -> Value {
        let bytes =
            |bytes: &Option<WebConsoleTruncatedRecordField>| bytes.as_ref().map(|it| it.to_json());
        let headers = self.headers.iter();
        let headers = headers.map(|(name, value)| json!({ "key": name, "value": bytes(value) }));
        let (attributes, producer) = (self.batch.attributes, self.batch.producer_id.0);
        let is_append_time = attributes.timestamp_type() == TimestampType::LogAppendTime;
        json!({
            "partition": self.partition,
            "offset": long_as_text(self.offset),
            "timestamp": (self.timestamp >= 0).then_some(self.timestamp),
            "timestampType": if is_append_time { "append" } else { "create" },
            "key": bytes(&self.key),
            "value": bytes(&self.value),
            "headers": headers.collect::<Value>(),
            "headerCount": self.header_count,
            "compression": attributes.compression().map_or("unknown", Compression::name),
            "isTransactional": attributes.is_transactional(),
            "producerId": long_as_text((producer >= 0).then_some(producer)),
        })
    }
}

impl Serialize for WebConsoleShownRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_json().serialize(serializer)
    }
}

impl WebConsoleTruncatedRecordField {
    fn of(bytes: Option<&[u8]>, bytes_max: usize) -> Option<WebConsoleTruncatedRecordField> {
        bytes.map(|bytes| WebConsoleTruncatedRecordField {
            first: bytes.get(..bytes_max).unwrap_or(bytes).to_vec(),
            size: bytes.len(),
        })
    }

    /// Text is UTF-8 without control characters other than blanks. A number such as 00 00 00 01 is valid UTF-8.
    fn as_text(&self) -> Option<&str> {
        let text = match str::from_utf8(&self.first) {
            Ok(text) => text,
            // The limit has cut a character.
            Err(error) if error.error_len().is_none() && self.first.len() < self.size => {
                self.first.utf8_chunks().next()?.valid()
            }
            Err(_) => return None,
        };
        let is_binary = |char: char| char.is_control() && !matches!(char, '\t' | '\n' | '\r');
        (!text.contains(is_binary)).then_some(text)
    }

    fn to_json(&self) -> Value {
        let (encoding, data) = match self.as_text() {
            Some(text) => ("text", text.to_owned()),
            None => ("base64", protocol::base64::encode(&self.first)),
        };
        json!({
            "encoding": encoding,
            "data": data,
            "size": self.size,
            "isTruncated": self.first.len() < self.size,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_printable_utf8_is_text() {
        let shown = |bytes: &[u8]| {
            let json = WebConsoleTruncatedRecordField::of(Some(bytes), 4)
                .unwrap()
                .to_json();
            format!(
                "{} {} {}",
                json["encoding"], json["data"], json["isTruncated"]
            )
        };
        assert_eq!(shown(b""), r#""text" "" false"#);
        assert_eq!(shown(b"a\tb\n"), r#""text" "a\tb\n" false"#);
        assert_eq!(shown("abcé".as_bytes()), r#""text" "abc" true"#);
        assert_eq!(shown(b"abc\xc3"), r#""base64" "YWJjww==" false"#);
        assert_eq!(shown(&[0, 0, 0, 1, 2]), r#""base64" "AAAAAQ==" true"#);
    }
}
