//! Decisions about topics: create, delete, add partitions. Each returns the records to commit and
//! one result for each item of the request.

pub mod create;
pub mod create_partitions;
pub mod delete;
pub mod internal;
#[cfg(test)]
mod tests;
mod zk_assignment;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, Uuid};

use crate::decision::ApiError;
use crate::image::MetadataImage;
use crate::partition_invariants::assert_valid;
use crate::record::{MetadataRecord, PartitionRecord};
use crate::standalone_partition_change::TargetPartitionState;

/// The maximum number of records of a request; larger requests are rejected.
pub const RECORDS_PER_REQUEST_MAX: usize = 10_000;

/// Whether a request is executed or only validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExecutionMode {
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
        let state = TargetPartitionState {
            isr,
            leader,
            ..Default::default()
        };
        assert_valid(None, &state, replicas);
    }
    let raw = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<i32>>();
    let directory = |id: &BrokerId| {
        image
            .broker(*id)
            .map_or(crate::image::DIRECTORY_UNASSIGNED, |broker| {
                broker.default_directory()
            })
    };
    MetadataRecord::Partition(PartitionRecord {
        partition_id: index,
        topic_id: topic,
        replicas: raw(replicas),
        isr: raw(isr),
        leader: leader.map_or(-1, |id| id.0),
        leader_epoch: 0,
        partition_epoch: 0,
        directories: replicas.iter().map(directory).collect(),
        ..PartitionRecord::default()
    })
}

/// The replicas that are in sync from the start: those on active brokers.
fn active(image: &MetadataImage, replicas: &[BrokerId]) -> Vec<BrokerId> {
    let is_active = |id: &&BrokerId| image.broker(**id).is_some_and(|broker| broker.is_active());
    replicas.iter().filter(is_active).copied().collect()
}

/// Validates the replicas that a client chose.
pub(crate) fn check_assignment(
    image: &MetadataImage,
    replicas: &[BrokerId],
    replication_factor: Option<usize>,
) -> Result<(), ApiError> {
    let reject = |text: String| {
        Err(ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            format!("The manual partition assignment includes {text}"),
        ))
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

fn all_fenced(replication_factor: i16) -> ApiError {
    ApiError::new(
        ErrorCode::InvalidReplicationFactor,
        format!(
            "Unable to replicate the partition {replication_factor} time(s): \
             All brokers are currently fenced or in controlled shutdown."
        ),
    )
}

/// The error of a request with too many records.
pub fn too_large() -> ApiError {
    ApiError::new(
        ErrorCode::PolicyViolation,
        "Unable to perform excessively large batch operation.",
    )
}
