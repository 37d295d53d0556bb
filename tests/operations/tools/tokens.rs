//! `delegation-tokens` beside Kafka's tool.

use chiplog_tests::command_line::{assert_same, assert_same_normalized, chiplog};
use chiplog_tests::java::Tool;
use chiplog_tests::node::Setup;
use chiplog_tests::secured_node::{SecuredClient, SecuredNode, USER_PASSWORD};
use serde_json::Value;

use super::file;

/// Masks ids and HMACs, which are longer than any other word, and times.
fn masked(output: &str) -> String {
    let word = |word: &str| match word {
        _ if word.contains("[hidden]") => "secret".to_owned(),
        _ if word.trim().len() >= 22 && !word.contains("User") => "secret".to_owned(),
        _ if word.contains('T') && word.starts_with("20") => word.replace(char::is_numeric, "0"),
        _ => word.to_owned(),
    };
    let lines = output
        .split('\n')
        .map(|line| Vec::from_iter(line.split(' ').map(word)).join(" "));
    Vec::from_iter(lines).join("\n")
}

#[test]
fn tokens_are_managed_as_with_kafkas_tool() {
    let node = SecuredNode::start(Setup::new());
    let (_file, path) =
        file(&SecuredClient::with_login("PLAIN", "bob", USER_PASSWORD).java_properties());
    let bootstrap = node.bootstrap("SASL_SSL");
    let connect = ["--bootstrap-server", &bootstrap, "--command-config", &path];
    let words = |text: &str| {
        Vec::from_iter(
            connect
                .into_iter()
                .chain(text.split(' '))
                .map(str::to_owned),
        )
    };
    let json = |text: &str| {
        let words = words(&format!("{text} --output json"));
        let words = ["delegation-tokens"]
            .into_iter()
            .chain(words.iter().map(String::as_str));
        serde_json::from_str::<Value>(&chiplog(&Vec::from_iter(words)).succeeded()).unwrap()
    };
    let compare = |text: &str| {
        let words = words(text);
        let words = Vec::from_iter(words.iter().map(String::as_str));
        assert_same_normalized(Tool::DelegationTokens, "delegation-tokens", &words, masked)
    };
    let token = json("--create --max-life-time-period -1 --renewer-principal User:alice");
    assert_eq!(
        (&token["owner"], &token["renewers"][0]),
        (&"User:bob".into(), &"User:alice".into())
    );
    assert!(json("--describe").as_array().unwrap().contains(&token));
    let describe = [
        &connect[..],
        &["--describe", "--owner-principal", "User:bob"],
    ]
    .concat();
    let described = assert_same(Tool::DelegationTokens, "delegation-tokens", &describe).succeeded();
    let hmac = token["hmac"].as_str().unwrap();
    assert!(described.contains(hmac), "{described}");
    compare("--create --max-life-time-period 600000 --renewer-principal User:alice").succeeded();
    compare("--create --max-life-time-period -1 --owner-principal User:carol");
    let renewed = compare(&format!("--renew --hmac {hmac} --renew-time-period 600000")).succeeded();
    assert!(!renewed.contains(hmac), "{renewed}");
    compare(&format!(
        "--expire --hmac {hmac} --expiry-time-period 300000"
    ))
    .succeeded();
    json(&format!("--expire --hmac {hmac} --expiry-time-period -1"));
    assert_eq!(
        compare(&format!("--renew --hmac {hmac} --renew-time-period -1")).exit,
        1
    );
    for wrong in [
        "--create",
        "--create --describe",
        "--describe --hmac AA",
        "--describe --owner-principal bob",
    ] {
        assert_eq!(compare(wrong).exit, 1, "{wrong}");
    }
}
