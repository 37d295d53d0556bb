//! A rule, JAAS text or PEM value that cannot be read is named with its properties file and line.

use std::fs;

use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::free_port;
use tempfile::NamedTempFile;

const SECRET: &str = "hunter2";
const RULES: &str = "ssl.principal.mapping.rules";
const CERTIFICATES: &str = "ssl.truststore.certificates";
/// Lacks its semicolon.
const JAAS: &str =
    "org.apache.kafka.common.security.plain.PlainLoginModule required \\\n  password=\"hunter2\"";
const PEM: &str = "-----BEGIN CERTIFICATE----- \\\n  hunter2";

/// Writes `text` from line 5 on, in a file with a byte order mark, CRLF and a continued line.
fn properties_file(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    let all =
        format!("\u{feff}# A comment\n\nssl.enabled.protocols=TLSv1.2,\\\n  TLSv1.3\n{text}\n");
    fs::write(file.path(), all.replace('\n', "\r\n")).unwrap();
    file
}

fn assert_named(output: &str, expected: &str) {
    assert!(output.contains(expected), "{expected}: {output}");
    assert!(!output.contains(SECRET), "{output}");
}

/// The output of a node with the listener IN that does not start.
fn refusal(setup: Setup, protocol: &str) -> String {
    let listeners = format!(
        "PLAINTEXT://127.0.0.1:{{port}},IN://127.0.0.1:{}",
        free_port()
    );
    let setup = setup
        .of(Target::Chiplog)
        .set("log.dirs", "{directory}/data")
        .set("listeners", &listeners)
        .set(
            "listener.security.protocol.map",
            &format!("PLAINTEXT:PLAINTEXT,IN:{protocol}"),
        )
        .set("sasl.enabled.mechanisms", "PLAIN");
    Node::try_start_with(setup).map(drop).unwrap_err().output
}

#[test]
fn a_node_names_the_line_of_the_key_that_it_uses() {
    let jaas = "listener.name.in.plain.sasl.jaas.config";
    let chain = "ssl.keystore.certificate.chain";
    let store = format!("ssl.keystore.type=PEM\nssl.keystore.key={PEM}");
    for (protocol, text, line, key) in [
        (
            "SSL",
            format!("{RULES}=DEFAULT\n{RULES}=RULE:\\\n  ("),
            6,
            RULES,
        ),
        (
            "SSL",
            format!("listener.name.in.{RULES}=a\n{RULES}=b"),
            5,
            RULES,
        ),
        (
            "SSL",
            format!("listener.name.out.{RULES}=a\n{RULES}=b"),
            6,
            RULES,
        ),
        (
            "SSL",
            format!("{store}\nlistener.name.in.{chain}={PEM}\n{chain}=a"),
            8,
            chain,
        ),
        (
            "SASL_PLAINTEXT",
            format!("sasl.jaas.config={JAAS}\n{jaas}={JAAS}"),
            7,
            jaas,
        ),
    ] {
        let file = properties_file(&text);
        let output = refusal(Setup::new().file(file.path()), protocol);
        let path = file.path().display();
        assert_named(
            &output,
            &format!("listener IN: {path}, line {line}: {key}: "),
        );
    }
}

#[test]
fn a_node_names_an_override_instead_of_the_file() {
    let file = properties_file(&format!("{RULES}=DEFAULT"));
    let output = refusal(Setup::new().file(file.path()).set(RULES, "a"), "SSL");
    assert_named(&output, &format!("listener IN: --override: {RULES}: "));
}

#[test]
fn tools_name_the_line_or_the_option() {
    let bootstrap = format!("127.0.0.1:{}", free_port());
    let sasl =
        format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={JAAS}");
    let tls = format!("security.protocol=SSL\nssl.truststore.type=PEM\n{CERTIFICATES}={PEM}");
    for (text, key) in [(sasl, "sasl.jaas.config"), (tls, CERTIFICATES)] {
        let file = properties_file(&text);
        let path = file.path().display();
        let assert_origin = |command: &str, origin: &str| {
            let all = format!("{command} {path} --bootstrap-server {bootstrap}");
            let run = chiplog(&all.split(' ').collect::<Vec<_>>());
            assert_named(&(run.output + &run.errors), &format!("{origin}: {key}: "));
        };
        let in_file = format!("{path}, line 7");
        assert_origin("topics --list --command-config", &in_file);
        assert_origin("bench produce --command-config", &in_file);
        for role in ["producer", "consumer"] {
            let (tool, option) = (
                format!("console-{role} --topic t"),
                format!("--{role}-property"),
            );
            assert_origin(&format!("{tool} --{role}.config"), &in_file);
            assert_origin(&format!("{tool} {option} {key}=a --{role}.config"), &option);
        }
    }
}
