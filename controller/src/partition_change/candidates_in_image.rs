//! Reads from the image what `partition_rules::compare_logs` needs to know of a partition.
//!
//! Only chiplog's brokers report where their logs end, so one of Kafka is eligible and held back only by Kafka's own list.

use protocol::ids::BrokerId;

use crate::elr::MIN_INSYNC_REPLICAS;
use crate::image::{ConfigResourceType, MetadataImage, PartitionImage};
use crate::partition_rules::compare_logs::{LogState, Replica, Report, Role};
use crate::replica_directories::{directory_of, is_of_incomplete_log};

/// A replica as far as the image shows it: its report is at best pending.
pub fn replica(image: &MetadataImage, now: &PartitionImage, id: BrokerId) -> Replica {
    let compares = image.broker(id).is_some_and(|it| it.compares_logs);
    // Brokers of earlier releases report in this state only.
    let has_both_lists = !now.unclean.is_empty() && !now.eligible_leaders.is_empty();
    let reports = compares || (has_both_lists && reports_log_ends(image, id));
    let is_in_elr = now.elr.contains(&id);
    let role = match (now.last_isr().contains(&id), now.is_candidate(id)) {
        (true, _) => Role::InSync,
        (false, true) if reports || is_in_elr => Role::Eligible,
        _ => Role::Other,
    };
    let is_offline = now.offline_replicas().any(|it| it == id);
    let report = match image.broker(id).filter(|it| it.is_active() && !is_offline) {
        None => Report::Absent,
        Some(_) if reports && now.leader.is_none() => Report::Pending,
        Some(_) => Report::Unsupported,
    };
    let log = match log_state(image, now, id) {
        // Such a broker would withhold it again, and does not check its eligible logs.
        LogState::Incomplete if !compares => LogState::Missing,
        LogState::Intact if !compares && !is_in_elr && role == Role::Eligible => LogState::Unclean,
        log => log,
    };
    Replica {
        id,
        role,
        log,
        report,
    }
}

pub fn log_state(image: &MetadataImage, now: &PartitionImage, id: BrokerId) -> LogState {
    match directory_of(now, id).zip(image.broker(id)) {
        Some((directory, _)) if is_of_incomplete_log(directory) => LogState::Incomplete,
        Some((directory, broker)) if !broker.has_online_directory(directory) => LogState::Missing,
        _ if now.is_unclean(id) && reports_log_ends(image, id) => LogState::Unclean,
        _ if now.is_unclean(id) && now.isr.is_empty() => LogState::Unknown,
        _ => LogState::Intact,
    }
}

pub fn reports_log_ends(image: &MetadataImage, id: BrokerId) -> bool {
    image
        .broker(id)
        .is_some_and(|it| it.min_insync_replicas.is_some())
}

/// `min.insync.replicas` as a leader applies it, so a controller's file does not count. If the brokers of the `isr` differ, it is the
/// lowest, with which one of them commits. Kafka's brokers do not report their files.
pub fn min_insync_replicas(image: &MetadataImage, topic: &str, isr: &[BrokerId]) -> usize {
    min_insync_set_for(image, ConfigResourceType::Topic, topic)
        .unwrap_or_else(|| default_min_insync_replicas(image, isr))
}

/// The lowest `min.insync.replicas` that one of `brokers` applies to a topic without its own.
pub fn default_min_insync_replicas(image: &MetadataImage, brokers: &[BrokerId]) -> usize {
    let set_for = |name: &str| min_insync_set_for(image, ConfigResourceType::Broker, name);
    let of_broker = |id: &BrokerId| {
        set_for(&id.0.to_string())
            .or_else(|| set_for(""))
            .or_else(|| Some(image.broker(*id)?.min_insync_replicas.unwrap_or(1)))
    };
    let lowest = brokers.iter().filter_map(of_broker).min();
    lowest.or_else(|| set_for("")).unwrap_or(1)
}

fn min_insync_set_for(
    image: &MetadataImage,
    kind: ConfigResourceType,
    name: &str,
) -> Option<usize> {
    let overrides = image.overrides(kind, name);
    overrides.get(MIN_INSYNC_REPLICAS)?.trim().parse().ok()
}
