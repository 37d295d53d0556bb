//! Chooses the format of a key or a value, and decodes it.
//!
//! Unless the user has chosen, the first of these applies: the records of an internal topic, the schema that the
//! record names, JSON behind an id, and an integer for a key of 2, 4 or 8 bytes that is not text.

use std::ops::Deref;

use protocol::batch::RecordHeaders;
use protocol::topic_name::{CLUSTER_METADATA, REMOTE_LOG_METADATA};

use crate::JsonText;
use crate::framing::{Framed, SchemaId};
use crate::internal::{self, InternalTopic};
use crate::numbers::NumberKind;
use crate::schema::Schema;

/// An id with Protobuf's message indexes.
const HEADER_BYTES_MAX: usize = 128;

/// What is decoded of a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RecordPart {
    /// Its key.
    Key,
    /// Its value.
    Value,
}

/// What the user has said about a part.
#[derive(Clone, Copy, Default)]
pub enum ChosenFormat {
    /// Nothing.
    #[default]
    Auto,
    /// It is not to be decoded.
    Bytes,
    /// It is a number.
    Number(NumberKind),
}

/// How sure it is that some bytes name a schema.
#[derive(Clone, Copy)]
pub enum IdKind {
    /// They have no other known format.
    Likely,
    /// They are a key that may as well be a large number.
    MayBeNumber,
}

/// Decodes the records of one topic.
#[derive(Default)]
pub struct Decoder {
    topic: TopicKind,
    /// By [`RecordPart`].
    chosen: [ChosenFormat; 2],
}

#[derive(Clone, Copy, Default)]
enum TopicKind {
    #[default]
    User,
    Coordinator(InternalTopic),
    RemoteLog,
    Metadata,
}

/// The result for one part. A key that names a schema in vain may still be a number, and then has both fields.
#[derive(Default)]
pub struct Decoding {
    /// `None` if it has no known format, or is not valid in it.
    pub decoded: Option<Decoded>,
    /// Why it is not valid.
    pub error: Option<String>,
}

/// A part as JSON.
pub struct Decoded {
    /// Such as `Avro` or `int64`.
    pub format: &'static str,
    /// The id of its schema, or Kafka's name for it.
    pub schema: Option<String>,
    /// Its content.
    pub json: JsonText,
}

impl RecordPart {
    /// Selects this part.
    pub fn of<T>(self, key: T, value: T) -> T {
        match self {
            RecordPart::Key => key,
            RecordPart::Value => value,
        }
    }
}

impl Decoder {
    /// `chosen` has the formats of keys and of values.
    pub fn new(topic: &str, chosen: [ChosenFormat; 2]) -> Decoder {
        let topic = match topic {
            REMOTE_LOG_METADATA => TopicKind::RemoteLog,
            CLUSTER_METADATA => TopicKind::Metadata,
            _ => InternalTopic::named(topic).map_or(TopicKind::User, TopicKind::Coordinator),
        };
        Decoder { topic, chosen }
    }

    /// Whether the topic is one of Kafka's own, whose values have no ids of schemas.
    pub fn is_internal(&self) -> bool {
        !matches!(self.topic, TopicKind::User)
    }

    /// What else of a record tells the format of a part: the type in an internal key, or the header with an id.
    #[inline]
    pub fn hint<'a>(
        &self,
        part: RecordPart,
        key: Option<&'a [u8]>,
        headers: RecordHeaders<'a>,
    ) -> Option<&'a [u8]> {
        if let TopicKind::Coordinator(_) = self.topic {
            return key?.get(..2);
        }
        let name = part.of("__key_schema_id", "__value_schema_id");
        let (_, value) = headers.filter(|it| it.0 == name).last()?;
        value.filter(|it| it.len() <= HEADER_BYTES_MAX)
    }

    /// Gives up to `bytes_max` of JSON. `find_schema` returns a schema, or why it is not available.
    pub fn decode<S: Deref<Target = Schema>>(
        &self,
        part: RecordPart,
        bytes: &[u8],
        hint: Option<&[u8]>,
        bytes_max: usize,
        find_schema: impl FnOnce(SchemaId, IdKind) -> Result<S, String>,
    ) -> Decoding {
        match (self.chosen[part as usize], self.topic, part) {
            (ChosenFormat::Bytes, ..) => Decoding::default(),
            (ChosenFormat::Number(kind), ..) => number(kind, bytes).into(),
            (ChosenFormat::Auto, TopicKind::Coordinator(topic), _) => {
                let name = topic.record_type(hint.unwrap_or_default());
                let decoded = name.and_then(|name| {
                    let schema = [name, part.of("Key", "Value")].concat();
                    let json = internal::decode(&schema, bytes, bytes_max)
                        .map_err(|cause| format!("it cannot be read as {schema}: {cause}"))?;
                    Ok(of_kafka(Some(schema), json))
                });
                decoded.into()
            }
            (ChosenFormat::Auto, TopicKind::RemoteLog, RecordPart::Value) => {
                let decoded = internal::remote_log::json(bytes, bytes_max);
                (decoded.map(|(schema, json)| of_kafka(Some(schema.to_owned()), json))).into()
            }
            (ChosenFormat::Auto, TopicKind::Metadata, RecordPart::Value) => {
                let decoded = internal::decode_metadata(bytes, bytes_max);
                decoded.map(|json| of_kafka(None, json)).into()
            }
            (ChosenFormat::Auto, ..) => {
                let may_be_number = part == RecordPart::Key
                    && hint.is_none()
                    && matches!(bytes.len(), 2 | 4 | 8)
                    && !str::from_utf8(bytes).is_ok_and(is_printable);
                let guess = may_be_number
                    .then(|| number(NumberKind::Integer, bytes).ok())
                    .flatten();
                let Some(framed) = Framed::find(bytes, hint) else {
                    return Decoding {
                        decoded: guess,
                        error: None,
                    };
                };
                let kind = (guess.as_ref()).map_or(IdKind::Likely, |_| IdKind::MayBeNumber);
                let schema = find_schema(framed.id, kind);
                match (decode_framed(framed, schema.as_deref(), bytes_max), guess) {
                    (Err(error), decoded @ Some(_)) => Decoding {
                        decoded,
                        error: Some(format!("it is read as a number, since {error}")),
                    },
                    (result, _) => result.into(),
                }
            }
        }
    }
}

/// Whether it has no control characters other than blanks. A number such as 00 00 00 01 is valid UTF-8.
#[inline]
pub fn is_printable(text: &str) -> bool {
    !text.contains(|char: char| char.is_control() && !matches!(char, '\t' | '\n' | '\r'))
}

fn decode_framed(
    framed: Framed<'_>,
    schema: Result<&Schema, &String>,
    bytes_max: usize,
) -> Result<Decoded, String> {
    let id = framed.id;
    let (format, json) = match schema {
        Ok(schema) => {
            let format = schema.format();
            let invalid =
                |cause| format!("it cannot be read as {format} with schema {id}: {cause}");
            (format, schema.decode(framed, bytes_max).map_err(invalid)?)
        }
        Err(cause) => {
            let json = framed.as_json_document(bytes_max);
            let unavailable = || format!("schema {id} is not available: {cause}");
            ("JSON", json.ok_or_else(unavailable)?)
        }
    };
    Ok(Decoded {
        format,
        schema: Some(id.to_string()),
        json,
    })
}

fn of_kafka(schema: Option<String>, json: JsonText) -> Decoded {
    Decoded {
        format: "Kafka",
        schema,
        json,
    }
}

fn number(kind: NumberKind, bytes: &[u8]) -> Result<Decoded, String> {
    let (format, json) = kind.decode(bytes)?;
    Ok(Decoded {
        format,
        schema: None,
        json,
    })
}

impl From<Result<Decoded, String>> for Decoding {
    fn from(result: Result<Decoded, String>) -> Decoding {
        Decoding {
            error: result.as_ref().err().cloned(),
            decoded: result.ok(),
        }
    }
}
