//! Sets logs aside that an earlier topic of the same name has left here: the assignment of the partition ended
//! while this node was down, so it received no request to delete the log.
//!
//! They are renamed to `-stray` and never deleted. Logs whose partitions have got a role since the node
//! started are kept: tools that write to ZooKeeper can change the id of a topic that is in use (KAFKA-14190).
//! Only the full request of a KRaft controller overrules that.

use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use controller::zk_broker::{ReceivedLeaderAndIsrTopic, wire_topic_id};
use node::TopicIdPartition;
use protocol::ids::LeaderEpoch;
use replication::control_request::ReplicaLogOnlineStatus;

use super::{ControlRequestQueue, replica};

impl ControlRequestQueue {
    /// Sets all logs of the topic aside that this node knows by this name. Returns false, and changes nothing,
    /// if one of its partitions has a role or cannot be used.
    pub(super) async fn set_aside(&self, shard: &Rc<Shard>, topic: &Arc<str>) -> bool {
        let partitions = self.topics.partitions(topic);
        for key in &partitions {
            let shard_request = IsPartitionUnassignedShardRequest(*key);
            if !shard.send_request(shard.owner(key), shard_request).await {
                return false;
            }
        }
        for key in &partitions {
            let shard_request = MarkLogStrayShardRequest(*key);
            shard.send_request(shard.owner(key), shard_request).await;
            self.topics.remove(topic, key.partition);
        }
        shard.release_replicas(partitions).await;
        true
    }

    /// Sets the logs aside that are not among `assigned`, which are all replicas of this broker.
    pub(super) async fn set_aside_all_but(
        &self,
        shard: &Rc<Shard>,
        assigned: &[ReceivedLeaderAndIsrTopic],
    ) {
        self.topics.load(shard).await;
        let mut ids = HashMap::new();
        for topic in assigned {
            let partitions = topic.partitions.iter();
            ids.extend(partitions.map(|it| ((&*topic.name, it.index), topic.id)));
        }
        let mut strays = Vec::new();
        for (topic, key) in self.topics.all() {
            // A log without an id gets that of the request.
            let own = wire_topic_id(key.topic_id);
            let assigned_id = ids.get(&(&*topic, key.partition)).copied();
            if assigned_id.is_some_and(|id| own.is_zero() || id.is_none_or(|id| id == own)) {
                continue;
            }
            let shard_request = MarkLogStrayShardRequest(key);
            shard.send_request(shard.owner(&key), shard_request).await;
            shard.node.offline.remove(&key);
            self.topics.remove(&topic, key.partition);
            strays.push(key);
        }
        shard.release_replicas(strays).await;
    }
}

/// Checks on a shard whether a partition can be used and has had no role since the node started.
struct IsPartitionUnassignedShardRequest(TopicIdPartition);

impl ShardRequest for IsPartitionUnassignedShardRequest {
    type Response = bool;

    fn serve(self, shard: &Rc<Shard>, done: Responder<bool>) {
        let log = replica(shard, &self.0).log;
        done.put(log == ReplicaLogOnlineStatus::Online(LeaderEpoch::NONE));
    }
}

/// Requests a shard to close the log of a partition and to rename it.
struct MarkLogStrayShardRequest(TopicIdPartition);

impl ShardRequest for MarkLogStrayShardRequest {
    type Response = ();

    fn serve(self, shard: &Rc<Shard>, done: Responder<()>) {
        let shard = shard.clone();
        ring::spawn(async move {
            let _lock = shard.log_creation.lock().await;
            set_aside(&shard, &self.0).await;
            done.put(());
        });
    }
}

async fn set_aside(shard: &Rc<Shard>, key: &TopicIdPartition) {
    let Some((log, _)) = shard.close_partition(key).await else {
        return;
    };
    let partition = log.topic_partition().clone();
    let directories = shard.node.directories.clone();
    if let Err(error) = ring::offload(move || directories.set_aside(log)).await {
        tracing::error!(
            %partition,
            %error,
            "could not set aside the log of an earlier topic; it is renamed to -stray when the partition is \
             created again, or at the next start"
        );
    }
}
