//! JKS files, the format of `keytool` before Java 9 and with `-storetype JKS`.
//!
//! A file is a number of entries, followed by a digest over the password and all before it. Certificates
//! are not encrypted. A private key is, with a key stream: each block is the digest of the password and
//! the block before it. JCEKS files differ only in the encryption of keys.

use pkcs8::der::asn1::OctetStringRef;
use pkcs8::der::{Decode, Reader, SliceReader};
use pkcs8::spki::AlgorithmIdentifierRef;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use sha1::{Digest, Sha1};

use super::{
    KeyStore, KeyStoreError, KeyStoreKeyDecryptionMode, PrivateKeyEntry, content, encrypted_key,
};

const DIGEST_BYTES: usize = 20;
/// What the digest of a file has after the password.
const WHITENER: &[u8] = b"Mighty Aphrodite";

const PRIVATE_KEY: u32 = 1;
const TRUSTED_CERTIFICATE: u32 = 2;
/// A serialized Java object, whose length is not stored.
const SECRET_KEY: u32 = 3;
/// The algorithm of keys that are encrypted with the key stream.
const KEY_STREAM: &[u8] = b"\x2b\x06\x01\x04\x01\x2a\x02\x11\x01\x01";

/// Reads a file. Without a password its digest is not checked, and private keys are left out.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    access: KeyStoreKeyDecryptionMode<'_>,
) -> Result<KeyStore, KeyStoreError> {
    let key_password = match access {
        KeyStoreKeyDecryptionMode::None => None,
        KeyStoreKeyDecryptionMode::StorePassword => password,
        KeyStoreKeyDecryptionMode::Password(own) => own.or(password),
    };
    let password = password.map(utf16);
    let parts = bytes.split_last_chunk::<DIGEST_BYTES>();
    let (entries, digest) = parts.ok_or_else(cut_off)?;
    if let Some(password) = &password
        && digest_of(&[password, WHITENER, entries]) != *digest
    {
        return Err(content("the password is wrong, or the file is damaged"));
    }
    let mut rest = JksReader(entries);
    let (_magic, version) = (rest.number()?, rest.number()?);
    let mut store = KeyStore::default();
    for _ in 0..rest.number()? {
        let kind = rest.number()?;
        let _alias = rest.name()?;
        let _created_at = rest.take(8)?;
        match kind {
            PRIVATE_KEY => {
                let encrypted = rest.block()?;
                let mut chain = Vec::new();
                for _ in 0..rest.number()? {
                    chain.push(rest.certificate(version)?);
                }
                if let Some(password) = &key_password {
                    let key = decrypted(encrypted, password).map(Into::into);
                    store.add_key(key.map(|key| PrivateKeyEntry { chain, key }))?;
                } else if access == KeyStoreKeyDecryptionMode::None {
                    store.trusted.extend(chain.into_iter().next());
                }
            }
            TRUSTED_CERTIFICATE => store.trusted.push(rest.certificate(version)?),
            SECRET_KEY => {
                return Err(content(
                    "it has a secret key: convert it with keytool -importkeystore -deststoretype PKCS12",
                ));
            }
            other => {
                return Err(content(format!(
                    "it is damaged: it has an entry of type {other}"
                )));
            }
        }
    }
    store.unless_locked()
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn cut_off() -> KeyStoreError {
    content("it is damaged: its end is missing")
}

fn digest_of(parts: &[&[u8]]) -> [u8; DIGEST_BYTES] {
    let mut digest = Sha1::new();
    parts.iter().for_each(|part| digest.update(part));
    digest.finalize().into()
}

/// Decrypts a private key: a salt, the encrypted key, and a digest over the password and the key.
fn decrypted(
    encrypted: &[u8],
    password: &str,
) -> Result<PrivatePkcs8KeyDer<'static>, KeyStoreError> {
    let parts = SliceReader::new(encrypted).and_then(|mut reader| {
        reader.sequence(|reader| {
            let algorithm = AlgorithmIdentifierRef::decode(reader)?;
            <&OctetStringRef>::decode(reader).map(|parts| (algorithm.oid, parts))
        })
    });
    let (algorithm, parts) =
        parts.map_err(|_| content("it is damaged: a private key cannot be read"))?;
    if algorithm.as_bytes() != KEY_STREAM {
        return match encrypted_key::decrypt(encrypted.to_vec(), password) {
            Err(KeyStoreError::Content(fault)) => Err(content(format!("its key {fault}"))),
            key => key.map(Into::into),
        };
    }
    let password = &utf16(password)[..];
    let (salt, rest) = parts.as_bytes().split_first_chunk().ok_or_else(cut_off)?;
    let parts = rest.split_last_chunk::<DIGEST_BYTES>();
    let (encrypted, digest) = parts.ok_or_else(cut_off)?;
    let mut key = Vec::with_capacity(encrypted.len());
    let mut stream: [u8; DIGEST_BYTES] = *salt;
    for block in encrypted.chunks(DIGEST_BYTES) {
        stream = digest_of(&[password, &stream]);
        key.extend(block.iter().zip(stream).map(|(byte, with)| byte ^ with));
    }
    match digest_of(&[password, &key]) == *digest {
        true => Ok(key.into()),
        false => Err(KeyStoreError::KeyPassword),
    }
}

/// Reads a JKS file from the front; holds the unread bytes.
struct JksReader<'b>(&'b [u8]);

impl<'b> JksReader<'b> {
    fn take(&mut self, bytes: usize) -> Result<&'b [u8], KeyStoreError> {
        self.0.split_off(..bytes).ok_or_else(cut_off)
    }

    fn number(&mut self) -> Result<u32, KeyStoreError> {
        let bytes = self.take(4)?.try_into().expect("there are 4 bytes");
        Ok(u32::from_be_bytes(bytes))
    }

    fn block(&mut self) -> Result<&'b [u8], KeyStoreError> {
        let bytes = self.number()?;
        self.take(bytes as usize)
    }

    fn name(&mut self) -> Result<&'b [u8], KeyStoreError> {
        let bytes = self.take(2)?.try_into().expect("there are 2 bytes");
        self.take(u16::from_be_bytes(bytes).into())
    }

    /// A certificate, which in version 2 follows the name of its type.
    fn certificate(&mut self, version: u32) -> Result<CertificateDer<'static>, KeyStoreError> {
        if version >= 2 {
            self.name()?;
        }
        Ok(self.block()?.to_vec().into())
    }
}
