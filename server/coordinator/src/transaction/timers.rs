//! Timeouts of transactions, expiry of ids, and retries.

use std::collections::VecDeque;
use std::sync::Arc;

use super::metadata::PendingTxnOperationKind;
use super::transactional_ids::{PendingTxnWrite, TransactionCoordinator, TxnActions, TxnEndCause};
use super::{TxnCoordinatorEffect, TxnCoordinatorSettings};
use crate::state_machine::CoordinatorAction;
use crate::time::{CoordinatorMonotonicMs, CoordinatorTime};

/// How long to wait after a failed append or marker.
const RETRY_BACKOFF_MS: i64 = 100;
/// Maximum overhead of a tombstone beside its id, and of a batch beside its records.
const OVERHEAD_BYTES_MAX: usize = 64;

/// The deadlines of the coordinator.
#[derive(Debug, Default)]
pub(super) struct TxnCoordinatorTimers {
    timed_out_check: Option<CoordinatorMonotonicMs>,
    expired_check: Option<CoordinatorMonotonicMs>,
    /// Ordered by time, since all delays are equal.
    retries: VecDeque<(CoordinatorMonotonicMs, TxnLogOrMarkerWriteRetry)>,
}

#[derive(Debug)]
enum TxnLogOrMarkerWriteRetry {
    Write(Box<PendingTxnWrite>),
    Markers(Arc<str>),
}

impl TxnCoordinatorTimers {
    pub(super) fn start(&mut self, now: CoordinatorTime, settings: &TxnCoordinatorSettings) {
        self.timed_out_check = Some(now.elapsed + settings.timed_out_check_interval_ms);
        self.expired_check = Some(now.elapsed + settings.expired_check_interval_ms);
    }

    pub(super) fn write_later(&mut self, now: CoordinatorTime, failed: PendingTxnWrite) {
        self.later(now, TxnLogOrMarkerWriteRetry::Write(Box::new(failed)));
    }

    pub(super) fn send_later(&mut self, now: CoordinatorTime, id: Arc<str>) {
        self.later(now, TxnLogOrMarkerWriteRetry::Markers(id));
    }

    /// The next deadline. `checks` is false if there is nothing to check.
    pub(super) fn next_deadline(&self, checks: bool) -> Option<CoordinatorMonotonicMs> {
        let checks_at = [self.timed_out_check, self.expired_check];
        let check = checks_at.into_iter().flatten().filter(|_| checks).min();
        let retry = self.retries.front().map(|(at, _)| *at);
        check.into_iter().chain(retry).min()
    }

    fn later(&mut self, now: CoordinatorTime, retry: TxnLogOrMarkerWriteRetry) {
        let at = now.elapsed + RETRY_BACKOFF_MS;
        self.retries.push_back((at, retry));
    }

    fn take_retry(&mut self, now: CoordinatorTime) -> Option<TxnLogOrMarkerWriteRetry> {
        self.retries.front().filter(|(at, _)| *at <= now.elapsed)?;
        self.retries.pop_front().map(|(_, retry)| retry)
    }
}

impl TransactionCoordinator {
    pub(super) fn on_timers(&mut self, now: CoordinatorTime, out: &mut TxnActions) {
        self.held.expire(now, out);
        while let Some(retry) = self.timers.take_retry(now) {
            match retry {
                TxnLogOrMarkerWriteRetry::Write(failed) => self.append(*failed, out),
                TxnLogOrMarkerWriteRetry::Markers(id) => self.send_markers(now, &id, out),
            }
        }
        let is_due = |at: CoordinatorMonotonicMs| at <= now.elapsed;
        if self.timers.timed_out_check.is_some_and(is_due) {
            let next = now.elapsed + self.settings.timed_out_check_interval_ms;
            self.timers.timed_out_check = Some(next);
            self.abort_all_timed_out(now, out);
        }
        if self.timers.expired_check.is_some_and(is_due) {
            let next = now.elapsed + self.settings.expired_check_interval_ms;
            self.timers.expired_check = Some(next);
            self.forget_all_expired(now, out);
        }
    }

    fn abort_all_timed_out(&mut self, now: CoordinatorTime, out: &mut TxnActions) {
        let late = self.ongoing.iter().filter(|id| {
            let transaction = &self.transactions[*id];
            transaction.pending.is_none() && transaction.metadata.has_timed_out(now)
        });
        let late: Vec<_> = late.cloned().collect();
        for id in late {
            let effect = TxnCoordinatorEffect::TimedOut(id.clone());
            out.push(CoordinatorAction::Effect(effect));
            self.fence(now, id, TxnEndCause::Timeout, out);
        }
    }

    fn forget_all_expired(&mut self, now: CoordinatorTime, out: &mut TxnActions) {
        let expiration_ms = self.settings.id_expiration_ms;
        let bytes_max = self.settings.batch_bytes_max;
        let mut batches: Vec<(usize, Vec<Arc<str>>)> = Vec::new();
        for (id, transaction) in &mut self.transactions {
            let expired = transaction.metadata.is_expired(now, expiration_ms);
            if transaction.pending.is_some() || !expired {
                continue;
            }
            transaction.pending = Some(PendingTxnOperationKind::Tombstone);
            let more = id.len() + OVERHEAD_BYTES_MAX;
            let last = batches.last_mut();
            match last.filter(|(bytes, _)| bytes + more <= bytes_max) {
                Some((bytes, ids)) => {
                    *bytes += more;
                    ids.push(id.clone());
                }
                None => batches.push((OVERHEAD_BYTES_MAX + more, vec![id.clone()])),
            }
        }
        for (_, ids) in batches {
            self.append(PendingTxnWrite::Tombstones(ids), out);
        }
    }
}
