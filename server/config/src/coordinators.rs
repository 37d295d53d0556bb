//! The settings of the group and transaction coordinators.

use std::time::Duration;

use controller::topics::internal::{InternalTopicSettings, ShareTopicSettings};
use protocol::batch::Compression;

use super::consumer_groups::ConsumerGroupSettings;
use super::{ShareGroupSettings, StreamsGroupSettings, ValidatedConfigValues};

/// The default of `max.message.bytes`. A log refuses a batch that exceeds a segment, and a snapshot may be as large as this.
const SHARE_SEGMENT_BYTES_MIN: i32 = 1_048_588;

/// The settings of consumer groups and committed offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupAndOffsetSettings {
    /// `group.min.session.timeout.ms`.
    pub session_timeout_min: Duration,
    /// `group.max.session.timeout.ms`.
    pub session_timeout_max: Duration,
    /// `group.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay: Duration,
    /// `group.max.size`.
    pub members_max: usize,
    /// `offset.metadata.max.bytes`.
    pub offset_metadata_bytes_max: usize,
    /// `offsets.topic.compression.codec`.
    pub offsets_compression: Compression,
    pub offsets_commit_timeout: Duration,
    /// `offsets.retention.minutes`.
    pub offsets_retention: Duration,
    pub offsets_retention_check_interval: Duration,
    /// Those of the groups of KIP-848.
    pub consumer: ConsumerGroupSettings,
    /// Those of the groups of KIP-932.
    pub share: ShareGroupSettings,
    /// Those of the groups of KIP-1071.
    pub streams: StreamsGroupSettings,
}

/// The settings of transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionSettings {
    /// `transaction.max.timeout.ms`.
    pub timeout_max: Duration,
    /// `transactional.id.expiration.ms`.
    pub id_expiration: Duration,
    /// `transaction.partition.verification.enable`.
    pub partition_verification_enable: bool,
    /// `add.partitions.to.txn.retry.backoff.ms`.
    pub add_partitions_backoff: Duration,
    /// `add.partitions.to.txn.retry.backoff.max.ms`, at most `request.timeout.ms`.
    pub add_partitions_wait_max: Duration,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`.
    pub timed_out_check_interval: Duration,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expired_check_interval: Duration,
}

impl ConsumerGroupAndOffsetSettings {
    pub(super) fn of(values: &ValidatedConfigValues) -> Self {
        Self {
            session_timeout_min: values.millis("group.min.session.timeout.ms"),
            session_timeout_max: values.millis("group.max.session.timeout.ms"),
            initial_rebalance_delay: values.millis("group.initial.rebalance.delay.ms"),
            consumer: ConsumerGroupSettings::of(values),
            share: ShareGroupSettings::of(values),
            streams: StreamsGroupSettings::of(values),
            members_max: values.count("group.max.size"),
            offset_metadata_bytes_max: values.count("offset.metadata.max.bytes"),
            offsets_compression: offsets_codec(values).unwrap_or_default(),
            offsets_commit_timeout: values.millis("offsets.commit.timeout.ms"),
            offsets_retention: Duration::from_secs(
                60 * values.count("offsets.retention.minutes") as u64,
            ),
            offsets_retention_check_interval: values.millis("offsets.retention.check.interval.ms"),
        }
    }
}

impl TransactionSettings {
    pub(super) fn of(values: &ValidatedConfigValues) -> Self {
        Self {
            timeout_max: values.millis("transaction.max.timeout.ms"),
            id_expiration: values.millis("transactional.id.expiration.ms"),
            partition_verification_enable: values.flag("transaction.partition.verification.enable"),
            add_partitions_backoff: values.millis("add.partitions.to.txn.retry.backoff.ms"),
            add_partitions_wait_max: values
                .millis("add.partitions.to.txn.retry.backoff.max.ms")
                .min(values.millis("request.timeout.ms")),
            timed_out_check_interval: values
                .millis("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
            expired_check_interval: values
                .millis("transaction.remove.expired.transaction.cleanup.interval.ms"),
        }
    }
}

/// `None` if `offsets.topic.compression.codec` is the number of no codec.
pub(super) fn offsets_codec(values: &ValidatedConfigValues) -> Option<Compression> {
    Compression::from_id(u8::try_from(values.whole("offsets.topic.compression.codec")).ok()?)
}

/// The settings with which the internal topics are created.
pub(super) fn internal_topics(
    values: &ValidatedConfigValues,
    tiering: Option<&super::TieringConfig>,
) -> InternalTopicSettings {
    let int = |name| i32::try_from(values.whole(name)).expect("an INT key");
    let short = |name| i16::try_from(values.whole(name)).expect("a SHORT key");
    let given = |name| values.is_given(name).then(|| short(name));
    InternalTopicSettings {
        offsets_partitions: int("offsets.topic.num.partitions"),
        offsets_replication_factor: short("offsets.topic.replication.factor"),
        offsets_segment_bytes: int("offsets.topic.segment.bytes"),
        transaction_partitions: int("transaction.state.log.num.partitions"),
        transaction_replication_factor: short("transaction.state.log.replication.factor"),
        transaction_segment_bytes: int("transaction.state.log.segment.bytes"),
        transaction_min_isr: int("transaction.state.log.min.isr"),
        remote_log: tiering.map(|it| it.metadata),
        share: ShareTopicSettings {
            partitions: int("share.coordinator.state.topic.num.partitions"),
            replication_factor: given("share.coordinator.state.topic.replication.factor"),
            min_isr: given("share.coordinator.state.topic.min.isr").map(i32::from),
            segment_bytes: int("share.coordinator.state.topic.segment.bytes")
                .max(SHARE_SEGMENT_BYTES_MIN),
        },
    }
}
