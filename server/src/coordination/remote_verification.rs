//! Verifies with the transaction coordinator on another broker that partitions are part of a producer's
//! transaction, or adds them (KIP-890).
//!
//! A broker serves the requests of a connection one after the other, and adding waits for replicas. So a shard has one
//! request in flight to each broker, and the transactions that arrive meanwhile share the next one.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::rc::Rc;

use broker::outbound::connection::error_of;
use broker::peers::{PeerError, Peers};
use broker::shard::Shard;
use broker::transaction::{ProduceTransaction, Verification};
use config::request_versions::ADD_PARTITIONS_TO_TXN;
use coordinator::transaction::TxnTopicPartition;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex};
use protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ring::event::OneshotSender;

use super::ShardCoordinators;

/// The transactions of one request.
const TRANSACTIONS_MAX: usize = 256;

/// A transaction that waits for the next request, and where its result goes.
type Queued = (
    AddPartitionsToTxnTransaction<'static>,
    OneshotSender<Verification>,
);

/// The verifications of one shard that are not sent yet.
#[derive(Default)]
pub struct RemoteVerifications {
    /// A broker has a queue while a task sends to it. Each element belongs to a client's request in progress.
    queues: RefCell<HashMap<BrokerId, VecDeque<Queued>>>,
}

/// Asks the coordinator. With version 2 that is repeated for a while if the previous transaction has not ended.
pub async fn verify(
    shard: &Rc<Shard>,
    coordinator: BrokerId,
    transaction: &ProduceTransaction,
    partitions: &BTreeSet<TxnTopicPartition>,
) -> Verification {
    let settings = &shard.config.transactions;
    let deadline = ring::timer::now() + settings.add_partitions_wait_max;
    loop {
        let (sender, result) = ring::event::oneshot();
        enqueue(
            shard,
            coordinator,
            (requested(transaction, partitions), sender),
        );
        let result = result
            .await
            .unwrap_or(Err(ErrorCode::CoordinatorNotAvailable));
        let is_concurrent =
            |(_, error): &(_, ErrorCode)| *error == ErrorCode::ConcurrentTransactions;
        let repeats = transaction.version.bumps_epoch()
            && result.as_ref().is_ok_and(|it| it.iter().any(is_concurrent));
        let left = deadline.saturating_duration_since(ring::timer::now());
        if !repeats || left.is_zero() {
            return result;
        }
        ring::timer::sleep(left.min(settings.add_partitions_backoff)).await;
    }
}

fn enqueue(shard: &Rc<Shard>, coordinator: BrokerId, queued: Queued) {
    let mut queues = ShardCoordinators::of(shard)
        .verifications
        .queues
        .borrow_mut();
    let is_sending = queues.contains_key(&coordinator);
    queues.entry(coordinator).or_default().push_back(queued);
    drop(queues);
    if !is_sending {
        ring::spawn(send_queued(shard.clone(), coordinator));
    }
}

/// Sends requests until the queue is empty. A transaction whose sender is dropped gets COORDINATOR_NOT_AVAILABLE.
async fn send_queued(shard: Rc<Shard>, coordinator: BrokerId) {
    let queues = &ShardCoordinators::of(&shard).verifications.queues;
    loop {
        let next = take_next(queues.borrow_mut().entry(coordinator).or_default());
        // After a failure the rest would only wait for the same timeout again.
        if next.is_empty() || send_request(&shard, coordinator, next).await.is_none() {
            let rest = queues.borrow_mut().remove(&coordinator);
            return drop(rest);
        }
    }
}

/// The transactions of the next request, in which an id may occur only once.
fn take_next(queue: &mut VecDeque<Queued>) -> Vec<Queued> {
    let mut ids = HashSet::new();
    let first = queue.iter().take(TRANSACTIONS_MAX);
    let count = first
        .take_while(|(it, _)| ids.insert(it.transactional_id.as_ref()))
        .count();
    queue.drain(..count).collect()
}

/// Returns `None` without a valid response.
async fn send_request(shard: &Shard, coordinator: BrokerId, queued: Vec<Queued>) -> Option<()> {
    let (transactions, senders): (Vec<_>, Vec<_>) = queued.into_iter().unzip();
    let request = AddPartitionsToTxnRequest {
        transactions,
        ..Default::default()
    };
    let peers = shard.service::<Peers>();
    let api = (
        ApiKey::AddPartitionsToTxn,
        ADD_PARTITIONS_TO_TXN..=ADD_PARTITIONS_TO_TXN,
    );
    let encode = |encoder: &mut _, version| request.encode(encoder, version);
    let received = match peers.send_request(shard, coordinator, api, encode).await {
        Ok(received) => received,
        // As in Kafka, transactions are not verified until the coordinator is upgraded. Adding cannot be skipped.
        Err(PeerError::Unsupported(..)) => {
            for (transaction, sender) in request.transactions.iter().zip(senders) {
                let skipped = transaction.verify_only.then(Vec::new);
                sender.send(skipped.ok_or(ErrorCode::UnsupportedVersion));
            }
            return Some(());
        }
        Err(_) => return None,
    };
    let response = received.decode(AddPartitionsToTxnResponse::decode).ok()?;
    let results = response.results_by_transaction.iter();
    let results: HashMap<&str, _> = results.map(|it| (&*it.transactional_id, it)).collect();
    for (transaction, sender) in request.transactions.iter().zip(senders) {
        let result = results.get(&*transaction.transactional_id);
        sender.send(match error_of(response.error_code) {
            ErrorCode::None => result
                .map(|it| rejections(it))
                .ok_or(ErrorCode::CoordinatorNotAvailable),
            ErrorCode::ClusterAuthorizationFailed => Err(ErrorCode::InvalidTxnState),
            error => Err(error),
        });
    }
    Some(())
}

fn rejections(result: &AddPartitionsToTxnResult<'_>) -> Vec<(TxnTopicPartition, ErrorCode)> {
    let rejections = result.topic_results.iter().flat_map(|topic| {
        let partitions = topic.results_by_partition.iter();
        partitions
            .filter(|it| it.partition_error_code != 0)
            .map(|it| {
                let partition = TxnTopicPartition {
                    topic: topic.name.as_ref().into(),
                    partition: PartitionIndex(it.partition_index),
                };
                (partition, error_of(it.partition_error_code))
            })
    });
    rejections.collect()
}

fn requested(
    transaction: &ProduceTransaction,
    partitions: &BTreeSet<TxnTopicPartition>,
) -> AddPartitionsToTxnTransaction<'static> {
    let mut topics: Vec<AddPartitionsToTxnTopic<'static>> = Vec::new();
    for TxnTopicPartition { topic, partition } in partitions {
        match topics.last_mut().filter(|last| last.name == **topic) {
            Some(last) => last.partitions.push(partition.0),
            None => topics.push(AddPartitionsToTxnTopic {
                name: topic.to_string().into(),
                partitions: vec![partition.0],
            }),
        }
    }
    AddPartitionsToTxnTransaction {
        transactional_id: transaction.transactional_id.to_string().into(),
        producer_id: transaction.producer.id.0,
        producer_epoch: transaction.producer.epoch.0,
        verify_only: !transaction.version.bumps_epoch(),
        topics,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_has_each_id_once() {
        let queued = |id: &'static str| {
            let transaction = AddPartitionsToTxnTransaction {
                transactional_id: id.into(),
                ..Default::default()
            };
            (transaction, ring::event::oneshot().0)
        };
        let mut queue = VecDeque::from(["a", "b", "a", "c", "c"].map(queued));
        let counts = [(); 4].map(|()| take_next(&mut queue).len());
        assert_eq!(counts, [2, 2, 1, 0]);
    }
}
