//! Counts requests by API and version, the error codes of their responses, and the five phases of their time.
//!
//! | phase | ends | the time is |
//! |---|---|---|
//! | | with the frame's last byte | that of the turn, at which the kernel returned it |
//! | request queue | when the handler starts | the runtime's latest |
//! | local and remote | with the handler's outcome | read; for Produce the runtime's latest, which is from the end of its write |
//! | response queue | when sending begins | the runtime's latest |
//! | response send | when the socket has the last byte | read, once for responses that are sent together |
//!
//! Produce and Fetch note their remote time; the local time is the rest. Other APIs that wait for replicas, members
//! or the controller have remote time from their handler's first wait on, as in Kafka.

use std::cell::{Cell, OnceCell};
use std::time::{Duration, Instant};

use protocol::api::{API_TABLE, ApiKey};
use protocol::error::{ErrorCode, ResponseErrorCodeCounts};
use status::traffic::Traffic;

use super::scalars::{ShardGaugeGuard, ShardGaugeKind, ShardLocalCounter};
use super::windows::{WindowedDurationHistogram, WindowedHistogramSnapshot};
use super::with_counters;

/// The five phases and the total.
pub(super) const REQUEST_TIMES: usize = 6;
/// The index of the total among them.
pub(super) const TOTAL_TIME: usize = 5;

/// What the label `request` names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestTypeMetricLabel {
    /// For Fetch, only the sum of the next two.
    Api(ApiKey),
    FetchConsumer,
    FetchFollower,
    /// An AddPartitionsToTxn request that only verifies (KIP-890).
    AddPartitionsToTxnVerification,
}

impl RequestTypeMetricLabel {
    const BEYOND_APIS: [Self; 3] = [
        Self::FetchConsumer,
        Self::FetchFollower,
        Self::AddPartitionsToTxnVerification,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Api(api) => api.name(),
            Self::FetchConsumer => "FetchConsumer",
            Self::FetchFollower => "FetchFollower",
            Self::AddPartitionsToTxnVerification => "AddPartitionsToTxnVerification",
        }
    }

    pub(super) fn api(self) -> ApiKey {
        match self {
            Self::Api(api) => api,
            Self::FetchConsumer | Self::FetchFollower => ApiKey::Fetch,
            Self::AddPartitionsToTxnVerification => ApiKey::AddPartitionsToTxn,
        }
    }

    /// In the order of [`Self::index`].
    fn all() -> impl Iterator<Item = Self> {
        let apis = API_TABLE.iter().map(|spec| Self::Api(spec.key));
        apis.chain(Self::BEYOND_APIS)
    }

    fn index(self) -> usize {
        match self {
            Self::Api(api) => api as usize,
            Self::FetchConsumer => API_TABLE.len(),
            Self::FetchFollower => API_TABLE.len() + 1,
            Self::AddPartitionsToTxnVerification => API_TABLE.len() + 2,
        }
    }
}

/// What only the handler knows about a request.
#[derive(Clone, Default)]
pub struct HandlerNotes {
    kind: Cell<Option<RequestTypeMetricLabel>>,
    remote_time: Cell<Duration>,
    traffic: Cell<Traffic>,
}

impl HandlerNotes {
    /// Counts for the request's client.
    #[inline]
    pub fn add_traffic(&self, traffic: Traffic) {
        let mut sum = self.traffic.get();
        sum += traffic;
        self.traffic.set(sum);
    }

    /// A quota delays the client. The longest delay applies.
    #[inline]
    pub fn on_throttled(&self, delay: Duration) {
        self.traffic.update(|it| Traffic {
            throttle_ms: it.throttle_ms.max(delay.as_secs_f64() * 1000.0),
            ..it
        });
    }

    /// All that was counted for the request's client.
    pub fn traffic(&self) -> Traffic {
        self.traffic.get()
    }

    /// Counts the request under another name than that of its API.
    pub fn count_as(&self, kind: RequestTypeMetricLabel) {
        self.kind.set(Some(kind));
    }

    /// Whether the request counts as a follower's fetch.
    pub fn is_of_follower(&self) -> bool {
        self.kind.get() == Some(RequestTypeMetricLabel::FetchFollower)
    }

    /// A partition has waited for other brokers. The partitions of a request wait at the same time.
    pub fn on_partition_waited(&self, time: Duration) {
        self.remote_time.set(self.remote_time.get().max(time));
    }

    /// A fetch has waited for records.
    pub fn on_fetch_waited(&self, time: Duration) {
        self.remote_time.set(self.remote_time.get() + time);
    }
}

/// One wait of a fetch for records.
pub struct DelayedFetchTime {
    began: Instant,
    _delayed: ShardGaugeGuard,
}

impl DelayedFetchTime {
    pub fn begin() -> DelayedFetchTime {
        DelayedFetchTime {
            began: ring::timer::read_clock(),
            _delayed: ShardGaugeGuard::new(ShardGaugeKind::DelayedFetches),
        }
    }

    pub fn end(self) -> Duration {
        ring::timer::latest().saturating_duration_since(self.began)
    }
}

/// The time of a complete request whose handler has not started.
pub struct QueuedRequestTimes {
    received_at: Instant,
    _queued: ShardGaugeGuard,
}

impl QueuedRequestTimes {
    pub fn new(received_at: Instant) -> QueuedRequestTimes {
        QueuedRequestTimes {
            received_at,
            _queued: ShardGaugeGuard::new(ShardGaugeKind::QueuedRequests),
        }
    }

    /// The handler starts now.
    pub fn start(self, api: ApiKey, version: i16) -> RunningRequestTimes {
        RunningRequestTimes {
            api,
            version,
            received_at: self.received_at,
            started_at: ring::timer::latest(),
            waits_since: None,
        }
    }
}

/// The times of a request whose handler runs.
pub struct RunningRequestTimes {
    api: ApiKey,
    version: i16,
    received_at: Instant,
    started_at: Instant,
    waits_since: Option<Instant>,
}

impl RunningRequestTimes {
    /// The handler has to wait.
    #[inline]
    pub fn on_wait(&mut self) {
        if waits_for_others(self.api) && self.waits_since.is_none() {
            self.waits_since = Some(ring::timer::read_clock());
        }
    }

    /// The handler has its outcome now.
    pub fn complete(self, notes: &HandlerNotes) -> CompletedRequestTimes {
        let completed_at = match self.api {
            ApiKey::Produce => ring::timer::latest(),
            _ => ring::timer::read_clock(),
        };
        let of_api = match self.api {
            ApiKey::Fetch => RequestTypeMetricLabel::FetchConsumer,
            api => RequestTypeMetricLabel::Api(api),
        };
        CompletedRequestTimes {
            kind: notes.kind.get().unwrap_or(of_api),
            version: self.version,
            received_at: self.received_at,
            started_at: self.started_at,
            completed_at,
            remote_time: match self.waits_since {
                Some(since) => completed_at.saturating_duration_since(since),
                None => notes.remote_time.get(),
            },
            sending_since: None,
            _queued: ShardGaugeGuard::new(ShardGaugeKind::QueuedResponses),
        }
    }
}

/// Whether a handler that waits does so for replicas, for members of a group or for the controller.
#[inline]
fn waits_for_others(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::JoinGroup
            | ApiKey::SyncGroup
            | ApiKey::OffsetCommit
            | ApiKey::TxnOffsetCommit
            | ApiKey::InitProducerId
            | ApiKey::AddPartitionsToTxn
            | ApiKey::AddOffsetsToTxn
            | ApiKey::EndTxn
            | ApiKey::WriteTxnMarkers
            | ApiKey::DeleteRecords
            | ApiKey::CreateTopics
            | ApiKey::DeleteTopics
            | ApiKey::CreatePartitions
            | ApiKey::ElectLeaders
            | ApiKey::AlterPartitionReassignments
            | ApiKey::ListPartitionReassignments
            | ApiKey::ControlledShutdown
            | ApiKey::AlterPartition
            | ApiKey::AllocateProducerIds
    )
}

/// The times of a request whose response is not sent yet. It is counted when this is dropped, and so also if its
/// connection ends first. Its last phase ends at [`ring::timer::latest`].
pub struct CompletedRequestTimes {
    kind: RequestTypeMetricLabel,
    version: i16,
    received_at: Instant,
    started_at: Instant,
    completed_at: Instant,
    remote_time: Duration,
    sending_since: Option<Instant>,
    _queued: ShardGaugeGuard,
}

impl CompletedRequestTimes {
    /// The response is given to the socket now.
    pub fn begin_sending(&mut self) {
        self.sending_since = Some(ring::timer::latest());
    }

    fn phases_and_total(&self, ended_at: Instant) -> [Duration; REQUEST_TIMES] {
        let sending_since = self.sending_since.unwrap_or(ended_at);
        let queued = self.started_at.saturating_duration_since(self.received_at);
        let handled = self.completed_at.saturating_duration_since(self.started_at);
        let remote = self.remote_time.min(handled);
        let behind_others = sending_since.saturating_duration_since(self.completed_at);
        let sent = ended_at.saturating_duration_since(sending_since);
        let total = queued + handled + behind_others + sent;
        [queued, handled - remote, remote, behind_others, sent, total]
    }
}

impl Drop for CompletedRequestTimes {
    fn drop(&mut self) {
        let times = self.phases_and_total(ring::timer::latest());
        with_counters(|counters| counters.requests.record(self.kind, self.version, &times));
    }
}

/// Counts the error codes of a response.
pub fn count_error_codes(api: ApiKey, codes: &ResponseErrorCodeCounts) {
    with_counters(|counters| {
        let new = || ErrorCode::ALL.iter().map(|_| ShardLocalCounter::new());
        let of_api = counters.requests.errors[api as usize].get_or_init(|| new().collect());
        for (code, count) in codes.iter() {
            // The codes are consecutive, from -1.
            of_api[(code.code() + 1) as usize].add(u64::from(count));
        }
    });
}

/// The request counters of a shard. Those of an API exist from its first request on.
pub(super) struct ShardRequestCounters {
    by_kind: Box<[OnceCell<Box<RequestTypeCountsAndTimes>>]>,
    /// By API, in the order of [`ErrorCode::ALL`].
    errors: Box<[OnceCell<Box<[ShardLocalCounter]>>]>,
}

struct RequestTypeCountsAndTimes {
    by_version: Box<[ShardLocalCounter]>,
    times: [WindowedDurationHistogram; REQUEST_TIMES],
}

/// A copy of the counters of one kind of request, or the sum of several.
#[derive(Clone, Debug, Default)]
pub(super) struct RequestTypeMetricsSnapshot {
    pub by_version: Vec<u64>,
    /// Request queue, local, remote, response queue, response send, total.
    pub times: [WindowedHistogramSnapshot; REQUEST_TIMES],
}

impl ShardRequestCounters {
    pub fn new() -> ShardRequestCounters {
        ShardRequestCounters {
            by_kind: RequestTypeMetricLabel::all()
                .map(|_| OnceCell::new())
                .collect(),
            errors: API_TABLE.iter().map(|_| OnceCell::new()).collect(),
        }
    }

    pub fn advance_windows(&self, now: Instant) {
        for counters in self.by_kind.iter().filter_map(OnceCell::get) {
            counters.times.iter().for_each(|time| time.advance(now));
        }
    }

    /// The kinds that have been used.
    pub fn snapshot(&self) -> Vec<(RequestTypeMetricLabel, RequestTypeMetricsSnapshot)> {
        let copy = |counters: &RequestTypeCountsAndTimes| RequestTypeMetricsSnapshot {
            by_version: counters.by_version.iter().map(|it| it.get()).collect(),
            times: counters.times.each_ref().map(|it| it.snapshot()),
        };
        let all = RequestTypeMetricLabel::all().zip(&self.by_kind);
        all.filter_map(|(kind, counters)| Some((kind, copy(counters.get()?))))
            .collect()
    }

    /// The error codes that have been in responses.
    pub fn error_counts(&self) -> Vec<(ApiKey, ErrorCode, u64)> {
        let mut counts = Vec::new();
        for (spec, of_api) in API_TABLE.iter().zip(&self.errors) {
            let codes = ErrorCode::ALL
                .iter()
                .zip(of_api.get().into_iter().flatten());
            let used = codes.filter(|(_, count)| count.get() > 0);
            counts.extend(used.map(|(code, count)| (spec.key, *code, count.get())));
        }
        counts
    }

    fn record(
        &self,
        kind: RequestTypeMetricLabel,
        version: i16,
        times: &[Duration; REQUEST_TIMES],
    ) {
        let counters =
            self.by_kind[kind.index()].get_or_init(|| RequestTypeCountsAndTimes::new(kind));
        // An ApiVersions request may have any version. It is then answered in version 0.
        let known = counters.by_version.get(version as usize);
        known.unwrap_or(&counters.by_version[0]).add(1);
        for (histogram, time) in counters.times.iter().zip(times) {
            histogram.record(*time);
        }
    }
}

impl RequestTypeCountsAndTimes {
    #[cold]
    fn new(kind: RequestTypeMetricLabel) -> Box<RequestTypeCountsAndTimes> {
        let versions = 0..=kind.api().spec().version_max.max(0);
        Box::new(RequestTypeCountsAndTimes {
            by_version: versions.map(|_| ShardLocalCounter::new()).collect(),
            times: std::array::from_fn(|_| WindowedDurationHistogram::new()),
        })
    }
}

impl RequestTypeMetricsSnapshot {
    pub fn add(&mut self, other: &RequestTypeMetricsSnapshot) {
        let versions = self.by_version.len().max(other.by_version.len());
        self.by_version.resize(versions, 0);
        for (sum, count) in self.by_version.iter_mut().zip(&other.by_version) {
            *sum += count;
        }
        for (sum, time) in self.times.iter_mut().zip(&other.times) {
            sum.add(time);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_its_own_index() {
        for (index, kind) in RequestTypeMetricLabel::all().enumerate() {
            assert_eq!(kind.index(), index, "{kind:?}");
        }
    }

    #[test]
    fn the_phases_add_up_to_the_total() {
        let received_at = Instant::now();
        let at = |ms| received_at + Duration::from_millis(ms);
        let mut times = QueuedRequestTimes::new(received_at)
            .start(ApiKey::Produce, 9)
            .complete(&HandlerNotes::default());
        (times.started_at, times.completed_at) = (at(1), at(7));
        times.remote_time = Duration::from_millis(4);
        times.sending_since = Some(at(15));
        let in_ms = |times: &CompletedRequestTimes| {
            times.phases_and_total(at(31)).map(|time| time.as_millis())
        };
        assert_eq!(in_ms(&times), [1, 2, 4, 8, 16, 31]);
        // Another shard has measured the remote time, and the connection ends before the response is sent.
        (times.remote_time, times.sending_since) = (Duration::from_millis(9), None);
        assert_eq!(in_ms(&times), [1, 0, 6, 24, 0, 31]);
    }

    #[test]
    fn an_unknown_version_counts_as_version_0() {
        for version in [-1, 3, i16::MAX] {
            let times = QueuedRequestTimes::new(Instant::now()).start(ApiKey::ApiVersions, version);
            drop(times.complete(&HandlerNotes::default()));
        }
        let counted = with_counters(|counters| counters.requests.snapshot());
        assert_eq!(counted[0].1.by_version[..4], [2, 0, 0, 1]);
    }
}
