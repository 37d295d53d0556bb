//! Lists and descriptions of transactional ids for tools (KIP-664, KIP-994).

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::error::ErrorCode;
use protocol::ids::{ProducerId, TimestampMs};
use protocol::messages::{describe_transactions, list_transactions};

use super::metadata::TransactionMetadata;
use super::state::TransactionState;
use super::transactional_ids::TransactionCoordinator;
use super::{TransactionVersion, TxnCoordinatorResponse};
use crate::page::{GroupOrTxnListingPage, page_of};
use crate::time::{CoordinatorExpiryVerdict, CoordinatorTime};

/// A filter for transactional ids; all parts must match.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListTransactionsFilter {
    producers: Arc<BTreeSet<ProducerId>>,
    /// `None` matches any state.
    states: Option<BTreeSet<TransactionState>>,
    /// Minimum age of the transaction in milliseconds; negative for any.
    duration_ms: i64,
}

impl ListTransactionsFilter {
    /// A filter by producers and states (empty for all) and by age. Also returns unknown state
    /// names; if all names are unknown, nothing matches.
    pub fn new<'a>(
        producers: impl IntoIterator<Item = ProducerId>,
        states: impl IntoIterator<Item = &'a str>,
        duration_ms: i64,
    ) -> (ListTransactionsFilter, Vec<&'a str>) {
        let mut known = None;
        let mut unknown = Vec::new();
        for name in states {
            let known: &mut BTreeSet<TransactionState> = known.get_or_insert_default();
            match TransactionState::of_name(name) {
                Some(state) => known.extend([state]),
                None => unknown.push(name),
            }
        }
        let filter = ListTransactionsFilter {
            producers: Arc::new(producers.into_iter().collect()),
            states: known,
            duration_ms,
        };
        (filter, unknown)
    }

    fn passes(&self, metadata: &TransactionMetadata, now: CoordinatorTime) -> bool {
        let producer = metadata.producer.id;
        let by_producer = self.producers.is_empty() || self.producers.contains(&producer);
        let states = self.states.as_ref();
        let by_state = states.is_none_or(|states| states.contains(&metadata.state));
        let longer_ms = self.duration_ms.saturating_add(1);
        let by_age = self.duration_ms < 0
            || metadata.started.passed(longer_ms, now) != CoordinatorExpiryVerdict::No;
        by_producer && by_state && by_age
    }
}

impl TransactionCoordinator {
    pub(super) fn describe(&self, id: &str) -> TxnCoordinatorResponse {
        let Some(transaction) = self.transactions.get(id) else {
            return TxnCoordinatorResponse::Rejected(ErrorCode::TransactionalIdNotFound);
        };
        let metadata = &transaction.metadata;
        let mut topics: Vec<describe_transactions::TopicData<'static>> = Vec::new();
        for partition in &metadata.partitions {
            if topics.last().is_none_or(|it| it.topic != *partition.topic) {
                topics.push(describe_transactions::TopicData {
                    topic: Cow::Owned(partition.topic.to_string()),
                    partitions: Vec::new(),
                });
            }
            let topic = topics.last_mut().expect("a topic was just added");
            topic.partitions.push(partition.partition.0);
        }
        TxnCoordinatorResponse::Described(describe_transactions::TransactionState {
            error_code: ErrorCode::None.code(),
            transactional_id: Cow::Owned(id.to_owned()),
            transaction_state: Cow::Borrowed(metadata.state.name()),
            transaction_timeout_ms: metadata.timeout_ms,
            transaction_start_time_ms: match metadata.state {
                // Kafka 3.9 shows the time of the last transaction.
                TransactionState::Empty if self.level != TransactionVersion::V0 => {
                    TimestampMs::NONE.0
                }
                _ => metadata.started.wall.0,
            },
            producer_id: metadata.producer.id.0,
            producer_epoch: metadata.producer.epoch.0,
            topics,
        })
    }

    pub(super) fn list(
        &self,
        now: CoordinatorTime,
        filter: &ListTransactionsFilter,
        after: Option<&str>,
    ) -> GroupOrTxnListingPage<list_transactions::TransactionState<'static>> {
        page_of(&self.transactions, after, |id, transaction| {
            let metadata = &transaction.metadata;
            let listed = || list_transactions::TransactionState {
                transactional_id: Cow::Owned(id.to_owned()),
                producer_id: metadata.producer.id.0,
                transaction_state: Cow::Borrowed(metadata.state.name()),
            };
            filter.passes(metadata, now).then(listed)
        })
    }
}
