//! Unusual stores and certificates are read as Java reads them.

use std::fs;

use chiplog_tests::certificates::PASSWORD;

use super::TlsNode;
use super::pki::Pki;

const VERIFY: &str = "-CAfile ca.crt -verify_return_error";
const CLIENT_AUTH: (&str, &str) = ("ssl.client.auth", "required");

fn with_store(pki: &Pki, file: &str, kind: &str) -> TlsNode {
    TlsNode::start(&[
        ("ssl.keystore.location", &pki.path(file)),
        ("ssl.keystore.type", kind),
        ("ssl.keystore.password", PASSWORD),
        ("ssl.keymanager.algorithm", "PKIX"),
    ])
}

fn assert_served(script: &str, file: &str, kind: &str) {
    let pki = Pki::new(script);
    let node = with_store(&pki, file, kind);
    assert!(pki.serves(node.port, VERIFY));
}

#[test]
fn another_string_type_does_not_evade_a_path_length() {
    let pki = Pki::new(
        "issue last last ca $CA,pathlen:0
        issue rekeyed last last $CA
        STRINGS=MASK:0x2 issue printable last last $CA
        STRINGS=MASK:0x4 issue teletex last last $CA
        STRINGS=MASK:0x800 issue bmp last last $CA
        cp last.key renamed.key
        openssl req -x509 -config req.cnf -key last.key -subj /CN=last -out renamed.crt $CA
        STRINGS=MASK:0x800 issue both last renamed $CA
        sed -i '/-----END/q' both.crt; cat last.crt >> both.crt
        for it in last rekeyed printable teletex bmp both; do issue of-$it alice $it; done",
    );
    let node = TlsNode::start(&[CLIENT_AUTH]);
    let mut issuers = vec!["last", "rekeyed", "printable", "teletex", "bmp", "both"];
    issuers.retain(|it| pki.accepts(node.port, &format!("of-{it}")));
    assert_eq!(issuers, ["last", "rekeyed", "printable"]);
}

#[test]
fn ecdsa_may_have_a_null_parameter() {
    const PLAIN: &[u8] = b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02";
    let with_null = [b"\x30\x0c", &PLAIN[2..], b"\x05\x00"].concat();
    let sequence = |content: Vec<u8>| {
        [
            &[0x30, 0x82],
            &(content.len() as u16).to_be_bytes(),
            &content[..],
        ]
        .concat()
    };
    let pki = Pki::new("openssl asn1parse -in broker.crt -strparse 4 -out signed");
    let old = fs::read(pki.path("signed")).unwrap();
    let at = old.windows(PLAIN.len()).position(|it| it == PLAIN).unwrap();
    let signed = sequence([&old[4..at], &with_null, &old[at + PLAIN.len()..]].concat());
    fs::write(pki.path("signed"), &signed).unwrap();
    pki.run("openssl dgst -sha256 -sign ca.key -out signature signed");
    let signature = fs::read(pki.path("signature")).unwrap();
    let head = vec![3, signature.len() as u8 + 1, 0];
    let certificate = sequence([signed, with_null, head, signature].concat());
    fs::write(pki.path("der"), certificate).unwrap();
    pki.run("openssl x509 -inform DER -in der -out broker.crt");
    let node = TlsNode::start(&[CLIENT_AUTH]);
    assert!(pki.accepts(node.port, "broker"));
}

#[test]
fn pkix_chooses_a_key_by_usage_and_host() {
    let pki = Pki::new(
        "for it in a b; do
            issue $it $it ca -addext extendedKeyUsage=serverAuth -addext subjectAltName=DNS:$it.test
        done
        for it in alice a b; do import $it all.pkcs12; done",
    );
    let node = with_store(&pki, "all.pkcs12", "PKCS12");
    assert!(pki.serves(node.port, VERIFY));
    for host in ["a.test", "b.test"] {
        let options = format!("{VERIFY} -servername {host} -verify_hostname {host}");
        assert!(pki.serves(node.port, &options));
    }
}

#[test]
fn a_key_with_another_password_is_left_out() {
    assert_served(
        "import bob broker.jks -destkeypass another",
        "broker.jks",
        "JKS",
    );
}

#[test]
fn pkcs12_may_be_in_ber() {
    let pki = Pki::new("");
    let store = include_bytes!("../../../protocol/security/samples/key_stores/bouncy_castle.p12");
    fs::write(pki.path("ber.p12"), store).unwrap();
    let node = with_store(&pki, "ber.p12", "PKCS12");
    assert!(pki.serves(node.port, ""));
}

#[test]
fn bytes_after_pkcs12_are_ignored() {
    assert_served("echo >> broker.p12", "broker.p12", "PKCS12");
}

#[test]
fn pkcs12_may_have_older_ciphers() {
    for (key, certificates) in [("SHA1-RC4-128", "SHA1-RC2-128"), ("MD5-DES", "SHA1-RC4-40")] {
        let script = format!("p12 broker -legacy -keypbe PBE-{key} -certpbe PBE-{certificates}");
        assert_served(&script, "broker.p12", "PKCS12");
    }
}

#[test]
fn a_chain_has_the_right_one_of_two_issuers_with_one_name() {
    let script = "issue old middle ca $CA; issue new middle ca $CA
        issue own own new -addext authorityKeyIdentifier=keyid
        { cat own.key; for it in own old new; do sed '/-----END/q' $it.crt; done; } > own.pem; p12 own";
    assert_served(script, "own.p12", "PKCS12");
}

#[test]
fn jceks_is_read() {
    assert_served("import broker broker.jceks", "broker.jceks", "JCEKS");
}

#[test]
fn pkcs8_may_have_the_label_of_another_format() {
    let pki = Pki::new("sed -i 's/PRIVATE KEY/RSA &/' broker-rsa.pem");
    let node = TlsNode::start(&[("ssl.keystore.location", &pki.path("broker-rsa.pem"))]);
    assert!(pki.serves(node.port, VERIFY));
}

#[test]
fn unencrypted_trusted_certificates_need_no_password() {
    let pki = Pki::new(
        "keytool -J-Dkeystore.pkcs12.certProtectionAlgorithm=NONE -importcert -noprompt -file ca.crt \
         -keystore open.p12 -storepass changeit",
    );
    let node = TlsNode::start(&[
        CLIENT_AUTH,
        ("ssl.truststore.type", "PKCS12"),
        ("ssl.truststore.location", &pki.path("open.p12")),
    ]);
    assert!(pki.accepts(node.port, "alice") && !pki.accepts(node.port, "stranger"));
}

#[test]
fn a_listener_ignores_the_identification_algorithm() {
    let node = TlsNode::start(&[("ssl.endpoint.identification.algorithm", "none")]);
    assert!(Pki::new("").serves(node.port, VERIFY));
}
