//! PEM files. What was read is written and read again.

#![no_main]

use inputs::{PASSWORD, pem};
use libfuzzer_sys::fuzz_target;
use security::key_store::KeyStore;
use security::key_store::KeyStoreFormat::Pem;

fuzz_target!(|input: &[u8]| {
    let Ok(store) = KeyStore::read_trusted(input, Pem, None) else {
        return;
    };
    assert!(store.identities.is_empty() && !store.trusted.is_empty());
    let blocks = store.trusted.iter().map(|it| pem("CERTIFICATE", it));
    let again = KeyStore::read_trusted(blocks.collect::<String>().as_bytes(), Pem, None);
    assert_eq!(again.expect("it is valid").trusted, store.trusted);
    if let Ok(keys) = KeyStore::read_keys(input, Pem, None, PASSWORD) {
        assert!(keys.trusted.is_empty() && keys.identities.len() == 1);
        assert_eq!(keys.identities[0].chain, store.trusted);
    }
});
