//! The first records of a controller that has become active.

use crate::elr::MIN_INSYNC_REPLICAS;
use crate::image::{ConfigResourceType, KRAFT_VERSION, METADATA_VERSION, MetadataImage};
use crate::record::{
    AbortTransactionRecord, BeginTransactionRecord, EndTransactionRecord, MetadataRecord,
    ZkMigrationStateRecord, feature_record,
};
use crate::record_codec::MIGRATION_LEVEL_MIN;
use crate::standalone_bootstrap::METADATA_VERSION_LEVEL_DEFAULT;

/// The level of metadata.version that added metadata transactions (3.6-IV1).
const TRANSACTIONS_LEVEL_MIN: i16 = 13;
/// The name of the transaction with a log's first records, in Kafka too.
const FIRST_TRANSACTION: &str = "Bootstrap records";

/// Ends the metadata transaction that a former leader has left open.
pub fn abort_transaction() -> MetadataRecord {
    let reason = Some("the former leader did not finish it".into());
    MetadataRecord::AbortTransaction(AbortTransactionRecord { reason })
}

/// The records that begin a new log, from those that the formatting left; none if the log has begun. Without a
/// metadata.version among them, the log gets that of Kafka 3.9.
pub fn first_records(image: &MetadataImage, bootstrap: &[MetadataRecord]) -> Vec<MetadataRecord> {
    if image.feature(METADATA_VERSION).is_some() {
        return Vec::new();
    }
    let level_of = |record: &MetadataRecord| match record {
        MetadataRecord::FeatureLevel(it) if it.name == METADATA_VERSION => Some(it.feature_level),
        _ => None,
    };
    let level = bootstrap
        .iter()
        .find_map(level_of)
        .unwrap_or(METADATA_VERSION_LEVEL_DEFAULT);
    let mut records = vec![feature_record(METADATA_VERSION, level)];
    let is_copied = |record: &&MetadataRecord| match record {
        MetadataRecord::FeatureLevel(it) => ![METADATA_VERSION, KRAFT_VERSION].contains(&&*it.name),
        _ => true,
    };
    records.extend(bootstrap.iter().filter(is_copied).cloned());
    if level >= MIGRATION_LEVEL_MIN {
        records.push(MetadataRecord::ZkMigrationState(ZkMigrationStateRecord {
            zk_migration_state: 0,
        }));
    }
    if level >= TRANSACTIONS_LEVEL_MIN {
        let name = Some(FIRST_TRANSACTION.into());
        records.insert(
            0,
            MetadataRecord::BeginTransaction(BeginTransactionRecord { name }),
        );
        records.push(MetadataRecord::EndTransaction(EndTransactionRecord {}));
    }
    records
}

/// Whether a record begins the transaction of [`first_records`].
pub fn begins_first_records(record: &MetadataRecord) -> bool {
    matches!(record, MetadataRecord::BeginTransaction(it) if it.name.as_deref() == Some(FIRST_TRANSACTION))
}

/// The first records for a log that has begun without them, while `image` has had the `bootstrap` records all along.
/// They have the present levels and credentials, so that no later change is undone.
pub fn late_first_records(
    image: &MetadataImage,
    bootstrap: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    let is_first_user = |name: &str| {
        let mut records = bootstrap.iter();
        records.any(|it| matches!(it, MetadataRecord::UserScramCredential(it) if it.name == name))
    };
    let mut present = image.records();
    present.retain(|record| match record {
        MetadataRecord::FeatureLevel(_) => true,
        MetadataRecord::UserScramCredential(it) => is_first_user(&it.name),
        _ => false,
    });
    let defaults = image.overrides(ConfigResourceType::Broker, "");
    if image.has_elr() && !defaults.contains_key(MIN_INSYNC_REPLICAS) {
        let is_setting = |it: &&MetadataRecord| matches!(it, MetadataRecord::Config(_));
        present.extend(bootstrap.iter().filter(is_setting).cloned());
    }
    first_records(&MetadataImage::default(), &present)
}
