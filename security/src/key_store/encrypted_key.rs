//! Decrypts a private key in PKCS8.
//!
//! The crate `pkcs8` has the current scheme, PBES2. Kafka on Java 17 reads only the older ones, so the two
//! that are in use are here: `PBE-SHA1-3DES` and `PBE-MD5-DES`. So is PBES2 with Triple DES, the default of
//! `openssl req`: the crate's code for it panics at a short initialization vector.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockModeDecrypt, KeyIvInit};
use pkcs8::der::Decode;
use pkcs8::pkcs5::pbes2::{Kdf, Parameters, Pbkdf2Prf, ScryptParams};
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use sha1::Sha1;
use sha2::Sha256;

use super::{KeyStoreError, content};
use crate::der_element::{DerElement, SEQUENCE};

const PBES2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d";
const PBE_MD5_DES: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x03";
const PBE_SHA1_3DES: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x03";
const DES_EDE3_CBC: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x03\x07";
/// With its tag and length.
const SCRYPT: &[u8] = b"\x06\x09\x2b\x06\x01\x04\x01\xda\x47\x04\x0b";

/// The limits of a key derivation. OpenSSL takes 2048 iterations or 16 MiB.
const ITERATIONS_MAX: u32 = 1_000_000;
const SCRYPT_BYTES_MAX: u128 = 256 << 20;

/// Returns the key decrypted, or unchanged if it is not encrypted. The text of an error continues a sentence
/// about the key.
pub(super) fn decrypt(der: Vec<u8>, password: &str) -> Result<Vec<u8>, KeyStoreError> {
    let damaged = || content("is damaged");
    let elements = DerElement::sequence(&der).ok_or_else(damaged)?;
    // A plain key has at least a version, an algorithm and the key.
    let [scheme, encrypted] = elements[..] else {
        return Ok(der);
    };
    let [id, parameters] = scheme.children(SEQUENCE).ok_or_else(damaged)?[..] else {
        return Err(damaged());
    };
    let encrypted = encrypted.content;
    let decrypted = match id.content {
        PBES2 => pbes2(parameters, password, encrypted)?,
        PBE_SHA1_3DES => sha1_3des(salt_and_iterations(parameters)?, password, encrypted),
        PBE_MD5_DES => md5_des(salt_and_iterations(parameters)?, password, encrypted),
        _ => return Err(content(unsupported())),
    };
    // One wrong password in 256 gives a valid padding.
    let key = decrypted.filter(|key| DerElement::sequence(key).is_some());
    key.ok_or(KeyStoreError::KeyPassword)
}

pub(super) fn unsupported() -> String {
    "is encrypted in a way that is not supported: convert it with openssl pkcs8 -topk8".to_owned()
}

/// Checks each use of scrypt that is visible in a file, before a library derives its keys. The text of an
/// error continues a sentence about the file.
pub(super) fn check_scrypt(file: &[u8]) -> Result<(), KeyStoreError> {
    let after_identifiers = (0..file.len()).filter_map(|at| file[at..].strip_prefix(SCRYPT));
    let elements = after_identifiers.filter_map(DerElement::first);
    let mut parameters = elements.filter_map(|it| ScryptParams::from_der(it.encoded).ok());
    parameters.try_for_each(|it| check_cost(&Kdf::Scrypt(it)))
}

fn too_costly() -> KeyStoreError {
    content(format!(
        "needs more than {ITERATIONS_MAX} iterations or {} MiB to be decrypted",
        SCRYPT_BYTES_MAX >> 20
    ))
}

/// RFC 8018, section 6.2. Returns `None` for a wrong password.
fn pbes2(
    parameters: DerElement<'_>,
    password: &str,
    encrypted: &[u8],
) -> Result<Option<Vec<u8>>, KeyStoreError> {
    let Some(&[kdf, cipher]) = parameters.children(SEQUENCE).as_deref() else {
        return Err(content("is damaged"));
    };
    let kdf = Kdf::from_der(kdf.encoded).map_err(|_| content(unsupported()))?;
    check_cost(&kdf)?;
    if let Some(&[id, iv]) = cipher.children(SEQUENCE).as_deref()
        && id.content == DES_EDE3_CBC
        && let Kdf::Pbkdf2(kdf) = kdf
    {
        let derive = match kdf.prf {
            Pbkdf2Prf::HmacWithSha1 => pbkdf2::pbkdf2_hmac::<Sha1>,
            Pbkdf2Prf::HmacWithSha256 => pbkdf2::pbkdf2_hmac::<Sha256>,
            _ => return Err(content(unsupported())),
        };
        let (mut key, salt) = ([0; 24], kdf.salt.as_ref());
        derive(password.as_bytes(), salt, kdf.iteration_count, &mut key);
        return Ok(triple_des(&key, iv.content, encrypted));
    }
    let parameters = Parameters::from_der(parameters.encoded);
    let parameters = parameters.map_err(|_| content(unsupported()))?;
    Ok(parameters.decrypt(password, encrypted).ok())
}

fn check_cost(kdf: &Kdf) -> Result<(), KeyStoreError> {
    let is_affordable = match kdf {
        Kdf::Pbkdf2(pbkdf2) => pbkdf2.iteration_count <= ITERATIONS_MAX,
        // The crate panics at this.
        Kdf::Scrypt(scrypt) if scrypt.cost_parameter == 0 => return Err(content("is damaged")),
        Kdf::Scrypt(scrypt) => {
            let blocks = u128::from(scrypt.cost_parameter) * u128::from(scrypt.parallelization);
            128 * blocks * u128::from(scrypt.block_size) <= SCRYPT_BYTES_MAX
        }
        _ => return Err(content(unsupported())),
    };
    is_affordable.then_some(()).ok_or_else(too_costly)
}

fn salt_and_iterations(parameters: DerElement<'_>) -> Result<(&[u8], u32), KeyStoreError> {
    let Some(&[salt, iterations]) = parameters.children(SEQUENCE).as_deref() else {
        return Err(content("is damaged"));
    };
    match u32::from_der(iterations.encoded) {
        Ok(0) | Err(_) => Err(content("is damaged")),
        Ok(_) if salt.content.is_empty() => Err(content("is damaged")),
        Ok(iterations @ ..=ITERATIONS_MAX) => Ok((salt.content, iterations)),
        Ok(_) => Err(too_costly()),
    }
}

/// RFC 7292, appendices B and C.
fn sha1_3des(
    (salt, iterations): (&[u8], u32),
    password: &str,
    encrypted: &[u8],
) -> Option<Vec<u8>> {
    let iterations = i32::try_from(iterations).ok()?;
    let derive =
        |kind, bytes| derive_key_utf8::<Sha1>(password, salt, kind, iterations, bytes).ok();
    let key = derive(Pkcs12KeyType::EncryptionKey, 24)?;
    let iv = derive(Pkcs12KeyType::Iv, 8)?;
    triple_des(&key, &iv, encrypted)
}

fn triple_des(key: &[u8], iv: &[u8], encrypted: &[u8]) -> Option<Vec<u8>> {
    let cipher = cbc::Decryptor::<des::TdesEde3>::new_from_slices(key, iv).ok()?;
    cipher.decrypt_padded_vec::<Pkcs7>(encrypted).ok()
}

/// RFC 8018, sections 5.1 and 6.1.
fn md5_des((salt, iterations): (&[u8], u32), password: &str, encrypted: &[u8]) -> Option<Vec<u8>> {
    let first = md5::compute([password.as_bytes(), salt].concat()).0;
    let derived = (1..iterations).fold(first, |digest, _| md5::compute(digest).0);
    let (key, iv) = derived.split_at(8);
    let cipher = cbc::Decryptor::<des::Des>::new_from_slices(key, iv).ok()?;
    cipher.decrypt_padded_vec::<Pkcs7>(encrypted).ok()
}
