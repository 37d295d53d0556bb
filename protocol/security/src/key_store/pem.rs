//! Certificates and a private key as text, as OpenSSL writes them. Between them may be other text.
//!
//! Line breaks have no meaning: a value in a properties file whose lines end in `\` has none.

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{
    KeyStore, KeyStoreError, KeyStoreKeyDecryptionMode, PrivateKeyEntry, content, encrypted_key,
};
use crate::der_element::{DerElement, SEQUENCE};

const BEGIN: &str = "--BEGIN";
const END: &str = "-END";

/// What is between `-----BEGIN label-----` and `-----END label-----`.
struct PemSection {
    /// The line of its beginning, from 1.
    line: usize,
    label: String,
    body: String,
}

/// Reads a file. With a key its certificates are the chain of that key.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    access: KeyStoreKeyDecryptionMode<'_>,
) -> Result<KeyStore, KeyStoreError> {
    let text = decoded(bytes);
    let chain = certificates(&text)?;
    let (trusted, key) = match access {
        KeyStoreKeyDecryptionMode::None => (chain.clone(), None),
        KeyStoreKeyDecryptionMode::Password(password) => {
            (Vec::new(), Some(private_key(&text, password)?))
        }
        KeyStoreKeyDecryptionMode::StorePassword => {
            let key = key_sections(&text)?.pop().map(|it| it.key(password));
            let key = key.transpose().map_err(|error| match error {
                KeyStoreError::KeyPassword => KeyStoreError::Password,
                other => other,
            })?;
            (chain.clone(), key)
        }
    };
    Ok(KeyStore {
        trusted,
        identities: Vec::from_iter(key.map(|key| PrivateKeyEntry { chain, key })),
        locked_keys: 0,
    })
}

/// The certificates of a text, of which there must be at least one.
pub(crate) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, KeyStoreError> {
    let mut sections = sections(text)?;
    sections.retain(|section| section.label.ends_with("CERTIFICATE"));
    if sections.is_empty() {
        return Err(content("it has no certificate"));
    }
    sections.iter().map(|it| Ok(it.der()?.into())).collect()
}

/// The only private key of a text, decrypted.
pub(crate) fn private_key(
    text: &str,
    password: Option<&str>,
) -> Result<PrivateKeyDer<'static>, KeyStoreError> {
    match &key_sections(text)?[..] {
        [] => Err(content("it has no private key")),
        [only] => only.key(password),
        [first, second, ..] => Err(content(format!(
            "it must have one private key, but has them in lines {} and {}",
            first.line, second.line
        ))),
    }
}

/// The revocation lists of a file, of which there must be at least one.
pub(crate) fn revocation_lists(bytes: &[u8]) -> Result<Vec<Vec<u8>>, KeyStoreError> {
    let mut sections = sections(&decoded(bytes))?;
    sections.retain(|section| section.label.ends_with("CRL"));
    if sections.is_empty() {
        return Err(content("it has no revocation list in PEM or DER"));
    }
    sections.iter().map(PemSection::der).collect()
}

fn decoded(bytes: &[u8]) -> String {
    text::decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned())
}

fn key_sections(text: &str) -> Result<Vec<PemSection>, KeyStoreError> {
    let mut sections = sections(text)?;
    sections.retain(|section| section.label.ends_with("PRIVATE KEY"));
    Ok(sections)
}

fn sections(text: &str) -> Result<Vec<PemSection>, KeyStoreError> {
    let is_comment = |line: &str| line.trim_start().starts_with('#');
    let lines = text.lines().map(|it| if is_comment(it) { "" } else { it });
    let text = lines.collect::<Vec<_>>().join("\n");
    let mut parts = text.split(BEGIN);
    let mut line = 1 + parts.next().unwrap_or_default().matches('\n').count();
    let mut sections = Vec::new();
    for part in parts {
        let unfinished = || damaged(line, "has no END line");
        let (label, rest) = part.split_once('-').ok_or_else(unfinished)?;
        let (body, _) = rest.split_once(END).ok_or_else(unfinished)?;
        sections.push(PemSection {
            line,
            label: label.split_whitespace().collect::<Vec<_>>().join(" "),
            body: body.trim_matches('-').to_owned(),
        });
        line += part.matches('\n').count();
    }
    Ok(sections)
}

fn damaged(line: usize, fault: &str) -> KeyStoreError {
    content(format!(
        "it is damaged: the block that begins in line {line} {fault}"
    ))
}

impl PemSection {
    /// The decoded content. A `TRUSTED CERTIFICATE` has more after it, which Java ignores too.
    fn der(&self) -> Result<Vec<u8>, KeyStoreError> {
        let lines = self.body.lines().filter(|line| !line.contains(':'));
        let mut base64: Vec<u8> = lines.flat_map(str::bytes).collect();
        base64.retain(|byte| !byte.is_ascii_whitespace() && *byte != b'=');
        let decoded = data_encoding::BASE64_NOPAD.decode(&base64);
        let mut der = decoded.map_err(|_| damaged(self.line, "is not valid Base64"))?;
        let first = DerElement::first(&der).filter(|first| first.tag == SEQUENCE);
        let length = first.map(|first| first.encoded.len());
        der.truncate(length.ok_or_else(|| damaged(self.line, "is incomplete"))?);
        Ok(der)
    }

    fn key(&self, password: Option<&str>) -> Result<PrivateKeyDer<'static>, KeyStoreError> {
        let in_line = |fault: &str| content(format!("the key in line {} {fault}", self.line));
        if self.body.contains("DEK-Info:") {
            return Err(in_line(&encrypted_key::unsupported()));
        }
        // Kafka reads PKCS8 under any label. Only there is an algorithm among the fields.
        let has_algorithm = |der: Vec<u8>| {
            Some(
                DerElement::sequence(&der)?
                    .iter()
                    .take(2)
                    .any(|it| it.tag == SEQUENCE),
            )
        };
        let is_pkcs8 = self.der().ok().and_then(has_algorithm) == Some(true);
        match (self.label.as_str(), is_pkcs8) {
            ("RSA PRIVATE KEY", false) => Ok(PrivateKeyDer::Pkcs1(self.der()?.into())),
            ("EC PRIVATE KEY", false) => Ok(PrivateKeyDer::Sec1(self.der()?.into())),
            ("PRIVATE KEY" | "ENCRYPTED PRIVATE KEY", _) | (_, true) => {
                match encrypted_key::decrypt(self.der()?, password.unwrap_or_default()) {
                    Ok(der) => Ok(PrivateKeyDer::Pkcs8(der.into())),
                    Err(KeyStoreError::Content(fault)) => Err(in_line(&fault)),
                    Err(other) => Err(other),
                }
            }
            _ => Err(in_line("is neither in PKCS8 nor an RSA or EC key")),
        }
    }
}
