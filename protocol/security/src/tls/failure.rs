//! The ways in which a TLS connection fails.

use super::{TlsPeerRole, explain};

/// Why TLS failed.
#[derive(Debug)]
pub enum TlsFailure {
    /// The peer was rejected, has rejected this side, or violates the protocol.
    Protocol(rustls::Error),
    /// The bytes do not begin with the header of a record.
    NotARecord,
    /// The peer has sent more than this number of bytes in a handshake.
    HandshakeTooLarge(usize),
    /// The peer of a TLS 1.2 connection has begun a second handshake.
    Renegotiation,
    /// A TLS 1.2 connection has sent as many records as are safe with one key.
    KeysExhausted,
    /// The connection has failed or was closed earlier.
    Ended,
}

impl From<rustls::Error> for TlsFailure {
    fn from(error: rustls::Error) -> Self {
        TlsFailure::Protocol(error)
    }
}

impl TlsFailure {
    /// The cause, as a sentence about the peer.
    pub fn explain(&self, peer: TlsPeerRole) -> String {
        match self {
            Self::Protocol(error) => explain(error, peer),
            Self::NotARecord => match peer {
                TlsPeerRole::Client => {
                    "it sent bytes that are not TLS; its security.protocol must \
                                     be SSL or SASL_SSL for this listener"
                        .to_owned()
                }
                TlsPeerRole::Server => "it sent bytes that are not TLS".to_owned(),
            },
            Self::HandshakeTooLarge(max) => format!("its handshake has more than {max} bytes"),
            Self::Renegotiation => "it requested a renegotiation, which is not supported".into(),
            Self::KeysExhausted => "the connection has used its keys for as many records as are \
                                    safe, and TLS 1.2 cannot change them"
                .to_owned(),
            Self::Ended => "the connection has ended".to_owned(),
        }
    }
}
