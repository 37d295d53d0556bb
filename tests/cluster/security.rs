//! A cluster whose ZooKeeper requires certificates and has logins. Shows: chiplog joins it with the settings
//! and the JAAS file of a Kafka broker, from stores of all formats; it protects znodes as Kafka does; a
//! mistake in the settings ends the start with its reason.

use std::fs;

use chiplog_tests::certificates::{CertificateAuthority, PASSWORD};
use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions, MetadataService};
use chiplog_tests::java::Tool;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::state::{SOON, reach};
use chiplog_tests::wall_clock::WallClock;
use chiplog_tests::zookeeper::ZooKeeper;

use super::{SESSION_TIMEOUT, ask};

/// A ZooKeeper server with a port for TLS, which requires a certificate of the authority.
struct Secured {
    /// It has no brokers.
    cluster: Cluster,
    port: u16,
    authority: CertificateAuthority,
}

impl Secured {
    fn start() -> Secured {
        let authority = CertificateAuthority::new();
        authority.certify("zookeeper");
        authority.certify("broker");
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
        let logins = [
            (
                "server.jaas",
                format!("Server {{ {module} user_kafka=\"a b;\"; }};"),
            ),
            (
                "broker.jaas",
                format!(
                    "// of all brokers\r\nKafkaServer {{ {module}; }};\r\nClient {{\r\n {module}\r\n \
                     username=\"kafka\"\r\n password=\"a b;\";\r\n}};\r\n"
                ),
            ),
            (
                "wrong.jaas",
                format!("Client {{ {module} username=\"kafka\" password=\"b\"; }};"),
            ),
        ];
        for (name, text) in logins {
            fs::write(authority.path(name), text).expect("it can be written");
        }
        let port = free_port();
        let path = |name| authority.path(name).display().to_string();
        let settings = format!(
            "secureClientPort={port}\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
             ssl.enabledProtocols=TLSv1.2,TLSv1.3\n\
             ssl.ciphersuites=TLS_AES_256_GCM_SHA384,TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384\n\
             ssl.keyStore.location={}\n\
             ssl.trustStore.location={}\n",
            path("zookeeper.pem"),
            path("ca.pem")
        );
        let options = format!("-Djava.security.auth.login.config={}", path("server.jaas"));
        let metadata = MetadataService::ZooKeeper(ZooKeeper::start_with(&settings, &options));
        Secured {
            cluster: Cluster::start(ClusterOptions {
                metadata,
                ..ClusterOptions::default()
            }),
            port,
            authority,
        }
    }

    fn path(&self, name: &str) -> String {
        self.authority.path(name).display().to_string()
    }

    /// The settings of a broker, for Kafka and chiplog.
    fn broker(&self, kind: BrokerKind, id: i32) -> Setup {
        let setup = self
            .cluster
            .setup(id, kind)
            .set(SESSION_TIMEOUT.0, SESSION_TIMEOUT.1)
            .set(
                "zookeeper.connect",
                &format!("127.0.0.1:{}/kafka", self.port),
            )
            .set("zookeeper.set.acl", "true")
            .set("zookeeper.ssl.client.enable", "true")
            .set(
                "zookeeper.clientCnxnSocket",
                "org.apache.zookeeper.ClientCnxnSocketNetty",
            )
            .set("zookeeper.ssl.truststore.location", &self.path("ca.pem"))
            .set("zookeeper.ssl.keystore.location", &self.path("broker.pem"));
        self.with_login(setup, "broker.jaas")
    }

    fn with_login(&self, setup: Setup, file: &str) -> Setup {
        let option = format!("-Djava.security.auth.login.config={}", self.path(file));
        setup.variable("KAFKA_OPTS", &format!("-Xss1m {option}"))
    }
}

#[test]
fn chiplog_joins_with_the_settings_of_a_kafka_broker() {
    let secured = Secured::start();
    let zookeeper = &secured.cluster.zookeeper;
    let port = zookeeper.port();
    let kafka = Node::start_with(secured.broker(BrokerKind::Kafka, 1));
    let mut chiplog = Node::start_with(secured.broker(BrokerKind::Chiplog, 2));
    for (node, user) in [(&kafka, "a"), (&chiplog, "b")] {
        let entity = ["--alter", "--entity-type", "users", "--entity-name", user];
        let setting = ["--add-config", "consumer_byte_rate=1000000"];
        ask(Tool::Configs, node, &[&entity[..], &setting].concat());
    }
    let of_kafka = [
        "/kafka/brokers/ids/1",
        "/kafka/config/users/a",
        "/kafka/config/changes",
    ];
    let of_chiplog = [
        "/kafka/brokers/ids/2",
        "/kafka/config/users/b",
        "/kafka/config/changes",
    ];
    let access = zookeeper.access(&of_chiplog);
    assert_eq!(access, zookeeper.access(&of_kafka));
    assert!(access[0].contains("'sasl,'kafka"), "{access:?}");
    assert_eq!(access[1], "none");
    chiplog.stop();

    let without_login = Setup::new()
        .of(Target::Chiplog)
        .set("broker.id", "2")
        .set("zookeeper.connect", &format!("127.0.0.1:{port}/kafka"));
    let failed = Node::try_start_with(without_login).expect_err("znodes are protected");
    let reason = "access control lists do not let this broker use /consumers";
    assert!(failed.output.contains(reason), "{}", failed.output);

    let authority = &secured.authority;
    authority.openssl(
        "pkcs12 -export -name broker -in broker.pem -out openssl.p12 -passout pass:changeit",
    );
    authority.keytool("-importcert -alias ca -file ca.pem -keystore trust.jks");
    authority.keytool("-importcert -alias ca -file ca.pem -keystore old.jks -storetype JKS");
    authority.keytool(
        "-importkeystore -srckeystore openssl.p12 -srcstorepass changeit -destkeystore old.jks \
         -deststoretype JKS",
    );
    for (trust_store, key_store) in [("trust.jks", "openssl.p12"), ("old.jks", "old.jks")] {
        let setup = secured
            .broker(BrokerKind::Chiplog, 2)
            .set(
                "zookeeper.connect",
                &format!("localhost:{}/kafka", secured.port),
            )
            .set("zookeeper.ssl.endpoint.identification.algorithm", "")
            .set("zookeeper.ssl.enabled.protocols", "TLSv1.3")
            .set(
                "zookeeper.ssl.truststore.location",
                &secured.path(trust_store),
            )
            .set("zookeeper.ssl.truststore.password", PASSWORD)
            .set("zookeeper.ssl.keystore.location", &secured.path(key_store))
            .set("zookeeper.ssl.keystore.password", PASSWORD);
        Node::start_with(setup).stop();
    }
}

#[test]
fn the_session_is_resumed_with_encryption_and_login() {
    let mut secured = Secured::start();
    let setup = secured.broker(BrokerKind::Chiplog, 2);
    let setup = setup.set(SESSION_TIMEOUT.0, "18000");
    let chiplog = Node::start_with(secured.with_login(setup, "broker.jaas"));
    secured.cluster.zookeeper.kill();
    secured.cluster.zookeeper.start_again();
    reach("the broker is connected", SOON, || {
        let is_back = "connected to ZooKeeper again";
        chiplog.output().contains(is_back).then_some(())
    });
    chiplog.create_topic("protected", 1);
    assert!(!chiplog.output().contains("has expired, and this broker"));
}

#[test]
fn mistakes_end_the_start_with_their_reason() {
    let secured = Secured::start();
    let foreign = CertificateAuthority::new();
    foreign.certify("broker");
    let foreign_ca = foreign.path("ca.pem").display().to_string();
    let foreign_broker = foreign.path("broker.pem").display().to_string();
    secured
        .authority
        .keytool("-importcert -alias ca -file ca.pem -keystore trust.p12");
    let trust_store = secured.path("trust.p12");
    let plain = format!("127.0.0.1:{}", secured.cluster.zookeeper.port());
    let by_name = format!("localhost:{}", secured.port);
    let location = "zookeeper.ssl.truststore.location";
    let key_store = "zookeeper.ssl.keystore.location";
    let mistakes: [(&[(&str, &str)], &str); 9] = [
        (
            &[(location, &foreign_ca)],
            "its certificate is from none of the authorities in",
        ),
        (
            &[(location, "/no/such.p12")],
            "truststore.location names /no/such.p12, which cannot be read",
        ),
        (
            &[
                (location, &trust_store),
                ("zookeeper.ssl.truststore.password", "other"),
            ],
            "trust.p12: the password is wrong",
        ),
        (
            &[(key_store, &foreign_broker)],
            "check the certificate in zookeeper.ssl.keystore",
        ),
        (&[(key_store, "")], "it may require a certificate, which"),
        (
            &[(key_store, &secured.path("ca.pem"))],
            "ca.pem has no private key",
        ),
        (
            &[("zookeeper.connect", &by_name)],
            "localhost is not among the subject alternative names of its certificate",
        ),
        (
            &[("zookeeper.connect", "zk-:2182")],
            "'zk-' is no name that a certificate can have",
        ),
        (
            &[
                ("zookeeper.connect", &plain),
                ("zookeeper.connection.timeout.ms", "1500"),
            ],
            "is this its port for TLS?",
        ),
    ];
    let broker = || {
        secured
            .broker(BrokerKind::Chiplog, 2)
            .set("zookeeper.connection.timeout.ms", "6000")
    };
    let fails = |setup: Setup, expected: &str| {
        let failed = Node::try_start_with(setup).expect_err(expected);
        assert!(
            failed.output.contains(expected),
            "{expected}: {}",
            failed.output
        );
    };
    for (settings, expected) in mistakes {
        let with = |setup: Setup, (key, value): &(&str, &str)| setup.set(key, value);
        fails(settings.iter().fold(broker(), with), expected);
    }
    let wrong_password = secured.with_login(broker(), "wrong.jaas");
    fails(
        wrong_password,
        "ZooKeeper refuses the login of user kafka: check the password in",
    );
    let later = WallClock::new();
    later.set_ahead(60 * 86_400);
    fails(
        broker().by(&later),
        "its certificate is not valid: certificate expired",
    );
}
