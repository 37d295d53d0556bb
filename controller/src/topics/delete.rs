//! DeleteTopics, by name and by id.

use std::collections::{BTreeMap, BTreeSet};

use protocol::error::ErrorCode;
use protocol::ids::Uuid;

use crate::decision::{ApiError, MetadataRecordsAndResponse};
use crate::image::MetadataImage;
use crate::record::{MetadataRecord, RemoveTopicRecord};

/// A topic to delete. The id is zero in request versions without ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicToDelete {
    /// The name, if the topic is selected by name.
    pub name: Option<String>,
    /// The id, if the topic is selected by id.
    pub id: Uuid,
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDeletionResult {
    /// The name, if it is known.
    pub name: Option<String>,
    /// The id; zero if it is unknown.
    pub id: Uuid,
    /// The error, if the topic was not deleted.
    pub result: Result<(), ApiError>,
}

/// Decides on all topics of a request.
pub fn delete(
    image: &MetadataImage,
    topics: &[TopicToDelete],
) -> MetadataRecordsAndResponse<Vec<TopicDeletionResult>> {
    let mut requested = DeduplicatedTopicsToDelete::default();
    for topic in topics {
        requested.add(topic);
    }
    let mut outcome = requested.rejected;
    for name in &requested.names.twice {
        let rejection = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
        outcome.push(rejected(Some(name.clone()), Uuid::ZERO, rejection));
    }
    for id in &requested.ids.twice {
        let rejection = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic id.");
        outcome.push(rejected(None, *id, rejection));
    }
    let mut found: BTreeMap<Uuid, String> = BTreeMap::new();
    for id in requested.ids.once {
        match image.topic_by_id(id) {
            Some(topic) => {
                found.insert(id, topic.name.to_string());
            }
            None => {
                let rejection = ApiError::silent(ErrorCode::UnknownTopicId);
                outcome.push(rejected(None, id, rejection));
            }
        }
    }
    for name in requested.names.once {
        let Some(topic) = image.topic(&name) else {
            let rejection = ApiError::silent(ErrorCode::UnknownTopicOrPartition);
            outcome.push(rejected(Some(name), Uuid::ZERO, rejection));
            continue;
        };
        let is_second = requested.ids.twice.contains(&topic.id) || found.contains_key(&topic.id);
        if is_second {
            found.remove(&topic.id);
            requested.ids.twice.insert(topic.id);
            let text = "The provided topic name maps to an ID that was already supplied.";
            let rejection = ApiError::new(ErrorCode::InvalidRequest, text);
            outcome.push(rejected(Some(name), topic.id, rejection));
        } else {
            found.insert(topic.id, name);
        }
    }
    let mut records = Vec::new();
    for (id, name) in found {
        let record = RemoveTopicRecord { topic_id: id };
        records.push(MetadataRecord::RemoveTopic(record));
        outcome.push(TopicDeletionResult {
            name: Some(name),
            id,
            result: Ok(()),
        });
    }
    MetadataRecordsAndResponse { records, outcome }
}

/// The unique items of a request, and its duplicates.
#[derive(Default)]
struct UniqueAndDuplicates<T> {
    once: BTreeSet<T>,
    twice: BTreeSet<T>,
}

impl<T: Ord + Clone> UniqueAndDuplicates<T> {
    fn add(&mut self, item: T) {
        if self.twice.contains(&item) || !self.once.insert(item.clone()) {
            self.once.remove(&item);
            self.twice.insert(item);
        }
    }
}

#[derive(Default)]
struct DeduplicatedTopicsToDelete {
    names: UniqueAndDuplicates<String>,
    ids: UniqueAndDuplicates<Uuid>,
    rejected: Vec<TopicDeletionResult>,
}

impl DeduplicatedTopicsToDelete {
    fn add(&mut self, topic: &TopicToDelete) {
        let reject = |text: &str| ApiError::new(ErrorCode::InvalidRequest, text);
        match (&topic.name, topic.id.is_zero()) {
            (None, true) => {
                let rejection = reject("Neither topic name nor id were specified.");
                self.rejected.push(rejected(None, Uuid::ZERO, rejection));
            }
            (None, false) => self.ids.add(topic.id),
            (Some(name), true) => self.names.add(name.clone()),
            (Some(name), false) => {
                let rejection = reject("You may not specify both topic name and topic id.");
                self.rejected
                    .push(rejected(Some(name.clone()), topic.id, rejection));
            }
        }
    }
}

fn rejected(name: Option<String>, id: Uuid, rejection: ApiError) -> TopicDeletionResult {
    TopicDeletionResult {
        name,
        id,
        result: Err(rejection),
    }
}
