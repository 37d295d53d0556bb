//! Appends transactional batches of a produce request. If a transaction has not written to a
//! partition yet, the transaction coordinator first confirms that it includes the partition
//! (KIP-890). With version 2 the coordinator adds the partition instead.
//!
//! The owning shard appends a batch if its transaction is open in the partition. Otherwise it
//! returns the batch with a guard, and the batch is sent again with that guard after the
//! confirmation. A marker appended in between invalidates the guard, so nothing is appended to a
//! transaction that has ended.

use std::collections::BTreeSet;
use std::rc::Rc;

use coordinator::transaction::{TransactionVersion, TxnTopicPartition};
use engine::append::AppendOrigin;
use engine::{BatchToVerify, VerificationGuard};
use node::{TopicIdPartition, clock};
use protocol::batch::BatchHeader;
use protocol::error::ErrorCode;

use crate::handlers;
use crate::partition::{AppendErrorDetails, AppendOutcome};
use crate::shard::Shard;
use crate::shard::messaging::{Channel, Responder, ShardRequest, ShardResponseAddress};
use crate::shard_requests::append_records::{AppendShardRequest, PartitionToAppend};
use crate::shard_requests::split_by_shard::PartitionsByShard;
use crate::transaction::ProduceTransaction;

/// The result of the first attempt to append a batch.
enum Attempt {
    /// The batch was rejected before it was sent to a shard.
    Ended(AppendOutcome),
    /// The batch is being appended. The outcome is among those promised by the shard request with this
    /// number.
    Appending(usize),
    /// The transaction must be verified; then the batch is sent again.
    Unverified(PartitionToAppend),
}

/// Sends a request's batches to one shard. Returns at once an attempt for each partition, in
/// order; the outcomes of the appends follow through `outcomes`.
struct TxnAppendShardRequest {
    partitions: AppendShardRequest,
    version: TransactionVersion,
    number: usize,
    outcomes: ShardResponseAddress<Vec<AppendOutcome>>,
}

/// Appends the batches of a request. `shard_request` builds the request for one shard. `placed` is
/// called as soon as later requests can no longer overtake any batch. The outcomes are in the
/// order of the request.
pub async fn append(
    shard: &Rc<Shard>,
    channel: &impl Channel,
    transaction: &ProduceTransaction,
    scatter: PartitionsByShard<PartitionToAppend, AppendOutcome>,
    mut shard_request: impl FnMut(Vec<PartitionToAppend>) -> AppendShardRequest,
    placed: impl FnOnce(),
) -> Vec<AppendOutcome> {
    let mut promised = Vec::new();
    let attempts = scatter.map_results(Attempt::Ended);
    let attempts = attempts.gather_by(channel, shard, |partitions| {
        let (outcomes, pending) = shard.promise();
        promised.push(pending);
        TxnAppendShardRequest {
            partitions: shard_request(partitions),
            version: transaction.version,
            number: promised.len() - 1,
            outcomes,
        }
    });
    let attempts = attempts.await;
    let (image, before_verification) = (shard.image(), ring::timer::latest());
    let name = |part: &PartitionToAppend| {
        Some(TxnTopicPartition {
            topic: image.topic_by_id(part.key.topic_id)?.name.clone(),
            partition: part.key.partition,
        })
    };
    let names = BTreeSet::from_iter(attempts.iter().filter_map(|attempt| match attempt {
        Attempt::Unverified(part) => name(part),
        Attempt::Ended(_) | Attempt::Appending(_) => None,
    }));
    let mut verified = Ok(Vec::new());
    if !names.is_empty() {
        let handlers = handlers::of(shard);
        verified = handlers.verify_transaction(shard, transaction, names).await;
    }
    let error_of = |name| match &verified {
        Err(error) => Some(*error),
        Ok(rejections) => Some(rejections.iter().find(|(of, _)| *of == name)?.1),
    };
    let verification_time = ring::timer::latest().saturating_duration_since(before_verification);
    let mut placed_by = vec![None; attempts.len()];
    let mut again = PartitionsByShard::default();
    for (attempt, placed_by) in attempts.into_iter().zip(&mut placed_by) {
        match attempt {
            Attempt::Appending(number) => *placed_by = Some(number),
            Attempt::Ended(outcome) => again.add_result(outcome),
            Attempt::Unverified(part) => match name(&part).and_then(error_of) {
                Some(error) => again.add_result(rejected(transaction, error)),
                None => again.add(shard.owner(&part.key), part),
            },
        }
    }
    let again = again.gather_by(channel, shard, shard_request);
    placed();
    let mut again = again.await.into_iter();
    let mut outcomes = Vec::with_capacity(promised.len());
    for promised in promised {
        outcomes.push(promised.await.into_iter());
    }
    let outcome_of = |number: Option<usize>| match number {
        Some(number) => outcomes[number].next(),
        None => Some(again.next()?.after_remote_wait(verification_time)),
    };
    let outcomes = placed_by.into_iter().map(outcome_of);
    outcomes
        .map(|outcome| outcome.expect("one outcome for each part"))
        .collect()
}

/// The outcome for a producer whose transaction the coordinator did not confirm. Transient errors
/// are returned as one that all clients retry.
fn rejected(transaction: &ProduceTransaction, error: ErrorCode) -> AppendOutcome {
    let (error, message) = match transaction.client_error(error) {
        ErrorCode::InvalidTxnState => (
            ErrorCode::InvalidTxnState,
            "Partition was not added to the transaction".to_owned(),
        ),
        // Clients of version 2 expect it.
        error @ ErrorCode::ConcurrentTransactions if transaction.version.bumps_epoch() => {
            return AppendOutcome::rejected(error);
        }
        ErrorCode::ConcurrentTransactions
        | ErrorCode::OperationNotAttempted
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => (
            ErrorCode::NotEnoughReplicas,
            format!(
                "Unable to verify the partition has been added to the transaction. Underlying \
                 error: {}",
                error.name()
            ),
        ),
        error => return AppendOutcome::rejected(error),
    };
    let details = AppendErrorDetails {
        message: Some(message),
        ..AppendErrorDetails::default()
    };
    AppendOutcome {
        details: Some(Box::new(details)),
        ..AppendOutcome::rejected(error)
    }
}

impl ShardRequest for TxnAppendShardRequest {
    type Response = Vec<Attempt>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Vec<Attempt>>) {
        let AppendShardRequest { params, partitions } = self.partitions;
        let mut attempts = Vec::with_capacity(partitions.len());
        let mut verified = Vec::new();
        for part in partitions {
            attempts.push(match guard_of(shard, &part, self.version) {
                Some(guard) => Attempt::Unverified(PartitionToAppend {
                    origin: AppendOrigin::Guarded(guard),
                    ..part
                }),
                None => {
                    verified.push(part);
                    Attempt::Appending(self.number)
                }
            });
        }
        let outcomes = self.outcomes.done(shard);
        if verified.is_empty() {
            outcomes.put(Vec::new());
        } else {
            let partitions = verified;
            AppendShardRequest { params, partitions }.serve(shard, outcomes);
        }
        done.put(attempts);
    }
}

/// Begins a verification if the partition needs one, and returns its guard.
fn guard_of(
    shard: &Rc<Shard>,
    part: &PartitionToAppend,
    version: TransactionVersion,
) -> Option<VerificationGuard> {
    let header = BatchHeader::parse(&part.batches).ok()?;
    if part.origin != AppendOrigin::Client || !header.attributes.is_transactional() {
        return None;
    }
    let batch = BatchToVerify {
        producer: header.producer_id,
        epoch: header.producer_epoch,
        sequence: header.base_sequence,
        has_own_epoch: version.bumps_epoch(),
    };
    begin_verification(shard, part.key, batch).ok()?
}

/// Runs on the shard that owns the partition. Returns `None` if the transaction has already written to it.
pub fn begin_verification(
    shard: &Shard,
    key: TopicIdPartition,
    batch: BatchToVerify,
) -> Result<Option<VerificationGuard>, ErrorCode> {
    let led = shard.partition(&key).filter(|it| it.leader().is_ok());
    let partition = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
    partition.with_log(|log| log.begin_verification(batch, clock::now_ms()))
}
