//! Reads from the image what `partition_rules::compare_logs` needs to know of a partition.
//!
//! Only chiplog's brokers report where their logs end, so one of Kafka is neither eligible nor held back.

use protocol::ids::BrokerId;

use crate::image::{ConfigResourceType, MetadataImage, PartitionImage};
use crate::partition_rules::compare_logs::{LogState, Replica, Report, Role};
use crate::replica_directories::{directory_of, is_of_incomplete_log};

/// A replica as far as the image shows it: its report is at best pending.
pub fn replica(image: &MetadataImage, now: &PartitionImage, id: BrokerId) -> Replica {
    let compares = image.broker(id).is_some_and(|it| it.compares_logs);
    // Brokers of earlier releases report in this state only.
    let has_both_lists = !now.unclean.is_empty() && !now.eligible_leaders.is_empty();
    let reports = compares || (has_both_lists && reports_log_ends(image, id));
    let role = match (now.isr.contains(&id), now.eligible_leaders.contains(&id)) {
        (true, _) => Role::InSync,
        (false, true) if reports => Role::Eligible,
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
        LogState::Intact if !compares && role == Role::Eligible => LogState::Unclean,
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
        _ if now.unclean.contains(&id) && reports_log_ends(image, id) => LogState::Unclean,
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
            .or_else(|| Some(image.broker(*id)?.min_insync_replicas.unwrap_or(1)))
    };
    let default = || isr.iter().filter_map(of_broker).min();
    set_for(ConfigResourceType::Topic, topic)
        .or_else(default)
        .unwrap_or(1)
}
