//! A user's connections to the brokers, which calls take turns to use.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use client::{
    ClientResult, ToolBrokerConnection, ToolClientError, ToolClientRequest, ToolClientSettings,
    ToolResponseTimeouts, host_and_port,
};
use protocol::error::ErrorCode;
use security::connector::{ClientSecurityConnector, ClientSideAuthenticationError, is_closed};
use security::principal::KafkaPrincipal;
use security::sasl::SaslMechanismAndCredentials;
use security::tls::{TlsClientContext, TlsServerContext};

use super::WebConsoleClusterAccessContext;
use super::snapshot_cache::WebConsoleSessionResultCaches;

/// For how long a broker that has failed is left out, so that a page does not wait for it in each step.
const FAILURE_KEPT_FOR: Duration = Duration::from_secs(5);
/// The next connection logs in again, so a session ends soon after its password was changed.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(30);
const IDLE_CONNECTIONS_TO_BROKER_MAX: usize = 3;
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The Kafka client of one session.
pub struct WebConsoleSessionKafkaClient {
    /// `None` on a listener without SASL.
    credentials: Option<SaslMechanismAndCredentials>,
    /// Who this node takes the user for. With an authorizer the login sets it.
    pub(super) principal: OnceLock<KafkaPrincipal>,
    /// Whether this node has refused the credentials.
    is_login_rejected: AtomicBool,
    /// By `host:port`.
    pools: Mutex<BTreeMap<String, WebConsoleSessionConnectionsToBroker>>,
    pub(super) snapshots: WebConsoleSessionResultCaches,
}

#[derive(Default)]
struct WebConsoleSessionConnectionsToBroker {
    /// The one that was used last is at the end.
    idle: Vec<PooledConnection>,
    failure: Option<(Instant, ToolClientError)>,
}

struct PooledConnection {
    connection: ToolBrokerConnection,
    opened_at: Instant,
    /// The only address whose calls it serves.
    browser: Option<IpAddr>,
    /// Whether the broker applies its ACLs to that address.
    has_address: bool,
}

/// The client's side of TLS for the listener's current stores.
#[derive(Default)]
pub struct WebConsoleTlsContextCache(Mutex<Option<(TlsServerContext, TlsClientContext)>>);

impl WebConsoleSessionKafkaClient {
    pub fn new(credentials: Option<SaslMechanismAndCredentials>) -> WebConsoleSessionKafkaClient {
        WebConsoleSessionKafkaClient {
            credentials,
            principal: OnceLock::new(),
            is_login_rejected: AtomicBool::new(false),
            pools: Mutex::default(),
            snapshots: WebConsoleSessionResultCaches::default(),
        }
    }

    pub fn is_login_rejected(&self) -> bool {
        self.is_login_rejected.load(Ordering::Relaxed)
    }

    /// Closes old connections, and frees old snapshots.
    pub fn release_expired(&self, now: Instant) {
        self.pools().retain(|_, pool| {
            pool.release_expired(now);
            !pool.idle.is_empty() || pool.failure.is_some()
        });
        self.snapshots.release_expired(now);
    }

    fn with_pool<T>(
        &self,
        address: &str,
        f: impl FnOnce(&mut WebConsoleSessionConnectionsToBroker) -> T,
    ) -> T {
        let mut pools = self.pools();
        let pool = pools.entry(address.to_owned()).or_default();
        pool.release_expired(Instant::now());
        f(pool)
    }

    fn pools(&self) -> MutexGuard<'_, BTreeMap<String, WebConsoleSessionConnectionsToBroker>> {
        self.pools.lock().expect("lock poisoned")
    }
}

impl WebConsoleSessionConnectionsToBroker {
    fn release_expired(&mut self, now: Instant) {
        let age = |since: &Instant| now.duration_since(*since);
        self.idle
            .retain(|it| age(&it.opened_at) < CONNECTION_AGE_MAX);
        self.failure.take_if(|it| age(&it.0) >= FAILURE_KEPT_FOR);
    }
}

impl WebConsoleTlsContextCache {
    pub(super) fn client_of(&self, server: &TlsServerContext) -> TlsClientContext {
        let mut cached = self.0.lock().expect("lock poisoned");
        cached.take_if(|(known, _)| !Arc::ptr_eq(&known.config(), &server.config()));
        let create = || (server.clone(), server.client_without_certificate());
        cached.get_or_insert_with(create).1.clone()
    }
}

impl WebConsoleClusterAccessContext<'_> {
    /// Sends a request that changes nothing.
    pub fn send<E: ToolClientRequest>(
        &self,
        broker: i32,
        request: &E,
    ) -> ClientResult<E::Response> {
        let address = self.address_of(broker)?;
        let idle = self
            .client
            .with_pool(&address, |pool| match &pool.failure {
                Some((_, error)) => Err(error.clone()),
                None => {
                    let own = pool.idle.iter().rposition(|it| it.browser == self.browser);
                    Ok(own.map(|at| pool.idle.remove(at)))
                }
            })?;
        match idle.map(|idle| self.exchange(&address, idle, request)) {
            // The broker may have closed an idle connection, or may have been restarted.
            Some(Err(ToolClientError::Connection { source, .. })) if is_closed(&source) => {
                self.send_on_new_connection(broker, request)
            }
            Some(result) => self.note_result(broker, &address, result),
            None => self.send_on_new_connection(broker, request),
        }
    }

    /// Like [`Self::send`], also to a broker that has just failed.
    pub(super) fn send_on_new_connection<E: ToolClientRequest>(
        &self,
        broker: i32,
        request: &E,
    ) -> ClientResult<E::Response> {
        let address = self.address_of(broker)?;
        let opened = self.open(broker, &address);
        let result = opened.and_then(|it| self.exchange(&address, it, request));
        self.note_result(broker, &address, result)
    }

    /// It decides whether other calls leave the broker out.
    fn note_result<T>(
        &self,
        broker: i32,
        address: &str,
        result: ClientResult<T>,
    ) -> ClientResult<T> {
        let error = result.as_ref().err();
        let error = error.filter(|it| it.is_connection_error() && broker != self.listener.node_id);
        let failure = error.map(|error| (Instant::now(), error.clone()));
        self.client
            .with_pool(address, |pool| pool.failure = failure);
        result
    }

    /// Sends a request that must not be repeated, and lets the user's next call see its effect. After the outer
    /// error nothing was sent.
    pub fn send_change<E: ToolClientRequest>(
        &self,
        broker: i32,
        request: &E,
    ) -> ClientResult<ClientResult<E::Response>> {
        let address = self.address_of(broker)?;
        let result = self.exchange(&address, self.open(broker, &address)?, request);
        self.client.snapshots.clear();
        match result {
            Err(error) if !error.is_connection_error() => Err(error),
            result => Ok(result),
        }
    }

    /// Connects to this node, which checks the user's credentials.
    pub fn log_in(&self) -> ClientResult {
        let node = self.listener.node_id;
        self.open(node, &self.address_of(node)?).map(drop)
    }

    fn exchange<E: ToolClientRequest>(
        &self,
        address: &str,
        mut pooled: PooledConnection,
        request: &E,
    ) -> ClientResult<E::Response> {
        if !pooled.has_address {
            self.check_any_address_will_do(address)?;
        }
        let connection = &mut pooled.connection;
        let timeouts = ToolResponseTimeouts {
            timeout: self.limited(self.silence_max + connection.throttle_time_left())?,
            grace: Duration::ZERO,
        };
        let result = connection.send_within(timeouts, request, E::OLDEST);
        if result.is_ok() {
            self.client.with_pool(address, |pool| {
                if pool.idle.len() == IDLE_CONNECTIONS_TO_BROKER_MAX {
                    pool.idle.remove(0);
                }
                pool.idle.push(pooled);
            });
        }
        result
    }

    fn open(&self, broker: i32, address: &str) -> ClientResult<PooledConnection> {
        let timeout = self.limited(self.silence_max)?;
        let credentials = self.client.credentials.clone();
        let settings = ToolClientSettings {
            client_id: status::CONSOLE_CLIENT_ID.to_owned(),
            connector: ClientSecurityConnector::new(self.tls.clone(), credentials),
            request_timeout: timeout,
            connect_timeout: timeout,
            // A single connection does not retry.
            api_timeout: timeout,
            election_timeout: Duration::ZERO,
            retry_backoff: Duration::ZERO,
            retry_backoff_longest: Duration::ZERO,
        };
        let advertised = self.listener.brokers.get(&broker);
        let (host, _) = advertised.ok_or(ToolClientError::NoSuchBroker(broker))?;
        let opened = ToolBrokerConnection::open_with_certificate_host(
            address,
            host,
            &settings,
            Duration::ZERO,
        );
        if let Err(ToolClientError::Authentication { source, .. }) = &opened
            && matches!(source, ClientSideAuthenticationError::Sasl(_))
            && broker == self.listener.node_id
        {
            self.client.is_login_rejected.store(true, Ordering::Relaxed);
        }
        let mut connection = opened?;
        connection.limit_responses(RESPONSE_BYTES_MAX);
        let timeouts = ToolResponseTimeouts {
            timeout: self.limited(self.silence_max)?,
            grace: Duration::ZERO,
        };
        Ok(PooledConnection {
            has_address: self.present_address(broker, &mut connection, timeouts)?,
            connection,
            opened_at: Instant::now(),
            browser: self.browser,
        })
    }

    fn address_of(&self, broker: i32) -> ClientResult<String> {
        if broker == self.listener.node_id {
            return Ok(self.listener.local_address.to_string());
        }
        let advertised = self.listener.brokers.get(&broker);
        let (host, port) = advertised.ok_or(ToolClientError::NoSuchBroker(broker))?;
        Ok(host_and_port(host, (*port).into()))
    }

    /// `timeout`, or what is left of the call's time if that is less.
    fn limited(&self, timeout: Duration) -> ClientResult<Duration> {
        let left = self.time_left();
        match left.is_zero() {
            true => Err(ToolClientError::of(ErrorCode::RequestTimedOut)),
            false => Ok(left.min(timeout)),
        }
    }
}
