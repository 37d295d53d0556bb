//! Formats the records of `__transaction_state`.

use protocol::records::transaction::{TransactionLogKey, TransactionLogValue};
use protocol::wire::WireDecoder;

use super::decoder::{DumpLogDecodedKeyAndPayload, DumpLogDecoderInput};
use super::fatal_error::{DumpLogFatalError, DumpResult};
use super::scala_order::ScalaIterationOrderSet;
use crate::java_order::partition_hash;
use client::ClientTopicPartition;
use client::join::join;

const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

/// Formats the transactional id and the state of its transaction.
pub fn decode(record: &DumpLogDecoderInput<'_>) -> DumpResult<DumpLogDecodedKeyAndPayload> {
    let Some(key) = record.key else {
        return Err(DumpLogFatalError::bare("java.lang.NullPointerException"));
    };
    let (version, key) = versioned(key)?;
    if !(TransactionLogKey::VERSION_MIN..=TransactionLogKey::VERSION_MAX).contains(&version) {
        return Ok(DumpLogDecodedKeyAndPayload {
            key: Some(format!("unknown::version={version}")),
            payload: None,
        });
    }
    let key = TransactionLogKey::decode(&mut WireDecoder::new(key), version)
        .map_err(DumpLogFatalError::runtime)?;
    let payload = match record.value {
        None => "<DELETE>".into(),
        Some(value) => value_text(value)?,
    };
    let id = key.transactional_id;
    Ok(DumpLogDecodedKeyAndPayload {
        key: Some(format!("transaction_metadata::transactionalId={id}")),
        payload: Some(payload),
    })
}

fn versioned(bytes: &[u8]) -> DumpResult<(i16, &[u8])> {
    let parts = bytes.split_first_chunk();
    let (version, rest) = parts.ok_or_else(DumpLogFatalError::buffer_underflow)?;
    Ok((i16::from_be_bytes(*version), rest))
}

fn value_text(bytes: &[u8]) -> DumpResult<String> {
    let (version, bytes) = versioned(bytes)?;
    let versions = TransactionLogValue::VERSION_MIN..=TransactionLogValue::VERSION_MAX;
    if !versions.contains(&version) {
        return Err(DumpLogFatalError::new(
            "java.lang.IllegalStateException",
            format!("Unknown version {version} from the transaction log message value"),
        ));
    }
    let value = TransactionLogValue::decode(&mut WireDecoder::new(bytes), version)
        .map_err(DumpLogFatalError::runtime)?;
    let status = value.transaction_status;
    let Some(state) = usize::try_from(status).ok().and_then(|at| STATES.get(at)) else {
        return Err(DumpLogFatalError::new(
            "java.lang.IllegalStateException",
            format!("Unknown transaction state id {status} from the transaction status message"),
        ));
    };
    let mut partitions = ScalaIterationOrderSet::default();
    if *state != "Empty" {
        for topic in value.transaction_partitions.iter().flatten() {
            partitions.reserve(topic.partition_ids.len());
            for partition in &topic.partition_ids {
                let at = ClientTopicPartition::new(&*topic.topic, *partition);
                partitions.insert(partition_hash(&at), at);
            }
        }
    }
    Ok(format!(
        "producerId:{},producerEpoch:{},state={state},partitions=[{}],\
         txnLastUpdateTimestamp={},txnTimeoutMs={}{}",
        value.producer_id,
        value.producer_epoch,
        join(partitions.into_entries(), ","),
        value.transaction_last_update_timestamp_ms,
        value.transaction_timeout_ms,
        tagged_fields(&value),
    ))
}

/// The fields of Kafka 4 that are set, so that a record of Kafka 3.9 has the line of its tool.
fn tagged_fields(value: &TransactionLogValue<'_>) -> String {
    let fields = [
        ("previousProducerId", value.previous_producer_id, -1),
        ("nextProducerId", value.next_producer_id, -1),
        ("nextProducerEpoch", value.next_producer_epoch.into(), -1),
        (
            "clientTransactionVersion",
            value.client_transaction_version.into(),
            0,
        ),
    ];
    let set = fields.iter().filter(|(_, value, default)| value != default);
    join(set.map(|(name, value, _)| format!(",{name}={value}")), "")
}
