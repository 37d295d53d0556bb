//! Connections over TLS: records, handshakes and their limits, stores and listeners that change at run time,
//! and connections between brokers.

mod between_brokers;
mod controllers;
mod handshakes;
mod java_stores;
mod jvm_options;
mod other_libraries;
mod pki;
mod records;
mod revocation;
mod run_time;
mod tls_client;

use chiplog_tests::certificates::{key_store, trust_store};
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::paths::free_port;

/// A node with a PLAINTEXT listener, and an SSL listener on `port`.
struct TlsNode {
    node: Node,
    port: u16,
}

impl TlsNode {
    /// A node with the certificate `broker`, which trusts its authority.
    fn start(settings: &[(&str, &str)]) -> TlsNode {
        let port = free_port();
        let node = Node::start_with(setup(port, settings));
        TlsNode { node, port }
    }
}

fn setup(port: u16, settings: &[(&str, &str)]) -> Setup {
    let listeners = format!("PLAINTEXT://127.0.0.1:{{port}},SSL://127.0.0.1:{port}");
    let setup = Setup::new().listeners(&listeners).set("node.id", "1");
    let setup = with_stores(setup, "broker.pem");
    let settings = settings.iter();
    settings.fold(setup, |setup, (key, value)| setup.set(key, value))
}

/// Sets this key store, and a trust store with the authority of most certificates.
fn with_stores(setup: Setup, identity: &str) -> Setup {
    let stores = key_store(identity).into_iter().chain(trust_store("ca.pem"));
    stores.fold(setup, |setup, (key, value)| setup.set(&key, &value))
}
