//! Reads stores with the same two certificates: that of a broker with its key, and that of the authority
//! which issued it. The files in `security/samples/key_stores` were written by
//!
//! | | |
//! |---|---|
//! | `java17.jks` | `keytool` of Java 17 with its default format, PKCS12 |
//! | `old.jks` | `keytool -importkeystore -deststoretype JKS` |
//! | `openssl.p12` | `openssl pkcs12 -export` of OpenSSL 3 |
//! | `legacy.p12` | the same with `-legacy`, as before OpenSSL 3 and Java 9 |
//! | `plain.pem` | the key and the certificates in one file |
//! | `odd.pem` | the same with an encrypted key, byte-order mark, CRLF and other text |

use rustls::pki_types::pem::PemObject;

use super::*;

const PASSWORD: Option<&str> = Some("changeit");

macro_rules! sample {
    ($name:literal) => {
        (
            $name,
            include_bytes!(concat!("../../samples/key_stores/", $name)).as_slice(),
        )
    };
}

const JAVA: [(&str, &[u8]); 2] = [sample!("java17.jks"), sample!("old.jks")];
const OPENSSL: [(&str, &[u8]); 2] = [sample!("openssl.p12"), sample!("legacy.p12")];
const PEM: [(&str, &[u8]); 2] = [sample!("plain.pem"), sample!("odd.pem")];

/// The certificates of the broker and of the authority.
fn expected() -> Vec<CertificateDer<'static>> {
    let all = CertificateDer::pem_slice_iter(PEM[0].1);
    all.map(|certificate| certificate.unwrap()).collect()
}

fn rejection(bytes: &[u8], format: KeyStoreFormat, password: Option<&str>) -> String {
    KeyStore::read(bytes, format, password)
        .unwrap_err()
        .to_string()
}

#[test]
fn all_formats_have_the_same_key_and_certificates() {
    let expected = expected();
    let key = PrivateKeyDer::from_pem_slice(PEM[0].1).unwrap();
    let trusted = [
        &expected[1..],
        &expected[1..],
        &[],
        &[],
        &expected,
        &expected,
    ];
    let samples = JAVA.into_iter().chain(OPENSSL).chain(PEM);
    for ((name, bytes), trusted) in samples.zip(trusted) {
        let format = if name.ends_with("pem") {
            KeyStoreFormat::Pem
        } else {
            KeyStoreFormat::Java
        };
        let store = KeyStore::read(bytes, format, PASSWORD).unwrap();
        assert_eq!(store.trusted, trusted, "{name}");
        assert_eq!(store.identities.len(), 1, "{name}");
        assert_eq!(store.identities[0].chain, expected, "{name}");
        assert_eq!(store.identities[0].key, key, "{name}");
    }
}

#[test]
fn wrong_passwords_are_named() {
    for (name, bytes) in JAVA.into_iter().chain(OPENSSL) {
        let rejection = rejection(bytes, KeyStoreFormat::Java, Some("other"));
        assert!(
            rejection.starts_with("the password is wrong"),
            "{name}: {rejection}"
        );
    }
    assert_eq!(
        rejection(PEM[1].1, KeyStoreFormat::Pem, Some("other")),
        "the password is wrong"
    );
    assert_eq!(
        rejection(JAVA[0].1, KeyStoreFormat::Java, None),
        "the password is wrong"
    );
    let unchecked = KeyStore::read(JAVA[1].1, KeyStoreFormat::Java, None).unwrap();
    assert_eq!(unchecked.trusted, expected()[1..]);
    assert!(unchecked.identities.is_empty());
}

#[test]
fn damaged_and_other_files_are_refused() {
    for (bytes, format, expected) in [
        (&b""[..], KeyStoreFormat::Java, "it is empty"),
        (
            PEM[0].1,
            KeyStoreFormat::Java,
            "it is a PEM file: set its type to PEM",
        ),
        (
            JAVA[0].1,
            KeyStoreFormat::Pem,
            "set its type to JKS or PKCS12",
        ),
        (b"no store", KeyStoreFormat::Java, "neither JKS nor PKCS12"),
        (b"no store", KeyStoreFormat::Pem, "it has no certificate"),
        (
            b"-----BEGIN CERTIFICATE-----\nMII",
            KeyStoreFormat::Pem,
            "it is damaged",
        ),
        (b"\xce\xce\xce\xce\0\0", KeyStoreFormat::Java, "JCEKS"),
    ] {
        let rejection = rejection(bytes, format, PASSWORD);
        assert!(rejection.contains(expected), "{rejection}");
    }
}

/// Every cut and many changed bytes give an error or another content, and no panic.
#[test]
fn no_content_causes_a_panic() {
    let (_, jks) = JAVA[1];
    for length in 0..jks.len() {
        assert!(KeyStore::read(&jks[..length], KeyStoreFormat::Java, PASSWORD).is_err());
        // Without a password the content is read up to the damage.
        let _ = KeyStore::read(&jks[..length], KeyStoreFormat::Java, None);
        let mut changed = jks.to_vec();
        changed[length] ^= 0x81;
        assert!(KeyStore::read(&changed, KeyStoreFormat::Java, PASSWORD).is_err());
        let _ = KeyStore::read(&changed, KeyStoreFormat::Java, None);
    }
    for (_, bytes) in [JAVA[0], OPENSSL[0]] {
        for length in (0..bytes.len()).step_by(97) {
            assert!(KeyStore::read(&bytes[..length], KeyStoreFormat::Java, PASSWORD).is_err());
        }
    }
}
