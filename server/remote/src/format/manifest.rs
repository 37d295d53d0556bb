//! Reads and writes `.rsm-manifest`. The plugin cannot read one with a field that it does not know.

use std::ops::Range;

use bytes::Bytes;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TimestampMs};
use serde_json::{Map, Value, json};
use tiering::{EpochStart, PartitionId, Segment, SegmentId};

use super::chunks::{self, Chunks};

/// The parts of `.indexes`, in their order: their contents, or their ranges in that object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Indexes<T = Bytes> {
    /// The `.index` file.
    pub offset: T,
    /// The `.timeindex` file.
    pub time: T,
    /// The producer snapshot at the segment's end.
    pub snapshot: T,
    /// `leader-epoch-checkpoint` up to the segment's end.
    pub epochs: T,
    /// The `.txnindex` file, if the segment has one.
    pub transactions: Option<T>,
}

impl<T> Indexes<T> {
    pub(crate) fn map<U>(&self, mut convert: impl FnMut(&T) -> U) -> Indexes<U> {
        Indexes {
            offset: convert(&self.offset),
            time: convert(&self.time),
            snapshot: convert(&self.snapshot),
            epochs: convert(&self.epochs),
            transactions: self.transactions.as_ref().map(convert),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        let always = [&self.offset, &self.time, &self.snapshot, &self.epochs];
        always.into_iter().chain(&self.transactions)
    }
}

/// Describes the other two objects of a segment. It is written last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The segment's metadata, if the manifest has all of it. Reading the segment does not need it.
    pub segment: Option<Segment>,
    pub(crate) chunks: Chunks,
    pub(crate) indexes: Indexes<Range<usize>>,
}

impl Manifest {
    pub(crate) const BYTES_MAX: u64 = 8 << 20;

    pub(crate) fn parse(bytes: &[u8]) -> Result<Manifest, String> {
        let root: Value =
            serde_json::from_slice(bytes).map_err(|error| format!("invalid JSON: {error}"))?;
        if root["version"] != "1" {
            return Err("its version is not \"1\"".into());
        }
        if !root["encryption"].is_null() {
            return Err("the segment is encrypted, which is not supported".into());
        }
        let chunks = parse_chunks(&root).ok_or("invalid chunkIndex")?;
        let indexes = parse_indexes(&root["segmentIndexes"]).ok_or("invalid segmentIndexes")?;
        let segment = parse_segment(&root["remoteLogSegmentMetadata"], &chunks, &indexes);
        Ok(Manifest {
            segment,
            chunks,
            indexes,
        })
    }

    /// The size that the `.log` object must have.
    pub fn log_bytes(&self) -> u64 {
        self.chunks.object_bytes()
    }

    /// The size that the `.indexes` object must have.
    pub fn indexes_bytes(&self) -> u64 {
        self.indexes.iter().map(|range| range.len() as u64).sum()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let indexes = self
            .indexes
            .map(|it| json!({"position": it.start, "size": it.len()}));
        let root = json!({
            "version": "1",
            "chunkIndex": encode_chunks(&self.chunks),
            "segmentIndexes": {
                "offset": indexes.offset,
                "timestamp": indexes.time,
                "producerSnapshot": indexes.snapshot,
                "leaderEpoch": indexes.epochs,
                "transaction": indexes.transactions,
            },
            "compression": self.chunks.is_compressed(),
            "remoteLogSegmentMetadata": self.segment.as_ref().map(encode_segment),
        });
        root.to_string().into_bytes()
    }
}

fn int(value: &Value) -> Option<i32> {
    value.as_i64()?.try_into().ok()
}

fn size(value: &Value) -> Option<usize> {
    int(value)?.try_into().ok()
}

fn parse_chunks(root: &Value) -> Option<Chunks> {
    let index = &root["chunkIndex"];
    let chunk_bytes = size(&index["originalChunkSize"]).filter(|it| *it > 0)?;
    let plain = Chunks::plain(chunk_bytes, size(&index["originalFileSize"])?);
    match (index["type"].as_str()?, root["compression"].as_bool()?) {
        ("fixed", false) => (size(&index["transformedChunkSize"])? == chunk_bytes).then_some(plain),
        ("variable", true) => {
            plain.compressed(&chunks::decode_sizes(index["transformedChunks"].as_str()?)?)
        }
        _ => None,
    }
}

fn parse_indexes(value: &Value) -> Option<Indexes<Range<usize>>> {
    let mut end = 0;
    let mut next = |name: &str| {
        let start = size(&value[name]["position"]).filter(|it| *it == end)?;
        end += size(&value[name]["size"])?;
        Some(start..end)
    };
    Some(Indexes {
        offset: next("offset")?,
        time: next("timestamp")?,
        snapshot: next("producerSnapshot")?,
        epochs: next("leaderEpoch")?,
        transactions: match value.get("transaction")? {
            Value::Null => None,
            _ => Some(next("transaction")?),
        },
    })
}

fn parse_segment(
    value: &Value,
    chunks: &Chunks,
    indexes: &Indexes<Range<usize>>,
) -> Option<Segment> {
    let id = &value["remoteLogSegmentId"];
    let partition = &id["topicIdPartition"]["topicPartition"];
    let mut epochs = Vec::new();
    for (epoch, offset) in value["segmentLeaderEpochs"].as_object()? {
        let (epoch, offset) = (LeaderEpoch(epoch.parse().ok()?), Offset(offset.as_i64()?));
        epochs.push(EpochStart { epoch, offset });
    }
    epochs.sort_by_key(|it| it.epoch);
    let start = value["startOffset"].as_i64().filter(|it| *it >= 0)?;
    let last = value["endOffset"].as_i64().filter(|it| *it >= start)?;
    Some(Segment {
        id: SegmentId {
            partition: PartitionId {
                topic: partition["topic"].as_str()?.into(),
                topic_id: id["topicIdPartition"]["topicId"].as_str()?.parse().ok()?,
                index: PartitionIndex(size(&partition["partition"])? as i32),
            },
            uuid: id["id"].as_str()?.parse().ok()?,
        },
        start: Offset(start),
        end: Offset(last.checked_add(1)?),
        max_timestamp: TimestampMs(value["maxTimestampMs"].as_i64()?),
        broker: BrokerId(int(&value["brokerId"])?),
        event_time: TimestampMs(value["eventTimestampMs"].as_i64()?),
        epochs,
        size: chunks.segment_bytes as u32,
        custom: None,
        has_no_aborts: indexes.transactions.as_ref().is_none_or(|it| it.is_empty()),
    })
}

fn encode_chunks(chunks: &Chunks) -> Value {
    let (chunk_bytes, segment_bytes) = (chunks.chunk_bytes, chunks.segment_bytes);
    let mut index = json!({"originalChunkSize": chunk_bytes, "originalFileSize": segment_bytes});
    if let Some(sizes) = chunks.sizes() {
        index["type"] = "variable".into();
        index["transformedChunks"] = chunks::encode_sizes(&sizes).into();
    } else {
        let before_last = segment_bytes.saturating_sub(1) / chunk_bytes * chunk_bytes;
        index["type"] = "fixed".into();
        index["transformedChunkSize"] = chunk_bytes.into();
        index["finalTransformedChunkSize"] = (segment_bytes - before_last).into();
    }
    index
}

fn encode_segment(segment: &Segment) -> Value {
    let partition = &segment.id.partition;
    let epochs = segment
        .epochs
        .iter()
        .map(|it| (it.epoch.to_string(), it.offset.0.into()));
    json!({
        "remoteLogSegmentId": {
            "topicIdPartition": {
                "topicId": partition.topic_id.to_string(),
                "topicPartition": {"topic": *partition.topic, "partition": partition.index.0},
            },
            "id": segment.id.uuid.to_string(),
        },
        "startOffset": segment.start.0,
        "endOffset": segment.end.0 - 1,
        "maxTimestampMs": segment.max_timestamp.0,
        "brokerId": segment.broker.0,
        "eventTimestampMs": segment.event_time.0,
        "segmentLeaderEpochs": Map::from_iter(epochs),
    })
}
