//! Counts the open transactions for metrics, in steps of bounded work.

use std::ops::Bound;
use std::sync::Arc;

use super::transactional_ids::TransactionCoordinator;
use crate::page::PAGE_SCAN_MAX;
use crate::time::CoordinatorTime;

/// The transactions of one or more coordinators that have partitions, and whose end is not decided.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpenTransactionCountAndAge {
    /// The number of open transactions.
    pub count: usize,
    /// The time since the oldest of them got its first partition, in milliseconds; 0 without any.
    pub oldest_age_ms: i64,
}

impl TransactionCoordinator {
    /// Adds open transactions to `out`, beginning after a transactional id. Returns the id after which to
    /// continue; `None` after the last one.
    pub fn summarize(
        &self,
        now: CoordinatorTime,
        after: Option<&str>,
        out: &mut OpenTransactionCountAndAge,
    ) -> Option<Arc<str>> {
        let begin = after.map_or(Bound::Unbounded, Bound::Excluded);
        let rest = self.ongoing.range::<str, _>((begin, Bound::Unbounded));
        for (counted, id) in (1..).zip(rest) {
            if let Some(transaction) = self.transactions.get(id) {
                let age_ms = transaction.metadata.started.age_ms(now);
                out.count += 1;
                out.oldest_age_ms = out.oldest_age_ms.max(age_ms);
            }
            if counted == PAGE_SCAN_MAX {
                return Some(id.clone());
            }
        }
        None
    }
}
