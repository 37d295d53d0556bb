//! The quotas of one connection, and the time until which it is held. It belongs to the connection's shard.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use controller::quotas::levels::ClientQuotaKind;
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use protocol::api::ApiKey;

use super::bucket::QuotaRateAndBurst;
use super::client_quotas::ResolvedQuotasOfClient;
use super::request_quotas::QuotasOfRequest;
use super::shard_quotas::ShardQuotas;

/// The longest throttle time. The end of a held connection may be noticed only after it, and Java's clients wait
/// for all of it even if their quota is raised.
pub(super) const THROTTLE_TIME_MAX: Duration = Duration::from_secs(600);
/// The time between two log lines about one connection.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The state of a connection. It allocates nothing until the node has quotas.
#[derive(Default)]
pub struct ConnectionThrottle(OnceCell<Rc<SharedConnectionThrottleState>>);

/// What a connection shares with its requests.
#[derive(Default)]
pub(super) struct SharedConnectionThrottleState {
    /// The quotas of the last request's client, with the number of their image.
    client: RefCell<Option<(u64, Rc<ResolvedQuotasOfClient>)>>,
    hold: Cell<Option<ConnectionThrottleDeadline>>,
    logged_at: Cell<Option<Instant>>,
    /// Whether the next request waits until all earlier ones are counted.
    pub is_serial: Cell<bool>,
    /// The bytes that a throttled fetch has counted for the next one.
    pub reserved_fetch_bytes: Cell<Option<usize>>,
}

/// The time until which a connection is not read, and the quota that caused it.
#[derive(Clone, Copy)]
struct ConnectionThrottleDeadline {
    until: Instant,
    kind: ClientQuotaKind,
    limit: Option<QuotaRateAndBurst>,
}

/// What quotas need of a request before its handler runs.
pub struct RequestAttributesForQuotas<'a> {
    /// The name of the principal.
    pub user: &'a str,
    pub client_id: &'a str,
    pub api: ApiKey,
    pub version: i16,
    /// The size of the frame.
    pub bytes: usize,
}

impl ConnectionThrottle {
    /// Returns the quotas of a request. The bytes of a produce request are counted at once.
    #[inline]
    pub fn begin(
        &self,
        shard: &ShardQuotas,
        request: &RequestAttributesForQuotas<'_>,
    ) -> QuotasOfRequest {
        match shard.is_empty() && self.0.get().is_none() {
            true => QuotasOfRequest::default(),
            false => self.begin_at(shard, request, ring::timer::now()),
        }
    }

    pub(super) fn begin_at(
        &self,
        shard: &ShardQuotas,
        request: &RequestAttributesForQuotas<'_>,
        now: Instant,
    ) -> QuotasOfRequest {
        let state = self.0.get_or_init(Rc::default);
        state.is_serial.set(false);
        match state.client(shard, request.user, request.client_id, now) {
            Some(client) if !client.is_unlimited() => {
                QuotasOfRequest::begin(state.clone(), client, request, now)
            }
            _ => QuotasOfRequest::default(),
        }
    }

    /// The planned end of the last hold, until [`Self::held_until`] finds that it is over.
    #[inline]
    pub fn planned_end(&self) -> Option<Instant> {
        Some(self.0.get()?.hold.get()?.until)
    }

    /// Whether the next request has to wait for the responses to all earlier ones.
    #[inline]
    pub fn is_serial(&self) -> bool {
        self.0.get().is_some_and(|state| state.is_serial.get())
    }

    /// The end of the hold, or `None` if it is over. It ends early if its quota was raised or removed.
    pub fn held_until(&self, shard: &ShardQuotas, now: Instant) -> Option<Instant> {
        let state = self.0.get()?;
        let hold = state.hold.take().filter(|hold| now < hold.until)?;
        let (_, last) = state.client.borrow().clone()?;
        let current = state.client(shard, &last.user, &last.client_id, now)?;
        if current.limit(hold.kind)?.per_second > hold.limit?.per_second {
            return None;
        }
        state.hold.set(Some(hold));
        Some(hold.until)
    }
}

impl SharedConnectionThrottleState {
    /// Holds the connection for `delay`, which is at most [`THROTTLE_TIME_MAX`].
    pub fn hold(
        &self,
        client: &ResolvedQuotasOfClient,
        kind: ClientQuotaKind,
        delay: Duration,
        now: Instant,
    ) {
        let until = now + delay;
        if self.hold.get().is_none_or(|hold| hold.until < until) {
            let limit = client.limit(kind);
            self.hold
                .set(Some(ConnectionThrottleDeadline { until, kind, limit }));
        }
        self.log_delay(client, kind, delay, now);
    }

    pub fn log_delay(
        &self,
        client: &ResolvedQuotasOfClient,
        kind: ClientQuotaKind,
        delay: Duration,
        now: Instant,
    ) {
        if self
            .logged_at
            .get()
            .is_some_and(|at| now < at + LOG_INTERVAL)
        {
            return;
        }
        self.logged_at.set(Some(now));
        static LINES: LineLimit = LineLimit::few();
        if let Some(more) = LINES.due((&client.user, &client.client_id, kind)) {
            tracing::info!(
                user = %Quoted(&client.user),
                client_id = %Quoted(&client.client_id),
                quota = kind.key(),
                throttle_time_ms = delay.as_millis() as u64,
                "a client exceeds its quota and has to wait{more}"
            );
        }
    }

    /// The quotas of a client, which are looked up only if it or the image has changed.
    fn client(
        &self,
        shard: &ShardQuotas,
        user: &str,
        client_id: &str,
        now: Instant,
    ) -> Option<Rc<ResolvedQuotasOfClient>> {
        let mut known = self.client.borrow_mut();
        let is_current = known.as_ref().is_some_and(|(image_number, client)| {
            *image_number == shard.image_number()
                && *client.user == *user
                && *client.client_id == *client_id
        });
        if !is_current {
            let found = shard.of_client(user, client_id, now);
            *known = found.map(|client| (shard.image_number(), Rc::new(client)));
        }
        known.as_ref().map(|(_, client)| client.clone())
    }
}
