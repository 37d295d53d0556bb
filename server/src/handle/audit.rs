//! Describes the changes of a request for `node::audit`, from its frame and that of its response.
//!
//! Handlers know nothing of this: a row of the table of APIs names a [`Rule`]. So the lines say what was returned to the client,
//! whether this node has decided, a controller of chiplog or one of Kafka.
//!
//! Invariant: a rule copies only the fields that it names, and never an error message, which may quote a secret.

pub mod cluster;
pub mod groups;
pub mod records;
pub mod security;
pub mod settings;
#[cfg(test)]
mod tests;
pub mod topics;

use std::collections::{BTreeMap, HashMap};
use std::fmt::{Display, Write as _};
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::Arc;

use broker::audit::{AuditRule, Recorder, client_of};
use broker::request::{ApiRequest, SIZE_PREFIX_BYTES};
use broker::shard::Shard;
use config::ServerConfig;
use controller::MetadataImage;
use node::audit::{self, Activity, Client, DETAILS_BYTES_MAX, Event, Outcome, Resource};
use protocol::api::ApiKey;
use protocol::ids::Uuid;
use protocol::messages::header::ResponseHeader;
use protocol::wire::{DecodeError, WireDecoder};

/// The memory for the arrays of a request, which is enough for 50,000 partitions. The shard's heap keeps what the handler has
/// freed, so this adds to it, and the sum must stay within the memory of one request.
const REQUEST_BYTES_MAX: usize = 3 << 20;
/// The memory for the arrays of a response, which grows with its size.
const RESPONSE_BYTES_MIN: usize = 1 << 20;
const RESPONSE_BYTES_MAX: usize = 24 << 20;
/// The lines of one request about changes that were or may have been made, and about failures.
const MADE_MAX: usize = 10_000;
const FAILED_MAX: usize = 100;
/// The outcome of the line that stands for what exceeds these limits.
const NOT_LISTED: Outcome = Outcome::Unknown("NOT_LISTED");

/// The lines that the requests of an API get.
pub struct Rule {
    activity: Activity,
    /// Completes "request to".
    action: &'static str,
    /// Runs on the shard for each request, so it decodes no array.
    applies: fn(&Shard, &ApiRequest) -> bool,
    describe: Describe,
    record: fn(Vec<Event>),
}

type Describe = fn(&Exchange<'_>, &mut Changes) -> Result<(), DecodeError>;
type Decode<'a, T> = fn(&mut WireDecoder<'a>, i16) -> Result<T, DecodeError>;

/// A request and its response.
struct Exchange<'a> {
    api: ApiKey,
    version: i16,
    request: &'a [u8],
    /// With its header.
    response: &'a [u8],
    /// From before the request, so that it has the names of what was deleted.
    image: &'a MetadataImage,
    config: &'a ServerConfig,
}

/// The lines of a request.
struct Changes {
    /// What they have in common.
    template: Event,
    events: Vec<Event>,
    failed: usize,
    omitted: u64,
}

/// The error codes in a response, by what they apply to.
struct Errors<K> {
    of_all: i16,
    by_key: HashMap<K, i16>,
}

impl Rule {
    const fn new(activity: Activity, action: &'static str, describe: Describe) -> Rule {
        Rule {
            activity,
            action,
            applies: |_, _| true,
            describe,
            record: audit::record_changes,
        }
    }

    fn record(&self, client: Client, api: ApiKey, exchange: Option<Exchange<'_>>) {
        let mut changes = Changes::like(Event {
            client: Some(Arc::new(client)),
            operation: api.spec().name,
            ..Event::new(self.activity, self.action)
        });
        match exchange.map(|it| (self.describe)(&it, &mut changes)) {
            None => changes.add_unnamed(Outcome::Failure("CONNECTION_CLOSED"), ""),
            Some(Err(_)) => changes.add_unnamed(NOT_LISTED, "too many elements to list"),
            Some(Ok(())) if changes.omitted > 0 => {
                changes.add_unnamed(NOT_LISTED, &format!("{} more", changes.omitted));
            }
            Some(Ok(())) => {}
        }
        (self.record)(changes.events);
    }
}

impl AuditRule for Rule {
    fn action(&self) -> &'static str {
        self.action
    }

    fn begin(
        &'static self,
        shard: &Shard,
        request: &ApiRequest,
        forwarded_by: Option<IpAddr>,
    ) -> Option<Recorder> {
        if !(self.applies)(shard, request) {
            return None;
        }
        let mut client = client_of(request);
        client.forwarded_by = forwarded_by.map(|it| it.to_canonical());
        let (api, version) = (request.api, request.version());
        let body = request.frame.slice(request.body_at..);
        let (image, config) = (shard.image(), shard.config.clone());
        Some(Box::new(move |response: Option<&[u8]>| {
            let exchange = response.map(|frame| Exchange {
                api,
                version,
                request: &body,
                response: &frame[SIZE_PREFIX_BYTES..],
                image: &image,
                config: &config,
            });
            self.record(client, api, exchange);
        }))
    }
}

impl<'a> Exchange<'a> {
    fn decode<Q, R>(
        &self,
        request: Decode<'a, Q>,
        response: Decode<'a, R>,
    ) -> Result<(Q, R), DecodeError> {
        let mut decoder = WireDecoder::with_budget(self.request, REQUEST_BYTES_MAX);
        let request = request(&mut decoder, self.version)?;
        // A response to CreateTopics has all settings of each topic.
        let budget = (RESPONSE_BYTES_MIN + 2 * self.response.len()).min(RESPONSE_BYTES_MAX);
        let mut decoder = WireDecoder::with_budget(self.response, budget);
        let header_version = self.api.spec().response_header_version(self.version);
        ResponseHeader::decode(&mut decoder, header_version)?;
        Ok((request, response(&mut decoder, self.version)?))
    }

    /// The name of a topic of which a message has the name or the id. An unknown id stands for itself.
    fn topic_name(&self, name: &str, id: Uuid) -> String {
        match self.image.topic_by_id(id) {
            _ if !name.is_empty() || id.is_zero() => name.to_owned(),
            Some(topic) => topic.name.to_string(),
            None => id.to_string(),
        }
    }
}

impl Changes {
    fn like(template: Event) -> Changes {
        Changes {
            template,
            events: Vec::new(),
            failed: 0,
            omitted: 0,
        }
    }

    /// Adds the line of a resource, which is its type and its name.
    fn add(&mut self, (kind, name): (&'static str, &str), error_code: i16, details: &str) {
        let outcome = Outcome::of(error_code);
        let is_failure = matches!(outcome, Outcome::Failure(_));
        let is_full = match is_failure {
            true => self.failed == FAILED_MAX,
            false => self.events.len() - self.failed == MADE_MAX,
        };
        if is_full {
            self.omitted += 1;
            return;
        }
        self.failed += usize::from(is_failure);
        self.events.push(Event {
            resource: Some(Resource::new(kind, name)),
            outcome,
            ..self.template.clone().with_details(details)
        });
    }

    /// Adds a line for each error code that parts of the resource have, and lists those parts after `prefix`.
    fn add_parts(
        &mut self,
        resource: (&'static str, &str),
        prefix: &str,
        parts: impl Iterator<Item = (i16, impl Display)>,
    ) {
        let mut by_error = BTreeMap::new();
        for (error_code, part) in parts {
            push(by_error.entry(error_code).or_default(), part);
        }
        for (error_code, parts) in by_error {
            self.add(resource, error_code, &format!("{prefix} {parts}"));
        }
    }

    fn add_unnamed(&mut self, outcome: Outcome, details: &str) {
        let event = self.template.clone().with_details(details);
        self.events.push(Event { outcome, ..event });
    }
}

impl<K: Hash + Eq> Errors<K> {
    /// Of the results of a key that is repeated, a success counts.
    fn new(of_all: i16, results: impl Iterator<Item = (K, i16)>) -> Errors<K> {
        let mut by_key = HashMap::new();
        for (key, code) in results {
            let known = by_key.entry(key).or_insert(code);
            *known = if code == 0 { 0 } else { *known };
        }
        Errors { of_all, by_key }
    }

    fn of(&self, key: &K) -> i16 {
        match self.of_all {
            0 => self.by_key.get(key).copied().unwrap_or(0),
            error => error,
        }
    }
}

/// Separates items by commas, and leaves out those for which a line has no room.
fn listed(items: impl IntoIterator<Item = impl Display>) -> String {
    let mut list = String::new();
    items.into_iter().for_each(|item| push(&mut list, item));
    list
}

fn push(list: &mut String, item: impl Display) {
    if list.len() <= DETAILS_BYTES_MAX {
        let separator = if list.is_empty() { "" } else { ", " };
        write!(list, "{separator}{item}").expect("a string takes everything");
    }
}
