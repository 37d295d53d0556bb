//! Settings and stores that cannot be used are named with their cause.

use std::cell::RefCell;

use super::*;

#[test]
fn the_lists_have_the_keys_that_are_read() {
    let read = RefCell::new(Vec::new());
    let given = TestSettings::stores("plain", "root");
    let lookup = |key: &str| {
        read.borrow_mut().push(key.to_owned());
        Some(given.0.iter().find(|it| it.0 == key)?.1.clone())
    };
    TlsSettings::parse(&lookup).unwrap();
    let mut read = read.into_inner();
    read.retain(|key| key.starts_with("ssl."));
    read.sort();
    read.dedup();
    let mut listed = KEYS.to_vec();
    listed.sort_unstable();
    assert_eq!(read, listed);
    let is_of_a_store = |key: &&str| key.contains("store.") || *key == "ssl.key.password";
    assert!(
        KEYS.iter()
            .copied()
            .filter(is_of_a_store)
            .eq(RECONFIGURABLE_KEYS.iter().copied())
    );
}

#[test]
fn invalid_values_and_combinations_are_refused() {
    for (key, value, expected) in [
        (
            "ssl.keystore.key",
            "",
            "ssl.keystore.certificate.chain is set without ssl.keystore.key",
        ),
        (
            "ssl.keystore.certificate.chain",
            "",
            "ssl.keystore.key is set without",
        ),
        (
            "ssl.keystore.type",
            "JKS",
            "ssl.keystore.key needs ssl.keystore.type=PEM",
        ),
        (
            "ssl.keystore.type",
            "PKCS11",
            "it must be JKS, PKCS12 or PEM",
        ),
        ("ssl.keystore.location", "/a", "cannot both be set"),
        (
            "ssl.keystore.password",
            "a",
            "cannot be set with ssl.keystore.type=PEM",
        ),
        ("ssl.truststore.type", "", "needs ssl.truststore.type=PEM"),
        (
            "ssl.truststore.password",
            "a",
            "ssl.truststore.password cannot be set",
        ),
        (
            "ssl.client.auth",
            "true",
            "it must be required, requested or none",
        ),
        (
            "ssl.enabled.protocols",
            "TLSv1,TLSv1.1",
            "it must have TLSv1.2 or TLSv1.3",
        ),
        ("ssl.protocol", "DTLS", "ssl.protocol=DTLS"),
        (
            "ssl.cipher.suites",
            "TLS_RSA_WITH_AES_128_CBC_SHA",
            "one of these is needed: TLS_AES_256",
        ),
        (
            "ssl.principal.mapping.rules",
            "DEFAULT,RULE:(a/b/",
            "rules: rule 2, at 'RULE:(a/b/'",
        ),
        (
            "ssl.principal.mapping.rules",
            r"RULE:(a)\1/b/",
            r"\1 is not supported",
        ),
        ("ssl.allow.dn.changes", "yes", "it must be true or false"),
        ("ssl.provider", "Conscrypt", "Java code"),
        ("ssl.engine.factory.class", "a.B", "Java code"),
        ("ssl.trustmanager.algorithm", "Spiffe", "Java code"),
        ("security.providers", "a.B", "Java code"),
        ("principal.builder.class", "a.B", "Java code"),
    ] {
        assert_fails(
            TestSettings::stores("plain", "root")
                .set(key, value)
                .parse(),
            expected,
        );
    }
    for (key, expected) in [
        ("ssl.keystore.location", "without ssl.keystore.password"),
        ("ssl.keystore.password", "without ssl.keystore.location"),
        ("ssl.truststore.password", "without ssl.truststore.location"),
    ] {
        assert_fails(TestSettings::default().set(key, "a").parse(), expected);
    }
}

#[test]
fn unusable_stores_are_named() {
    let inline = TestSettings::stores("plain", "root");
    let file = |name| TestSettings::default().sample_file("ssl.keystore", name);
    let required = |given: TestSettings| given.set("ssl.client.auth", "required");
    let directory = tempfile::tempdir().unwrap();
    let large = directory.path().join("large");
    let created = std::fs::File::create(&large).unwrap();
    created.set_len((16 << 20) + 1).unwrap();
    for (given, expected) in [
        (TestSettings::default(), "needs a key store"),
        (
            file("missing.jks"),
            "missing.jks: it cannot be read: No such file",
        ),
        (file(""), "it is not a regular file"),
        (
            file("").set("ssl.keystore.location", large.to_str().unwrap()),
            "larger than 16 MiB",
        ),
        (
            file("plain.pem"),
            "plain.pem: it is a PEM file: set its type to PEM",
        ),
        (
            file("legacy.p12").set("ssl.keystore.password", "a"),
            "check ssl.keystore.password",
        ),
        (
            file("key_password.jks"),
            "its private key is wrong: check ssl.key.password",
        ),
        (
            required(file("old.jks")),
            "ssl.client.auth needs the authorities",
        ),
        (
            required(file("old.jks").sample_file("ssl.truststore", "only_certificates.p12")),
            "only_certificates.p12 has no trusted certificate",
        ),
        (file("only_certificates.p12"), "has no private key"),
        (
            TestSettings::stores("small", "root"),
            "CN=broker has an RSA key of 1024 bits",
        ),
        (
            inline.clone().set("ssl.keystore.key", &key_pem("renewed")),
            "does not belong to the first certificate",
        ),
        (
            inline.clone().set("ssl.keystore.key", "a"),
            "ssl.keystore.key: it has no private key",
        ),
        (
            inline.clone().set("ssl.truststore.certificates", "a"),
            "ssl.truststore.certificates: it has no certificate",
        ),
        (
            inline.set("ssl.cipher.suites", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"),
            "no suite for the type of the key",
        ),
    ] {
        assert_fails(given.server(), expected);
    }
}

#[test]
fn parts_without_effect_and_expired_certificates_are_warnings() {
    let plain = TestSettings::stores("plain", "root").server().unwrap();
    assert!(plain.warnings().is_empty());
    let given = TestSettings::stores("expired", "root")
        .set("ssl.enabled.protocols", "TLSv1.3, TLSv1.1")
        .set(
            "ssl.cipher.suites",
            "TLS_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_128_CBC_SHA",
        )
        .set("ssl.secure.random.implementation", "SHA1PRNG");
    let server = given.server().unwrap();
    let expected = [
        ": TLSv1.1",
        ": TLS_RSA_WITH",
        "SHA1PRNG",
        "CN=broker expired on",
    ];
    assert_eq!(server.warnings().len(), expected.len());
    for (warning, expected) in server.warnings().iter().zip(expected) {
        assert!(warning.contains(expected), "{warning}");
    }
}

#[test]
fn debug_shows_no_secret() {
    let inline = TestSettings::stores("plain", "root");
    let file = TestSettings::default().sample_file("ssl.keystore", "key_password.jks");
    for given in [inline, file.set("ssl.key.password", "key-secret")] {
        let text = format!("{:?} {:?}", given.server().unwrap(), given.parse());
        for secret in ["changeit", "key-secret", base64("plain", 2)] {
            assert!(!text.contains(secret));
        }
    }
}

#[test]
fn a_trust_store_without_its_password_is_an_error_only_if_it_is_used() {
    let given = TestSettings::stores("plain", "root")
        .set("ssl.truststore.certificates", "")
        .set("ssl.truststore.type", "PKCS12")
        .sample_file("ssl.truststore", "java25.p12")
        .set("ssl.truststore.password", "");
    let expected = "ssl.truststore.password is not set";
    let server = given.server().unwrap();
    assert!(server.warnings().concat().contains(expected));
    assert_fails(server.client(), expected);
    assert_fails(given.client(), expected);
    assert_fails(given.set("ssl.client.auth", "requested").server(), expected);
}

#[test]
fn a_private_key_in_place_of_a_path_is_not_shown() {
    for key in ["ssl.keystore.location", "ssl.keystore.type"] {
        let given = TestSettings::default().set(key, &key_pem("plain"));
        let error = given.parse().unwrap_err().0;
        assert!(error.starts_with(&format!("{key} has PEM text")), "{error}");
        assert!(!error.contains(base64("plain", 2)));
    }
}

#[test]
fn an_unknown_identification_algorithm_stops_only_clients() {
    let with = |name| {
        TestSettings::stores("plain", "root").set("ssl.endpoint.identification.algorithm", name)
    };
    with("none").server().unwrap();
    assert_fails(with("none").client(), "it must be https, or empty");
    assert_fails(
        connect_with(&with("LDAPS"), &with(""), "other.example"),
        "is not for",
    );
}
