//! Certificate revocation lists from a file.

use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::free_port;

use super::pki::Pki;

fn setup(pki: &Pki, port: u16) -> Setup {
    let options = "-Dcom.sun.net.ssl.checkRevocation=true -Dcom.sun.security.enableCRLDP=true";
    super::setup(port, &[("ssl.client.auth", "required")])
        .set("ssl.keystore.location", &pki.path("broker.pem"))
        .set(
            "listener.name.ssl.chiplog.ssl.crl.location",
            &pki.path("lists"),
        )
        .variable("KAFKA_OPTS", options)
        .of(Target::Chiplog)
}

#[test]
fn lists_are_reloaded_even_beside_a_rejected_key_store() {
    let (pki, port) = (Pki::new("list ca bob > lists"), free_port());
    let mut node = Node::start_with(setup(&pki, port));
    let accepted = || ["alice", "bob"].map(|it| pki.accepts(port, it));
    assert_eq!(accepted(), [true, false]);
    node.wait_for_line(&["(CN=bob) is revoked"]);
    pki.run("cp broker-expired.pem broker.pem; list ca alice | openssl crl -outform DER > new; mv new lists");
    node.wait_for_line(&["reloaded the revocation lists"]);
    assert_eq!(accepted(), [false, true]);
    pki.run(": > lists");
    node.wait_for_line(&["changed revocation lists are not used"]);
    assert_eq!(accepted(), [false, true]);
    assert!(node.stop().success());
    let output = node.try_start_again().unwrap_err().output;
    assert!(output.contains("it has no revocation list"), "{output}");
}

#[test]
fn each_issuer_needs_a_current_list_of_its_own() {
    let pki = Pki::new(
        "for it in good revoked missing stale forged part; do issue $it $it ca $CA; issue of-$it alice $it; done
        issue of-point alice part -addext crlDistributionPoints=URI:file:/part
        issue forger forged ca $CA
        {
            list ca revoked; list good; list revoked; list forger
            OPTIONS='-crl_lastupdate 200101000000Z -crl_nextupdate 210101000000Z' list stale
            OPTIONS='-crlexts part' list part
        } > lists",
    );
    let port = free_port();
    let _node = Node::start_with(setup(&pki, port));
    let mut names = vec![
        "good", "revoked", "missing", "stale", "forged", "part", "point",
    ];
    names.retain(|it| pki.accepts(port, &format!("of-{it}")));
    assert_eq!(names, ["good", "point"]);
}
