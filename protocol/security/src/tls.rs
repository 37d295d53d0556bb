//! TLS with Kafka's settings and stores, and with Java's rules for certificates.
//!
//! [`TlsSettings`] are parsed without I/O. [`TlsServerContext`] and [`TlsClientContext`] read the stores, which blocks,
//! and give the configurations for rustls. [`TlsRecordLayer`] continues a connection after its handshake.
//! Must not know sockets.
//!
//! Sessions are not resumed. Each connection is therefore checked against the current trust store and the
//! current time.

mod alternative_name;
mod certificate;
mod certificate_policies;
mod certified_keys;
pub mod cipher_suites;
mod client;
mod disabled_algorithms;
mod distinguished_name;
mod explain_error;
mod failure;
mod host_name;
mod jvm_policy;
mod name_constraints;
mod peer_checks;
mod principal_mapper;
mod record_cipher;
mod record_layer;
mod reload_check;
mod revocation_file;
mod revocation_list;
mod server;
mod settings;
mod signature;
mod store_settings;
mod stores;
mod trusted;
mod verifier;

pub(crate) use certificate::chain_of;
pub use client::TlsClientContext;
pub use explain_error::{explain, explain_io};
pub use failure::TlsFailure;
pub use jvm_policy::JvmPolicy;
pub use principal_mapper::{SslPrincipalMapper, SslPrincipalMappingError};
pub use record_cipher::{PLAINTEXT_BYTES_MAX, complete_record_bytes};
pub use record_layer::TlsRecordLayer;
pub use revocation_list::RevocationLists;
pub use server::TlsServerContext;
pub use settings::{CRL_LOCATION, KEYS, RECONFIGURABLE_KEYS, SslClientAuth, TlsSettings};
pub use store_settings::KeyOrTrustStoreSettings;
pub use stores::KeyAndTrustStoreDigests;
pub use trusted::{CertificateRejection, TrustedCertificates};

/// Whether the other end of a connection is its client or its server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsPeerRole {
    /// It has opened the connection.
    Client,
    /// It has accepted the connection.
    Server,
}

/// Why settings or stores cannot be used. The text names the setting, without a listener's prefix, and has
/// no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsConfigError(pub String);

fn reject<T>(reason: impl Into<String>) -> Result<T, TlsConfigError> {
    Err(TlsConfigError(reason.into()))
}

/// A peer's text for a message: one line of limited length.
fn printable(text: &str) -> String {
    const CHARS_MAX: usize = 300;
    let mut printed = String::new();
    for (count, char) in text.chars().enumerate() {
        match char {
            _ if count == CHARS_MAX => return printed + "...",
            char if char.is_control() => printed.extend(char.escape_default()),
            char => printed.push(char),
        }
    }
    printed
}

#[cfg(test)]
mod tests;
