//! Serves a fetch in a task: a large one a chunk of partitions at a time, and one of an old client with converted records.
//!
//! The partitions that exist are few, and are read as in other fetches. If a request has very many unknown ones, those get
//! their errors directly from the request, and it gets no session.

use std::mem::DropGuard;
use std::rc::Rc;

use node::metrics::topics::TopicCounterKind;
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;
use protocol::legacy_record_set::LegacyMagic;
use protocol::messages::fetch::in_frame::{FetchRequest, FetchTopic};
use protocol::messages::fetch::{
    FetchPartition, FetchResponse, FetchableTopicResponse, PartitionData,
};

use super::Fetches;
use super::authorization::{self, denial_of};
use super::down_conversion::{Target, convert};
use super::params::{FORMAT_1_SINCE, FetchParams};
use super::response::{self, Rest, begin_topic, partition_data, session_error, write_read};
use super::running::Then;
use super::session::Session;
use super::session_topic::Topic;
use crate::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use crate::partition::record_slice::RecordSlice;
use crate::partition_walker::{PartitionWalker, Step, yield_between_steps};
use crate::request::{ApiRequest, RequestOutcome, held};
use crate::shard::{STEPS_MAX, Shard};
use crate::shard_requests::fetch_records::LogReadResult;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let (body, fetches) = (request.body(FetchRequest::decode)?, Fetches::of(&shard));
    let Some(authorizer) = authorization::for_topics(&request, &body, authorizer) else {
        return authorization::deny_follower(&request).await;
    };
    let lists_all = !has_too_many(&shard, &authorizer, &body).await;
    let mut session = match fetches.open(&shard, &request, &body) {
        Ok(session) if lists_all || !session.claim.is_incremental() => session,
        Ok(_) => return session_error(&request, ErrorCode::FetchSessionIdNotFound),
        Err(error) => return session_error(&request, error),
    };
    let mut present = None;
    for (n, step) in walk(&body).enumerate() {
        match (step, &present) {
            (Step::Topic(topic), _) => present = Some((find(&shard, &topic), topic)),
            (Step::Partition(part), Some((found, topic)))
                if lists_all || found.partition(&shard, part.partition).is_ok() =>
            {
                session.add(&shard, topic, std::iter::once(part));
            }
            _ => {}
        }
        yield_between_steps(n).await;
    }
    if lists_all {
        session.forget(&body);
    }
    session.route(&shard, &authorizer);
    let session = match session.check_size() {
        Ok(session) => session,
        Err(error) => return session_error(&request, error),
    };
    let params = FetchParams::of(&shard, &request, &body);
    let read_params = params.read.clone();
    let (done, result) = ring::event::oneshot();
    // The task is dropped when its connection ends.
    let running = DropGuard::new(session.number, |it| fetches.cancel(it));
    fetches.start(&shard, session, params, Then::Return(done));
    let (mut session, waited) = result.await.expect("only this task cancels its fetch");
    DropGuard::dismiss(running);
    request.metrics.on_fetch_waited(waited);
    let Some(included) = response::select(&request, &mut session, &read_params) else {
        return response::withhold(&request, session);
    };
    if !read_params.supports_batches {
        convert_all(request.version(), &mut session).await;
    }
    if lists_all {
        return response::write(&shard, &request, session, &included);
    }
    let topic_of = |topic: FetchTopic<'_>| {
        let found = find(&shard, &topic);
        let denial = denial_of(&authorizer, &found.name, topic.partitions.len());
        (denial, found)
    };
    let data_of = |(denial, topic): &(Option<ErrorCode>, Topic), index, rest: &mut Rest| {
        let error = denial.or_else(|| topic.partition(&shard, index).err());
        if let (None, Some(at)) = (error, session.read_of(topic, index)) {
            return write_read(&shard, &request, &mut session, at, rest);
        }
        let mut failed = LogReadResult::failed(error.unwrap_or(ErrorCode::UnknownTopicOrPartition));
        partition_data(PartitionIndex(index), &mut failed, rest)
    };
    respond_in_order(&request, &body, topic_of, data_of).await
}

/// Whether too many partitions are unknown or forgotten at once. Those that the client may not read count as unknown, so
/// that the result does not show which exist.
async fn has_too_many(
    shard: &Shard,
    authorizer: &RequestAuthorizer,
    body: &FetchRequest<'_>,
) -> bool {
    let forgotten = body.forgotten_topics_data.iter();
    if forgotten.map(|it| it.partitions.len()).sum::<usize>() > STEPS_MAX {
        return true;
    }
    let (mut unknown, mut readable) = (0, None);
    for (n, step) in walk(body).enumerate() {
        match step {
            Step::Topic(topic) => {
                let is_allowed = |it: &Topic| {
                    authorizer.allows_silently(AclOperation::Read, AclResource::Topic(&it.name))
                };
                readable = Some(find(shard, &topic)).filter(is_allowed);
            }
            Step::Partition(part) => {
                let exists = |it: &Topic| it.partition(shard, part.partition).is_ok();
                unknown += usize::from(!readable.as_ref().is_some_and(exists));
            }
            Step::End => {}
        }
        if unknown > STEPS_MAX {
            return true;
        }
        yield_between_steps(n).await;
    }
    false
}

/// Writes a response without a session that lists all that the request does.
pub(super) async fn respond_in_order<T>(
    request: &ApiRequest,
    body: &FetchRequest<'_>,
    topic_of: impl Fn(FetchTopic<'_>) -> T,
    mut data_of: impl FnMut(&T, i32, &mut Rest) -> PartitionData<'static>,
) -> RequestOutcome {
    let (version, response) = (request.version(), FetchResponse::default());
    let (mut encoder, mut rest, mut present) = (request.begin_response(), Rest::default(), None);
    response.begin(&mut encoder, version, body.topics.len());
    for (n, step) in walk(body).enumerate() {
        match step {
            Step::Topic(topic) => {
                let name = (&*topic.topic, topic.topic_id);
                begin_topic(name, topic.partitions.len(), version, &mut encoder);
                present = Some(topic_of(topic));
            }
            Step::Partition(part) => {
                let topic = present.as_ref().expect("it has a topic");
                data_of(topic, part.partition, &mut rest).write(&mut encoder, version);
            }
            Step::End => FetchableTopicResponse::default().end_partitions(&mut encoder, version),
        }
        yield_between_steps(n).await;
    }
    rest.finish(request, encoder)
}

async fn convert_all(version: i16, session: &mut Session) {
    let magic = match version {
        ..FORMAT_1_SINCE => LegacyMagic::V0,
        _ => LegacyMagic::V1,
    };
    for (entry, read) in &mut session.reads {
        let entry = &session.entries[*entry as usize];
        let route = &session.topics[entry.topic as usize].route;
        let (Some(slice), Ok(route)) = (read.slice.take(), route) else {
            continue;
        };
        let from = entry.wanted.fetch_offset;
        match convert(slice, Target { magic, from }).await {
            Ok((set, records)) => {
                (route.counters).add(TopicCounterKind::FetchMessageConversions, records);
                read.set_records(RecordSlice::Buffer(held(set, None)));
            }
            Err(error) => {
                route.counters.on_read_failed(error);
                *read = LogReadResult::failed(error);
            }
        }
    }
}

fn walk<'a>(body: &FetchRequest<'a>) -> PartitionWalker<'a, FetchTopic<'a>, FetchPartition> {
    PartitionWalker::new(&body.topics, |topic| topic.partitions)
}

fn find(shard: &Shard, topic: &FetchTopic<'_>) -> Topic {
    Topic::find(shard, (Box::from(&*topic.topic), topic.topic_id))
}
