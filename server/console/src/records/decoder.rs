//! Decodes keys and values for one call, within its limits of time and of requests to the registry.

use std::cell::{OnceCell, RefCell};
use std::sync::Arc;
use std::time::{Duration, Instant};

use formats::decoder::{ChosenFormat, Decoder, Decoding, IdKind, RecordPart};
use formats::framing::SchemaId;
use formats::numbers::NumberKind;
use formats::schema::Schema;
use security::http_service::HttpService;

use super::shown_record::WebConsoleFetchedRecord;
use crate::error::WebConsoleApiResult;
use crate::parameters::WebConsoleApiParameters;
use crate::schemas::{LoadUsage, SchemaCache};

/// Of one key or value as JSON.
const SEARCHED_BYTES_MAX: usize = 4 << 20;
/// A scan stops only between batches, and one batch may decode to terabytes.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct RecordDecoder {
    decoder: Decoder,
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
        let chosen = [chosen("keyFormat")?, chosen("valueFormat")?];
        Ok(RecordDecoder {
            decoder: Decoder::new(given.text("topic").unwrap_or_default(), chosen),
            registry: registry.map(|it| (cache.clone(), it)),
            ..RecordDecoder::default()
        })
    }

    /// See [`Decoder::hint`].
    pub fn hint<'a>(
        &self,
        record: &WebConsoleFetchedRecord<'a>,
        part: RecordPart,
    ) -> Option<&'a [u8]> {
        self.decoder.hint(part, record.key, record.headers)
    }

    /// Gives up to `bytes_max` of JSON.
    pub fn decode(
        &self,
        part: RecordPart,
        bytes: &[u8],
        hint: Option<&[u8]>,
        bytes_max: usize,
    ) -> Decoding {
        let mut is_unavailable = false;
        let decoding = self
            .decoder
            .decode(part, bytes, hint, bytes_max, |id, kind| {
                self.schema(id, kind).inspect_err(|_| is_unavailable = true)
            });
        if let (true, None, Some(error)) = (is_unavailable, &decoding.decoded, &decoding.error) {
            self.schema_warning
                .get_or_init(|| format!("Some records are not decoded, since {error}."));
        }
        decoding
    }

    /// The part as JSON, if it has a format.
    pub fn searched_text(
        &self,
        record: &WebConsoleFetchedRecord<'_>,
        part: RecordPart,
    ) -> Option<String> {
        let bytes = part.of(record.key, record.value)?;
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

    fn schema(&self, id: SchemaId, kind: IdKind) -> Result<Arc<Schema>, String> {
        let (cache, registry) =
            (self.registry.as_ref()).ok_or("chiplog.console.schema.registry.url is not set")?;
        let usage = match kind {
            IdKind::Likely => &self.usage,
            IdKind::MayBeNumber => &self.usage_of_numbers,
        };
        cache.find(registry, id, &mut usage.borrow_mut())
    }
}
