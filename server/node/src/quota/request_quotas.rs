//! Counts one request for the quotas of its client, and writes the throttle time into its response.
//!
//! If several quotas are exceeded, the longest delay applies. Requests between brokers are exempt, unless they are
//! refused.

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use controller::quotas::levels::ClientQuotaKind;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::wire::WireEncoder;

use super::bucket::QuotaBucketWithLimit;
use super::client_quotas::ResolvedQuotasOfClient;
use super::connection_throttle::{
    RequestAttributesForQuotas, SharedConnectionThrottleState, THROTTLE_TIME_MAX,
};
use super::mutation_quota::{ControllerMutationQuota, ControllerMutationQuotaCharge};
use super::shard_quotas::ShardQuotas;

/// A fetch reserves its bytes only if the earlier reservations are due within this time. With more consumers
/// than that allows, waits would otherwise outlast their timeouts.
const RESERVATIONS_AHEAD_MAX: Duration = Duration::from_secs(10);

/// The quotas of a request. The default is none.
#[derive(Clone, Default)]
pub struct QuotasOfRequest(Option<Rc<RequestQuotaAccountingState>>);

struct RequestQuotaAccountingState {
    connection: Rc<SharedConnectionThrottleState>,
    client: Rc<ResolvedQuotasOfClient>,
    api: ApiKey,
    mutations: Option<ControllerMutationQuota>,
    is_from_broker: Cell<bool>,
    /// The bytes of records that a fetch has counted, if it found any.
    counted_fetch_bytes: Cell<Option<usize>>,
    /// The longest delay so far.
    throttle_time: Cell<Duration>,
}

/// Whether a fetch sends the records that it has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchThrottleDecision {
    Send,
    /// The response has no partitions, only the throttle time.
    Withhold,
}

impl QuotasOfRequest {
    pub(super) fn begin(
        connection: Rc<SharedConnectionThrottleState>,
        client: Rc<ResolvedQuotasOfClient>,
        begun: &RequestAttributesForQuotas<'_>,
        now: Instant,
    ) -> QuotasOfRequest {
        let mutations = client.mutations.as_ref();
        let request = RequestQuotaAccountingState {
            mutations: mutations
                .and_then(|quota| ControllerMutationQuota::of(quota, begun.api, begun.version)),
            connection,
            client,
            api: begun.api,
            is_from_broker: Cell::new(is_between_brokers(begun.api)),
            counted_fetch_bytes: Cell::new(None),
            throttle_time: Cell::new(Duration::ZERO),
        };
        if begun.api == ApiKey::Produce
            && let Some(quota) = &request.client.producer_bytes
        {
            let delay = quota.record(begun.bytes as f64, now);
            (request.client).count_usage(ClientQuotaKind::ProducerBytes, |it| {
                it.on_used(begun.bytes as u64)
            });
            request.throttle(ClientQuotaKind::ProducerBytes, delay, now);
        }
        // What is known only with the response has to be counted before the next request begins. Requests may
        // overlap while much of their time is left.
        let time = request.client.request_time.as_ref();
        request.connection.is_serial.set(
            request.fetch_quota().is_some()
                || request.mutations.is_some()
                || time.is_some_and(|time| time.quota.is_nearly_exceeded(now)),
        );
        QuotasOfRequest(Some(Rc::new(request)))
    }

    /// Marks a fetch as that of an authorized follower, which has its own throttles.
    pub fn exempt_follower(&self) {
        if let Some(request) = &self.0 {
            request.is_from_broker.set(true);
        }
    }

    /// The most that a fetch may read: what it has reserved, or what the quota allows at once.
    pub fn fetch_bytes_max(&self) -> usize {
        let Some((request, quota)) = self.of_fetch() else {
            return usize::MAX;
        };
        let limit = quota.limit();
        let burst_bytes = (limit.per_second * limit.burst.as_secs_f64()) as usize;
        let reserved = request.connection.reserved_fetch_bytes.get();
        reserved.unwrap_or(burst_bytes)
    }

    /// Counts the records that a fetch has found; `bytes` returns their size.
    ///
    /// As in Kafka, a fetch that exceeds the quota returns nothing. Unlike there, its bytes stay counted, and the
    /// connection's next fetch gets them. So consumers that share a quota are served in turn, and a batch that is
    /// larger than the burst is served at all.
    pub fn admit_fetch(
        &self,
        bytes: impl FnOnce() -> usize,
        now: Instant,
    ) -> FetchThrottleDecision {
        let Some((request, quota)) = self.of_fetch() else {
            return FetchThrottleDecision::Send;
        };
        let bytes = bytes();
        if bytes == 0 {
            return FetchThrottleDecision::Send;
        }
        let reserved = &request.connection.reserved_fetch_bytes;
        if let Some(counted) = reserved.take() {
            request.counted_fetch_bytes.set(Some(counted));
            return FetchThrottleDecision::Send;
        }
        let delay = match quota.record_unless_exceeded(bytes as f64, RESERVATIONS_AHEAD_MAX, now) {
            Ok(Duration::ZERO) => {
                request.counted_fetch_bytes.set(Some(bytes));
                return FetchThrottleDecision::Send;
            }
            Ok(delay) => {
                reserved.set(Some(bytes));
                delay
            }
            Err(delay) => delay,
        };
        request.counted_fetch_bytes.set(Some(0));
        request.throttle(ClientQuotaKind::ConsumerBytes, delay, now);
        FetchThrottleDecision::Withhold
    }

    /// Counts the records that a ShareFetch has acquired. Its connection is not held, since their acknowledgements must arrive in time.
    /// Returns the delay of its next records.
    pub fn count_acquired(&self, bytes: u32, now: Instant) -> Duration {
        let Some((request, quota)) = self.of_fetch() else {
            return Duration::ZERO;
        };
        let (kind, delay) = (
            ClientQuotaKind::ConsumerBytes,
            quota.record(bytes.into(), now),
        );
        request
            .client
            .count_usage(kind, |it| it.on_used(bytes.into()));
        if !delay.is_zero() {
            request
                .client
                .count_usage(kind, |it| it.on_throttled(delay));
            request
                .connection
                .log_delay(&request.client, kind, delay, now);
        }
        delay.min(THROTTLE_TIME_MAX)
    }

    /// When a ShareFetch may acquire records again, if not now.
    pub fn acquires_from(&self, now: Instant) -> Option<Instant> {
        let excess = self.of_fetch()?.1.excess(now);
        (!excess.is_zero()).then(|| now + excess.min(THROTTLE_TIME_MAX))
    }

    /// The quota for a change of topics that the request makes.
    pub fn mutations(&self) -> Option<ControllerMutationQuotaCharge> {
        Some(self.0.as_ref()?.mutations.as_ref()?.counter())
    }

    /// Holds the connection for the throttle time of the controller that the request was forwarded to. That is the
    /// controller's own count of one of the client's quotas.
    pub fn throttle_for_controller(&self, delay: Duration, now: Instant) {
        let Some(request) = &self.0 else {
            return;
        };
        let kind = match request.mutations {
            Some(_) => ClientQuotaKind::ControllerMutations,
            None => ClientQuotaKind::RequestPercentage,
        };
        request.throttle(kind, delay, now);
    }

    /// Counts the rest of the request, holds the connection if a quota is exceeded, and writes the throttle time into
    /// the complete response.
    #[inline]
    pub fn complete(&self, response: &mut WireEncoder) {
        if self.0.is_some() {
            self.complete_at(response, ring::timer::now());
        }
    }

    pub(super) fn complete_at(&self, response: &mut WireEncoder, now: Instant) {
        let Some(request) = &self.0 else {
            return;
        };
        request.count_fetch_response(response.wire_len(), now);
        request.count_time(response, now);
        if let Some(mutations) = &request.mutations {
            request.throttle(
                ClientQuotaKind::ControllerMutations,
                mutations.delay(now),
                now,
            );
        }
        // Rounded up, since Java's consumer takes an empty response without a throttle time for an error.
        let time_ms = request.throttle_time.get().as_nanos().div_ceil(1_000_000);
        response.set_throttle_time_ms(time_ms as i32);
    }

    /// The delay that the complete response states.
    #[inline]
    pub fn throttle_time(&self) -> Duration {
        (self.0.as_ref()).map_or(Duration::ZERO, |it| it.throttle_time.get())
    }

    /// Runs a step of the request, whose time is measured if the client has a quota for it.
    #[inline]
    pub fn measure<T>(&self, shard: &ShardQuotas, step: impl FnOnce() -> T) -> T {
        match self
            .0
            .as_ref()
            .and_then(|it| it.client.request_time.as_ref())
        {
            None => step(),
            Some(time) => shard.while_measuring(&time.uncounted, || time.run(step)),
        }
    }

    /// As in Kafka, the time of a produce request with acks=0 does not count.
    pub fn exempt_time(&self) {
        if let Some(time) = self
            .0
            .as_ref()
            .and_then(|it| it.client.request_time.as_ref())
        {
            time.discard();
        }
    }

    fn of_fetch(&self) -> Option<(&RequestQuotaAccountingState, &QuotaBucketWithLimit)> {
        let request = self.0.as_deref()?;
        Some((request, request.fetch_quota()?))
    }
}

impl RequestQuotaAccountingState {
    /// The quota of a consumer's fetch.
    fn fetch_quota(&self) -> Option<&QuotaBucketWithLimit> {
        let applies =
            matches!(self.api, ApiKey::Fetch | ApiKey::ShareFetch) && !self.is_from_broker.get();
        self.client.consumer_bytes.as_ref().filter(|_| applies)
    }

    /// Counts what a fetch response has besides its counted records. That delays only fetches that found no
    /// records; for others the next fetch waits.
    fn count_fetch_response(&self, bytes: usize, now: Instant) {
        let Some(quota) = self.fetch_quota().filter(|_| self.api == ApiKey::Fetch) else {
            return;
        };
        (self.client).count_usage(ClientQuotaKind::ConsumerBytes, |it| {
            it.on_used(bytes as u64)
        });
        let counted = self.counted_fetch_bytes.get();
        let delay = quota.record(bytes.saturating_sub(counted.unwrap_or(0)) as f64, now);
        if counted.is_none() {
            self.throttle(ClientQuotaKind::ConsumerBytes, delay, now);
        }
    }

    fn count_time(&self, response: &WireEncoder, now: Instant) {
        let Some(time) = &self.client.request_time else {
            return;
        };
        let errors = response.error_codes();
        let is_refused = errors.contains(ErrorCode::ClusterAuthorizationFailed);
        if self.is_from_broker.get() && !is_refused {
            return time.discard();
        }
        let delay = time.count(now).min(self.client.windows.size);
        self.throttle(ClientQuotaKind::RequestPercentage, delay, now);
    }

    fn throttle(&self, kind: ClientQuotaKind, delay: Duration, now: Instant) {
        if delay.is_zero() {
            return;
        }
        let delay = delay.min(THROTTLE_TIME_MAX);
        self.throttle_time.set(self.throttle_time.get().max(delay));
        self.client.count_usage(kind, |it| it.on_throttled(delay));
        self.connection.hold(&self.client, kind, delay, now);
    }
}

/// Whether only brokers and controllers send such requests.
pub fn is_between_brokers(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::LeaderAndIsr
            | ApiKey::StopReplica
            | ApiKey::UpdateMetadata
            | ApiKey::ControlledShutdown
            | ApiKey::Vote
            | ApiKey::BeginQuorumEpoch
            | ApiKey::EndQuorumEpoch
            | ApiKey::FetchSnapshot
            | ApiKey::UpdateRaftVoter
            | ApiKey::BrokerRegistration
            | ApiKey::BrokerHeartbeat
            | ApiKey::ControllerRegistration
            | ApiKey::AssignReplicasToDirs
            | ApiKey::WriteTxnMarkers
            | ApiKey::AlterPartition
            | ApiKey::AllocateProducerIds
            | ApiKey::InitializeShareGroupState
            | ApiKey::ReadShareGroupState
            | ApiKey::WriteShareGroupState
            | ApiKey::DeleteShareGroupState
            | ApiKey::ReadShareGroupStateSummary
            | ApiKey::Envelope
    )
}
