//! What a node offers to those who run it: the HTTP port with metrics, probes and the console, and
//! notifications for systemd.
//!
//! One thread serves all connections, and never blocks: `/livez` and `/readyz` respond whatever else is going
//! on. A request goes from `port` through `connection` and `routes` to `probes`, `scrape` or `console_requests`.
//! What blocks or computes runs on other threads, each kind of work in a `blocking_limiter` of its own.
//! `connection_table` limits the number, time and memory of connections.
//!
//! Must not know shards: the node is reached through [`NodeStatus`].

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

use std::fmt::Display;
use std::sync::Arc;

use config::ServerConfig;
use status::NodeStatus;

pub use port::HttpPortOpenError;

use systemd::SystemdNotifier;

/// Runs a node by calling `serve`. The port is open before that, and until the process ends, so that probes respond
/// during a recovery and a shutdown.
pub fn serve_node<E: From<HttpPortOpenError> + Display>(
    config: ServerConfig,
    monitor: &Arc<dyn NodeStatus>,
    serve: impl FnOnce(ServerConfig) -> Result<(), E>,
) -> Result<(), E> {
    let systemd = SystemdNotifier::start(monitor, config.http.liveness_timeout);
    let opened = port::open(&config, monitor).map_err(E::from);
    let result = opened.and_then(|()| serve(config));
    if let Some(systemd) = systemd {
        systemd.finish(result.as_ref().err().map(ToString::to_string));
    }
    result
}
