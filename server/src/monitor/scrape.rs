//! Collects all samples of the node on the caller's thread, and starts the timers that this needs.

use std::mem::take;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime};

use broker::shard::{METADATA_SHARD, Shard};
use config::http::HTTP_LISTENER_NAME;
use logging::rate_limit::LineLimit;
use metrics::{MetricSamplesOfScrape, MetricSeries};
use node::SharedNodeState;
use node::metrics::turn_budget::ShardTaskYieldBudget;
use node::metrics::{self as shard_counters, ShardCountersSnapshot};
use node::state::metadata_mode::MetadataMode;
use ring::KernelIoInterfaceKind;
use status::{NodeStatus, ShardUnresponsiveError};

use super::cluster_samples::{self, ClusterHealthCounts};
use super::consumer_lag::ConsumedTopicHighWatermarks;
use super::hosted_replicas::HostedReplicasForMetrics;
use super::shard_snapshot::ShardStateMetricsSnapshot;
use super::{
    NodeHealthAndMetricsSource, coordinator_samples, disk_space, group_progress,
    kafka_exporter_samples, kraft_samples, lag_rounds, process_samples, replica_samples, traffic,
};

impl NodeHealthAndMetricsSource {
    pub(super) fn scrape(&self) -> Result<MetricSamplesOfScrape, ShardUnresponsiveError> {
        static OMISSIONS: LineLimit = LineLimit::few();
        let (began, mut samples) = (Instant::now(), MetricSamplesOfScrape::new());
        if let Some(node) = self.node() {
            self.add_running_node(&mut samples, node)?;
        } else if let Some(node) = self.controller.get()
            && let MetadataMode::KraftController(status) = &node.metadata_mode
        {
            let image = node.published.image();
            let health =
                ClusterHealthCounts::of(&image, &HostedReplicasForMetrics::list(node, &image));
            cluster_samples::add_controller(&mut samples, node, &health);
            kraft_samples::add(&mut samples, &status.node, &image);
        }
        self.add_process(&mut samples);
        self.add_certificates(&mut samples);
        if samples.omitted() > 0
            && let Some(more) = OMISSIONS.due(())
        {
            tracing::warn!(
                omitted = samples.omitted(),
                "a scrape leaves samples out, because there are too many groups or clients; \
                 chiplog.metrics.consumer.lag and chiplog.metrics.kafka.exporter.names reduce those of groups{more}"
            );
        }
        samples.add(MetricSeries::ScrapeDuration, &[], began.elapsed());
        Ok(samples)
    }

    /// Starts a shard's timers.
    pub(crate) fn start_timers(self: &Arc<Self>, shard: &Rc<Shard>) {
        if shard.id != METADATA_SHARD {
            return;
        }
        ring::spawn(traffic::sample_forever(shard.clone()));
        ring::spawn(lag_rounds::run_forever(shard.clone(), self.clone()));
        if self.has_metrics.load(Ordering::Relaxed) {
            disk_space::start(shard, self);
        }
    }

    fn add_running_node(
        &self,
        samples: &mut MetricSamplesOfScrape,
        node: &SharedNodeState,
    ) -> Result<(), ShardUnresponsiveError> {
        let (image, settings) = (node.published.image(), &node.config.http.metrics);
        let mut replicas = HostedReplicasForMetrics::list(node, &image);
        let mut keys = replicas.keys_by_shard(node.shards);
        let copies = self.run_on_shards(|number| {
            let keys = take(&mut keys[number]);
            async move |shard: Rc<Shard>| {
                let mut budget = ShardTaskYieldBudget::begin();
                let state = ShardStateMetricsSnapshot::take(&shard, &keys, &mut budget).await;
                (state, ShardCountersSnapshot::take(&mut budget).await)
            }
        })?;
        if copies.is_empty() {
            return Ok(());
        }
        let (shards, counters): (Vec<_>, Vec<_>) = copies.into_iter().unzip();
        shard_counters::add_samples(
            samples,
            &counters,
            &node.listener_names.all(),
            settings.detail,
        );

        replicas.join(node, &shards);
        replica_samples::add(samples, node, &replicas, &shards);
        self.add_tiered(samples, node, &image, &replicas)?;
        self.disk_space.add_samples(samples, node);
        if let Some(at) = node.events.cleaner_succeeded_at() {
            samples.add(MetricSeries::CleanerLastSuccess, &[], at.0 as f64 / 1000.0);
        }

        let health = ClusterHealthCounts::of(&image, &replicas);
        cluster_samples::add_controller(samples, node, &health);
        cluster_samples::add_demotion(samples, node);
        // Until then the image may have no brokers.
        if self.status().has_controller_metadata {
            health.add_to(samples);
        }
        if let Some((statistics, away_for)) = shards.iter().find_map(|it| it.zookeeper.as_ref()) {
            cluster_samples::add_zookeeper(samples, statistics, *away_for);
        }
        let migration = node.zk_broker().and_then(|it| it.migration());
        if let Some(status) = node.kraft_broker().or(migration) {
            kraft_samples::add(samples, status, &image);
            samples.add(MetricSeries::KraftFenced, &[], status.is_fenced());
        }
        if settings.kafka_exporter_names {
            kafka_exporter_samples::add(samples, node, &image, &replicas);
        }

        let (sessions, partitions) = node.share_sessions.counts();
        samples.add(MetricSeries::ShareSessions, &[], sessions);
        samples.add(MetricSeries::ShareSessionPartitions, &[], partitions);
        coordinator_samples::add(samples, &shards);
        let mut groups: Vec<_> = shards.iter().flat_map(|it| &it.groups.groups).collect();
        groups.sort_unstable_by_key(|group| &group.id);
        // After `__consumer_offsets` was changed by hand, two partitions may have the same group.
        groups.dedup_by_key(|group| &group.id);
        let shared =
            super::share_lag::as_commits(shards.iter().map(|it| &it.share_progress), &image);
        let all: Vec<_> = groups.iter().copied().chain(&shared).collect();
        let ends =
            ConsumedTopicHighWatermarks::find(node, &image, &all, &replicas, &self.remote_offsets);
        ends.add_samples(samples, settings, &groups);
        ends.add_share_samples(samples, &shared);
        group_progress::add_samples(samples, &node.traffic.groups());
        samples.count_omitted(
            shards
                .iter()
                .map(|it| (it.groups_omitted + it.share_progress.omitted) as u64)
                .sum(),
        );
        Ok(())
    }

    fn add_process(&self, samples: &mut MetricSamplesOfScrape) {
        samples.add(MetricSeries::BrokerState, &[], self.state().code());
        samples.add(
            MetricSeries::LogsLeftToLoad,
            &[],
            self.log_load_progress().remaining(),
        );
        let io = match self.kernel_interface.get() {
            Some(KernelIoInterfaceKind::IoUring | KernelIoInterfaceKind::IoUringWithinLimits) => {
                "io_uring"
            }
            Some(KernelIoInterfaceKind::Epoll) => "epoll",
            None => "",
        };
        samples.add(
            MetricSeries::BuildInfo,
            &[env!("CARGO_PKG_VERSION").into(), io.into()],
            1,
        );
        let started_at = self.started_at.duration_since(SystemTime::UNIX_EPOCH);
        samples.add(
            MetricSeries::ProcessStartTimeSeconds,
            &[],
            started_at.unwrap_or(Duration::ZERO),
        );
        let lost = node::audit::lost_events();
        samples.add(MetricSeries::AuditLostEvents, &[], lost);
        process_samples::add(samples);
    }

    fn add_certificates(&self, samples: &mut MetricSamplesOfScrape) {
        let listeners = self
            .node()
            .map(|node| node.listener_security.all())
            .unwrap_or_default();
        let of_listeners = listeners.iter().filter_map(|listener| {
            Some((
                &*listener.name,
                listener.tls.as_ref()?.certificate_expires_at_s()?,
            ))
        });
        let mut expiries: Vec<_> = of_listeners.collect();
        let of_http = *self
            .http_certificate_expires_at_s
            .lock()
            .expect("lock poisoned");
        // A listener of Kafka's protocol with that name has the same stores.
        if expiries.iter().all(|(name, _)| *name != HTTP_LISTENER_NAME) {
            expiries.extend(of_http.map(|at_s| (HTTP_LISTENER_NAME, at_s)));
        }
        for (listener, at_s) in expiries {
            samples.add(MetricSeries::CertificateExpiry, &[listener.into()], at_s);
        }
    }
}
