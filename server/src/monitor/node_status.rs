//! Answers the questions of the HTTP port and the console. The longer answers have files of their own.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use config::ServerConfig;
use config::describe::BrokerConfigDescriber;
use config::topic_log::topic_settings;
use controller::MetadataImage;
use engine::TopicPartition;
use metrics::MetricSamplesOfScrape;
use protocol::demotion::Demotion;
use protocol::ids::{BrokerId, Uuid};
use replication::restart_checks::{BrokerInSyncReport, BrokerSafeToStopReport};
use security::sasl::SaslMechanism;
use security::tls::TlsServerContext;
use status::{
    BrokerLifecycleState, MetadataSourceState, NodeMetadataNotCurrentError, NodeNotReadyReason,
    NodeStatus, ShardUnresponsiveError, StalledShard, StartupLogLoadProgress, TieredPartition,
    WebConsoleKafkaListener, WebConsoleUnusableListenerError,
};

use super::NodeHealthAndMetricsSource;

impl NodeStatus for NodeHealthAndMetricsSource {
    fn enable_metrics(&self) {
        self.has_metrics.store(true, Ordering::Relaxed);
    }

    fn set_http_certificate(&self, tls: &TlsServerContext) {
        let expiry = self.http_certificate_expires_at_s.lock();
        *expiry.expect("lock poisoned") = tls.certificate_expires_at_s();
    }

    fn state(&self) -> BrokerLifecycleState {
        self.status().state
    }

    fn log_load_progress(&self) -> StartupLogLoadProgress {
        self.log_loading.progress()
    }

    fn readiness(&self) -> Result<(), NodeNotReadyReason> {
        let status = *self.status();
        match status.state {
            BrokerLifecycleState::Running if self.node().is_some_and(|it| it.is_cut_off()) => {
                Err(NodeNotReadyReason::CutOff)
            }
            BrokerLifecycleState::Running if status.has_controller_metadata => {
                let directories = self
                    .node()
                    .map(|it| &it.directories)
                    .or(self.controller_directories.get());
                let cause = directories.and_then(|it| it.cause_of_no_storage());
                cause.map_or(Ok(()), |it| Err(NodeNotReadyReason::NoLogDirectory(it)))
            }
            BrokerLifecycleState::Running => Err(NodeNotReadyReason::NoControllerMetadata),
            BrokerLifecycleState::Starting => Err(NodeNotReadyReason::Starting),
            BrokerLifecycleState::Recovery
                if self.config.kraft.is_some() && self.node().is_some() =>
            {
                Err(NodeNotReadyReason::Fenced)
            }
            BrokerLifecycleState::Recovery => {
                Err(NodeNotReadyReason::LoadingLogs(self.log_load_progress()))
            }
            BrokerLifecycleState::PendingControlledShutdown
            | BrokerLifecycleState::ShuttingDown
            | BrokerLifecycleState::NotRunning => Err(NodeNotReadyReason::Stopping),
        }
    }

    fn stalled_shard(&self, limit: Duration) -> Option<StalledShard> {
        let of_broker = self
            .shards
            .get()
            .into_iter()
            .flat_map(|it| (0..).map(Some).zip(&it.heartbeats));
        let heartbeats = of_broker.chain(self.voter.get().map(|it| (None, &it.heartbeat)));
        let running = heartbeats.filter_map(|(shard, heartbeat)| {
            let since_last_turn = heartbeat.since_last_turn()?;
            Some(StalledShard {
                shard,
                since_last_turn,
            })
        });
        let slowest = running.max_by_key(|it| it.since_last_turn);
        slowest.filter(|it| it.since_last_turn > limit)
    }

    fn config(&self) -> Arc<ServerConfig> {
        let live = self.node().map(|node| node.published.config());
        live.unwrap_or_else(|| self.config.clone())
    }

    fn image(&self) -> Option<Arc<MetadataImage>> {
        Some(self.node()?.published.image())
    }

    fn broker_id(&self) -> Option<BrokerId> {
        Some(self.node()?.broker_id)
    }

    fn min_insync_replicas(&self, image: &MetadataImage, topic: &str) -> usize {
        let config = self.node().map_or(&self.config, |node| &node.config);
        let broker = BrokerConfigDescriber::new(config, image);
        topic_settings(&broker, &image.topic_overrides(topic)).min_insync_replicas
    }

    fn wait_until(&self, timeout: Duration, holds: &dyn Fn() -> bool) -> bool {
        let began = std::time::Instant::now();
        loop {
            let known = *self.status();
            if holds() {
                return true;
            }
            match timeout.checked_sub(began.elapsed()) {
                Some(left) => self.wait_for_change_from(known, left),
                None => return false,
            }
        }
    }

    fn scrape(&self) -> Result<MetricSamplesOfScrape, ShardUnresponsiveError> {
        Self::scrape(self)
    }

    fn in_sync_report(&self) -> Result<BrokerInSyncReport, NodeMetadataNotCurrentError> {
        Self::in_sync_report(self)
    }

    fn safe_to_stop_report(&self) -> Result<BrokerSafeToStopReport, NodeMetadataNotCurrentError> {
        Self::safe_to_stop_report(self)
    }

    fn ask_metadata_source(
        &self,
        timeout: Duration,
    ) -> Result<MetadataSourceState, ShardUnresponsiveError> {
        Self::ask_metadata_source(self, timeout)
    }

    fn tiering_report(&self) -> Result<String, String> {
        Self::tiering_report(self)
    }

    fn tiered_partitions(
        &self,
        topic: Option<&str>,
    ) -> Result<Vec<TieredPartition>, ShardUnresponsiveError> {
        Self::tiered_partitions(self, topic)
    }

    fn remote_bytes(&self, topic: Uuid, partition: i32) -> Option<u64> {
        Self::remote_bytes(self, topic, partition)
    }

    fn demotion(&self) -> Option<Demotion> {
        self.node()?.demotion()
    }

    fn balancer(&self) -> protocol::balancer::Status {
        self.node().map(|it| it.balancer()).unwrap_or_default()
    }

    fn set_aside(&self) -> Vec<(TopicPartition, PathBuf, u64)> {
        let Some(directories) = self.node().map(|it| &it.directories) else {
            return Vec::new();
        };
        let mut all = Vec::new();
        for (n, (id, _)) in directories.disks().enumerate() {
            let found = directories.health_at(n).set_aside.bytes_by_partition();
            all.extend(found.into_iter().map(|(name, bytes)| {
                let partition = directories.path_of(id).join(name.to_string());
                (name, partition.join(engine::set_aside::DIRECTORY), bytes)
            }));
        }
        all
    }

    fn console_listener(
        &self,
        wanted: Option<&str>,
    ) -> Result<WebConsoleKafkaListener, WebConsoleUnusableListenerError> {
        Self::console_listener(self, wanted)
    }

    fn console_mechanisms(
        &self,
        wanted: Option<&str>,
    ) -> Result<Vec<SaslMechanism>, WebConsoleUnusableListenerError> {
        Self::console_mechanisms(self, wanted)
    }

    fn is_own_host_name(&self, host: &str) -> bool {
        Self::is_own_host_name(self, host)
    }
}
