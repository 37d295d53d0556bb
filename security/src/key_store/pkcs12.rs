//! PKCS12 files, as `keytool` and `openssl pkcs12` write them.

use p12_keystore::error::Error;
use p12_keystore::{KeyStoreEntry, Pkcs12ImportPolicy};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

use super::{KeyStore, KeyStoreError, PrivateKeyEntry, content};

/// Reads a file. Like Java it trusts only certificates that are marked for it, which OpenSSL does not.
pub(super) fn read(bytes: &[u8], password: &str) -> Result<KeyStore, KeyStoreError> {
    let read = p12_keystore::KeyStore::from_pkcs12(bytes, password, Pkcs12ImportPolicy::Strict);
    let read = read.map_err(|error| match error {
        Error::MacError(_) | Error::Pkcs5Error(_) | Error::UnpadError => KeyStoreError::Password,
        error => content(format!("it is damaged, or no PKCS12 file: {error}")),
    })?;
    let mut store = KeyStore::default();
    for (_, entry) in read.entries() {
        match entry {
            KeyStoreEntry::Certificate(certificate) => store.trusted.push(owned(certificate)),
            KeyStoreEntry::PrivateKeyChain(chain) => store.identities.push(PrivateKeyEntry {
                chain: chain.certs().iter().map(owned).collect(),
                key: PrivatePkcs8KeyDer::from(chain.key().as_der().to_vec()).into(),
            }),
            KeyStoreEntry::Secret(_) => {}
        }
    }
    Ok(store)
}

fn owned(certificate: &p12_keystore::Certificate) -> CertificateDer<'static> {
    certificate.as_der().to_vec().into()
}
