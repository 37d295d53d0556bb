//! A simulated partition of a topic: checks of writes, open transactions, markers. The rules are
//! those of Kafka (see the engine's producer table).

use std::collections::BTreeMap;

use coordinator::state_machine::ProducerIdAndEpoch;
use coordinator::transaction::{TransactionVersion, TxnMarkersToWrite};
use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, ProducerEpoch, ProducerId};

/// Identifies a transaction: the client and a number.
pub type TransactionTag = (usize, u64);

#[derive(Default)]
pub struct DataPartition {
    /// Incremented when the topic is deleted.
    pub incarnation: u64,
    pub exists: bool,
    known: BTreeMap<ProducerId, ProducerStateEntry>,
    pub log: Vec<DataLogEntry>,
    next_guard: u64,
}

struct ProducerStateEntry {
    epoch: ProducerEpoch,
    coordinator_epoch: LeaderEpoch,
    is_open: bool,
    /// The guard of an unused verification.
    guard: Option<u64>,
    /// The highest epoch of a transaction of version 2 that has this guard.
    guarded_epoch: Option<ProducerEpoch>,
}

pub enum DataLogEntry {
    Data {
        producer: ProducerIdAndEpoch,
        tag: TransactionTag,
    },
    Marker(ProducerIdAndEpoch, TransactionResult),
}

impl DataPartition {
    pub fn delete(&mut self) {
        self.exists = false;
        self.known.clear();
        self.log.clear();
    }

    pub fn create(&mut self) {
        self.exists = true;
        self.incarnation += 1;
    }

    fn known(&mut self, id: ProducerId) -> &mut ProducerStateEntry {
        self.known.entry(id).or_insert(ProducerStateEntry {
            epoch: ProducerEpoch::NONE,
            coordinator_epoch: LeaderEpoch::NONE,
            is_open: false,
            guard: None,
            guarded_epoch: None,
        })
    }

    /// Returns the guard for a new verification, or `None` if the transaction already has records
    /// here.
    pub fn begin_verification(
        &mut self,
        producer: ProducerIdAndEpoch,
        version: TransactionVersion,
    ) -> Option<u64> {
        self.next_guard += 1;
        let guard = self.next_guard;
        let known = self.known(producer.id);
        if known.is_open && producer.epoch <= known.epoch {
            return None;
        }
        if version.bumps_epoch() {
            known.guarded_epoch = known.guarded_epoch.max(Some(producer.epoch));
        }
        Some(*known.guard.get_or_insert(guard))
    }

    pub fn write(
        &mut self,
        producer: ProducerIdAndEpoch,
        guard: Option<u64>,
        tag: TransactionTag,
    ) -> bool {
        let known = self.known(producer.id);
        let verified = (known.is_open && known.epoch == producer.epoch)
            || (guard.is_some() && guard == known.guard);
        if !verified || producer.epoch < known.epoch {
            return false;
        }
        known.epoch = producer.epoch;
        known.is_open = true;
        if known.guarded_epoch <= Some(producer.epoch) {
            (known.guard, known.guarded_epoch) = (None, None);
        }
        self.log.push(DataLogEntry::Data { producer, tag });
        true
    }

    pub fn mark(&mut self, markers: &TxnMarkersToWrite) -> ErrorCode {
        let (producer, coordinator_epoch) = (markers.producer, markers.coordinator_epoch);
        if !self.exists {
            return ErrorCode::UnknownTopicOrPartition;
        }
        let known = self.known(producer.id);
        let is_late =
            markers.version.bumps_epoch() && known.is_open && producer.epoch == known.epoch;
        if producer.epoch < known.epoch || is_late {
            return ErrorCode::InvalidProducerEpoch;
        }
        if coordinator_epoch < known.coordinator_epoch {
            return ErrorCode::TransactionCoordinatorFenced;
        }
        known.epoch = producer.epoch;
        known.coordinator_epoch = coordinator_epoch;
        known.is_open = false;
        if known.guarded_epoch < Some(producer.epoch) {
            (known.guard, known.guarded_epoch) = (None, None);
        }
        self.log
            .push(DataLogEntry::Marker(producer, markers.result));
        ErrorCode::None
    }

    /// Removes the guards, which are not stored.
    pub fn forget_verifications(&mut self) {
        for known in self.known.values_mut() {
            (known.guard, known.guarded_epoch) = (None, None);
        }
    }

    pub fn has_open_transaction_of(&self, id: ProducerId) -> bool {
        self.known.get(&id).is_some_and(|known| known.is_open)
    }

    pub fn has_open_transaction(&self) -> bool {
        self.known.values().any(|known| known.is_open)
    }

    /// The result of each transaction with records here.
    pub fn outcomes(&self) -> Vec<(TransactionTag, Option<TransactionResult>)> {
        let mut outcomes = Vec::new();
        for (at, entry) in self.log.iter().enumerate() {
            let DataLogEntry::Data { producer, tag } = entry else {
                continue;
            };
            let marker = self.log[at..].iter().find_map(|later| match later {
                DataLogEntry::Marker(of, result) if of.id == producer.id => Some(*result),
                _ => None,
            });
            outcomes.push((*tag, marker));
        }
        outcomes
    }
}
