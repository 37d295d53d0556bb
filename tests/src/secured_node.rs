//! A node with a listener of each security protocol, for tests of clients. `client` has the settings of a
//! client, and `cases` those that every library is tried with, and how each must end.

mod cases;
mod client;
mod delegation_token;

use std::collections::BTreeMap;

use self::delegation_token::DelegationToken;
use crate::certificates::{key_store, path, trust_store};
use crate::cluster::KraftQuorumOptions;
use crate::command_line::chiplog;
use crate::node::{Node, Setup, Target};
use crate::paths::free_port;
use crate::raw::{Body, try_end_offset};
use crate::state::{SOON, reach};

pub use cases::{ClientCase, ClientOutcome};
pub use client::{ClientLogin, SecuredClient};

/// The topic that only alice may use, with her password or her certificate. It has one partition.
pub const TOPIC: &str = "alices";
/// The password of all users.
pub const USER_PASSWORD: &str = "a secret of the tests";

/// Names and protocols. SSL requires a client's certificate, and JWKS a signed token. The last two have certificates
/// that clients refuse.
const LISTENERS: [(&str, &str); 6] = [
    ("SSL", "SSL"),
    ("SASL_SSL", "SASL_SSL"),
    ("SASL_PLAINTEXT", "SASL_PLAINTEXT"),
    ("JWKS", "SASL_SSL"),
    ("EXPIRED", "SSL"),
    ("ELSEWHERE", "SSL"),
];
const MECHANISMS: [&str; 4] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"];
const OAUTH_PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer";
const CREATE_ACLS: i16 = 30;

/// A running node with the user alice in all mechanisms, and bob in PLAIN. What has no ACL is open to everyone.
#[derive(Debug)]
pub struct SecuredNode {
    /// The node, whose own port is that of the listener PLAINTEXT.
    pub node: Node,
    ports: BTreeMap<&'static str, u16>,
    token_of_alice: DelegationToken,
}

impl SecuredNode {
    /// Starts a node with these settings too, and creates users, a delegation token, [`TOPIC`] and its ACLs.
    pub fn start(setup: Setup) -> SecuredNode {
        SecuredNode::start_as(Target::selected(), setup)
    }

    /// Like [`SecuredNode::start`], with this broker instead of the one selected for the whole test run.
    pub fn start_as(target: Target, setup: Setup) -> SecuredNode {
        let ports = free_ports();
        let node = Node::start_with(secured(setup, target, &ports));
        SecuredNode::prepare(node, ports)
    }

    /// Like [`Node::start_alone_or_in_cluster`]. All brokers have the same listeners.
    pub fn start_alone_or_in_cluster() -> SecuredNode {
        let ports = free_ports();
        let node = Node::start_with_setups(|id| {
            let ports = if id == 1 { &ports } else { &free_ports() };
            with_controller_login(secured(Setup::new(), Target::selected(), ports))
        });
        SecuredNode::prepare(node, ports)
    }

    fn prepare(node: Node, mut ports: BTreeMap<&'static str, u16>) -> SecuredNode {
        ports.insert("PLAINTEXT", node.port());
        node.create_topic(TOPIC, 1);
        let bootstrap = node.bootstrap();
        for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
            let credential = format!("{mechanism}=[password={USER_PASSWORD}]");
            let user = ["--alter", "--user", "alice", "--add-config", &credential];
            chiplog(&[&["configs", "--bootstrap-server", &bootstrap], &user[..]].concat())
                .succeeded();
        }
        let token_of_alice = DelegationToken::create(ports["SASL_PLAINTEXT"], "alice");
        reserve_topic_for_alice(&node);
        SecuredNode {
            node,
            ports,
            token_of_alice,
        }
    }

    /// The value of `bootstrap.servers` for a listener.
    pub fn bootstrap(&self, listener: &str) -> String {
        format!("127.0.0.1:{}", self.ports[listener])
    }

    /// The cases of a client that can log in with a delegation token.
    pub fn all_cases(&self) -> Vec<ClientCase<'_>> {
        let DelegationToken { id, hmac } = &self.token_of_alice;
        let with_token = ClientCase::with_delegation_token(id, hmac);
        [ClientCase::without_delegation_token(), with_token].concat()
    }

    /// The arguments of a client program: the bootstrap server, the topic, a timeout in milliseconds, and `settings` as
    /// `key=value`.
    pub fn arguments(&self, case: &ClientCase<'_>, settings: Vec<(String, String)>) -> Vec<String> {
        let timeout_ms = case.outcome.timeout().as_millis().to_string();
        let mut words = vec![self.bootstrap(case.listener), TOPIC.to_owned(), timeout_ms];
        words.extend(settings.into_iter().map(|(key, value)| key + "=" + &value));
        words
    }

    /// Checks the outcomes of Java's producer and consumer. `run` runs `SecuredRoundTrip` once, for all cases.
    pub fn assert_java_outcomes(
        &self,
        cases: &[ClientCase<'_>],
        run: impl FnOnce(&[&str]) -> String,
    ) {
        let each = cases
            .iter()
            .map(|case| self.arguments(case, case.client.java_settings()));
        let words = each.collect::<Vec<_>>().join(&"--".to_owned());
        let output = run(&words.iter().map(String::as_str).collect::<Vec<_>>());
        ClientCase::assert_outcomes(cases, output.split("\n--\n"));
    }
}

/// The login module of a SASL mechanism.
pub fn login_module(mechanism: &str) -> &'static str {
    match mechanism {
        "PLAIN" => "org.apache.kafka.common.security.plain.PlainLoginModule",
        "OAUTHBEARER" => "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
        _ => "org.apache.kafka.common.security.scram.ScramLoginModule",
    }
}

fn free_ports() -> BTreeMap<&'static str, u16> {
    BTreeMap::from(LISTENERS.map(|(name, _)| (name, free_port())))
}

fn secured(setup: Setup, target: Target, ports: &BTreeMap<&str, u16>) -> Setup {
    with_key_set(with_security(
        with_listeners(setup, target, ports).of(target),
    ))
}

fn with_listeners(mut setup: Setup, target: Target, ports: &BTreeMap<&str, u16>) -> Setup {
    let mut advertised = "PLAINTEXT://127.0.0.1:{port}".to_owned();
    let mut protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned();
    for (name, protocol) in LISTENERS {
        advertised += &format!(",{name}://127.0.0.1:{}", ports[name]);
        protocols += &format!(",{name}:{protocol}");
    }
    let mut listeners = advertised.clone();
    if target == Target::Kafka {
        let controller = format!("127.0.0.1:{}", free_port());
        listeners += &format!(",CONTROLLER://{controller}");
        setup = setup.set("controller.quorum.voters", &format!("1@{controller}"));
    }
    setup
        .set("listeners", &listeners)
        .set("advertised.listeners", &advertised)
        .set("listener.security.protocol.map", &protocols)
}

fn with_security(mut setup: Setup) -> Setup {
    for (prefix, store) in [
        ("", key_store("broker.jks")),
        ("", trust_store("trust.p12")),
        ("listener.name.expired.", key_store("broker-expired.p12")),
        (
            "listener.name.elsewhere.",
            key_store("broker-other-host.p12"),
        ),
    ] {
        for (key, value) in store {
            setup = setup.set(&format!("{prefix}{key}"), &value);
        }
    }
    for listener in ["sasl_ssl", "sasl_plaintext"] {
        for mechanism in MECHANISMS {
            let options = match mechanism {
                "PLAIN" => format!(r#"user_alice="{USER_PASSWORD}" user_bob="{USER_PASSWORD}""#),
                "OAUTHBEARER" => r#"unsecuredLoginStringClaim_sub="broker""#.to_owned(),
                _ => String::new(),
            };
            let (module, name) = (login_module(mechanism), mechanism.to_lowercase());
            let key = format!("listener.name.{listener}.{name}.sasl.jaas.config");
            setup = setup.set(&key, &format!("{module} required {options};"));
        }
    }
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    setup
        .set("listener.name.ssl.ssl.client.auth", "required")
        .set("sasl.enabled.mechanisms", &MECHANISMS.join(","))
        .set("delegation.token.secret.key", "the key of all tokens")
        .set("authorizer.class.name", authorizer)
        .set("allow.everyone.if.no.acl.found", "true")
}

/// Voters must be super users to elect a leader, and anonymous clients must not. Without a quorum this changes nothing.
fn with_controller_login(setup: Setup) -> Setup {
    const PROTOCOLS: &str = "listener.security.protocol.map";
    if KraftQuorumOptions::selected().is_none() {
        return setup;
    }
    let protocols = setup
        .value(PROTOCOLS)
        .expect("the listeners have protocols");
    let protocols = protocols.replace("CONTROLLER:PLAINTEXT", "CONTROLLER:SASL_PLAINTEXT");
    let login =
        format!(r#"username="node" password="{USER_PASSWORD}" user_node="{USER_PASSWORD}""#);
    let jaas = format!("{} required {login};", login_module("PLAIN"));
    setup
        .without(PROTOCOLS)
        .set(PROTOCOLS, &protocols)
        .set("sasl.mechanism.controller.protocol", "PLAIN")
        .set("listener.name.controller.sasl.enabled.mechanisms", "PLAIN")
        .set("listener.name.controller.plain.sasl.jaas.config", &jaas)
        .set("super.users", "User:node")
}

/// The listener JWKS verifies the signature and the audience of tokens.
fn with_key_set(setup: Setup) -> Setup {
    let key = |name| format!("listener.name.jwks.oauthbearer.sasl.{name}");
    let jaas = format!("{} required;", login_module("OAUTHBEARER"));
    let validator = format!("{OAUTH_PACKAGE}.OAuthBearerValidatorCallbackHandler");
    let url = format!("file:{}", path("jwks.json"));
    setup
        .set("listener.name.jwks.sasl.enabled.mechanisms", "OAUTHBEARER")
        .set(&key("jaas.config"), &jaas)
        .set(&key("server.callback.handler.class"), &validator)
        .set(&key("oauthbearer.jwks.endpoint.url"), &url)
        .set(&key("oauthbearer.expected.audience"), "kafka")
}

/// Returns when all brokers apply the ACLs, and so have the users and the token too, which were created before.
fn reserve_topic_for_alice(node: &Node) {
    const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
    let (topic, literal, all, allow) = (2, 3, 2, 3);
    let mut body = Body::new().i32(2);
    for principal in ["User:alice", "User:CN=alice"] {
        let resource = body.i8(topic).string(TOPIC).i8(literal);
        body = resource.string(principal).string("*").i8(all).i8(allow);
    }
    let mut client = node.connect();
    let mut response = client.ask(CREATE_ACLS, 1, &body);
    response.i32(); // throttle time
    for _ in 0..response.i32() {
        let (error, message) = (response.i16(), response.string());
        assert_eq!(error, 0, "{message:?}");
    }
    for mut client in node.brokers().map(Node::connect) {
        reach("the ACLs apply", SOON, || {
            (try_end_offset(&mut client, TOPIC, 0) == Err(TOPIC_AUTHORIZATION_FAILED)).then_some(())
        });
    }
}
