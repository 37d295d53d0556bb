//! Reads certificates and private keys from the files that Java's `keytool` and OpenSSL write.
//!
//! JKS and PKCS12 are detected by content, as in Java: since Java 9 `keytool` writes PKCS12 whatever the
//! name of the file. Must not open files or know any settings.

mod jks;
mod pem;
mod pkcs12;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The type of a store, as settings name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyStoreFormat {
    /// A Java key store: `JKS` or `PKCS12`.
    Java,
    /// Certificates and a key as text.
    Pem,
}

#[derive(Debug, Default)]
pub struct KeyStore {
    /// The certificates whose holders, and those to whom they gave certificates, are trusted.
    pub trusted: Vec<CertificateDer<'static>>,
    pub identities: Vec<PrivateKeyEntry>,
}

/// A private key with its certificate, which is followed by those of its issuers.
#[derive(Debug)]
pub struct PrivateKeyEntry {
    pub chain: Vec<CertificateDer<'static>>,
    /// The private key, decrypted.
    pub key: PrivateKeyDer<'static>,
}

/// Why a store cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyStoreError {
    /// The password is wrong or missing.
    #[error("the password is wrong")]
    Password,
    /// The content is damaged or of another type.
    #[error("{0}")]
    Content(String),
}

impl KeyStore {
    /// Reads a store. Without a password the certificates of a JKS file are not checked for changes.
    pub fn read(
        bytes: &[u8],
        format: KeyStoreFormat,
        password: Option<&str>,
    ) -> Result<KeyStore, KeyStoreError> {
        let other = |is: &str, solution: &str| Err(content(format!("it is {is}: {solution}")));
        let has_pem = bytes.windows(11).any(|bytes| bytes == b"-----BEGIN ");
        match (bytes, format) {
            ([], _) => other("empty", "copy it again"),
            ([0xfe, 0xed, 0xfe, 0xed, ..] | [0x30, ..], KeyStoreFormat::Pem) if !has_pem => {
                other("a Java key store", "set its type to JKS or PKCS12")
            }
            (_, KeyStoreFormat::Pem) => pem::read(bytes, password),
            ([0xfe, 0xed, 0xfe, 0xed, ..], KeyStoreFormat::Java) => jks::read(bytes, password),
            ([0x30, ..], KeyStoreFormat::Java) => pkcs12::read(bytes, password.unwrap_or_default()),
            ([0xce, 0xce, 0xce, 0xce, ..], KeyStoreFormat::Java) => other(
                "a JCEKS key store",
                "convert it with keytool -importkeystore -deststoretype PKCS12",
            ),
            _ if has_pem => other("a PEM file", "set its type to PEM"),
            _ => other("neither JKS nor PKCS12", "copy it again"),
        }
    }
}

fn content(fault: impl ToString) -> KeyStoreError {
    KeyStoreError::Content(fault.to_string())
}

#[cfg(test)]
mod tests;
