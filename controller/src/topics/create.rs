//! CreateTopics: validates new topics and places their replicas.

use std::collections::{BTreeMap, BTreeSet};

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, Uuid};

use super::{
    ExecutionMode, RECORDS_PER_REQUEST_MAX, active, all_fenced, check_assignment, new_partition,
    too_large, zk_assignment,
};
use crate::config_source::{BrokerConfigSources, ConfigEntry};
use crate::decision::{ApiError, MetadataDecision, RandomSource, draw_uuid};
use crate::image::{ConfigOverrides, ConfigResourceType, MetadataImage};
use crate::placement::place;
use crate::record::{ConfigRecord, MetadataRecord, TopicRecord};
use crate::{topic_config, topic_name};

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
    /// The overrides.
    pub configs: Vec<(String, Option<String>)>,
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

/// One result for each topic, in the order of the request; duplicate names follow once each.
pub type CreateTopicsResults = Vec<(String, Result<CreatedTopic, ApiError>)>;

/// Decides on all topics of a request. An `Err` is the error of the whole request.
pub fn create(
    image: &MetadataImage,
    defaults: &NewTopicDefaults<'_>,
    topics: &[NewTopic],
    mode: ExecutionMode,
    draw: &mut dyn RandomSource,
) -> Result<MetadataDecision<CreateTopicsResults>, ApiError> {
    check_total(defaults, topics)?;
    let (mut seen, mut twice) = (BTreeSet::new(), BTreeSet::new());
    for topic in topics {
        if !seen.insert(&*topic.name) {
            twice.insert(&*topic.name);
        }
    }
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
    if mode == ExecutionMode::ValidateOnly {
        records.clear();
    }
    Ok(MetadataDecision {
        records,
        outcome: results,
    })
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
        true => Err(ApiError::new(
            ErrorCode::PolicyViolation,
            "Excessively large number of partitions per request.",
        )),
    }
}

fn create_one(
    image: &MetadataImage,
    defaults: &NewTopicDefaults<'_>,
    topic: &NewTopic,
    draw: &mut dyn RandomSource,
) -> Result<(CreatedTopic, Vec<MetadataRecord>), ApiError> {
    check_name(image, &topic.name)?;
    let overrides = check_configs(defaults, &topic.configs)?;
    let partitions = if image.is_of_zookeeper() {
        let placed = zk_assignment::of_new_topic(image, defaults, topic, draw)?;
        let with_isr = |replicas: &Vec<_>| (replicas.clone(), active(image, replicas));
        placed.iter().map(with_isr).collect()
    } else if topic.assignments.is_empty() {
        place_partitions(image, defaults, topic, draw)?
    } else {
        assigned_partitions(image, topic)?
    };
    let id = draw_uuid(draw);
    let mut records = vec![MetadataRecord::Topic(TopicRecord {
        name: topic.name.clone().into(),
        topic_id: id,
    })];
    // Kafka writes overrides between the topic and its partitions.
    for (name, value) in &overrides {
        records.push(MetadataRecord::Config(ConfigRecord {
            resource_type: ConfigResourceType::Topic as i8,
            resource_name: topic.name.clone().into(),
            name: name.clone().into(),
            value: Some(value.clone().into()),
        }));
    }
    for (index, (replicas, isr)) in (0..).zip(&partitions) {
        records.push(new_partition(image, id, index, replicas, isr));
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
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            format!("Creation of internal topic {name} is prohibited."),
        ));
    }
    if image.topic(name).is_some() {
        let text = format!("Topic '{name}' already exists.");
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, text));
    }
    topic_name::validate(name)
        .map_err(|text| ApiError::new(ErrorCode::InvalidTopicException, text))?;
    match image.colliding_topic(name) {
        Some(other) => {
            let text = format!("Topic '{name}' collides with existing topic: {other}");
            Err(ApiError::new(ErrorCode::InvalidTopicException, text))
        }
        None => Ok(()),
    }
}

fn check_configs(
    defaults: &NewTopicDefaults<'_>,
    configs: &[(String, Option<String>)],
) -> Result<ConfigOverrides, ApiError> {
    let mut overrides = BTreeMap::new();
    let mut nulls = Vec::new();
    for (name, value) in configs {
        match value {
            Some(value) => {
                overrides.insert(name.clone(), value.clone());
            }
            None => nulls.push(&**name),
        }
    }
    if !nulls.is_empty() {
        let text = format!(
            "Null value not supported for topic configs: {}",
            nulls.join(",")
        );
        return Err(ApiError::new(ErrorCode::InvalidConfig, text));
    }
    let none = ConfigOverrides::new();
    topic_config::validate(&overrides, |row| {
        defaults.sources.effective_value(row, &none)
    })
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
    let or_default =
        |requested: i32, default: i32| if requested == -1 { default } else { requested };
    let partitions = or_default(topic.partitions, defaults.partitions);
    let factor = match topic.replication_factor {
        -1 => defaults.replication_factor,
        requested => requested,
    };
    let placed = place(image, partitions, factor, draw).map_err(|reason| {
        ApiError::new(
            ErrorCode::InvalidReplicationFactor,
            format!("Unable to replicate the partition {factor} time(s): {reason}"),
        )
    })?;
    let with_isr = placed.into_iter().map(|replicas| {
        let isr = active(image, &replicas);
        if isr.is_empty() {
            Err(all_fenced(factor))
        } else {
            Ok((replicas, isr))
        }
    });
    with_isr.collect()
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
        check_assignment(image, replicas, factor)?;
        factor = Some(replicas.len());
        let isr = active(image, replicas);
        if isr.is_empty() {
            return Err(reject(format!(
                "All brokers specified in the manual partition assignment for partition {index} \
                 are fenced or in controlled shutdown."
            )));
        }
        by_index.insert(*index, (replicas.clone(), isr));
    }
    if (0..)
        .zip(by_index.keys())
        .any(|(expected, index)| expected != *index)
    {
        return Err(reject(
            "partitions should be a consecutive 0-based integer sequence".into(),
        ));
    }
    Ok(by_index.into_values().collect())
}
