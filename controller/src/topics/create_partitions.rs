//! CreatePartitions: adds partitions to existing topics.

use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::topic_name::{
    CONSUMER_OFFSETS, REMOTE_LOG_METADATA, SHARE_GROUP_STATE, TRANSACTION_STATE,
};

use super::{
    CommitOrValidate, RECORDS_PER_REQUEST_MAX, active, duplicates, isr_of_assigned, new_partition,
    too_large, zk_assignment,
};
use crate::decision::{ApiError, MetadataRecordsAndResponse, RandomSource};
use crate::image::MetadataImage;
use crate::placement::place;
use crate::record::MetadataRecord;

/// The new partition count of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionIncrease {
    /// The name of the topic.
    pub name: String,
    /// The total number of partitions after the request.
    pub count: i32,
    /// The replicas of each new partition, if the client chose them.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

/// One result for each topic.
pub type CreatePartitionsResults = Vec<(String, Result<(), ApiError>)>;

/// Decides on all topics of a request. An `Err` is the error of the whole request.
pub fn grow(
    image: &MetadataImage,
    topics: &[PartitionIncrease],
    mode: CommitOrValidate,
    draw: &mut dyn RandomSource,
) -> Result<MetadataRecordsAndResponse<CreatePartitionsResults>, ApiError> {
    let twice = duplicates(topics.iter().map(|topic| &*topic.name));
    let mut results = CreatePartitionsResults::new();
    for name in &twice {
        let rejection = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
        results.push(((*name).into(), Err(rejection)));
    }
    let mut records = Vec::new();
    for topic in topics.iter().filter(|topic| !twice.contains(&*topic.name)) {
        let result = grow_one(image, topic, draw).map(|more| records.extend(more));
        if records.len() > RECORDS_PER_REQUEST_MAX {
            return Err(too_large());
        }
        results.push((topic.name.clone(), result));
    }
    Ok(MetadataRecordsAndResponse::in_mode(mode, records, results))
}

fn grow_one(
    image: &MetadataImage,
    increase: &PartitionIncrease,
    draw: &mut dyn RandomSource,
) -> Result<Vec<MetadataRecord>, ApiError> {
    check_not_hashed(image, &increase.name)?;
    if image.is_of_zookeeper() {
        return grow_with_zookeeper(image, increase);
    }
    let topic = image
        .topic(&increase.name)
        .ok_or(ApiError::silent(ErrorCode::UnknownTopicOrPartition))?;
    let present = topic.partitions.len();
    let additional = check_count(increase, present)?;
    if let Some(assignments) = &increase.assignments
        && assignments.len() != additional
    {
        let text = format!(
            "Attempted to add {additional} additional partition(s), but only {} \
             assignment(s) were specified.",
            assignments.len()
        );
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
    }
    if additional > RECORDS_PER_REQUEST_MAX {
        return Err(too_large());
    }
    let Some(first) = topic.partitions.values().next() else {
        let name = &topic.name;
        let text = format!("Invalid state: topic {name} appears to have no partitions.");
        return Err(ApiError::new(ErrorCode::UnknownServerError, text));
    };
    // During a reassignment, the list has both the former and the new replicas.
    let stays = |id: &&BrokerId| !first.removing.contains(id);
    let factor = first.replicas.iter().filter(stays).count();
    let placed = match &increase.assignments {
        Some(assignments) => assignments.clone(),
        None => place(image, additional as i32, factor as i16, draw)
            .map_err(|reason| ApiError::new(ErrorCode::InvalidReplicationFactor, reason))?,
    };
    let records = (present as i32..).zip(placed).map(|(index, replicas)| {
        let isr = match increase.assignments {
            Some(_) => isr_of_assigned(image, index, &replicas, Some(factor))?,
            None => active(image, &replicas),
        };
        Ok(new_partition(image, topic.id, index, &replicas, &isr))
    });
    records.collect()
}

/// Kafka allows it, and hides the state of most keys from its next start on.
fn check_not_hashed(image: &MetadataImage, name: &str) -> Result<(), ApiError> {
    let (keys, state) = match name {
        _ if image.topic(name).is_none() => return Ok(()),
        CONSUMER_OFFSETS => ("groups", "committed offsets"),
        REMOTE_LOG_METADATA => ("tiered partitions", "remote segments"),
        SHARE_GROUP_STATE => ("share groups", "acknowledgements"),
        TRANSACTION_STATE => ("transactional ids", "producer ids and open transactions"),
        _ => return Ok(()),
    };
    let text = format!(
        "Partitions cannot be added to the internal topic {name}: {keys} are mapped to its \
         partitions by their number, and would lose their {state}."
    );
    Err(ApiError::new(ErrorCode::InvalidTopicException, text))
}

fn grow_with_zookeeper(
    image: &MetadataImage,
    increase: &PartitionIncrease,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let Some(topic) = image.topic(&increase.name) else {
        let text = format!("The topic '{}' does not exist.", increase.name);
        return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, text));
    };
    let placed = zk_assignment::of_increase(image, topic, increase)?;
    let indexes = topic.partitions.len() as i32..;
    let records = indexes.zip(placed).map(|(index, replicas)| {
        new_partition(image, topic.id, index, &replicas, &active(image, &replicas))
    });
    Ok(records.collect())
}

/// The number of partitions to add.
fn check_count(increase: &PartitionIncrease, present: usize) -> Result<usize, ApiError> {
    let reject = |text: String| Err(ApiError::new(ErrorCode::InvalidPartitions, text));
    match usize::try_from(increase.count) {
        Ok(count) if count == present => {
            reject(format!("Topic already has {present} partition(s)."))
        }
        Ok(count) if count > present => Ok(count - present),
        _ => reject(format!(
            "The topic {} currently has {present} partition(s); {} would not be an increase.",
            increase.name, increase.count
        )),
    }
}
