//! Removes the znodes of deleted topics, and requests for deletions that are not carried out.

use controller::zk_control::TopicDeletionSkipReason;
use controller::zookeeper::{ConfigEntity, ZnodePath};
use zookeeper::ZkWriteOp;

use super::epoch_fence::{
    ControllerEpochCheckedZkWriter, ControllerLoopResult, PARTITIONS_PER_WRITE_MAX,
    retry_until_response,
};

/// Removes the topic whose znode has this czxid. The last write removes its name, its settings and the
/// request together, so a new topic of this name inherits nothing.
pub async fn remove(
    fence: &ControllerEpochCheckedZkWriter<'_>,
    topic: &str,
    created_by: i64,
) -> ControllerLoopResult<()> {
    let name = || topic.to_owned();
    let delete = |znodes: Vec<ZnodePath>| fence.write(znodes.into_iter().map(ZkWriteOp::Delete));
    retry_until_response(async || {
        let found = fence.zookeeper.read(&ZnodePath::Topic(name())).await?;
        if found.is_none_or(|found| found.created_by != created_by) {
            return Ok(());
        }
        let partitions = fence
            .zookeeper
            .children(&ZnodePath::Partitions(name()))
            .await?;
        for partitions in partitions.chunks(PARTITIONS_PER_WRITE_MAX) {
            let states = partitions.iter().filter_map(|it| it.child("state"));
            let mut znodes = fence.existing(states.collect()).await?;
            znodes.extend_from_slice(partitions);
            delete(znodes).await?;
        }
        let last = vec![
            ZnodePath::Partitions(name()),
            ZnodePath::Topic(name()),
            ZnodePath::Config(ConfigEntity::Topic(name())),
            ZnodePath::DeletedTopic(name()),
        ];
        delete(fence.existing(last).await?).await.map(drop)
    })
    .await
}

/// Removes the request with this czxid to delete a topic.
pub async fn drop_deletion(
    fence: &ControllerEpochCheckedZkWriter<'_>,
    topic: &str,
    requested_by: i64,
    why: TopicDeletionSkipReason,
) -> ControllerLoopResult<()> {
    let request = ZnodePath::DeletedTopic(topic.to_owned());
    let znodes = [request.clone(), ZnodePath::Topic(topic.to_owned())];
    let found = fence.read_all(&znodes).await?;
    let Some(same) = found[0].as_ref().filter(|it| it.created_by == requested_by) else {
        return Ok(());
    };
    let reason = match why {
        TopicDeletionSkipReason::Unknown if found[1].is_some() => return Ok(()),
        TopicDeletionSkipReason::Unknown => "it does not exist",
        TopicDeletionSkipReason::Outdated => "it was created after the request",
        TopicDeletionSkipReason::Disabled => "delete.topic.enable is false",
    };
    tracing::warn!(topic, reason, "not deleting a topic");
    fence.delete_watched(&request, same.version).await.map(drop)
}
