//! Decisions about topics: create, delete, add partitions. Each returns the records to commit and
//! one result for each item of the request.

pub mod create;
pub mod create_partitions;
pub mod delete;
pub mod internal;
pub mod restore;
#[cfg(test)]
mod tests;
mod zk_assignment;

use std::collections::BTreeSet;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, Uuid};

use crate::cordons::check_not_cordoned;
use crate::decision::{ApiError, MetadataRecordsAndResponse};
use crate::image::MetadataImage;
use crate::partition_change::TargetReplicasLeaderAndIsr;
use crate::partition_invariants::assert_valid;
use crate::record::{MetadataRecord, PartitionRecord, raw_ids};

/// The maximum number of records of a request; larger requests are rejected.
pub const RECORDS_PER_REQUEST_MAX: usize = 10_000;

/// Whether a request is executed or only validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitOrValidate {
    /// Execute the request.
    Commit,
    /// Only return the result that the request would have.
    ValidateOnly,
}

/// The record of a new partition.
fn new_partition(
    image: &MetadataImage,
    topic: Uuid,
    index: i32,
    replicas: &[BrokerId],
    isr: &[BrokerId],
) -> MetadataRecord {
    let leader = isr.first().copied();
    // With ZooKeeper, a topic may be assigned to brokers that are all down.
    if !image.is_of_zookeeper() {
        let isr = isr.to_vec();
        let state = TargetReplicasLeaderAndIsr {
            isr,
            leader,
            ..Default::default()
        };
        assert_valid(None, &state, replicas);
    }
    let directory = |id: &BrokerId| image.default_directory(*id);
    MetadataRecord::Partition(PartitionRecord {
        partition_id: index,
        topic_id: topic,
        replicas: raw_ids(replicas),
        isr: raw_ids(isr),
        leader: leader.map_or(-1, |id| id.0),
        leader_epoch: 0,
        partition_epoch: 0,
        directories: replicas.iter().map(directory).collect(),
        ..PartitionRecord::default()
    })
}

/// The replicas that are in sync from the start: those on active brokers.
fn active(image: &MetadataImage, replicas: &[BrokerId]) -> Vec<BrokerId> {
    let is_active = |id: &&BrokerId| image.is_active(**id);
    replicas.iter().filter(is_active).copied().collect()
}

/// Validates the replicas that a client chose.
pub(crate) fn check_assignment(
    image: &MetadataImage,
    replicas: &[BrokerId],
    replication_factor: Option<usize>,
) -> Result<(), ApiError> {
    let reject = |text: String| {
        let text = format!("The manual partition assignment includes {text}");
        Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text))
    };
    if replicas.is_empty() {
        return reject("an empty replica list.".into());
    }
    let mut sorted = replicas.to_vec();
    sorted.sort_unstable();
    for (at, id) in sorted.iter().enumerate() {
        if image.broker(*id).is_none() {
            return reject(format!("broker {id}, but no such broker is registered."));
        }
        if at > 0 && sorted[at - 1] == *id {
            return reject(format!("the broker {id} more than once."));
        }
    }
    match replication_factor {
        Some(expected) if expected != replicas.len() => reject(format!(
            "a partition with {} replica(s), but this is not consistent with previous \
             partitions, which have {expected} replica(s).",
            replicas.len()
        )),
        _ => Ok(()),
    }
}

/// Validates the replicas that a client chose for a new partition, and returns its ISR.
fn isr_of_assigned(
    image: &MetadataImage,
    index: i32,
    replicas: &[BrokerId],
    replication_factor: Option<usize>,
) -> Result<Vec<BrokerId>, ApiError> {
    check_assignment(image, replicas, replication_factor)?;
    check_not_cordoned(image, replicas)?;
    let isr = active(image, replicas);
    if isr.is_empty() {
        let text = format!(
            "All brokers specified in the manual partition assignment for partition {index} \
             are fenced or in controlled shutdown."
        );
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
    }
    Ok(isr)
}

/// The items that occur more than once.
fn duplicates<T: Ord + Copy>(items: impl Iterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    items.filter(|item| !seen.insert(*item)).collect()
}

/// The decision, unless it has more than [`RECORDS_PER_REQUEST_MAX`] records.
pub(crate) fn within_limit<T>(
    records: Vec<MetadataRecord>,
    outcome: T,
) -> Result<MetadataRecordsAndResponse<T>, ApiError> {
    match records.len() > RECORDS_PER_REQUEST_MAX {
        true => Err(too_large()),
        false => Ok(MetadataRecordsAndResponse { records, outcome }),
    }
}

/// The error of a request with too many records.
pub fn too_large() -> ApiError {
    ApiError::new(
        ErrorCode::PolicyViolation,
        "Unable to perform excessively large batch operation.",
    )
}
