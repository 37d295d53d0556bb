//! A map from topic and partition to a value, which stores each topic's name once.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::rc::Rc;

/// A map by topic and partition. Topics without partitions are removed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicPartitionMap<T> {
    topics: BTreeMap<Rc<str>, BTreeMap<i32, T>>,
}

impl<T> Default for TopicPartitionMap<T> {
    fn default() -> Self {
        Self {
            topics: BTreeMap::new(),
        }
    }
}

impl<T> TopicPartitionMap<T> {
    /// Inserts a value and returns the previous one.
    pub fn insert(&mut self, topic: &str, partition: i32, value: T) -> Option<T> {
        if let Some(partitions) = self.topics.get_mut(topic) {
            return partitions.insert(partition, value);
        }
        let partitions = BTreeMap::from([(partition, value)]);
        self.topics.insert(topic.into(), partitions);
        None
    }

    pub fn remove(&mut self, topic: &str, partition: i32) -> Option<T> {
        let partitions = self.topics.get_mut(topic)?;
        let value = partitions.remove(&partition);
        if partitions.is_empty() {
            self.topics.remove(topic);
        }
        value
    }

    pub fn get_mut(&mut self, topic: &str, partition: i32) -> Option<&mut T> {
        self.topics.get_mut(topic)?.get_mut(&partition)
    }

    pub fn get(&self, topic: &str, partition: i32) -> Option<&T> {
        self.topics.get(topic)?.get(&partition)
    }

    pub fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    pub fn of_topic(&self, topic: &str) -> impl Iterator<Item = i32> {
        let partitions = self.topics.get(topic).into_iter();
        partitions.flat_map(BTreeMap::keys).copied()
    }

    /// All values in order, starting at a partition.
    pub fn iter_from<'a>(
        &'a self,
        topic: &'a str,
        partition: i32,
    ) -> impl Iterator<Item = (&'a str, i32, &'a T)> {
        let from_topic = (Bound::Included(topic), Bound::Unbounded);
        let topics = self.topics.range::<str, _>(from_topic);
        topics.flat_map(move |(name, partitions)| {
            let first = match &**name == topic {
                true => partition,
                false => i32::MIN,
            };
            let each = partitions.range(first..);
            each.map(move |(partition, value)| (&**name, *partition, value))
        })
    }

    /// All values, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i32, &T)> {
        self.iter_from("", i32::MIN)
    }
}
