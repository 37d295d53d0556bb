//! The state of one idempotent or transactional producer in a log, and the checks of its next
//! batch.
//!
//! Pure. The rules are those of Kafka 3.9: the last five batches are stored to detect repeated
//! requests; an unknown producer may start at any sequence number.

use crate::append::AppendError;
use protocol::batch::{BatchHeader, sequence_after};
use protocol::ids::{Offset, ProducerEpoch, ProducerId, TimestampMs};

/// Number of batches stored for each producer.
pub(crate) const BATCHES_REMEMBERED: usize = 5;

/// A batch that a producer wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProducerBatchMetadata {
    pub(crate) last_sequence: i32,
    pub(crate) last_offset: Offset,
    pub(crate) offset_delta: i32,
    pub(crate) timestamp: TimestampMs,
}

impl ProducerBatchMetadata {
    pub(crate) fn first_sequence(&self) -> i32 {
        sequence_after(self.last_sequence, -self.offset_delta)
    }

    /// Whether it begins after `sequence`, by the shorter way around the wrap.
    pub(crate) fn follows(&self, sequence: i32) -> bool {
        (1..i32::MAX / 2).contains(&sequence_after(self.first_sequence(), -sequence))
    }

    pub(crate) fn first_offset(&self) -> Offset {
        self.last_offset - i64::from(self.offset_delta)
    }
}

/// The state of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProducerStateEntry {
    pub(crate) epoch: ProducerEpoch,
    /// Epoch of the transaction coordinator that wrote the last marker, -1 if none.
    pub(crate) coordinator_epoch: i32,
    pub(crate) last_timestamp: TimestampMs,
    /// First offset of its open transaction.
    pub(crate) transaction_start: Option<Offset>,
    batches: [ProducerBatchMetadata; BATCHES_REMEMBERED],
    batches_count: u8,
}

/// The properties of a data batch that the rules use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DataBatchForProducerState {
    pub(crate) producer: ProducerId,
    pub(crate) epoch: ProducerEpoch,
    pub(crate) first_sequence: i32,
    pub(crate) last_sequence: i32,
    pub(crate) first_offset: Offset,
    pub(crate) last_offset: Offset,
    pub(crate) max_timestamp: TimestampMs,
    pub(crate) transactional: bool,
}

impl DataBatchForProducerState {
    /// The batch with this header, at the offset and with the timestamp that the log stores.
    pub(crate) fn of(
        header: &BatchHeader,
        first_offset: Offset,
        max_timestamp: TimestampMs,
    ) -> Self {
        Self {
            producer: header.producer_id,
            epoch: header.producer_epoch,
            first_sequence: header.base_sequence,
            last_sequence: header.last_sequence(),
            first_offset,
            last_offset: first_offset + i64::from(header.last_offset_delta),
            max_timestamp,
            transactional: header.attributes.is_transactional(),
        }
    }
}

/// The end of a transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TxnMarkerForProducerState {
    pub(crate) producer: ProducerId,
    pub(crate) epoch: ProducerEpoch,
    pub(crate) coordinator_epoch: i32,
    pub(crate) offset: Offset,
    pub(crate) timestamp: TimestampMs,
    pub(crate) aborts: bool,
}

/// Which epoch and sequence checks apply to a batch, depending on its origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProducerRules {
    /// Checks epoch and sequence numbers.
    Client,
    /// Checks only the epoch.
    Coordinator,
    /// As `Coordinator`, but a marker must have a higher epoch than the transaction that it ends.
    NextEpochMarker,
    /// Checks nothing, since the leader has accepted the batch.
    Replica,
}

const NO_BATCH: ProducerBatchMetadata = ProducerBatchMetadata {
    last_sequence: -1,
    last_offset: Offset(-1),
    offset_delta: 0,
    timestamp: TimestampMs::NONE,
};

impl ProducerStateEntry {
    /// The state of an unknown producer.
    pub(crate) const UNKNOWN: Self = Self {
        epoch: ProducerEpoch::NONE,
        coordinator_epoch: -1,
        last_timestamp: TimestampMs::NONE,
        transaction_start: None,
        batches: [NO_BATCH; BATCHES_REMEMBERED],
        batches_count: 0,
    };

    /// Checks whether a data batch may be added.
    pub(crate) fn check_data(
        &self,
        batch: &DataBatchForProducerState,
        rules: ProducerRules,
    ) -> Result<(), AppendError> {
        self.check_epoch(batch.producer, batch.epoch, rules)?;
        if rules == ProducerRules::Client {
            self.check_sequence(batch)?;
        }
        if self.transaction_start.is_some()
            && !batch.transactional
            && rules != ProducerRules::Replica
        {
            return Err(AppendError::InvalidTransaction(
                "the producer has an open transaction, but the batch is not transactional",
            ));
        }
        Ok(())
    }

    /// Adds a data batch that has passed [`Self::check_data`].
    pub(crate) fn apply_data(&mut self, batch: &DataBatchForProducerState) {
        self.set_epoch(batch.epoch);
        self.remember(ProducerBatchMetadata {
            last_sequence: batch.last_sequence,
            last_offset: batch.last_offset,
            offset_delta: (batch.last_offset - batch.first_offset) as i32,
            timestamp: batch.max_timestamp,
        });
        self.last_timestamp = batch.max_timestamp;
        if batch.transactional {
            self.transaction_start.get_or_insert(batch.first_offset);
        }
    }

    /// Ends the producer's transaction. Returns its first offset if it has records.
    pub(crate) fn add_marker(
        &mut self,
        marker: &TxnMarkerForProducerState,
        rules: ProducerRules,
    ) -> Result<Option<Offset>, AppendError> {
        self.check_epoch(marker.producer, marker.epoch, rules)?;
        // No marker could end a transaction at the highest epoch otherwise.
        if rules == ProducerRules::NextEpochMarker
            && self.is_in_transaction(marker.epoch)
            && marker.epoch.0 != i16::MAX
        {
            return Err(AppendError::InvalidProducerEpoch {
                producer: marker.producer,
                found: marker.epoch,
                current: self.epoch,
            });
        }
        let (found, current) = (marker.coordinator_epoch, self.coordinator_epoch);
        if rules != ProducerRules::Replica && current > found {
            return Err(AppendError::CoordinatorFenced { found, current });
        }
        self.set_epoch(marker.epoch);
        self.coordinator_epoch = marker.coordinator_epoch;
        self.last_timestamp = marker.timestamp;
        Ok(self.transaction_start.take())
    }

    /// Stores a batch, and drops the oldest one if there are five.
    pub(crate) fn remember(&mut self, batch: ProducerBatchMetadata) {
        let count = usize::from(self.batches_count);
        if count < BATCHES_REMEMBERED {
            self.batches[count] = batch;
            self.batches_count += 1;
        } else {
            self.batches.copy_within(1.., 0);
            self.batches[BATCHES_REMEMBERED - 1] = batch;
        }
    }

    /// Stores batches from before the known ones, oldest first, as far as there is room.
    pub(crate) fn remember_earlier(&mut self, earlier: &[ProducerBatchMetadata]) {
        let known = *self;
        self.batches_count = 0;
        for batch in earlier.iter().chain(known.batches()) {
            self.remember(*batch);
        }
    }

    /// The batch with exactly these sequence numbers, if it is stored.
    pub(crate) fn duplicate_of(
        &self,
        epoch: ProducerEpoch,
        first_sequence: i32,
        last_sequence: i32,
    ) -> Option<&ProducerBatchMetadata> {
        if epoch != self.epoch {
            return None;
        }
        self.batches()
            .iter()
            .find(|b| b.last_sequence == last_sequence && b.first_sequence() == first_sequence)
    }

    /// Whether a transaction with this epoch is open.
    pub(crate) fn is_in_transaction(&self, epoch: ProducerEpoch) -> bool {
        self.transaction_start.is_some() && self.epoch == epoch
    }

    /// The batches stored, oldest first.
    pub(crate) fn batches(&self) -> &[ProducerBatchMetadata] {
        &self.batches[..usize::from(self.batches_count)]
    }

    /// The last sequence number, -1 if none is known.
    pub(crate) fn last_sequence(&self) -> i32 {
        self.batches().last().map_or(-1, |b| b.last_sequence)
    }

    fn set_epoch(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches_count = 0;
        }
    }

    pub(crate) fn check_epoch(
        &self,
        producer: ProducerId,
        found: ProducerEpoch,
        rules: ProducerRules,
    ) -> Result<(), AppendError> {
        let current = self.epoch;
        if found < current && rules != ProducerRules::Replica {
            return Err(AppendError::InvalidProducerEpoch {
                producer,
                found,
                current,
            });
        }
        Ok(())
    }

    fn check_sequence(&self, batch: &DataBatchForProducerState) -> Result<(), AppendError> {
        let (found, last) = (batch.first_sequence, self.last_sequence());
        let follows = if self.epoch == ProducerEpoch::NONE {
            true
        } else if batch.epoch != self.epoch {
            found == 0
        } else {
            i64::from(found) == i64::from(last) + 1 || (found == 0 && last == i32::MAX)
        };
        if follows {
            return Ok(());
        }
        Err(AppendError::OutOfOrderSequence {
            producer: batch.producer,
            found,
            last,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const P: ProducerId = ProducerId(7);

    impl ProducerStateEntry {
        fn add_data(
            &mut self,
            batch: &DataBatchForProducerState,
            rules: ProducerRules,
        ) -> Result<(), AppendError> {
            self.check_data(batch, rules)
                .map(|()| self.apply_data(batch))
        }
    }

    fn data(
        epoch: i16,
        first_sequence: i32,
        count: i32,
        first_offset: i64,
    ) -> DataBatchForProducerState {
        DataBatchForProducerState {
            producer: P,
            epoch: ProducerEpoch(epoch),
            first_sequence,
            last_sequence: sequence_after(first_sequence, count - 1),
            first_offset: Offset(first_offset),
            last_offset: Offset(first_offset) + i64::from(count - 1),
            max_timestamp: TimestampMs(first_offset * 10),
            transactional: false,
        }
    }

    fn out_of_order(found: i32, last: i32) -> AppendError {
        AppendError::OutOfOrderSequence {
            producer: P,
            found,
            last,
        }
    }

    #[test]
    fn sequences_continue_without_gaps_and_wrap() {
        let mut entry = ProducerStateEntry::UNKNOWN;
        let client = ProducerRules::Client;
        assert_eq!(
            entry.add_data(&data(0, 41, 3, 0), client),
            Ok(()),
            "an unknown producer may start anywhere"
        );
        assert_eq!(entry.add_data(&data(0, 44, 1, 3), client), Ok(()));
        assert_eq!(
            entry.add_data(&data(0, 46, 1, 4), client),
            Err(out_of_order(46, 44))
        );
        assert_eq!(
            entry.add_data(&data(0, 44, 1, 4), client),
            Err(out_of_order(44, 44))
        );
        assert_eq!(
            entry.add_data(&data(0, 99, 1, 4), ProducerRules::Coordinator),
            Ok(())
        );
        let mut wrapping = ProducerStateEntry::UNKNOWN;
        assert_eq!(
            wrapping.add_data(&data(0, i32::MAX - 1, 2, 0), client),
            Ok(())
        );
        assert_eq!(wrapping.add_data(&data(0, 0, 1, 2), client), Ok(()));
        let mut across = ProducerStateEntry::UNKNOWN;
        assert_eq!(across.add_data(&data(0, i32::MAX, 3, 0), client), Ok(()));
        assert_eq!(across.last_sequence(), 1);
        assert_eq!(across.batches()[0].first_sequence(), i32::MAX);
    }

    #[test]
    fn a_new_epoch_starts_at_zero_and_fences_the_old_one() {
        let mut entry = ProducerStateEntry::UNKNOWN;
        entry
            .add_data(&data(3, 0, 5, 0), ProducerRules::Client)
            .unwrap();
        assert_eq!(
            entry.add_data(&data(4, 5, 1, 5), ProducerRules::Client),
            Err(out_of_order(5, 4))
        );
        entry
            .add_data(&data(4, 0, 1, 5), ProducerRules::Client)
            .unwrap();
        assert_eq!(
            entry.batches().len(),
            1,
            "batches of the old epoch are dropped"
        );
        let fenced = AppendError::InvalidProducerEpoch {
            producer: P,
            found: ProducerEpoch(3),
            current: ProducerEpoch(4),
        };
        assert_eq!(
            entry.add_data(&data(3, 5, 1, 6), ProducerRules::Client),
            Err(fenced.clone())
        );
        assert_eq!(
            entry.add_data(&data(3, 5, 1, 6), ProducerRules::Coordinator),
            Err(fenced)
        );
        assert_eq!(
            entry.add_data(&data(3, 5, 1, 6), ProducerRules::Replica),
            Ok(())
        );
    }

    #[test]
    fn the_last_five_batches_are_recognised() {
        let mut entry = ProducerStateEntry::UNKNOWN;
        for at in 0..6 {
            entry
                .add_data(
                    &data(0, at * 10, 10, i64::from(at) * 10),
                    ProducerRules::Client,
                )
                .unwrap();
        }
        let duplicate = |epoch, first, last| entry.duplicate_of(ProducerEpoch(epoch), first, last);
        assert_eq!(duplicate(0, 0, 9), None, "dropped");
        for at in 1..6 {
            let found = duplicate(0, at * 10, at * 10 + 9).unwrap();
            assert_eq!(found.first_offset(), Offset(i64::from(at) * 10));
        }
        assert_eq!(duplicate(0, 10, 18), None, "another batch");
        assert_eq!(duplicate(1, 10, 19), None, "another epoch");
    }

    #[test]
    fn a_transaction_spans_its_batches_up_to_the_marker() {
        let mut entry = ProducerStateEntry::UNKNOWN;
        let transactional = |b: DataBatchForProducerState| DataBatchForProducerState {
            transactional: true,
            ..b
        };
        entry
            .add_data(&transactional(data(0, 0, 2, 100)), ProducerRules::Client)
            .unwrap();
        entry
            .add_data(&transactional(data(0, 2, 2, 102)), ProducerRules::Client)
            .unwrap();
        assert_eq!(entry.transaction_start, Some(Offset(100)));
        let plain = entry.add_data(&data(0, 4, 1, 104), ProducerRules::Client);
        assert!(matches!(plain, Err(AppendError::InvalidTransaction(_))));
        let mut marker = TxnMarkerForProducerState {
            producer: P,
            epoch: ProducerEpoch(0),
            coordinator_epoch: 5,
            offset: Offset(104),
            timestamp: TimestampMs(1),
            aborts: false,
        };
        assert_eq!(
            entry.add_marker(&marker, ProducerRules::Coordinator),
            Ok(Some(Offset(100)))
        );
        assert_eq!(
            entry.add_marker(&marker, ProducerRules::Coordinator),
            Ok(None)
        );
        assert_eq!(
            entry.last_sequence(),
            3,
            "sequences continue after the marker"
        );
        marker.coordinator_epoch = 4;
        assert_eq!(
            entry.add_marker(&marker, ProducerRules::Coordinator),
            Err(AppendError::CoordinatorFenced {
                found: 4,
                current: 5
            })
        );
        assert_eq!(entry.add_marker(&marker, ProducerRules::Replica), Ok(None));
    }
}
