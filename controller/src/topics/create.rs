//! CreateTopics: validates new topics and places their replicas.

use std::collections::BTreeMap;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, Uuid};
use protocol::topic_name;

use super::restore::Restore;
use super::{
    CommitOrValidate, RECORDS_PER_REQUEST_MAX, active, duplicates, isr_of_assigned, new_partition,
    too_large, zk_assignment,
};
use crate::config_source::{BrokerConfigSources, ConfigEntry};
use crate::decision::{ApiError, MetadataRecordsAndResponse, RandomSource, draw_uuid};
use crate::elr;
use crate::image::{ConfigOverrides, ConfigResourceType, MetadataImage};
use crate::placement::place;
use crate::record::{MetadataRecord, config_record, topic_record};
use crate::topic_config;

/// A topic to create. The partition count and replication factor are -1 for the broker's default,
/// and with `assignments`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// The name of the topic.
    pub name: String,
    /// The number of partitions.
    pub partitions: i32,
    /// The number of replicas of each partition.
    pub replication_factor: i16,
    /// The index of each partition with its replicas, if the client chose them.
    pub assignments: Vec<(i32, Vec<BrokerId>)>,
    /// The topic's own settings as key and value, which override the broker's defaults.
    pub configs: Vec<(String, Option<String>)>,
    /// `Some` if the topic continues one whose records are in the bucket.
    pub restore: Option<Restore>,
}

impl NewTopic {
    /// A topic with the broker's defaults, as it is created automatically.
    pub fn with_defaults(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            partitions: -1,
            replication_factor: -1,
            assignments: Vec::new(),
            configs: Vec::new(),
            restore: None,
        }
    }
}

/// What the CreateTopics response reports about a created topic.
#[derive(Clone, Debug, PartialEq)]
pub struct CreatedTopic {
    /// The id of the topic.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
    /// The number of replicas of each partition.
    pub replication_factor: i16,
    /// All topic keys with their effective values, sorted by name.
    pub configs: Vec<ConfigEntry>,
}

/// The broker's defaults for new topics.
pub struct NewTopicDefaults<'a> {
    /// `num.partitions`.
    pub partitions: i32,
    /// `default.replication.factor`.
    pub replication_factor: i16,
    /// The configuration of the broker.
    pub sources: BrokerConfigSources<'a>,
}

impl NewTopicDefaults<'_> {
    /// The partition count and replication factor of a topic, with the defaults for -1.
    pub(super) fn counts_of(&self, topic: &NewTopic) -> (i32, i16) {
        let partitions = Some(topic.partitions).filter(|count| *count != -1);
        let factor = Some(topic.replication_factor).filter(|factor| *factor != -1);
        let factor = factor.unwrap_or(self.replication_factor);
        (partitions.unwrap_or(self.partitions), factor)
    }
}

/// One result for each topic, in the order of the request; duplicate names follow once each.
pub type CreateTopicsResults = Vec<(String, Result<CreatedTopic, ApiError>)>;

/// Decides on all topics of a request. An `Err` is the error of the whole request.
pub fn create(
    image: &MetadataImage,
    defaults: &NewTopicDefaults<'_>,
    topics: &[NewTopic],
    mode: CommitOrValidate,
    draw: &mut dyn RandomSource,
) -> Result<MetadataRecordsAndResponse<CreateTopicsResults>, ApiError> {
    check_total(defaults, topics)?;
    // Each is checked against the image alone.
    if topics.iter().filter(|it| it.restore.is_some()).count() > 1 {
        let text = "A request can restore only one topic.";
        return Err(ApiError::new(ErrorCode::InvalidRequest, text));
    }
    let twice = duplicates(topics.iter().map(|topic| &*topic.name));
    let mut records = Vec::new();
    let mut results = CreateTopicsResults::new();
    for topic in topics.iter().filter(|topic| !twice.contains(&*topic.name)) {
        let result = create_one(image, defaults, topic, draw).map(|(created, more)| {
            records.extend(more);
            created
        });
        if records.len() > RECORDS_PER_REQUEST_MAX {
            return Err(too_large());
        }
        results.push((topic.name.clone(), result));
    }
    for name in twice {
        let rejection = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
        results.push((name.into(), Err(rejection)));
    }
    Ok(MetadataRecordsAndResponse::in_mode(mode, records, results))
}

/// Checked before anything is allocated for the partitions.
fn check_total(defaults: &NewTopicDefaults<'_>, topics: &[NewTopic]) -> Result<(), ApiError> {
    let partitions = topics.iter().map(|topic| match topic.partitions {
        _ if !topic.assignments.is_empty() => topic.assignments.len(),
        -1 => usize::try_from(defaults.partitions).unwrap_or(0),
        requested => usize::try_from(requested).unwrap_or(0),
    });
    match partitions.fold(0, usize::saturating_add) > RECORDS_PER_REQUEST_MAX {
        false => Ok(()),
        true => Err(too_many_partitions()),
    }
}

/// The error of a request for more partitions than one batch of records can create.
pub fn too_many_partitions() -> ApiError {
    let text = "Excessively large number of partitions per request.";
    ApiError::new(ErrorCode::PolicyViolation, text)
}

fn create_one(
    image: &MetadataImage,
    defaults: &NewTopicDefaults<'_>,
    topic: &NewTopic,
    draw: &mut dyn RandomSource,
) -> Result<(CreatedTopic, Vec<MetadataRecord>), ApiError> {
    check_name(image, &topic.name)?;
    let overrides = check_configs(defaults, &topic.configs)?;
    crate::tiered::check_new(image, &defaults.sources, &overrides)?;
    let partitions = if image.is_of_zookeeper() {
        let placed = zk_assignment::of_new_topic(image, defaults, topic, draw)?;
        let with_isr = |replicas: &Vec<_>| (replicas.clone(), active(image, replicas));
        placed.iter().map(with_isr).collect()
    } else if topic.assignments.is_empty() {
        place_partitions(image, defaults, topic, draw)?
    } else {
        assigned_partitions(image, topic)?
    };
    let restore = topic.restore.as_ref();
    let id = restore.map_or_else(|| draw_uuid(draw), |it| it.id);
    let mut records = vec![topic_record(&topic.name, id)];
    // Kafka writes overrides between the topic and its partitions.
    for (name, value) in &overrides {
        let resource = (ConfigResourceType::Topic, &*topic.name);
        records.push(config_record(resource, name, Some(value)));
    }
    if image.has_elr() && overrides.contains_key(elr::MIN_INSYNC_REPLICAS) {
        records.push(elr::clear_record(&topic.name));
    }
    for (index, (replicas, isr)) in (0..).zip(&partitions) {
        records.push(new_partition(image, id, index, replicas, isr));
    }
    if let Some(restore) = restore {
        restore.check(image, &topic.name, &overrides, partitions.len())?;
        restore.amend(image, &mut records)?;
    }
    let created = CreatedTopic {
        id,
        partitions: partitions.len() as i32,
        replication_factor: partitions[0].0.len() as i16,
        configs: defaults.sources.created_topic(&overrides),
    };
    Ok((created, records))
}

fn check_name(image: &MetadataImage, name: &str) -> Result<(), ApiError> {
    if name == topic_name::CLUSTER_METADATA {
        let text = format!("Creation of internal topic {name} is prohibited.");
        return Err(ApiError::new(ErrorCode::InvalidRequest, text));
    }
    if image.topic(name).is_some() {
        let text = format!("Topic '{name}' already exists.");
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, text));
    }
    topic_name::validate(name)
        .map_err(|text| ApiError::new(ErrorCode::InvalidTopicException, text))?;
    if let Some(other) = image.colliding_topic(name) {
        let text = format!("Topic '{name}' collides with existing topic: {other}");
        return Err(ApiError::new(ErrorCode::InvalidTopicException, text));
    }
    Ok(())
}

fn check_configs(
    defaults: &NewTopicDefaults<'_>,
    configs: &[(String, Option<String>)],
) -> Result<ConfigOverrides, ApiError> {
    let mut overrides = BTreeMap::new();
    let mut nulls = Vec::new();
    for (name, value) in configs {
        match value {
            Some(value) => drop(overrides.insert(name.clone(), value.clone())),
            None => nulls.push(&**name),
        }
    }
    if !nulls.is_empty() {
        let nulls = nulls.join(",");
        let text = format!("Null value not supported for topic configs: {nulls}");
        return Err(ApiError::new(ErrorCode::InvalidConfig, text));
    }
    let none = ConfigOverrides::new();
    let configured = |row: &_| defaults.sources.effective_value(row, &none);
    topic_config::validate(&overrides, configured)
        .map_err(|invalid| ApiError::new(ErrorCode::InvalidConfig, invalid.message))?;
    Ok(overrides)
}

type PlacedPartitions = Vec<(Vec<BrokerId>, Vec<BrokerId>)>;

fn place_partitions(
    image: &MetadataImage,
    defaults: &NewTopicDefaults<'_>,
    topic: &NewTopic,
    draw: &mut dyn RandomSource,
) -> Result<PlacedPartitions, ApiError> {
    if topic.replication_factor < -1 || topic.replication_factor == 0 {
        return Err(ApiError::new(
            ErrorCode::InvalidReplicationFactor,
            "Replication factor must be larger than 0, or -1 to use the default value.",
        ));
    }
    if topic.partitions < -1 || topic.partitions == 0 {
        return Err(ApiError::new(
            ErrorCode::InvalidPartitions,
            "Number of partitions was set to an invalid non-positive value.",
        ));
    }
    let (partitions, factor) = defaults.counts_of(topic);
    let placed = place(image, partitions, factor, draw).map_err(|reason| {
        let text = format!("Unable to replicate the partition {factor} time(s): {reason}");
        ApiError::new(ErrorCode::InvalidReplicationFactor, text)
    })?;
    let with_isr = |replicas: &Vec<_>| (replicas.clone(), active(image, replicas));
    Ok(placed.iter().map(with_isr).collect())
}

fn assigned_partitions(
    image: &MetadataImage,
    topic: &NewTopic,
) -> Result<PlacedPartitions, ApiError> {
    if topic.replication_factor != -1 {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "A manual partition assignment was specified, but replication factor was not set to -1.",
        ));
    }
    if topic.partitions != -1 {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "A manual partition assignment was specified, but numPartitions was not set to -1.",
        ));
    }
    let reject = |text: String| ApiError::new(ErrorCode::InvalidReplicaAssignment, text);
    let mut by_index = BTreeMap::new();
    let mut factor = None;
    for (index, replicas) in &topic.assignments {
        if by_index.contains_key(index) {
            return Err(reject(format!(
                "Found multiple manual partition assignments for partition {index}"
            )));
        }
        let isr = isr_of_assigned(image, *index, replicas, factor)?;
        factor = Some(replicas.len());
        by_index.insert(*index, (replicas.clone(), isr));
    }
    if !by_index.keys().copied().eq(0..by_index.len() as i32) {
        let text = "partitions should be a consecutive 0-based integer sequence";
        return Err(reject(text.into()));
    }
    Ok(by_index.into_values().collect())
}
