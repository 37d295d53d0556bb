//! Creates a topic as the continuation of one whose records are in the bucket of tiered storage.
//!
//! It gets the former id, which is part of the objects' keys, and a later leader epoch than theirs. The leaders
//! do the rest (`server/tiered/restore`).

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, ProducerId, Uuid};

use crate::decision::ApiError;
use crate::image::{ConfigOverrides, MetadataImage};
use crate::producer_ids::RESTORE_GAP;
use crate::record::{MetadataRecord, next_producer_id_record};
use crate::tiered;

/// These leave room for later elections and producers. Ids of adopted logs begin at 2^62.
pub(crate) const LEADER_EPOCH_MAX: i32 = 1 << 30;
pub(crate) const PRODUCER_ID_MAX: i64 = 3 << 61;

/// What the bucket says about a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    /// The former id.
    pub id: Uuid,
    /// The first leader epoch of all partitions.
    pub leader_epoch: LeaderEpoch,
    /// The highest id of a known producer.
    pub producer_id: ProducerId,
    /// The end of each partition's records; 0 if it has none.
    pub ends: Vec<Offset>,
    /// The registration of a standalone node does not show that it runs chiplog.
    pub is_standalone: bool,
}

impl Restore {
    pub(super) fn check(
        &self,
        image: &MetadataImage,
        name: &str,
        overrides: &ConfigOverrides,
        partitions: usize,
    ) -> Result<(), ApiError> {
        if let Some(other) = image.topic_by_id(self.id) {
            return Err(refusal(&format!("topic '{}' has its id", other.name)));
        }
        let reason = if image.is_of_zookeeper() {
            "the cluster uses ZooKeeper"
        } else if image.was_tiered_and_removed(self.id) {
            "this cluster has deleted it, and may still delete its objects; restore a copy of them in another cluster"
        } else if !tiered::is_tiered_with(name, overrides) {
            "it is internal, or lacks remote.storage.enable=true"
        } else if u128::from_be_bytes(self.id.0) <= 1 {
            "its id is reserved"
        } else if self.ends.len() != partitions || self.ends.iter().any(|it| it.0 < 0) {
            "each partition needs an end offset"
        } else if !(1..=LEADER_EPOCH_MAX).contains(&self.leader_epoch.0) {
            "the leader epoch is out of range"
        } else if self.producer_id.max(image.next_producer_id()).0 > PRODUCER_ID_MAX {
            "the producer id is out of range"
        } else {
            return Ok(());
        };
        Err(refusal(reason))
    }

    /// Changes the records of a new topic.
    pub(super) fn amend(
        &self,
        image: &MetadataImage,
        records: &mut Vec<MetadataRecord>,
    ) -> Result<(), ApiError> {
        let is_chiplog = |id: i32| {
            self.is_standalone
                || image
                    .broker(BrokerId(id))
                    .is_some_and(|it| it.compares_logs)
        };
        for record in records.iter_mut() {
            let MetadataRecord::Partition(partition) = record else {
                continue;
            };
            if let Some(id) = partition.replicas.iter().find(|id| !is_chiplog(**id)) {
                return Err(refusal(&format!(
                    "broker {id} does not run chiplog, and would begin at offset 0"
                )));
            }
            partition.leader_epoch = self.leader_epoch.0;
            partition.chiplog_restored_end = self.ends[partition.partition_id as usize].0;
            // An empty follower lacks committed offsets.
            if partition.chiplog_restored_end > 0 {
                partition.isr = vec![partition.leader];
            }
        }
        let highest = self.producer_id.max(image.next_producer_id());
        records.push(next_producer_id_record(highest.0 + RESTORE_GAP));
        Ok(())
    }
}

fn refusal(reason: &str) -> ApiError {
    ApiError::new(
        ErrorCode::InvalidRequest,
        format!("The topic cannot be restored: {reason}."),
    )
}

#[cfg(test)]
mod tests {
    use protocol::ids::PartitionIndex;

    use super::*;
    use crate::producer_ids::precedes_restore;
    use crate::testing::{apply, counted, image_with, member_image, topic, with_defaults};
    use crate::topics::CommitOrValidate;
    use crate::topics::create::create;

    fn restore() -> Restore {
        Restore {
            id: Uuid([9; 16]),
            leader_epoch: LeaderEpoch(1007),
            producer_id: ProducerId(5),
            ends: vec![Offset(40), Offset(0)],
            is_standalone: true,
        }
    }

    fn records(image: &MetadataImage) -> Vec<MetadataRecord> {
        let (topics, mode) = ([topic("t", 2, 2)], CommitOrValidate::Commit);
        with_defaults(|it| create(image, it, &topics, mode, &mut counted()))
            .unwrap()
            .records
    }

    #[test]
    fn only_the_leader_is_in_sync_and_a_snapshot_keeps_the_end() {
        let (mut image, mut copy) = (image_with(2), MetadataImage::new("cluster"));
        let mut records = records(&image);
        restore().amend(&image, &mut records).unwrap();
        assert!(!precedes_restore(&image, 0));
        apply(&mut image, &records);
        apply(&mut copy, &image.records());
        let states = [0, 1].map(|it| {
            copy.topic("t")
                .unwrap()
                .partition(PartitionIndex(it))
                .unwrap()
        });
        let states = states.map(|it| (it.leader_epoch.0, it.isr.len(), it.restored_end));
        assert_eq!(states, [(1007, 1, Some(Offset(40))), (1007, 2, None)]);
        assert!(precedes_restore(&copy, 5) && !precedes_restore(&copy, copy.next_producer_id().0));
    }

    #[test]
    fn refusals_name_their_reason() {
        let mut image = image_with(2);
        let mut records = records(&image);
        let in_cluster = Restore {
            is_standalone: false,
            ..restore()
        };
        let error = in_cluster.amend(&image, &mut records).unwrap_err();
        assert!(error.message.unwrap().contains("does not run chiplog"));
        apply(&mut image, &records);
        let tiered = ConfigOverrides::from([("remote.storage.enable".into(), "true".into())]);
        assert_eq!(restore().check(&image, "u", &tiered, 2), Ok(()));
        for (restore, reason) in [
            (
                Restore {
                    id: image.topic("t").unwrap().id,
                    ..restore()
                },
                "'t' has its id",
            ),
            (
                Restore {
                    id: Uuid(1u128.to_be_bytes()),
                    ..restore()
                },
                "reserved",
            ),
            (
                Restore {
                    ends: Vec::new(),
                    ..restore()
                },
                "end offset",
            ),
            (
                Restore {
                    leader_epoch: LeaderEpoch(i32::MAX),
                    ..restore()
                },
                "leader epoch",
            ),
            (
                Restore {
                    producer_id: ProducerId(i64::MAX),
                    ..restore()
                },
                "producer id",
            ),
        ] {
            let error = restore.check(&image, "u", &tiered, 2).unwrap_err();
            assert!(error.message.unwrap().contains(reason), "{reason}");
        }
        assert!(
            restore()
                .check(&image, "u", &ConfigOverrides::new(), 2)
                .is_err()
        );
        assert!(
            restore()
                .check(&member_image(&[None]), "u", &tiered, 2)
                .is_err()
        );
    }
}
