//! DescribeShareGroupOffsets: the start offsets that the share coordinators have stored, and the lag (KIP-932, KIP-1226).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::{STEPS_MAX, Shard};
use coordinator::group::GroupType;
use coordinator::group::request::{
    GroupCoordinatorRequest as Request, GroupCoordinatorResponse as Response, Refusal,
};
use coordinator::group::share::TopicPartitions;
use coordinator::share::state::{self, Key, Operation};
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::{Offset, PartitionIndex, Uuid};
use protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup as AskedGroup,
    DescribeShareGroupOffsetsRequestTopic as AskedTopic, DescribeShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponseGroup as Group,
    DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};

use super::change_share_offsets::{check_count, error_fields, find_topics};
use super::modern::{Call, respond_with_groups};
use crate::coordination::{high_watermarks, share_state};

const LAG_SINCE: i16 = 1;

type Listed = BTreeMap<Uuid, TopicPartitions>;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let call = Call::new(GroupType::Share, shard, request, authorizer);
    let body = call
        .request
        .body(DescribeShareGroupOffsetsRequest::decode)?;
    let topics = body.groups.iter().flat_map(|it| &it.topics).flatten();
    let named = topics.map(|it| it.partitions.len().max(1)).sum();
    let ids = body.groups.iter().map(|it| &it.group_id);
    let serve = |at: usize| describe(&call, &body.groups[at], named);
    respond_with_groups!(call, DescribeShareGroupOffsetsResponse, Group, ids, serve)
}

/// `named` counts the partitions of the whole request. An unknown one has the offset -1 and no error.
async fn describe<'a>(
    call: &Call,
    group: &AskedGroup<'a>,
    named: usize,
) -> Result<Group<'a>, Refusal> {
    call.check_administered_group(AclOperation::Describe, &group.group_id)?;
    check_count(named)?;
    let listed = listed_topics(call, &group.group_id).await;
    let (asked, listed) = match (&group.topics, listed) {
        // Any broker can describe the stored state of named partitions.
        (Some(topics), listed) => (Cow::Borrowed(topics), listed.unwrap_or_default()),
        (None, Ok(listed)) => (Cow::Owned(visible_topics(call, &listed)), listed),
        (None, Err(refusal)) => return Err(refusal),
    };
    let found = find_topics(
        call,
        AclOperation::Describe,
        asked.iter().map(|it| &*it.topic_name),
    )
    .await;
    let topics = asked.iter().zip(&found).map(|(topic, found)| {
        let denial = found
            .err()
            .filter(|it| *it != ErrorCode::UnknownTopicOrPartition);
        let (error_code, error_message) = error_fields(denial.map(Refusal::from).as_ref());
        let partitions = topic.partitions.iter().map(|it| Partition {
            partition_index: *it,
            start_offset: -1,
            error_code,
            error_message: error_message.clone(),
            ..Default::default()
        });
        Topic {
            topic_name: topic.topic_name.clone(),
            topic_id: found.map(|it| it.id).unwrap_or_default(),
            partitions: partitions.collect(),
        }
    });
    let (mut topics, mut existing) = (topics.collect::<Vec<_>>(), Vec::new());
    for (topic, found) in topics.iter_mut().zip(found) {
        let (topic_id, indexes) = (topic.topic_id, 0..found.map_or(0, |it| it.partitions));
        for it in topic
            .partitions
            .iter_mut()
            .filter(|it| indexes.contains(&it.partition_index))
        {
            let partition = PartitionIndex(it.partition_index);
            existing.push((
                TopicIdPartition {
                    topic_id,
                    partition,
                },
                it,
            ));
        }
    }
    for some in existing.chunks_mut(STEPS_MAX) {
        read_state(call, Arc::from(&*group.group_id), &listed, some).await;
        ring::yield_now().await;
    }
    Ok(Group {
        group_id: group.group_id.clone(),
        topics,
        ..Default::default()
    })
}

async fn listed_topics(call: &Call, id: &str) -> Result<Listed, Refusal> {
    let sent = call.send(id, Request::SharePartitions(id.to_owned()));
    let Response::SharePartitions(topics) = sent.await? else {
        unreachable!("unexpected response to a list of partitions");
    };
    Ok(topics)
}

/// The group's partitions in the topics that the client may describe. A reset of all topics changes exactly these, so they
/// include the added ones.
fn visible_topics<'a>(call: &Call, listed: &Listed) -> Vec<AskedTopic<'a>> {
    let image = call.shard.image();
    let topics = listed.iter().filter_map(|(id, it)| {
        let name = &*image.topic_by_id(*id)?.name;
        let is_visible = call
            .authorizer
            .allows_quietly(AclOperation::Describe, AclResource::Topic(name));
        let mut partitions = [&it.initialized[..], &it.added].concat();
        partitions.sort_unstable();
        is_visible.then(|| AskedTopic {
            topic_name: name.to_owned().into(),
            partitions,
        })
    });
    topics.collect()
}

/// The lag stays -1 if the share coordinator or the leader does not know its part.
async fn read_state(
    call: &Call,
    group: Arc<str>,
    listed: &Listed,
    partitions: &mut [(TopicIdPartition, &mut Partition<'_>)],
) {
    let requests = partitions.iter().map(|(key, _)| state::Request {
        key: Key {
            group: group.clone(),
            topic: key.topic_id,
            partition: key.partition,
        },
        operation: Operation::Summary,
    });
    let (states, mut started) = (
        share_state::call(&call.shard, requests.collect()).await,
        Vec::new(),
    );
    for ((key, it), state) in partitions.iter_mut().zip(states) {
        match state {
            Ok(mut state) => {
                let added = listed.get(&key.topic_id).map_or(&[][..], |it| &it.added);
                if state.start < Offset::ZERO && added.binary_search(&key.partition.0).is_ok() {
                    (state.start, state.complete) = (Offset::ZERO, 0);
                }
                (it.start_offset, it.leader_epoch) = (state.start.0, state.leader_epoch.0);
                if let Some(finished) = state.finished()
                    && call.request.version() >= LAG_SINCE
                {
                    started.push((*key, finished.0, &mut it.lag));
                }
            }
            Err(refusal) if refusal.code == ErrorCode::UnknownTopicOrPartition => {}
            Err(refusal) => {
                (it.error_code, it.error_message) = error_fields(Some(&refusal.code.into()))
            }
        }
    }
    let ends = high_watermarks::of(&call.shard, started.iter().map(|it| it.0)).await;
    for (key, finished, lag) in started {
        *lag = ends.get(&key).map_or(-1, |end| (end.0 - finished).max(0));
    }
}
