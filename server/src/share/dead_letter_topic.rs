//! Finds the partition that gets a share partition's dead letters (KIP-1191), and appends to it.
//!
//! The settings are those of the moment, so an operator can redirect or give up the copies that wait.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::peers::Peers;
use broker::shard::services::PerShardService;
use broker::shard::task_lock::TaskLock;
use broker::shard::{METADATA_SHARD, Shard};
use cluster::inter_broker::forwarding::auto_topic_creation::create_as_given;
use cluster::metadata::change::MetadataChangeShardRequest;
use controller::group_config::dead_letter_topic;
use controller::image::ConfigResourceType;
use controller::topics::CommitOrValidate;
use controller::topics::create::NewTopic;
use coordinator::share::dead_letter::Copies;
use logging::text::Quoted;
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex};
use protocol::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use protocol::topic_name;

use crate::coordination::append_to_leader::Append;
use crate::coordination::internal_topic::leader_of;

/// How long the replicas may take for a batch.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The groups that a shard has counts for. No more can have settings at one time.
const GROUPS_MAX: usize = 10_000;
/// The settings with which Kafka creates the topic.
const SETTINGS: [(&str, &str); 2] = [
    ("errors.deadletterqueue.group.enable", "true"),
    ("message.timestamp.type", "CreateTime"),
];

/// Why no copy was written.
pub(super) enum Failure {
    /// The settings or the topic do not allow it. As in Kafka, the records are archived without copies.
    Refused(String),
    /// It may succeed later, so the records wait.
    Delayed(String),
    /// The new topic or a download is on its way.
    Pending,
}

/// One group's copies from the partitions of a shard.
#[derive(Clone, Copy, Default)]
pub struct Counts {
    pub records: u64,
    pub requests: u64,
    pub failed_requests: u64,
}

/// What the share partitions of a shard have in common when they copy.
#[derive(Default)]
pub struct Writers {
    /// By the leader that is written to. So a shard has one batch in memory for each broker, and a broker that hangs
    /// delays only its own.
    locks: RefCell<HashMap<BrokerId, Rc<TaskLock>>>,
    counts: RefCell<HashMap<Arc<str>, Counts>>,
}

impl PerShardService for Writers {}

impl Writers {
    /// Returns the counts of the groups that have a dead-letter topic, and forgets the others.
    pub fn counts(shard: &Shard) -> Vec<(Arc<str>, Counts)> {
        let (mut all, image) = (shard.service::<Self>().counts.borrow_mut(), shard.image());
        all.retain(|group, _| {
            dead_letter_topic(&image.overrides(ConfigResourceType::Group, group)).is_some()
        });
        Vec::from_iter(all.iter().map(|(group, counts)| (group.clone(), *counts)))
    }

    pub(super) fn lock_for(&self, leader: BrokerId) -> Rc<TaskLock> {
        self.locks.borrow_mut().entry(leader).or_default().clone()
    }

    /// Counts a request with the records that it has written, which are none if it has failed.
    fn count(&self, group: &Arc<str>, records: usize) {
        let mut all = self.counts.borrow_mut();
        if all.len() < GROUPS_MAX || all.contains_key(group) {
            let counts = all.entry(group.clone()).or_default();
            counts.records += records as u64;
            counts.requests += 1;
            counts.failed_requests += u64::from(records == 0);
        }
    }
}

/// A partition of a dead-letter topic.
pub(super) struct Target {
    pub leader: BrokerId,
    pub batch_bytes_max: usize,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub wants_content: bool,
    group: Arc<str>,
    topic: String,
    key: TopicIdPartition,
}

impl Target {
    /// That for a group's records of partition `source`. A missing topic is created, if the broker may do that.
    pub async fn find(
        shard: &Rc<Shard>,
        group: &Arc<str>,
        source: PartitionIndex,
    ) -> Result<Target, Failure> {
        let (image, live) = (shard.image(), shard.live());
        let (own, config) = (
            image.overrides(ConfigResourceType::Group, group),
            &live.groups.share,
        );
        let unset =
            || Failure::Refused("errors.deadletterqueue.topic.name is no longer set".into());
        let name = dead_letter_topic(&own).ok_or_else(unset)?;
        let refuse = |reason: &str| Err(Failure::Refused(about(name, reason)));
        if name.starts_with("__") || topic_name::validate(name).is_err() {
            return refuse("the name is not allowed");
        }
        if !name.starts_with(&config.dead_letter_prefix) {
            return refuse("the name does not begin with errors.deadletterqueue.topic.name.prefix");
        }
        let Some(topic) = image.topic(name) else {
            if !config.creates_dead_letter_topics {
                return refuse(
                    "it does not exist, and errors.deadletterqueue.auto.create.topics.enable is false",
                );
            }
            return Err(create(shard, name)
                .await
                .map_or(Failure::Pending, |reason| {
                    Failure::Delayed(about(
                        name,
                        &format!("it cannot be created: {}", Quoted(&reason)),
                    ))
                }));
        };
        let settings = shard.node.topic_settings(&image, name);
        if !settings.takes_dead_letters {
            return refuse("it lacks errors.deadletterqueue.group.enable=true");
        }
        let partition = PartitionIndex(source.0 % topic.partitions.len().max(1) as i32);
        let leader = leader_of(shard, name, partition).map_err(|_| {
            shard.service::<Writers>().count(group, 0);
            Failure::Delayed(about(name, &format!("partition {partition} has no leader")))
        })?;
        let wants_content = own.get("errors.deadletterqueue.copy.record.enable");
        Ok(Target {
            leader,
            batch_bytes_max: settings
                .log
                .batch_bytes_max
                .min(settings.log.segment_bytes_max) as usize,
            wants_content: wants_content.is_some_and(|it| it.trim().eq_ignore_ascii_case("true")),
            group: group.clone(),
            topic: name.to_owned(),
            key: TopicIdPartition::new(topic.id, partition),
        })
    }

    /// Returns when all in-sync replicas have the copies. After [`Failure::Delayed`] the topic may have them or not.
    pub async fn append(&self, shard: &Rc<Shard>, copies: Copies) -> Result<(), Failure> {
        let append = Append {
            leader: self.leader,
            topic: &self.topic,
            key: self.key,
            batch: copies.batch.into(),
            deadline: ring::timer::now() + TIMEOUT,
        };
        let reason = |what: &str| about(&self.topic, &format!("broker {} {what}", self.leader));
        let result = match append.send(shard, Peers::Common).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => {
                let failure = if is_final(error) {
                    Failure::Refused
                } else {
                    Failure::Delayed
                };
                Err(failure(reason(&format!("returns {}", error.name()))))
            }
            Err(error) => Err(Failure::Delayed(reason(&format!(
                "does not respond: {error}"
            )))),
        };
        let written = if result.is_ok() { copies.records } else { 0 };
        shard.service::<Writers>().count(&self.group, written);
        result
    }
}

/// Whether the same batch would be refused again. A compacted topic, for example, refuses copies without a key.
fn is_final(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::TopicAuthorizationFailed
            | ErrorCode::MessageTooLarge
            | ErrorCode::RecordListTooLarge
            | ErrorCode::InvalidRecord
            | ErrorCode::InvalidTimestamp
    )
}

/// Asks for the topic with the controller's default partitions and replicas. Returns the reason if that has failed.
async fn create(shard: &Rc<Shard>, name: &str) -> Option<String> {
    if let Some(status) = shard.node.kraft_control() {
        let configs = SETTINGS.map(|(name, value)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
        });
        let topic = CreatableTopic {
            name: name.to_owned().into(),
            num_partitions: -1,
            replication_factor: -1,
            configs: configs.into(),
            ..CreatableTopic::default()
        };
        let mut failures = create_as_given(shard, status, vec![topic], None).await;
        return failures.pop().map(|(_, reason)| reason);
    }
    let mut topic = NewTopic::with_defaults(name);
    topic.configs = Vec::from_iter(SETTINGS.map(|(name, value)| (name.into(), Some(value.into()))));
    let change =
        MetadataChangeShardRequest::new_topics(&shard.node, vec![topic], CommitOrValidate::Commit);
    let error = match shard.send_request(METADATA_SHARD, change).await {
        Ok(mut results) => results.pop()?.1.err()?,
        Err(error) => error,
    };
    // Another share partition may have been faster.
    (error.code != ErrorCode::TopicAlreadyExists)
        .then(|| error.message.unwrap_or_else(|| error.code.message().into()))
}

fn about(topic: &str, reason: &str) -> String {
    format!("topic {}: {reason}", Quoted(topic))
}
