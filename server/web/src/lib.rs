//! What a node offers to those who run it: the HTTP port with metrics, probes and the console, and
//! notifications for systemd.
//!
//! One thread serves all connections, and never blocks: `/livez` and `/readyz` respond whatever else is going
//! on. A request goes from `port` through `connection` and `routes` to `probes`, `scrape` or `console_requests`.
//! What blocks or computes runs on other threads, each kind of work in a `blocking_limiter` of its own.
//! `connection_table` limits the number, time and memory of connections.
//!
//! Must not know shards: the node is reached through [`NodeHealthAndMetricsSource`].

mod blocking_limiter;
mod connection;
mod connection_table;
mod console_requests;
mod port;
mod probes;
mod response;
mod response_body;
mod routes;
mod scrape;
mod systemd;
mod tls_stores;

use std::sync::Arc;

use config::ServerConfig;
use server::monitor::NodeHealthAndMetricsSource;
use server::{BootstrapScramCredentials, BrokerStartOrRunError};

pub use port::HttpPortOpenError;

use systemd::SystemdNotifier;

/// Why a node could not start, or ended early.
#[derive(Debug, thiserror::Error)]
pub enum BrokerOrHttpPortError {
    /// An error of the broker.
    #[error(transparent)]
    Broker(#[from] BrokerStartOrRunError),
    /// The HTTP port cannot be opened.
    #[error(transparent)]
    HttpPort(#[from] HttpPortOpenError),
}

/// Runs a node until SIGTERM, SIGINT or SIGHUP. The port is open before the logs are loaded, and until the
/// process ends, so that probes respond during a recovery and a shutdown.
pub fn serve_node(
    config: ServerConfig,
    credentials: &BootstrapScramCredentials,
    monitor: &Arc<NodeHealthAndMetricsSource>,
) -> Result<(), BrokerOrHttpPortError> {
    server::prepare_process()?;
    let systemd = SystemdNotifier::start(monitor, config.http.liveness_timeout);
    let serve = || {
        port::open(&config, monitor)?;
        Ok(server::serve(config, credentials, monitor)?)
    };
    let result: Result<(), BrokerOrHttpPortError> = serve();
    if let Some(systemd) = systemd {
        systemd.finish(result.as_ref().err().map(ToString::to_string));
    }
    result
}
