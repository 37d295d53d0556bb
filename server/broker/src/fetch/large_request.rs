//! Returns the partitions of a fetch, and handles fetches with very many. Those that exist are few,
//! and are read as in other fetches. Unknown ones, of which there may be millions, get their errors
//! directly from the request and are not stored in a session.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use protocol::messages::fetch::in_frame::{FetchRequest, FetchTopic};
use protocol::messages::fetch::{FetchPartition, FetchResponse, FetchableTopicResponse};
use protocol::wire::WireEncoder;

use super::authorization::denial_of;
use super::consumer_quota::throttled_response;
use super::response::{count_records, partition_data, piece_of, session_error};
use super::{
    LogReadResult, STORAGE_ERROR_SINCE, convert_for_old_client, limits_of, read_all, reject,
};
use crate::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use crate::fetch::session;
use crate::fetch::session::{
    FetchPartitionKey, FetchSessionCache, FetchSessionContext, FetchSessionMetadata,
    RequestedPartition, TopicNaming,
};
use crate::partition_walker::{PartitionWalker, Step, yield_between_steps};
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::{STEPS_MAX, Shard};

type OwnedTopicNameAndId = (Arc<str>, Uuid);

/// The number of partitions that are compared one by one, which is faster than a table.
const COMPARED_MAX: usize = 16;

/// Partitions in the order of the request, without duplicates.
#[derive(Default)]
struct UniqueFetchPartitions {
    partitions: Vec<RequestedPartition>,
    /// Empty for up to [`COMPARED_MAX`] partitions.
    places: HashMap<FetchPartitionKey, usize>,
}

impl UniqueFetchPartitions {
    /// The index of a partition.
    fn place_of(&self, target: &FetchPartitionKey) -> Option<usize> {
        match self.places.is_empty() {
            true => self.partitions.iter().position(|it| it.target == *target),
            false => self.places.get(target).copied(),
        }
    }

    /// Adds a partition. Of duplicates, the last one counts.
    fn add(&mut self, part: RequestedPartition) {
        if let Some(place) = self.place_of(&part.target) {
            self.partitions[place] = part;
            return;
        }
        self.partitions.push(part);
        let begin = match self.partitions.len() {
            ..=COMPARED_MAX => return,
            _ if self.places.is_empty() => 0,
            len => len - 1,
        };
        let new = self.partitions.iter().enumerate().skip(begin);
        self.places
            .extend(new.map(|(place, part)| (part.target.clone(), place)));
    }
}

/// Returns the partitions of the request, or `None` if too many are unknown or forgotten at once.
/// Those that the client may not read count as unknown, so that the result does not show which exist.
pub(super) async fn named_partitions(
    shard: &Shard,
    authorizer: &RequestAuthorizer,
    body: &FetchRequest<'_>,
    naming: TopicNaming,
) -> Option<Vec<RequestedPartition>> {
    let topics = body.forgotten_topics_data.iter();
    let forgotten: usize = topics.map(|topic| topic.partitions.len()).sum();
    if forgotten > STEPS_MAX {
        return None;
    }
    let count: usize = body.topics.iter().map(|topic| topic.partitions.len()).sum();
    let mut partitions = UniqueFetchPartitions::default();
    let (mut unknown, mut is_denied) = (0, false);
    let mut topic = None;
    for (n, step) in walk(body).enumerate() {
        match step {
            Step::Topic(named) => {
                let (name, _) = topic.insert(topic_of(shard, &named, naming));
                is_denied = count > STEPS_MAX
                    && !authorizer.allows_silently(AclOperation::Read, AclResource::Topic(name));
            }
            Step::End => {}
            Step::Partition(part) => {
                let part = named(topic.as_ref().expect("it has a topic"), &part);
                if count > STEPS_MAX && (is_denied || !exists(shard, &part)) {
                    unknown += 1;
                    if unknown > STEPS_MAX {
                        return None;
                    }
                }
                partitions.add(part);
            }
        }
        yield_between_steps(n).await;
    }
    Some(partitions.partitions)
}

/// Handles such a fetch without a session. An existing session is ended, and its client creates a
/// new one.
pub(super) async fn fetch(
    shard: &Rc<Shard>,
    request: &ApiRequest,
    authorizer: &RequestAuthorizer,
    body: &FetchRequest<'_>,
    claim: FetchSessionMetadata,
) -> RequestOutcome {
    let sessions = shard.service::<RefCell<FetchSessionCache>>();
    sessions.borrow_mut().forget(claim.id);
    if claim.is_incremental() {
        return session_error(request, ErrorCode::FetchSessionIdNotFound);
    }
    let version = request.version();
    let known = known_partitions(shard, body, claim.naming).await;
    let limits = limits_of(shard, request, body);
    let mut reads = read_all(shard, request, authorizer, &limits, &known.partitions).await;
    if let Some(empty) = throttled_response(request, FetchSessionContext::Sessionless, &reads) {
        return empty;
    }
    if version < STORAGE_ERROR_SINCE {
        convert_for_old_client(version, &known.partitions, &mut reads).await;
    }
    let mut slices = Vec::new();
    let mut encoder = request.begin_response();
    let response = FetchResponse::default();
    response.begin(&mut encoder, version, body.topics.len());
    let (mut topic, mut denial) = (None, None);
    for (n, step) in walk(body).enumerate() {
        match step {
            Step::Topic(named) => {
                let (name, _) = topic.insert(topic_of(shard, &named, claim.naming));
                denial = denial_of(authorizer, name, named.partitions.len());
                begin_topic(&named, version, &mut encoder);
            }
            Step::End => FetchableTopicResponse::default().end_partitions(&mut encoder, version),
            Step::Partition(part) => {
                let part = named(topic.as_ref().expect("it has a topic"), &part);
                let index = part.target.partition;
                let data = match known.place_of(&part.target) {
                    Some(place) => {
                        count_records(request, &reads[place]);
                        partition_data(index, &mut reads[place], &mut slices)
                    }
                    None => {
                        let error = denial.or_else(|| reject(shard, &part));
                        let error = error.unwrap_or(ErrorCode::UnknownTopicOrPartition);
                        partition_data(index, &mut LogReadResult::failed(error), &mut slices)
                    }
                };
                data.write(&mut encoder, version);
            }
        }
        yield_between_steps(n).await;
    }
    response.end_responses(&mut encoder, version);
    request.finish_response_with_slices(encoder, |token| piece_of(&mut slices, token))
}

/// Returns the partitions that exist, without duplicates.
async fn known_partitions(
    shard: &Shard,
    body: &FetchRequest<'_>,
    naming: TopicNaming,
) -> UniqueFetchPartitions {
    let mut known = UniqueFetchPartitions::default();
    let mut topic = None;
    for (n, step) in walk(body).enumerate() {
        match step {
            Step::Topic(named) => topic = Some(topic_of(shard, &named, naming)),
            Step::End => {}
            Step::Partition(part) => {
                let part = named(topic.as_ref().expect("it has a topic"), &part);
                if exists(shard, &part) {
                    known.add(part);
                }
            }
        }
        yield_between_steps(n).await;
    }
    known
}

pub(super) fn walk<'a>(
    body: &FetchRequest<'a>,
) -> PartitionWalker<'a, FetchTopic<'a>, FetchPartition> {
    PartitionWalker::new(&body.topics, |topic| topic.partitions)
}

fn topic_of(shard: &Shard, topic: &FetchTopic<'_>, naming: TopicNaming) -> OwnedTopicNameAndId {
    session::topic_of(shard, &topic.topic, topic.topic_id, naming)
}

fn named((name, topic_id): &OwnedTopicNameAndId, part: &FetchPartition) -> RequestedPartition {
    RequestedPartition {
        target: FetchPartitionKey {
            topic: name.clone(),
            topic_id: *topic_id,
            partition: PartitionIndex(part.partition),
        },
        fetch_offset: Offset(part.fetch_offset),
        max_bytes: part.partition_max_bytes,
        current_leader_epoch: LeaderEpoch(part.current_leader_epoch),
        last_fetched_epoch: LeaderEpoch(part.last_fetched_epoch),
        log_start_offset: Offset(part.log_start_offset),
    }
}

fn exists(shard: &Shard, part: &RequestedPartition) -> bool {
    reject(shard, part).is_none()
}

pub(super) fn begin_topic(topic: &FetchTopic<'_>, version: i16, encoder: &mut WireEncoder) {
    let response = FetchableTopicResponse {
        topic: Cow::Borrowed(&topic.topic),
        topic_id: topic.topic_id,
        ..Default::default()
    };
    response.begin_partitions(encoder, version, topic.partitions.len());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_of_duplicates_counts_in_requests_of_any_size() {
        let topic: OwnedTopicNameAndId = ("t".into(), Uuid([1; 16]));
        let partition_at = |partition, fetch_offset| {
            named(
                &topic,
                &FetchPartition {
                    partition,
                    fetch_offset,
                    ..Default::default()
                },
            )
        };
        for count in [1, COMPARED_MAX, COMPARED_MAX + 1, 3 * COMPARED_MAX] {
            let mut partitions = UniqueFetchPartitions::default();
            for fetch_offset in [5, 6] {
                for partition in 0..count as i32 {
                    partitions.add(partition_at(partition, fetch_offset));
                }
            }
            assert_eq!(partitions.partitions.len(), count);
            assert!(
                partitions
                    .partitions
                    .iter()
                    .all(|it| it.fetch_offset == Offset(6))
            );
            let last = &partitions.partitions[count - 1].target;
            assert_eq!(partitions.place_of(last), Some(count - 1));
        }
    }
}
