//! OffsetFetch: returns a group's committed offsets, in any state of the group.

use std::borrow::Cow;

use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::offset_fetch::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};

use super::GroupCoordinator;
use super::groups::Group;
use super::modern::dispatch;
use super::offsets::{CommittedOffset, GroupOffsets};
use super::request::SingleGroupOffsetFetchRequest;

const NO_OFFSET: i64 = -1;

impl GroupCoordinator {
    pub(super) fn fetch_offsets(
        &self,
        request: &SingleGroupOffsetFetchRequest,
    ) -> OffsetFetchResponseGroup<'static> {
        let group = self.groups.get(&*request.group);
        let (member, epoch) = (request.member.as_deref(), request.member_epoch);
        if let Some(modern) = group.and_then(Group::modern)
            && let Err(error) = dispatch!(modern, it => it.may_fetch(member, epoch))
        {
            return OffsetFetchResponseGroup {
                group_id: Cow::Owned(request.group.clone()),
                topics: Vec::new(),
                error_code: error.code(),
            };
        }
        let offsets = group.filter(|it| !it.is_dead()).map(|it| &it.offsets);
        let topics = match &request.topics {
            Some(topics) => {
                let topics = topics.iter().filter(|it| !it.partition_indexes.is_empty());
                let responses = topics.map(|topic| {
                    let fetch = |index: &i32| {
                        one(
                            offsets,
                            (&topic.name, topic.topic_id),
                            *index,
                            request.require_stable,
                        )
                    };
                    OffsetFetchResponseTopics {
                        name: topic.name.clone(),
                        partitions: topic.partition_indexes.iter().map(fetch).collect(),
                        topic_id: topic.topic_id,
                    }
                });
                responses.collect()
            }
            None => all(offsets, request.require_stable),
        };
        OffsetFetchResponseGroup {
            group_id: Cow::Owned(request.group.clone()),
            topics,
            error_code: ErrorCode::None.code(),
        }
    }
}

fn all(
    offsets: Option<&GroupOffsets>,
    require_stable: bool,
) -> Vec<OffsetFetchResponseTopics<'static>> {
    let mut topics: Vec<OffsetFetchResponseTopics<'static>> = Vec::new();
    for (topic, partition, _) in offsets.into_iter().flat_map(GroupOffsets::all) {
        if topics.last().is_none_or(|last| last.name != topic) {
            topics.push(OffsetFetchResponseTopics {
                name: Cow::Owned(topic.to_owned()),
                partitions: Vec::new(),
                ..Default::default()
            });
        }
        let last = topics.last_mut().expect("just pushed");
        last.partitions.push(one(
            offsets,
            (topic, Uuid::default()),
            partition,
            require_stable,
        ));
    }
    topics
}

fn one(
    offsets: Option<&GroupOffsets>,
    (topic, topic_id): (&str, Uuid),
    partition: i32,
    require_stable: bool,
) -> OffsetFetchResponsePartitions<'static> {
    let unstable =
        require_stable && offsets.is_some_and(|offsets| offsets.is_unstable(topic, partition));
    let error = match unstable {
        true => ErrorCode::UnstableOffsetCommit,
        false => ErrorCode::None,
    };
    let stable = offsets.filter(|_| !unstable);
    let committed = stable.and_then(|offsets| offsets.committed(topic, partition));
    let committed = committed.filter(|it| it.is_of(topic_id) != Some(false));
    let metadata = committed.map_or("", |committed: &CommittedOffset| &committed.metadata);
    OffsetFetchResponsePartitions {
        partition_index: partition,
        committed_offset: committed.map_or(NO_OFFSET, |committed| committed.offset.0),
        committed_leader_epoch: committed.map_or(-1, |committed| committed.leader_epoch.0),
        metadata: Some(Cow::Owned(metadata.to_owned())),
        error_code: error.code(),
    }
}
