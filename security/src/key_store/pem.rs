//! Certificates and a private key as text, as OpenSSL writes them. Between them may be other text.

use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::pem::{PemObject, SectionKind};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::{KeyStore, KeyStoreError, PrivateKeyEntry, content};

/// Reads a file. All its certificates are trusted, and with a key they are its chain too.
pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<KeyStore, KeyStoreError> {
    let text = text::decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned());
    // Its content shows whether a key is encrypted.
    let text = text.replace("ENCRYPTED PRIVATE KEY", "PRIVATE KEY");
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let text = lines.join("\n");
    let mut certificates: Vec<CertificateDer<'static>> = Vec::new();
    let mut key: Option<PrivateKeyDer<'static>> = None;
    for section in <(SectionKind, Vec<u8>)>::pem_slice_iter(text.as_bytes()) {
        let (kind, der) = section.map_err(|error| content(format!("it is damaged: {error}")))?;
        match kind {
            SectionKind::Certificate => certificates.push(der.into()),
            SectionKind::PrivateKey => key = Some(decrypted(der, password)?.into()),
            kind => key = key.or(PrivateKeyDer::from_pem(kind, der)),
        }
    }
    if certificates.is_empty() {
        return Err(content("it has no certificate"));
    }
    let identity = key.map(|key| PrivateKeyEntry {
        chain: certificates.clone(),
        key,
    });
    Ok(KeyStore {
        trusted: certificates,
        identities: identity.into_iter().collect(),
    })
}

fn decrypted(
    der: Vec<u8>,
    password: Option<&str>,
) -> Result<PrivatePkcs8KeyDer<'static>, KeyStoreError> {
    let Ok(encrypted) = EncryptedPrivateKeyInfoRef::try_from(der.as_slice()) else {
        return Ok(der.into());
    };
    let decrypted = encrypted.decrypt(password.unwrap_or_default());
    let decrypted = decrypted.map_err(|_| KeyStoreError::Password)?;
    Ok(decrypted.as_bytes().to_vec().into())
}
