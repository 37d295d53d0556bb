//! A JKS file without its digest, which is added. It must protect the whole content.

#![no_main]

use inputs::PASSWORD;
use libfuzzer_sys::fuzz_target;
use security::key_store::KeyStore;
use security::key_store::KeyStoreFormat::Java;
use sha1::{Digest, Sha1};

/// The password in UTF-16, and the constant of the format.
const BEFORE_CONTENT: &[u8] = b"\0c\0h\0a\0n\0g\0e\0i\0tMighty Aphrodite";

fuzz_target!(|input: &[u8]| {
    if !input.starts_with(b"\xfe\xed\xfe\xed") {
        return;
    }
    let digest = Sha1::digest([BEFORE_CONTENT, input].concat());
    let mut file = [input, &digest[..]].concat();
    let trusted = |file: &[u8], password| {
        let store = KeyStore::read_trusted(file, Java, password).ok()?;
        assert!(store.identities.is_empty());
        Some(store.trusted)
    };
    let checked = trusted(&file, PASSWORD);
    assert_eq!(checked, trusted(&file, None));
    assert_eq!(trusted(&file, Some("other")), None);
    if let Ok(store) = KeyStore::read_keys(&file, Java, PASSWORD, None) {
        let checked = checked.expect("a key store is a trust store too");
        assert!(store.trusted.iter().all(|it| checked.contains(it)));
        let with_other = KeyStore::read_keys(&file, Java, PASSWORD, Some("other"));
        assert_eq!(with_other.is_ok(), store.identities.is_empty());
    }
    file[input.len() - 1] ^= 1;
    assert_eq!(trusted(&file, PASSWORD), None);
});
