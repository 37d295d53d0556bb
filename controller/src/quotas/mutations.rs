//! Applies `controller_mutation_rate` to a decision about topics (KIP-599). Each partition that is created,
//! added or deleted is one mutation. Topics that are rejected or only validated cost nothing.

use std::collections::BTreeSet;

use protocol::error::ErrorCode;

use crate::decision::{ApiError, MetadataRecordsAndResponse};
use crate::image::MetadataImage;
use crate::record::MetadataRecord;
use crate::topics::delete::TopicDeletionResult;

/// The result of a decision for one topic.
pub trait ThrottleableTopicAdminResult {
    /// The topic's name, if it is known.
    fn topic(&self) -> Option<&str>;

    /// Replaces the result with an error.
    fn reject(&mut self, error: ApiError);
}

impl<T> ThrottleableTopicAdminResult for (String, Result<T, ApiError>) {
    fn topic(&self) -> Option<&str> {
        Some(&self.0)
    }

    fn reject(&mut self, error: ApiError) {
        self.1 = Err(error);
    }
}

impl ThrottleableTopicAdminResult for TopicDeletionResult {
    fn topic(&self) -> Option<&str> {
        self.name.as_deref()
    }

    fn reject(&mut self, error: ApiError) {
        self.result = Err(error);
    }
}

/// The consecutive records of one topic.
struct TopicPartitionMutationCount {
    name: String,
    first_record: usize,
    partitions: usize,
}

/// Calls `admit` with the number of mutations of each topic that a decision on `image` changes. The first topic
/// that it refuses and all later ones get THROTTLING_QUOTA_EXCEEDED, and their records are removed.
pub fn limit<R: ThrottleableTopicAdminResult>(
    image: &MetadataImage,
    decision: &mut MetadataRecordsAndResponse<Vec<R>>,
    mut admit: impl FnMut(usize) -> bool,
) {
    let topics = by_topic(image, &decision.records);
    let Some(first) = topics.iter().position(|topic| !admit(topic.partitions)) else {
        return;
    };
    decision.records.truncate(topics[first].first_record);
    let refused: BTreeSet<&str> = topics[first..].iter().map(|it| &*it.name).collect();
    for result in &mut decision.outcome {
        if result.topic().is_some_and(|name| refused.contains(name)) {
            let text = "The throttling quota has been exceeded.";
            result.reject(ApiError::new(ErrorCode::ThrottlingQuotaExceeded, text));
        }
    }
}

fn by_topic(image: &MetadataImage, records: &[MetadataRecord]) -> Vec<TopicPartitionMutationCount> {
    let mut topics: Vec<TopicPartitionMutationCount> = Vec::new();
    let mut current = None;
    for (first_record, record) in records.iter().enumerate() {
        let (id, new_name, partitions) = match record {
            MetadataRecord::Topic(new) => (new.topic_id, Some(&*new.name), 0),
            MetadataRecord::Partition(new) => (new.topic_id, None, 1),
            MetadataRecord::RemoveTopic(removed) => {
                let topic = image.topic_by_id(removed.topic_id);
                let partitions = topic.map_or(0, |topic| topic.partitions.len());
                (removed.topic_id, None, partitions)
            }
            // The settings of a new topic follow its record.
            _ => continue,
        };
        match topics.last_mut() {
            Some(topic) if current == Some(id) => topic.partitions += partitions,
            _ => {
                let name = new_name.or_else(|| Some(&*image.topic_by_id(id)?.name));
                topics.push(TopicPartitionMutationCount {
                    name: name.unwrap_or_default().to_owned(),
                    first_record,
                    partitions,
                });
                current = Some(id);
            }
        }
    }
    topics
}

#[cfg(test)]
mod tests {
    use protocol::ids::Uuid;

    use super::*;
    use crate::testing::{apply, counted, image_with, topic, with_defaults};
    use crate::topics::CommitOrValidate::Commit;
    use crate::topics::create::{CreateTopicsResults, NewTopic, create};
    use crate::topics::create_partitions::{PartitionIncrease, grow};
    use crate::topics::delete::{TopicToDelete, delete};

    const THROTTLED: Option<ErrorCode> = Some(ErrorCode::ThrottlingQuotaExceeded);

    fn creation(image: &MetadataImage) -> MetadataRecordsAndResponse<CreateTopicsResults> {
        let configured = |name, partitions| NewTopic {
            configs: vec![("retention.ms".to_owned(), Some("7".to_owned()))],
            ..topic(name, partitions, 1)
        };
        let topics = [("a", 3), ("not valid", 9), ("b", 4), ("c", 5)];
        let topics = topics.map(|(name, partitions)| configured(name, partitions));
        with_defaults(|defaults| create(image, defaults, &topics, Commit, &mut counted())).unwrap()
    }

    /// Admits `count` topics, and applies the decision. Returns the mutations that were offered.
    fn admit<R: ThrottleableTopicAdminResult>(
        image: &mut MetadataImage,
        decision: &mut MetadataRecordsAndResponse<Vec<R>>,
        count: usize,
    ) -> Vec<usize> {
        let mut offered = Vec::new();
        limit(image, decision, |mutations| {
            offered.push(mutations);
            offered.len() <= count
        });
        apply(image, &decision.records);
        offered
    }

    fn errors<T>(results: &[(String, Result<T, ApiError>)]) -> Vec<Option<ErrorCode>> {
        let errors = results.iter().map(|(_, result)| result.as_ref().err());
        errors.map(|error| error.map(|it| it.code)).collect()
    }

    fn partitions(image: &MetadataImage) -> [usize; 3] {
        ["a", "b", "c"].map(|name| image.topic(name).map_or(0, |it| it.partitions.len()))
    }

    #[test]
    fn topics_after_the_quota_is_used_are_not_created() {
        let mut image = image_with(1);
        let mut decision = creation(&image);
        assert_eq!(admit(&mut image, &mut decision, 1), [3, 4]);
        let invalid = Some(ErrorCode::InvalidTopicException);
        assert_eq!(
            errors(&decision.outcome),
            [None, invalid, THROTTLED, THROTTLED]
        );
        assert_eq!(partitions(&image), [3, 0, 0]);
        assert!(!image.topic_overrides("a").is_empty() && image.topic_overrides("b").is_empty());
    }

    #[test]
    fn added_and_deleted_partitions_are_mutations() {
        let mut image = image_with(1);
        let mut decision = creation(&image);
        assert_eq!(admit(&mut image, &mut decision, 3), [3, 4, 5]);
        let increases = ["a", "b", "c"].map(|name| PartitionIncrease {
            name: name.to_owned(),
            count: 10,
            assignments: None,
        });
        let mut decision = grow(&image, &increases, Commit, &mut counted()).unwrap();
        assert_eq!(admit(&mut image, &mut decision, 2), [7, 6, 5]);
        assert_eq!(errors(&decision.outcome), [None, None, THROTTLED]);
        assert_eq!(partitions(&image), [10, 10, 5]);
        let deletions = ["a", "b"].map(|name| TopicToDelete {
            name: Some(name.to_owned()),
            id: Uuid::ZERO,
        });
        let mut decision = delete(&image, &deletions);
        assert_eq!(admit(&mut image, &mut decision, 1), [10, 10]);
        for TopicDeletionResult { name, result, .. } in decision.outcome {
            let exists = image.topic(&name.unwrap()).is_some();
            assert_eq!(result.err().map(|it| it.code), THROTTLED.filter(|_| exists));
        }
        assert_eq!(partitions(&image).iter().sum::<usize>(), 15);
    }
}
