//! Prints control records: transaction markers and those of KRaft.

use std::io::Write;

use protocol::batch::control::{ControlRecordType, EndTransactionMarker, TransactionResult};

use super::decoder::DumpLogDecoderInput;
use super::fatal_error::{DumpLogFatalError, DumpResult};
use super::json::message_json;

/// Prints the end of the line of a control record.
pub fn print(record: &DumpLogDecoderInput<'_>, out: &mut dyn Write) -> DumpResult {
    let key = record.key.unwrap_or_default();
    let [_, _, high, low, ..] = key else {
        return Err(DumpLogFatalError::invalid_record(format!(
            "Invalid value size found for end control record key. Must have at least 4 bytes, \
             but found only {}",
            key.len()
        )));
    };
    let id = i16::from_be_bytes([*high, *low]);
    let (label, schema) = match ControlRecordType::from_key(key) {
        Some(ControlRecordType::Abort | ControlRecordType::Commit) => {
            return print_marker(record, out);
        }
        Some(ControlRecordType::SnapshotHeader) => ("SnapshotHeader", "SnapshotHeaderRecord"),
        Some(ControlRecordType::SnapshotFooter) => ("SnapshotFooter", "SnapshotFooterRecord"),
        Some(ControlRecordType::KraftVersion) => ("KRaftVersion", "KRaftVersionRecord"),
        Some(ControlRecordType::KraftVoters) => ("KRaftVoters", "VotersRecord"),
        Some(ControlRecordType::LeaderChange) => {
            return Ok(write!(out, " controlType: LEADER_CHANGE({id})")?);
        }
        None => return Ok(write!(out, " controlType: UNKNOWN({id})")?),
    };
    let value = record.value.unwrap_or_default();
    // All these records start with their version.
    let version = value.first_chunk().map_or(0, |it| i16::from_be_bytes(*it));
    let json = message_json(schema, value, version).map_err(DumpLogFatalError::illegal_argument)?;
    write!(out, " {label} {json}")?;
    Ok(())
}

fn print_marker(record: &DumpLogDecoderInput<'_>, out: &mut dyn Write) -> DumpResult {
    let marker = EndTransactionMarker::parse(record.key.unwrap_or_default(), record.value);
    let invalid = || DumpLogFatalError::invalid_record("Invalid end transaction marker");
    let marker = marker.ok_or_else(invalid)?;
    let result = match marker.result {
        TransactionResult::Abort => "ABORT",
        TransactionResult::Commit => "COMMIT",
    };
    let epoch = marker.coordinator_epoch;
    write!(out, " endTxnMarker: {result} coordinatorEpoch: {epoch}")?;
    Ok(())
}
