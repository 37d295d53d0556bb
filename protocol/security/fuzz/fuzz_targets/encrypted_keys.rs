//! An encrypted private key in PKCS8, which is put into a PEM file.

#![no_main]

use inputs::{PASSWORD, has_slow_derivation, pem};
use libfuzzer_sys::fuzz_target;
use security::key_store::KeyStore;
use security::key_store::KeyStoreFormat::Pem;

fuzz_target!(|input: &[u8]| {
    if has_slow_derivation(input) {
        return;
    }
    let file = pem("CERTIFICATE", b"\x30\0") + &pem("ENCRYPTED PRIVATE KEY", input);
    let key = |password| {
        let store = KeyStore::read_keys(file.as_bytes(), Pem, None, password).ok()?;
        Some(store.identities[0].key.secret_der().to_vec())
    };
    // Only a key that is not encrypted is the same with any password.
    if let Some(decrypted) = key(PASSWORD) {
        let is_plain = input.starts_with(&decrypted);
        assert_eq!(key(Some("other")) == Some(decrypted), is_plain);
    }
});
