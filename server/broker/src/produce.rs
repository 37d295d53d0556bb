//! Produce: passes each batch to the shard that owns its partition, and responds when all have their outcomes (KIP-98,
//! KIP-467, KIP-516, KIP-890, KIP-951).
//!
//! The steps of a produce with acks=all:
//! 1. [`Produces::begin`] lets `check` decide about the request and each partition. The request becomes a row of a slab.
//! 2. Batches for another shard go there in its list of this turn. Those of this shard are appended at once.
//! 3. `shard_requests/append_records` rejects a partition that this node does not lead with `min.insync.replicas` in sync.
//! 4. `partition/append_as_leader` checks the batches and queues them in the log.
//! 5. `partition/log_writer` writes all queues at the end of the turn, and wakes the followers' fetches.
//! 6. The followers append the records and fetch again (`replica_fetcher` lists those steps).
//! 7. With the last of these fetches `partition/advance_high_watermark` advances the high watermark.
//! 8. `partition/pending_appends` puts the outcome into the row. With the last one `respond` writes the response.
//!
//! A request needs no task, and a partition no allocation. Large requests and transactions are served `in_steps`.

mod check;
mod check_records;
mod in_steps;
mod respond;

use std::cell::{OnceCell, RefCell};
use std::rc::{Rc, Weak};

use protocol::error::ErrorCode;
use protocol::messages::produce::in_frame::ProduceRequest;
use slab::Slab;

use self::check::Checker;
use crate::authorizer::RequestAuthorizer;
use crate::handlers::{ApiRow, Forwarding, Pass, RequestOrdering, Weight};
use crate::partition::{AppendOutcome, AppendOutcomes};
use crate::request::ApiRequest;
use crate::request::response_queue::PendingResponse;
use crate::shard::lists::Lists;
use crate::shard::services::PerShardService;
use crate::shard::{Shard, ShardId};
use crate::shard_requests::append_records::{AppendParams, PartitionToAppend};

/// The number of outcomes that the unused lists of a shard may have room for.
const SPARE_OUTCOMES_MAX: usize = 16 * 1024;

/// The row of Produce in the table of APIs. It is here so that the handler is compiled with the data path.
pub static API: ApiRow = ApiRow {
    handler: |shard, request| {
        let authorizer = RequestAuthorizer::new(&shard, &request);
        Box::pin(in_steps::handle(shard, request, authorizer))
    },
    pass: Some(Pass::Produce),
    order: RequestOrdering::Appends,
    weight: Weight::Elements(|decoder, version| ProduceRequest::decode(decoder, version).is_ok()),
    forwarding: Forwarding::Never,
};

/// The produce requests of one shard's connections.
pub struct Produces {
    shard: Weak<Shard>,
    waiting: RefCell<Slab<Waiting>>,
    spare: RefCell<Vec<Vec<AppendOutcome>>>,
    lists: Rc<Lists<Row>>,
}

impl PerShardService for OnceCell<Rc<Produces>> {}

struct Waiting {
    /// In the order of the request.
    outcomes: Vec<AppendOutcome>,
    missing: usize,
    /// `None` while its partitions are passed on.
    request: Option<(ApiRequest, PendingResponse)>,
}

/// What goes from one shard to another.
enum Row {
    Append(Place, PartitionToAppend, AppendParams),
    Outcome(Place, AppendOutcome),
}

/// Where an outcome belongs: a shard, the key of a request there, and the number of a partition in it.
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
                    });
                }),
            })
        })
    }

    /// Starts a request that is not large and has no transactional id.
    pub fn begin(self: &Rc<Self>, shard: &Shard, request: ApiRequest, response: PendingResponse) {
        let body = match request.body(ProduceRequest::decode) {
            Ok(body) => body,
            Err(reason) => return response.complete(Err(reason)),
        };
        let authorizer = RequestAuthorizer::new(shard, &request);
        let mut checker = Checker::new(shard, &request, &authorizer, &body);
        let mut count = 0;
        for topic in body.topic_data.iter() {
            count += topic.partition_data.len();
            (topic.partition_data.iter()).for_each(|part| checker.find_transaction(&part));
        }
        let key = self.add_waiting(count);
        let mut number = 0;
        for topic in body.topic_data.iter() {
            let topic_check = checker.topic(&topic);
            for part in topic.partition_data.iter() {
                let place = Place::new(shard.id, key, number);
                number += 1;
                match checker.partition(&topic_check, &part) {
                    Ok((own, part)) if own == shard.id => {
                        part.append(shard, checker.params(), self.clone(), place.0)
                    }
                    Ok((other, part)) => self
                        .lists
                        .add(other, Row::Append(place, part, checker.params())),
                    Err(rejected) => self.complete(shard, place, rejected),
                }
            }
        }
        drop(checker);
        self.waiting.borrow_mut()[key].request = Some((request, response));
        self.respond_if_complete(shard, key);
    }

    fn add_waiting(&self, partitions: usize) -> usize {
        let mut outcomes = self.spare.borrow_mut().pop().unwrap_or_default();
        outcomes.resize(partitions, AppendOutcome::rejected(ErrorCode::None));
        self.waiting.borrow_mut().insert(Waiting {
            outcomes,
            missing: partitions,
            request: None,
        })
    }

    /// On the shard of the request.
    fn complete(&self, shard: &Shard, place: Place, outcome: AppendOutcome) {
        let mut all = self.waiting.borrow_mut();
        let waiting = &mut all[place.key()];
        waiting.outcomes[place.number()] = outcome;
        waiting.missing -= 1;
        drop(all);
        self.respond_if_complete(shard, place.key());
    }

    fn respond_if_complete(&self, shard: &Shard, key: usize) {
        let mut all = self.waiting.borrow_mut();
        if all[key].missing > 0 {
            return;
        }
        let Some((request, response)) = all[key].request.take() else {
            return;
        };
        let mut outcomes = all.remove(key).outcomes;
        let write = || respond::whole(shard, &request, outcomes.drain(..));
        response.complete(request.quotas.measure(&shard.quotas, write));
        let mut spare = self.spare.borrow_mut();
        if (spare.len() + 1) * outcomes.capacity() <= SPARE_OUTCOMES_MAX {
            spare.push(outcomes);
        }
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

/// Shards and the partitions of a request that is not large need 16 bits each.
impl Place {
    fn new(shard: ShardId, key: usize, number: usize) -> Place {
        assert!(
            (shard.0 | number) >> 16 == 0,
            "partition {number} on {shard:?}"
        );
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
