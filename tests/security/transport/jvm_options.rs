//! An option of Kafka's JVM that restricts access takes effect, or stops the start.

use chiplog_tests::certificates::{key_store, path};
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::free_port;

use super::pki::Pki;
use super::setup;
use crate::sasl::SaslListener;

/// Each pair has the options of a client that is served, and of one that is not.
fn assert_restricts(pki: &Pki, options: &str, clients: &[(&str, &str)]) {
    let port = free_port();
    let setup = setup(port, &[("ssl.client.auth", "required")]);
    let _node = Node::start_with(setup.variable("KAFKA_OPTS", options));
    let serves = |options| pki.serves(port, &format!("-cert alice.pem {options}"));
    for (allowed, forbidden) in clients {
        assert_eq!(
            [allowed, forbidden].map(serves),
            [true, false],
            "{forbidden}"
        );
    }
}

#[test]
fn options_limit_handshakes() {
    let options = "-Djdk.tls.namedGroups=secp256r1 -Djdk.tls.server.cipherSuites=TLS_AES_256_GCM_SHA384 \
        -Djdk.tls.server.SignatureSchemes=ecdsa_secp256r1_sha256 -Djdk.tls.maxCertificateChainLength=2";
    let clients = [
        ("-groups P-256", "-groups X25519"),
        ("-tls1_3", "-ciphersuites TLS_AES_128_GCM_SHA256"),
        ("-cert broker.pem", "-cert broker-rsa.pem"),
        ("-cert_chain ca.pem", "-cert_chain both-cas.pem"),
    ];
    assert_restricts(&Pki::new(""), options, &clients);
}

#[test]
fn security_properties_disable_algorithms() {
    let pki = Pki::new(
        "issue sha384 a ca -sha384; issue sha512 a ca -sha512
        echo 'jdk.tls.disabledAlgorithms=TLSv1.2, ECDH, TLS_AES_128_GCM_SHA256, x25519, RSA keySize < 3072' > security
        echo 'jdk.certpath.disabledAlgorithms=SHA512 usage TLSClient & denyAfter 2020-01-01, SHA384 jdkCA' >> security",
    );
    let clients = [
        ("-tls1_3", "-tls1_2"),
        ("-groups P-256", "-groups X25519"),
        (
            "-ciphersuites TLS_AES_256_GCM_SHA384",
            "-ciphersuites TLS_AES_128_GCM_SHA256",
        ),
        ("-cert broker.pem", "-cert broker-rsa.pem"),
        ("-cert sha384.pem", "-cert sha512.pem"),
    ];
    let option = format!("-Djava.security.properties={}", pki.path("security"));
    assert_restricts(&pki, &option, &clients);
}

#[test]
fn versions_are_limited_only_with_the_protocol_tls() {
    let pki = Pki::new("");
    for (protocol, expected) in [("TLS", [false, true]), ("TLSv1.3", [true, true])] {
        let port = free_port();
        let setup = setup(port, &[("ssl.protocol", protocol)]);
        let _node =
            Node::start_with(setup.variable("KAFKA_OPTS", "-Djdk.tls.server.protocols=TLSv1.3"));
        assert_eq!(
            ["-tls1_2", "-tls1_3"].map(|it| pki.serves(port, it)),
            expected
        );
    }
}

#[test]
fn revocation_with_tls_to_zookeeper_stops_the_start() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let setup = Setup::new()
        .of(Target::Chiplog)
        .set(
            "zookeeper.connect",
            &silent.local_addr().unwrap().to_string(),
        )
        .set("zookeeper.ssl.client.enable", "true")
        .set("zookeeper.clientCnxnSocket", "ClientCnxnSocketNetty")
        .set("zookeeper.ssl.truststore.location", &path("ca.pem"))
        .variable("KAFKA_OPTS", "-Dcom.sun.net.ssl.checkRevocation=true");
    let output = Node::try_start_with(setup).unwrap_err().output;
    assert!(
        output.contains("cannot be applied to connections to ZooKeeper"),
        "{output}"
    );
}

#[test]
fn the_trust_store_of_the_jvm_is_the_default() {
    let (pki, port) = (Pki::new(""), free_port());
    let option = format!("-Djavax.net.ssl.trustStore={}", path("trust.jks"));
    let setup = Setup::new()
        .listeners(&format!(
            "PLAINTEXT://127.0.0.1:{{port}},SSL://127.0.0.1:{port}"
        ))
        .set("ssl.client.auth", "required")
        .variable("KAFKA_OPTS", &option);
    let _node = Node::start_with(
        key_store("broker.pem")
            .iter()
            .fold(setup, |setup, (key, value)| setup.set(key, value)),
    );
    assert!(pki.accepts(port, "alice") && !pki.accepts(port, "stranger"));
}

#[test]
fn restrictions_that_cannot_be_met_stop_the_start() {
    let revocation = "-Dcom.sun.net.ssl.checkRevocation=true";
    let pki = Pki::new(&format!(
        "echo {revocation} > options; echo jdk.sasl.disabledMechanisms=SCRAM-SHA-256 > security"
    ));
    let assert_stops = |setup: Setup, variable, option: &str, expected| {
        let setup = setup.of(Target::Chiplog).variable(variable, option);
        let output = Node::try_start_with(setup).expect_err(option).output;
        assert!(output.contains(expected), "{output}");
    };
    let lists = "set chiplog.ssl.crl.location";
    for (variable, option, expected) in [
        ("KAFKA_OPTS", revocation, lists),
        ("EXTRA_ARGS", revocation, "checkRevocation in EXTRA_ARGS"),
        ("JAVA_TOOL_OPTIONS", &format!("'{revocation}'"), lists),
        (
            "JDK_JAVA_OPTIONS",
            &format!("@{}", pki.path("options")),
            lists,
        ),
        ("KAFKA_OPTS", "-Djava.security.manager", "cannot apply"),
        ("KAFKA_OPTS", "-Dcom.redhat.fips=true", "cannot apply"),
        (
            "KAFKA_OPTS",
            "-Djdk.tls.namedGroups=ffdhe2048",
            "leaves no key exchange",
        ),
    ] {
        let setup = setup(free_port(), &[("ssl.client.auth", "required")]);
        assert_stops(setup, variable, option, expected);
    }
    for option in [
        "-Dorg.apache.kafka.disallowed.login.modules=org.apache.kafka.common.security.scram.ScramLoginModule",
        &format!("-Djava.security.properties={}", pki.path("security")),
    ] {
        let setup = SaslListener::new().add_to(Setup::new(), Target::Chiplog);
        let setup = setup.set("sasl.enabled.mechanisms", "SCRAM-SHA-256");
        assert_stops(setup, "KAFKA_OPTS", option, "forbids SCRAM-SHA-256");
    }
    // This node checks no certificates.
    let port = free_port();
    let _node = Node::start_with(setup(port, &[]).variable("KAFKA_OPTS", revocation));
    assert!(pki.serves(port, ""));
}
