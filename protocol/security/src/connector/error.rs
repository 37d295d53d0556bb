//! Why a client cannot secure a connection.

use std::io::{self, ErrorKind};

use crate::sasl::{SaslClientLoginError, SaslSettingsError};
use crate::tls::TlsConfigError;

/// A client's security settings cannot be used. The message names key and cause, and no secret.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientSecuritySettingsError {
    /// The value of `security.protocol` is none of Kafka's.
    #[error("security.protocol: '{0}' is none of PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL")]
    UnknownProtocol(String),
    /// A setting or store of TLS.
    #[error(transparent)]
    Tls(#[from] TlsConfigError),
    /// A setting or credential of SASL.
    #[error(transparent)]
    Sasl(#[from] SaslSettingsError),
}

/// Client and broker do not accept each other. Kafka's clients do not try again after these errors.
///
/// It is returned inside an [`io::Error`], because any call may cause it: with TLS 1.3 a broker refuses a client's
/// certificate after the client has finished the handshake.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientSideAuthenticationError {
    /// The TLS handshake failed, for this reason.
    #[error("SSL handshake failed: {0}")]
    Tls(String),
    /// The broker responded to a plain request with a TLS alert.
    #[error("the listener uses TLS: set security.protocol to SSL or SASL_SSL")]
    TlsRequired,
    /// The SASL login failed.
    #[error(transparent)]
    Sasl(SaslClientLoginError),
}

impl ClientSideAuthenticationError {
    /// Returns the cause of `error`, if it is one of these.
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

impl From<ClientSideAuthenticationError> for io::Error {
    fn from(error: ClientSideAuthenticationError) -> Self {
        io::Error::new(ErrorKind::PermissionDenied, error)
    }
}

/// Names the step in which the broker has closed the connection. Other errors stay as they are.
pub(super) fn closed_during(step: &str, error: io::Error) -> io::Error {
    match is_closed(&error) {
        true => io::Error::new(
            error.kind(),
            format!("the broker closed the connection during {step}"),
        ),
        false => error,
    }
}

/// Whether the peer has closed the connection.
pub fn is_closed(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe
    )
}
