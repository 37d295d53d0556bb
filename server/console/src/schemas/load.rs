//! Loads a schema and those that it refers to, by the API of Confluent's Schema Registry.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use formats::framing::SchemaId;
use formats::schema::Schema;
use security::http_service::{HttpService, HttpServiceError};
use security::tls::TlsClientContext;
use serde::Deserialize;

const REFERENCES_MAX: usize = 100;
/// Of the responses for a schema and its references.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// No request begins after it.
const LOAD_TIME_MAX: Duration = Duration::from_secs(30);
/// Each record of a page repeats the reason, which may quote the schema.
const REASON_BYTES_MAX: usize = 400;

/// A syntax tree may take a hundred times the size of its text, so there is one at a time.
static PARSE_TURN: Mutex<()> = Mutex::new(());

/// A schema of the registry.
pub struct LoadedSchema {
    /// With all that it refers to.
    pub schema: Arc<Schema>,
    /// The size of the responses.
    pub text_bytes: usize,
}

/// Why a schema was not loaded.
pub enum LoadError {
    /// The schema is absent or cannot be used.
    Schema(String),
    /// This request has failed.
    Request(String),
    /// Requests for other schemas would fail too.
    Registry(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaResponse {
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize)]
struct Reference {
    subject: String,
    /// The newest one if it is -1.
    version: i32,
}

struct SchemaLoad<'a> {
    registry: &'a HttpService,
    tls: Option<TlsClientContext>,
    began: Instant,
    requested: HashSet<String>,
    references: Vec<String>,
    text_bytes: usize,
}

/// Blocks. The stores are read each time, so renewed certificates need no restart.
pub fn schema(registry: &HttpService, id: SchemaId) -> Result<LoadedSchema, LoadError> {
    let no_stores =
        |cause| LoadError::Registry(format!("chiplog.console.schema.registry.ssl.*: {cause}"));
    let mut load = SchemaLoad {
        registry,
        tls: registry.load_stores().map_err(no_stores)?,
        began: Instant::now(),
        requested: HashSet::new(),
        references: Vec::new(),
        text_bytes: 0,
    };
    let root = load.request(&match id {
        SchemaId::Number(_) => format!("/schemas/ids/{id}"),
        SchemaId::Guid(_) => format!("/schemas/guids/{id}"),
    })?;
    let schema_type = root.schema_type.as_deref().unwrap_or("AVRO");
    if schema_type != "JSON" {
        load.add_references_of(&root)?;
    }
    let _turn = PARSE_TURN.lock().expect("lock poisoned");
    let schema = Schema::parse(schema_type, &root.schema, &load.references);
    Ok(LoadedSchema {
        schema: Arc::new(schema.map_err(|cause| unusable(&cause))?),
        text_bytes: load.text_bytes,
    })
}

impl SchemaLoad<'_> {
    fn add_references_of(&mut self, schema: &SchemaResponse) -> Result<(), LoadError> {
        for Reference { subject, version } in schema.references.iter().flatten() {
            let subject: String = form_urlencoded::byte_serialize(subject.as_bytes()).collect();
            // Old records may need a version that was deleted softly.
            let path = format!(
                "/subjects/{}/versions/{version}?deleted=true",
                subject.replace('+', "%20")
            );
            if !self.requested.insert(path.clone()) {
                continue;
            }
            if self.requested.len() > REFERENCES_MAX {
                return Err(unusable(&format!(
                    "it has more than {REFERENCES_MAX} references"
                )));
            }
            let referenced = self.request(&path)?;
            self.add_references_of(&referenced)?;
            self.references.push(referenced.schema);
        }
        Ok(())
    }

    fn request(&mut self, path: &str) -> Result<SchemaResponse, LoadError> {
        let says = |text: &str| format!("the Schema Registry {}", cut(text));
        if self.began.elapsed() > LOAD_TIME_MAX {
            return Err(LoadError::Request(says("is too slow for its references")));
        }
        let too_large = || unusable("with its references it is larger than 1 MiB");
        let response = self.registry.get(self.tls.as_ref(), path);
        let (status, body) = response.map_err(|error| match error {
            HttpServiceError::TooLarge => too_large(),
            HttpServiceError::Unreachable(cause) => {
                LoadError::Registry(says(&format!("cannot be read at {cause}")))
            }
        })?;
        self.text_bytes += body.len();
        let refusal = says(&format!("responds with HTTP status {status}"));
        match status {
            200 if self.text_bytes > TEXT_BYTES_MAX => Err(too_large()),
            200 => serde_json::from_slice(&body).map_err(|error| {
                LoadError::Request(says(&format!("responds with no schema: {error}")))
            }),
            404 => Err(LoadError::Schema(says(&format!("does not have {path}")))),
            401 => Err(LoadError::Registry(format!(
                "{refusal}; check chiplog.console.schema.registry.basic.auth.user.info or the token"
            ))),
            429 | 502..=504 => Err(LoadError::Registry(refusal)),
            _ => Err(LoadError::Request(refusal)),
        }
    }
}

fn unusable(cause: &str) -> LoadError {
    LoadError::Schema(cut(cause).to_owned())
}

fn cut(reason: &str) -> &str {
    &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)]
}
