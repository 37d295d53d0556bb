//! Sends requests to share coordinators on other brokers.
//!
//! A broker may serve the requests of a connection one after the other, and each waits for replicas. So a group has one
//! request of an API in flight to a broker, and the partitions that arrive meanwhile share the next one.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use broker::peers::Peers;
use broker::shard::Shard;
use coordinator::share::state::Request;
use coordinator::share::wire::Codec;
use logging::rate_limit::LineLimit;
use protocol::api::ApiKey;
use protocol::ids::{BrokerId, PartitionIndex, Uuid};
use ring::event::{OneshotReceiver, OneshotSender};

use super::Outcome;
use crate::coordination::ShardCoordinators;

/// The partitions of one request.
const PARTITIONS_MAX: usize = 1_000;

/// A broker, an API and a group.
type Destination = (BrokerId, ApiKey, Arc<str>);
type Queued = (Request, OneshotSender<Outcome>);
type ByPartition = BTreeMap<(Uuid, PartitionIndex), Queued>;

/// The requests of one shard that are not sent yet. A queue exists while a task sends it.
#[derive(Default)]
pub struct Queues(RefCell<HashMap<Destination, VecDeque<Queued>>>);

/// The receiver gets nothing if the broker does not respond. Dropping it withdraws a request that is not sent yet.
pub fn send(shard: &Rc<Shard>, broker: BrokerId, request: Request) -> OneshotReceiver<Outcome> {
    let (codec, (sender, receiver)) = (Codec::of(&request.operation), ring::event::oneshot());
    let mut queues = ShardCoordinators::of(shard).share_requests.0.borrow_mut();
    let queue = queues
        .entry((broker, codec.api, request.key.group.clone()))
        .or_insert_with_key(|to| {
            ring::spawn(send_queued(shard.clone(), to.clone(), codec));
            VecDeque::new()
        });
    queue.push_back((request, sender));
    receiver
}

async fn send_queued(shard: Rc<Shard>, to: Destination, codec: &'static Codec) {
    let queues = &ShardCoordinators::of(&shard).share_requests.0;
    loop {
        let next = take_next(
            queues
                .borrow_mut()
                .get_mut(&to)
                .expect("only this task removes it"),
        );
        if next.is_empty() || send_request(&shard, to.0, codec, next).await.is_none() {
            queues.borrow_mut().remove(&to);
            return;
        }
    }
}

/// A response has one result for each partition, so a request names it once.
fn take_next(queue: &mut VecDeque<Queued>) -> ByPartition {
    let (mut next, place) = (ByPartition::new(), |it: &Queued| {
        (it.0.key.topic, it.0.key.partition)
    });
    queue.retain(|(_, sender)| !sender.is_closed());
    while let Some(queued) =
        queue.pop_front_if(|it| next.len() < PARTITIONS_MAX && !next.contains_key(&place(it)))
    {
        next.insert(place(&queued), queued);
    }
    next
}

/// Returns `None` without a valid response.
async fn send_request(
    shard: &Shard,
    broker: BrokerId,
    codec: &Codec,
    queued: ByPartition,
) -> Option<()> {
    let queued = queued
        .into_iter()
        .map(|(place, (request, sender))| (request, (place, sender)));
    let (requests, mut senders): (Vec<_>, BTreeMap<_, _>) = queued.unzip();
    let api = (codec.api, 0..=codec.api.spec().version_max);
    let encode = |encoder: &mut _, version| (codec.encode_request)(&requests, encoder, version);
    let received = shard
        .service::<Peers>()
        .send_request(shard, broker, api, encode);
    let outcomes = received.await.ok()?.decode(codec.decode_response).inspect_err(|error| {
        static LINES: LineLimit = LineLimit::few();
        if let Some(more) = LINES.due(broker) {
            tracing::warn!(%broker, %error, "a share coordinator's response is invalid; retrying{more}");
        }
    });
    for (topic, partition, result) in outcomes.ok()? {
        senders.remove(&(topic, partition))?.send(result);
    }
    Some(())
}
