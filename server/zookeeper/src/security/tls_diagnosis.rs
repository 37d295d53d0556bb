//! Finds out why servers accept no encrypted connection, which the client library does not report.

use std::io;
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use config::ZooKeeperTlsSettings;
use ring::offload_concurrent;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, ClientConfig, ClientConnection, Error};

use super::tls::ZkTlsContext;
use crate::connect_string::ZkServerAddress;

/// The time for each step of a trial.
const STEP_MAX: Duration = Duration::from_secs(2);
/// How long a server may take to reject a certificate after a handshake of TLS 1.3.
const LATE_REJECTION_MAX: Duration = Duration::from_millis(300);

/// The outcome of a handshake with each server.
#[derive(Debug)]
pub struct ZkTlsHandshakeDiagnosis {
    /// What failed, with the server's name.
    pub reasons: String,
    /// Whether all servers and this broker reject each other. Waiting does not help then.
    pub is_final: bool,
}

impl ZkTlsHandshakeDiagnosis {
    pub(super) async fn run(
        tls: &ZkTlsContext,
        servers: &[ZkServerAddress],
    ) -> ZkTlsHandshakeDiagnosis {
        let (mut reasons, mut is_final) = (Vec::new(), true);
        for server in servers {
            let (config, host, port) = (tls.config.clone(), server.host.clone(), server.port);
            let outcome = offload_concurrent(move || shake_hands(config, &host, port)).await;
            let error = outcome.err();
            // Other errors mean that the server does not respond in TLS.
            let source = error.as_ref().and_then(io::Error::get_ref);
            let rejection = source.and_then(|it| it.downcast_ref::<Error>());
            is_final &= rejection.is_some();
            let reason = match (rejection, &error) {
                (Some(rejection), _) => explained(rejection, &server.host, &tls.settings),
                (None, None) => "it accepts the connection, but no session".to_owned(),
                (None, Some(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    "it closes the connection: is this its port for TLS?".to_owned()
                }
                (None, Some(error)) => error.to_string(),
            };
            reasons.push(format!("{server}: {reason}"));
        }
        let reasons = reasons.join("; ");
        ZkTlsHandshakeDiagnosis { reasons, is_final }
    }
}

fn shake_hands(config: Arc<ClientConfig>, host: &str, port: u16) -> io::Result<()> {
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let mut connected = Err(io::ErrorKind::NotFound.into());
    for address in (host, port).to_socket_addrs()? {
        connected = TcpStream::connect_timeout(&address, STEP_MAX);
        if connected.is_ok() {
            break;
        }
    }
    let mut stream = connected?;
    stream.set_read_timeout(Some(STEP_MAX))?;
    stream.set_write_timeout(Some(STEP_MAX))?;
    let mut connection = ClientConnection::new(config, name).map_err(io::Error::other)?;
    while connection.is_handshaking() {
        connection.complete_io(&mut stream)?;
    }
    stream.set_read_timeout(Some(LATE_REJECTION_MAX))?;
    match connection.complete_io(&mut stream) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
        result => result.map(|_| ()),
    }
}

/// The reason with the setting to check.
fn explained(error: &Error, host: &str, tls: &ZooKeeperTlsSettings) -> String {
    let trust_store = tls.trust_store.path.display();
    match error {
        // The signature does not fit if two authorities have the same name.
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => format!(
            "its certificate is from none of the authorities in \
             zookeeper.ssl.truststore.location={trust_store}"
        ),
        Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }) => {
            let names = match presented.is_empty() {
                true => "none".to_owned(),
                false => presented.join(", "),
            };
            format!(
                "{host} is not among the subject alternative names of its certificate ({names}). An empty \
                 zookeeper.ssl.endpoint.identification.algorithm lets every name pass"
            )
        }
        Error::InvalidCertificate(reason) if reason.to_string().contains("CaUsedAsEndEntity") => {
            "its certificate is that of an authority (CA:TRUE), which a server cannot use".to_owned()
        }
        Error::InvalidCertificate(reason) => format!("its certificate is not valid: {reason}"),
        Error::AlertReceived(AlertDescription::ProtocolVersion) => {
            "it has none of the versions in zookeeper.ssl.enabled.protocols or zookeeper.ssl.protocol"
                .to_owned()
        }
        Error::AlertReceived(alert) => match &tls.key_store {
            Some(file) => format!(
                "it refuses this broker ({alert:?}): check the certificate in \
                 zookeeper.ssl.keystore.location={}",
                file.path.display()
            ),
            None => format!(
                "it refuses this broker ({alert:?}): it may require a certificate, which \
                 zookeeper.ssl.keystore.location names"
            ),
        },
        Error::InvalidMessage(_) => "it does not answer in TLS: is this its port for TLS?".to_owned(),
        other => other.to_string(),
    }
}
