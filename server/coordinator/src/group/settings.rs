//! The configuration of the group coordinator.

use std::time::Duration;

/// Values of the broker's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupCoordinatorSettings {
    /// `group.min.session.timeout.ms`.
    pub session_timeout_min: Duration,
    /// `group.max.session.timeout.ms`.
    pub session_timeout_max: Duration,
    /// `group.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay: Duration,
    /// `group.max.size`.
    pub members_max: usize,
    /// `offset.metadata.max.bytes`, which Kafka counts in UTF-16 units.
    pub offset_metadata_max: usize,
    /// `offsets.retention.minutes`.
    pub offsets_retention: Duration,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval: Duration,
    /// Maximum number of partitions of a commit, and of offsets in a check for expired ones, that
    /// are processed at once. It also bounds the assignments that are computed within an event.
    pub steps_max: usize,
    /// Those of consumer groups.
    pub consumer: super::consumer::Settings,
    /// Those of share groups.
    pub share: super::share::Settings,
    /// `group.streams.max.size`.
    pub streams_members_max: usize,
}
