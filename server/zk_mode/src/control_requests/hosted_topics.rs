//! The partitions that the node has, by the names of their topics. Requests to stop replicas have no
//! topic ids, and come when the topic is no longer in the image.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;

use broker::shard::messaging::{Responder, ShardRequest};
use broker::shard::{Shard, ShardId};
use node::TopicIdPartition;
use protocol::ids::{PartitionIndex, Uuid};

/// The ids and partitions of the topics that have replicas on this node, by topic name.
#[derive(Default)]
pub struct HostedTopics(RefCell<Option<HashMap<Arc<str>, HostedTopic>>>);

struct HostedTopic {
    id: Uuid,
    partitions: HashSet<PartitionIndex>,
}

impl HostedTopic {
    fn key(&self, partition: PartitionIndex) -> TopicIdPartition {
        TopicIdPartition {
            topic_id: self.id,
            partition,
        }
    }
}

/// Requests the list of a shard's partitions.
struct ListPartitionsShardRequest;

impl ShardRequest for ListPartitionsShardRequest {
    type Response = Vec<(Arc<str>, TopicIdPartition)>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        let partitions = shard.partitions().into_iter();
        let names = partitions.map(|partition| (partition.topic.clone(), partition.key));
        done.put(names.collect());
    }
}

impl HostedTopics {
    /// Collects the partitions of all shards, unless that is done. Later changes are reported to
    /// [`HostedTopics::add`] and [`HostedTopics::remove`].
    pub async fn load(&self, shard: &Rc<Shard>) {
        if self.0.borrow().is_some() {
            return;
        }
        let shards = (0..shard.count()).map(ShardId);
        let list = |to| shard.send_request(to, ListPartitionsShardRequest);
        let pending: Vec<_> = shards.map(list).collect();
        *self.0.borrow_mut() = Some(HashMap::new());
        for partitions in pending {
            for (name, key) in partitions.await {
                self.add(&name, key);
            }
        }
        let image = shard.image();
        for key in shard.node.offline.keys() {
            if let Some(topic) = image.topic_by_id(key.topic_id) {
                self.add(&topic.name, key);
            }
        }
    }

    /// The id of a topic of which the node has partitions.
    pub fn id_of(&self, topic: &str) -> Option<Uuid> {
        self.with(|topics| topics.get(topic).map(|topic| topic.id))
    }

    /// A partition by name, if the node has it.
    pub fn find(&self, topic: &str, partition: PartitionIndex) -> Option<TopicIdPartition> {
        self.with(|topics| {
            let topic = topics.get(topic)?;
            let key = topic.key(partition);
            topic.partitions.contains(&partition).then_some(key)
        })
    }

    /// The partitions of a topic that the node has.
    pub fn partitions(&self, topic: &str) -> Vec<TopicIdPartition> {
        self.with(|topics| match topics.get(topic) {
            Some(topic) => topic.partitions.iter().map(|it| topic.key(*it)).collect(),
            None => Vec::new(),
        })
    }

    /// All partitions that the node has, with the names of their topics.
    pub fn all(&self) -> Vec<(Arc<str>, TopicIdPartition)> {
        let mut all = Vec::new();
        self.with(|topics| {
            for (name, topic) in topics.iter() {
                let keys = topic.partitions.iter().map(|it| topic.key(*it));
                all.extend(keys.map(|key| (name.clone(), key)));
            }
        });
        all
    }

    /// The node has this partition.
    pub fn add(&self, topic: &Arc<str>, key: TopicIdPartition) {
        self.with(|topics| {
            let local = topics.entry(topic.clone()).or_insert_with(|| HostedTopic {
                id: key.topic_id,
                partitions: HashSet::new(),
            });
            local.partitions.insert(key.partition);
        });
    }

    /// The node has this partition no longer.
    pub fn remove(&self, topic: &str, partition: PartitionIndex) {
        self.with(|topics| {
            let Some(local) = topics.get_mut(topic) else {
                return;
            };
            local.partitions.remove(&partition);
            if local.partitions.is_empty() {
                topics.remove(topic);
            }
        });
    }

    fn with<T>(&self, call: impl FnOnce(&mut HashMap<Arc<str>, HostedTopic>) -> T) -> T {
        call(self.0.borrow_mut().as_mut().expect("it is loaded first"))
    }
}
