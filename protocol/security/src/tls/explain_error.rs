//! Explains why a TLS connection has failed, and which setting to check.
//!
//! Each text is a sentence about "it", the peer.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};

use super::{CertificateRejection, TlsPeerRole, printable};

const VERSIONS: &str = "it has no version of TLS in common with this side: check ssl.enabled.protocols \
                        on both. Versions before TLSv1.2 are not supported";

/// Explains an error of a connection whose other end is `peer`.
pub fn explain(error: &Error, peer: TlsPeerRole) -> String {
    let text = match (error, peer) {
        (Error::InvalidCertificate(error), _) => return certificate(error),
        (Error::AlertReceived(description), _) => return alert(*description, peer),
        (Error::PeerIncompatible(reason), _) => return incompatibility(reason),
        (Error::NoCertificatesPresented, TlsPeerRole::Client) => {
            "it has sent no certificate, which ssl.client.auth=required demands. A Java client sends none \
             if its issuer is not in this listener's trust store"
        }
        (Error::NoCertificatesPresented, TlsPeerRole::Server) => "it has sent no certificate",
        (
            Error::InvalidMessage(
                InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
            ),
            _,
        ) => match peer {
            TlsPeerRole::Client => {
                "it does not use TLS: its security.protocol must be SSL or SASL_SSL"
            }
            TlsPeerRole::Server => "it does not respond in TLS: is this its port for TLS?",
        },
        (Error::InvalidMessage(InvalidMessage::HandshakePayloadTooLarge), _) => {
            "it has sent a handshake message of more than 64 KiB"
        }
        (
            Error::PeerSentOversizedRecord | Error::InvalidMessage(InvalidMessage::MessageTooLarge),
            _,
        ) => "it has sent a larger record than TLS allows",
        (Error::DecryptError, _) => {
            "its data cannot be decrypted: it was changed on its way, or the peer has ended the handshake"
        }
        (
            Error::InvalidMessage(_)
            | Error::InappropriateMessage { .. }
            | Error::InappropriateHandshakeMessage { .. }
            | Error::PeerMisbehaved(_),
            _,
        ) => {
            return format!(
                "it violates the TLS protocol: {}",
                printable(&error.to_string())
            );
        }
        _ => return printable(&error.to_string()),
    };
    text.to_owned()
}

/// Explains an error of reading or writing, if it is one of TLS.
pub fn explain_io(error: &io::Error, peer: TlsPeerRole) -> Option<String> {
    Some(explain(error.get_ref()?.downcast_ref()?, peer))
}

fn certificate(error: &CertificateError) -> String {
    if let CertificateError::Other(other) = error
        && let Some(rejection) = other.0.downcast_ref::<CertificateRejection>()
    {
        return rejection.to_string();
    }
    match error {
        CertificateError::BadSignature => {
            "its signature is wrong: it does not have the private key of its certificate".to_owned()
        }
        other => format!(
            "its certificate is not valid: {}",
            printable(&other.to_string())
        ),
    }
}

fn alert(description: AlertDescription, peer: TlsPeerRole) -> String {
    let text = match (description, peer) {
        (AlertDescription::ProtocolVersion, _) => VERSIONS,
        (AlertDescription::CertificateRequired, _) => {
            "it requires a certificate from one of the authorities in its trust store: check \
             ssl.keystore.location"
        }
        (AlertDescription::CertificateExpired, _) => {
            "it rejects the certificate of this side as expired or not yet valid"
        }
        (AlertDescription::UnknownCA, _) => {
            "it does not trust the certificate of this side: its trust store needs the issuer"
        }
        (
            AlertDescription::BadCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::DecryptError,
            _,
        ) => match peer {
            TlsPeerRole::Client => {
                "it rejects this listener's certificate: its trust store needs the issuer, and the \
                 certificate must be valid now and have the host name that the client uses"
            }
            TlsPeerRole::Server => {
                "it rejects the certificate of this side, or requires one: check ssl.keystore.location, \
                 the certificate's dates, and that the server's trust store has its issuer"
            }
        },
        (AlertDescription::HandshakeFailure | AlertDescription::InsufficientSecurity, _) => {
            "it has ended the handshake: check that both sides have a cipher suite and a version in \
             common, and that it accepts the certificate of this side"
        }
        _ => "it has ended the connection",
    };
    format!("{text} (alert {description:?})")
}

fn incompatibility(reason: &PeerIncompatible) -> String {
    let text = match reason {
        PeerIncompatible::ServerDoesNotSupportTls12Or13
        | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig
        | PeerIncompatible::SupportedVersionsExtensionRequired
        | PeerIncompatible::Tls12NotOffered
        | PeerIncompatible::Tls12NotOfferedOrEnabled
        // Only versions before TLS 1.2 lack this extension.
        | PeerIncompatible::SignatureAlgorithmsExtensionRequired => VERSIONS,
        PeerIncompatible::NoCipherSuitesInCommon => {
            "it has no cipher suite in common with this side: check ssl.cipher.suites on both. Suites \
             with CBC, with DHE or without ECDHE are not supported"
        }
        PeerIncompatible::NoSignatureSchemesInCommon
        | PeerIncompatible::NoCertificateRequestSignatureSchemesInCommon => {
            "it accepts no signature that the keys in the key store can make"
        }
        PeerIncompatible::NoKxGroupsInCommon => {
            "it offers none of the supported key exchanges: X25519, P-256, P-384, X25519MLKEM768"
        }
        other => return format!("its TLS lacks something that is required: {other:?}"),
    };
    text.to_owned()
}
