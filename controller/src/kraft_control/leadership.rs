//! Changes ISRs and leaders when replicas become available or unavailable, and in the periodic elections.

use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, PartitionIndex};

use super::{KraftDecisionContext, registered};
use crate::decision::{ApiError, MetadataRecordsAndResponse};
use crate::image::{MetadataImage, PartitionImage, TopicImage};
use crate::partition_change::{TargetReplicasLeaderAndIsr, allows_unclean, is_available};
use crate::partition_rules::leader_election::ElectionStrategy;
use crate::record::MetadataRecord;
use crate::replica_directories::{self, AssignedDirectory};

/// The number of partitions whose lead one periodic election moves, as in Kafka.
pub const PREFERRED_ELECTIONS_MAX: usize = 1000;

/// Elects a leader for each partition that has none and can have one. A controller that becomes active must call it,
/// since the former one may have committed only a part of a fencing or unfencing.
pub fn elect_missing_leaders(context: &KraftDecisionContext<'_>) -> Vec<MetadataRecord> {
    let leaderless = partitions(context.image).filter(|(.., now)| now.leader.is_none());
    leaderless
        .filter_map(|partition| change(context, partition, &[]))
        .collect()
}

/// Returns the lead to preferred replicas that are in sync, except on the `demoted` broker.
pub fn elect_preferred_leaders(
    image: &MetadataImage,
    demoted: Option<BrokerId>,
) -> Vec<MetadataRecord> {
    let misled = partitions(image)
        .filter(|(.., now)| ![now.leader, demoted].contains(&now.replicas.first().copied()));
    let elected = misled.filter_map(|it| elect_preferred_leader(image, it));
    elected.take(PREFERRED_ELECTIONS_MAX).collect()
}

pub(super) fn elect_preferred_leader(
    image: &MetadataImage,
    (topic, index, now): PartitionOfTopic<'_>,
) -> Option<MetadataRecord> {
    let mut target = TargetReplicasLeaderAndIsr::unchanged(now);
    target.leader = Some(target.choose(ElectionStrategy::Preferred, image, now)?);
    target.record(image, topic.id, index, now)
}

/// Moves the leaderships of `broker` to other in-sync replicas, where there are any. The ISRs stay as they are.
pub(super) fn elect_others_than(image: &MetadataImage, broker: BrokerId) -> Vec<MetadataRecord> {
    let led = partitions(image).filter(|(.., now)| now.leader == Some(broker));
    let elected = led.filter_map(|(topic, index, now)| {
        let mut target = TargetReplicasLeaderAndIsr::unchanged(now);
        let mut others = target.clone();
        others.isr.retain(|id| *id != broker);
        let clean = ElectionStrategy::Offline { unclean: false };
        target.leader = Some(others.choose(clean, image, now)?);
        target.record(image, topic.id, index, now)
    });
    elected.collect()
}

/// AssignReplicasToDirs. A replica whose new directory is not online leaves the ISR, and one whose directory is online
/// again may be elected. The outcome has an error for each replica.
pub fn assign_directories(
    context: &KraftDecisionContext<'_>,
    (broker, epoch): (BrokerId, BrokerEpoch),
    assigned: &[AssignedDirectory],
) -> Result<MetadataRecordsAndResponse<Vec<ErrorCode>>, ApiError> {
    if !replica_directories::are_recorded(context.image) {
        return Err(ApiError::silent(ErrorCode::UnsupportedVersion));
    }
    registered(context.image, broker, epoch).map_err(ApiError::silent)?;
    let (mut image, mut records) = (context.image.clone(), Vec::new());
    let mut assign = |one: &AssignedDirectory| {
        let topic = image
            .topic_by_id(one.partition.topic)
            .ok_or(ErrorCode::UnknownTopicId)?;
        let now = topic
            .partition(one.partition.index)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if !now.replicas.contains(&broker) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        // A replica whose log was lost with its directory is no longer eligible. The new directory would hide that loss.
        let before = KraftDecisionContext {
            image: &image,
            ..*context
        };
        let is_eligible =
            now.leader.is_some() && now.is_candidate(broker) && !now.isr.contains(&broker);
        let partition = (&**topic, one.partition.index, now);
        let dropped = is_eligible
            .then(|| change(&before, partition, &[]))
            .flatten();
        if let Some(record) = dropped {
            image.apply(&record).expect("the partition exists");
            records.push(record);
        }
        for record in replica_directories::assign(&image, broker, &[*one]).records {
            image.apply(&record).expect("the partition exists");
            records.push(record);
        }
        let topic = &image
            .topic_by_id(one.partition.topic)
            .ok_or(ErrorCode::UnknownTopicId)?;
        let now = topic
            .partition(one.partition.index)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let after = KraftDecisionContext {
            image: &image,
            ..*context
        };
        if let Some(record) = change(&after, (topic, one.partition.index, now), &[broker]) {
            image.apply(&record).expect("the partition exists");
            records.push(record);
        }
        Ok(())
    };
    let outcome = assigned
        .iter()
        .map(|one| assign(one).err().unwrap_or(ErrorCode::None))
        .collect();
    Ok(MetadataRecordsAndResponse { records, outcome })
}

/// The changes of partitions that follow from `records`, which make replicas of `brokers` unavailable.
pub(super) fn after_loss_of(
    context: &KraftDecisionContext<'_>,
    brokers: &[BrokerId],
    records: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    let image = &context.image_after(records);
    let after = KraftDecisionContext { image, ..*context };
    let affected = partitions(image).filter(|(.., now)| {
        now.isr
            .iter()
            .chain(&now.leader)
            .any(|id| brokers.contains(id))
    });
    affected
        .filter_map(|partition| change(&after, partition, brokers))
        .collect()
}

/// The in-sync replicas of the partitions that would get an unclean election if `lost` were fenced.
pub(super) fn last_in_sync_before_unclean_election<'a>(
    context: &'a KraftDecisionContext<'_>,
    lost: &'a [BrokerId],
) -> impl Iterator<Item = BrokerId> + 'a {
    let exposed = partitions(context.image).filter(|(topic, _, now)| {
        now.isr.iter().all(|id| lost.contains(id))
            && now.replicas.iter().any(|id| !now.isr.contains(id))
            && allows_unclean(
                context.image,
                &topic.name,
                context.allows_unclean_by_default,
            )
    });
    let led = exposed.filter(|(.., now)| now.leader.is_some());
    led.flat_map(|(.., now)| now.isr.iter().copied())
}

pub(super) fn leads_any(image: &MetadataImage, broker: BrokerId) -> bool {
    partitions(image).any(|(.., now)| now.leader == Some(broker))
}

/// A partition with its topic and index.
pub type PartitionOfTopic<'a> = (&'a TopicImage, PartitionIndex, &'a PartitionImage);

pub(super) fn partitions(image: &MetadataImage) -> impl Iterator<Item = PartitionOfTopic<'_>> {
    image.topics().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(move |(index, now)| (&**topic, *index, now))
    })
}

/// Takes `suspects` out of the ISR if their replicas are not available, and elects a leader if one is needed.
fn change(
    context: &KraftDecisionContext<'_>,
    (topic, index, now): PartitionOfTopic<'_>,
    suspects: &[BrokerId],
) -> Option<MetadataRecord> {
    let image = context.image;
    let mut target = TargetReplicasLeaderAndIsr::unchanged(now);
    let mut lost = suspects.to_vec();
    lost.retain(|id| !is_available(image, now, *id));
    // The last one stays, and the leader has the longest log.
    lost.sort_by_key(|id| now.leader == Some(*id));
    for broker in lost {
        target.remove_from_isr(broker);
    }
    target.elect_as_configured(image, now, &topic.name, context.allows_unclean_by_default);
    target.record(image, topic.id, index, now)
}
