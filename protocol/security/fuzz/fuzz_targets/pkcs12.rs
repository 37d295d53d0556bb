//! PKCS12 files. Most seeds have no checksum, so that changes reach their content.

#![no_main]

use inputs::{PASSWORD, has_slow_derivation};
use libfuzzer_sys::fuzz_target;
use security::key_store::KeyStore;
use security::key_store::KeyStoreFormat::Java;

fuzz_target!(|input: &[u8]| {
    if has_slow_derivation(input) {
        return;
    }
    if let Ok(store) = KeyStore::read_trusted(input, Java, PASSWORD) {
        assert!(store.identities.is_empty());
    }
    // With the second password, only the keys can be decrypted.
    for password in [PASSWORD, Some("other")] {
        let store = KeyStore::read_keys(input, Java, password, PASSWORD).unwrap_or_default();
        for chain in store.identities.iter().map(|it| &it.chain) {
            assert!(!chain.is_empty());
            assert!((1..chain.len()).all(|at| !chain[..at].contains(&chain[at])));
        }
    }
});
