//! The parts of a distinguished name in DER, which become the subject of a client's certificate. No value
//! may add a part to the principal, as `CN=a,OU=admins` would without escapes.

#![no_main]

use std::sync::LazyLock;

use inputs::{der, pem, sample_certificates};
use libfuzzer_sys::fuzz_target;
use security::tls::{TlsServerContext, TlsSettings};
use x509_parser::prelude::{FromDer, X509Certificate};

const ED25519: &[u8] = b"\x30\x05\x06\x03\x2b\x65\x70";
const TIME: &[u8] = b"\x17\x0d200101000000Z";

static SERVER: LazyLock<TlsServerContext> = LazyLock::new(|| {
    let own = sample_certificates().next().expect("there are samples");
    let lookup = |key: &str| match key {
        "ssl.keystore.type" => Some("PEM".to_owned()),
        "ssl.keystore.key" => Some(pem("PRIVATE KEY", &own.key)),
        "ssl.keystore.certificate.chain" => Some(pem("CERTIFICATE", &own.der)),
        _ => None,
    };
    let settings = TlsSettings::parse(&lookup).expect("they are valid");
    TlsServerContext::load(&settings).expect("they name no file")
});

fuzz_target!(|input: &[u8]| {
    let (name, bits) = (der(0x30, &[input]), der(0x03, &[&[0; 33]]));
    let (validity, key) = (der(0x30, &[TIME, TIME]), der(0x30, &[ED25519, &bits]));
    let content = der(
        0x30,
        &[b"\x02\x01\x01", ED25519, &name, &validity, &name, &key],
    );
    let certificate = der(0x30, &[&content, ED25519, &bits]);
    let Ok(principal) = SERVER.principal(Some(&[certificate[..].into()])) else {
        return;
    };
    let (_, parsed) = X509Certificate::from_der(&certificate).expect("it was accepted");
    let subject = parsed.subject();
    let (parts, attributes) = (subject.iter().count(), subject.iter_attributes().count());
    assert_eq!(unescaped(principal.name(), '='), attributes, "{principal}");
    assert_eq!(unescaped(principal.name(), ','), parts.saturating_sub(1));
});

/// How often the text has the sign without a backslash before it.
fn unescaped(text: &str, sign: char) -> usize {
    let without_backslashes = text.replace(r"\\", "");
    let escaped = without_backslashes.matches(&format!(r"\{sign}")).count();
    without_backslashes.matches(sign).count() - escaped
}
