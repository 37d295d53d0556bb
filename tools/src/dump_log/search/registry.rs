//! Loads schemas as the console does, and keeps them for all threads of a search.
//!
//! Each id is requested once, and a look-up takes no lock. Unlike the console, a search waits for the registry, and
//! fails if that does.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, OnceLock};
use std::thread;

use config::http::REGISTRY_PREFIX;
use console::load_schema::{self, LoadError};
use formats::decoder::IdKind;
use formats::framing::SchemaId;
use formats::schema::{PARSE_STACK_BYTES, Schema};
use scan::Schemas;
use security::http_service::HttpService;

use super::SearchOptions;
use crate::input_file;
use crate::tool_error::{ToolError, ToolResult};

const IDS_MAX: usize = 2048;
/// Large numbers look like ids, and must not take the places of other ids.
const IDS_OF_NUMBERS_MAX: usize = 128;

type Slot = OnceLock<(SchemaId, Result<Arc<Schema>, String>)>;

pub struct Registry {
    service: HttpService,
    /// Hash tables with linear probing, from which nothing is removed.
    ids: Box<[Slot]>,
    ids_of_numbers: Box<[Slot]>,
    failure: OnceLock<String>,
}

impl Registry {
    /// `None` if the options name none.
    pub fn of(options: &SearchOptions) -> ToolResult<Option<Registry>> {
        let file = options.registry_config.as_deref();
        let mut keys = input_file::resolved(input_file::properties(file)?);
        let url_key = format!("{REGISTRY_PREFIX}url");
        keys.extend((options.registry_url.clone()).map(|url| (url_key.clone(), url)));
        let service = HttpService::parse(REGISTRY_PREFIX, &|key| keys.get(key).cloned());
        let Some(service) = service.map_err(ToolError::Usage)? else {
            let is_wanted = file.is_some() || options.registry_url.is_some();
            let text = format!("The registry needs an address in --registry-url or {url_key}.");
            return ToolError::usage_if(is_wanted, &text).map(|()| None);
        };
        let table = |slots| (0..slots).map(|_| Slot::new()).collect();
        Ok(Some(Registry {
            service,
            ids: table(IDS_MAX),
            ids_of_numbers: table(IDS_OF_NUMBERS_MAX),
            failure: OnceLock::new(),
        }))
    }

    /// Why the search cannot tell any more which records have a schema.
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    fn load(&self, id: SchemaId) -> Result<Arc<Schema>, String> {
        if let Some(failure) = self.failure() {
            return Err(failure.to_owned());
        }
        let loaded = thread::scope(|scope| {
            let thread = thread::Builder::new().stack_size(PARSE_STACK_BYTES);
            let thread = thread.spawn_scoped(scope, || load_schema::schema(&self.service, id));
            let thread = thread.map_err(|error| LoadError::Request(error.to_string()))?;
            thread.join().expect("no panic")
        });
        match loaded {
            Ok(loaded) => Ok(loaded.schema),
            Err(LoadError::Schema(cause)) => Err(cause),
            Err(LoadError::Request(cause) | LoadError::Registry(cause)) => {
                Err(self.fail(format!("Schema {id} cannot be loaded: {cause}.")))
            }
        }
    }

    fn fail(&self, cause: String) -> String {
        self.failure.get_or_init(|| cause).clone()
    }
}

impl Schemas for Registry {
    fn find(&self, id: SchemaId, kind: IdKind) -> Result<&Schema, String> {
        let table = match kind {
            IdKind::Likely => &self.ids,
            IdKind::MayBeNumber => &self.ids_of_numbers,
        };
        let mut hasher = DefaultHasher::new();
        id.hash(&mut hasher);
        let (before, after) = table.split_at(hasher.finish() as usize % table.len());
        let mut entries =
            (after.iter().chain(before)).map(|it| it.get_or_init(|| (id, self.load(id))));
        match (entries.find(|it| it.0 == id), kind) {
            (Some((_, loaded)), _) => loaded.as_deref().map_err(String::clone),
            (None, IdKind::MayBeNumber) => Err("too many keys look like ids".to_owned()),
            (None, IdKind::Likely) => Err(self.fail(format!(
                "The records name more than {IDS_MAX} schemas. Narrow the search, or give --key-format bytes or \
                 --value-format bytes for data that only looks like an id."
            ))),
        }
    }
}
