//! Builds the response to a fetch. Its records stay in the files of the logs or the buffers of the store until they
//! are sent, except for small slices that the logs have in memory.

use std::borrow::Cow;
use std::collections::HashMap;

use node::metrics::scalars::ShardCounterKind;
use node::metrics::topics::{TopicCounterKind, TopicCounters};
use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, Uuid};
use protocol::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, PartitionData,
};
use protocol::wire::Records;
use ring::net::BytesOrFileSliceToSend;

use crate::fetch::session::TopicNaming;
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard_requests::fetch_records::LogReadResult;
use crate::shard_requests::record_slice::RecordSlice;

/// The id in place of a broker's.
const NO_REPLICA: i32 = -1;

/// A topic's name and id. A client that uses ids does not need the name.
type TopicNameAndId<'a> = (&'a str, Uuid);

/// Responds with the partitions grouped by topic, in the order of `reads`.
pub(super) fn respond<'a>(
    request: &ApiRequest,
    session_id: i32,
    reads: impl Iterator<Item = (TopicNameAndId<'a>, PartitionIndex, &'a mut LogReadResult)>,
    naming: TopicNaming,
) -> RequestOutcome {
    let mut slices = Vec::new();
    let mut topics: Vec<FetchableTopicResponse<'static>> = Vec::new();
    let mut places: HashMap<TopicNameAndId<'_>, usize> = HashMap::new();
    let mut previous = None;
    for (topic, partition, read) in reads {
        let add_topic = || {
            topics.push(FetchableTopicResponse {
                topic: match naming {
                    TopicNaming::ByName => Cow::Owned(topic.0.to_owned()),
                    TopicNaming::ById => Cow::Borrowed(""),
                },
                topic_id: topic.1,
                ..Default::default()
            });
            topics.len() - 1
        };
        let place = match previous {
            Some((same, place)) if same == topic => place,
            _ => *places.entry(topic).or_insert_with(add_topic),
        };
        previous = Some((topic, place));
        count_records(request, read);
        let data = partition_data(partition, read, &mut slices);
        topics[place].partitions.push(data);
    }
    let response = FetchResponse {
        session_id,
        responses: topics,
        ..Default::default()
    };
    request.respond_with_slices(&response, FetchResponse::encode, |token| {
        piece_of(&mut slices, token)
    })
}

pub(super) fn session_error(request: &ApiRequest, error: ErrorCode) -> RequestOutcome {
    let response = FetchResponse {
        error_code: error.code(),
        ..Default::default()
    };
    request.respond(&response, FetchResponse::encode)
}

/// Counts the records of a partition that are put into the response.
pub(super) fn count_records(request: &ApiRequest, read: &LogReadResult) {
    let bytes = read.converted.as_ref().map_or(read.bytes(), Vec::len) as u64;
    if request.metrics.is_of_follower() {
        ShardCounterKind::ReplicationBytesOut.add(bytes);
    } else if bytes > 0 {
        TopicCounters::of(read.topic_id).add(TopicCounterKind::BytesOut, bytes);
    }
}

pub(super) fn partition_data(
    partition: PartitionIndex,
    read: &mut LogReadResult,
    slices: &mut Vec<Option<RecordSlice>>,
) -> PartitionData<'static> {
    let copy = read.copy.take().filter(|copy| copy.len() == read.bytes());
    let records = records_of(read.converted.take().or(copy), read.slice.take(), slices);
    PartitionData {
        partition_index: partition.0,
        error_code: read.error.code(),
        high_watermark: read.high_watermark.0,
        last_stable_offset: read.last_stable_offset.0,
        log_start_offset: read.log_start_offset.0,
        diverging_epoch: read.diverging.map_or_else(EpochEndOffset::default, |end| {
            EpochEndOffset {
                epoch: end.epoch.0,
                end_offset: end.end.0,
            }
        }),
        aborted_transactions: aborted_transactions(read),
        preferred_read_replica: read.nearer_replica.map_or(NO_REPLICA, |broker| broker.0),
        records: Some(records),
        ..Default::default()
    }
}

/// The aborted transactions for a client that reads committed records, otherwise `None`.
fn aborted_transactions(read: &LogReadResult) -> Option<Vec<AbortedTransaction>> {
    let aborted = read.aborted.as_ref()?;
    let entry = |aborted: &engine::AbortedTransaction| AbortedTransaction {
        producer_id: aborted.producer_id.0,
        first_offset: aborted.first_offset.0,
    };
    Some(aborted.iter().map(entry).collect())
}

/// The records of a partition: these bytes, or else a slice that [`piece_of`] takes from `slices`.
pub fn records_of(
    bytes: Option<Vec<u8>>,
    slice: Option<RecordSlice>,
    slices: &mut Vec<Option<RecordSlice>>,
) -> Records<'static> {
    match (bytes, slice) {
        (Some(set), _) => Records::Bytes(Cow::Owned(set)),
        (None, None) => Records::Bytes(Cow::Borrowed(&[])),
        (None, Some(slice)) => {
            let len = slice.len();
            slices.push(Some(slice));
            Records::External {
                token: slices.len() as u64 - 1,
                len,
            }
        }
    }
}

/// Takes the slice that a record set of the response refers to.
pub fn piece_of(slices: &mut [Option<RecordSlice>], token: u64) -> BytesOrFileSliceToSend {
    let slice = slices[token as usize]
        .take()
        .expect("each slice is sent once");
    slice.into_piece()
}
