//! The changes that a review asks for, and their records.

use protocol::ids::{BrokerId, PartitionEpoch, PartitionIndex, Uuid};

use super::measurements::Key;
use crate::balance::Reason;
use crate::decision::MetadataRecordsAndResponse;
use crate::image::{DIRECTORY_UNASSIGNED, MetadataImage, PartitionImage};
use crate::kraft_control::leadership::elect_preferred_leader;
use crate::reassignments::{ReplicationFactorChange, reassign_one};
use crate::record::{MetadataRecord, PartitionChangeRecord};

/// A change of one partition. A review has at most one for each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Action {
    /// The id of the topic.
    pub topic: Uuid,
    /// The index of the partition.
    pub index: PartitionIndex,
    /// The replicas that it has.
    pub replicas: Vec<BrokerId>,
    /// What is to happen to it.
    pub change: Change,
    /// The state on which that was decided.
    epoch: PartitionEpoch,
}

/// What happens to a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// It is reassigned.
    Start {
        /// The new replicas, or the same in another order.
        replicas: Vec<BrokerId>,
        /// The directory of each new replica, if that is known.
        directories: Vec<(BrokerId, Uuid)>,
        /// Why.
        reason: Reason,
        /// What the new replicas have to copy.
        bytes: u64,
        /// What each of them may copy in a second.
        rate: u64,
    },
    /// Its move gets another rate.
    Rate(u64),
    /// Its move is cancelled for this reason.
    Cancel(&'static str),
    /// Its move has ended, and its preferred leader is elected.
    Elect,
}

/// Returns the records, and the actions that they carry out. The next review asks again for the others, if they are
/// still needed.
pub fn decide(
    image: &MetadataImage,
    actions: &[Action],
) -> MetadataRecordsAndResponse<Vec<Action>> {
    let decided = (actions.iter()).filter_map(|it| Some((it.record(image)?, it.clone())));
    let (records, outcome) = decided.unzip();
    MetadataRecordsAndResponse { records, outcome }
}

impl Action {
    pub(super) fn new((topic, index): Key, now: &PartitionImage, change: Change) -> Self {
        Self {
            topic,
            index,
            replicas: now.replicas.clone(),
            change,
            epoch: now.partition_epoch,
        }
    }

    fn record(&self, image: &MetadataImage) -> Option<MetadataRecord> {
        let topic = image.topic_by_id(self.topic)?;
        let now = (topic.partition(self.index)).filter(|it| it.partition_epoch == self.epoch)?;
        let reassign = |replicas: Option<&[BrokerId]>| {
            let factor = ReplicationFactorChange::Forbidden;
            reassign_one(image, &topic.name, self.index.0, replicas, factor).ok()?
        };
        let with_rate = |rate: u64, record| {
            MetadataRecord::PartitionChange(PartitionChangeRecord {
                partition_id: self.index.0,
                topic_id: self.topic,
                chiplog_move_rate: i64::try_from(rate).unwrap_or(i64::MAX),
                ..record
            })
        };
        match &self.change {
            Change::Start {
                replicas,
                directories,
                rate,
                ..
            } => Some(match reassign(Some(replicas))? {
                MetadataRecord::PartitionChange(mut it) if it.adding_replicas.is_some() => {
                    // The broker creates the log there.
                    for (id, recorded) in replicas.iter().zip(it.directories.iter_mut().flatten()) {
                        let planned = directories.iter().find(|it| it.0 == *id);
                        if let Some(planned) = planned.filter(|_| *recorded == DIRECTORY_UNASSIGNED)
                        {
                            *recorded = planned.1;
                        }
                    }
                    with_rate(*rate, it)
                }
                reordered => reordered,
            }),
            Change::Rate(rate) => Some(with_rate(*rate, PartitionChangeRecord::default())),
            Change::Cancel(_) => Some(match reassign(with_caught_up(now).as_deref())? {
                MetadataRecord::PartitionChange(it) => with_rate(now.move_rate, it),
                other => other,
            }),
            Change::Elect => elect_preferred_leader(image, (topic, self.index, now)),
        }
    }
}

/// The replicas of a cancelled move, if new ones have caught up. They stay in place of old ones, so that a cancellation
/// lowers no number of in-sync replicas.
fn with_caught_up(now: &PartitionImage) -> Option<Vec<BrokerId>> {
    let (kept, mut dropped): (Vec<&BrokerId>, Vec<_>) =
        (now.adding.iter()).partition(|it| now.is_candidate(**it));
    let mut old = Vec::from_iter(now.replicas.iter().filter(|it| !now.adding.contains(it)));
    old.sort_by_key(|it| {
        (
            now.isr.contains(it),
            now.is_candidate(**it),
            !now.removing.contains(it),
        )
    });
    dropped.extend(old.iter().take(kept.len()));
    let replicas = now.replicas.iter().filter(|it| !dropped.contains(it));
    (!kept.is_empty()).then(|| replicas.copied().collect())
}
