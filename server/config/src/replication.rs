//! The settings of replication between brokers.

use std::time::Duration;

use super::load::set_at_run_time;
use super::{ReplicaFetcherRequestVersions, ValidatedConfigValues};

/// The only class of `replica.selector.class` that is built in.
const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// Where a leader sends consumers that may read from any replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadReplicaSelectionPolicy {
    /// Nowhere: the leader serves them itself.
    Leader,
    /// To a follower in their rack.
    RackAware,
}

/// What a broker reports to the controller's balancer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BalanceSettings {
    /// `chiplog.balance.bytes.per.second`.
    pub bytes_per_second: i64,
    /// `chiplog.balance.wait.ms`.
    pub wait_ms: i64,
}

/// What followers, leaders and their connections need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationSettings {
    /// `inter.broker.listener.name`, or the name of `security.inter.broker.protocol`.
    pub inter_broker_listener: String,
    /// `inter.broker.protocol.version`, as far as requests depend on it.
    pub request_versions: ReplicaFetcherRequestVersions,
    /// `replica.lag.time.max.ms`.
    pub lag_time_max: Duration,
    /// `num.replica.fetchers`.
    pub fetchers: usize,
    /// `replica.fetch.max.bytes`.
    pub fetch_bytes_max: i32,
    /// Whether that is set, and so applies to distant leaders too.
    is_fetch_size_fixed: bool,
    /// `replica.fetch.response.max.bytes`.
    pub fetch_response_bytes_max: i32,
    /// `replica.fetch.min.bytes`.
    pub fetch_bytes_min: i32,
    /// `replica.fetch.wait.max.ms`.
    pub fetch_wait_max: Duration,
    /// `replica.fetch.backoff.ms`.
    pub fetch_backoff: Duration,
    /// `replica.socket.timeout.ms`.
    pub socket_timeout: Duration,
    /// `replica.selector.class`.
    pub replica_selector: ReadReplicaSelectionPolicy,
    pub controller_socket_timeout: Duration,
    /// `leader.replication.throttled.rate`, in bytes a second. It can only be set at run time.
    pub leader_throttled_rate: u64,
    /// `follower.replication.throttled.rate`, likewise.
    pub follower_throttled_rate: u64,
    /// `chiplog.demote.slow.brokers`.
    pub allows_demotions: bool,
    /// `None` without `chiplog.balance.enable`.
    pub balance: Option<BalanceSettings>,
    pub controlled_shutdown_enable: bool,
    /// `controlled.shutdown.max.retries`.
    pub controlled_shutdown_tries_max: usize,
    /// `controlled.shutdown.retry.backoff.ms`.
    pub controlled_shutdown_backoff: Duration,
}

impl ReplicationSettings {
    pub(super) fn of(values: &ValidatedConfigValues, inter_broker_listener: String) -> Self {
        let protocol = values.text("inter.broker.protocol.version");
        let versions = ReplicaFetcherRequestVersions::of(&protocol.unwrap_or_default());
        let int = |name| i32::try_from(values.whole(name)).expect("an INT key");
        Self {
            inter_broker_listener,
            // Older ones are rejected in ZooKeeper mode. Standalone nodes have no other brokers.
            request_versions: versions.unwrap_or(ReplicaFetcherRequestVersions::newest()),
            lag_time_max: values.millis("replica.lag.time.max.ms"),
            fetchers: int("num.replica.fetchers").max(0) as usize,
            fetch_bytes_max: int("replica.fetch.max.bytes"),
            is_fetch_size_fixed: values.given().contains_key("replica.fetch.max.bytes"),
            fetch_response_bytes_max: int("replica.fetch.response.max.bytes"),
            fetch_bytes_min: int("replica.fetch.min.bytes"),
            fetch_wait_max: values.millis("replica.fetch.wait.max.ms"),
            fetch_backoff: values.millis("replica.fetch.backoff.ms"),
            socket_timeout: values.millis("replica.socket.timeout.ms"),
            replica_selector: match values.text("replica.selector.class").as_deref() {
                Some(RACK_AWARE) => ReadReplicaSelectionPolicy::RackAware,
                _ => ReadReplicaSelectionPolicy::Leader,
            },
            controller_socket_timeout: values.millis("controller.socket.timeout.ms"),
            leader_throttled_rate: set_at_run_time(values, "leader.replication.throttled.rate"),
            follower_throttled_rate: set_at_run_time(values, "follower.replication.throttled.rate"),
            allows_demotions: values.flag("chiplog.demote.slow.brokers"),
            balance: (values.flag("chiplog.balance.enable")).then(|| BalanceSettings {
                bytes_per_second: values.whole("chiplog.balance.bytes.per.second"),
                wait_ms: values.whole("chiplog.balance.wait.ms"),
            }),
            controlled_shutdown_enable: values.flag("controlled.shutdown.enable"),
            controlled_shutdown_tries_max: values.count("controlled.shutdown.max.retries"),
            controlled_shutdown_backoff: values.millis("controlled.shutdown.retry.backoff.ms"),
        }
    }

    /// The bytes to fetch of one partition from a leader at this distance. A follower has one fetch in flight, so by
    /// default it asks for as much as a fast link carries in a round trip.
    pub fn partition_bytes_max(&self, round_trip: Duration) -> i32 {
        const LINK_BYTES_PER_US: u128 = 2500;
        let in_flight = round_trip.as_micros() * LINK_BYTES_PER_US;
        let in_flight = i32::try_from(in_flight).unwrap_or(i32::MAX);
        match self.is_fetch_size_fixed {
            true => self.fetch_bytes_max,
            false => (self.fetch_bytes_max).max(in_flight.min(self.fetch_response_bytes_max)),
        }
    }
}

/// Whether a follower gives a fetch up before an idle leader responds to it.
pub(super) fn waits_longer_than_socket(values: &ValidatedConfigValues) -> bool {
    values.whole("replica.fetch.wait.max.ms") > values.whole("replica.socket.timeout.ms")
}

/// A warning if `replica.selector.class` is another class than the one that is built in.
pub(super) fn warn_of_selector(values: &ValidatedConfigValues) -> Option<String> {
    let class = values.text("replica.selector.class")?;
    (class != RACK_AWARE).then(|| {
        format!(
            "replica.selector.class={class}: Java classes cannot be loaded. Consumers read from leaders only; \
             {RACK_AWARE} is built in."
        )
    })
}
