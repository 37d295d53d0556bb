//! Stores and keys whose derivations are too costly or not defined, in each place where a file can have one.

use ::pkcs12::kdf::{Pkcs12KeyType, derive_key};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherEncrypt, BlockModeEncrypt, KeyInit, KeyIvInit};
use pkcs8::der::{Decode, Encode};
use pkcs8::pkcs5::pbes2::Parameters;

use super::*;

const SALT: [u8; 16] = [7; 16];
const PBE_SHA1_3DES: &[u8] = b"\x0c\x01\x03";
const PBE_SHA1_RC2_40: &[u8] = b"\x0c\x01\x06";

fn element(tag: u8, content: &[&[u8]]) -> Vec<u8> {
    let content = content.concat();
    let length = match u16::try_from(content.len()).unwrap().to_be_bytes() {
        [0, low @ ..0x80] => vec![low],
        [0, low] => vec![0x81, low],
        [high, low] => vec![0x82, high, low],
    };
    [vec![tag], length, content].concat()
}

fn typed(id: &[u8], value: &[u8]) -> Vec<u8> {
    element(0x30, &[&element(0x06, &[id]), value])
}

fn pkcs(id: &[u8], value: &[u8]) -> Vec<u8> {
    typed(&[b"\x2a\x86\x48\x86\xf7\x0d\x01", id].concat(), value)
}

fn salted(numbers: &[u64]) -> Vec<u8> {
    let numbers: Vec<u8> = numbers.iter().flat_map(|it| it.to_der().unwrap()).collect();
    element(0x30, &[&element(0x04, &[&SALT]), &numbers])
}

fn with_aes(derivation: &[u8]) -> Vec<u8> {
    let iv = element(0x04, &[&SALT]);
    let aes = typed(b"\x60\x86\x48\x01\x65\x03\x04\x01\x02", &iv);
    element(0x30, &[derivation, &aes])
}

fn scrypt(numbers: [u64; 3]) -> Vec<u8> {
    let derivation = typed(b"\x2b\x06\x01\x04\x01\xda\x47\x04\x0b", &salted(&numbers));
    pkcs(b"\x05\x0d", &with_aes(&derivation))
}

fn pbkdf2(iterations: u64) -> Vec<u8> {
    let derivation = pkcs(b"\x05\x0c", &salted(&[iterations]));
    pkcs(b"\x05\x0d", &with_aes(&derivation))
}

fn key(scheme: &[u8]) -> Vec<u8> {
    element(0x30, &[scheme, &element(0x04, &[&SALT])])
}

fn key_bags(scheme: &[u8], count: usize) -> Vec<u8> {
    let bag = pkcs(b"\x0c\x0a\x01\x02", &element(0xa0, &[&key(scheme)]));
    element(0x30, &[&bag.repeat(count)])
}

fn plain_part(content: &[u8]) -> Vec<u8> {
    pkcs(b"\x07\x01", &element(0xa0, &[&element(0x04, &[content])]))
}

fn encrypted_part(scheme: &[u8], encrypted: &[u8]) -> Vec<u8> {
    let fields = [scheme, &element(0x80, &[encrypted])].concat();
    let data = element(0x30, &[b"\x02\x01\x00", &pkcs(b"\x07\x01", &fields)]);
    pkcs(b"\x07\x06", &element(0xa0, &[&data]))
}

fn aes_part(content: &[u8], password: &str) -> Vec<u8> {
    let parameters = with_aes(&pkcs(b"\x05\x0c", &salted(&[1])));
    let parameters = Parameters::from_der(&parameters).unwrap();
    encrypted_part(&pbkdf2(1), &parameters.encrypt(password, content).unwrap())
}

/// A part with an older scheme. `password` is in UTF-16.
fn pbe_part<C: BlockCipherEncrypt + KeyInit>(
    (id, key_bytes): (&[u8], usize),
    content: &[u8],
    password: &[u8],
) -> Vec<u8> {
    let derive = |kind, bytes| derive_key::<sha1::Sha1>(password, &SALT, kind, 1, bytes).unwrap();
    let key = derive(Pkcs12KeyType::EncryptionKey, key_bytes);
    let cipher = cbc::Encryptor::<C>::new_from_slices(&key, &derive(Pkcs12KeyType::Iv, 8));
    let encrypted = cipher.unwrap().encrypt_padded_vec::<Pkcs7>(content);
    encrypted_part(&pkcs(id, &salted(&[1])), &encrypted)
}

fn store_error(part: &[u8], checksum: &[u8], password: &str) -> String {
    let parts = plain_part(&element(0x30, &[part]));
    let store = element(0x30, &[b"\x02\x01\x03", &parts, checksum]);
    let read = KeyStore::read_keys(&store, KeyStoreFormat::Java, Some(password), Some("key"));
    read.unwrap_err().to_string()
}

#[test]
fn extreme_derivations_are_rejected_in_keys_and_in_all_parts_of_a_store() {
    let (undefined, memory) = ("is damaged: scrypt", "needs more than 256 MiB");
    let iterations = "needs more than 1000000 iterations";
    for (scheme, expected) in [
        (scrypt([0, 1, 1]), undefined),
        (scrypt([3, 1, 1]), undefined),
        (scrypt([2, 0, 1]), undefined),
        (scrypt([2, 1, 0]), undefined),
        (scrypt([1 << 20, 8, 1]), memory),
        (scrypt([2, 65_535, 65_535]), memory),
        (scrypt([1 << 63, u64::MAX, u64::MAX]), memory),
        (pbkdf2(0), "is damaged"),
        (pbkdf2(1_000_001), iterations),
        (pbkdf2(u64::MAX), iterations),
        (pkcs(PBE_SHA1_3DES, &salted(&[1 << 30])), iterations),
        (pkcs(PBE_SHA1_RC2_40, &salted(&[1 << 30])), iterations),
        (pkcs(b"\x05\x03", &salted(&[1 << 30])), iterations),
    ] {
        let of_key = encrypted_key::decrypt(key(&scheme), "a").unwrap_err();
        assert!(of_key.to_string().starts_with(expected), "{of_key}");
        let bags = key_bags(&scheme, 1);
        let triple_des = |password| pbe_part::<des::TdesEde3>((PBE_SHA1_3DES, 24), &bags, password);
        for (part, password) in [
            (plain_part(&bags), "a"),
            (encrypted_part(&scheme, &SALT), "a"),
            (aes_part(&bags, "a"), "a"),
            (aes_part(&bags, "key"), "a"),
            (triple_des(b"\0a\0\0"), "a"),
            (triple_des(b""), ""),
            (
                pbe_part::<rc2::Rc2>((PBE_SHA1_RC2_40, 5), &bags, b"\0\0"),
                "",
            ),
        ] {
            let error = store_error(&part, &[], password);
            assert!(error.starts_with(&format!("it {expected}")), "{error}");
        }
    }
}

#[test]
fn the_derivations_of_a_store_have_a_common_limit() {
    for scheme in [pbkdf2(1_000_000), scrypt([1 << 18, 8, 1])] {
        let error = store_error(&aes_part(&key_bags(&scheme, 11), "a"), &[], "a");
        assert!(error.ends_with("to derive all its keys"), "{error}");
    }
}

#[test]
fn the_iterations_of_a_checksum_are_limited() {
    let salt = element(0x04, &[&SALT]);
    let digest = element(0x30, &[&typed(b"\x2b\x0e\x03\x02\x1a", b"\x05\0"), &salt]);
    let checksum = element(0x30, &[&digest, &salt, &i32::MAX.to_der().unwrap()]);
    let error = store_error(&plain_part(b"\x30\0"), &checksum, "a");
    assert!(error.ends_with("to derive a key: 2147483647"), "{error}");
}
