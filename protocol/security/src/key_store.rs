//! Reads certificates and private keys from the files that Java's `keytool` and OpenSSL write.
//!
//! JKS and PKCS12 are detected by content, as in Java: since Java 9 `keytool` writes PKCS12 whatever the
//! name of the file. Must not open files or know any settings.

mod ber;
mod derivation_cost;
mod encrypted_key;
mod jks;
pub(crate) mod pem;
mod pkcs12;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The error for an empty trust store. It follows the name of the store.
pub const NO_TRUSTED_CERTIFICATE: &str = "has no trusted certificate. In a store of OpenSSL they are not \
    marked as trusted: import them with keytool -importcert, or name a PEM file";

/// The type of a store, as settings name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyStoreFormat {
    /// A Java key store: `JKS`, `JCEKS` or `PKCS12`.
    Java,
    /// Certificates and a key as text.
    Pem,
}

/// The content of a store.
#[derive(Debug, Default)]
pub struct KeyStore {
    /// The certificates whose holders, and those to whom they gave certificates, are trusted.
    pub trusted: Vec<CertificateDer<'static>>,
    /// The private keys.
    pub identities: Vec<PrivateKeyEntry>,
    /// How many other private keys have another password.
    pub locked_keys: usize,
}

/// A private key with its certificate, which is followed by those of its issuers.
#[derive(Debug)]
pub struct PrivateKeyEntry {
    /// The certificates, the own one first.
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
    /// The password of a private key is wrong or missing.
    #[error("the password of its private key is wrong")]
    KeyPassword,
    /// The content is damaged or of another type.
    #[error("{0}")]
    Content(String),
}

/// What is done with the private keys of a store.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyStoreKeyDecryptionMode<'p> {
    /// They are not decrypted, and their certificates are trusted.
    None,
    /// They have the password of the store, which in PEM has no other use.
    StorePassword,
    /// They have this password, or else that of the store.
    Password(Option<&'p str>),
}

impl KeyStore {
    /// Reads a store that has one password for everything. Without a password the certificates of a JKS file
    /// are not checked for changes. All certificates of a PEM file are trusted.
    pub fn read(
        bytes: &[u8],
        format: KeyStoreFormat,
        password: Option<&str>,
    ) -> Result<KeyStore, KeyStoreError> {
        KeyStore::read_with(
            bytes,
            format,
            password,
            KeyStoreKeyDecryptionMode::StorePassword,
        )
    }

    /// Reads a key store, whose private keys may have a password of their own. A PEM file must have exactly
    /// one key.
    pub fn read_keys(
        bytes: &[u8],
        format: KeyStoreFormat,
        password: Option<&str>,
        key_password: Option<&str>,
    ) -> Result<KeyStore, KeyStoreError> {
        KeyStore::read_with(
            bytes,
            format,
            password,
            KeyStoreKeyDecryptionMode::Password(key_password),
        )
    }

    /// Reads a trust store. Of an entry with a private key Java trusts the certificate, but not its issuers:
    /// all their other clients would be accepted too.
    pub fn read_trusted(
        bytes: &[u8],
        format: KeyStoreFormat,
        password: Option<&str>,
    ) -> Result<KeyStore, KeyStoreError> {
        KeyStore::read_with(bytes, format, password, KeyStoreKeyDecryptionMode::None)
    }

    /// Leaves out a key with another password, as Java's key manager PKIX does.
    fn add_key(
        &mut self,
        entry: Result<PrivateKeyEntry, KeyStoreError>,
    ) -> Result<(), KeyStoreError> {
        match entry {
            Err(KeyStoreError::KeyPassword) => self.locked_keys += 1,
            entry => self.identities.push(entry?),
        }
        Ok(())
    }

    fn unless_locked(self) -> Result<KeyStore, KeyStoreError> {
        match self.identities.is_empty() && self.locked_keys > 0 {
            true => Err(KeyStoreError::KeyPassword),
            false => Ok(self),
        }
    }

    fn read_with(
        bytes: &[u8],
        format: KeyStoreFormat,
        password: Option<&str>,
        access: KeyStoreKeyDecryptionMode<'_>,
    ) -> Result<KeyStore, KeyStoreError> {
        let other = |is: &str, solution: &str| Err(content(format!("it is {is}: {solution}")));
        let has_pem = bytes.windows(11).any(|bytes| bytes == b"-----BEGIN ");
        match (bytes, format) {
            ([], _) => other("empty", "copy it again"),
            ([0xfe, 0xed, 0xfe, 0xed, ..] | [0x30, ..], KeyStoreFormat::Pem) if !has_pem => other(
                "a Java key store, or a certificate in DER",
                "set its type to JKS or PKCS12, or convert it with openssl x509 -inform DER",
            ),
            (_, KeyStoreFormat::Pem) => pem::read(bytes, password, access),
            ([0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..], KeyStoreFormat::Java) => {
                jks::read(bytes, password, access)
            }
            ([0x30, ..], KeyStoreFormat::Java) => pkcs12::read(bytes, password, access),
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
