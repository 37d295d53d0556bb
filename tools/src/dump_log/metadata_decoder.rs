//! Formats the records of `__cluster_metadata`.

use formats::internal::metadata::json;

use super::decoder::{DumpLogDecodedKeyAndPayload, DumpLogDecoderInput};

/// Formats a metadata record as JSON, or the reason why it cannot be decoded.
pub fn decode(record: &DumpLogDecoderInput<'_>) -> DumpLogDecodedKeyAndPayload {
    let payload = match json(record.value.unwrap_or_default()) {
        Ok(json) => json.to_string(),
        Err(reason) => format!("Error at {}, skipping. {reason}", record.offset),
    };
    DumpLogDecodedKeyAndPayload {
        key: None,
        payload: Some(payload),
    }
}
