//! Tracks transactions while batches are processed in order: records of aborted transactions are
//! removed, and a marker may be removed once its transaction has no records left.
//!
//! Pure. A producer has at most one transaction at a time.

use super::damaged;
use crate::index::transactions::TxnIndexEntry;
use protocol::batch::BatchView;
use protocol::batch::control::ControlRecordType;
use protocol::ids::{Offset, ProducerId};
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::io;

/// The aborted transactions of a whole log, with the base offset of the segment whose index
/// contains them.
#[derive(Debug, Default)]
pub(crate) struct LogAbortedTransactions {
    entries: Vec<(Offset, TxnIndexEntry)>,
}

/// The transactions that are open at the current batch.
#[derive(Debug, Default)]
pub(crate) struct CleanerTransactionTracker {
    /// Aborted ones that begin later, by first offset.
    coming: BTreeMap<Offset, VecDeque<TxnIndexEntry>>,
    aborted: HashMap<ProducerId, CleanerTrackedAbortedTransaction>,
    committed: HashSet<ProducerId>,
}

#[derive(Debug)]
struct CleanerTrackedAbortedTransaction {
    entry: TxnIndexEntry,
    /// A batch of it was processed.
    seen: bool,
}

impl LogAbortedTransactions {
    /// Adds a segment's index.
    pub(crate) fn add(&mut self, segment: Offset, entries: impl Iterator<Item = TxnIndexEntry>) {
        self.entries.extend(entries.map(|entry| (segment, entry)));
    }

    /// Aborted transactions with records in the range `from..below`, found from the index of
    /// `segment` on.
    pub(crate) fn within(
        &self,
        segment: Offset,
        from: Offset,
        below: Offset,
    ) -> Vec<TxnIndexEntry> {
        let mut found = Vec::new();
        for (_, entry) in self.entries.iter().filter(|(at, _)| *at >= segment) {
            if entry.last_offset >= from && entry.aborted.first_offset < below {
                found.push(*entry);
            }
            if entry.last_stable_offset >= below {
                break;
            }
        }
        found
    }
}

impl CleanerTransactionTracker {
    /// Adds aborted transactions that may begin in the next batches.
    pub(crate) fn expect(&mut self, aborted: Vec<TxnIndexEntry>) {
        for entry in aborted {
            let first = entry.aborted.first_offset;
            self.coming.entry(first).or_default().push_back(entry);
        }
    }

    /// Processes a data batch. Returns whether it belongs to an aborted transaction.
    pub(crate) fn on_data(&mut self, batch: &BatchView<'_>) -> bool {
        self.begin_up_to(batch.header.last_offset());
        if !batch.header.attributes.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&batch.header.producer_id) {
            Some(ongoing) => {
                ongoing.seen = true;
                true
            }
            None => {
                self.committed.insert(batch.header.producer_id);
                false
            }
        }
    }

    /// Processes a control batch. Returns whether its transaction has no records left. If an aborted one has some, its
    /// entry stays in the index, and is added to `aborted`.
    pub(crate) fn on_control(
        &mut self,
        batch: &BatchView<'_>,
        aborted: &mut Vec<TxnIndexEntry>,
    ) -> io::Result<bool> {
        self.begin_up_to(batch.header.last_offset());
        let Some(record) = batch.records().map_err(damaged)?.next() else {
            return Ok(true);
        };
        let record = record.map_err(damaged)?;
        let producer = batch.header.producer_id;
        let kind = ControlRecordType::from_key(record.key.unwrap_or(&[]));
        Ok(match kind {
            Some(ControlRecordType::Abort) => {
                let ongoing = self.aborted.remove(&producer).filter(|it| it.seen);
                aborted.extend(ongoing.as_ref().map(|it| it.entry));
                ongoing.is_none()
            }
            Some(ControlRecordType::Commit) => !self.committed.remove(&producer),
            _ => false,
        })
    }

    fn begin_up_to(&mut self, offset: Offset) {
        while let Some(first) = self.coming.first_entry()
            && *first.key() <= offset
        {
            for entry in first.remove() {
                let new = CleanerTrackedAbortedTransaction { entry, seen: false };
                self.aborted.entry(entry.aborted.producer_id).or_insert(new);
            }
        }
    }
}
