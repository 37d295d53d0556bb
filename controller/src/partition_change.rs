//! Changes of a partition's replicas, ISR and leader in a metadata log: applies [`crate::partition_rules`] to the
//! image, and makes a record of the result. In ZooKeeper mode, [`crate::zk_control`] does that with znodes.
//!
//! The reasons for a change are in [`crate::elect_leaders`], [`crate::reassignments`],
//! [`crate::unregister_broker`] and [`crate::kraft_control`]. Invariants: a leader is active and, unless
//! elected uncleanly, in sync; a record contains only fields that change.

pub(crate) mod candidates_in_image;

use protocol::ids::{BrokerId, PartitionIndex, Uuid};

use self::candidates_in_image::{candidates, is_held_back, min_insync_replicas};
use crate::image::{
    ConfigResourceType, LeaderRecoveryState, METADATA_VERSION, MetadataImage, PartitionImage,
};
use crate::partition_invariants::assert_valid;
use crate::partition_rules::ReplicaLogEnd;
use crate::partition_rules::candidates::RecordLoss;
use crate::partition_rules::leader_election::{
    ElectionCandidates, ElectionStrategy, choose, isr_without,
};
use crate::partition_rules::reassignment::{AwaitedReplicas, is_complete};
use crate::record::{MetadataRecord, PartitionChangeRecord, raw_ids};

/// Below this level of metadata.version (3.6-IV0), brokers need a new leader epoch to notice that the ISR has shrunk.
const SHRINK_KEEPS_EPOCH_LEVEL_MIN: i16 = 12;

const UNCLEAN_ELECTIONS: &str = "unclean.leader.election.enable";

/// A partition of a topic, by topic id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicIdPartition {
    /// The id of the topic.
    pub topic: Uuid,
    /// The index of the partition.
    pub index: PartitionIndex,
}

/// The new state of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TargetReplicasLeaderAndIsr {
    /// All replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    /// Replicas to remove once the others are in sync.
    pub removing: Vec<BrokerId>,
    /// Replicas that are not in sync yet.
    pub adding: Vec<BrokerId>,
    pub leader: Option<BrokerId>,
    pub recovery: LeaderRecoveryState,
    /// In-sync replicas that may have lost records.
    pub unclean: Vec<BrokerId>,
    /// Whether this change is an unclean election, after which no replica is eligible.
    pub gives_up_records: bool,
}

impl TargetReplicasLeaderAndIsr {
    pub fn unchanged(partition: &PartitionImage) -> TargetReplicasLeaderAndIsr {
        TargetReplicasLeaderAndIsr {
            replicas: partition.replicas.clone(),
            isr: partition.isr.clone(),
            removing: partition.removing.clone(),
            adding: partition.adding.clone(),
            leader: partition.leader,
            recovery: partition.recovery,
            unclean: partition.unclean.clone(),
            gives_up_records: false,
        }
    }

    /// Removes a replica from the ISR, unless it is the last one: no other has all records.
    pub fn remove_from_isr(&mut self, broker: BrokerId) {
        self.isr = isr_without(&self.isr, |id| *id == broker);
    }

    /// Completes the reassignment, if there is one and enough replicas are in sync.
    pub fn complete_reassignment(
        &mut self,
        image: &MetadataImage,
        now: &PartitionImage,
        topic: &str,
    ) {
        if self.adding.is_empty() && self.removing.is_empty() {
            return;
        }
        let stays = |id: &BrokerId| !self.removing.contains(id);
        let replicas: Vec<_> = self.replicas.iter().copied().filter(stays).collect();
        let awaited = AwaitedReplicas::Added {
            adding: &self.adding,
            removing: &self.removing,
            // One that leaves the ISR in this change becomes eligible.
            eligible: &[&now.eligible_leaders[..], &now.isr].concat(),
            min_insync_replicas: min_insync_replicas(image, topic, &replicas),
        };
        if is_complete(&replicas, &self.isr, awaited) {
            self.isr.retain(stays);
            self.replicas = replicas;
            self.removing.clear();
            self.adding.clear();
        }
    }

    /// Keeps the leader if it can lead; otherwise elects the first in-sync replica that can.
    pub fn elect(&mut self, image: &MetadataImage, now: &PartitionImage) {
        let stays = |id: &BrokerId| {
            self.replicas.contains(id) && self.isr.contains(id) && is_available(image, now, *id)
        };
        let next = || self.choose(ElectionStrategy::Offline { unclean: false }, image, now);
        self.leader = self.leader.filter(stays).or_else(next);
    }

    /// The leader that this election would have.
    pub fn choose(
        &self,
        election: ElectionStrategy,
        image: &MetadataImage,
        now: &PartitionImage,
    ) -> Option<BrokerId> {
        let (mut online, mut isr) = (self.replicas.clone(), self.isr.clone());
        online.retain(|id| is_available(image, now, *id));
        isr.retain(|id| !is_held_back(image, now, &self.replicas, *id));
        let among = ElectionCandidates {
            replicas: &self.replicas,
            removing: &self.removing,
            isr: &isr,
            online: &online,
            shutting_down: &[],
        };
        choose(election, among).map(|elected| elected.leader)
    }

    /// Like [`Self::elect`], with an unclean election as the last resort if the topic allows it.
    pub fn elect_as_configured(
        &mut self,
        image: &MetadataImage,
        now: &PartitionImage,
        topic: &str,
        allows_unclean_by_default: bool,
    ) {
        self.elect(image, now);
        if self.leader.is_none() && allows_unclean(image, topic, allows_unclean_by_default) {
            self.elect_unclean(image, now, topic, |_| None);
        }
    }

    /// Elects the best available replica, if there is one, and gives up the records that it lacks. That is the longest
    /// log of the candidates, or without their ends an in-sync or eligible replica, or else the first one.
    pub fn elect_unclean(
        &mut self,
        image: &MetadataImage,
        now: &PartitionImage,
        topic: &str,
        end_of: impl Fn(BrokerId) -> Option<ReplicaLogEnd>,
    ) {
        let candidates = candidates(image, now, topic, &self.replicas);
        let compared = candidates.compared(RecordLoss::Accepted);
        let leader = (candidates.longest_log(&compared, end_of))
            .or_else(|| {
                compared
                    .iter()
                    .copied()
                    .min_by_key(|id| !self.isr.contains(id))
            })
            .or_else(|| self.choose(ElectionStrategy::Offline { unclean: true }, image, now));
        let Some(leader) = leader else { return };
        if !self.isr.contains(&leader) {
            (self.recovery, self.gives_up_records) = (LeaderRecoveryState::Recovering, true);
        }
        (self.leader, self.isr) = (Some(leader), vec![leader]);
    }

    /// The record of the change; `None` if nothing changes.
    pub fn record(
        mut self,
        image: &MetadataImage,
        topic_id: Uuid,
        index: PartitionIndex,
        now: &PartitionImage,
    ) -> Option<MetadataRecord> {
        let before = Self::unchanged(now);
        if self == before && now.eligible_leaders.is_empty() {
            return None;
        }
        let eligible = self.eligible(image, topic_id, now);
        self.unclean
            .retain(|id| self.leader.is_none() && self.isr.contains(id) && !eligible.is_empty());
        if self == before && eligible == now.eligible_leaders {
            return None;
        }
        assert_valid(Some(&before), &self, &self.replicas);
        let changed = |next: &[BrokerId], now: &[BrokerId]| (next != now).then(|| raw_ids(next));
        // The epoch also rises when a replica is removed, since that replica may believe it is the
        // leader.
        let removes_replica = now.replicas.iter().any(|id| !self.replicas.contains(id));
        let level = image.feature(METADATA_VERSION).unwrap_or(i16::MAX);
        let shrinks = now.isr.iter().any(|id| !self.isr.contains(id));
        let raises_epoch = self.leader != now.leader
            || removes_replica
            || (shrinks && level < SHRINK_KEEPS_EPOCH_LEVEL_MIN);
        let directories =
            (self.replicas != now.replicas).then(|| directories(image, &self.replicas, now));
        let mut record = PartitionChangeRecord {
            partition_id: index.0,
            topic_id,
            isr: changed(&self.isr, &now.isr),
            replicas: changed(&self.replicas, &now.replicas),
            removing_replicas: changed(&self.removing, &now.removing),
            adding_replicas: changed(&self.adding, &now.adding),
            directories,
            chiplog_eligible: (!eligible.is_empty() || !now.eligible_leaders.is_empty())
                .then(|| raw_ids(&eligible)),
            chiplog_unclean: raw_ids(&self.unclean),
            ..PartitionChangeRecord::default()
        };
        if raises_epoch {
            record.leader = self.leader.map_or(-1, |leader| leader.0);
        }
        if self.recovery != now.recovery {
            record.leader_recovery_state = self.recovery as i8;
        }
        Some(MetadataRecord::PartitionChange(record))
    }

    /// The eligible replicas after the change.
    pub fn eligible(
        &self,
        image: &MetadataImage,
        topic_id: Uuid,
        now: &PartitionImage,
    ) -> Vec<BrokerId> {
        let may_have_any = !self.gives_up_records && self.isr.len() < self.replicas.len();
        let Some(topic) = image.topic_by_id(topic_id).filter(|_| may_have_any) else {
            return Vec::new();
        };
        let mut eligible = candidates(image, now, &topic.name, &self.replicas)
            .eligible_with(&self.isr, &self.replicas);
        eligible.retain(|id| candidates_in_image::reports_log_ends(image, *id));
        eligible
    }
}

/// Whether a replica may lead and stay in the ISR: its broker is active, and has its directory online.
pub(crate) fn is_available(
    image: &MetadataImage,
    partition: &PartitionImage,
    id: BrokerId,
) -> bool {
    let mut replicas = partition.replicas.iter().zip(&partition.directories);
    let directory = replicas
        .find(|(replica, _)| **replica == id)
        .map(|(_, it)| *it);
    let broker = image.broker(id).filter(|broker| broker.is_active());
    broker.is_some_and(|broker| directory.is_none_or(|it| broker.has_online_directory(it)))
}

/// `unclean.leader.election.enable` of the topic, or else the cluster's default, or else that of the file.
pub(crate) fn allows_unclean(image: &MetadataImage, topic: &str, by_default: bool) -> bool {
    let levels = [
        image.topic_overrides(topic),
        image.overrides(ConfigResourceType::Broker, ""),
    ];
    let given = levels.iter().find_map(|it| it.get(UNCLEAN_ELECTIONS));
    given.map_or(by_default, |it| it.trim().eq_ignore_ascii_case("true"))
}

/// The directories of all replicas; new replicas get their broker's default.
fn directories(image: &MetadataImage, replicas: &[BrokerId], now: &PartitionImage) -> Vec<Uuid> {
    let directory = |id: &BrokerId| {
        let mut before = now.replicas.iter().zip(&now.directories);
        let known = before.find(|(replica, _)| *replica == id);
        known.map_or_else(|| image.default_directory(*id), |(_, known)| *known)
    };
    replicas.iter().map(directory).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::elect_leaders::{ElectLeadersType, elect};
    use crate::reassignments::reassign;
    use crate::record::{PartitionRecord, TopicRecord};
    use crate::testing::{apply, image_with};
    use crate::unregister_broker::unregister;

    /// Broker 9 is not registered.
    const LISTS: [&[i32]; 7] = [&[], &[0], &[1], &[9], &[0, 1], &[1, 0], &[9, 0]];

    fn image_of(partition: PartitionRecord) -> MetadataImage {
        let mut image = image_with(2);
        let (name, topic_id) = ("t".into(), partition.topic_id);
        let topic = MetadataRecord::Topic(TopicRecord { name, topic_id });
        apply(&mut image, &[topic, MetadataRecord::Partition(partition)]);
        image
    }

    fn decide_everything(image: &MetadataImage) {
        for election in [ElectLeadersType::Preferred, ElectLeadersType::Unclean] {
            assert!(elect(image, election, &None).is_ok());
        }
        assert!(unregister(image, BrokerId(0)).is_ok());
        let targets = LISTS.map(|ids| Some(ids.iter().copied().map(BrokerId).collect()));
        let requests = targets.into_iter().chain([None]).map(|target| (0, target));
        assert!(reassign(image, &[("t".into(), requests.collect())]).is_ok());
    }

    #[test]
    fn no_stored_state_fails_the_assertion() {
        for replicas in LISTS {
            for isr in LISTS {
                for adding in LISTS {
                    for leader in [-1, 0, 1, 9] {
                        decide_everything(&image_of(PartitionRecord {
                            partition_id: 0,
                            topic_id: Uuid([3; 16]),
                            replicas: replicas.to_vec(),
                            isr: isr.to_vec(),
                            adding_replicas: adding.to_vec(),
                            leader,
                            directories: vec![crate::image::DIRECTORY_LOST; replicas.len()],
                            ..Default::default()
                        }));
                    }
                }
            }
        }
    }

    #[test]
    #[should_panic(expected = "the elected leader is not an in-sync replica")]
    fn a_leader_outside_the_isr_is_not_recorded() {
        let (topic, index) = (Uuid([3; 16]), PartitionIndex(0));
        let image = image_of(PartitionRecord {
            partition_id: 0,
            topic_id: topic,
            replicas: vec![0, 1],
            ..Default::default()
        });
        let now = image.topic("t").unwrap().partition(index).unwrap();
        let mut target = TargetReplicasLeaderAndIsr::unchanged(now);
        target.leader = Some(BrokerId(1));
        target.record(&image, topic, index, now);
    }
}
