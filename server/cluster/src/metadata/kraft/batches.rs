//! Encodes metadata records as record batches, for the log and for its snapshots.

use controller::image::METADATA_VERSION;
use controller::{MetadataRecord, record_codec};
use node::clock;
use protocol::batch::control::ControlRecordType;
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::ids::{LeaderEpoch, Offset, TimestampMs};
use protocol::records::raft::{KRaftVersionRecord, SnapshotFooterRecord, SnapshotHeaderRecord};
use protocol::wire::WireEncoder;

use crate::metadata::kraft::replay::KraftVersionAndVoters;

/// The limits of a batch of the log, as in Kafka.
const BATCH_RECORDS_MAX: usize = 10_000;
const BATCH_BYTES_MAX: usize = 8 << 20;
/// The number of records in a batch of a snapshot.
const SNAPSHOT_BATCH_RECORDS_MAX: usize = 1024;

/// Encodes records in batches of up to `records_max`, at a level of metadata.version. The log assigns the offsets.
pub fn in_batches(
    records: &[MetadataRecord],
    level: i16,
    epoch: LeaderEpoch,
    records_max: usize,
) -> Vec<u8> {
    let timestamp = clock::now_ms();
    let encode = |record: &MetadataRecord| record_codec::encode_at_level(record, level);
    let batch = |records| data_batch(records, encode, timestamp, in_epoch(epoch));
    records.chunks(records_max).flat_map(batch).collect()
}

/// Encodes the records of one decision for a quorum's log that ends at `base_offset`. Only changes of partitions are
/// split to keep within Kafka's size of a batch; `None` if other records exceed it.
pub fn of_leader(
    records: &[MetadataRecord],
    level: i16,
    epoch: LeaderEpoch,
    base_offset: Offset,
) -> Option<Vec<u8>> {
    let changes = records
        .iter()
        .filter(|it| matches!(it, MetadataRecord::PartitionChange(_)));
    let records_max = match changes.count() > BATCH_RECORDS_MAX {
        true => BATCH_RECORDS_MAX,
        false => records.len().max(1),
    };
    let (timestamp, mut batches) = (clock::now_ms(), Vec::new());
    for (n, records) in records.chunks(records_max).enumerate() {
        let options = BatchOptions {
            base_offset: base_offset + (n * records_max) as i64,
            ..in_epoch(epoch)
        };
        let batch = data_batch(
            records,
            |it| record_codec::encode_at_level(it, level),
            timestamp,
            options,
        );
        batches.extend(Some(batch).filter(|it| it.len() <= BATCH_BYTES_MAX)?);
    }
    Some(batches)
}

/// The options of a batch that is written in this leader epoch.
pub fn in_epoch(leader_epoch: LeaderEpoch) -> BatchOptions {
    BatchOptions {
        leader_epoch,
        ..Default::default()
    }
}

/// The content of a snapshot (KIP-630): a header, the records, a footer.
pub fn snapshot(
    records: &[MetadataRecord],
    epoch: LeaderEpoch,
    last_timestamp: TimestampMs,
    kraft: &KraftVersionAndVoters,
) -> Vec<u8> {
    let now = clock::now_ms();
    let mut next = Offset::ZERO;
    let mut at = |count: usize| {
        let base_offset = next;
        next = Offset(next.0 + count as i64);
        BatchOptions {
            base_offset,
            ..in_epoch(epoch)
        }
    };
    let level = metadata_version(records);
    let encode = |record: &MetadataRecord| match level {
        Some(level) => record_codec::encode_at_level(record, level),
        None => record_codec::encode(record),
    };
    let head = head_records(last_timestamp, kraft);
    let mut content = control_batch(&head, now, at(head.len()));
    for records in records.chunks(SNAPSHOT_BATCH_RECORDS_MAX) {
        content.extend(data_batch(records, encode, now, at(records.len())));
    }
    let footer = encoded(|out| SnapshotFooterRecord { version: 0 }.encode(out, 0));
    let footer = (ControlRecordType::SnapshotFooter, footer);
    content.extend(control_batch(&[footer], now, at(1)));
    content
}

/// The level of metadata.version, which is the first record of a snapshot.
fn metadata_version(records: &[MetadataRecord]) -> Option<i16> {
    match records.first()? {
        MetadataRecord::FeatureLevel(it) if it.name == METADATA_VERSION => Some(it.feature_level),
        _ => None,
    }
}

/// The header, and with a kraft.version above 0 that version and the voters.
fn head_records(
    last_timestamp: TimestampMs,
    kraft: &KraftVersionAndVoters,
) -> Vec<(ControlRecordType, Vec<u8>)> {
    let record = SnapshotHeaderRecord {
        version: 0,
        last_contained_log_timestamp: last_timestamp.0,
    };
    let header = encoded(|out| record.encode(out, 0));
    let mut head = vec![(ControlRecordType::SnapshotHeader, header)];
    if kraft.level > 0 {
        let record = KRaftVersionRecord {
            version: 0,
            kraft_version: kraft.level,
        };
        let version = encoded(|out| record.encode(out, 0));
        head.push((ControlRecordType::KraftVersion, version));
        let voters = kraft.voters.clone();
        head.extend(voters.map(|voters| (ControlRecordType::KraftVoters, voters)));
    }
    head
}

/// The value of a control record.
pub fn encoded<E: std::fmt::Debug>(
    encode: impl FnOnce(&mut WireEncoder) -> Result<(), E>,
) -> Vec<u8> {
    let mut out = WireEncoder::new();
    encode(&mut out).expect("the record has only the fields of its version");
    out.finish().bytes
}

fn data_batch(
    records: &[MetadataRecord],
    encode: impl Fn(&MetadataRecord) -> Vec<u8>,
    timestamp: TimestampMs,
    options: BatchOptions,
) -> Vec<u8> {
    let mut batch = BatchBuilder::new(options);
    for record in records {
        let value = encode(record);
        batch.append(&NewRecord {
            timestamp,
            value: Some(&value),
            ..Default::default()
        });
    }
    batch.finish()
}

pub fn control_batch(
    records: &[(ControlRecordType, Vec<u8>)],
    timestamp: TimestampMs,
    options: BatchOptions,
) -> Vec<u8> {
    let mut batch = BatchBuilder::new(BatchOptions {
        control: true,
        ..options
    });
    for (kind, value) in records {
        batch.append(&NewRecord {
            timestamp,
            key: Some(&kind.key()),
            value: Some(value),
            ..Default::default()
        });
    }
    batch.finish()
}
