//! JKS, PKCS12 and PEM files. Without a password the checksum of a JKS file is not checked.

#![no_main]

use libfuzzer_sys::fuzz_target;
use security::key_store::{KeyStore, KeyStoreFormat};

fuzz_target!(|input: &[u8]| {
    for format in [KeyStoreFormat::Java, KeyStoreFormat::Pem] {
        let _ = KeyStore::read_keys(input, format, None, Some("changeit"));
        let _ = KeyStore::read_trusted(input, format, None);
    }
});
