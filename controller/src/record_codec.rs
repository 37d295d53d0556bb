//! Encodes metadata records: frame version, type and version as varints, then the body.
//!
//! The server puts the encoded records into batches, as record values without keys. Records have
//! the versions that a controller writes at metadata.version 3.9-IV0, so that Kafka's tools can
//! read the log. Invariant: `decode(encode(record)) == record`.

use protocol::records::any::AnyMetadataRecord;
use protocol::wire::{DecodeError, WireDecoder, WireEncoder};

use crate::record::{BrokerRegistrationChangeRecord, MetadataRecord};

/// The only frame version in any Kafka release.
const FRAME_VERSION: u32 = 1;

/// The reason why a record cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataRecordDecodeError {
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
    let (key, version) = (record.key(), version(record));
    let mut out = WireEncoder::new();
    out.unsigned_varint(FRAME_VERSION);
    out.unsigned_varint(key.unsigned_abs().into());
    out.unsigned_varint(version.unsigned_abs().into());
    let written = record.encode(&mut out, version);
    written.unwrap_or_else(|error| panic!("{record:?} has no form in version {version}: {error}"));
    out.finish().bytes
}

/// Decodes the value of a log record.
pub fn decode(value: &[u8]) -> Result<MetadataRecord, MetadataRecordDecodeError> {
    let mut input = WireDecoder::new(value);
    let damaged = |kind| move |source| MetadataRecordDecodeError::Body { kind, source };
    let frame = input.unsigned_varint();
    let (key, version) = (input.unsigned_varint(), input.unsigned_varint());
    input.status().map_err(damaged(-1))?;
    if frame != FRAME_VERSION {
        return Err(MetadataRecordDecodeError::FrameVersion(frame));
    }
    let small = |number: u32| {
        i16::try_from(number).map_err(|_| MetadataRecordDecodeError::TooLarge(number))
    };
    let (key, version) = (small(key)?, small(version)?);
    let body =
        AnyMetadataRecord::decode(key, &mut input, version).map_err(|source| match source {
            DecodeError::UnknownKey(kind) => MetadataRecordDecodeError::Kind(kind),
            source => MetadataRecordDecodeError::Body { kind: key, source },
        })?;
    input.expect_end().map_err(damaged(key))?;
    Ok(body.into_owned())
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
