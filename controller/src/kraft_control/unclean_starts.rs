//! Keeps a last in-sync replica that may have lost records from leading before its log was compared (KIP-966).
//!
//! ```text
//! min.insync.replicas 2       leader 1, ISR [1], eligible [2]
//! 1 registers uncleanly       no leader, ISR [1], eligible [2], unclean [1]
//! heartbeats: ends 60, 100    leader 2, ISR [2], eligible [1]
//! ```
//!
//! The lists are tagged fields of the partition's records, and the log ends one of each heartbeat. Kafka skips them, and
//! sees an ISR that is never empty. A new controller has the log ends again after one heartbeat of each broker.
//!
//! Kafka's own fields need a `metadata.version` that Kafka 3.9 cannot read.

use std::collections::BTreeMap;

use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionIndex, Uuid};
use protocol::messages::broker_heartbeat::{BrokerHeartbeatRequest, ChiplogLogEnd};
use protocol::messages::broker_registration::BrokerRegistrationRequest;

use super::leadership::PartitionOfTopic;
use super::{KraftBrokerSessions, KraftDecisionContext};
use crate::image::{MetadataImage, RegisteredBroker, broker_record};
use crate::partition_change::candidates_in_image::candidates;
use crate::partition_change::{TargetReplicasLeaderAndIsr, allows_unclean, is_available};
use crate::partition_rules::ReplicaLogEnd;
use crate::partition_rules::candidates::RecordLoss;
use crate::record::MetadataRecord;

/// What the election after an unclean start waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogComparisonWait {
    /// The broker of the unclean replica is fenced.
    UncleanBroker,
    /// Too few candidates are available.
    Candidates {
        /// The number of absent candidates that are needed.
        needed: usize,
        /// The candidates whose broker is fenced, or whose directory is not online.
        absent: Vec<BrokerId>,
    },
    /// These brokers have not reported where their logs end.
    LogEnds(Vec<BrokerId>),
}

/// The partitions that wait for a comparison, with the reason.
pub fn waiting<'a>(
    image: &'a MetadataImage,
    sessions: &'a KraftBrokerSessions,
) -> impl Iterator<Item = (PartitionOfTopic<'a>, LogComparisonWait)> {
    awaiting_log_ends(image).filter_map(|it| Some((it, longest_log(image, sessions, it).err()?)))
}

/// Ends the lists that a lower `min.insync.replicas` or an unregistered broker has outdated. To be called periodically.
pub fn drop_outdated_eligible(image: &MetadataImage) -> Vec<MetadataRecord> {
    let amend = |(topic, index, now): PartitionOfTopic<'_>| {
        let mut target = TargetReplicasLeaderAndIsr::unchanged(now);
        // An unclean replica without an eligible one has nothing to wait for.
        if now.awaits_log_ends() && target.eligible(image, topic.id, now).is_empty() {
            target.leader = now
                .isr
                .iter()
                .copied()
                .find(|id| now.replicas.contains(id) && is_available(image, now, *id));
        }
        target.record(image, topic.id, index, now)
    };
    image.partitions_with_eligible().filter_map(amend).collect()
}

/// Whether a new process of a chiplog broker may lack records that the one with the epoch `former` has acknowledged.
pub(super) fn may_have_lost_records(
    former: Option<BrokerEpoch>,
    request: &BrokerRegistrationRequest<'_>,
) -> bool {
    let was_closed = former == Some(BrokerEpoch(request.previous_broker_epoch));
    request.chiplog_min_insync_replicas > 0 && !was_closed && !request.chiplog_without_power_loss
}

/// Marks the last in-sync replicas of a fenced broker as unclean. Without an eligible replica there is nothing to wait
/// for, and the broker's own comparison with its followers is the only protection.
pub(super) fn hold_back(image: &MetadataImage, broker: BrokerId) -> Vec<MetadataRecord> {
    let last_in_sync = image
        .partitions_with_eligible()
        .filter(|(.., now)| now.isr == [broker]);
    let mark = |(topic, index, now): PartitionOfTopic<'_>| {
        let mut target = TargetReplicasLeaderAndIsr::unchanged(now);
        target.unclean = vec![broker];
        target.record(image, topic.id, index, now)
    };
    last_in_sync.filter_map(mark).collect()
}

/// The registration with `min.insync.replicas`, if a controller of Kafka has accepted it and dropped that.
pub(super) fn amend_registration(
    broker: &RegisteredBroker,
    request: &BrokerHeartbeatRequest,
) -> Option<MetadataRecord> {
    let reported = usize::try_from(request.chiplog_min_insync_replicas).ok();
    let missing = reported.filter(|it| *it > 0 && broker.min_insync_replicas.is_none())?;
    Some(broker_record(&RegisteredBroker {
        min_insync_replicas: Some(missing),
        ..broker.clone()
    }))
}

/// The log ends of a heartbeat that an election may need, so at most one for each partition.
pub(super) fn reported_log_ends(
    image: &MetadataImage,
    request: &BrokerHeartbeatRequest,
) -> BTreeMap<(Uuid, PartitionIndex, LeaderEpoch), ReplicaLogEnd> {
    let needed = |it: &ChiplogLogEnd| {
        let index = PartitionIndex(it.partition_index);
        let now = image.topic_by_id(it.topic_id)?.partition(index)?;
        let end = ReplicaLogEnd {
            offset: Offset(it.end_offset),
            epoch: (it.last_epoch >= 0).then_some(LeaderEpoch(it.last_epoch)),
        };
        let is_current = now.awaits_log_ends() && now.leader_epoch.0 == it.leader_epoch;
        is_current.then_some(((it.topic_id, index, now.leader_epoch), end))
    };
    request.chiplog_log_ends.iter().filter_map(needed).collect()
}

/// Elects leaders for the partitions whose comparison is possible now.
pub(super) fn elect_longest_logs(
    context: &KraftDecisionContext<'_>,
    sessions: &KraftBrokerSessions,
) -> Vec<MetadataRecord> {
    let image = context.image;
    let elect = |partition @ (topic, index, now): PartitionOfTopic<'_>| {
        let mut target = TargetReplicasLeaderAndIsr::unchanged(now);
        match longest_log(image, sessions, partition) {
            Ok(leader) => (target.leader, target.isr) = (Some(leader), vec![leader]),
            Err(LogComparisonWait::LogEnds(_)) => return None,
            Err(_) if allows_unclean(image, &topic.name, context.allows_unclean_by_default) => {
                target.elect_unclean(image, now, &topic.name, |id| {
                    sessions.log_end(image, id, partition)
                });
            }
            Err(_) => return None,
        }
        target.record(image, topic.id, index, now)
    };
    awaiting_log_ends(image).filter_map(elect).collect()
}

fn awaiting_log_ends(image: &MetadataImage) -> impl Iterator<Item = PartitionOfTopic<'_>> {
    image
        .partitions_with_eligible()
        .filter(|(.., now)| now.awaits_log_ends())
}

/// Brokers are fenced one after the other, so after a loss of power in all of them the first is no candidate, although
/// it may have lost least. All available replicas are therefore compared.
fn longest_log(
    image: &MetadataImage,
    sessions: &KraftBrokerSessions,
    partition @ (topic, _, now): PartitionOfTopic<'_>,
) -> Result<BrokerId, LogComparisonWait> {
    let candidates = candidates(image, now, &topic.name, &now.replicas);
    if candidates.unclean.is_empty() {
        return Err(LogComparisonWait::UncleanBroker);
    }
    if candidates.compared(RecordLoss::Refused).is_empty() {
        let mut absent = candidates.trusted();
        absent.retain(|id| !candidates.online.contains(id));
        let needed = candidates.needed();
        return Err(LogComparisonWait::Candidates { needed, absent });
    }
    let end_of = |id| sessions.log_end(image, id, partition);
    candidates
        .longest_log(&candidates.online, end_of)
        .ok_or_else(|| {
            let silent = candidates
                .online
                .iter()
                .copied()
                .filter(|id| end_of(*id).is_none());
            LogComparisonWait::LogEnds(silent.collect())
        })
}
