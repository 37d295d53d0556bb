//! Reads stores with the same two certificates: that of a broker with its key, and that of the authority
//! which issued it. The files in `protocol/security/samples/key_stores` were written by
//!
//! | | |
//! |---|---|
//! | `java17.jks` | `keytool` of Java 17 with its default format, PKCS12 |
//! | `old.jks` | `keytool -importkeystore -deststoretype JKS` |
//! | `openssl.p12` | `openssl pkcs12 -export` of OpenSSL 3 |
//! | `legacy.p12` | the same with `-legacy`, as before OpenSSL 3 and Java 9 |
//! | `bouncy_castle.p12` | the `KeyStore` of Bouncy Castle 1.72, in BER; `tests/security` reads it |
//! | `plain.pem` | the key and the certificates in one file |
//! | `odd.pem` | the same with an encrypted key, byte-order mark, CRLF and other text |
//! | `java8.p12`, `java25.p12` | `keytool` with `-J-Dkeystore.pkcs12.legacy`, and that of Java 25 |
//! | `key_password.jks`, `key_password.p12` | `keytool -keypasswd` and Java's `KeyStore`; the key has the password `key-secret` |
//! | `unprotected.p12` | `openssl pkcs12 -export -nomac -keypbe NONE -certpbe NONE` |
//! | `only_certificates.p12` | `openssl pkcs12 -export -nokeys` |
//! | `encrypted_keys.pem` | the commands before each key |
//! | `three_keys.jks` | `keytool -genkeypair` for DSA, RSA and EC, with certificates of their own |

mod derivation_costs;

use rustls::pki_types::pem::PemObject;
use test_rng::Rng;

use super::*;
use crate::mutation::mutated;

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
const KEY_PASSWORD: [(&str, &[u8]); 2] = [sample!("key_password.jks"), sample!("key_password.p12")];
const ENCRYPTED_KEYS: &str = include_str!("../../samples/key_stores/encrypted_keys.pem");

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
        (
            b"\xce\xce\xce\xce\0\0",
            KeyStoreFormat::Java,
            "its end is missing",
        ),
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

#[test]
fn stores_of_other_versions_of_java_are_read() {
    for (name, bytes) in [sample!("java8.p12"), sample!("java25.p12")] {
        let store = KeyStore::read(bytes, KeyStoreFormat::Java, PASSWORD).unwrap();
        assert_eq!(store.trusted, expected()[1..], "{name}");
        assert_eq!(store.identities[0].chain, expected(), "{name}");
    }
}

#[test]
fn keys_may_have_a_password_of_their_own() {
    let key = PrivateKeyDer::from_pem_slice(PEM[0].1).unwrap();
    let read = |bytes, key_password| {
        KeyStore::read_keys(bytes, KeyStoreFormat::Java, PASSWORD, key_password)
    };
    for (name, bytes) in KEY_PASSWORD {
        let store = read(bytes, Some("key-secret")).unwrap();
        assert_eq!(store.identities[0].key, key, "{name}");
        assert_eq!(store.identities[0].chain, expected(), "{name}");
        assert_eq!(read(bytes, None).unwrap_err(), KeyStoreError::KeyPassword);
    }
    for (_, bytes) in [JAVA[1], OPENSSL[0]] {
        let error = read(bytes, Some("key-secret")).unwrap_err();
        assert_eq!(error, KeyStoreError::KeyPassword);
    }
}

#[test]
fn of_a_key_entry_only_the_first_certificate_is_trusted() {
    let trusted = |bytes, password| {
        let store = KeyStore::read_trusted(bytes, KeyStoreFormat::Java, password).unwrap();
        assert!(store.identities.is_empty());
        store.trusted
    };
    assert_eq!(trusted(OPENSSL[0].1, PASSWORD), expected()[..1]);
    // These have the authority as an entry of its own.
    for (bytes, password) in [(KEY_PASSWORD[0].1, None), (KEY_PASSWORD[1].1, PASSWORD)] {
        let trusted = trusted(bytes, password);
        assert_eq!(trusted.len(), 2);
        assert!(expected().iter().all(|it| trusted.contains(it)));
    }
}

#[test]
fn encrypted_pem_keys_are_decrypted_or_name_their_conversion() {
    let key = PrivateKeyDer::from_pem_slice(PEM[0].1).unwrap();
    let keys: Vec<&str> = ENCRYPTED_KEYS.split("openssl ").skip(1).collect();
    let (supported, others) = keys.split_at(8);
    for text in supported {
        assert_eq!(
            pem::private_key(text, PASSWORD).as_ref(),
            Ok(&key),
            "{text}"
        );
        for password in [None, Some("other")] {
            let error = pem::private_key(text, password).unwrap_err();
            assert_eq!(error, KeyStoreError::KeyPassword, "{text}");
        }
    }
    assert_eq!(others.len(), 1);
    for text in others {
        let error = pem::private_key(text, PASSWORD).unwrap_err().to_string();
        assert!(
            error.starts_with("the key in line 2 is encrypted"),
            "{error}"
        );
        assert!(error.ends_with("openssl pkcs8 -topk8"), "{error}");
    }
}

#[test]
fn pem_needs_no_line_breaks() {
    let text = str::from_utf8(PEM[0].1).unwrap();
    let key = PrivateKeyDer::from_pem_slice(PEM[0].1).unwrap();
    for line_end in ["", " ", "\r\n", " \n\n\t"] {
        let text = text.replace('\n', line_end);
        assert_eq!(pem::certificates(&text), Ok(expected()), "{line_end:?}");
        assert_eq!(pem::private_key(&text, None).as_ref(), Ok(&key));
    }
    let commented = format!("# {}\n{text}", text.replace('\n', "\n# "));
    assert_eq!(pem::certificates(&commented), Ok(expected()));
}

#[test]
fn faults_in_pem_have_their_line() {
    let text = str::from_utf8(PEM[0].1).unwrap();
    let (begin, end) = ("-----BEGIN CERTIFICATE-----", "-----END CERTIFICATE-----");
    for (block, expected) in [
        (format!("{begin}\nMII"), "line 28 has no END line"),
        (
            format!("{begin}\nM?I=\n{end}"),
            "line 28 is not valid Base64",
        ),
        (format!("{begin}\nMIIB\n{end}"), "line 28 is incomplete"),
        (text.to_owned(), "has them in lines 1 and 28"),
    ] {
        let bytes = format!("{text}{block}").into_bytes();
        let error = KeyStore::read_keys(&bytes, KeyStoreFormat::Pem, None, None).unwrap_err();
        assert!(error.to_string().ends_with(expected), "{error}");
    }
}

#[test]
fn changed_stores_and_keys_cause_no_panic() {
    let samples = [PEM[0], JAVA[1], sample!("unprotected.p12")];
    let base64 = |text: &str| -> String {
        let lines = text.lines().skip(1);
        lines.filter(|line| !line.contains(['-', ':'])).collect()
    };
    let keys = ENCRYPTED_KEYS.split("\n\n").take(6).map(base64);
    let keys = keys.map(|text| data_encoding::BASE64.decode(text.as_bytes()).unwrap());
    let keys: Vec<Vec<u8>> = keys.collect();
    for seed in 0..1000 {
        let mut rng = Rng::scrambled(seed);
        let bytes = mutated(rng.of(&samples).1, &mut rng);
        for format in [KeyStoreFormat::Pem, KeyStoreFormat::Java] {
            let _ = KeyStore::read_keys(&bytes, format, None, PASSWORD);
            let _ = KeyStore::read_trusted(&bytes, format, None);
        }
        let _ = encrypted_key::decrypt(mutated(rng.of(&keys).as_slice(), &mut rng), "changeit");
    }
}
