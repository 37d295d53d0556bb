//! Maps between the ids and names of the topics that a fetcher replicates. Requests name topics if the
//! cluster's protocol is older than topic ids in Fetch (KIP-516), or if a topic has no id.
//!
//! Pure. Invariant: it has the topics of the partitions that were added and not removed.

use std::collections::HashMap;
use std::sync::Arc;

use protocol::ids::Uuid;

/// The topics of one fetcher, by id and by name.
#[derive(Default)]
pub struct TopicNames {
    topics: HashMap<Uuid, TopicEntry>,
    ids: HashMap<Arc<str>, Uuid>,
}

struct TopicEntry {
    name: Arc<str>,
    partitions: usize,
}

impl TopicNames {
    /// Counts one more partition of this topic.
    pub fn add(&mut self, name: &Arc<str>, id: Uuid) {
        let topic = self.topics.entry(id).or_insert_with(|| TopicEntry {
            name: name.clone(),
            partitions: 0,
        });
        topic.partitions += 1;
        self.ids.insert(name.clone(), id);
    }

    /// Counts one partition less of this topic. Returns whether it was the last one.
    pub fn remove(&mut self, id: Uuid) -> bool {
        let topic = self.topics.get_mut(&id).expect("its partition was added");
        topic.partitions -= 1;
        if topic.partitions > 0 {
            return false;
        }
        // Another topic may have the name by now.
        if self.ids.get(&topic.name) == Some(&id) {
            self.ids.remove(&topic.name);
        }
        self.topics.remove(&id);
        true
    }

    pub fn name_of(&self, id: Uuid) -> Option<&Arc<str>> {
        self.topics.get(&id).map(|topic| &topic.name)
    }

    pub fn id_of(&self, name: &str) -> Option<Uuid> {
        self.ids.get(name).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_belongs_to_the_newest_topic() {
        let [name, other] = ["t", "u"].map(Arc::from);
        let [former, newer] = [1, 2].map(|byte| Uuid([byte; 16]));
        let mut names = TopicNames::default();
        names.add(&name, former);
        names.add(&name, former);
        names.add(&other, Uuid([3; 16]));
        assert!(!names.remove(former));
        names.add(&name, newer);
        assert_eq!(names.name_of(former), Some(&name));
        assert!(names.remove(former));
        assert_eq!(names.name_of(former), None);
        assert_eq!(names.id_of("t"), Some(newer));
        assert!(names.remove(newer));
        assert_eq!(names.id_of("t"), None);
        assert!(names.id_of("u").is_some());
    }
}
