//! Reads and writes the states of partitions. Many share one write, and so one sync of ZooKeeper's log: that
//! is what a fail-over of many partitions waits for.

use std::collections::{BTreeSet, HashMap, HashSet};

use controller::zk_control::{
    ControllerEvent, PartitionZnodeWriteId, PartitionZnodeWriteOutcome, VersionedPartitionState,
    ZkTopicPartition,
};
use controller::zookeeper::{PartitionState, ZnodeContent, ZnodePath, read};
use protocol::ids::PartitionEpoch;
use zookeeper::{ZkRejectionReason, ZkWriteOp, ZooKeeperError};

use super::epoch_fence::{
    ControllerEpochCheckedZkWriter, ControllerLoopError, ControllerLoopResult,
    PARTITIONS_PER_WRITE_MAX, retry_until_response,
};
use super::input::{ControllerEventLoopInput, ControllerInputQueue, push_later};

/// A new state of a partition.
pub struct PartitionStateZnodeWrite {
    pub partition: ZkTopicPartition,
    pub attempt: PartitionZnodeWriteId,
    pub state: PartitionState,
    /// The version that it replaces; `None` for the first state.
    pub expected: Option<PartitionEpoch>,
}

/// A write with the steps that carry it out.
type StateWriteWithOps = (PartitionStateZnodeWrite, Vec<ZkWriteOp>);

/// Returns the states of the partitions that have a valid one, each with the mzxid of its znode.
pub async fn read_states(
    fence: &ControllerEpochCheckedZkWriter<'_>,
    partitions: impl Iterator<Item = &ZkTopicPartition>,
) -> ControllerLoopResult<HashMap<ZkTopicPartition, (VersionedPartitionState, i64)>> {
    let partitions: Vec<_> = partitions.collect();
    let znodes: Vec<_> = partitions.iter().map(|it| state_znode(it)).collect();
    let found = fence.read_all(&znodes).await?;
    let mut states = HashMap::new();
    for ((partition, znode), found) in partitions.into_iter().zip(&znodes).zip(found) {
        let Some(found) = found else { continue };
        match read(znode, &found.data) {
            Ok(state) => {
                let stored = VersionedPartitionState {
                    state,
                    epoch: PartitionEpoch(found.version),
                };
                states.insert(partition.clone(), (stored, found.written_by));
            }
            Err(error) => {
                tracing::error!(%partition, %error, "no leader is elected until the partition's state is corrected")
            }
        }
    }
    Ok(states)
}

/// Returns the outcomes. Those of writes that would be rejected again come through `inbox`, after a pause.
pub async fn write_states(
    fence: &ControllerEpochCheckedZkWriter<'_>,
    writes: Vec<PartitionStateZnodeWrite>,
    inbox: &ControllerInputQueue,
) -> ControllerLoopResult<Vec<ControllerEvent>> {
    let planned = plan(fence, writes).await?;
    let ended = |(write, _): &StateWriteWithOps, outcome| {
        ControllerEvent::Written(write.partition.clone(), write.attempt, outcome)
    };
    let mut events = Vec::new();
    let mut left: Vec<&[StateWriteWithOps]> =
        planned.chunks(PARTITIONS_PER_WRITE_MAX).rev().collect();
    while let Some(together) = left.pop() {
        let steps = together.iter().flat_map(|(_, steps)| steps).cloned();
        match (fence.write(steps).await, together) {
            (Ok(_), _) => events.extend(together.iter().map(|it| {
                let version = it.0.expected.map_or(0, |replaced| replaced.0 + 1);
                ended(
                    it,
                    PartitionZnodeWriteOutcome::Written(PartitionEpoch(version)),
                )
            })),
            (Err(ControllerLoopError::ZooKeeper(ZooKeeperError::Unknown(_))), _) => {
                let unknown = |it| ended(it, PartitionZnodeWriteOutcome::Unknown);
                events.extend(together.iter().map(unknown));
            }
            (Err(ControllerLoopError::ZooKeeper(error)), [only])
                if error.rejected() == Some(&ZkRejectionReason::Changed) =>
            {
                events.push(ended(only, PartitionZnodeWriteOutcome::Rejected));
            }
            (Err(ControllerLoopError::ZooKeeper(error)), [only]) => {
                tracing::warn!(partition = %only.0.partition, %error, "could not write the state of a partition; retrying");
                let rejected = ended(only, PartitionZnodeWriteOutcome::Rejected);
                push_later(inbox, ControllerEventLoopInput::Event(rejected));
            }
            // One partition must not hold up the others.
            (Err(ControllerLoopError::ZooKeeper(_)), _) => {
                let (first, second) = together.split_at(together.len() / 2);
                left.extend([second, first]);
            }
            (Err(error), _) => return Err(error),
        }
    }
    Ok(events)
}

/// A first state is created with its parents, unless an earlier controller has left them.
async fn plan(
    fence: &ControllerEpochCheckedZkWriter<'_>,
    writes: Vec<PartitionStateZnodeWrite>,
) -> ControllerLoopResult<Vec<StateWriteWithOps>> {
    let new = writes.iter().filter(|write| write.expected.is_none());
    let topics: BTreeSet<&str> = new.map(|write| &*write.partition.topic).collect();
    let folders = topics
        .into_iter()
        .map(|it| ZnodePath::Partitions(it.into()));
    let mut existing = HashSet::new();
    for folder in fence.existing(folders.collect()).await? {
        existing
            .extend(retry_until_response(async || fence.zookeeper.children(&folder).await).await?);
        existing.insert(folder);
    }
    let planned = writes.into_iter().map(|write| {
        let mut steps = Vec::new();
        if write.expected.is_none() {
            let ZkTopicPartition { topic, index } = &write.partition;
            let parents = [
                ZnodePath::Partitions(topic.to_string()),
                ZnodePath::Partition(topic.to_string(), *index),
            ];
            let missing = parents.into_iter().filter(|it| existing.insert(it.clone()));
            steps.extend(missing.map(|parent| ZkWriteOp::put(parent, Vec::new(), None)));
        }
        let version = write.expected.map(|epoch| epoch.0);
        let znode = state_znode(&write.partition);
        steps.push(ZkWriteOp::put(znode, write.state.to_bytes(), version));
        (write, steps)
    });
    Ok(planned.collect())
}

fn state_znode(partition: &ZkTopicPartition) -> ZnodePath {
    ZnodePath::PartitionState(partition.topic.to_string(), partition.index)
}
