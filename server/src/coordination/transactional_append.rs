//! Appends transactional batches of a produce request. If a transaction has not written to a
//! partition yet, the transaction coordinator first confirms that it includes the partition
//! (KIP-890).
//!
//! The owning shard appends a batch if its transaction is open in the partition. Otherwise it
//! returns the batch with a guard, and the batch is sent again with that guard after the
//! confirmation. A marker appended in between invalidates the guard, so nothing is appended to a
//! transaction that has ended.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use coordinator::machine::Producer;
use coordinator::transaction::TopicPartition;
use engine::VerificationGuard;
use engine::append::Origin;
use protocol::batch::BatchHeader;
use protocol::error::ErrorCode;

use crate::clock;
use crate::coordination::transactions;
use crate::partition::gather::Gather;
use crate::partition::{AppendOutcome, PartitionKey, RefusalDetails};
use crate::routing::append::{AppendPart, AppendQuestion};
use crate::routing::scatter::Scatter;
use crate::shard::Shard;
use crate::shard::mail::{AnswerSender, Promise, Question};

/// Batches of coordinators have no sequence numbers.
const NO_SEQUENCE: i32 = -1;

/// The transaction of a produce request.
pub struct Transaction {
    /// The transactional id in the request.
    pub transactional_id: Arc<str>,
    /// The producer in the batches.
    pub producer: Producer,
    /// Whether the client supports the error TRANSACTION_ABORTABLE.
    pub supports_abortable: bool,
}

impl Transaction {
    /// The error code for the client if the coordinator did not confirm the transaction.
    pub fn client_error(&self, error: ErrorCode) -> ErrorCode {
        match error {
            ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            ErrorCode::TransactionAbortable if !self.supports_abortable => {
                ErrorCode::InvalidTxnState
            }
            error => error,
        }
    }
}

/// The result of the first attempt to append a batch.
enum Attempt {
    /// The batch was rejected before it was sent to a shard.
    Ended(AppendOutcome),
    /// The batch is being appended. The outcome is among those promised by the shard request with this
    /// number.
    Appending(usize),
    /// The transaction must be verified; then the batch is sent again.
    Unverified(AppendPart),
}

/// Sends a request's batches to one shard. Returns at once an attempt for each partition, in
/// order; the outcomes of the appends follow through `outcomes`.
struct AttemptQuestion {
    parts: AppendQuestion,
    number: usize,
    outcomes: Promise<Vec<AppendOutcome>>,
}

/// Appends the batches of a request. `question` builds the request for one shard. `placed` is
/// called as soon as later requests can no longer overtake any batch. The outcomes are in the
/// order of the request.
pub async fn append(
    shard: &Rc<Shard>,
    transaction: &Transaction,
    scatter: Scatter<AppendPart, AppendOutcome>,
    mut question: impl FnMut(Vec<AppendPart>) -> AppendQuestion,
    placed: impl FnOnce(),
) -> Vec<AppendOutcome> {
    let mut promised = Vec::new();
    let attempts = scatter.map_answers(Attempt::Ended);
    let attempts = attempts.gather(shard, |parts| {
        let (outcomes, asked) = shard.promise();
        promised.push(asked);
        AttemptQuestion {
            parts: question(parts),
            number: promised.len() - 1,
            outcomes,
        }
    });
    let attempts = attempts.await;
    let refusals = refusals(shard, transaction, &attempts).await;
    let mut placed_by = Vec::with_capacity(attempts.len());
    let mut again = Scatter::new(shard.count());
    for (attempt, refusal) in attempts.into_iter().zip(refusals) {
        placed_by.push(match attempt {
            Attempt::Appending(number) => Some(number),
            Attempt::Ended(_) | Attempt::Unverified(_) => None,
        });
        match (attempt, refusal) {
            (Attempt::Appending(_), _) => {}
            (Attempt::Ended(outcome), _) | (Attempt::Unverified(_), Some(outcome)) => {
                again.answered(outcome);
            }
            (Attempt::Unverified(part), None) => again.ask(shard.owner(&part.key), part),
        }
    }
    let again = again.ask_all(shard, question);
    placed();
    let mut again = again.answers().await.into_iter();
    let mut outcomes = Vec::with_capacity(promised.len());
    for promised in promised {
        outcomes.push(promised.await.into_iter());
    }
    let outcome_of = |number: Option<usize>| match number {
        Some(number) => outcomes[number].next(),
        None => again.next(),
    };
    let outcomes = placed_by.into_iter().map(outcome_of);
    outcomes
        .map(|outcome| outcome.expect("one outcome for each part"))
        .collect()
}

/// Verifies the attempts that need it. Returns an entry for each attempt, which is an outcome if
/// the coordinator rejected it.
async fn refusals(
    shard: &Rc<Shard>,
    transaction: &Transaction,
    attempts: &[Attempt],
) -> Vec<Option<AppendOutcome>> {
    let image = shard.image();
    let name = |attempt: &Attempt| {
        let Attempt::Unverified(part) = attempt else {
            return None;
        };
        let topic = image.topic_by_id(part.key.topic_id)?;
        Some(TopicPartition {
            topic: topic.name.clone(),
            partition: part.key.partition,
        })
    };
    let names: BTreeSet<_> = attempts.iter().filter_map(name).collect();
    if names.is_empty() {
        return attempts.iter().map(|_| None).collect();
    }
    let verified = verify(shard, transaction, names).await;
    let refusal = |attempt: &Attempt| {
        let name = name(attempt)?;
        match &verified {
            Err(error) => Some(refused(transaction, *error)),
            Ok(refusals) => {
                let (_, error) = refusals.iter().find(|(of, _)| *of == name)?;
                Some(refused(transaction, *error))
            }
        }
    };
    attempts.iter().map(refusal).collect()
}

async fn verify(
    shard: &Rc<Shard>,
    transaction: &Transaction,
    partitions: BTreeSet<TopicPartition>,
) -> Result<Vec<(TopicPartition, ErrorCode)>, ErrorCode> {
    let (id, producer) = (&transaction.transactional_id, transaction.producer);
    transactions::verify(shard, id, producer, partitions).await
}

/// The outcome for a producer whose transaction the coordinator did not confirm. Transient errors
/// are returned as one that all clients retry.
fn refused(transaction: &Transaction, error: ErrorCode) -> AppendOutcome {
    let (error, message) = match transaction.client_error(error) {
        ErrorCode::InvalidTxnState => (
            ErrorCode::InvalidTxnState,
            Some("Partition was not added to the transaction".to_owned()),
        ),
        ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => (
            ErrorCode::NotEnoughReplicas,
            Some(format!(
                "Unable to verify the partition has been added to the transaction. Underlying \
                 error: {}",
                error.name()
            )),
        ),
        error => (error, None),
    };
    let details = message.map(|message| {
        Box::new(RefusalDetails {
            message: Some(message),
            ..RefusalDetails::default()
        })
    });
    AppendOutcome {
        details,
        ..AppendOutcome::refused(error)
    }
}

impl Question for AttemptQuestion {
    type Answer = Vec<Attempt>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Vec<Attempt>>) {
        let mut question = self.parts;
        let mut attempts = Vec::with_capacity(question.parts.len());
        let mut verified = Vec::new();
        for part in std::mem::take(&mut question.parts) {
            attempts.push(match guard_of(shard, &part) {
                Some(guard) => Attempt::Unverified(AppendPart {
                    origin: Origin::Guarded(guard),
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
            let gather = Gather::new(verified.len(), |values| outcomes.put(values));
            question.parts = verified;
            question.append(shard, &gather);
        }
        done.put(attempts);
    }
}

/// Begins a verification if the partition needs one, and returns its guard.
fn guard_of(shard: &Rc<Shard>, part: &AppendPart) -> Option<VerificationGuard> {
    let header = BatchHeader::parse(&part.batches).ok()?;
    if part.origin != Origin::Client || !header.attributes.is_transactional() {
        return None;
    }
    let partition = shard.partition(&part.key)?;
    partition.leader().ok()?;
    let begun = partition.with_log(|log| {
        let (producer, epoch) = (header.producer_id, header.producer_epoch);
        log.begin_verification(producer, epoch, header.base_sequence, clock::now_ms())
    });
    begun.ok()?
}

/// Begins the verification of a producer's transaction on the shard that owns the partition.
/// Returns its guard, or `None` if the transaction has already written to the partition.
pub struct BeginVerification {
    pub key: PartitionKey,
    pub producer: Producer,
}

impl Question for BeginVerification {
    type Answer = Result<Option<VerificationGuard>, ErrorCode>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Self::Answer>) {
        let partition = shard.partition(&self.key);
        let partition = partition.ok_or(ErrorCode::NotLeaderOrFollower);
        done.put(partition.and_then(|partition| {
            let Producer { id, epoch } = self.producer;
            let now = clock::now_ms();
            partition.leader()?;
            partition.with_log(|log| log.begin_verification(id, epoch, NO_SEQUENCE, now))
        }));
    }
}
