//! Adds the counters of all shards, and gives them to a scrape as samples.
//!
//! Kafka's series have no label for the shard, except that a shard stands for a network thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use config::metrics_collection::MetricsDetailLevel;
use metrics::{MetricLabelValue, MetricSamplesOfScrape, MetricSeries};
use protocol::api::ApiKey;
use ring::RuntimeBusyTime;

use super::connections::ListenerCountersSnapshot;
use super::quota_usage::{QuotaMetricsKind, QuotaUsageSnapshot};
use super::requests::{
    REQUEST_TIMES, RequestTypeMetricLabel, RequestTypeMetricsSnapshot, TOTAL_TIME,
};
use super::scalars::{ShardCounterKind, ShardGaugeKind};
use super::snapshot::ShardCountersSnapshot;
use super::topics::{TopicCounterKind, sum_by_topic};
use super::windows::WindowedHistogramSnapshot;

#[rustfmt::skip]
const TOPIC_SERIES: [(TopicCounterKind, MetricSeries); 10] = [
    (TopicCounterKind::BytesIn, MetricSeries::BytesIn),
    (TopicCounterKind::MessagesIn, MetricSeries::MessagesIn),
    (TopicCounterKind::BytesOut, MetricSeries::BytesOut),
    (TopicCounterKind::BytesRejected, MetricSeries::BytesRejected),
    (TopicCounterKind::TotalProduceRequests, MetricSeries::TotalProduceRequests),
    (TopicCounterKind::FailedProduceRequests, MetricSeries::FailedProduceRequests),
    (TopicCounterKind::TotalFetchRequests, MetricSeries::TotalFetchRequests),
    (TopicCounterKind::FailedFetchRequests, MetricSeries::FailedFetchRequests),
    (TopicCounterKind::ProduceMessageConversions, MetricSeries::ProduceMessageConversions),
    (TopicCounterKind::FetchMessageConversions, MetricSeries::FetchMessageConversions),
];

/// In the order of [`RequestTypeMetricsSnapshot::times`].
const TIME_SERIES: [MetricSeries; REQUEST_TIMES] = [
    MetricSeries::RequestQueueTime,
    MetricSeries::RequestLocalTime,
    MetricSeries::RequestRemoteTime,
    MetricSeries::ResponseQueueTime,
    MetricSeries::ResponseSendTime,
    MetricSeries::RequestTotalTime,
];

/// Dashboards query these, so they have times before their first request.
const REQUESTS_ALWAYS_LISTED: [RequestTypeMetricLabel; 6] = [
    RequestTypeMetricLabel::Api(ApiKey::Produce),
    RequestTypeMetricLabel::Api(ApiKey::Fetch),
    RequestTypeMetricLabel::FetchConsumer,
    RequestTypeMetricLabel::FetchFollower,
    RequestTypeMetricLabel::Api(ApiKey::Metadata),
    RequestTypeMetricLabel::Api(ApiKey::OffsetCommit),
];

/// Adds all series that shards count. `shards` and the names of the `listeners` are in the order of their numbers.
pub fn add_samples(
    samples: &mut MetricSamplesOfScrape,
    shards: &[ShardCountersSnapshot],
    listeners: &[Arc<str>],
    detail: MetricsDetailLevel,
) {
    if shards.is_empty() {
        return;
    }
    add_topics(samples, shards, detail);
    add_requests(samples, shards);
    add_deprecated_requests(samples, shards);
    for (number, name) in listeners.iter().enumerate() {
        add_listener(samples, shards, number, name);
    }
    add_quotas(samples, shards);
    add_sums(samples, shards);
    let memory = shards[0].request_memory;
    samples.add(MetricSeries::RequestMemoryBytes, &[], memory.in_use_bytes());
    samples.add(
        MetricSeries::RequestMemoryLimitBytes,
        &[],
        memory.limit_bytes(),
    );
    add_idle_shares(samples, shards);
    for (number, shard) in shards.iter().enumerate() {
        add_shard(samples, number, shard);
    }
}

fn add_topics(
    samples: &mut MetricSamplesOfScrape,
    shards: &[ShardCountersSnapshot],
    detail: MetricsDetailLevel,
) {
    let topics = match detail {
        MetricsDetailLevel::Broker => BTreeMap::new(),
        MetricsDetailLevel::Topic | MetricsDetailLevel::Partition => {
            sum_by_topic(shards.iter().flat_map(|shard| &shard.topics))
        }
    };
    for (kind, series) in TOPIC_SERIES {
        let of_broker = shards.iter().map(|shard| shard.all_topics[kind as usize]);
        samples.add(series, &[], of_broker.sum::<u64>());
        for (name, values) in &topics {
            samples.add(series, &[(*name).into()], values[kind as usize]);
        }
    }
}

fn add_requests(samples: &mut MetricSamplesOfScrape, shards: &[ShardCountersSnapshot]) {
    let mut sums = BTreeMap::from(REQUESTS_ALWAYS_LISTED.map(|it| (it, Default::default())));
    for (kind, counted) in shards.iter().flat_map(|shard| &shard.requests) {
        RequestTypeMetricsSnapshot::add(sums.entry(*kind).or_default(), counted);
        if kind.api() == ApiKey::Fetch {
            let all_fetches = sums.entry(RequestTypeMetricLabel::Api(ApiKey::Fetch));
            all_fetches.or_default().add(counted);
        }
    }
    for (kind, sum) in &sums {
        let request = MetricLabelValue::from(kind.name());
        for (version, count) in sum.by_version.iter().enumerate() {
            if *count > 0 {
                samples.add(MetricSeries::Requests, &[request, version.into()], *count);
            }
        }
        for (series, time) in TIME_SERIES.into_iter().zip(&sum.times) {
            samples.add_quantiles(series, &[request], &time.recent, &time.since_start);
        }
        let total = &sum.times[TOTAL_TIME].since_start;
        samples.add_histogram(MetricSeries::RequestDuration, &[request], total);
    }
    let mut errors = BTreeMap::<_, u64>::new();
    for (api, code, count) in shards.iter().flat_map(|shard| &shard.errors) {
        *errors.entry((api, code)).or_default() += count;
    }
    for ((api, code), count) in errors {
        let labels = [api.name().into(), code.name().into()];
        samples.add(MetricSeries::RequestErrors, &labels, count);
    }
}

fn add_deprecated_requests(samples: &mut MetricSamplesOfScrape, shards: &[ShardCountersSnapshot]) {
    let mut rates = BTreeMap::<_, f64>::new();
    for clients in shards.iter().flat_map(|shard| &shard.client_software) {
        for (api, version, rate) in &clients.deprecated {
            *rates.entry((api, version, &clients.software)).or_default() += rate;
        }
    }
    for ((api, version, software), rate) in rates {
        let labels = [
            api.name().into(),
            (*version).into(),
            (&*software.name).into(),
            (&*software.version).into(),
        ];
        samples.add(MetricSeries::DeprecatedRequestRate, &labels, rate);
    }
}

fn add_listener(
    samples: &mut MetricSamplesOfScrape,
    shards: &[ShardCountersSnapshot],
    number: usize,
    name: &str,
) {
    let (listener, unused) = (name.into(), ListenerCountersSnapshot::default());
    let (mut succeeded, mut failed, mut blocked) = (0, 0, Duration::ZERO);
    for (processor, shard) in shards.iter().enumerate() {
        let labels = [listener, processor.into()];
        let counted = shard.listeners.get(number).unwrap_or(&unused);
        let (created, closed) = (counted.created_per_second, counted.closed_per_second);
        samples.add(MetricSeries::ConnectionCreationRate, &labels, created);
        samples.add(MetricSeries::ConnectionCloseRate, &labels, closed);
        succeeded += counted.logins_succeeded;
        failed += counted.logins_failed;
        blocked += counted.acceptor_blocked;
        let mut open = 0;
        for clients in &shard.client_software {
            if clients.listener == number && clients.connections > 0 {
                let (name, version) = (&*clients.software.name, &*clients.software.version);
                let labels = [listener, processor.into(), name.into(), version.into()];
                samples.add(
                    MetricSeries::ConnectionsBySoftware,
                    &labels,
                    clients.connections,
                );
                open += clients.connections;
            }
        }
        samples.add(MetricSeries::ConnectionCount, &labels, open);
    }
    samples.add(
        MetricSeries::Logins,
        &[listener, "success".into()],
        succeeded,
    );
    samples.add(MetricSeries::Logins, &[listener, "failure".into()], failed);
    let blocked_ns = blocked.as_nanos() as u64;
    samples.add(MetricSeries::AcceptorBlockedNanos, &[listener], blocked_ns);
}

fn add_quotas(samples: &mut MetricSamplesOfScrape, shards: &[ShardCountersSnapshot]) {
    const NANOS_PER_PERCENT: f64 = 1e7;
    let mut sums = BTreeMap::<_, QuotaUsageSnapshot>::new();
    for (key, usage) in shards.iter().flat_map(|shard| &shard.quota_usage) {
        let sum = sums.entry(key).or_default();
        sum.used_per_second += usage.used_per_second;
        sum.throttles += usage.throttles;
        sum.throttle_time_us += usage.throttle_time_us;
    }
    for (key, sum) in sums {
        let (rate_series, unit, throttle_series) = match key.kind {
            QuotaMetricsKind::Produce => (
                MetricSeries::ProduceQuotaByteRate,
                1.0,
                MetricSeries::ProduceQuotaThrottleTime,
            ),
            QuotaMetricsKind::Fetch => (
                MetricSeries::FetchQuotaByteRate,
                1.0,
                MetricSeries::FetchQuotaThrottleTime,
            ),
            QuotaMetricsKind::Request => (
                MetricSeries::RequestQuotaTime,
                NANOS_PER_PERCENT,
                MetricSeries::RequestQuotaThrottleTime,
            ),
        };
        let labels = [(&*key.user).into(), (&*key.client_id).into()];
        samples.add(rate_series, &labels, sum.used_per_second / unit);
        // NaN without a throttled request, as in Kafka.
        let mean_ms = sum.throttle_time_us as f64 / 1000.0 / sum.throttles as f64;
        samples.add(throttle_series, &labels, mean_ms);
    }
}

/// The series that are one sum over the shards.
fn add_sums(samples: &mut MetricSamplesOfScrape, shards: &[ShardCountersSnapshot]) {
    use {MetricSeries as Series, ShardCounterKind as Counter, ShardGaugeKind as Gauge};
    let count = |kind: Counter| {
        shards
            .iter()
            .map(|it| it.counts[kind as usize])
            .sum::<u64>()
    };
    let gauge = |kind: Gauge| {
        shards
            .iter()
            .map(|it| it.gauges[kind as usize])
            .sum::<u64>()
    };
    #[rustfmt::skip]
    let without_label = [
        (Series::ReplicationBytesIn, count(Counter::ReplicationBytesIn)),
        (Series::ReplicationBytesOut, count(Counter::ReplicationBytesOut)),
        (Series::IncrementalFetchSessionEvictions, count(Counter::FetchSessionEvictions)),
        (Series::IncrementalFetchSessions, gauge(Gauge::FetchSessions)),
        (Series::ShareRecordsInFlight, gauge(Gauge::ShareRecordsInFlight)),
        (Series::ShareLockTimeouts, count(Counter::ShareLocksExpired)),
        (Series::ShareExhaustedRecords, count(Counter::ShareExhausted)),
        (Series::ShareDroppedDeadLetters, count(Counter::ShareDeadLettersDropped)),
        (Series::RequestQueueSize, gauge(Gauge::QueuedRequests)),
        (Series::ResponseQueueSize, gauge(Gauge::QueuedResponses)),
    ];
    for (series, sum) in without_label {
        samples.add(series, &[], sum);
    }
    #[rustfmt::skip]
    let with_label = [
        (Series::Authorizations, "allowed", count(Counter::AuthorizationsAllowed)),
        (Series::Authorizations, "denied", count(Counter::AuthorizationsDenied)),
        (Series::RecordAcknowledgements, "Accept", count(Counter::ShareAccepted)),
        (Series::RecordAcknowledgements, "Release", count(Counter::ShareReleased)),
        (Series::RecordAcknowledgements, "Reject", count(Counter::ShareRejected)),
        (Series::RecordAcknowledgements, "Renew", count(Counter::ShareRenewed)),
        (Series::PurgatorySize, "Produce", gauge(Gauge::DelayedProduces)),
        (Series::PurgatorySize, "Fetch", gauge(Gauge::DelayedFetches)),
    ];
    for (series, label, sum) in with_label {
        samples.add(series, &[label.into()], sum);
    }
    samples.count_omitted(gauge(Gauge::QuotasWithoutSeries));

    let mut flushes = WindowedHistogramSnapshot::default();
    shards.iter().for_each(|shard| flushes.add(&shard.flushes));
    samples.add_quantiles(
        Series::LogFlushTime,
        &[],
        &flushes.recent,
        &flushes.since_start,
    );
    samples.add_histogram(Series::DiskSyncDuration, &[], &flushes.since_start);
}

/// Shards do the work of both of Kafka's thread pools, so both have the same share.
fn add_idle_shares(samples: &mut MetricSamplesOfScrape, shards: &[ShardCountersSnapshot]) {
    let mean = |of: &dyn Fn(&ShardCountersSnapshot) -> f64| {
        shards.iter().map(of).sum::<f64>() / shards.len() as f64
    };
    let idle = |time: RuntimeBusyTime| time.elapsed.saturating_sub(time.busy);
    let share = |time: RuntimeBusyTime| match time.elapsed.is_zero() {
        true => 1.0,
        false => idle(time).div_duration_f64(time.elapsed),
    };
    let recently = mean(&|shard| share(shard.busy_recently));
    let since_start = mean(&|shard| share(shard.busy_since_start));
    let idle_ns = mean(&|shard| idle(shard.busy_since_start).as_nanos() as f64);
    samples.add(MetricSeries::NetworkProcessorIdle, &[], recently);
    samples.add(MetricSeries::RequestHandlerIdleLastMinute, &[], recently);
    samples.add(MetricSeries::RequestHandlerIdleSinceStart, &[], since_start);
    samples.add(MetricSeries::RequestHandlerIdleNanos, &[], idle_ns as u64);
}

fn add_shard(samples: &mut MetricSamplesOfScrape, number: usize, shard: &ShardCountersSnapshot) {
    let labels = [number.into()];
    let responses = shard.gauges[ShardGaugeKind::QueuedResponses as usize];
    let delayed_messages = shard.counts[ShardCounterKind::MessagesDelayedByMailbox as usize];
    let messages = shard.counts[ShardCounterKind::MessagesSent as usize];
    let moves = shard.counts[ShardCounterKind::ConnectionsMovedAway as usize];
    samples.add(MetricSeries::ShardConnectionMoves, &labels, moves);
    samples.add(MetricSeries::ResponseQueueSize, &labels, responses);
    samples.add(
        MetricSeries::ShardBusySeconds,
        &labels,
        shard.busy_since_start.busy,
    );
    samples.add_histogram(MetricSeries::ShardTurnDuration, &labels, &shard.turns);
    samples.add(MetricSeries::ShardMailboxFull, &labels, delayed_messages);
    samples.add(MetricSeries::ShardMessages, &labels, messages);
}
