//! The producers and transactions of one log.
//!
//! Pure, owned by the log. A write first *stages* its changes. They are committed when its bytes
//! are in the file, and dropped if it fails. Invariant: staged changes belong to the one write in
//! flight.

use crate::append::{AppendError, AppendOrigin};
use crate::producers::entry::{
    BATCHES_REMEMBERED, DataBatchForProducerState, ProducerBatchMetadata, ProducerRules,
    ProducerStateEntry, TxnMarkerForProducerState,
};
use crate::producers::map::ProducerMap;
use crate::producers::verification::{BatchToVerify, TransactionVerifications, VerificationGuard};
use protocol::batch::BatchHeader;
use protocol::ids::{Offset, ProducerEpoch, ProducerId, TimestampMs};
use std::collections::{BTreeMap, HashSet};

/// A transaction that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompletedTransaction {
    pub(crate) producer: ProducerId,
    pub(crate) first_offset: Offset,
    /// Offset of the marker.
    pub(crate) last_offset: Offset,
    pub(crate) aborted: bool,
}

/// The changes of the write in flight.
#[derive(Debug, Default)]
struct StagedProducerChanges {
    entries: ProducerMap,
    started: Vec<(Offset, ProducerId)>,
    completed: Vec<CompletedTransaction>,
}

/// The producers and transactions of one log.
#[derive(Debug, Default)]
pub(crate) struct ProducerStateTable {
    producers: ProducerMap,
    /// The producers from a snapshot, of which the log may have more batches (`earlier_batches`).
    incomplete: HashSet<ProducerId>,
    /// Open transactions by their first offset.
    ongoing: BTreeMap<Offset, ProducerId>,
    /// Completed transactions whose marker may be above the high watermark: first to last offset.
    pub(super) unreplicated: BTreeMap<Offset, Offset>,
    verifications: TransactionVerifications,
    staged: StagedProducerChanges,
}

impl ProducerStateTable {
    /// The producers of a snapshot.
    pub(crate) fn of(entries: Vec<(ProducerId, ProducerStateEntry)>) -> Self {
        let mut table = Self::default();
        for (producer, entry) in entries {
            table.load(producer, entry);
        }
        table
    }

    /// Adds a producer from a snapshot.
    pub(crate) fn load(&mut self, producer: ProducerId, entry: ProducerStateEntry) {
        if let Some(start) = entry.transaction_start {
            self.ongoing.insert(start, producer);
        }
        self.producers.insert(producer, &entry);
        self.incomplete.insert(producer);
    }

    /// The offset before which a client's batch may be in the log, as one of its producer's last five.
    pub(crate) fn may_lack(&self, batch: &BatchHeader) -> Option<Offset> {
        let entry = self.entry(*self.incomplete.get(&batch.producer_id)?);
        let oldest = entry.batches().first()?;
        let may_lack = entry.epoch == batch.producer_epoch
            && entry.batches().len() < BATCHES_REMEMBERED
            && oldest.follows(batch.base_sequence);
        may_lack.then(|| oldest.first_offset())
    }

    /// Adds what the search for `repeated` has found. One that has failed to find it is the producer's last.
    pub(crate) fn add_earlier(&mut self, repeated: &BatchHeader, found: &[ProducerBatchMetadata]) {
        if let Some(entry) = self.producers.get_mut(repeated.producer_id) {
            entry.remember_earlier(found);
        }
        if self.may_lack(repeated).is_some() {
            self.incomplete.remove(&repeated.producer_id);
        }
    }

    /// Stages nothing after an error. The rules of replicas have none.
    pub(crate) fn stage_data(
        &mut self,
        batch: &DataBatchForProducerState,
        rules: ProducerRules,
    ) -> Result<(), AppendError> {
        let (staged, written) = (&mut self.staged, self.producers.get(batch.producer));
        let written = written.unwrap_or(&ProducerStateEntry::UNKNOWN);
        let of_write = staged.entries.get(batch.producer);
        if rules == ProducerRules::Client && of_write.is_none() {
            self.verifications.check_sequence(batch, written)?;
        }
        let entry = of_write.unwrap_or(written);
        entry.check_data(batch, rules)?;
        if batch.transactional && entry.transaction_start.is_none() {
            staged.started.push((batch.first_offset, batch.producer));
        }
        (staged.entries.get_or_insert(batch.producer, written)).apply_data(batch);
        Ok(())
    }

    /// Stages the end of a transaction.
    pub(crate) fn stage_marker(
        &mut self,
        marker: &TxnMarkerForProducerState,
        rules: ProducerRules,
    ) -> Result<(), AppendError> {
        let mut entry = self.entry(marker.producer);
        if let Some(first_offset) = entry.add_marker(marker, rules)? {
            self.staged.completed.push(CompletedTransaction {
                producer: marker.producer,
                first_offset,
                last_offset: marker.offset,
                aborted: marker.aborts,
            });
        }
        self.staged.entries.insert(marker.producer, &entry);
        Ok(())
    }

    /// Applies the staged changes after a successful write.
    pub(crate) fn commit(&mut self) {
        self.staged.entries.drain(|producer, entry| {
            self.verifications.on_written(producer, entry);
            self.producers.insert(producer, entry);
        });
        if !self.staged.started.is_empty() || !self.staged.completed.is_empty() {
            self.commit_transactions();
        }
    }

    fn commit_transactions(&mut self) {
        self.ongoing.extend(self.staged.started.drain(..));
        for completed in self.staged.completed.drain(..) {
            self.ongoing.remove(&completed.first_offset);
            self.unreplicated
                .insert(completed.first_offset, completed.last_offset);
        }
    }

    /// Drops the staged changes after a failed write.
    pub(crate) fn drop_staged(&mut self) {
        self.staged = StagedProducerChanges::default();
    }

    /// The transactions that end with the write in flight.
    pub(crate) fn staged_completions(&self) -> &[CompletedTransaction] {
        &self.staged.completed
    }

    /// The last stable offset after a transaction ended, for the index of aborted transactions: the
    /// first offset of the oldest transaction that another producer has open.
    pub(crate) fn last_stable_after(&self, ended: &CompletedTransaction) -> Offset {
        let open = self.ongoing.iter().map(|(first, id)| (*first, *id));
        open.chain(self.staged.started.iter().copied())
            .filter(|(first, producer)| {
                let completed = |c: &CompletedTransaction| {
                    c.first_offset == *first && c.last_offset < ended.last_offset
                };
                *producer != ended.producer
                    && *first < ended.last_offset
                    && !self.staged.completed.iter().any(completed)
            })
            .map(|(first, _)| first)
            .min()
            .unwrap_or(ended.last_offset.next())
    }

    /// The batch with the same sequence numbers, if it is among the stored or staged ones.
    pub(crate) fn duplicate_of(
        &self,
        producer: ProducerId,
        epoch: ProducerEpoch,
        first_sequence: i32,
        last_sequence: i32,
    ) -> Option<ProducerBatchMetadata> {
        let staged = self.staged.entries.get(producer);
        let entry = staged.or_else(|| self.producers.get(producer))?;
        entry
            .duplicate_of(epoch, first_sequence, last_sequence)
            .copied()
    }

    /// Starts verifying a producer's transaction, unless it has records in this log or the append will fail anyway.
    pub(crate) fn begin_verification(
        &mut self,
        batch: BatchToVerify,
        now: TimestampMs,
    ) -> Option<VerificationGuard> {
        let entry = self.entry(batch.producer);
        let is_open = entry.transaction_start.is_some() && batch.epoch <= entry.epoch;
        let is_fenced = batch.has_own_epoch && batch.epoch < entry.epoch;
        (!is_open && !is_fenced).then(|| self.verifications.begin(batch, now))
    }

    /// Whether a producer may write a transactional batch: its transaction has records here, or the
    /// partition was verified to be part of it. Includes staged changes.
    pub(crate) fn may_be_in_transaction(
        &self,
        producer: ProducerId,
        epoch: ProducerEpoch,
        origin: AppendOrigin,
    ) -> bool {
        let verified = match origin {
            AppendOrigin::Client | AppendOrigin::GuardedCoordinator(None) => false,
            AppendOrigin::Guarded(guard) | AppendOrigin::GuardedCoordinator(Some(guard)) => {
                let staged = self.staged.entries.get(producer);
                self.verifications.is_valid(producer, guard, staged)
            }
            AppendOrigin::VerifiedClient
            | AppendOrigin::Coordinator
            | AppendOrigin::NextEpochMarker
            | AppendOrigin::TransactionStart
            | AppendOrigin::Leader
            | AppendOrigin::Raft => true,
        };
        verified || self.entry(producer).is_in_transaction(epoch)
    }

    /// Rejects an epoch that is older than the producer's last one.
    pub(crate) fn check_epoch(
        &self,
        producer: ProducerId,
        epoch: ProducerEpoch,
    ) -> Result<(), AppendError> {
        let rules = ProducerRules::Client;
        self.entry(producer).check_epoch(producer, epoch, rules)
    }

    /// Removes completed transactions whose markers are below the high watermark.
    #[inline]
    pub(crate) fn on_high_watermark(&mut self, high_watermark: Offset) {
        if !self.unreplicated.is_empty() {
            self.unreplicated.retain(|_, last| *last >= high_watermark);
        }
    }

    /// The first offset of a transaction that is open, or whose marker is at or above the high
    /// watermark.
    #[inline]
    pub(crate) fn first_unstable(&self, high_watermark: Offset) -> Option<Offset> {
        if self.unreplicated.is_empty() && self.ongoing.is_empty() {
            return None;
        }
        let mut completed = self.unreplicated.iter();
        let ended = completed.find(|(_, last)| **last >= high_watermark);
        let open = self.ongoing.keys().next().into_iter();
        open.chain(ended.map(|(first, _)| first)).min().copied()
    }

    /// Removes producers without recent writes or an open transaction.
    pub(crate) fn expire(&mut self, now: TimestampMs, expiration_ms: i64) {
        self.producers
            .retain(|entry| !is_expired(entry, now, expiration_ms));
        self.incomplete
            .retain(|id| self.producers.get(*id).is_some());
        self.verifications.expire(now, expiration_ms);
    }

    pub(crate) fn clear(&mut self) {
        self.producers.clear();
        self.incomplete.clear();
        self.ongoing.clear();
        self.unreplicated.clear();
        self.verifications = TransactionVerifications::default();
        self.drop_staged();
    }

    pub(crate) fn contains(&self, producer: ProducerId) -> bool {
        self.producers.get(producer).is_some()
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (ProducerId, &ProducerStateEntry)> {
        self.producers.iter()
    }

    fn entry(&self, producer: ProducerId) -> ProducerStateEntry {
        let staged = self.staged.entries.get(producer);
        let known = staged.or_else(|| self.producers.get(producer));
        known.copied().unwrap_or(ProducerStateEntry::UNKNOWN)
    }
}

/// Whether a producer can be removed.
fn is_expired(entry: &ProducerStateEntry, now: TimestampMs, expiration_ms: i64) -> bool {
    let silent_ms = now.0.saturating_sub(entry.last_timestamp.0);
    entry.transaction_start.is_none() && silent_ms >= expiration_ms
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(
        producer: i64,
        sequence: i32,
        offset: i64,
        transactional: bool,
    ) -> DataBatchForProducerState {
        DataBatchForProducerState {
            producer: ProducerId(producer),
            epoch: ProducerEpoch(0),
            first_sequence: sequence,
            last_sequence: sequence,
            first_offset: Offset(offset),
            last_offset: Offset(offset),
            max_timestamp: TimestampMs(offset),
            transactional,
        }
    }

    fn marker(producer: i64, offset: i64) -> TxnMarkerForProducerState {
        TxnMarkerForProducerState {
            producer: ProducerId(producer),
            epoch: ProducerEpoch(0),
            coordinator_epoch: 0,
            offset: Offset(offset),
            timestamp: TimestampMs(offset),
            aborts: true,
        }
    }

    #[test]
    fn a_failed_write_changes_nothing() {
        let mut table = ProducerStateTable::default();
        table
            .stage_data(&data(1, 0, 0, false), ProducerRules::Client)
            .unwrap();
        table.commit();
        table
            .stage_data(&data(1, 1, 1, true), ProducerRules::Client)
            .unwrap();
        table
            .stage_data(&data(2, 9, 2, false), ProducerRules::Client)
            .unwrap();
        let repeated = table.duplicate_of(ProducerId(2), ProducerEpoch(0), 9, 9);
        assert_eq!(
            repeated.map(|b| b.last_offset),
            Some(Offset(2)),
            "staged batches count"
        );
        table.drop_staged();
        assert_eq!(
            table.duplicate_of(ProducerId(2), ProducerEpoch(0), 9, 9),
            None
        );
        assert_eq!(table.first_unstable(Offset(0)), None);
        table
            .stage_data(&data(1, 1, 1, false), ProducerRules::Client)
            .unwrap();
    }

    #[test]
    fn a_rejected_batch_stages_nothing() {
        let mut table = ProducerStateTable::default();
        let mut stage = |batch| table.stage_data(&batch, ProducerRules::Client);
        for producer in [1, 2] {
            stage(data(producer, 0, 2 * producer, true)).unwrap();
            stage(data(producer, 2, 2 * producer + 1, true)).unwrap_err();
            stage(data(producer, 1, 2 * producer + 1, true)).unwrap();
        }
        table.commit();
        assert_eq!((table.iter().len(), table.ongoing.len()), (2, 2));
        assert_eq!(table.first_unstable(Offset(9)), Some(Offset(2)));
    }

    #[test]
    fn open_transactions_and_unreplicated_markers_are_unstable() {
        let mut table = ProducerStateTable::default();
        table
            .stage_data(&data(1, 0, 10, true), ProducerRules::Client)
            .unwrap();
        table
            .stage_data(&data(2, 0, 11, true), ProducerRules::Client)
            .unwrap();
        table.commit();
        assert_eq!(table.first_unstable(Offset(12)), Some(Offset(10)));
        table
            .stage_marker(&marker(1, 12), ProducerRules::Coordinator)
            .unwrap();
        let ended = table.staged_completions()[0];
        assert_eq!(table.last_stable_after(&ended), Offset(11));
        table.commit();
        assert_eq!(
            table.first_unstable(Offset(12)),
            Some(Offset(10)),
            "marker not replicated"
        );
        assert_eq!(table.first_unstable(Offset(13)), Some(Offset(11)));
        table.on_high_watermark(Offset(13));
        table
            .stage_marker(&marker(2, 13), ProducerRules::Coordinator)
            .unwrap();
        let ended = table.staged_completions()[0];
        assert_eq!(table.last_stable_after(&ended), Offset(14));
        table.commit();
        assert_eq!(table.first_unstable(Offset(13)), Some(Offset(11)));
        assert_eq!(table.first_unstable(Offset(14)), None);
    }

    #[test]
    fn idle_producers_expire_unless_in_a_transaction() {
        let mut table = ProducerStateTable::default();
        table
            .stage_data(&data(1, 0, 0, false), ProducerRules::Client)
            .unwrap();
        table
            .stage_data(&data(2, 0, 1, true), ProducerRules::Client)
            .unwrap();
        table.commit();
        table.expire(TimestampMs(99), 100);
        assert_eq!(table.iter().len(), 2);
        table.expire(TimestampMs(500), 100);
        assert_eq!(
            table.iter().map(|(p, _)| p).collect::<Vec<_>>(),
            [ProducerId(2)]
        );
    }
}
