//! Fetch: reads what has changed on the shards that own the partitions, waits for `min.bytes` or `max.wait.ms`, and
//! responds with slices that are sent without copying (KIP-74, 227, 392, 516). Consumers and followers take the same steps:
//!
//! 1. [`Fetches::begin`] takes the session from the `session_cache`. A fetch without one gets a session for itself.
//! 2. The `session` applies what the request names, and finds the shard of each such partition.
//! 3. The fetch becomes a row of a slab, and `wait` asks each of these shards for its changes.
//! 4. There `read_changes` reads the partitions that are named, or that `partition/changes` has marked.
//! 5. `wait` decides whether that is enough. If not, a shard wakes the fetch when it has more, and step 3 is repeated.
//! 6. `response` applies the limits, writes the response, and returns the session to the cache.
//!
//! A usual consumer, which waits for any record, takes two shortcuts. A shard that has more *pushes* its results instead of
//! waking the fetch. And a shard from which the consumer has all records is neither woken nor waited for in step 3.
//!
//! A request needs no task, and a partition that has not changed no work. Large requests, and clients whose records must be
//! converted, are served `in_steps`.

mod authorization;
mod byte_budget;
mod down_conversion;
mod in_steps;
mod params;
mod read_changes;
pub mod response;
mod session;
mod session_cache;
mod session_topic;
mod wait;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Instant;

use node::state::integer_hash_map::TrustedKeyMap;
use protocol::messages::fetch::in_frame::FetchRequest;
use ring::event::LocalNotify;
use slab::Slab;

pub(crate) use self::params::FORMAT_2_SINCE;
use self::params::FetchParams;
use self::read_changes::{SessionPart, ShardRead};
use self::session_cache::SessionCache;
use self::wait::{Fetch, Then};
use crate::authorizer::RequestAuthorizer;
use crate::handlers::{ApiRow, Forwarding, Pass, RequestOrdering, Weight};
use crate::request::ApiRequest;
use crate::request::response_queue::PendingResponse;
use crate::shard::lists::Lists;
use crate::shard::services::PerShardService;
use crate::shard::{Shard, ShardId};

/// The row of Fetch in the table of APIs. It is here so that the handler is compiled with the data path.
pub static API: ApiRow = ApiRow {
    handler: |shard, request| {
        let authorizer = RequestAuthorizer::new(&shard, &request);
        Box::pin(in_steps::handle(shard, request, authorizer))
    },
    pass: Some(Pass::Fetch),
    order: RequestOrdering::ReadsLogs,
    weight: Weight::Elements(|decoder, version| _ = FetchRequest::decode(decoder, version)),
    forwarding: Forwarding::Never,
};

/// What one shard has of fetches: those of its connections, and its part of all sessions.
pub struct Fetches {
    id: ShardId,
    cache: RefCell<SessionCache>,
    running: RefCell<Slab<Fetch>>,
    /// By the number of their session.
    parts: RefCell<TrustedKeyMap<u64, SessionPart>>,
    lists: Rc<Lists<Row>>,
    /// Each with the key of a fetch that waits.
    deadlines: RefCell<BTreeSet<(Instant, usize)>>,
    /// When `expire_forever` looks at `deadlines` next.
    timer: Cell<Option<Instant>>,
    timer_changed: LocalNotify,
    woken: Rc<Woken>,
}

impl PerShardService for OnceCell<Rc<Fetches>> {}

/// What `wake_forever` is to look at.
#[derive(Default)]
struct Woken {
    /// The sessions whose parts have got what their fetches lack.
    parts: RefCell<Vec<u64>>,
    added: LocalNotify,
}

/// Identifies a running fetch on all shards.
#[derive(Clone, Copy, PartialEq, Eq)]
struct FetchId {
    shard: ShardId,
    /// In `running` there.
    key: usize,
    /// The number of its session, which no other session of the node has.
    session: u64,
    /// Its number in that session.
    number: u64,
}

/// What goes from one shard to another.
enum Row {
    Read(Box<ShardRead>),
    /// The same with the results.
    Done(Box<ShardRead>),
    Wake(FetchId),
    EndSession(u64),
}

impl Fetches {
    pub fn of(shard: &Rc<Shard>) -> &Rc<Fetches> {
        shard.service::<OnceCell<Rc<Fetches>>>().get_or_init(|| {
            let fetches = Rc::new(Fetches {
                id: shard.id,
                cache: RefCell::new(SessionCache::of(shard)),
                running: RefCell::default(),
                parts: RefCell::default(),
                lists: Lists::start(shard, |there, list| {
                    let this = Fetches::of(there);
                    this.lists.drain(list, |row| this.receive(there, row));
                }),
                deadlines: RefCell::default(),
                timer: Cell::new(None),
                timer_changed: LocalNotify::new(),
                woken: Rc::default(),
            });
            ring::spawn(fetches.clone().wake_forever(shard.clone()));
            ring::spawn(fetches.clone().expire_forever(shard.clone()));
            let (this, shard) = (fetches.clone(), shard.clone());
            ring::spawn(async move {
                shard.until_stopping().await;
                this.timer_changed.notify();
            });
            fetches
        })
    }

    /// Starts a request that is not large, of a client that supports batches.
    pub fn begin(
        self: &Rc<Self>,
        shard: &Rc<Shard>,
        request: ApiRequest,
        response: PendingResponse,
    ) {
        let body = match request.body(FetchRequest::decode) {
            Ok(body) => body,
            Err(reason) => return response.complete(Err(reason)),
        };
        let authorizer = RequestAuthorizer::new(shard, &request);
        let Some(authorizer) = authorization::for_topics(&request, &body, authorizer) else {
            return ring::spawn(async move {
                response.complete(authorization::deny_follower(&request).await)
            });
        };
        let opened = self.open(shard, &request, &body).and_then(|mut session| {
            for topic in body.topics.iter() {
                session.add(shard, &topic, topic.partitions.iter());
            }
            session.forget(&body);
            session.route(shard, &authorizer);
            session.check_size()
        });
        let params = FetchParams::of(shard, &request, &body);
        match opened {
            Ok(session) => _ = self.start(shard, session, params, Then::Respond(request, response)),
            Err(error) => response.complete(response::session_error(&request, error)),
        }
    }

    fn receive(self: &Rc<Self>, shard: &Rc<Shard>, row: Row) {
        match row {
            Row::Read(read) => self.read_for(shard, read),
            Row::Done(read) => self.on_read(shard, read),
            Row::Wake(fetch) => self.wake(shard, fetch),
            Row::EndSession(session) => self.end_part(session),
        }
    }
}
