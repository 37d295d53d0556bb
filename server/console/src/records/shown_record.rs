//! The part of a record that a page shows.

use formats::decoder::{Decoding, RecordPart, is_printable};
use protocol::batch::{BatchHeader, Compression, RecordHeaders, TimestampType};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::WebConsoleRecordQuery;
use super::transactions::TransactionOutcome;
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
    transaction: Option<TransactionOutcome>,
    key: Option<ShownPart>,
    value: Option<ShownPart>,
    headers: Vec<(String, Option<WebConsoleTruncatedRecordField>)>,
    header_count: usize,
}

/// A key or a value. Most matches never reach the page, so one that is kept in full is decoded only there.
struct ShownPart {
    bytes: WebConsoleTruncatedRecordField,
    hint: Option<Box<[u8]>>,
    decoding: Option<Box<Decoding>>,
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
        transaction: Option<TransactionOutcome>,
        record: &WebConsoleFetchedRecord<'_>,
        query: &WebConsoleRecordQuery,
    ) -> WebConsoleShownRecord {
        let limits = query.shown;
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
            transaction,
            key: ShownPart::of(record, RecordPart::Key, query),
            value: ShownPart::of(record, RecordPart::Value, query),
            headers,
            header_count: record.headers.len(),
        }
    }

    /// Decodes what was left for the page.
    pub fn decode(&mut self, query: &WebConsoleRecordQuery) {
        for (part, shown) in [
            (RecordPart::Value, &mut self.value),
            (RecordPart::Key, &mut self.key),
        ] {
            if let Some(ShownPart {
                bytes,
                hint,
                decoding: decoding @ None,
            }) = shown
            {
                let bytes_max = query.shown.field_bytes_max;
                *decoding = Some(Box::new(query.decoder.decode(
                    part,
                    &bytes.first,
                    hint.as_deref(),
                    bytes_max,
                )));
            }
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
        let parts = self
            .key
            .iter()
            .chain(&self.value)
            .map(ShownPart::counted_bytes);
        RECORD_OVERHEAD_BYTES + parts.chain(headers).sum::<usize>()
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
            "key": self.key.as_ref().map(ShownPart::to_json),
            "value": self.value.as_ref().map(ShownPart::to_json),
            "headers": headers.collect::<Value>(),
            "headerCount": self.header_count,
            "compression": attributes.compression().map_or("unknown", Compression::name),
            "transaction": self.transaction,
            "producerId": long_as_text((producer >= 0).then_some(producer)),
        })
    }
}

impl Serialize for WebConsoleShownRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_json().serialize(serializer)
    }
}

impl ShownPart {
    fn of(
        record: &WebConsoleFetchedRecord<'_>,
        part: RecordPart,
        query: &WebConsoleRecordQuery,
    ) -> Option<ShownPart> {
        let (bytes, bytes_max) = (
            part.of(record.key, record.value)?,
            query.shown.field_bytes_max,
        );
        let hint = query.decoder.hint(record, part);
        let decode = || Box::new(query.decoder.decode(part, bytes, hint, bytes_max));
        Some(ShownPart {
            bytes: WebConsoleTruncatedRecordField::of(Some(bytes), bytes_max)?,
            hint: hint.map(Box::from),
            decoding: (bytes.len() > bytes_max).then(decode),
        })
    }

    fn counted_bytes(&self) -> usize {
        let decoding = self.decoding.as_ref().map_or(0, |it| {
            let json = it.decoded.as_ref().map_or(0, |it| it.json.text.len());
            size_of::<Decoding>() + json + it.error.as_ref().map_or(0, String::len)
        });
        self.bytes.first.len() + self.hint.as_ref().map_or(0, |it| it.len()) + decoding
    }

    fn to_json(&self) -> Value {
        let mut json = self.bytes.to_json();
        let decoding = self.decoding.as_deref();
        if let Some(decoded) = decoding.and_then(|it| it.decoded.as_ref()) {
            json["decoded"] = json!({
                "format": decoded.format,
                "schema": decoded.schema,
                "json": decoded.json.text,
                "isTruncated": decoded.json.is_truncated,
            });
        }
        if let Some(error) = decoding.and_then(|it| it.error.as_deref()) {
            json["decodeError"] = error.into();
        }
        json
    }
}

impl WebConsoleTruncatedRecordField {
    fn of(bytes: Option<&[u8]>, bytes_max: usize) -> Option<WebConsoleTruncatedRecordField> {
        bytes.map(|bytes| WebConsoleTruncatedRecordField {
            first: bytes.get(..bytes_max).unwrap_or(bytes).to_vec(),
            size: bytes.len(),
        })
    }

    fn as_text(&self) -> Option<&str> {
        let text = match str::from_utf8(&self.first) {
            Ok(text) => text,
            // The limit has cut a character.
            Err(error) if error.error_len().is_none() && self.first.len() < self.size => {
                self.first.utf8_chunks().next()?.valid()
            }
            Err(_) => return None,
        };
        is_printable(text).then_some(text)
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
