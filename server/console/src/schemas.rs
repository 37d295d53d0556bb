//! The schemas that were loaded from the registry, shared by all users.
//!
//! Each is loaded by a thread of its own, since a look-up of a host has no timeout. A call waits for it only
//! briefly, and a later call finds the result. Failures are kept too, so that a page is one request for each id.

pub mod load;

use std::collections::HashMap;
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use formats::framing::SchemaId;
use formats::schema::{PARSE_STACK_BYTES, Schema};
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use security::http_service::HttpService;

use load::{LoadError, LoadedSchema};

/// How long all calls wait for one load, and one call for all loads.
const WAIT_MAX: Duration = Duration::from_secs(2);
const LOADS_OF_CALL_MAX: usize = 100;
const RUNNING_LOADS_MAX: usize = 4;
const ENTRIES_MAX: usize = 2000;
const TEXT_BYTES_MAX: usize = 4 << 20;
/// A registry that was set up again gives the same ids to other schemas.
const SCHEMA_KEPT_FOR: Duration = Duration::from_secs(60);
const FAILURE_KEPT_FOR: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct SchemaCache {
    state: Mutex<CacheState>,
    load_ended: Condvar,
}

#[derive(Default)]
struct CacheState {
    entries: HashMap<SchemaId, CacheEntry>,
    loading_since: HashMap<SchemaId, Instant>,
    /// Until when the registry is not asked, and why.
    outage: Option<(Instant, String)>,
}

struct CacheEntry {
    result: Result<LoadedSchema, String>,
    expires: Instant,
}

/// What one call has spent on schemas that were not in the cache.
#[derive(Default)]
pub struct LoadUsage {
    loads: usize,
    waited: Duration,
}

impl SchemaCache {
    /// The schema, or why it is not available. An expired one is returned while it is loaded again.
    pub fn find(
        self: &Arc<Self>,
        registry: &Arc<HttpService>,
        id: SchemaId,
        usage: &mut LoadUsage,
    ) -> Result<Arc<Schema>, String> {
        let (mut state, now) = (self.state.lock().expect("lock poisoned"), Instant::now());
        // Renewals can wait, and must not take the threads from schemas that are missing.
        let is_busy = !state.loading_since.is_empty();
        if let Some(entry) = state.entries.get(&id)
            && (now < entry.expires || (is_busy && entry.result.is_ok()))
        {
            return entry.schema();
        }
        let since = match state.loading_since.get(&id) {
            Some(since) => Ok(*since),
            None => state.admit_load(usage, now).and_then(|()| {
                self.spawn_load(registry.clone(), id)?;
                Ok(*state.loading_since.entry(id).or_insert(now))
            }),
        };
        if let Some(Ok(schema)) = state.entries.get(&id).map(CacheEntry::schema) {
            return Ok(schema);
        }
        let wait = WAIT_MAX.saturating_sub(usage.waited.max(now - since?));
        if !wait.is_zero() {
            let ended = (self.load_ended)
                .wait_timeout_while(state, wait, |it| it.loading_since.contains_key(&id));
            state = ended.expect("lock poisoned").0;
            usage.waited += now.elapsed();
        }
        let pending = || Err("the Schema Registry has not responded yet; read again".to_owned());
        state
            .entries
            .get(&id)
            .map_or_else(pending, CacheEntry::schema)
    }

    fn spawn_load(
        self: &Arc<Self>,
        registry: Arc<HttpService>,
        id: SchemaId,
    ) -> Result<(), String> {
        static LIMIT: LineLimit = LineLimit::few();
        let cache = self.clone();
        let thread = thread::Builder::new().name("schema-load".into());
        let spawned = thread.stack_size(PARSE_STACK_BYTES).spawn(move || {
            let result = load::schema(&registry, id);
            if let Err(LoadError::Registry(reason)) = &result
                && let Some(more) = LIMIT.due(())
            {
                tracing::warn!(reason = %Quoted(reason), "the console cannot load schemas{more}");
            }
            cache
                .state
                .lock()
                .expect("lock poisoned")
                .end_load(id, result, Instant::now());
            cache.load_ended.notify_all();
        });
        spawned
            .map(drop)
            .map_err(|error| format!("no thread could be started: {error}"))
    }
}

impl CacheState {
    fn end_load(&mut self, id: SchemaId, result: Result<LoadedSchema, LoadError>, now: Instant) {
        self.loading_since.remove(&id);
        let expires = now
            + if result.is_ok() {
                SCHEMA_KEPT_FOR
            } else {
                FAILURE_KEPT_FOR
            };
        let known = self.entries.remove(&id).and_then(|it| it.result.ok());
        let result = result.or_else(|error| match error {
            LoadError::Schema(reason) => Err(reason),
            LoadError::Request(reason) => known.ok_or(reason),
            LoadError::Registry(reason) => {
                self.outage = Some((expires, reason.clone()));
                known.ok_or(reason)
            }
        });
        let entry = CacheEntry { result, expires };
        let mut bytes: usize = self
            .entries
            .values()
            .chain([&entry])
            .map(CacheEntry::text_bytes)
            .sum();
        // Failures leave first, so that records with random ids displace no schema.
        while (self.entries.len() >= ENTRIES_MAX || bytes > TEXT_BYTES_MAX)
            && let Some((&oldest, _)) = self
                .entries
                .iter()
                .min_by_key(|(_, it)| (it.result.is_ok(), it.expires))
        {
            bytes -= self.entries.remove(&oldest).map_or(0, |it| it.text_bytes());
        }
        self.entries.insert(id, entry);
    }

    fn admit_load(&self, usage: &mut LoadUsage, now: Instant) -> Result<(), String> {
        if let Some((_, reason)) = self.outage.as_ref().filter(|(until, _)| now < *until) {
            return Err(reason.clone());
        }
        if self.loading_since.len() >= RUNNING_LOADS_MAX {
            return Err(
                "the Schema Registry has not responded to other requests yet; read again".into(),
            );
        }
        if usage.loads >= LOADS_OF_CALL_MAX {
            return Err(format!(
                "one call loads up to {LOADS_OF_CALL_MAX} schemas; read again"
            ));
        }
        usage.loads += 1;
        Ok(())
    }
}

impl CacheEntry {
    fn schema(&self) -> Result<Arc<Schema>, String> {
        self.result
            .as_ref()
            .map(|it| it.schema.clone())
            .map_err(String::clone)
    }

    fn text_bytes(&self) -> usize {
        self.result.as_ref().map_or(0, |it| it.text_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: SchemaId = SchemaId::Number(0);

    fn loaded(text_bytes: usize) -> Result<LoadedSchema, LoadError> {
        Ok(LoadedSchema {
            schema: Arc::new(Schema::parse("JSON", "{}", &[]).unwrap()),
            text_bytes,
        })
    }

    #[test]
    fn a_schema_outlasts_an_outage_but_not_its_deletion() {
        let (mut state, now) = (CacheState::default(), Instant::now());
        state.end_load(FIRST, loaded(1), now);
        state.end_load(FIRST, Err(LoadError::Registry("down".into())), now);
        assert!(state.entries[&FIRST].result.is_ok());
        let admits = |at| state.admit_load(&mut LoadUsage::default(), at);
        assert_eq!(
            [now, now + FAILURE_KEPT_FOR].map(admits),
            [Err("down".into()), Ok(())]
        );
        state.end_load(FIRST, Err(LoadError::Schema("gone".into())), now);
        assert!(state.entries[&FIRST].result.is_err());
    }

    #[test]
    fn only_schemas_displace_a_schema() {
        let (mut state, now) = (CacheState::default(), Instant::now());
        state.end_load(FIRST, loaded(1), now);
        for id in (1..).map(SchemaId::Number).take(ENTRIES_MAX + 5) {
            state.end_load(
                id,
                Err(LoadError::Schema(String::new())),
                now + SCHEMA_KEPT_FOR,
            );
        }
        assert!(state.entries.len() == ENTRIES_MAX && state.entries.contains_key(&FIRST));
        state.end_load(SchemaId::Number(1), loaded(TEXT_BYTES_MAX), now);
        assert!(!state.entries.contains_key(&FIRST));
    }
}
