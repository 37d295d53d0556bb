//! Reads from the image what `partition_rules::candidates` needs to know of a partition.
//!
//! Only chiplog's brokers report where their logs end, so one of Kafka is neither eligible nor held back.

use protocol::ids::BrokerId;

use super::is_available;
use crate::image::{ConfigResourceType, MetadataImage, PartitionImage};
use crate::partition_rules::candidates::PartitionCandidates;

/// The candidates among `replicas`. An unclean replica is back once its broker is unfenced. If its directory is not
/// online then, the broker has lost the log, or has found that it lacks committed records.
pub fn candidates<'a>(
    image: &MetadataImage,
    now: &'a PartitionImage,
    topic: &str,
    replicas: &'a [BrokerId],
) -> PartitionCandidates<'a> {
    let only = |ids: &[BrokerId], keep: &dyn Fn(BrokerId) -> bool| -> Vec<BrokerId> {
        ids.iter()
            .copied()
            .filter(|id| reports_log_ends(image, *id) && keep(*id))
            .collect()
    };
    let unclean = only(&now.unclean, &|id| {
        image.broker(id).is_some_and(|it| it.is_active())
    });
    PartitionCandidates {
        replicas,
        isr: &now.isr,
        eligible: only(&now.eligible_leaders, &|_| true),
        incomplete: only(&unclean, &|id| !is_available(image, now, id)),
        unclean,
        online: only(replicas, &|id| is_available(image, now, id)),
        min_insync_replicas: min_insync_replicas(image, topic, replicas),
    }
}

/// Whether an in-sync replica must not lead before its log was compared with that of an eligible one among `replicas`.
pub fn is_held_back(
    image: &MetadataImage,
    now: &PartitionImage,
    replicas: &[BrokerId],
    id: BrokerId,
) -> bool {
    let can_be_compared = |id: &BrokerId| replicas.contains(id) && reports_log_ends(image, *id);
    now.unclean.contains(&id)
        && can_be_compared(&id)
        && now.eligible_leaders.iter().any(can_be_compared)
}

pub fn reports_log_ends(image: &MetadataImage, id: BrokerId) -> bool {
    image
        .broker(id)
        .is_some_and(|it| it.min_insync_replicas.is_some())
}

/// `min.insync.replicas` as a leader applies it, so a controller's file does not count. If brokers differ, it is the
/// highest: that makes too many replicas eligible, but their logs are compared with that of the last in-sync one.
pub fn min_insync_replicas(image: &MetadataImage, topic: &str, replicas: &[BrokerId]) -> usize {
    let set_for = |kind, name: &str| -> Option<usize> {
        image
            .overrides(kind, name)
            .get("min.insync.replicas")?
            .trim()
            .parse()
            .ok()
    };
    let of_broker = |id: &BrokerId| {
        set_for(ConfigResourceType::Broker, &id.0.to_string())
            .or_else(|| set_for(ConfigResourceType::Broker, ""))
            .or_else(|| image.broker(*id)?.min_insync_replicas)
    };
    let default = || replicas.iter().filter_map(of_broker).max();
    set_for(ConfigResourceType::Topic, topic)
        .or_else(default)
        .unwrap_or(1)
}
