//! Decrypts a private key in PKCS8, or a part of a PKCS12 file.
//!
//! The crate `pkcs8` has the current scheme, PBES2. Kafka on Java 17 reads only the older ones, so those
//! that Java has are here. So is PBES2 with Triple DES, the default of `openssl req`: the crate's code for it
//! panics at a short initialization vector.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit, StreamCipher};
use des::TdesEde3;
use pkcs8::der::Decode;
use pkcs8::pkcs5::pbes2::{Kdf, Parameters, Pbkdf2Prf};
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use rc2::Rc2;
use sha1::Sha1;
use sha2::Sha256;

use super::derivation_cost::KeyDerivationCost;
use super::{KeyStoreError, ber, content};
use crate::der_element::{DerElement, OBJECT_IDENTIFIER, SEQUENCE};

const PBES2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d";
const PBE_MD5_DES: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x03";
const PBE_SHA1_3DES: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x03";
const PBE_SHA1_RC2_40: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x06";
const PBE_SHA1_RC2_128: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x05";
const PBE_SHA1_RC4_40: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x02";
const PBE_SHA1_RC4_128: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x01";
const JCEKS_MD5_3DES: &[u8] = b"\x2b\x06\x01\x04\x01\x2a\x02\x13\x01";
const DES_EDE3_CBC: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x03\x07";

/// Returns the key decrypted, or unchanged if it is not encrypted. The text of an error continues a sentence
/// about the key.
pub(super) fn decrypt(der: Vec<u8>, password: &str) -> Result<Vec<u8>, KeyStoreError> {
    // Costs are found only in the shortest encoding.
    let definite = ber::definite(&der).ok_or_else(damaged)?;
    let elements = DerElement::sequence(&definite).ok_or_else(damaged)?;
    // A plain key has at least a version, an algorithm and the key.
    let [scheme, encrypted] = elements[..] else {
        return Ok(der);
    };
    KeyDerivationCost::default().add_all(scheme.encoded)?;
    decrypt_sequence(scheme, password, encrypted.content)?.ok_or(KeyStoreError::KeyPassword)
}

pub(super) fn unsupported() -> String {
    "is encrypted in a way that is not supported: convert it with openssl pkcs8 -topk8".to_owned()
}

/// Decrypts a key or a part of a PKCS12 file; `None` for a wrong password. The caller has checked the cost of
/// `scheme`.
pub(super) fn decrypt_sequence(
    scheme: DerElement<'_>,
    password: &str,
    encrypted: &[u8],
) -> Result<Option<Vec<u8>>, KeyStoreError> {
    let (id, parameters) = match scheme.children(SEQUENCE).as_deref() {
        Some(&[id, parameters]) if id.tag == OBJECT_IDENTIFIER => (id.content, parameters),
        _ => return Err(damaged()),
    };
    let salting = salt_and_iterations(parameters).ok_or_else(damaged);
    let (cipher, key_bytes): (Cipher, usize) = match id {
        PBES2 => return Ok(pbes2(parameters, password, encrypted)?.and_then(sequence)),
        PBE_MD5_DES => return Ok(md5_des(salting?, password, encrypted).and_then(sequence)),
        JCEKS_MD5_3DES => return Ok(md5_3des(salting?, password, encrypted).and_then(sequence)),
        PBE_SHA1_3DES => (cbc_decrypt::<TdesEde3>, 24),
        PBE_SHA1_RC2_40 => (cbc_decrypt::<Rc2>, 5),
        PBE_SHA1_RC2_128 => (cbc_decrypt::<Rc2>, 16),
        PBE_SHA1_RC4_40 => (rc4_decrypt, 5),
        PBE_SHA1_RC4_128 => (rc4_decrypt, 16),
        _ => return Err(content(unsupported())),
    };
    // RFC 7292, appendices B and C.
    let (salt, iterations) = salting?;
    let iterations = i32::try_from(iterations).map_err(|_| damaged())?;
    Ok(terminated_utf16(password).find_map(|password| {
        let derive =
            |kind, bytes| derive_key::<Sha1>(&password, salt, kind, iterations, bytes).ok();
        let key = derive(Pkcs12KeyType::EncryptionKey, key_bytes)?;
        sequence(cipher(&key, &derive(Pkcs12KeyType::Iv, 8)?, encrypted)?)
    }))
}

/// The forms of a password in PKCS12. Some programs write an empty one without the terminator.
pub(super) fn terminated_utf16(password: &str) -> impl Iterator<Item = Vec<u8>> {
    let units = password.encode_utf16().chain([0]);
    let terminated = units.flat_map(u16::to_be_bytes).collect();
    std::iter::once(terminated).chain(password.is_empty().then(Vec::new))
}

/// Takes a key, an initialization vector and the encrypted bytes.
type Cipher = fn(&[u8], &[u8], &[u8]) -> Option<Vec<u8>>;

/// One wrong password in 256 gives a valid padding, but hardly a sequence of about this length.
fn sequence(plain: Vec<u8>) -> Option<Vec<u8>> {
    ber::definite(&plain).filter(|der| der[0] == SEQUENCE && 2 * der.len() >= plain.len())
}

fn damaged() -> KeyStoreError {
    content("is damaged")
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
        return Ok(cbc_decrypt::<TdesEde3>(&key, iv.content, encrypted));
    }
    let parameters = Parameters::from_der(parameters.encoded);
    let parameters = parameters.map_err(|_| content(unsupported()))?;
    Ok(parameters.decrypt(password, encrypted).ok())
}

fn salt_and_iterations(parameters: DerElement<'_>) -> Option<(&[u8], u32)> {
    let [salt, iterations] = parameters.children(SEQUENCE)?[..] else {
        return None;
    };
    Some((salt.content, u32::from_der(iterations.encoded).ok()?))
}

fn rc4_decrypt(key: &[u8], _iv: &[u8], encrypted: &[u8]) -> Option<Vec<u8>> {
    let mut plain = encrypted.to_vec();
    rc4::Rc4::new_from_slice(key)
        .ok()?
        .apply_keystream(&mut plain);
    Some(plain)
}

fn cbc_decrypt<C: BlockCipherDecrypt + KeyInit>(
    key: &[u8],
    iv: &[u8],
    encrypted: &[u8],
) -> Option<Vec<u8>> {
    let cipher = cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?;
    cipher.decrypt_padded_vec::<Pkcs7>(encrypted).ok()
}

/// RFC 8018, sections 5.1 and 6.1.
fn md5_des((salt, iterations): (&[u8], u32), password: &str, encrypted: &[u8]) -> Option<Vec<u8>> {
    let first = md5::compute([password.as_bytes(), salt].concat()).0;
    let derived = (1..iterations).fold(first, |digest, _| md5::compute(digest).0);
    let (key, iv) = derived.split_at(8);
    cbc_decrypt::<des::Des>(key, iv, encrypted)
}

/// Java's `PBEWithMD5AndTripleDES`: each half of the salt gives 16 bytes of the key and the vector.
fn md5_3des((salt, iterations): (&[u8], u32), password: &str, encrypted: &[u8]) -> Option<Vec<u8>> {
    let mut salt: [u8; 8] = salt.try_into().ok()?;
    if salt[..4] == salt[4..] {
        salt[..4].reverse();
    }
    let round = |input: &[u8]| md5::compute([input, password.as_bytes()].concat()).0;
    let derive = |half| (1..iterations).fold(round(half), |digest, _| round(&digest));
    let derived: Vec<u8> = salt.chunks(4).flat_map(derive).collect();
    let (key, iv) = derived.split_at(24);
    cbc_decrypt::<TdesEde3>(key, iv, encrypted)
}
