//! Finds the batches of a fetch response that a consumer does not return.

use std::collections::{BTreeSet, VecDeque};

use protocol::batch::BatchView;
use protocol::batch::control::ControlRecordType;
use protocol::messages::fetch::AbortedTransaction;

/// A transaction's marker has a few bytes, and brokers do not compress it.
const CONTROL_BATCH_BYTES_MAX: usize = 1 << 20;

/// The aborted transactions in a fetch response.
pub struct AbortedTransactionFilter {
    /// Transactions that start after the current batch.
    upcoming: VecDeque<AbortedTransaction>,
    /// Producers whose transaction at the current batch is aborted.
    producers: BTreeSet<i64>,
}

impl AbortedTransactionFilter {
    /// `transactions` are those that the response lists for one partition.
    pub fn new(mut transactions: Vec<AbortedTransaction>) -> AbortedTransactionFilter {
        transactions.sort_by_key(|transaction| transaction.first_offset);
        AbortedTransactionFilter {
            upcoming: transactions.into(),
            producers: BTreeSet::new(),
        }
    }

    /// Returns whether to skip the batch: it has control records or belongs to an aborted
    /// transaction. All batches must be passed, in the order of their offsets.
    pub fn skips(&mut self, batch: &BatchView<'_>) -> bool {
        let last = batch.header.last_offset().0;
        while let Some(transaction) = self.upcoming.pop_front_if(|next| next.first_offset <= last) {
            self.producers.insert(transaction.producer_id);
        }
        let producer = batch.header.producer_id.0;
        if batch.header.attributes.is_control() {
            let mut scratch = Vec::new();
            let records = batch.records_in(&mut scratch, CONTROL_BATCH_BYTES_MAX);
            let mut records = records.into_iter().flatten().flatten();
            let is_abort = |key: Option<&[u8]>| {
                key.and_then(ControlRecordType::from_key) == Some(ControlRecordType::Abort)
            };
            if records.any(|record| is_abort(record.key)) {
                self.producers.remove(&producer);
            }
            return true;
        }
        batch.header.attributes.is_transactional() && self.producers.contains(&producer)
    }
}
