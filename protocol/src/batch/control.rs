//! Control records, which brokers and controllers write to logs in batches with the control bit.
//! Consumers do not return them to applications, but use them to find the ends of transactions.
//!
//! The key of a control record consists of a version and a type, both int16. The values of KRaft's
//! control records are messages in [`crate::records::raft`].

use super::{BatchBuilder, BatchOptions, NewRecord};
use crate::ids::{ProducerEpoch, ProducerId, TimestampMs};

const KEY_VERSION: i16 = 0;
const END_MARKER_VERSION: i16 = 0;

/// The type of a control record, which is in its key.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[repr(i16)]
pub enum ControlRecordType {
    /// The producer's open transaction on this partition was aborted.
    Abort = 0,
    /// The producer's open transaction on this partition was committed.
    Commit = 1,
    /// A KRaft leader was elected: `LeaderChangeMessage`.
    LeaderChange = 2,
    /// The first record of a snapshot: `SnapshotHeaderRecord`.
    SnapshotHeader = 3,
    /// The last record of a snapshot: `SnapshotFooterRecord`.
    SnapshotFooter = 4,
    /// The version of KRaft in use: `KRaftVersionRecord`.
    KraftVersion = 5,
    /// The voters of the KRaft quorum: `VotersRecord`.
    KraftVoters = 6,
}

impl ControlRecordType {
    /// All types.
    pub const ALL: [ControlRecordType; 7] = [
        ControlRecordType::Abort,
        ControlRecordType::Commit,
        ControlRecordType::LeaderChange,
        ControlRecordType::SnapshotHeader,
        ControlRecordType::SnapshotFooter,
        ControlRecordType::KraftVersion,
        ControlRecordType::KraftVoters,
    ];

    /// The type of a control record with this key; `None` if the key is too short or the type is
    /// newer than Kafka 3.9. Such records are skipped.
    #[must_use]
    pub fn from_key(key: &[u8]) -> Option<ControlRecordType> {
        let &[_, _, high, low, ..] = key else {
            return None;
        };
        let id = i16::from_be_bytes([high, low]);
        usize::try_from(id)
            .ok()
            .and_then(|at| ControlRecordType::ALL.get(at))
            .copied()
    }

    /// The key of control records of this type.
    #[must_use]
    pub fn key(self) -> [u8; 4] {
        let [a, b] = KEY_VERSION.to_be_bytes();
        let [c, d] = (self as i16).to_be_bytes();
        [a, b, c, d]
    }
}

/// The result of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum TransactionResult {
    /// The transaction was committed.
    Commit,
    /// The transaction was aborted: consumers with `read_committed` skip its records.
    Abort,
}

/// The control record that ends a transaction in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct EndTransactionMarker {
    /// The result of the transaction.
    pub result: TransactionResult,
    /// The epoch of the transaction coordinator that ended the transaction.
    pub coordinator_epoch: i32,
}

impl EndTransactionMarker {
    /// Parses a control record; `None` if it has another type or is damaged.
    #[must_use]
    pub fn parse(key: &[u8], value: Option<&[u8]>) -> Option<EndTransactionMarker> {
        let result = match ControlRecordType::from_key(key)? {
            ControlRecordType::Commit => TransactionResult::Commit,
            ControlRecordType::Abort => TransactionResult::Abort,
            _ => return None,
        };
        let &[_, _, a, b, c, d, ..] = value? else {
            return None;
        };
        Some(EndTransactionMarker {
            result,
            coordinator_epoch: i32::from_be_bytes([a, b, c, d]),
        })
    }

    /// The value of the control record.
    #[must_use]
    pub fn value(&self) -> [u8; 6] {
        let [a, b] = END_MARKER_VERSION.to_be_bytes();
        let [c, d, e, f] = self.coordinator_epoch.to_be_bytes();
        [a, b, c, d, e, f]
    }

    /// Builds the batch that ends a producer's transaction in a partition.
    #[must_use]
    pub fn batch(
        &self,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        timestamp: TimestampMs,
    ) -> Vec<u8> {
        let key = match self.result {
            TransactionResult::Commit => ControlRecordType::Commit.key(),
            TransactionResult::Abort => ControlRecordType::Abort.key(),
        };
        let mut builder = BatchBuilder::new(BatchOptions {
            producer_id,
            producer_epoch,
            transactional: true,
            control: true,
            ..BatchOptions::default()
        });
        builder.append(&NewRecord {
            timestamp,
            key: Some(&key),
            value: Some(&self.value()),
            headers: &[],
        });
        builder.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::super::BatchView;
    use super::*;

    #[test]
    fn keys_contain_the_type() {
        for control_type in ControlRecordType::ALL {
            assert_eq!(
                ControlRecordType::from_key(&control_type.key()),
                Some(control_type)
            );
        }
        assert_eq!(ControlRecordType::from_key(&[0, 0, 0, 7]), None);
        assert_eq!(ControlRecordType::from_key(&[0, 0, 0xff, 0xff]), None);
        assert_eq!(ControlRecordType::from_key(&[0, 0, 0]), None);
    }

    #[test]
    fn end_markers_round_trip() {
        for result in [TransactionResult::Commit, TransactionResult::Abort] {
            let marker = EndTransactionMarker {
                result,
                coordinator_epoch: 17,
            };
            let bytes = marker.batch(ProducerId(3), ProducerEpoch(4), TimestampMs(5));
            let batch = BatchView::first_of(&bytes).unwrap();
            batch.validate_relaxed().unwrap();
            assert!(batch.header.attributes.is_control());
            assert!(batch.header.attributes.is_transactional());
            assert_eq!(batch.header.last_sequence(), -1);
            let record = batch.records().unwrap().next().unwrap().unwrap();
            assert_eq!(
                EndTransactionMarker::parse(record.key.unwrap(), record.value),
                Some(marker)
            );
        }
    }
}
