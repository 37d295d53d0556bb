//! The port with `https://` has the stores of other listeners, and reloads them by the same rules.

use std::fs;
use std::path::Path;

use chiplog_tests::certificates::{key_store, path, trust_store};
use chiplog_tests::cluster::POLL;
use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::paths::free_port;
use chiplog_tests::state::{SOON, reach_in_steps};

use super::{assert_health, health, setup};
use crate::http::HttpTestClient;

fn with_https(settings: impl IntoIterator<Item = (String, String)>) -> Setup {
    let listener = format!("https://127.0.0.1:{}", free_port());
    let setup = setup().set("chiplog.http.listener", &listener);
    let settings = settings.into_iter();
    settings.fold(setup, |setup, (key, value)| setup.set(&key, &value))
}

/// The arguments of `chiplog health` for a client with these settings.
fn live(node: &Node, directory: &Path, settings: &[(String, String)]) -> String {
    let file = directory.join("client.properties");
    let lines = settings
        .iter()
        .map(|(key, value)| format!("{key}={value}\n"));
    fs::write(&file, lines.collect::<String>()).unwrap();
    let address = HttpTestClient::of(node).address;
    format!(
        "live --url https://{address} --command-config {}",
        file.display()
    )
}

#[test]
fn the_key_store_is_reloaded_when_its_file_or_its_setting_changes() {
    let directory = tempfile::tempdir().unwrap();
    let store = directory.path().join("store.pem");
    let replace = |file: &str| {
        let new = directory.path().join("new");
        fs::copy(path(file), &new).unwrap();
        fs::rename(new, &store).unwrap();
    };
    replace("broker.pem");
    let node = Node::start_with(with_https([
        ("ssl.keystore.type".into(), "PEM".into()),
        ("ssl.keystore.location".into(), store.display().to_string()),
    ]));
    let trusting = |authority| live(&node, directory.path(), &trust_store(authority));
    assert_health(&trusting("ca.pem"), 0, "live");
    assert_health(&trusting("other-ca.pem"), 2, "SSL handshake failed");
    let plain = HttpTestClient::of(&node).get("/livez");
    assert_eq!(plain.text_with_status(400), "This port needs https.\n");
    assert!(!node.output().contains("no effect"), "{}", node.output());

    replace("broker-other-subject.pem");
    node.wait_for_line(&["changed TLS stores are not used", "HTTP"]);
    assert_health(&trusting("ca.pem"), 0, "live");
    replace("broker-other-ca.pem");
    node.wait_for_line(&["reloaded the TLS stores", "HTTP"]);
    assert_health(&trusting("other-ca.pem"), 0, "live");

    let location = path("broker.pem");
    let command = format!(
        "configs --bootstrap-server {} --entity-type brokers --entity-name 0 --alter \
         --add-config listener.name.http.ssl.keystore.location={location}",
        node.bootstrap()
    );
    chiplog(&command.split(' ').collect::<Vec<_>>()).succeeded();
    let arguments = trusting("ca.pem");
    reach_in_steps(POLL, "the store of the setting is used", SOON, || {
        (health(&arguments).exit == 0).then_some(())
    });
}

#[test]
fn the_port_can_require_client_certificates() {
    let required = (
        "listener.name.http.ssl.client.auth".into(),
        "required".into(),
    );
    let settings = [
        key_store("broker.p12"),
        trust_store("ca.pem"),
        vec![required],
    ];
    let node = Node::start_with(with_https(settings.concat()));
    let directory = tempfile::tempdir().unwrap();
    let mut client = trust_store("ca.pem");
    assert_ne!(health(&live(&node, directory.path(), &client)).exit, 0);
    node.wait_for_line(&["closed an HTTP connection", "it has sent no certificate"]);
    client.extend(key_store("alice.p12"));
    assert_health(&live(&node, directory.path(), &client), 0, "live");
}
