//! Produce: passes each batch to the shard that owns its partition, and responds when all have their outcomes (KIP-98,
//! KIP-467, KIP-516, KIP-890, KIP-951).
//!
//! The steps of a produce with acks=all:
//! 1. [`Produces::begin`] lets `check` decide about the request and each partition. The request then waits in a table.
//! 2. Batches for another shard go there in its list of this turn. Those of this shard take the next step at once.
//! 3. `shard_requests/append_records` rejects a partition that this node does not lead with `min.insync.replicas` in sync.
//! 4. `partition/append_as_leader` checks the batches and queues them in the log.
//! 5. `partition/log_writer` starts the writes of all queues at the end of the turn, and other threads make them. When they
//!    have ended, it wakes the followers' fetches. A write that waits for a sync does so earlier (`partition/offer_unsynced`).
//! 6. The followers append the records and fetch again (`replica_fetcher` lists those steps).
//! 7. With the last of these fetches `partition/advance_high_watermark` advances the high watermark.
//! 8. `partition/pending_appends` returns the outcome to the shard of the request, in a list like that of step 2. With the last
//!    outcome `respond` writes the response.
//!
//! A request needs no task, and a partition no allocation. Large requests and transactions are served `in_steps`.
//!
//! Invariant: the batches of all requests reach another shard through one list, so none overtakes an earlier one.

mod check;
mod check_records;
mod in_steps;
mod respond;

use std::borrow::Cow;
use std::cell::{OnceCell, RefCell};
use std::rc::{Rc, Weak};

use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::produce::{ProduceRequest, TopicProduceData, in_frame};
use slab::Slab;

use self::check::{Checker, Head};
use self::respond::{Response, ResponseStep};
use crate::authorizer::RequestAuthorizer;
use crate::handlers::{ApiRow, Forwarding, Pass, RequestOrdering, Weight};
use crate::partition::{AppendOutcome, AppendOutcomes};
use crate::partition_walker::Step;
use crate::request::ApiRequest;
use crate::request::response_queue::PendingResponse;
use crate::shard::lists::Lists;
use crate::shard::messaging::{Channel, ShardMessage};
use crate::shard::services::PerShardService;
use crate::shard::{Shard, ShardId};
use crate::shard_requests::append_records::{AppendParams, PartitionToAppend};

/// The number of steps that the unused lists of a shard may have room for.
const SPARE_STEPS_MAX: usize = 16 * 1024;

/// The row of Produce in the table of APIs. It is here so that the handler is compiled with the data path. Because of
/// `pass`, usual requests go to [`Produces::begin`] instead of that handler.
pub static API: ApiRow = ApiRow {
    handler: |shard, request| {
        let authorizer = RequestAuthorizer::new(&shard, &request);
        Box::pin(in_steps::handle(shard, request, authorizer))
    },
    pass: Some(Pass::Produce),
    order: RequestOrdering::Appends,
    weight: Weight::Elements(|decoder, version| {
        _ = in_frame::ProduceRequest::decode(decoder, version)
    }),
    forwarding: Forwarding::Never,
    audit: None,
};

/// The produce requests of one shard's connections.
pub struct Produces {
    shard: Weak<Shard>,
    waiting: RefCell<Slab<Waiting>>,
    spare: RefCell<Vec<Vec<ResponseStep<'static>>>>,
    lists: Rc<Lists<Row>>,
}

impl PerShardService for OnceCell<Rc<Produces>> {}

/// What the checks and the response need of a topic in a request. Since version 13 it has only the id, and before only the name.
struct Topic<'a> {
    name: Cow<'a, str>,
    id: Uuid,
    partitions: usize,
}

struct Waiting {
    /// In the order of the request, which is not decoded again.
    steps: Vec<ResponseStep<'static>>,
    acks: i16,
    topics: usize,
    /// The number of partitions without an outcome.
    missing: usize,
    /// `None` while its partitions are passed on.
    request: Option<(ApiRequest, PendingResponse)>,
}

/// What goes from one shard to another.
enum Row {
    Append(Place, PartitionToAppend, AppendParams),
    Outcome(Place, AppendOutcome),
    /// The batches of a request that is served `in_steps`. Its task gets the response.
    Request(ShardMessage),
}

/// Where an outcome belongs: a shard, the key of a request there, and the number of a step in its response.
#[derive(Clone, Copy)]
struct Place(usize);

impl Produces {
    pub fn of(shard: &Rc<Shard>) -> &Rc<Produces> {
        shard.service::<OnceCell<Rc<Produces>>>().get_or_init(|| {
            Rc::new(Produces {
                shard: Rc::downgrade(shard),
                waiting: RefCell::default(),
                spare: RefCell::default(),
                lists: Lists::start(shard, |there, list| {
                    let this = Produces::of(there);
                    this.lists.drain(list, |row| match row {
                        Row::Append(place, part, params) => {
                            part.append(there, params, this.clone(), place.0)
                        }
                        Row::Outcome(place, outcome) => this.complete(there, place, outcome),
                        Row::Request(serve) => serve(there),
                    });
                }),
            })
        })
    }

    /// Starts a request that is not large and has no transactional id. Its arrays are decoded at once.
    pub fn begin(
        self: &Rc<Self>,
        shard: &Shard,
        mut request: ApiRequest,
        response: PendingResponse,
    ) {
        let body = match request.body(ProduceRequest::decode) {
            Ok(body) => body,
            Err(reason) => return response.complete(Err(reason)),
        };
        let authorizer = RequestAuthorizer::new(shard, &request);
        let head = Head {
            transactional_id: body.transactional_id.as_deref(),
            acks: body.acks,
            timeout_ms: body.timeout_ms,
        };
        let mut checker = Checker::new(shard, &request, &authorizer, head);
        let parts = body.topic_data.iter().flat_map(|it| &it.partition_data);
        parts.for_each(|part| checker.find_transaction(part));
        let (key, mut number) = (self.add_waiting(&body), 0);
        for data in &body.topic_data {
            let topic = checker.topic(Topic::of(data, Cow::Borrowed(&data.name)));
            for (at, part) in data.partition_data.iter().enumerate() {
                let place = Place::new(shard.id, key, number + 1 + at);
                match checker.partition(&topic, part) {
                    Ok((own, part)) if own == shard.id => {
                        part.append(shard, checker.params(), self.clone(), place.0)
                    }
                    Ok((other, part)) => self
                        .lists
                        .add(other, Row::Append(place, part, checker.params())),
                    Err(rejected) => self.complete(shard, place, rejected),
                }
            }
            number += data.partition_data.len() + 2;
        }
        drop(checker);
        drop(body);
        // The batches keep the frame until they are written, and the wait for the followers takes no memory.
        request.release_body();
        self.waiting.borrow_mut()[key].request = Some((request, response));
        self.respond_if_complete(shard, key);
    }

    /// Each topic has a step, one for each partition, and one for its end.
    fn add_waiting(&self, body: &ProduceRequest<'_>) -> usize {
        let (mut steps, topics) = (
            self.spare.borrow_mut().pop().unwrap_or_default(),
            body.topic_data.len(),
        );
        for data in &body.topic_data {
            steps.push(Step::Topic(Topic::of(data, data.name.to_string().into())));
            let unknown =
                |index| Step::Partition((index, AppendOutcome::rejected(ErrorCode::None)));
            steps.extend(data.partition_data.iter().map(|it| unknown(it.index)));
            steps.push(Step::End);
        }
        self.waiting.borrow_mut().insert(Waiting {
            missing: steps.len() - 2 * topics,
            steps,
            acks: body.acks,
            topics,
            request: None,
        })
    }

    /// On the shard of the request.
    fn complete(&self, shard: &Shard, place: Place, outcome: AppendOutcome) {
        let mut all = self.waiting.borrow_mut();
        let waiting = &mut all[place.key()];
        let Step::Partition((_, slot)) = &mut waiting.steps[place.number()] else {
            unreachable!("only partitions have outcomes")
        };
        *slot = outcome;
        waiting.missing -= 1;
        drop(all);
        self.respond_if_complete(shard, place.key());
    }

    fn respond_if_complete(&self, shard: &Shard, key: usize) {
        let mut all = self.waiting.borrow_mut();
        let is_complete = all[key].missing == 0;
        let Some((request, response)) = all[key].request.take_if(|_| is_complete) else {
            return;
        };
        let Waiting {
            mut steps,
            acks,
            topics,
            ..
        } = all.remove(key);
        let write = || {
            let mut body = Response::begin(shard, &request, acks, topics, steps.len());
            steps.drain(..).for_each(|step| body.add(step));
            body.finish()
        };
        response.complete(request.quotas.measure(&shard.quotas, write));
        let mut spare = self.spare.borrow_mut();
        if (spare.len() + 1) * steps.capacity() <= SPARE_STEPS_MAX {
            spare.push(steps);
        }
    }
}

impl<'a> Topic<'a> {
    fn of(data: &TopicProduceData<'_>, name: Cow<'a, str>) -> Self {
        Topic {
            name,
            id: data.topic_id,
            partitions: data.partition_data.len(),
        }
    }
}

impl Channel for Produces {
    fn post(&self, to: ShardId, message: ShardMessage) {
        self.lists.add(to, Row::Request(message));
    }
}

impl AppendOutcomes for Produces {
    fn put(self: Rc<Self>, slot: usize, outcome: AppendOutcome) {
        let (place, Some(shard)) = (Place(slot), self.shard.upgrade()) else {
            return;
        };
        match place.shard() {
            own if own == shard.id => self.complete(&shard, place, outcome),
            other => self.lists.add(other, Row::Outcome(place, outcome)),
        }
    }
}

/// Shards and the steps of a request that is not large need 16 bits each.
impl Place {
    fn new(shard: ShardId, key: usize, number: usize) -> Place {
        assert!((shard.0 | number) >> 16 == 0, "step {number} on {shard:?}");
        Place(key << 32 | shard.0 << 16 | number)
    }

    fn key(self) -> usize {
        self.0 >> 32
    }

    fn shard(self) -> ShardId {
        ShardId(usize::from((self.0 >> 16) as u16))
    }

    fn number(self) -> usize {
        usize::from(self.0 as u16)
    }
}
