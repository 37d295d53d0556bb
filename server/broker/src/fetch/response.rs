//! Writes the response to a fetch. Its records stay where they are until they are sent: in the tails or the files of the
//! logs, or in the buffers of the store.

use std::borrow::Cow;

use logging::rate_limit::LineLimit;
use node::audit::minute::Direction;
use node::metrics::scalars::ShardCounterKind;
use node::metrics::topics::TopicCounterKind;
use node::quota::request_quotas::FetchThrottleDecision;
use node::traffic::count_partition_error;
use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, Uuid};
use protocol::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch,
    NodeEndpoint, PartitionData,
};
use protocol::wire::WireEncoder;

use super::byte_budget::FetchByteBudget;
use super::params::STORAGE_ERROR_SINCE;
use super::session::Session;
use crate::audit;
use crate::leader_hints::{LeaderHints, NO_HINT, node_endpoints};
use crate::request::{ApiRequest, RequestOutcome, Slices};
use crate::shard::Shard;
use crate::shard_requests::fetch_records::{LogReadResult, ReadParams};
use crate::shard_requests::leader_throttle::count_sent;

/// The id in place of a broker's.
const NO_REPLICA: i32 = -1;
const LEADER_HINTS_SINCE: i16 = 16;

/// The reads that are in a response, in its order: each with its place, its topic and its index.
pub(super) type Included = Vec<(u64, u32, usize)>;

/// Applies the byte limits. `None` if the records exceed `consumer_byte_rate`.
pub(super) fn select(
    request: &ApiRequest,
    session: &mut Session,
    params: &ReadParams,
) -> Option<Included> {
    let Session { entries, reads, .. } = session;
    let entry_of = |read: &(u32, _)| &entries[read.0 as usize];
    let place = |(at, it)| (entry_of(it).place, entry_of(it).topic, at);
    let mut included = Vec::from_iter(reads.iter().enumerate().map(place));
    included.sort_unstable();
    let mut budget = FetchByteBudget::new(params.max_bytes as u32, params.first_batch);
    let mut bytes = 0;
    included.retain(|(.., at)| {
        let (entry, read) = (entry_of(&reads[*at]), &mut reads[*at].1);
        limit(&mut budget, entry.wanted.max_bytes as u32, read);
        bytes += read.bytes();
        entry.is_news(read)
    });
    let decision = request.quotas.admit_fetch(|| bytes, ring::timer::now());
    (decision == FetchThrottleDecision::Send).then_some(included)
}

/// Takes the records of a partition from what is left of the response.
fn limit(budget: &mut FetchByteBudget, max_bytes: u32, read: &mut LogReadResult) {
    let Some(slice) = &mut read.slice else {
        return;
    };
    match budget.take(slice.len(), slice.first_batch_bytes(), max_bytes) {
        0 => (read.slice, read.aborted) = (None, read.aborted.take().map(|_| Vec::new())),
        taken if taken < slice.len() => slice.narrow(0..taken),
        _ => {}
    }
}

/// An existing session continues as if nothing had been read, and a new one is not created.
pub(super) fn withhold(request: &ApiRequest, mut session: Box<Session>) -> RequestOutcome {
    let response = FetchResponse {
        session_id: session.claim.id,
        ..Default::default()
    };
    session.drop_records();
    session.keep();
    request.respond(&response, FetchResponse::encode)
}

/// As in Kafka, a topic is listed again if partitions of another one lie between its own.
pub(super) fn write(
    shard: &Shard,
    request: &ApiRequest,
    mut session: Box<Session>,
    included: &Included,
) -> RequestOutcome {
    let (is_incremental, version) = (session.claim.is_incremental(), request.version());
    let response = match session.admit() {
        Ok(session_id) => FetchResponse {
            session_id,
            ..Default::default()
        },
        Err(error) => return session_error(request, error),
    };
    let (mut encoder, mut rest) = (request.begin_response_of(included.len()), Rest::default());
    rest.slices.0.reserve(included.len());
    let runs = included.chunk_by(|a, b| a.1 == b.1);
    response.begin(&mut encoder, version, runs.clone().count());
    for run in runs {
        let (name, id) = &session.topics[run[0].1 as usize].requested;
        begin_topic((name, *id), run.len(), version, &mut encoder);
        for (.., at) in run {
            session.on_sent(*at, is_incremental);
            write_read(shard, request, &mut session, *at, &mut rest).write(&mut encoder, version);
        }
        FetchableTopicResponse::default().end_partitions(&mut encoder, version);
    }
    session.clear_reads(if is_incremental { included.len() } else { 0 });
    session.keep();
    rest.finish(request, encoder)
}

pub(super) fn begin_topic(
    (name, topic_id): (&str, Uuid),
    partitions: usize,
    version: i16,
    encoder: &mut WireEncoder,
) {
    let topic = FetchableTopicResponse {
        topic: Cow::Borrowed(name),
        topic_id,
        ..Default::default()
    };
    topic.begin_partitions(encoder, version, partitions);
}

pub(super) fn session_error(request: &ApiRequest, error: ErrorCode) -> RequestOutcome {
    static LINES: LineLimit = LineLimit::few();
    if let Some(more) = LINES.due(error) {
        let (peer, reason) = (request.peer, error.message());
        tracing::info!(%peer, reason, "a client has to open a new fetch session{more}");
    }
    let response = FetchResponse {
        error_code: error.code(),
        ..Default::default()
    };
    request.respond(&response, FetchResponse::encode)
}

/// Counts the records of a read, and moves them to `rest`.
pub(super) fn write_read(
    shard: &Shard,
    request: &ApiRequest,
    session: &mut Session,
    at: usize,
    rest: &mut Rest,
) -> PartitionData<'static> {
    let (entry, read) = &mut session.reads[at];
    let entry = &session.entries[*entry as usize];
    count_sent(shard, read);
    let bytes = read.bytes() as u64;
    if request.metrics.is_of_follower() {
        ShardCounterKind::ReplicationBytesOut.add(bytes);
    } else if let Ok(route) = &session.topics[entry.topic as usize].route {
        route.counters.add(TopicCounterKind::BytesOut, bytes);
        audit::count(shard, request, &route.name, Direction::Read, bytes);
        let key = entry.wanted.key;
        if let Some(slice) = &read.slice {
            let records = slice.records(entry.wanted.fetch_offset..read.upper_bound);
            request.count_sent(key, read.bytes(), records);
        } else if !read.error.is_none() && route.partition(shard, key.partition.0).is_ok() {
            count_partition_error(key);
        }
    }
    let is_deleted = || shard.route_by_id(entry.wanted.key.topic_id).is_none();
    if read.error == ErrorCode::NotLeaderOrFollower && is_deleted() {
        read.error = ErrorCode::UnknownTopicOrPartition;
    }
    if read.error == ErrorCode::KafkaStorageError && request.version() < STORAGE_ERROR_SINCE {
        read.error = ErrorCode::NotLeaderOrFollower;
    }
    let mut data = partition_data(entry.wanted.key.partition, read, rest);
    if let ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch = read.error
        && request.version() >= LEADER_HINTS_SINCE
    {
        let hint = rest.leaders.add(shard, request, entry.wanted.key);
        let (leader_id, leader_epoch) = hint.unwrap_or(NO_HINT);
        data.current_leader = LeaderIdAndEpoch {
            leader_id,
            leader_epoch,
        };
    }
    data
}

pub(super) fn partition_data(
    partition: PartitionIndex,
    read: &mut LogReadResult,
    rest: &mut Rest,
) -> PartitionData<'static> {
    let aborted = |it: &engine::AbortedTransaction| AbortedTransaction {
        producer_id: it.producer_id.0,
        first_offset: it.first_offset.0,
    };
    let diverging = read.diverging.map(|end| EpochEndOffset {
        epoch: end.epoch.0,
        end_offset: end.end.0,
    });
    PartitionData {
        partition_index: partition.0,
        error_code: read.error.code(),
        high_watermark: read.high_watermark.0,
        last_stable_offset: read.last_stable_offset.0,
        log_start_offset: read.log_start_offset.0,
        diverging_epoch: diverging.unwrap_or_default(),
        aborted_transactions: (read.aborted.as_ref()).map(|it| it.iter().map(aborted).collect()),
        preferred_read_replica: read.nearer_replica.map_or(NO_REPLICA, |broker| broker.0),
        records: Some(rest.slices.add(read.slice.take())),
        ..Default::default()
    }
}

/// What is added to a response after its last partition.
#[derive(Default)]
pub(super) struct Rest {
    slices: Slices,
    leaders: LeaderHints,
}

impl Rest {
    pub(super) fn finish(self, request: &ApiRequest, mut encoder: WireEncoder) -> RequestOutcome {
        let response = FetchResponse {
            node_endpoints: node_endpoints!(NodeEndpoint, self.leaders),
            ..Default::default()
        };
        response.end_responses(&mut encoder, request.version());
        request.finish_response_with(encoder, self.slices)
    }
}
