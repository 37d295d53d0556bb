//! OAUTHBEARER with Java's client, chiplog's tools and brokers, against an identity provider of the test.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;

use chiplog_tests::certificates;
use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::command_line::chiplog;
use chiplog_tests::java::{self, Tool, ToolOutput};
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::state::{SOON, reach};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tempfile::NamedTempFile;

use super::assert_not_logged;
use crate::sasl::{SaslListener, assert_rejected, authenticate};

/// By jose4j. The tokens are ann's, one for each algorithm.
const KEYS: &str = include_str!("../../../protocol/security/samples/oauth/keys.json");
const TOKENS: &str = include_str!("../../../protocol/security/samples/oauth/tokens.txt");
/// `{"alg":"none"}` and the claims of the signed tokens.
const UNSIGNED: &str =
    "eyJhbGciOiJub25lIn0.eyJzdWIiOiJhbm4iLCJpYXQiOjEwMDAsImV4cCI6NDAwMDAwMDAwMH0.";
/// `{"alg":"HS256","x5t":"fAAA"}` and the same claims. The key is 44 times `f` in Base64.
const BY_THUMBPRINT: &str = "eyJhbGciOiJIUzI1NiIsIng1dCI6ImZBQUEifQ.eyJzdWIiOiJhbm4iLCJpYXQiOjEwMDAsImV4cCI6NDAwMDAwMDAwMH0.e6r2J2vYb2APUjabtl-M3Tss9ZzCouBQJG70NbzYebM";

const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer";
const PREFIX: &str = "listener.name.in.oauthbearer";
const CLIENT_SECRET: &str = "hunter2";
/// `app:hunter2`
const AUTHORIZATION: &str = "Basic YXBwOmh1bnRlcjI=";

/// Serves `/keys` and `/token` over https, with the certificate of `identity`. Returns its URL.
fn start_provider(identity: &str) -> String {
    let pem = certificates::path(&format!("{identity}.pem"));
    let chain = CertificateDer::pem_file_iter(&pem)
        .unwrap()
        .map(Result::unwrap);
    let key = PrivateKeyDer::from_pem_file(&pem).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider);
    let config = config
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let config = Arc::new(config.with_single_cert(chain.collect(), key).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for socket in listener.incoming() {
            let session = rustls::ServerConnection::new(config.clone()).unwrap();
            // Clients that reject the certificate disconnect.
            let _ = respond(BufReader::new(rustls::StreamOwned::new(
                session,
                socket.unwrap(),
            )));
        }
    });
    url
}

fn respond(mut stream: BufReader<impl Read + Write>) -> std::io::Result<()> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head)? > 0 {}
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("Content-Length: "));
    stream.read_exact(&mut vec![0; length.map_or(0, |it| it.parse().unwrap())])?;
    let path = head.split(' ').nth(1);
    // Each `/old` at the beginning of a path is one relative redirection.
    let moved = path
        .filter(|it| it.starts_with("/old/"))
        .and_then(|it| it.rsplit('/').next());
    let location = moved.map_or(String::new(), |name| format!("Location: ../{name}\r\n"));
    let (status, body) = match path {
        _ if moved.is_some() => (307, String::new()),
        Some("/keys") => (200, KEYS.to_owned()),
        Some("/token") if head.contains(AUTHORIZATION) => (
            200,
            format!(r#"{{"access_token":"{}"}}"#, TOKENS.lines().next().unwrap()),
        ),
        _ => (401, r#"{"error":"invalid_client"}"#.to_owned()),
    };
    let length = body.len();
    let response = format!(
        "HTTP/1.1 {status} -\r\n{location}Connection: close\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    stream.get_mut().write_all(response.as_bytes())?;
    stream.get_mut().flush()
}

fn jaas(options: &str) -> String {
    format!("{PACKAGE}.OAuthBearerLoginModule required {options};")
}

/// The JAAS entry of a client of the provider.
fn client_credentials(secret: &str) -> String {
    jaas(&format!(
        r#"clientId="app" clientSecret="{secret}" ssl.truststore.type="PEM" ssl.truststore.location="{}""#,
        certificates::path("ca.pem")
    ))
}

/// The settings of a listener that verifies the provider's tokens, and gets its own there.
fn with_provider(setup: Setup, url: &str) -> Setup {
    let class = |role| format!("{PACKAGE}.OAuthBearer{role}CallbackHandler");
    setup
        .set("sasl.enabled.mechanisms", "OAUTHBEARER")
        .set(
            &format!("{PREFIX}.sasl.jaas.config"),
            &client_credentials(CLIENT_SECRET),
        )
        .set(
            &format!("{PREFIX}.sasl.server.callback.handler.class"),
            &class("Validator"),
        )
        .set(
            &format!("{PREFIX}.sasl.login.callback.handler.class"),
            &class("Login"),
        )
        .set("sasl.oauthbearer.jwks.endpoint.url", &format!("{url}/keys"))
        .set(
            "sasl.oauthbearer.token.endpoint.url",
            &format!("{url}/token"),
        )
}

/// Lists the topics with Kafka's tool, and with chiplog's.
fn list_topics(listener: SaslListener, jaas: &str, token_url: Option<&str>) -> [ToolOutput; 2] {
    let mut text = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.jaas.config={jaas}\n"
    );
    text.extend(token_url.map(|url| {
        format!(
            "sasl.login.callback.handler.class={PACKAGE}.OAuthBearerLoginCallbackHandler\n\
             sasl.oauthbearer.token.endpoint.url={url}\n"
        )
    }));
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    let (address, path) = (listener.address(), file.path().display().to_string());
    let arguments = [
        "topics",
        "--bootstrap-server",
        &address,
        "--command-config",
        &path,
        "--list",
    ];
    [
        java::run(Tool::Topics, &arguments[1..]),
        chiplog(&arguments),
    ]
}

fn first_message(id: &str, token: &str) -> String {
    format!("n,{id},\x01auth=Bearer {token}\x01\x01")
}

#[test]
fn clients_log_in_with_the_tokens_of_a_provider() {
    let (listener, url) = (SaslListener::new(), start_provider("broker"));
    let node = Node::start_with(with_provider(
        listener.add_to(Setup::new(), Target::selected()),
        &url,
    ));
    node.create_topic("visible", 1);
    let token_url = format!("{url}/token");
    for output in list_topics(
        listener,
        &client_credentials(CLIENT_SECRET),
        Some(&token_url),
    ) {
        assert_eq!(output.succeeded(), "visible\n");
    }
    for output in list_topics(
        listener,
        &jaas("unsecuredLoginStringClaim_sub=\"ann\""),
        None,
    ) {
        assert_rejected(&output, r#"{"status":"invalid_token"}"#);
    }
    let [_, ours] = list_topics(listener, &client_credentials("wrong"), Some(&token_url));
    assert_rejected(&ours, "HTTP status 401: \"invalid_client\"");

    for token in TOKENS.lines() {
        let response = authenticate(
            &mut listener.begin("OAUTHBEARER"),
            &first_message("a=ann", token),
        );
        assert_eq!((response.error, response.bytes.len()), (0, 0), "{token}");
    }
    let valid = TOKENS.lines().next().unwrap();
    let as_other = authenticate(
        &mut listener.begin("OAUTHBEARER"),
        &first_message("a=bob", valid),
    );
    assert_eq!(as_other.error, 58);
    assert!(
        as_other.message.contains("authorization id (bob)"),
        "{as_other:?}"
    );
    let forged = format!("{}AAAA", &valid[..valid.len() - 4]);
    for token in [UNSIGNED, &forged] {
        let mut connection = listener.begin("OAUTHBEARER");
        let challenge = authenticate(&mut connection, &first_message("", token));
        assert_eq!(
            (challenge.error, &*challenge.bytes),
            (0, &br#"{"status":"invalid_token"}"#[..])
        );
        let failure = authenticate(&mut connection, "\x01");
        assert_eq!(
            (failure.error, failure.message.into_bytes()),
            (58, challenge.bytes)
        );
        assert!(connection.is_closed_by_node());
    }
    if node.target() == Target::Chiplog {
        node.wait_for_line(&["algorithm none is not accepted"]);
        assert_not_logged(
            &node,
            &[CLIENT_SECRET, UNSIGNED, &valid[valid.len() - 40..][..30]],
        );
    }
}

#[test]
fn the_authority_of_a_provider_may_be_in_the_trust_store_of_the_jvm() {
    let listener = SaslListener::new();
    let store = certificates::path("trust.p12");
    let options =
        format!("-Djavax.net.ssl.trustStore={store} -Djavax.net.ssl.trustStorePassword=changeit");
    let login = jaas(&format!(r#"clientId="app" clientSecret="{CLIENT_SECRET}""#));
    let setup = listener.add_to(Setup::new(), Target::selected());
    let setup = with_provider(setup, &start_provider("broker"))
        .set(&format!("{PREFIX}.sasl.jaas.config"), &login);
    let _node = Node::start_with(setup.variable("KAFKA_OPTS", &options));
    let message = first_message("", TOKENS.lines().next().unwrap());
    let response = authenticate(&mut listener.begin("OAUTHBEARER"), &message);
    assert_eq!((response.error, response.bytes.len()), (0, 0));
}

#[test]
fn unsigned_tokens_are_accepted_with_a_warning() {
    let listener = SaslListener::new();
    let options = r#"unsecuredValidatorRequiredScope="a b""#;
    let own = r#"unsecuredLoginStringClaim_sub="broker""#;
    let setup = listener
        .add_to(Setup::new(), Target::selected())
        .set("sasl.enabled.mechanisms", "OAUTHBEARER")
        .set("connections.max.reauth.ms", "7200000")
        .set(
            &format!("{PREFIX}.sasl.jaas.config"),
            &jaas(&format!("{options} {own}")),
        );
    let node = Node::start_with(setup);
    let with_scopes = |scopes: &str| {
        let options = format!(
            r#"unsecuredLoginStringClaim_sub="ann" unsecuredLoginListClaim_scope="{scopes}""#
        );
        list_topics(listener, &jaas(&options), None)
    };
    for output in with_scopes(",b,a") {
        output.succeeded();
    }
    for output in with_scopes(",a") {
        assert_rejected(
            &output,
            r#"{"status":"insufficient_scope", "scope":"[a, b]"}"#,
        );
    }
    if node.target() == Target::Chiplog {
        node.wait_for_line(&["WARN", "accepts unsigned tokens"]);
    }
}

#[test]
fn keys_that_cannot_be_trusted_or_would_be_ignored_stop_the_start() {
    let setup = |identity| {
        let setup = SaslListener::new().add_to(Setup::new(), Target::Chiplog);
        with_provider(setup, &start_provider(identity))
    };
    let handler = format!("{PREFIX}.sasl.server.callback.handler.class");
    for (setup, expected) in [
        (
            setup("broker-other-ca"),
            "cannot get the keys from https://127.0.0.1",
        ),
        (
            setup("broker-other-host"),
            "cannot get the keys from https://127.0.0.1",
        ),
        (
            setup("broker").set(&handler, ""),
            "signatures are only verified with",
        ),
        (
            setup("broker").set(&handler, "com.example.Own"),
            "com.example.Own",
        ),
    ] {
        let output = Node::try_start_with(setup).unwrap_err().output;
        assert!(
            output.contains(expected) && !output.contains(CLIENT_SECRET),
            "{output}"
        );
    }
}

fn accepts(listener: SaslListener, token: &str) -> bool {
    let response = authenticate(
        &mut listener.begin("OAUTHBEARER"),
        &first_message("", token),
    );
    response.error == 0 && response.bytes.is_empty()
}

/// The settings of a node that keeps reading the keys from a file.
fn with_key_file(listener: SaslListener, file: &NamedTempFile) -> Setup {
    let setup = listener.add_to(Setup::new(), Target::Chiplog);
    with_provider(setup, &start_provider("broker"))
        .set(
            "sasl.oauthbearer.jwks.endpoint.url",
            &format!("file:{}", file.path().display()),
        )
        .set("sasl.oauthbearer.jwks.endpoint.refresh.ms", "20")
}

#[test]
fn the_last_signing_key_can_be_withdrawn() {
    let (listener, file) = (SaslListener::new(), NamedTempFile::new().unwrap());
    fs::write(&file, KEYS).unwrap();
    let mut node = Node::start_with(with_key_file(listener, &file));
    let token = TOKENS.lines().next().unwrap();
    let only_for_encryption = KEYS.replace("\"kty\"", r#""key_ops":["encrypt"],"kty""#);
    for (keys, is_accepted) in [
        (&*only_for_encryption, false),
        (KEYS, true),
        (r#"{"keys":[]}"#, false),
    ] {
        fs::write(&file, keys).unwrap();
        reach("the new keys apply", SOON, || {
            (accepts(listener, token) == is_accepted).then_some(())
        });
    }
    node.wait_for_line(&["WARN", "no key for signatures"]);
    node.stop();
    node.start_again();
    assert!(!accepts(listener, token));
}

#[test]
fn keys_are_read_as_leniently_as_by_kafka() {
    let rs256 = TOKENS.lines().next().unwrap();
    let keys: serde_json::Value = serde_json::from_str(KEYS).unwrap();
    let (first, rest) = keys["keys"][0]["n"].as_str().unwrap().split_at(64);
    let rsa =
        |more: &str| format!(r#"{{"kty":"RSA","kid":"k0","e":"AQAB","n":"{first}{rest}",{more}}}"#);
    let shared = |letter: char| {
        format!(
            r#"{{"kty":"oct","x5t":"{letter}AAA","k":"{}"}}"#,
            letter.to_string().repeat(44)
        )
    };
    let cases = [
        ("another hash", rsa(r#""alg":"RS512""#), rs256, "30"),
        ("no algorithm's name", rsa(r#""alg":"RSA""#), rs256, "30"),
        ("ISO-8859-1", rsa(r#""issuer":"Zürich""#), rs256, "30"),
        (
            "a line break",
            rsa(r#""use":"sig""#).replace(first, &format!(r"{first}\r\n")),
            rs256,
            "30",
        ),
        ("a negative skew", rsa(r#""use":"sig""#), rs256, "-5"),
        (
            "a thumbprint",
            Vec::from_iter(('a'..='f').map(shared)).join(","),
            BY_THUMBPRINT,
            "30",
        ),
    ];
    let refused = cases.iter().filter(|(_, keys, token, skew)| {
        let (listener, file) = (SaslListener::new(), NamedTempFile::new().unwrap());
        let set = format!(r#"{{"keys":[{keys}]}}"#);
        fs::write(&file, Vec::from_iter(set.chars().map(|it| it as u8))).unwrap();
        let setup = with_key_file(listener, &file).set("sasl.oauthbearer.clock.skew.seconds", skew);
        !Node::try_start_with(setup).is_ok_and(|_node| accepts(listener, token))
    });
    assert_eq!(Vec::from_iter(refused.map(|case| case.0)), [""; 0]);
}

fn log_in_through(url: &str) {
    let listener = SaslListener::new();
    let setup = listener.add_to(Setup::new(), Target::selected());
    let _node = Node::start_with(with_provider(setup, url));
    let token_url = format!("{url}/token");
    for output in list_topics(
        listener,
        &client_credentials(CLIENT_SECRET),
        Some(&token_url),
    ) {
        output.succeeded();
    }
}

#[test]
fn relative_redirections_lead_to_keys_and_tokens() {
    log_in_through(&(start_provider("broker") + &"/old".repeat(7)));
}

#[test]
fn a_user_in_a_url_is_ignored() {
    log_in_through(&start_provider("broker").replace("//", "//user:word@"));
}

/// Two brokers log in to each other with the provider's tokens, and replicate in both directions.
fn replicate(kinds: [BrokerKind; 2]) {
    let url = start_provider("broker");
    let adapt = |_, setup| with_provider(SaslListener::new().add_to_member(setup), &url);
    let cluster = Cluster::start(ClusterOptions {
        brokers: (1..).zip(kinds).collect(),
        settings: &[
            ("inter.broker.listener.name", "IN"),
            ("sasl.mechanism.inter.broker.protocol", "OAUTHBEARER"),
        ],
        adapt: &adapt,
        ..ClusterOptions::default()
    });
    for (topic, replicas) in [("one", [1, 2]), ("two", [2, 1])] {
        cluster.create_topic_on(topic, &replicas, 2);
        cluster.produce(replicas[0], topic, &[b"record"]);
    }
}

#[test]
fn brokers_log_in_to_each_other() {
    replicate([BrokerKind::Chiplog; 2]);
}

mod long {
    use super::*;

    #[test]
    fn kafka_and_chiplog_log_in_to_each_other() {
        replicate([BrokerKind::Kafka, BrokerKind::Chiplog]);
    }
}
