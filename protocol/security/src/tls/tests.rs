//! Handshakes in memory with the certificates of `protocol/security/samples/tls`, whose README describes them.

mod handshakes;
mod mutations;
mod names;
mod paths;
mod reloads;
mod settings;

use data_encoding::BASE64;
use rustls::pki_types::CertificateDer;
use rustls::{Connection, ServerConnection};

use super::*;

const CERTIFICATES: &str = include_str!("../../samples/tls/certificates.txt");

/// Settings, of which later ones replace earlier ones.
#[derive(Clone, Debug, Default)]
struct TestSettings(Vec<(String, String)>);

impl TestSettings {
    /// The chain and the trusted certificates with these names, as PEM without line breaks.
    fn stores(chain: &str, trusted: &str) -> TestSettings {
        let own = chain.split(',').next().unwrap();
        TestSettings::trusting(trusted)
            .set("ssl.keystore.type", "PEM")
            .set("ssl.keystore.key", &key_pem(own))
            .set("ssl.keystore.certificate.chain", &pem(chain))
    }

    fn trusting(trusted: &str) -> TestSettings {
        TestSettings::default()
            .set("ssl.truststore.type", "PEM")
            .set("ssl.truststore.certificates", &pem(trusted))
    }

    /// A file of `protocol/security/samples/key_stores` as the store with this prefix.
    fn sample_file(self, prefix: &str, name: &str) -> TestSettings {
        let path = format!("{}/samples/key_stores/{name}", env!("CARGO_MANIFEST_DIR"));
        self.set(&format!("{prefix}.location"), &path)
            .set(&format!("{prefix}.password"), "changeit")
    }

    fn set(mut self, key: &str, value: &str) -> TestSettings {
        self.0.push((key.to_owned(), value.to_owned()));
        self
    }

    fn parse(&self) -> Result<TlsSettings, TlsConfigError> {
        TlsSettings::parse(&|key| Some(self.0.iter().rfind(|it| it.0 == key)?.1.clone()))
    }

    fn server(&self) -> Result<TlsServerContext, TlsConfigError> {
        TlsServerContext::load(&self.parse()?)
    }

    fn client(&self) -> Result<TlsClientContext, TlsConfigError> {
        TlsClientContext::load(&self.parse()?)
    }
}

/// The columns of each line of a table.
fn rows<const N: usize>(table: &str) -> impl Iterator<Item = [&str; N]> {
    let columns = table.lines().map(|it| it.split('\t').collect::<Vec<_>>());
    columns.map(|columns| columns.try_into().unwrap())
}

fn base64(name: &str, column: usize) -> &'static str {
    let mut lines = CERTIFICATES.lines();
    let line = lines.find(|line| line.split(' ').next() == Some(name));
    line.expect(name).split(' ').nth(column).unwrap()
}

fn der(name: &str) -> CertificateDer<'static> {
    BASE64.decode(base64(name, 1).as_bytes()).unwrap().into()
}

fn pem(names: &str) -> String {
    let block = |name| {
        let base64 = base64(name, 1);
        format!("-----BEGIN CERTIFICATE----- {base64} -----END CERTIFICATE----- ")
    };
    names.split(',').map(block).collect()
}

fn key_pem(name: &str) -> String {
    let base64 = base64(name, 2);
    format!("-----BEGIN PRIVATE KEY----- {base64} -----END PRIVATE KEY-----")
}

/// The server's end after a handshake, or why one end has rejected the other.
fn connect(
    client: &TlsClientContext,
    server: &TlsServerContext,
    host: &str,
) -> Result<Connection, String> {
    let mut client = client.connect(host).map_err(|error| error.0)?.into();
    let mut server = ServerConnection::new(server.config()).unwrap().into();
    let result = reload_check::shake_hands(&mut client, &mut server);
    result.map_err(|(peer, error)| explain(&error, peer))?;
    Ok(server)
}

fn connect_with(
    client: &TestSettings,
    server: &TestSettings,
    host: &str,
) -> Result<Connection, String> {
    let client = client.client().map_err(|error| error.0)?;
    connect(&client, &server.server().map_err(|error| error.0)?, host)
}

/// A client and a server that agree on the cipher suite with this name.
pub(super) fn ends_with_suite(suite: &str) -> (TlsClientContext, TlsServerContext) {
    let own = if suite.contains("_RSA_") {
        "rsa"
    } else {
        "plain"
    };
    let client = TestSettings::trusting("root,rsa-root").client();
    let server = TestSettings::stores(own, "root").set("ssl.cipher.suites", suite);
    (client.unwrap(), server.server().unwrap())
}

#[track_caller]
fn assert_fails<T>(result: Result<T, impl ToString>, expected: &str) {
    let Err(error) = result else {
        panic!("it succeeded, expected: {expected}");
    };
    let error = error.to_string();
    assert!(error.contains(expected), "{error}\nexpected: {expected}");
}
