//! Chooses the format of a key or a value, and decodes it for one call.
//!
//! Unless the user has chosen, the first of these applies: the records of an internal topic, the schema that the
//! record names, JSON behind an id, and an integer for a key of 2, 4 or 8 bytes that is not text.

use std::cell::{OnceCell, RefCell};
use std::sync::Arc;
use std::time::{Duration, Instant};

use formats::JsonText;
use formats::framing::{Framed, SchemaId};
use formats::internal::{self, InternalTopic};
use formats::numbers::NumberKind;
use formats::schema::Schema;
use security::http_service::HttpService;

use super::shown_record::{WebConsoleFetchedRecord, is_printable};
use crate::error::WebConsoleApiResult;
use crate::parameters::WebConsoleApiParameters;
use crate::schemas::{LoadUsage, SchemaCache};

/// Of one key or value as JSON.
const SEARCHED_BYTES_MAX: usize = 4 << 20;
/// A scan stops only between batches, and one batch may decode to terabytes.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(5);
/// An id with Protobuf's message indexes.
const HEADER_BYTES_MAX: usize = 128;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RecordPart {
    Key,
    Value,
}

#[derive(Clone, Copy, Default)]
enum ChosenFormat {
    #[default]
    Auto,
    Bytes,
    Number(NumberKind),
}

#[derive(Default)]
pub struct RecordDecoder {
    internal_topic: Option<InternalTopic>,
    is_remote_log_metadata: bool,
    /// By [`RecordPart`].
    chosen: [ChosenFormat; 2],
    registry: Option<(Arc<SchemaCache>, Arc<HttpService>)>,
    usage: RefCell<LoadUsage>,
    /// Large numbers look like ids, and must not use up the loads of other records.
    usage_of_numbers: RefCell<LoadUsage>,
    search_began: OnceCell<Instant>,
    /// The first one of each kind.
    schema_warning: OnceCell<String>,
    time_warning: OnceCell<String>,
    size_warning: OnceCell<String>,
}

/// A key that names a schema in vain may still be a number, and then has both.
#[derive(Default)]
pub struct Decoding {
    pub decoded: Option<Decoded>,
    pub error: Option<String>,
}

pub struct Decoded {
    pub format: &'static str,
    pub schema: Option<String>,
    pub json: JsonText,
}

impl RecordPart {
    pub fn of<'a>(self, record: &WebConsoleFetchedRecord<'a>) -> Option<&'a [u8]> {
        match self {
            RecordPart::Key => record.key,
            RecordPart::Value => record.value,
        }
    }
}

impl RecordDecoder {
    /// For the parameters `topic`, `keyFormat` and `valueFormat`.
    pub fn new(
        given: &WebConsoleApiParameters,
        cache: &Arc<SchemaCache>,
        registry: Option<Arc<HttpService>>,
    ) -> WebConsoleApiResult<RecordDecoder> {
        let chosen = |name| {
            let choice = given.choice(name, &["auto", "bytes", "integer", "float", "uuid"]);
            choice.map(|choice| match choice {
                "bytes" => ChosenFormat::Bytes,
                "integer" => ChosenFormat::Number(NumberKind::Integer),
                "float" => ChosenFormat::Number(NumberKind::Float),
                "uuid" => ChosenFormat::Number(NumberKind::Uuid),
                _ => ChosenFormat::Auto,
            })
        };
        Ok(RecordDecoder {
            internal_topic: given.text("topic").and_then(InternalTopic::named),
            is_remote_log_metadata: given.text("topic")
                == Some(protocol::topic_name::REMOTE_LOG_METADATA),
            chosen: [chosen("keyFormat")?, chosen("valueFormat")?],
            registry: registry.map(|it| (cache.clone(), it)),
            ..RecordDecoder::default()
        })
    }

    /// What else of a record tells the format of a part: the type in an internal key, or the header with an id.
    pub fn hint<'a>(
        &self,
        record: &WebConsoleFetchedRecord<'a>,
        part: RecordPart,
    ) -> Option<&'a [u8]> {
        if self.internal_topic.is_some() {
            return record.key?.get(..2);
        }
        let name = ["__key_schema_id", "__value_schema_id"][part as usize];
        let (_, value) = record.headers.filter(|it| it.0 == name).last()?;
        value.filter(|it| it.len() <= HEADER_BYTES_MAX)
    }

    /// Gives up to `bytes_max` of JSON.
    pub fn decode(
        &self,
        part: RecordPart,
        bytes: &[u8],
        hint: Option<&[u8]>,
        bytes_max: usize,
    ) -> Decoding {
        match (self.chosen[part as usize], self.internal_topic) {
            (ChosenFormat::Bytes, _) => Decoding::default(),
            (ChosenFormat::Number(kind), _) => number(kind, bytes).into(),
            (ChosenFormat::Auto, Some(topic)) => {
                let decoded = topic
                    .record_type(hint.unwrap_or_default())
                    .and_then(|name| {
                        let schema = [name, ["Key", "Value"][part as usize]].concat();
                        let json = internal::decode(&schema, bytes, bytes_max);
                        let json = json
                            .map_err(|cause| format!("it cannot be read as {schema}: {cause}"))?;
                        Ok(Decoded {
                            format: "Kafka",
                            schema: Some(schema),
                            json,
                        })
                    });
                decoded.into()
            }
            (ChosenFormat::Auto, None)
                if self.is_remote_log_metadata && part == RecordPart::Value =>
            {
                let decoded =
                    internal::remote_log::json(bytes, bytes_max).map(|(schema, json)| Decoded {
                        format: "Kafka",
                        schema: Some(schema.to_owned()),
                        json,
                    });
                decoded.into()
            }
            (ChosenFormat::Auto, None) => {
                let may_be_number = part == RecordPart::Key
                    && hint.is_none()
                    && matches!(bytes.len(), 2 | 4 | 8)
                    && !str::from_utf8(bytes).is_ok_and(is_printable);
                let guess = may_be_number
                    .then(|| number(NumberKind::Integer, bytes).ok())
                    .flatten();
                match Framed::find(bytes, hint) {
                    Some(framed) => self.decode_framed(framed, guess, bytes_max),
                    None => Decoding {
                        decoded: guess,
                        error: None,
                    },
                }
            }
        }
    }

    /// The part as JSON, if it has a format.
    pub fn searched_text(
        &self,
        record: &WebConsoleFetchedRecord<'_>,
        part: RecordPart,
    ) -> Option<String> {
        let bytes = part.of(record)?;
        if self
            .search_began
            .get()
            .is_some_and(|it| it.elapsed() > SEARCH_TIME_MAX)
        {
            self.time_warning.get_or_init(|| {
                "Decoding took too long, so some records were searched only as bytes.".into()
            });
            return None;
        }
        let decoding = self.decode(part, bytes, self.hint(record, part), SEARCHED_BYTES_MAX);
        if decoding.decoded.is_some() || decoding.error.is_some() {
            self.search_began.get_or_init(Instant::now);
        }
        let json = decoding.decoded?.json;
        if json.is_truncated {
            let mib = SEARCHED_BYTES_MAX >> 20;
            self.size_warning.get_or_init(|| {
                format!("Only the first {mib} MiB of some decoded records were searched.")
            });
        }
        Some(json.text)
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        [&self.schema_warning, &self.time_warning, &self.size_warning]
            .into_iter()
            .filter_map(|it| it.get().cloned())
    }

    fn decode_framed(
        &self,
        framed: Framed<'_>,
        guess: Option<Decoded>,
        bytes_max: usize,
    ) -> Decoding {
        let id = framed.id;
        let decoded = |format, json| {
            Ok(Decoded {
                format,
                schema: Some(id.to_string()),
                json,
            })
            .into()
        };
        let usage = if guess.is_some() {
            &self.usage_of_numbers
        } else {
            &self.usage
        };
        let error = match self.schema(id, &mut usage.borrow_mut()) {
            Ok(schema) => match schema.decode(framed, bytes_max) {
                Ok(json) => return decoded(schema.format(), json),
                Err(cause) => format!(
                    "it cannot be read as {} with schema {id}: {cause}",
                    schema.format()
                ),
            },
            Err(cause) => {
                if let Some(json) = framed.as_json_document(bytes_max) {
                    return decoded("JSON", json);
                }
                let error = format!("schema {id} is not available: {cause}");
                if guess.is_none() {
                    self.schema_warning
                        .get_or_init(|| format!("Some records are not decoded, since {error}."));
                }
                error
            }
        };
        let error = match guess {
            Some(_) => format!("it is read as a number, since {error}"),
            None => error,
        };
        Decoding {
            decoded: guess,
            error: Some(error),
        }
    }

    fn schema(&self, id: SchemaId, usage: &mut LoadUsage) -> Result<Arc<Schema>, String> {
        let (cache, registry) =
            (self.registry.as_ref()).ok_or("chiplog.console.schema.registry.url is not set")?;
        cache.find(registry, id, usage)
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
