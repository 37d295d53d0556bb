//! Encodes metadata records: frame version, type and version as varints, then the body.
//!
//! The server puts the encoded records into batches, as record values without keys. Records have
//! the versions that a controller writes at metadata.version 3.9-IV0, so that Kafka's tools can
//! read the log. Invariant: `decode(encode(record)) == record`.

use protocol::records::any::AnyMetadataRecord;
use protocol::wire::{DecodeError, Decoder, Encoder};

use crate::record::{BrokerRegistrationChangeRecord, MetadataRecord};

/// The only frame version in any Kafka release.
const FRAME_VERSION: u32 = 1;

/// The reason why a record cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataDecodeError {
    /// An unknown frame version.
    #[error("frame version {0} is not known, only {FRAME_VERSION} is")]
    FrameVersion(u32),
    /// A type or version that does not fit 16 bits.
    #[error("{0} is too large for a record's key or version")]
    TooLarge(u32),
    /// A record type that Kafka 3.9 does not have.
    #[error("records of kind {0} are not known")]
    Kind(i16),
    /// A body that is damaged or of a later version.
    #[error("a record of kind {kind} cannot be read: {source}")]
    Body {
        /// The record type.
        kind: i16,
        /// The decoding error.
        source: DecodeError,
    },
}

/// Encodes a record as the value of a log record.
///
/// # Panics
///
/// If a field is set that the record's version does not have, which is a bug.
pub fn encode(record: &MetadataRecord) -> Vec<u8> {
    let (key, version) = (key(record), version(record));
    let mut out = Encoder::new();
    out.unsigned_varint(FRAME_VERSION);
    out.unsigned_varint(key.unsigned_abs().into());
    out.unsigned_varint(version.unsigned_abs().into());
    let written = match record {
        MetadataRecord::RegisterBroker(body) => body.encode(&mut out, version),
        MetadataRecord::UnregisterBroker(body) => body.encode(&mut out, version),
        MetadataRecord::Topic(body) => body.encode(&mut out, version),
        MetadataRecord::Partition(body) => body.encode(&mut out, version),
        MetadataRecord::Config(body) => body.encode(&mut out, version),
        MetadataRecord::PartitionChange(body) => body.encode(&mut out, version),
        MetadataRecord::FenceBroker(body) => body.encode(&mut out, version),
        MetadataRecord::UnfenceBroker(body) => body.encode(&mut out, version),
        MetadataRecord::RemoveTopic(body) => body.encode(&mut out, version),
        MetadataRecord::FeatureLevel(body) => body.encode(&mut out, version),
        MetadataRecord::ProducerIds(body) => body.encode(&mut out, version),
        MetadataRecord::BrokerRegistrationChange(body) => body.encode(&mut out, version),
        MetadataRecord::NoOp(body) => body.encode(&mut out, version),
        MetadataRecord::ZkMigrationState(body) => body.encode(&mut out, version),
        MetadataRecord::BeginTransaction(body) => body.encode(&mut out, version),
        MetadataRecord::EndTransaction(body) => body.encode(&mut out, version),
        MetadataRecord::AbortTransaction(body) => body.encode(&mut out, version),
        MetadataRecord::RegisterController(body) => body.encode(&mut out, version),
        MetadataRecord::DelegationToken(body) => body.encode(&mut out, version),
        MetadataRecord::RemoveDelegationToken(body) => body.encode(&mut out, version),
        MetadataRecord::UserScramCredential(body) => body.encode(&mut out, version),
        MetadataRecord::RemoveUserScramCredential(body) => body.encode(&mut out, version),
        MetadataRecord::ClientQuota(body) => body.encode(&mut out, version),
        MetadataRecord::AccessControlEntry(body) => body.encode(&mut out, version),
        MetadataRecord::RemoveAccessControlEntry(body) => body.encode(&mut out, version),
    };
    written.unwrap_or_else(|error| panic!("{record:?} has no form in version {version}: {error}"));
    out.finish().bytes
}

/// Decodes the value of a log record.
pub fn decode(value: &[u8]) -> Result<MetadataRecord, MetadataDecodeError> {
    let mut input = Decoder::new(value);
    let damaged = |kind| move |source| MetadataDecodeError::Body { kind, source };
    let frame = input.unsigned_varint();
    let (key, version) = (input.unsigned_varint(), input.unsigned_varint());
    input.status().map_err(damaged(-1))?;
    if frame != FRAME_VERSION {
        return Err(MetadataDecodeError::FrameVersion(frame));
    }
    let small =
        |number: u32| i16::try_from(number).map_err(|_| MetadataDecodeError::TooLarge(number));
    let (key, version) = (small(key)?, small(version)?);
    let body =
        AnyMetadataRecord::decode(key, &mut input, version).map_err(|source| match source {
            DecodeError::UnknownKey(kind) => MetadataDecodeError::Kind(kind),
            source => MetadataDecodeError::Body { kind: key, source },
        })?;
    input.expect_end().map_err(damaged(key))?;
    Ok(owned(body))
}

fn owned(body: AnyMetadataRecord<'_>) -> MetadataRecord {
    use AnyMetadataRecord as Any;
    match body {
        Any::RegisterBrokerRecord(body) => MetadataRecord::RegisterBroker(body.into_owned()),
        Any::UnregisterBrokerRecord(body) => MetadataRecord::UnregisterBroker(body),
        Any::TopicRecord(body) => MetadataRecord::Topic(body.into_owned()),
        Any::PartitionRecord(body) => MetadataRecord::Partition(body),
        Any::ConfigRecord(body) => MetadataRecord::Config(body.into_owned()),
        Any::PartitionChangeRecord(body) => MetadataRecord::PartitionChange(body),
        Any::FenceBrokerRecord(body) => MetadataRecord::FenceBroker(body),
        Any::UnfenceBrokerRecord(body) => MetadataRecord::UnfenceBroker(body),
        Any::RemoveTopicRecord(body) => MetadataRecord::RemoveTopic(body),
        Any::FeatureLevelRecord(body) => MetadataRecord::FeatureLevel(body.into_owned()),
        Any::ProducerIdsRecord(body) => MetadataRecord::ProducerIds(body),
        Any::BrokerRegistrationChangeRecord(body) => MetadataRecord::BrokerRegistrationChange(body),
        Any::NoOpRecord(body) => MetadataRecord::NoOp(body),
        Any::ZkMigrationStateRecord(body) => MetadataRecord::ZkMigrationState(body),
        Any::BeginTransactionRecord(body) => MetadataRecord::BeginTransaction(body.into_owned()),
        Any::EndTransactionRecord(body) => MetadataRecord::EndTransaction(body),
        Any::AbortTransactionRecord(body) => MetadataRecord::AbortTransaction(body.into_owned()),
        Any::RegisterControllerRecord(body) => {
            MetadataRecord::RegisterController(body.into_owned())
        }
        Any::DelegationTokenRecord(body) => MetadataRecord::DelegationToken(body.into_owned()),
        Any::RemoveDelegationTokenRecord(body) => {
            MetadataRecord::RemoveDelegationToken(body.into_owned())
        }
        Any::UserScramCredentialRecord(body) => {
            MetadataRecord::UserScramCredential(body.into_owned())
        }
        Any::RemoveUserScramCredentialRecord(body) => {
            MetadataRecord::RemoveUserScramCredential(body.into_owned())
        }
        Any::ClientQuotaRecord(body) => MetadataRecord::ClientQuota(body.into_owned()),
        Any::AccessControlEntryRecord(body) => {
            MetadataRecord::AccessControlEntry(body.into_owned())
        }
        Any::RemoveAccessControlEntryRecord(body) => MetadataRecord::RemoveAccessControlEntry(body),
    }
}

fn key(record: &MetadataRecord) -> i16 {
    use protocol::records::metadata as wire;
    match record {
        MetadataRecord::RegisterBroker(_) => wire::RegisterBrokerRecord::KEY,
        MetadataRecord::UnregisterBroker(_) => wire::UnregisterBrokerRecord::KEY,
        MetadataRecord::Topic(_) => wire::TopicRecord::KEY,
        MetadataRecord::Partition(_) => wire::PartitionRecord::KEY,
        MetadataRecord::Config(_) => wire::ConfigRecord::KEY,
        MetadataRecord::PartitionChange(_) => wire::PartitionChangeRecord::KEY,
        MetadataRecord::FenceBroker(_) => wire::FenceBrokerRecord::KEY,
        MetadataRecord::UnfenceBroker(_) => wire::UnfenceBrokerRecord::KEY,
        MetadataRecord::RemoveTopic(_) => wire::RemoveTopicRecord::KEY,
        MetadataRecord::FeatureLevel(_) => wire::FeatureLevelRecord::KEY,
        MetadataRecord::ProducerIds(_) => wire::ProducerIdsRecord::KEY,
        MetadataRecord::BrokerRegistrationChange(_) => wire::BrokerRegistrationChangeRecord::KEY,
        MetadataRecord::NoOp(_) => wire::NoOpRecord::KEY,
        MetadataRecord::ZkMigrationState(_) => wire::ZkMigrationStateRecord::KEY,
        MetadataRecord::BeginTransaction(_) => wire::BeginTransactionRecord::KEY,
        MetadataRecord::EndTransaction(_) => wire::EndTransactionRecord::KEY,
        MetadataRecord::AbortTransaction(_) => wire::AbortTransactionRecord::KEY,
        MetadataRecord::RegisterController(_) => wire::RegisterControllerRecord::KEY,
        MetadataRecord::DelegationToken(_) => wire::DelegationTokenRecord::KEY,
        MetadataRecord::RemoveDelegationToken(_) => wire::RemoveDelegationTokenRecord::KEY,
        MetadataRecord::UserScramCredential(_) => wire::UserScramCredentialRecord::KEY,
        MetadataRecord::RemoveUserScramCredential(_) => wire::RemoveUserScramCredentialRecord::KEY,
        MetadataRecord::ClientQuota(_) => wire::ClientQuotaRecord::KEY,
        MetadataRecord::AccessControlEntry(_) => wire::AccessControlEntryRecord::KEY,
        MetadataRecord::RemoveAccessControlEntry(_) => wire::RemoveAccessControlEntryRecord::KEY,
    }
}

/// The versions that a 3.9-IV0 controller writes: with log directories (3.7-IV2) and without
/// eligible leader replicas (4.0-IV0).
fn version(record: &MetadataRecord) -> i16 {
    match record {
        MetadataRecord::RegisterBroker(_) => 3,
        MetadataRecord::Partition(_) | MetadataRecord::PartitionChange(_) => 1,
        MetadataRecord::BrokerRegistrationChange(change) => registration_change_version(change),
        _ => 0,
    }
}

/// The lowest version that has all fields that are set.
fn registration_change_version(change: &BrokerRegistrationChangeRecord) -> i16 {
    match (change.log_dirs.is_empty(), change.in_controlled_shutdown) {
        (false, _) => 2,
        (true, 0) => 0,
        (true, _) => 1,
    }
}
