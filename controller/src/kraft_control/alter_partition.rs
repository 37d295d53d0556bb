//! AlterPartition: a leader changes its ISR (KIP-497, KIP-903).

use std::collections::BTreeSet;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, PartitionIndex};

use super::registered;
use crate::decision::{ApiError, MetadataRecordsAndResponse};
use crate::image::{LeaderRecoveryState, MetadataImage, PartitionImage};
use crate::partition_change::{TargetReplicasLeaderAndIsr, is_available};
use crate::record::MetadataRecord;
use crate::zk_control::{LeaderIsrProposal, TopicNameOrId};

/// The state of each partition after its change, or why it was refused.
pub type AlteredPartitions = Vec<Result<PartitionImage, ErrorCode>>;

/// Decides on the proposals of one leader, in their order.
pub fn alter_partitions(
    image: &MetadataImage,
    (sender, epoch): (BrokerId, BrokerEpoch),
    proposals: &[(TopicNameOrId, PartitionIndex, LeaderIsrProposal)],
) -> Result<MetadataRecordsAndResponse<AlteredPartitions>, ApiError> {
    registered(image, sender, epoch).map_err(ApiError::silent)?;
    let (mut image, mut records) = (image.clone(), Vec::new());
    let alter = |proposal| alter_one(&mut image, sender, proposal, &mut records);
    let outcome = proposals.iter().map(alter).collect();
    Ok(MetadataRecordsAndResponse { records, outcome })
}

fn alter_one(
    image: &mut MetadataImage,
    sender: BrokerId,
    (topic, index, proposal): &(TopicNameOrId, PartitionIndex, LeaderIsrProposal),
    records: &mut Vec<MetadataRecord>,
) -> Result<PartitionImage, ErrorCode> {
    let topic = match topic {
        TopicNameOrId::Name(name) => image
            .topic(name)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?,
        TopicNameOrId::Id(id) => image.topic_by_id(*id).ok_or(ErrorCode::UnknownTopicId)?,
    };
    let (topic_id, now) = (
        topic.id,
        topic
            .partition(*index)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?,
    );
    check(image, sender, now, proposal)?;
    let mut target = TargetReplicasLeaderAndIsr::unchanged(now);
    target.isr = proposal.isr.iter().map(|(id, _)| *id).collect();
    target.recovery = proposal.recovery;
    target.complete_reassignment();
    target.elect(image, now);
    let leader = target.leader;
    if let Some(record) = target.record(image, topic_id, *index, now) {
        image.apply(&record).expect("the partition exists");
        records.push(record);
    }
    let altered = image
        .topic_by_id(topic_id)
        .and_then(|it| it.partition(*index));
    // The response cannot name another leader, so the sender waits for the metadata log.
    altered
        .filter(|_| leader == Some(sender))
        .cloned()
        .ok_or(ErrorCode::NewLeaderElected)
}

fn check(
    image: &MetadataImage,
    sender: BrokerId,
    now: &PartitionImage,
    proposal: &LeaderIsrProposal,
) -> Result<(), ErrorCode> {
    if proposal.leader_epoch > now.leader_epoch || proposal.partition_epoch > now.partition_epoch {
        // Another controller has decided since.
        return Err(ErrorCode::NotController);
    }
    if proposal.leader_epoch < now.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if now.leader != Some(sender) {
        return Err(ErrorCode::InvalidRequest);
    }
    if proposal.partition_epoch < now.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let members = BTreeSet::from_iter(proposal.isr.iter().map(|(id, _)| *id));
    let is_valid_isr = members.len() == proposal.isr.len()
        && members.contains(&sender)
        && members.iter().all(|id| now.replicas.contains(id));
    let is_valid_recovery = proposal.recovery == LeaderRecoveryState::Recovered
        || (members.len() == 1 && now.recovery == LeaderRecoveryState::Recovering);
    if !is_valid_isr || !is_valid_recovery {
        return Err(ErrorCode::InvalidRequest);
    }
    let is_eligible = |(id, epoch): &(BrokerId, BrokerEpoch)| {
        let is_current = *epoch == BrokerEpoch::NONE || registered(image, *id, *epoch).is_ok();
        is_current && is_available(image, now, *id)
    };
    match proposal.isr.iter().all(is_eligible) {
        true => Ok(()),
        false => Err(ErrorCode::IneligibleReplica),
    }
}
