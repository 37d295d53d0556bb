//! The console: the embedded pages, and the JSON API that they call.
//!
//! A request passes `request_origin`, and is then a file (`assets`) or a row of `api`. The API is a Kafka
//! client of the node's own cluster (`cluster`) with the login of its user (`sessions`), so brokers enforce
//! their ACLs. Only the state of the quorum (`watch`), the verdicts on restarts and the state of tiering come from the node.
//! Records are decoded with `schemas` from a registry, for which the node has its own credentials.
//!
//! Must not know sockets of HTTP or the node's shards. Calls block, and run on threads of the caller.
//! Invariant: no connection to a broker has the credentials or the certificate of the node.

mod api;
mod assets;
mod cluster;
mod error;
mod login_attempts;
mod paging;
mod parameters;
mod records;
mod repeated_changes;
mod request_origin;
mod response;
mod schemas;
mod sessions;
mod watch;

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use config::ServerConfig;
use config::http::WebConsoleSettings;
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use status::NodeStatus;

use cluster::{WebConsoleSessionKafkaClient, WebConsoleTlsContextCache};
use error::{WebConsoleApiError, WebConsoleApiErrorKind, WebConsoleApiResult};
use login_attempts::WebConsoleLoginRateLimiter;
use repeated_changes::RecentChanges;
use request_origin::WebConsoleBrowserAddress;
use schemas::SchemaCache;
use sessions::WebConsoleLoginSessionTable;
use watch::ClusterWatch;

pub use schemas::load as load_schema;

/// The largest body of a request: a record of 1 MiB in Base64, with its JSON.
pub const REQUEST_BODY_BYTES_MAX: usize = 2 << 20;
/// How often [`WebConsole::tick`] is to be called.
pub const TICK_INTERVAL: Duration = Duration::from_secs(5);

/// A request with its complete body.
pub type WebConsoleHttpRequest = http::Request<Vec<u8>>;
/// A response, whose body may be an embedded file.
pub type WebConsoleHttpResponse = http::Response<Cow<'static, [u8]>>;

/// The connection on which a request has arrived.
#[derive(Clone, Copy, Debug)]
pub struct WebConsoleConnectionAddresses {
    /// The browser's end, or that of a proxy.
    pub address: SocketAddr,
    /// The node's end.
    pub local_address: SocketAddr,
    /// Whether the connection is encrypted.
    pub is_tls: bool,
}

/// The console of one node. Any number of threads may call it.
pub struct WebConsole {
    monitor: Arc<dyn NodeStatus>,
    /// Serves all browsers if the console's listener has no logins.
    anonymous: Arc<WebConsoleSessionKafkaClient>,
    sessions: WebConsoleLoginSessionTable,
    login_attempts: WebConsoleLoginRateLimiter,
    tls: WebConsoleTlsContextCache,
    recent_changes: RecentChanges,
    watch: ClusterWatch,
    schemas: Arc<SchemaCache>,
}

impl WebConsole {
    /// Starts no thread and opens no connection.
    pub fn new(monitor: Arc<dyn NodeStatus>) -> WebConsole {
        WebConsole {
            monitor,
            anonymous: Arc::new(WebConsoleSessionKafkaClient::new(None)),
            sessions: WebConsoleLoginSessionTable::default(),
            login_attempts: WebConsoleLoginRateLimiter::default(),
            tls: WebConsoleTlsContextCache::default(),
            recent_changes: RecentChanges::default(),
            watch: ClusterWatch::default(),
            schemas: Arc::default(),
        }
    }

    /// Responds to a request. Blocks while brokers respond, for about 10 s at most.
    pub fn handle(
        &self,
        request: WebConsoleHttpRequest,
        peer: &WebConsoleConnectionAddresses,
    ) -> WebConsoleHttpResponse {
        let response = self.respond(&request, peer, &self.monitor.config());
        response::with_security_headers(response.unwrap_or_else(|error| {
            log_refusal(request.uri().path(), peer, &error);
            response::of_error(&error)
        }))
    }

    /// Notes the brokers, and ends logins and connections that are no longer used.
    pub fn tick(&self) {
        let now = Instant::now();
        if let Some(settings) = &self.monitor.config().http.console {
            self.sessions.end_expired(now, settings.session_timeout);
        }
        for client in self.sessions.clients() {
            client.release_expired(now);
        }
        self.anonymous.release_expired(now);
        self.watch.brokers_down(&*self.monitor);
    }

    /// Whether metrics and probes show their names only after [`Self::check_monitoring_login`]. Does not block.
    pub fn guards_names(&self) -> bool {
        let config = self.monitor.config();
        let is_closed = |settings: &WebConsoleSettings| {
            let wanted = settings.listener_name.as_deref();
            let mechanisms = self.monitor.console_mechanisms(wanted);
            !mechanisms.is_ok_and(|it| it.is_empty())
        };
        config.has_authorizer()
            && !config.http.has_public_metrics
            && config.http.console.as_ref().is_some_and(is_closed)
    }

    /// Checks that the request's header `Authorization` has the login of a user who may describe the cluster. The
    /// error is the status and the reason of the refusal. Blocks.
    pub fn check_monitoring_login(
        &self,
        request: &http::request::Parts,
        peer: &WebConsoleConnectionAddresses,
    ) -> Result<(), (http::StatusCode, String)> {
        let address = peer.address.ip().to_canonical();
        api::check_monitoring_login(self, &request.headers, address).map_err(|error| {
            log_refusal(request.uri.path(), peer, &error);
            (error.kind.status_and_code().0, error.message)
        })
    }

    fn respond(
        &self,
        request: &WebConsoleHttpRequest,
        peer: &WebConsoleConnectionAddresses,
        config: &ServerConfig,
    ) -> WebConsoleApiResult<WebConsoleHttpResponse> {
        let Some(settings) = &config.http.console else {
            let text = "The console is turned off by chiplog.console.enable=false.";
            return Err(WebConsoleApiErrorKind::NotFound.because(text));
        };
        let is_known = |host: &str| is_known_host(&*self.monitor, host);
        let origin = WebConsoleBrowserAddress::check(request, peer, is_known)?;
        match request.uri().path().strip_prefix("/api/") {
            None => assets::respond(request),
            Some(route) => {
                origin.check_api_call(request, &settings.hosts)?;
                api::respond(self, route, request, origin, settings)
            }
        }
    }
}

/// Whether a request for this path reads records. The caller runs few of these at a time, to limit their memory.
pub fn reads_records(path: &str) -> bool {
    path.strip_prefix("/api/").is_some_and(api::reads_records)
}

/// Rejects a browser's request for metrics or a probe under an unknown host name, as the console does. Otherwise
/// any page could read the names of topics and groups by DNS rebinding. Does not block.
pub fn check_host_of_browser<B>(
    request: &http::Request<B>,
    peer: &WebConsoleConnectionAddresses,
    monitor: &dyn NodeStatus,
) -> Result<(), String> {
    let is_known = |host: &str| is_known_host(monitor, host);
    request_origin::check_host_of_browser(request.headers(), is_known).map_err(|error| {
        log_refusal(request.uri().path(), peer, &error);
        error.message
    })
}

fn is_known_host(monitor: &dyn NodeStatus, host: &str) -> bool {
    let config = monitor.config();
    let mut configured = config.http.console.iter().flat_map(|it| &it.hosts);
    configured.any(|it| it == host) || monitor.is_own_host_name(host)
}

/// The wall clock in milliseconds since the epoch.
fn now_ms() -> i64 {
    let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}

fn log_refusal(path: &str, peer: &WebConsoleConnectionAddresses, error: &WebConsoleApiError) {
    static LIMIT: LineLimit = LineLimit::new(20, 1);
    let client = peer.address.ip().to_canonical();
    if error.kind.is_logged()
        && let Some(more) = LIMIT.due((client, error.kind))
    {
        tracing::warn!(
            %client,
            path = %Quoted(path),
            reason = %Quoted(&error.message),
            "the console could not serve a request{more}"
        );
    }
}
