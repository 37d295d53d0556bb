//! The quotas of one user's client id, each with its bucket.

use std::time::{Duration, Instant};

use config::QuotaWindowDurations;
use controller::MetadataImage;
use controller::quotas::levels::{ClientQuotaKind, QuotasMatchingClient};

use super::bucket::{QuotaBucketWithLimit, QuotaRateAndBurst};
use super::bucket_registry::QuotaBucketRegistry;
use super::request_time::RequestTimeQuota;
use crate::metrics::quota_usage::{QuotaMetricsKind, QuotaUsageRecorder};

/// How long bytes beyond the quota delay other connections of the client. Clients that close a throttled
/// connection and send the same again would otherwise add to the debt without end.
const BYTES_EXCESS_MAX: Duration = Duration::from_secs(60);

/// The quotas of a client in one image.
pub(super) struct ResolvedQuotasOfClient {
    /// The name of the principal.
    pub user: Box<str>,
    pub client_id: Box<str>,
    pub windows: QuotaWindowDurations,
    pub producer_bytes: Option<QuotaBucketWithLimit>,
    pub consumer_bytes: Option<QuotaBucketWithLimit>,
    pub request_time: Option<RequestTimeQuota>,
    pub mutations: Option<QuotaBucketWithLimit>,
    produce_usage: Option<QuotaUsageRecorder>,
    fetch_usage: Option<QuotaUsageRecorder>,
}

impl ResolvedQuotasOfClient {
    pub fn new(
        image: &MetadataImage,
        buckets: &QuotaBucketRegistry,
        windows: QuotaWindowDurations,
        (user, client_id): (&str, &str),
        now: Instant,
    ) -> ResolvedQuotasOfClient {
        let matching = QuotasMatchingClient::of(image, user, client_id);
        let quota = |kind| {
            let effective = matching.effective(kind)?;
            let owner = (kind, effective.user, effective.client_id);
            let limit = limit_of(kind, effective.value, windows);
            Some(buckets.quota(owner, (kind, user), limit, now))
        };
        let usage = |kind, series| {
            let effective = matching.effective(kind)?;
            let (user, client_id) = (effective.user, effective.client_id);
            Some(QuotaUsageRecorder::of(
                series,
                user.unwrap_or_default(),
                client_id.unwrap_or_default(),
            ))
        };
        let time_usage = usage(
            ClientQuotaKind::RequestPercentage,
            QuotaMetricsKind::Request,
        );
        ResolvedQuotasOfClient {
            user: user.into(),
            client_id: client_id.into(),
            windows,
            producer_bytes: quota(ClientQuotaKind::ProducerBytes),
            consumer_bytes: quota(ClientQuotaKind::ConsumerBytes),
            request_time: quota(ClientQuotaKind::RequestPercentage)
                .zip(time_usage)
                .map(|(quota, usage)| RequestTimeQuota::new(quota, usage)),
            mutations: quota(ClientQuotaKind::ControllerMutations),
            produce_usage: usage(ClientQuotaKind::ProducerBytes, QuotaMetricsKind::Produce),
            fetch_usage: usage(ClientQuotaKind::ConsumerBytes, QuotaMetricsKind::Fetch),
        }
    }

    /// Counts for the series of one kind, if the client has that quota and the kind has series.
    pub fn count_usage(&self, kind: ClientQuotaKind, count: impl FnOnce(&QuotaUsageRecorder)) {
        let usage = match kind {
            ClientQuotaKind::ProducerBytes => self.produce_usage.as_ref(),
            ClientQuotaKind::ConsumerBytes => self.fetch_usage.as_ref(),
            ClientQuotaKind::RequestPercentage => self.request_time.as_ref().map(|it| &it.usage),
            ClientQuotaKind::ControllerMutations => None,
        };
        if let Some(usage) = usage {
            count(usage);
        }
    }

    /// The limit of one kind, if the client has one.
    pub fn limit(&self, kind: ClientQuotaKind) -> Option<QuotaRateAndBurst> {
        let quota = match kind {
            ClientQuotaKind::ProducerBytes => self.producer_bytes.as_ref(),
            ClientQuotaKind::ConsumerBytes => self.consumer_bytes.as_ref(),
            ClientQuotaKind::RequestPercentage => self.request_time.as_ref().map(|it| &it.quota),
            ClientQuotaKind::ControllerMutations => self.mutations.as_ref(),
        };
        quota.map(QuotaBucketWithLimit::limit)
    }

    /// Whether the client has no quota.
    pub fn is_unlimited(&self) -> bool {
        self.producer_bytes.is_none()
            && self.consumer_bytes.is_none()
            && self.request_time.is_none()
            && self.mutations.is_none()
    }
}

fn limit_of(kind: ClientQuotaKind, value: f64, windows: QuotaWindowDurations) -> QuotaRateAndBurst {
    match kind {
        ClientQuotaKind::ProducerBytes | ClientQuotaKind::ConsumerBytes => QuotaRateAndBurst {
            per_second: value,
            burst: windows.burst,
            excess_max: BYTES_EXCESS_MAX,
        },
        // As in Kafka, a single slow request no longer counts after all windows.
        ClientQuotaKind::RequestPercentage => QuotaRateAndBurst {
            per_second: value / 100.0,
            burst: windows.burst,
            excess_max: windows.burst + windows.size,
        },
        ClientQuotaKind::ControllerMutations => QuotaRateAndBurst {
            per_second: value,
            burst: windows.mutation_burst,
            excess_max: Duration::MAX,
        },
    }
}
