//! Collects what the coordinators of several shards have for another broker, so that it shares requests.
//!
//! A broker may serve the requests of a connection one after the other, and each of these waits for replicas. So, as in Kafka,
//! one request of a queue is in flight, and the elements that arrive meanwhile share the next one. A queue is on the shard
//! that has its connection.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::Hash;
use std::rc::Rc;

use broker::outbound::connection::OutboundError;
use broker::peers;
use broker::shard::Shard;
use broker::shard::messaging::PendingTask;
use logging::rate_limit::LineLimit;
use protocol::api::ApiKey;
use protocol::ids::BrokerId;
use ring::event::{OneshotSender, oneshot};

use super::ShardCoordinators;

/// A request has at most this many partitions, unless its first element has more.
const PARTITIONS_MAX: usize = 4096;

/// A part of a request to another broker.
pub trait Element: Send + Sized + 'static {
    /// What the elements of a request have in common, besides their API.
    type Queue: Clone + Eq + Hash + Send;
    /// What names an element in the response. A request has each key once.
    type Key: Ord;
    type Result: Send + 'static;

    /// The elements of one request.
    const COUNT_MAX: usize;

    fn queues(coordinators: &ShardCoordinators) -> &Queues<Self>;

    fn queue(&self) -> (ApiKey, Self::Queue);

    fn key(&self) -> Self::Key;

    fn partitions(&self) -> usize;

    /// Sends one request, whose elements are sorted by their keys. Returns `None` without a valid response.
    async fn send(shard: &Shard, broker: BrokerId, elements: Vec<Self>) -> Option<Results<Self>>;
}

/// What a response has for the elements of its request.
pub type Results<E> = Vec<(<E as Element>::Key, <E as Element>::Result)>;

/// Each element belongs to a task that waits for its result.
type Queued<E> = (E, OneshotSender<<E as Element>::Result>);
type Destination<E> = (BrokerId, ApiKey, <E as Element>::Queue);

/// The elements on one shard that are not sent yet. A queue exists while a task sends it.
pub struct Queues<E: Element>(RefCell<HashMap<Destination<E>, VecDeque<Queued<E>>>>);

impl<E: Element> Default for Queues<E> {
    fn default() -> Self {
        Self(RefCell::default())
    }
}

/// The result is `None` if the broker gives none. Dropping the future withdraws an element that is not sent yet.
pub fn send<E: Element>(
    shard: &Rc<Shard>,
    broker: BrokerId,
    element: E,
) -> PendingTask<Option<E::Result>> {
    let (api, queue) = element.queue();
    shard.run_on(peers::shard_for(shard, broker, api), async move |there| {
        let (sender, result) = oneshot();
        let queues = &E::queues(ShardCoordinators::of(&there)).0;
        let start = |to: &Destination<E>| {
            ring::spawn(send_queued::<E>(there.clone(), to.clone()));
            VecDeque::new()
        };
        (queues.borrow_mut().entry((broker, api, queue)))
            .or_insert_with_key(start)
            .push_back((element, sender));
        result.await
    })
}

/// The decoded response of `broker`. Logs why it is not valid.
pub fn valid<T>(broker: BrokerId, api: ApiKey, decoded: Result<T, OutboundError>) -> Option<T> {
    static LINES: LineLimit = LineLimit::few();
    let log = |error: &OutboundError| {
        if let Some(more) = LINES.due((broker, api.code())) {
            tracing::warn!(%broker, request = ?api, %error, "a broker's response is invalid; retrying{more}");
        }
    };
    decoded.inspect_err(log).ok()
}

/// Sends requests until the queue is empty. After a failure the rest gets no result either: it would only wait for the same timeout again.
async fn send_queued<E: Element>(shard: Rc<Shard>, to: Destination<E>) {
    let queues = &E::queues(ShardCoordinators::of(&shard)).0;
    loop {
        let next = queues.borrow_mut().get_mut(&to).map(take_next);
        let next = next.expect("only this task removes its queue").into_iter();
        let next = next.map(|(key, (element, sender))| (element, (key, sender)));
        let (elements, mut senders): (Vec<_>, BTreeMap<_, _>) = next.unzip();
        if elements.is_empty() {
            break;
        }
        let Some(results) = E::send(&shard, to.0, elements).await else {
            break;
        };
        for (key, result) in results {
            if let Some(sender) = senders.remove(&key) {
                sender.send(result);
            }
        }
    }
    queues.borrow_mut().remove(&to);
}

/// The elements of the next request. Those with the same key keep their order.
fn take_next<E: Element>(queue: &mut VecDeque<Queued<E>>) -> BTreeMap<E::Key, Queued<E>> {
    let (mut next, mut partitions) = (BTreeMap::new(), 0);
    queue.retain(|(_, sender)| !sender.is_closed());
    while let Some(queued) = queue.pop_front_if(|(element, _)| {
        let fits = next.len() < E::COUNT_MAX && partitions + element.partitions() <= PARTITIONS_MAX;
        next.is_empty() || fits && !next.contains_key(&element.key())
    }) {
        partitions += queued.0.partitions();
        next.insert(queued.0.key(), queued);
    }
    next
}

#[cfg(test)]
mod tests {
    use protocol::messages::add_partitions_to_txn::{
        AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
    };

    use super::*;

    /// The number of transactions in each request. One without partitions is withdrawn.
    fn requests(transactions: impl IntoIterator<Item = (impl ToString, usize)>) -> Vec<usize> {
        let (mut queue, mut receivers) = (VecDeque::new(), Vec::new());
        for (id, partitions) in transactions {
            let transaction = AddPartitionsToTxnTransaction {
                transactional_id: id.to_string().into(),
                topics: vec![AddPartitionsToTxnTopic {
                    name: "topic".into(),
                    partitions: vec![0; partitions],
                }],
                ..Default::default()
            };
            let (sender, receiver) = oneshot();
            queue.push_back((transaction, sender));
            receivers.extend((partitions > 0).then_some(receiver));
        }
        let counts = std::iter::repeat_with(|| take_next(&mut queue).len());
        counts.take_while(|count| *count > 0).collect()
    }

    #[test]
    fn a_request_has_each_key_once() {
        assert_eq!(
            requests(["a", "b", "a", "c", "c"].map(|id| (id, 1))),
            [2, 2, 1]
        );
    }

    #[test]
    fn a_request_has_a_limited_size() {
        assert_eq!(requests((0..300).map(|id| (id, 1))), [256, 44]);
        let partitions = [1, PARTITIONS_MAX - 1, 1, PARTITIONS_MAX + 1, 1];
        assert_eq!(requests((0..).zip(partitions)), [2, 1, 1, 1]);
    }

    #[test]
    fn a_withdrawn_element_is_not_sent() {
        assert_eq!(requests([("a", 0), ("a", 1), ("b", 0)]), [1]);
    }
}
