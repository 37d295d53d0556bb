//! A TLS client that sends raw requests, and lets a test choose how its bytes are split.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use chiplog_tests::certificates::path;
use chiplog_tests::raw::{API_VERSIONS, Body, header};
use chiplog_tests::state::SOON;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion,
};

pub const VERSIONS: [&SupportedProtocolVersion; 2] =
    [&rustls::version::TLS12, &rustls::version::TLS13];

/// The configuration of a client that trusts both authorities, with the certificate `identity`.
pub fn config(version: &'static SupportedProtocolVersion, identity: Option<&str>) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    for authority in CertificateDer::pem_file_iter(path("both-cas.pem")).unwrap() {
        roots.add(authority.unwrap()).unwrap();
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(&[version]);
    let builder = builder.unwrap().with_root_certificates(roots);
    let Some(name) = identity else {
        return builder.with_no_client_auth();
    };
    let key = PrivateKeyDer::from_pem_file(path(&format!("{name}.key"))).unwrap();
    let chain = vec![certificate(name)];
    builder.with_client_auth_cert(chain, key).unwrap()
}

pub fn certificate(name: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(path(&format!("{name}.crt"))).unwrap()
}

/// The frame of a request.
pub fn frame(api: i16, version: i16, body: &Body) -> Vec<u8> {
    Body::new().bytes(&header(api, version, 1).raw(&body.0).0).0
}

/// A socket that sends at most `write_bytes_max` bytes in a segment.
pub struct SplittingSocket {
    pub socket: TcpStream,
    pub write_bytes_max: usize,
}

impl Read for SplittingSocket {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.socket.read(into)
    }
}

impl Write for SplittingSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes = &bytes[..bytes.len().min(self.write_bytes_max)];
        self.socket.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A connection whose handshake begins with its first request.
pub struct TlsClient(pub StreamOwned<ClientConnection, SplittingSocket>);

impl TlsClient {
    /// A TLS 1.3 client with the certificate `identity`.
    pub fn of(port: u16, identity: Option<&str>) -> TlsClient {
        TlsClient::connect(port, config(&rustls::version::TLS13, identity))
    }

    pub fn connect(port: u16, config: ClientConfig) -> TlsClient {
        let socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(SOON)).unwrap();
        let name = "localhost".try_into().unwrap();
        let connection = ClientConnection::new(Arc::new(config), name).unwrap();
        let socket = SplittingSocket {
            socket,
            write_bytes_max: usize::MAX,
        };
        TlsClient(StreamOwned::new(connection, socket))
    }

    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)?;
        self.0.flush()
    }

    /// Returns the next response without its size and correlation id.
    pub fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut size = [0; 4];
        self.0.read_exact(&mut size)?;
        let mut response = vec![0; u32::from_be_bytes(size) as usize];
        self.0.read_exact(&mut response)?;
        Ok(response.split_off(4))
    }

    pub fn ask(&mut self, api: i16, version: i16, body: &Body) -> io::Result<Vec<u8>> {
        self.send(&frame(api, version, body))?;
        self.receive()
    }

    /// Succeeds if the node responds to a request.
    pub fn ping(&mut self) -> io::Result<()> {
        let response = self.ask(API_VERSIONS, 0, &Body::new())?;
        assert_eq!(response[..2], [0, 0], "the error code");
        Ok(())
    }

    /// Whether the node responds, and has shown the certificate `name`.
    pub fn is_served_by(&mut self, name: &str) -> bool {
        self.ping().is_ok() && self.0.conn.peer_certificates().unwrap()[0] == certificate(name)
    }
}
