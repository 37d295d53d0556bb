//! Shows a key or a value as JSON, as text or as bytes, and says why it does not have its format.

use std::borrow::Cow;
use std::fmt;

use clap::ValueEnum;
use formats::decoder::{ChosenFormat, Decoder, Decoding, IdKind, RecordPart, is_printable};
use formats::framing::{Framed, SchemaId};
use formats::numbers::NumberKind;
use formats::schema::Schema;
use protocol::base64;
use protocol::batch::RecordView;
use serde::de::IgnoredAny;

/// Of one key or value as JSON.
const DECODED_BYTES_MAX: usize = 16 << 20;
/// It precedes bytes in text, and in a searched key.
pub(crate) const BASE64_PREFIX: &str = "base64:";

/// The format that keys or values should have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Whatever fits, as in the console.
    #[default]
    Auto,
    /// UTF-8.
    Text,
    /// JSON.
    Json,
    /// Avro, Protobuf or JSON with the id of a schema, as Confluent's serializers write them.
    Schema,
    /// Anything, shown as Base64.
    Bytes,
    /// A big-endian integer of 2, 4 or 8 bytes.
    Integer,
    /// A big-endian float of 4 or 8 bytes.
    Float,
    /// A UUID of 16 bytes.
    Uuid,
}

/// The schemas of a registry.
pub trait Schemas: Sync {
    /// The schema, or why it is not available.
    fn find(&self, id: SchemaId, kind: IdKind) -> Result<&Schema, String>;
}

/// Decodes the keys and values of one topic.
pub struct FieldDecoder<'a> {
    decoder: Decoder,
    /// By [`RecordPart`].
    formats: [Format; 2],
    schemas: Option<&'a dyn Schemas>,
}

/// A key or a value. It is displayed as its text or JSON, or as `base64:` and its bytes.
pub struct Field<'a> {
    /// Such as `text`, `base64`, `JSON`, `Avro` or `int64`.
    pub format: &'static str,
    /// The id of its schema, or Kafka's name for it.
    pub schema: Option<String>,
    /// What it has.
    pub content: Content<'a>,
    /// Why it does not have the format that was chosen, or that it seems to have.
    pub error: Option<String>,
}

/// The forms in which a field is shown.
pub enum Content<'a> {
    /// One valid value of JSON.
    Json(Cow<'a, str>),
    /// Other text.
    Text(&'a str),
    /// Anything else.
    Bytes(&'a [u8]),
}

impl<'a> FieldDecoder<'a> {
    /// `formats` are those of keys and of values.
    pub fn new(topic: &str, formats: [Format; 2], schemas: Option<&'a dyn Schemas>) -> Self {
        // The formats of a user's records do not apply to the internal topics beside them.
        let is_internal = Decoder::new(topic, Default::default()).is_internal();
        let applies = |format| !is_internal || format == Format::Bytes;
        let formats = formats.map(|it| if applies(it) { it } else { Format::Auto });
        let chosen = formats.map(|format| match format {
            Format::Auto | Format::Schema => ChosenFormat::Auto,
            Format::Text | Format::Json | Format::Bytes => ChosenFormat::Bytes,
            Format::Integer => ChosenFormat::Number(NumberKind::Integer),
            Format::Float => ChosenFormat::Number(NumberKind::Float),
            Format::Uuid => ChosenFormat::Number(NumberKind::Uuid),
        });
        Self {
            decoder: Decoder::new(topic, chosen),
            formats,
            schemas,
        }
    }

    /// `None` if the record lacks the part.
    pub fn field<'r>(&self, part: RecordPart, record: &RecordView<'r>) -> Option<Field<'r>> {
        let (bytes, format) = (
            part.of(record.key, record.value)?,
            self.formats[part as usize],
        );
        let Decoding { decoded, mut error } = self.decode(part, record);
        let mut schema = None;
        if format == Format::Schema {
            schema = self.schema_id(part, record).map(|id| id.to_string());
            error = match (&schema, self.schemas) {
                (None, _) => Some("it does not have the id of a schema".to_owned()),
                (Some(_), None) => None,
                (Some(_), Some(_)) => error,
            };
        }
        match decoded {
            Some(it) if it.json.is_truncated => {
                error = Some(format!(
                    "as JSON it has over {} MiB",
                    DECODED_BYTES_MAX >> 20
                ));
            }
            // A number is only a guess.
            Some(it) if format != Format::Schema || it.schema.is_some() => {
                return Some(Field {
                    format: it.format,
                    schema: it.schema,
                    content: Content::Json(it.json.text.into()),
                    error: None,
                });
            }
            _ => {}
        }
        let plain = Field::plain(bytes, format);
        Some(Field {
            schema,
            error: error.or(plain.error),
            ..plain
        })
    }

    /// Whether a part has an error, or the value is neither text nor in a known format.
    pub(crate) fn is_undecodable(&self, record: &RecordView<'_>) -> bool {
        let is_unknown = |part: RecordPart, field: &Field<'_>| {
            matches!(field.content, Content::Bytes(_))
                && self.formats[part as usize] == Format::Auto
        };
        // Binary keys are usual, and some of them begin like the id of a schema.
        let knows_keys = self.schemas.is_some() || self.is_internal();
        let is_bad_key = |key: Field<'_>| {
            key.error.is_some() && (knows_keys || !is_unknown(RecordPart::Key, &key))
        };
        let is_bad_value =
            |value: Field<'_>| value.error.is_some() || is_unknown(RecordPart::Value, &value);
        self.field(RecordPart::Key, record).is_some_and(is_bad_key)
            || self
                .field(RecordPart::Value, record)
                .is_some_and(is_bad_value)
    }

    /// The JSON of a part that is stored in another form.
    #[inline]
    pub(crate) fn decoded(&self, part: RecordPart, record: &RecordView<'_>) -> Option<String> {
        Some(self.decode(part, record).decoded?.json.text)
    }

    pub(crate) fn is_internal(&self) -> bool {
        self.decoder.is_internal()
    }

    /// The schema that a part names.
    pub(crate) fn schema_id(&self, part: RecordPart, record: &RecordView<'_>) -> Option<SchemaId> {
        let hint = self.decoder.hint(part, record.key, record.headers);
        Some(Framed::find(part.of(record.key, record.value)?, hint)?.id)
    }

    #[inline]
    fn decode(&self, part: RecordPart, record: &RecordView<'_>) -> Decoding {
        let Some(bytes) = part.of(record.key, record.value) else {
            return Decoding::default();
        };
        let hint = self.decoder.hint(part, record.key, record.headers);
        let find = |id, kind| (self.schemas.ok_or("no registry is given")?).find(id, kind);
        (self.decoder).decode(part, bytes, hint, DECODED_BYTES_MAX, find)
    }
}

impl<'a> Field<'a> {
    /// Shows bytes that no decoder has read.
    pub fn plain(bytes: &'a [u8], format: Format) -> Self {
        let with = |format, content, error| Field {
            format,
            schema: None,
            content,
            error,
        };
        let needs_text = matches!(format, Format::Text | Format::Json);
        let text = match str::from_utf8(bytes) {
            Ok(text) if needs_text || (format != Format::Bytes && is_printable(text)) => text,
            text => {
                let error = text.err().filter(|_| needs_text);
                let error = error.map(|cause| format!("it is not UTF-8: {cause}"));
                return with("base64", Content::Bytes(bytes), error);
            }
        };
        let first = bytes.trim_ascii_start().first();
        if format != Format::Json && (format != Format::Auto || !matches!(first, Some(b'{' | b'[')))
        {
            return with("text", Content::Text(text), None);
        }
        match serde_json::from_str::<IgnoredAny>(text) {
            Ok(_) => with("JSON", Content::Json(text.into()), None),
            // Many lines of text begin with a bracket.
            Err(_) if format == Format::Auto && first == Some(&b'[') => {
                with("text", Content::Text(text), None)
            }
            Err(cause) => {
                let error = format!("it is not JSON: {cause}");
                with("text", Content::Text(text), Some(error))
            }
        }
    }
}

impl fmt::Display for Field<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.content {
            Content::Json(json) => f.write_str(json),
            Content::Text(text) => f.write_str(text),
            Content::Bytes(bytes) => write!(f, "{BASE64_PREFIX}{}", base64::encode(bytes)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn internal_topics_keep_their_own_formats() {
        let formats = |topic| FieldDecoder::new(topic, [Format::Bytes, Format::Json], None).formats;
        assert!(formats("orders") == [Format::Bytes, Format::Json]);
        assert!(formats("__cluster_metadata") == [Format::Bytes, Format::Auto]);
        assert!(formats("__consumer_offsets") == [Format::Bytes, Format::Auto]);
    }
}
