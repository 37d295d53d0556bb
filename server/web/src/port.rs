//! Opens the HTTP port, starts its thread, and accepts connections there.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use config::ServerConfig;
use config::http::{HTTP_LISTENER_KEY, HttpListenerSettings};
use logging::rate_limit::LineLimit;
use security::tls::TlsConfigError;
use status::NodeStatus;
use tokio::net::{TcpListener, TcpSocket};

use crate::connection::HttpRouterAndTlsStores;
use crate::connection_table::{CONNECTIONS_MAX, HttpConnectionTable};
use crate::routes::HttpRequestRouter;
use crate::tls_stores::HttpPortTlsStores;
use crate::{console_requests, probes, scrape};

const BACKLOG: u32 = 1024;
/// Linux doubles it. By itself it would take up to 4 MiB for each client that does not read.
const SEND_BUFFER_BYTES: u32 = 128 * 1024;
/// The pause after an error such as too many open files.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(100);
/// One for each call that may run, so that no kind of work waits for another. Scrapes, the two probes that read
/// all partitions, the console's timer and that of the TLS stores need one each. They start when they are needed.
const BLOCKING_THREADS_MAX: usize = console_requests::RUNNING_MAX + 5;
/// Longer than the usual time between two scrapes.
const IDLE_THREAD_KEPT_FOR: Duration = Duration::from_secs(70);

// A full table then always has a connection that can be closed for a new one.
const _: () = assert!(
    console_requests::REQUESTS_MAX
        + scrape::REQUESTS_MAX
        + 2 * probes::REQUESTS_MAX
        + probes::TIERING_REQUESTS_MAX
        < CONNECTIONS_MAX
);

/// Why the HTTP port cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum HttpPortOpenError {
    /// The address cannot be bound.
    #[error("cannot listen on {listener} ({HTTP_LISTENER_KEY}): {source}{}", advice(.source))]
    Bind {
        /// The address as it is configured.
        listener: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The key store or the trust store cannot be used.
    #[error(
        "{HTTP_LISTENER_KEY} has https, with the settings ssl.* or listener.name.http.ssl.*: {0}"
    )]
    Tls(#[from] TlsConfigError),
    /// Threads or descriptors are not available.
    #[error("could not start the thread of the HTTP port: {0}")]
    System(#[from] io::Error),
}

fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            ". Another program uses this port, perhaps a second node or jmx_exporter: stop it, or choose \
             another port"
        }
        io::ErrorKind::AddrNotAvailable => {
            ". It is not an address of this machine; an empty host means all of its addresses"
        }
        _ => "",
    }
}

/// Opens the port if the node has one. It is served until the process ends.
pub fn open(config: &ServerConfig, monitor: &Arc<dyn NodeStatus>) -> Result<(), HttpPortOpenError> {
    let Some(settings) = &config.http.listener else {
        return Ok(());
    };
    let tls = settings
        .tls
        .as_ref()
        .map(|it| HttpPortTlsStores::load(it, &**monitor));
    let tls = tls.transpose()?.map(Arc::new);
    let socket = match bind(settings) {
        Ok(socket) => socket,
        Err(error) if settings.is_default => {
            tracing::warn!(
                "the node runs without console, metrics and probes, since it cannot listen on \
                 {settings}: {error}. Choose another port with --override {HTTP_LISTENER_KEY}=HOST:PORT"
            );
            return Ok(());
        }
        Err(source) => {
            let listener = settings.to_string();
            return Err(HttpPortOpenError::Bind { listener, source });
        }
    };
    let address = socket.local_addr()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .thread_name("http-worker")
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_keep_alive(IDLE_THREAD_KEPT_FOR)
        .build()?;
    let listener = {
        let _inside = runtime.enter();
        TcpListener::from_std(socket)?
    };
    monitor.enable_metrics();
    let router = HttpRequestRouter::new(&config.http, monitor);
    let has_console = router.console().is_some();
    if let Some(console) = router.console() {
        runtime.spawn(console.tick_forever());
    }
    if let Some(tls) = &tls {
        runtime.spawn(tls.clone().reload_forever(monitor.clone()));
    }
    let server = Arc::new(HttpRouterAndTlsStores { router, tls });
    let table = HttpConnectionTable::new(config.http.request_timeout);
    thread::Builder::new()
        .name("http".to_owned())
        .spawn(move || runtime.block_on(accept_forever(listener, table, server)))?;
    let url = url_of(settings.scheme(), address);
    match has_console {
        true => tracing::info!("the console is at {url}/ and metrics are at {url}/metrics"),
        false => tracing::info!("metrics are at {url}/metrics"),
    }
    Ok(())
}

/// As for other listeners, an empty host and 0.0.0.0 mean all addresses, with those of IPv6 if there are any.
fn bind(settings: &HttpListenerSettings) -> io::Result<std::net::TcpListener> {
    let port = settings.port;
    let addresses: Vec<SocketAddr> = match &*settings.host {
        "" | "0.0.0.0" => vec![
            (Ipv6Addr::UNSPECIFIED, port).into(),
            (Ipv4Addr::UNSPECIFIED, port).into(),
        ],
        host => (host, port).to_socket_addrs()?.collect(),
    };
    let mut failed = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for address in addresses {
        match ring::net::TcpListener::bind(address, BACKLOG) {
            Ok(bound) => {
                let socket = bound.try_clone_to_std()?;
                socket.set_nonblocking(true)?;
                // Accepted sockets inherit it. Only this type of tokio has the option.
                let same = OwnedFd::from(socket.try_clone()?).into();
                TcpSocket::from_std_stream(same).set_send_buffer_size(SEND_BUFFER_BYTES)?;
                return Ok(socket);
            }
            // With another address of the host, two nodes would share the name and the port unnoticed.
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
            Err(error) => failed = error,
        }
    }
    Err(failed)
}

/// An address that a browser on this machine can open.
fn url_of(scheme: &str, address: SocketAddr) -> String {
    match address.ip().is_unspecified() {
        true => format!("{scheme}://localhost:{}", address.port()),
        false => format!("{scheme}://{address}"),
    }
}

async fn accept_forever(
    listener: TcpListener,
    table: Arc<HttpConnectionTable>,
    server: Arc<HttpRouterAndTlsStores>,
) {
    static FAILURES: LineLimit = LineLimit::few();
    loop {
        match listener.accept().await {
            Ok((socket, peer)) => {
                let entry = table.admit(canonical(peer));
                tokio::spawn(server.clone().serve(socket, entry));
                // It is served, and one that it has displaced is closed, before the next one is accepted.
                tokio::task::yield_now().await;
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => {
                if let Some(more) = FAILURES.due(error.kind()) {
                    tracing::error!(%error, "could not accept an HTTP connection{more}");
                }
                tokio::time::sleep(PAUSE_AFTER_ERROR).await;
            }
        }
    }
}

/// An IPv4 address as such, also if it comes from an IPv6 socket.
pub fn canonical(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}
