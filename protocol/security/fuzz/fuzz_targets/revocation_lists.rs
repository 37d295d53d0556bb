//! Revocation lists in DER and PEM.

#![no_main]

use libfuzzer_sys::fuzz_target;
use security::tls::RevocationLists;

fuzz_target!(|input: &[u8]| {
    if RevocationLists::parse(input).is_ok() && inputs::find(input, b"BEGIN").is_none() {
        RevocationLists::parse(inputs::pem("X509 CRL", input).as_bytes()).unwrap();
    }
});
