//! Fetch: reads what has changed on the shards that own the partitions, waits for `min.bytes` or `max.wait.ms`, and
//! responds with slices that are sent without copying (KIP-74, 227, 392, 516). Consumers and followers take the same steps:
//!
//! 1. [`Fetches::begin`] takes the session from the `session_cache`. A fetch without one gets a session for itself.
//! 2. The `session` applies what the request names, and finds the shard of each such partition.
//! 3. The fetch is now `running`, and `wait` decides each further step. It orders the shards that have changes to read.
//! 4. There the `session_part` reads the partitions that are named, or that `partition/changes` has marked.
//! 5. If that is not enough, the fetch sleeps until the parts have reported more bytes or one of its `deadlines` has come,
//!    and step 4 is repeated.
//! 6. `response` applies the limits, writes the response, and returns the session to the cache.
//!
//! A request needs no task, a partition that has not changed no work, and a shard without changes usually no message. Large
//! requests, and clients whose records must be converted, are served `in_steps`.

mod authorization;
mod byte_budget;
mod deadlines;
mod down_conversion;
mod in_steps;
mod params;
mod response;
mod running;
mod session;
mod session_cache;
mod session_part;
mod session_topic;
pub mod wait;

use std::cell::{OnceCell, RefCell};
use std::rc::Rc;

use node::state::integer_hash_map::TrustedKeyMap;
use protocol::messages::fetch::in_frame::FetchRequest;

use self::deadlines::Deadlines;
pub(crate) use self::params::FORMAT_2_SINCE;
use self::params::FetchParams;
use self::running::{Fetch, Then};
use self::session_cache::SessionCache;
use self::session_part::{DueParts, PartId, ReadRequest, ReadResponse, SessionPart};
use self::wait::Wait;
use crate::authorizer::RequestAuthorizer;
use crate::handlers::{ApiRow, Forwarding, Pass, RequestOrdering, Weight};
use crate::partition::changes::News;
use crate::request::ApiRequest;
use crate::request::response_queue::PendingResponse;
use crate::shard::lists::Lists;
use crate::shard::services::PerShardService;
use crate::shard::{Shard, ShardId};

/// The row of Fetch in the table of APIs. It is here so that the handler is compiled with the data path. Because of
/// `pass`, usual requests go to [`Fetches::begin`] instead of that handler.
pub static API: ApiRow = ApiRow {
    handler: |shard, request| {
        let authorizer = RequestAuthorizer::new(&shard, &request);
        Box::pin(in_steps::handle(shard, request, authorizer))
    },
    pass: Some(Pass::Fetch),
    order: RequestOrdering::ReadsLogs,
    weight: Weight::Elements(|decoder, version| _ = FetchRequest::decode(decoder, version)),
    forwarding: Forwarding::Never,
    audit: None,
};

/// What one shard has of fetches: the sessions of its connections, and its parts of all sessions. The keys are the numbers
/// of sessions, which are unique on the node.
pub struct Fetches {
    id: ShardId,
    cache: RefCell<SessionCache>,
    /// From the first fetch of a session to its end.
    waits: RefCell<TrustedKeyMap<u64, Wait>>,
    running: RefCell<TrustedKeyMap<u64, Fetch>>,
    deadlines: Deadlines,
    parts: RefCell<TrustedKeyMap<u64, SessionPart>>,
    due: Rc<DueParts>,
    lists: Rc<Lists<Row>>,
}

impl PerShardService for OnceCell<Rc<Fetches>> {}

/// A message between a session and one of its parts.
enum Row {
    // To a part.
    Read(ReadRequest),
    Watch { session: u64, bytes: u64 },
    EndSession(u64),
    // From a part.
    Results(ReadResponse),
    News(PartId, News),
}

impl Fetches {
    pub fn of(shard: &Rc<Shard>) -> &Rc<Fetches> {
        shard.service::<OnceCell<Rc<Fetches>>>().get_or_init(|| {
            let fetches = Rc::new(Fetches {
                id: shard.id,
                cache: RefCell::new(SessionCache::of(shard)),
                waits: RefCell::default(),
                running: RefCell::default(),
                deadlines: Deadlines::default(),
                parts: RefCell::default(),
                due: Rc::default(),
                lists: Lists::start(shard, |there, list| {
                    let this = Fetches::of(there);
                    this.lists.drain(list, |row| this.receive(there, row));
                }),
            });
            ring::spawn(fetches.clone().report_forever(shard.clone()));
            let (this, own) = (fetches.clone(), shard.clone());
            ring::spawn(async move {
                let resume = |session| this.resume(&own, session);
                this.deadlines.expire_forever(&own, resume).await
            });
            let (this, own) = (fetches.clone(), shard.clone());
            ring::spawn(async move {
                own.until_stopping().await;
                this.deadlines.on_stop();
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
            Ok(session) => self.start(shard, session, params, Then::Respond(request, response)),
            Err(error) => response.complete(response::session_error(&request, error)),
        }
    }

    fn send(self: &Rc<Self>, shard: &Rc<Shard>, to: ShardId, row: Row) {
        match to == self.id {
            true => self.receive(shard, row),
            false => self.lists.add(to, row),
        }
    }

    fn receive(self: &Rc<Self>, shard: &Rc<Shard>, row: Row) {
        match row {
            Row::Read(request) => self.read_part(shard, request),
            Row::Watch { session, bytes } => self.watch_part(session, bytes),
            Row::EndSession(session) => self.end_part(session),
            Row::Results(response) => self.on_read(shard, response),
            Row::News(part, news) => self.on_news(shard, part, news),
        }
    }
}
