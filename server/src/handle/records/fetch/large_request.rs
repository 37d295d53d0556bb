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
use protocol::wire::Encoder;

use super::response::{partition_data, piece_of};
use super::{
    PartRead, STORAGE_ERROR_SINCE, convert_for_old_client, limits_of, read_until_enough, refuse,
    session_error,
};
use crate::handle::records::fetch::session;
use crate::handle::records::fetch::session::{
    FetchPart, FetchSessions, FetchTarget, Naming, SessionClaim,
};
use crate::handle::walk::{Step, Walk, yield_between_steps};
use crate::request::{Outcome, Request};
use crate::shard::{STEPS_MAX, Shard};

type Topic = (Arc<str>, Uuid);

/// The number of partitions that are compared one by one, which is faster than a table.
const COMPARED_MAX: usize = 16;

/// Partitions in the order of the request, without duplicates.
#[derive(Default)]
struct Parts {
    parts: Vec<FetchPart>,
    /// Empty for up to [`COMPARED_MAX`] partitions.
    places: HashMap<FetchTarget, usize>,
}

impl Parts {
    /// The index of a partition.
    fn place_of(&self, target: &FetchTarget) -> Option<usize> {
        match self.places.is_empty() {
            true => self.parts.iter().position(|it| it.target == *target),
            false => self.places.get(target).copied(),
        }
    }

    /// Adds a partition. Of duplicates, the last one counts.
    fn add(&mut self, part: FetchPart) {
        if let Some(place) = self.place_of(&part.target) {
            self.parts[place] = part;
            return;
        }
        self.parts.push(part);
        let begin = match self.parts.len() {
            ..=COMPARED_MAX => return,
            _ if self.places.is_empty() => 0,
            len => len - 1,
        };
        let new = self.parts.iter().enumerate().skip(begin);
        self.places
            .extend(new.map(|(place, part)| (part.target.clone(), place)));
    }
}

/// Returns the partitions of the request, or `None` if too many are unknown or forgotten at once.
pub(super) async fn named_parts(
    shard: &Shard,
    body: &FetchRequest<'_>,
    naming: Naming,
) -> Option<Vec<FetchPart>> {
    let topics = body.forgotten_topics_data.iter();
    let forgotten: usize = topics.map(|topic| topic.partitions.len()).sum();
    if forgotten > STEPS_MAX {
        return None;
    }
    let count: usize = body.topics.iter().map(|topic| topic.partitions.len()).sum();
    let mut parts = Parts::default();
    let mut unknown = 0;
    let mut topic = None;
    for (n, step) in walk(body).enumerate() {
        match step {
            Step::Topic(named) => {
                topic = Some(session::topic_of(
                    shard,
                    &named.topic,
                    named.topic_id,
                    naming,
                ));
            }
            Step::End => {}
            Step::Part(part) => {
                let part = named(topic.as_ref().expect("it has a topic"), &part);
                if count > STEPS_MAX && !exists(shard, &part) {
                    unknown += 1;
                    if unknown > STEPS_MAX {
                        return None;
                    }
                }
                parts.add(part);
            }
        }
        yield_between_steps(n).await;
    }
    Some(parts.parts)
}

/// Handles such a fetch without a session. An existing session is ended, and its client creates a
/// new one.
pub(super) async fn fetch(
    shard: &Rc<Shard>,
    request: &Request,
    body: &FetchRequest<'_>,
    claim: SessionClaim,
) -> Outcome {
    shard
        .part::<RefCell<FetchSessions>>()
        .borrow_mut()
        .forget(claim.id);
    if claim.is_incremental() {
        let error = session_error(ErrorCode::FetchSessionIdNotFound);
        return request.reply(&error, FetchResponse::encode);
    }
    let version = request.version();
    let known = known_parts(shard, body, claim.naming).await;
    let limits = limits_of(shard, request, body);
    let mut reads = read_until_enough(shard, &limits, &known.parts).await;
    if version < STORAGE_ERROR_SINCE {
        convert_for_old_client(version, &known.parts, &mut reads).await;
    }
    let slices = RefCell::new(Vec::new());
    let mut encoder = request.begin_reply();
    let response = FetchResponse::default();
    response.begin(&mut encoder, version, body.topics.len());
    let mut topic = None;
    for (n, step) in walk(body).enumerate() {
        match step {
            Step::Topic(named) => {
                let target = session::topic_of(shard, &named.topic, named.topic_id, claim.naming);
                begin_topic(&named, version, &mut encoder);
                topic = Some(target);
            }
            Step::End => FetchableTopicResponse::default().end_partitions(&mut encoder, version),
            Step::Part(part) => {
                let part = named(topic.as_ref().expect("it has a topic"), &part);
                let index = part.target.partition;
                let data = match known.place_of(&part.target) {
                    Some(place) => partition_data(index, &mut reads[place], &slices),
                    None => {
                        let error =
                            refuse(shard, &part).unwrap_or(ErrorCode::UnknownTopicOrPartition);
                        partition_data(index, &mut PartRead::failed(error), &slices)
                    }
                };
                data.write(&mut encoder, version);
            }
        }
        yield_between_steps(n).await;
    }
    response.end_responses(&mut encoder, version);
    let mut slices = slices.into_inner();
    request.finish_reply_with_slices(encoder, |token| piece_of(&mut slices, token))
}

/// Returns the partitions that exist, without duplicates.
async fn known_parts(shard: &Shard, body: &FetchRequest<'_>, naming: Naming) -> Parts {
    let mut known = Parts::default();
    let mut topic = None;
    for (n, step) in walk(body).enumerate() {
        match step {
            Step::Topic(named) => {
                topic = Some(session::topic_of(
                    shard,
                    &named.topic,
                    named.topic_id,
                    naming,
                ));
            }
            Step::End => {}
            Step::Part(part) => {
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

fn walk<'a>(body: &FetchRequest<'a>) -> Walk<'a, FetchTopic<'a>, FetchPartition> {
    Walk::new(&body.topics, |topic| topic.partitions)
}

fn named((name, topic_id): &Topic, part: &FetchPartition) -> FetchPart {
    FetchPart {
        target: FetchTarget {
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

fn exists(shard: &Shard, part: &FetchPart) -> bool {
    refuse(shard, part).is_none()
}

fn begin_topic(topic: &FetchTopic<'_>, version: i16, encoder: &mut Encoder) {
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
        let topic: Topic = ("t".into(), Uuid([1; 16]));
        let part = |partition, fetch_offset| {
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
            let mut parts = Parts::default();
            for fetch_offset in [5, 6] {
                for partition in 0..count as i32 {
                    parts.add(part(partition, fetch_offset));
                }
            }
            assert_eq!(parts.parts.len(), count);
            assert!(parts.parts.iter().all(|it| it.fetch_offset == Offset(6)));
            let last = &parts.parts[count - 1].target;
            assert_eq!(parts.place_of(last), Some(count - 1));
        }
    }
}
