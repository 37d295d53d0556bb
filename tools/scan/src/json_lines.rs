//! Prints a line of JSON for each batch, or for each record.

use std::io::{self, Write};

use formats::decoder::RecordPart;
use protocol::base64;
use protocol::batch::control::ControlRecordType;
use protocol::batch::{RecordView, sequence_after};
use serde::Serialize;

use crate::{Content, Field, FieldDecoder, Format, FoundBatch, Outcome, Printer, Unit};

/// The printer of JSON.
pub struct JsonLines<'a> {
    /// Decodes keys and values.
    pub decoder: &'a FieldDecoder<'a>,
    /// What has a line.
    pub unit: Unit,
    /// Whether values are left out. Their sizes stay.
    pub skips_values: bool,
}

/// An object that is being written.
struct Object<'a>(&'a mut Vec<u8>);

impl Printer for JsonLines<'_> {
    fn batch(&self, batch: &FoundBatch<'_>, out: &mut Vec<u8>) -> io::Result<()> {
        if self.unit == Unit::Records {
            return Ok(());
        }
        let (header, mut object) = (batch.header, Object::in_partition(batch, out)?);
        object.add("baseOffset", header.base_offset.0)?;
        object.add("lastOffset", header.last_offset().0)?;
        // The header of a compressed message of format 0 or 1 does not have the number.
        let is_counted = batch.magic() == 2 || header.last_offset_delta == 0;
        object.add("count", is_counted.then_some(header.records_count))?;
        object.add("maxTimestamp", known(header.max_timestamp.0))?;
        object.add_origin(batch)?;
        object.add("baseSequence", known(header.base_sequence.into()))?;
        object.add("isControl", header.attributes.is_control())?;
        object.add("partitionLeaderEpoch", known(header.leader_epoch.0.into()))?;
        object.add("deleteHorizonMs", header.delete_horizon().map(|it| it.0))?;
        object.add("compression", batch.compression().name())?;
        object.add("magic", batch.magic())?;
        object.add("crc", header.crc)?;
        object.add("size", batch.bytes.len())?;
        object.add("file", batch.segment.path.to_string_lossy())?;
        object.add("position", batch.position)?;
        out.write_all(b"}\n")
    }

    fn record(
        &self,
        batch: &FoundBatch<'_>,
        record: &RecordView<'_>,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let (header, mut object) = (batch.header, Object::in_partition(batch, out)?);
        object.add("offset", record.offset.0)?;
        object.add("timestamp", known(record.timestamp.0))?;
        object.add_origin(batch)?;
        let distance = record.offset.0.wrapping_sub(header.base_offset.0) as i32;
        let has_sequence = header.base_sequence >= 0 && distance >= 0;
        let sequence = has_sequence.then(|| sequence_after(header.base_sequence, distance));
        object.add("sequence", sequence)?;
        if header.attributes.is_control() {
            let kind = record.key.and_then(ControlRecordType::from_key);
            object.add(
                "control",
                kind.map_or("Unknown".into(), |it| format!("{it:?}")),
            )?;
            return out.write_all(b"}\n");
        }
        object.add("keySize", record.key.map(<[u8]>::len))?;
        object.add_field("key", self.decoder.field(RecordPart::Key, record))?;
        object.add("valueSize", record.value.map(<[u8]>::len))?;
        if !self.skips_values {
            object.add_field("value", self.decoder.field(RecordPart::Value, record))?;
        }
        out.extend(br#","headers":["#);
        for (index, (name, value)) in record.headers.enumerate() {
            out.extend(if index == 0 { &b"{"[..] } else { b",{" });
            let mut object = Object(out);
            object.add("key", name)?;
            // No format is expected of a header, so it has no error.
            let field = value.map(|it| Field {
                error: None,
                ..Field::plain(it, Format::Auto)
            });
            object.add_field("value", field)?;
            out.push(b'}');
        }
        out.write_all(b"]}\n")
    }
}

impl<'a> Object<'a> {
    fn in_partition(batch: &FoundBatch<'_>, out: &'a mut Vec<u8>) -> io::Result<Self> {
        out.push(b'{');
        let mut object = Object(out);
        object.add("topic", batch.name.map(|it| &*it.topic))?;
        object.add("partition", batch.name.map(|it| it.partition.0))?;
        Ok(object)
    }

    fn add_origin(&mut self, batch: &FoundBatch<'_>) -> io::Result<()> {
        self.add("timestampType", batch.timestamp_type())?;
        self.add("producerId", known(batch.header.producer_id.0))?;
        self.add("producerEpoch", known(batch.header.producer_epoch.0.into()))?;
        self.add(
            "isTransactional",
            batch.header.attributes.is_transactional(),
        )?;
        (batch.outcome).map_or(Ok(()), |it| self.add("outcome", Outcome::name(it)))
    }

    fn add_field(&mut self, name: &str, field: Option<Field<'_>>) -> io::Result<()> {
        let Some(field) = field else {
            return self.add(name, ());
        };
        match &field.content {
            Content::Json(json) => {
                self.begin(name, "");
                // Valid JSON has these only as blanks between its tokens.
                let in_line = |byte| {
                    if matches!(byte, b'\n' | b'\r') {
                        b' '
                    } else {
                        byte
                    }
                };
                self.0.extend(json.bytes().map(in_line));
            }
            Content::Text(text) => self.add(name, text)?,
            Content::Bytes(bytes) => self.add(name, base64::encode(bytes))?,
        }
        let (schema, error) = (field.schema.as_deref(), field.error.as_deref());
        for (suffix, text) in [
            ("Format", Some(field.format)),
            ("Schema", schema),
            ("Error", error),
        ] {
            if let Some(text) = text {
                self.begin(name, suffix);
                serde_json::to_writer(&mut *self.0, text)?;
            }
        }
        Ok(())
    }

    fn add(&mut self, name: &str, value: impl Serialize) -> io::Result<()> {
        self.begin(name, "");
        Ok(serde_json::to_writer(&mut *self.0, &value)?)
    }

    fn begin(&mut self, name: &str, suffix: &str) {
        let comma = if self.0.ends_with(b"{") { "" } else { "," };
        for text in [comma, "\"", name, suffix, "\":"] {
            self.0.extend(text.as_bytes());
        }
    }
}

/// Kafka stores -1 for a number that a batch does not have.
fn known(number: i64) -> Option<i64> {
    (number >= 0).then_some(number)
}
