//! Formats the values of `__remote_log_metadata`: as JSON, or in the words of Kafka 4.3's tools.

use protocol::ids::Uuid;
use protocol::records::remote_log::{
    RemoteLogSegmentMetadataRecord, RemoteLogSegmentMetadataUpdateRecord,
    RemotePartitionDeleteMetadataRecord,
};
use protocol::wire::{DecodeError, WireDecoder};

use crate::json_writer::JsonText;

const SCHEMAS: [&str; 3] = [
    "RemoteLogSegmentMetadataRecord",
    "RemoteLogSegmentMetadataUpdateRecord",
    "RemotePartitionDeleteMetadataRecord",
];
const SEGMENT_STATES: &[&str] = &[
    "COPY_SEGMENT_STARTED",
    "COPY_SEGMENT_FINISHED",
    "DELETE_SEGMENT_STARTED",
    "DELETE_SEGMENT_FINISHED",
];
const PARTITION_STATES: &[&str] = &[
    "DELETE_PARTITION_MARKED",
    "DELETE_PARTITION_STARTED",
    "DELETE_PARTITION_FINISHED",
];

/// The name of the schema, and up to `bytes_max` of JSON.
pub fn json(value: &[u8], bytes_max: usize) -> Result<(&'static str, JsonText), String> {
    let (kind, message) = unframe(value)?;
    Ok((
        SCHEMAS[kind],
        super::decode_message(SCHEMAS[kind], 0, message, bytes_max)?,
    ))
}

/// The text that kafka-dump-log and the console consumer print.
pub fn text(value: &[u8]) -> Result<String, String> {
    let (kind, message) = unframe(value)?;
    let format = [segment, update, deletion][kind];
    format(&mut WireDecoder::new(message))
        .map_err(|error| format!("it cannot be read as {}: {error}", SCHEMAS[kind]))
}

/// The frame's version, the type and its version are varints, of which all known values have one byte.
fn unframe(value: &[u8]) -> Result<(usize, &[u8]), String> {
    match value {
        [1, kind @ 0..=2, 0, message @ ..] => Ok((usize::from(*kind), message)),
        _ => Err("it has no known type and version".into()),
    }
}

fn segment(input: &mut WireDecoder<'_>) -> Result<String, DecodeError> {
    let record = RemoteLogSegmentMetadataRecord::decode(input, 0)?;
    let (id, at) = (
        record.remote_log_segment_id.id,
        &record.remote_log_segment_id.topic_id_partition,
    );
    let epochs = record
        .segment_leader_epochs
        .iter()
        .map(|it| format!("{}={}", it.leader_epoch, it.offset));
    Ok(format!(
        "RemoteLogSegmentMetadata{{remoteLogSegmentId={}, startOffset={}, endOffset={}, brokerId={}, \
         maxTimestampMs={}, eventTimestampMs={}, segmentLeaderEpochs={{{}}}, segmentSizeInBytes={}, \
         customMetadata={}, state={}, txnIdxEmpty={}}}",
        segment_id(at.id, &at.name, at.partition, id),
        record.start_offset,
        record.end_offset,
        record.broker_id,
        record.max_timestamp_ms,
        record.event_timestamp_ms,
        epochs.collect::<Vec<_>>().join(", "),
        record.segment_size_in_bytes,
        custom(record.custom_metadata.as_deref()),
        state(SEGMENT_STATES, record.remote_log_segment_state),
        record.txn_index_empty,
    ))
}

fn update(input: &mut WireDecoder<'_>) -> Result<String, DecodeError> {
    let record = RemoteLogSegmentMetadataUpdateRecord::decode(input, 0)?;
    let (id, at) = (
        record.remote_log_segment_id.id,
        &record.remote_log_segment_id.topic_id_partition,
    );
    Ok(format!(
        "RemoteLogSegmentMetadataUpdate{{remoteLogSegmentId={}, customMetadata={}, state={}, eventTimestampMs={}, \
         brokerId={}}}",
        segment_id(at.id, &at.name, at.partition, id),
        custom(record.custom_metadata.as_deref()),
        state(SEGMENT_STATES, record.remote_log_segment_state),
        record.event_timestamp_ms,
        record.broker_id,
    ))
}

fn deletion(input: &mut WireDecoder<'_>) -> Result<String, DecodeError> {
    let record = RemotePartitionDeleteMetadataRecord::decode(input, 0)?;
    let at = &record.topic_id_partition;
    Ok(format!(
        "RemotePartitionDeleteMetadata{{topicPartition={}:{}-{}, state={}, eventTimestampMs={}, brokerId={}}}",
        at.id,
        at.name,
        at.partition,
        state(PARTITION_STATES, record.remote_partition_delete_state),
        record.event_timestamp_ms,
        record.broker_id,
    ))
}

fn segment_id(topic_id: Uuid, topic: &str, partition: i32, id: Uuid) -> String {
    format!("RemoteLogSegmentId{{topicIdPartition={topic_id}:{topic}-{partition}, id={id}}}")
}

fn custom(bytes: Option<&[u8]>) -> String {
    bytes.map_or("Optional.empty".into(), |it| {
        format!("Optional[CustomMetadata{{{} bytes}}]", it.len())
    })
}

fn state(names: &[&'static str], number: i8) -> &'static str {
    names
        .get(usize::from(number.cast_unsigned()))
        .unwrap_or(&"null")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_value_is_formatted() {
        let partition = [&[2, b't'][..], &[0; 16], &[0, 0, 0, 3, 0]].concat();
        let value = [
            &[1, 2, 0][..],
            &partition,
            &7i32.to_be_bytes(),
            &9i64.to_be_bytes(),
            &[1, 0],
        ]
        .concat();
        let expected = "RemotePartitionDeleteMetadata{topicPartition=AAAAAAAAAAAAAAAAAAAAAA:t-3, \
                        state=DELETE_PARTITION_STARTED, eventTimestampMs=9, brokerId=7}";
        assert_eq!(text(&value).unwrap(), expected);
        assert!(
            json(&value, 1000)
                .unwrap()
                .1
                .text
                .contains(r#""partition":3},"brokerId":7"#)
        );
        assert!((0..value.len()).all(|end| text(&value[..end]).is_err()));
    }
}
