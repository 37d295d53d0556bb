//! Sends a user's requests to the brokers.
//!
//! Nothing waits for a leader or is retried: the page calls again. What some brokers cannot provide is left
//! out, with a warning for the page.

mod browser_address;
pub mod configs;
mod connections;
pub mod groups;
pub mod lag;
pub mod log_dirs;
pub mod metadata;
pub mod offsets;
pub mod probe;
mod reassignments;
mod replication_progress;
mod snapshot_cache;
mod traffic;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use client::{ClientResult, ToolClientError, ToolClientRequest};
use security::tls::TlsClientContext;
use status::WebConsoleKafkaListener;

pub use connections::{WebConsoleSessionKafkaClient, WebConsoleTlsContextCache};

/// The time for all requests of one call.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a broker may be silent. The rest of the call's time is left for the other brokers.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// How many brokers one call waits for at a time.
pub const CONCURRENT_BROKERS_MAX: usize = 8;
/// The time that a request gives its broker. It is less than a broker may be silent, so its own error arrives.
pub const BROKER_TIMEOUT_MS: i32 = 4000;
/// The warnings of one call.
pub const WARNINGS_MAX: usize = 10;

/// Values by topic and partition.
pub type WebConsolePartitionMap<T> = BTreeMap<String, BTreeMap<i32, T>>;

/// The access to the cluster for one call of the API.
pub struct WebConsoleClusterAccessContext<'a> {
    pub listener: &'a WebConsoleKafkaListener,
    tls: Option<TlsClientContext>,
    client: &'a WebConsoleSessionKafkaClient,
    /// The address for which ACLs decide; `None` without an authorizer.
    browser: Option<IpAddr>,
    begun_at: Instant,
    silence_max: Duration,
    warnings: Mutex<Vec<String>>,
}

impl<'a> WebConsoleClusterAccessContext<'a> {
    pub fn new(
        listener: &'a WebConsoleKafkaListener,
        tls: &WebConsoleTlsContextCache,
        client: &'a WebConsoleSessionKafkaClient,
        browser: IpAddr,
    ) -> Self {
        WebConsoleClusterAccessContext {
            listener,
            tls: listener.tls.as_ref().map(|server| tls.client_of(server)),
            client,
            browser: listener.tickets.is_some().then_some(browser),
            begun_at: Instant::now(),
            silence_max: SILENCE_MAX,
            warnings: Mutex::default(),
        }
    }

    /// Sends a request to this node.
    pub fn send_here<E: ToolClientRequest>(&self, request: &E) -> ClientResult<E::Response> {
        self.send(self.listener.node_id, request)
    }

    /// Runs `ask` for several brokers at once, and returns the results in no order.
    pub fn ask_each<T: Send, R: Send>(
        &self,
        brokers: impl IntoIterator<Item = (i32, T)>,
        ask: impl Fn(i32, T) -> ClientResult<R> + Sync,
    ) -> Vec<(i32, ClientResult<R>)> {
        let waiting: Vec<(i32, T)> = brokers.into_iter().collect();
        let threads = waiting.len().min(CONCURRENT_BROKERS_MAX);
        let (waiting, results) = (Mutex::new(waiting), Mutex::new(Vec::new()));
        let next = || waiting.lock().expect("lock poisoned").pop();
        let work = || {
            while let Some((broker, item)) = next() {
                let result = (broker, ask(broker, item));
                results.lock().expect("lock poisoned").push(result);
            }
        };
        thread::scope(|scope| {
            for _ in 1..threads {
                // If no thread can be started, this one does its work.
                let _ = thread::Builder::new().spawn_scoped(scope, work);
            }
            work();
        });
        results.into_inner().expect("lock poisoned")
    }

    /// Notes something that the response lacks.
    pub fn warn(&self, text: String) {
        let mut warnings = self.warnings.lock().expect("lock poisoned");
        if warnings.len() < WARNINGS_MAX && !warnings.contains(&text) {
            warnings.push(text);
        }
    }

    /// Notes that a broker has not provided `what`. One that cannot be reached is named only once.
    pub fn warn_about_broker(&self, broker: i32, what: &str, error: &ToolClientError) {
        self.warn(match error.is_connection_error() {
            true => format!("Broker {broker} cannot be reached, so its data are missing. {error}"),
            false => format!("Broker {broker} has not provided {what}. {error}"),
        });
    }

    pub fn take_warnings(&self) -> Vec<String> {
        std::mem::take(&mut self.warnings.lock().expect("lock poisoned"))
    }

    pub fn is_overdue(&self) -> bool {
        self.time_left().is_zero()
    }

    fn time_left(&self) -> Duration {
        CALL_TIMEOUT.saturating_sub(self.begun_at.elapsed())
    }

    /// The same access with warnings of its own.
    fn without_warnings(&self) -> Self {
        WebConsoleClusterAccessContext {
            tls: self.tls.clone(),
            warnings: Mutex::default(),
            ..*self
        }
    }
}

/// The value of one partition.
pub fn value_at<'m, T>(
    map: &'m WebConsolePartitionMap<T>,
    topic: &str,
    index: i32,
) -> Option<&'m T> {
    map.get(topic)?.get(&index)
}

/// The sum of the values that are known; `None` if there is none.
pub fn sum_of_known(values: impl IntoIterator<Item = Option<i64>>) -> Option<i64> {
    values.into_iter().flatten().reduce(i64::saturating_add)
}

/// The result for the only item of a request.
pub fn only<T>(results: impl IntoIterator<Item = T>) -> ClientResult<T> {
    results.into_iter().next().ok_or_else(|| {
        let text = "The broker's response lacks what was requested.".to_owned();
        ToolClientError::with_message(protocol::error::ErrorCode::UnknownServerError, text)
    })
}
