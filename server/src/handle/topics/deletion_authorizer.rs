//! Decides which topics of a DeleteTopics request the client may delete, and the errors of the others.
//!
//! Kafka's two modes differ. With KRaft, Delete on the cluster covers all topics, and a deletion by name
//! needs Describe too. With ZooKeeper, a deletion by id needs it.

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::shard::Shard;
use controller::topics::delete::{TopicDeletionResult, TopicToDelete};
use controller::{ApiError, MetadataImage};
use protocol::error::ErrorCode;

const DENIED: ErrorCode = ErrorCode::TopicAuthorizationFailed;

/// The rights of one request.
pub struct DeleteTopicsAuthorizer(RequestAuthorizer);

/// The error for a topic, and its name if the client may describe it.
type DeletionRejection = (ErrorCode, Option<String>);

impl DeleteTopicsAuthorizer {
    pub fn new(shard: &Shard, authorizer: RequestAuthorizer) -> DeleteTopicsAuthorizer {
        DeleteTopicsAuthorizer(match shard.node.metadata_mode.has_old_admin_rules() {
            true => authorizer,
            false => authorizer.unless_cluster_allows(AclOperation::Delete),
        })
    }

    /// Returns the topics that the controller decides on, and the results of the others.
    pub fn split(
        &self,
        shard: &Shard,
        mut topics: Vec<TopicToDelete>,
    ) -> (Vec<TopicToDelete>, Vec<TopicDeletionResult>) {
        let mut rejected = Vec::new();
        if self.0.is_enabled() {
            let image = shard.image();
            topics.retain(|topic| {
                let rejection = match &topic.name {
                    Some(name) => self.check_name(shard, &image, name).err(),
                    None if topic.id.is_zero() => None,
                    None => self.check_id(shard, &image, topic).err(),
                };
                let is_allowed = rejection.is_none();
                rejected.extend(rejection.map(|(error, name)| TopicDeletionResult {
                    name,
                    id: topic.id,
                    result: Err(ApiError::silent(error)),
                }));
                is_allowed
            });
        }
        (topics, rejected)
    }

    fn check_name(
        &self,
        shard: &Shard,
        image: &MetadataImage,
        name: &str,
    ) -> Result<(), DeletionRejection> {
        let error = match (
            self.rights_on(name),
            shard.node.metadata_mode.has_old_admin_rules(),
        ) {
            ((true, true), _) | ((_, true), true) => return Ok(()),
            ((true, false), false) if image.topic(name).is_none() => {
                ErrorCode::UnknownTopicOrPartition
            }
            _ => DENIED,
        };
        Err((error, Some(name.to_owned())))
    }

    /// An id that is unknown here is rejected: the controller may have it, and would delete unchecked.
    fn check_id(
        &self,
        shard: &Shard,
        image: &MetadataImage,
        topic: &TopicToDelete,
    ) -> Result<(), DeletionRejection> {
        let Some(known) = image.topic_by_id(topic.id) else {
            return Err(match shard.node.is_controller() {
                true => (ErrorCode::UnknownTopicId, None),
                false => (ErrorCode::NotController, None),
            });
        };
        match (
            self.rights_on(&known.name),
            shard.node.metadata_mode.has_old_admin_rules(),
        ) {
            ((true, true), _) | ((_, true), false) => Ok(()),
            ((true, false), _) => Err((DENIED, Some(known.name.to_string()))),
            ((false, _), _) => Err((DENIED, None)),
        }
    }

    /// Whether the client may describe the topic, and whether it may delete it.
    fn rights_on(&self, name: &str) -> (bool, bool) {
        let allows = |operation| self.0.allows(operation, AclResource::Topic(name));
        (allows(AclOperation::Describe), allows(AclOperation::Delete))
    }
}
