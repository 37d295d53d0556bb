//! Where a broker listens, and how connections to it are secured.

use std::fmt;
use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use client::{ClientResult, ToolBrokerConnection, ToolClientSettings};
use security::connector::{ClientSecurityConnector, PlaintextOrTlsClientStream, host_of};

use crate::frames::CLIENT_ID;
use crate::{BenchError, IoErrorContextExt, Result};

/// The default timeout of connecting, and of each read and write while a socket is blocking.
pub(crate) const SOCKET_TIMEOUT: Duration = Duration::from_secs(30);

/// A listener of a broker. One that is created from an address has no TLS and no SASL.
#[derive(Clone, Debug)]
pub struct BrokerConnector {
    /// The address that `host` was resolved to.
    pub address: SocketAddr,
    /// The name that the broker's certificate must have.
    host: Arc<str>,
    connector: ClientSecurityConnector,
    timeout: Duration,
}

impl BrokerConnector {
    /// Resolves `host:port`.
    pub fn resolve(name: &str, connector: &ClientSecurityConnector) -> Result<Self> {
        let addresses = name
            .to_socket_addrs()
            .context(format!("resolving {name}"))?;
        // Brokers that advertise "localhost" usually listen on 127.0.0.1.
        let first = addresses.min_by_key(SocketAddr::is_ipv6);
        Ok(Self {
            address: first.ok_or_else(|| BenchError::Unusable(format!("{name} has no address")))?,
            host: host_of(name).into(),
            connector: connector.clone(),
            timeout: SOCKET_TIMEOUT,
        })
    }

    /// Another broker of the cluster, as this one advertises it.
    pub(crate) fn peer(&self, host: &str, port: i32) -> Result<Self> {
        let peer = Self::resolve(&client::host_and_port(host, port), &self.connector)?;
        Ok(peer.with_timeout(self.timeout))
    }

    /// The same listener with another timeout of connecting, and of blocking reads and writes.
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout,
            ..self.clone()
        }
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Connects, and completes the TLS handshake and the login. The socket is blocking.
    pub fn connect(&self) -> io::Result<PlaintextOrTlsClientStream> {
        let socket = TcpStream::connect_timeout(&self.address, self.timeout)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(self.timeout))?;
        socket.set_write_timeout(Some(self.timeout))?;
        self.connector
            .establish(socket, &self.host, CLIENT_ID, &|_| false)
    }

    /// Opens a connection for single requests. Its waits end `grace` after a signal.
    pub(crate) fn open_for_requests(&self, grace: Duration) -> ClientResult<ToolBrokerConnection> {
        let settings = ToolClientSettings {
            client_id: CLIENT_ID.to_owned(),
            connector: self.connector.clone(),
            request_timeout: self.timeout,
            connect_timeout: self.timeout,
            // A single connection does not retry.
            api_timeout: self.timeout,
            election_timeout: Duration::ZERO,
            retry_backoff: Duration::ZERO,
            retry_backoff_longest: Duration::ZERO,
        };
        let address = self.address.to_string();
        ToolBrokerConnection::open_with_certificate_host(&address, &self.host, &settings, grace)
    }
}

impl From<SocketAddr> for BrokerConnector {
    fn from(address: SocketAddr) -> Self {
        Self {
            address,
            host: address.ip().to_string().into(),
            connector: ClientSecurityConnector::default(),
            timeout: SOCKET_TIMEOUT,
        }
    }
}

/// Connectors are equal if they lead to the same listener.
impl PartialEq for BrokerConnector {
    fn eq(&self, other: &Self) -> bool {
        self.address == other.address && self.host == other.host
    }
}

impl fmt::Display for BrokerConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}
