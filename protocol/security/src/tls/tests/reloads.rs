//! The checks before other stores replace those of a listener.

use super::*;

#[test]
fn subjects_and_alternative_names_must_be_kept_unless_changes_are_allowed() {
    let (dn, san) = ("ssl.allow.dn.changes", "ssl.allow.san.changes");
    let old = TestSettings::stores("plain", "root").server().unwrap();
    let check = |new: &TestSettings| old.check_replacement(&new.server().unwrap());
    check(&TestSettings::stores("renewed,root", "other-root")).unwrap();
    for (name, expected, allowing, other) in [
        (
            "other-subject",
            "the subject CN=other instead of CN=broker",
            dn,
            san,
        ),
        (
            "fewer-names",
            "lacks the subject alternative names IP:127.0.0.1, IP:::1",
            san,
            dn,
        ),
    ] {
        let new = TestSettings::stores(name, "root");
        assert_fails(check(&new), expected);
        assert_fails(check(&new.clone().set(other, "true")), expected);
        check(&new.set(allowing, "true")).unwrap();
    }
    let several = TestSettings::default().sample_file("ssl.keystore", "three_keys.jks");
    let several = several.set(dn, "true");
    assert_fails(check(&several), "has 1 private keys, and the new one 2");
    check(&several.set(san, "true")).unwrap();
}

#[test]
fn a_trust_store_cannot_be_added() {
    let with = TestSettings::stores("plain", "root");
    let without = with.clone().set("ssl.truststore.certificates", "");
    let (with, without) = (with.server().unwrap(), without.server().unwrap());
    assert_fails(without.check_replacement(&with), "cannot be added");
    with.check_replacement(&without).unwrap();
}

#[test]
fn brokers_with_old_and_new_stores_must_accept_each_other() {
    let broker = |chain, trusted| {
        let given = TestSettings::stores(chain, trusted).set("ssl.client.auth", "required");
        given.server().unwrap()
    };
    let alone = |tls: TlsServerContext| tls.check_inter_broker(&tls);
    alone(broker("fewer-names", "root")).unwrap();
    assert_fails(
        alone(broker("plain", "other-root")),
        "the client rejects the server",
    );
    assert_fails(
        alone(broker("server-only", "root")),
        "the server rejects the client",
    );
    // An authority is replaced in three steps.
    let steps = [
        broker("plain", "root"),
        broker("plain", "root,other-root"),
        broker("of-other-root", "root,other-root"),
        broker("of-other-root", "other-root"),
    ];
    for pair in steps.windows(2) {
        pair[0].check_inter_broker(&pair[1]).unwrap();
    }
    assert_fails(
        steps[0].check_inter_broker(&steps[2]),
        "the new stores cannot connect",
    );
    assert_fails(
        steps[1].check_inter_broker(&steps[3]),
        "CN=root, which is not in the trust store",
    );
}

#[test]
fn files_have_changed_if_their_content_has() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("broker.pem");
    let write = |name| std::fs::write(&path, key_pem(name) + &pem(name)).unwrap();
    write("plain");
    let given = TestSettings::default()
        .set("ssl.keystore.type", "PEM")
        .set("ssl.keystore.location", path.to_str().unwrap());
    let loaded = given.server().unwrap();
    write("plain");
    assert!(!loaded.files_changed());
    write("renewed");
    assert!(loaded.files_changed());
    assert!(!given.server().unwrap().files_changed());
    std::fs::remove_file(&path).unwrap();
    assert!(loaded.files_changed());
}

#[test]
fn a_successor_that_is_invalid_now_or_has_a_shorter_chain_is_noticed() {
    let of = |chain| TestSettings::stores(chain, "root").server().unwrap();
    for invalid in ["expired", "future"] {
        let checked = of("plain").check_successor_dates(&of(invalid));
        assert_fails(checked, "in the changed key store");
        of("expired").check_successor_dates(&of(invalid)).unwrap();
    }
    of("plain").check_successor_dates(&of("renewed")).unwrap();
    let (whole, short) = (of("of-middle,middle"), of("of-middle"));
    let warning = whole.shorter_chain_warning(&short).unwrap();
    assert!(warning.contains("1 instead of 2"), "{warning}");
    assert_eq!(short.shorter_chain_warning(&whole), None);
}

#[test]
fn a_chain_expires_with_its_first_certificate() {
    const START_OF_2021_S: i64 = 1_609_459_200;
    let of = |chain| {
        let server = TestSettings::stores(chain, "root").server().unwrap();
        server.certificate_expires_at_s().unwrap()
    };
    assert_eq!(of("expired"), START_OF_2021_S);
    assert!(of("of-expired-middle,expired-middle") < of("of-expired-middle"));
}
