//! PKCS12 files (RFC 7292), in DER or BER.
//!
//! A file has a checksum (MAC) over some parts, each with bags of keys or certificates. Attributes link a key
//! with its certificate.

use hmac::digest::block_api::BlockSizeUser;
use hmac::digest::{Digest, FixedOutputReset};
use hmac::{KeyInit, Mac, SimpleHmac};
use pkcs8::der::Decode;
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use rustls::pki_types::PrivatePkcs8KeyDer;

use super::derivation_cost::KeyDerivationCost;
use super::encrypted_key::{self, terminated_utf16};
use super::{KeyStore, KeyStoreError, KeyStoreKeyDecryptionMode, PrivateKeyEntry, ber, content};
use crate::der_element::{DerElement, SEQUENCE, SET, identifier_text};
use crate::tls::chain_of;

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const FRIENDLY_NAME: &str = "1.2.840.113549.1.9.20";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
const TRUSTED_USAGE: &str = "2.16.840.1.113894.746875.1.1";

/// A key or a certificate, with its attributes.
#[derive(Default)]
struct Bag {
    der: Vec<u8>,
    key_id: Option<Vec<u8>>,
    /// In lower case.
    name: Option<Vec<u8>>,
    is_trusted: bool,
}

#[derive(Default)]
struct Bags {
    /// Not yet decrypted.
    keys: Vec<Bag>,
    certificates: Vec<Bag>,
}

/// Reads a file. Like Java it trusts only certificates that are marked for it, which OpenSSL does not.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    access: KeyStoreKeyDecryptionMode<'_>,
) -> Result<KeyStore, KeyStoreError> {
    let key_password = match access {
        KeyStoreKeyDecryptionMode::Password(Some(key_password)) => key_password,
        _ => password.unwrap_or_default(),
    };
    let about_file = |error| match error {
        KeyStoreError::Content(fault) => content(format!("it {fault}")),
        other => other,
    };
    let bags = Bags::read(bytes, password, key_password).map_err(about_file)?;
    let mut store = KeyStore::default();
    let marked = bags.certificates.iter().filter(|bag| bag.is_trusted);
    store.trusted.extend(marked.map(|it| it.der.clone().into()));
    // The copies that were stored as part of a chain are preferred.
    let mut issuers: Vec<&Bag> = bags.certificates.iter().collect();
    issuers.sort_by_key(|bag| bag.is_trusted);
    let issuers: Vec<&[u8]> = issuers.iter().map(|bag| &bag.der[..]).collect();
    for key in &bags.keys {
        let Some(own) = bags.certificate_of(key) else {
            continue;
        };
        if access == KeyStoreKeyDecryptionMode::None {
            store.trusted.push(own.der.clone().into());
            continue;
        }
        let key = encrypted_key::decrypt(key.der.clone(), key_password).map_err(about_file);
        store.add_key(key.map(|key| PrivateKeyEntry {
            chain: chain_of(&own.der, &issuers),
            key: PrivatePkcs8KeyDer::from(key).into(),
        }))?;
    }
    store.unless_locked()
}

impl Bags {
    /// Without a password the checksum is not checked, as in Java. An error continues a sentence about the file.
    fn read(
        bytes: &[u8],
        password: Option<&str>,
        key_password: &str,
    ) -> Result<Bags, KeyStoreError> {
        let file = ber::definite(bytes).ok_or_else(damaged)?;
        let fields = DerElement::sequence(&file).ok_or_else(damaged)?;
        let (_, parts) = fields.get(1).copied().and_then(typed).ok_or_else(damaged)?;
        let mut cost = KeyDerivationCost::default();
        if let (Some(checksum), Some(password)) = (fields.get(2), password) {
            verify(*checksum, parts.content, password, &mut cost)?;
        }
        let parts = ber::definite(parts.content).ok_or_else(damaged)?;
        let mut bags = Bags::default();
        for part in DerElement::sequence(&parts).ok_or_else(damaged)? {
            let (kind, value) = typed(part).ok_or_else(damaged)?;
            let plain = match kind.as_str() {
                DATA => ber::definite(value.content).ok_or_else(damaged)?,
                ENCRYPTED_DATA => {
                    let (scheme, encrypted) = scheme_and_ciphertext(value).ok_or_else(damaged)?;
                    cost.add_all(scheme.encoded)?;
                    let decrypt = |password| {
                        encrypted_key::decrypt_sequence(scheme, password, &encrypted)
                            .map_err(|_| unsupported())
                    };
                    match decrypt(password.unwrap_or_default())? {
                        Some(plain) => plain,
                        None => decrypt(key_password)?.ok_or(KeyStoreError::Password)?,
                    }
                }
                _ => return Err(unsupported()),
            };
            cost.add_all(&plain)?;
            for bag in DerElement::sequence(&plain).ok_or_else(damaged)? {
                bags.add(bag).ok_or_else(damaged)?;
            }
        }
        Ok(bags)
    }

    fn add(&mut self, element: DerElement<'_>) -> Option<()> {
        let (kind, value) = typed(element)?;
        let (bags, der) = match kind.as_str() {
            KEY_BAG | ENCRYPTED_KEY_BAG => (&mut self.keys, value.encoded),
            CERTIFICATE_BAG => (&mut self.certificates, typed(value)?.1.content),
            _ => return Some(()),
        };
        let mut bag = Bag {
            der: der.to_vec(),
            ..Bag::default()
        };
        let attributes = element
            .children(SEQUENCE)?
            .get(2)
            .and_then(|it| it.children(SET));
        for (kind, value) in attributes.into_iter().flatten().filter_map(typed) {
            match kind.as_str() {
                FRIENDLY_NAME => bag.name = Some(value.content.to_ascii_lowercase()),
                LOCAL_KEY_ID => bag.key_id = Some(value.content.to_vec()),
                TRUSTED_USAGE => bag.is_trusted = true,
                _ => {}
            }
        }
        bags.push(bag);
        Some(())
    }

    /// Some programs give all keys the same id, so the name counts too.
    fn certificate_of(&self, key: &Bag) -> Option<&Bag> {
        let differences = |bag: &&Bag| {
            [(&key.key_id, &bag.key_id), (&key.name, &bag.name)]
                .map(|(own, other)| own.is_none() || own != other)
        };
        let best = self.certificates.iter().min_by_key(differences)?;
        (self.keys.len() == 1 || differences(&best).contains(&false)).then_some(best)
    }
}

/// Reads a sequence of an identifier and a wrapped value: a part, a bag or an attribute.
fn typed(element: DerElement<'_>) -> Option<(String, DerElement<'_>)> {
    let [id, wrapped, ..] = element.children(SEQUENCE)?[..] else {
        return None;
    };
    identifier_text(id.content).zip(DerElement::first(wrapped.content))
}

/// Reads an `EncryptedData`: RFC 5652, section 8.
fn scheme_and_ciphertext(data: DerElement<'_>) -> Option<(DerElement<'_>, Vec<u8>)> {
    let [_type, scheme, encrypted] = data.children(SEQUENCE)?.get(1)?.children(SEQUENCE)?[..]
    else {
        return None;
    };
    Some((scheme, ber::octets(encrypted)?))
}

struct Checksum<'c> {
    algorithm: String,
    value: &'c [u8],
    salt: &'c [u8],
    iterations: i32,
}

fn verify(
    checksum: DerElement<'_>,
    parts: &[u8],
    password: &str,
    cost: &mut KeyDerivationCost,
) -> Result<(), KeyStoreError> {
    let checksum = Checksum::parse(checksum).ok_or_else(damaged)?;
    cost.add_iterations(u64::try_from(checksum.iterations).unwrap_or(0))?;
    let matches = match checksum.algorithm.as_str() {
        "1.3.14.3.2.26" => Checksum::matches::<sha1::Sha1>,
        "2.16.840.1.101.3.4.2.1" => Checksum::matches::<sha2::Sha256>,
        "2.16.840.1.101.3.4.2.2" => Checksum::matches::<sha2::Sha384>,
        "2.16.840.1.101.3.4.2.3" => Checksum::matches::<sha2::Sha512>,
        "2.16.840.1.101.3.4.2.4" => Checksum::matches::<sha2::Sha224>,
        "2.16.840.1.101.3.4.2.5" => Checksum::matches::<sha2::Sha512_224>,
        "2.16.840.1.101.3.4.2.6" => Checksum::matches::<sha2::Sha512_256>,
        _ => return Err(unsupported()),
    };
    let is_right = terminated_utf16(password).any(|it| matches(&checksum, parts, &it));
    is_right.then_some(()).ok_or(KeyStoreError::Password)
}

impl<'c> Checksum<'c> {
    fn parse(element: DerElement<'c>) -> Option<Checksum<'c>> {
        let fields = element.children(SEQUENCE)?;
        let [algorithm, value] = fields.first()?.children(SEQUENCE)?[..] else {
            return None;
        };
        let iterations = fields.get(2).map_or(Ok(1), |it| i32::from_der(it.encoded));
        Some(Checksum {
            algorithm: identifier_text(DerElement::first(algorithm.content)?.content)?,
            value: value.content,
            salt: fields.get(1)?.content,
            iterations: iterations.ok()?,
        })
    }

    fn matches<D: Digest + FixedOutputReset + BlockSizeUser>(
        &self,
        parts: &[u8],
        password: &[u8],
    ) -> bool {
        let (kind, bytes) = (Pkcs12KeyType::Mac, <D as Digest>::output_size());
        let key = derive_key::<D>(password, self.salt, kind, self.iterations, bytes).ok();
        let mac = key.and_then(|key| SimpleHmac::<D>::new_from_slice(&key).ok());
        mac.is_some_and(|mac| mac.chain_update(parts).verify_slice(self.value).is_ok())
    }
}

fn damaged() -> KeyStoreError {
    content("is damaged, or no PKCS12 file")
}

fn unsupported() -> KeyStoreError {
    content("is protected in a way that is not supported: convert it with keytool -importkeystore")
}
