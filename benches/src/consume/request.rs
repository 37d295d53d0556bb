//! Encodes Fetch requests, and reads the batch headers of their responses.

use protocol::batch::{BatchError, BatchIter, BatchView};
use protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, PartitionData,
};
use protocol::wire::{EncodedFrame, Records};

use crate::admin_client::BenchTopicWithLeaders;
use crate::frames::VersionedApi;
use crate::{BenchError, Result};

/// The properties of requests, and how responses are checked.
#[derive(Clone)]
pub struct BenchFetchSettings {
    pub topic: BenchTopicWithLeaders,
    pub api: VersionedApi,
    /// The maximum size of a response.
    pub max_bytes: i32,
    /// The maximum size of a partition in a response.
    pub partition_max_bytes: i32,
    /// How long the broker may wait for `min_bytes`, in milliseconds.
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    /// Otherwise only the headers of batches are read.
    pub check_crc: bool,
    pub is_read_committed: bool,
}

/// The position of a consumer in a partition.
///
/// Invariant: every record below `next` was received once.
#[derive(Clone, Copy, Debug)]
pub struct ConsumeBenchPartitionPosition {
    pub partition: usize,
    /// The next offset to fetch.
    pub next: i64,
    /// The offset at which to stop.
    pub end: i64,
}

/// A fetch session (KIP-227), with which requests contain only changes.
#[derive(Default)]
pub struct ConsumeBenchFetchSession {
    position: BenchFetchSessionPosition,
    /// The partitions and offsets of the last request.
    known: Vec<(usize, i64)>,
}

/// What the next request says about its session. With the epoch 0 it must contain all partitions.
#[derive(Clone, Copy, Default)]
pub struct BenchFetchSessionPosition {
    /// 0 while the broker has no session.
    pub id: i32,
    pub epoch: i32,
}

impl BenchFetchSessionPosition {
    const WITHOUT_SESSION: Self = Self { id: 0, epoch: -1 };

    /// Follows a response with this session id.
    pub fn advance(&mut self, id: i32) {
        self.id = id;
        self.epoch = match id {
            0 => 0,
            _ => self.epoch.checked_add(1).unwrap_or(1),
        };
    }
}

/// The number of records in a response.
#[derive(Clone, Copy, Debug, Default)]
pub struct FetchedRecordTotals {
    /// The number of records, according to batch headers.
    pub records: u64,
    pub batches: u64,
    /// The size of all batches in bytes.
    pub bytes: u64,
    /// A sum over their CRCs and positions.
    pub checksum: u64,
}

/// Encodes the request for all cursors that are not at their ends.
pub fn write(
    wire: &BenchFetchSettings,
    cursors: &[ConsumeBenchPartitionPosition],
    session: &mut Option<ConsumeBenchFetchSession>,
    correlation: i32,
) -> Result<EncodedFrame> {
    let wanted = cursors.iter().filter(|cursor| cursor.next < cursor.end);
    let wanted: Vec<ConsumeBenchPartitionPosition> = wanted.copied().collect();
    let (position, named, forgotten) = match session {
        None => (
            BenchFetchSessionPosition::WITHOUT_SESSION,
            wanted,
            Vec::new(),
        ),
        Some(ConsumeBenchFetchSession { position, known }) => {
            let (named, forgotten) = difference(known, &wanted);
            *known = wanted.iter().map(|it| (it.partition, it.next)).collect();
            (*position, named, forgotten)
        }
    };
    let named = named.iter().map(|cursor| (cursor.partition, cursor.next));
    encode(wire, position, named, forgotten, correlation)
}

/// Encodes a request that names partitions with their offsets, and removes others from the session.
pub fn encode(
    wire: &BenchFetchSettings,
    session: BenchFetchSessionPosition,
    named: impl Iterator<Item = (usize, i64)>,
    forgotten: Vec<i32>,
    correlation: i32,
) -> Result<EncodedFrame> {
    let partitions = named.map(|(partition, fetch_offset)| FetchPartition {
        partition: partition as i32,
        fetch_offset,
        partition_max_bytes: wire.partition_max_bytes,
        ..FetchPartition::default()
    });
    let name = || wire.topic.name.as_str().into();
    let fetched = FetchTopic {
        topic: name(),
        topic_id: wire.topic.id,
        partitions: partitions.collect(),
    };
    let forgotten_topic = ForgottenTopic {
        topic: name(),
        topic_id: wire.topic.id,
        partitions: forgotten,
    };
    let mut request = FetchRequest {
        max_wait_ms: wire.max_wait_ms,
        min_bytes: wire.min_bytes,
        max_bytes: wire.max_bytes,
        isolation_level: wire.is_read_committed.into(),
        session_id: session.id,
        session_epoch: session.epoch,
        topics: vec![fetched],
        forgotten_topics_data: vec![forgotten_topic],
        ..FetchRequest::default()
    };
    request.topics.retain(|it| !it.partitions.is_empty());
    request
        .forgotten_topics_data
        .retain(|it| !it.partitions.is_empty());
    let api = wire.api;
    api.write_request(correlation, |out| request.encode(out, api.version))
}

/// Reads the response to the request `correlation`, updates the cursors, and calls `seen` with each
/// batch.
pub fn read_response(
    frame: &[u8],
    wire: &BenchFetchSettings,
    correlation: i32,
    cursors: &mut [ConsumeBenchPartitionPosition],
    session: &mut Option<ConsumeBenchFetchSession>,
    mut seen: impl FnMut(&BatchView<'_>) -> Result<()>,
) -> Result<FetchedRecordTotals> {
    let response = wire
        .api
        .read_response(frame, correlation, FetchResponse::decode)?;
    BenchError::rejected(
        || format!("fetching from {}", wire.topic.name),
        response.error_code,
    )?;
    if let Some(ConsumeBenchFetchSession { position, known }) = session {
        position.advance(response.session_id);
        if position.epoch == 0 {
            known.clear();
        }
    }
    let mut brought = FetchedRecordTotals::default();
    for data in response.responses.iter().flat_map(|it| &it.partitions) {
        let index = data.partition_index;
        let Some(cursor) = cursors.iter_mut().find(|at| at.partition as i32 == index) else {
            return Err(BenchError::Broken(format!(
                "partition {index} was not asked for"
            )));
        };
        BenchError::rejected(|| format!("fetching partition {index}"), data.error_code)?;
        walk(data, wire, cursor, &mut brought, &mut seen)?;
    }
    Ok(brought)
}

/// Reads the batches of a partition, whose offsets must be consecutive.
fn walk(
    data: &PartitionData<'_>,
    wire: &BenchFetchSettings,
    cursor: &mut ConsumeBenchPartitionPosition,
    brought: &mut FetchedRecordTotals,
    seen: &mut impl FnMut(&BatchView<'_>) -> Result<()>,
) -> Result<()> {
    let Some(Records::Bytes(bytes)) = &data.records else {
        return Ok(());
    };
    let index = cursor.partition;
    let broken = |said: String| BenchError::Broken(format!("partition {index}: {said}"));
    for (whole, batch) in BatchIter::new(bytes).enumerate() {
        let batch = match batch {
            Ok(batch) => batch,
            Err(BatchError::Truncated { .. }) if whole > 0 => break,
            Err(error) => return Err(broken(error.to_string())),
        };
        let header = &batch.header;
        let (base, next) = (header.base_offset.0, header.next_offset().0);
        // The first batch may begin before the requested offset.
        let is_contiguous = base == cursor.next || (whole == 0 && base < cursor.next);
        if !is_contiguous || next <= cursor.next {
            let wanted = cursor.next;
            return Err(broken(format!(
                "offsets {base} to {next} came where {wanted} was next"
            )));
        }
        if wire.check_crc {
            batch
                .validate_relaxed()
                .map_err(|error| broken(error.to_string()))?;
        }
        seen(&batch)?;
        cursor.next = next;
        brought.records += header.records_count as u64;
        brought.batches += 1;
        brought.bytes += batch.bytes.len() as u64;
        let place = (index as u64) << 48 ^ base as u64;
        let sum = u64::from(header.crc).wrapping_mul(place | 1);
        brought.checksum = brought.checksum.wrapping_add(sum);
    }
    Ok(())
}

/// The partitions to add or update in a session, and those to remove.
fn difference(
    known: &[(usize, i64)],
    wanted: &[ConsumeBenchPartitionPosition],
) -> (Vec<ConsumeBenchPartitionPosition>, Vec<i32>) {
    let is_known =
        |cursor: &&ConsumeBenchPartitionPosition| known.contains(&(cursor.partition, cursor.next));
    let named = wanted.iter().filter(|it| !is_known(it)).copied().collect();
    let is_wanted = |partition| wanted.iter().any(|cursor| cursor.partition == partition);
    let forgotten = known.iter().map(|(partition, _)| *partition);
    let forgotten = forgotten.filter(|&partition| !is_wanted(partition));
    (named, forgotten.map(|partition| partition as i32).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_requests_contain_only_changes() {
        let cursor = |partition, next| ConsumeBenchPartitionPosition {
            partition,
            next,
            end: 100,
        };
        let wanted = [cursor(0, 5), cursor(1, 8), cursor(3, 0)];
        let (named, forgotten) = difference(&[(0, 5), (1, 7), (2, 0)], &wanted);
        let named: Vec<_> = named
            .iter()
            .map(|cursor| (cursor.partition, cursor.next))
            .collect();
        assert_eq!(named, [(1, 8), (3, 0)]);
        assert_eq!(forgotten, [2]);
    }
}
