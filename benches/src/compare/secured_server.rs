//! A broker with listeners for TLS and SASL beside its plain one, with its certificate, users and their properties.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use generator::admin_client::BenchAdminClient;
use generator::clock::Nanos;
use generator::endpoint::BrokerConnector;
use generator::{BenchError, IoErrorContextExt, Result, client_properties};
use protocol::scram_formatter::ScramMechanism;

use crate::access_requests::AccessRequests;
use crate::broker::{BenchBrokerExtraConfig, free_address};
use crate::compared_server::{BenchClientConnectionSettings, BenchServerUnderTest};
use crate::options::{BrokerComparisonBenchOptions, BrokerComparisonBenchParticipant};

/// The user who gets a quota.
pub const LIMITED_USER: &str = "limited";
const OTHER_USER: &str = "other";
/// Of both users. The broker listens on the loopback interface only, and its data is deleted.
const PASSWORD: &str = "bench-compare";
const MECHANISM: ScramMechanism = ScramMechanism::Sha256;
/// The only one that clients offer, so that all brokers do the same work. It is the first choice of Java.
pub const CIPHER_SUITE: &str = "TLS_AES_256_GCM_SHA384";
/// The timeout for a new user to be able to log in.
const KNOWN_WITHIN: Nanos = Nanos(30_000_000_000);
const POLL_INTERVAL: Nanos = Nanos(100_000_000);

/// A running broker, and the ways to reach it.
pub struct BenchBrokerWithTlsAndSasl {
    pub server: BenchServerUnderTest,
    /// SSL, without a client's certificate.
    pub tls: BenchClientConnectionSettings,
    /// SASL_SSL as a user without a quota.
    pub tls_and_scram: BenchClientConnectionSettings,
    /// SASL_PLAINTEXT as [`LIMITED_USER`], who has this listener alone.
    pub limited_user: BenchClientConnectionSettings,
}

impl BenchBrokerWithTlsAndSasl {
    /// Starts the broker of a side, with its data and files in a new folder of `dir`, and more lines of `settings`.
    pub fn start(
        side: BrokerComparisonBenchParticipant,
        options: &BrokerComparisonBenchOptions,
        dir: &Path,
        settings: &str,
    ) -> Result<Self> {
        let dir = dir.join(format!("{}-secured", side.name()));
        fs::create_dir_all(&dir).context(format!("creating {}", dir.display()))?;
        let (key_store, certificate) = create_certificate(&dir)?;
        let (ssl, sasl_ssl, sasl) = (free_address()?, free_address()?, free_address()?);
        let additions = BenchBrokerExtraConfig {
            listeners: vec![
                ("SSL", ssl),
                ("SASL_SSL", sasl_ssl),
                ("SASL_PLAINTEXT", sasl),
            ],
            settings: broker_settings(&key_store) + settings,
            ..BenchBrokerExtraConfig::default()
        };
        let access = |address: SocketAddr, protocol: &str, user: &str| {
            let path = dir.join(format!("{protocol}-{user}.properties"));
            let text = client_settings(protocol, user, &certificate);
            fs::write(&path, text).context(format!("writing {}", path.display()))?;
            let properties = Some(path);
            Ok::<_, BenchError>(BenchClientConnectionSettings {
                address,
                properties,
            })
        };
        let secured = Self {
            tls: access(ssl, "SSL", OTHER_USER)?,
            tls_and_scram: access(sasl_ssl, "SASL_SSL", OTHER_USER)?,
            limited_user: access(sasl, "SASL_PLAINTEXT", LIMITED_USER)?,
            server: BenchServerUnderTest::start_with(side, options, &dir, &additions)?,
        };
        let mut admin = secured.server.admin()?;
        for (user, access) in [
            (LIMITED_USER, &secured.limited_user),
            (OTHER_USER, &secured.tls_and_scram),
        ] {
            admin.create_user(user, MECHANISM, PASSWORD)?;
            wait_for_login(&endpoint(access)?)?;
        }
        Ok(secured)
    }
}

/// Loads the client's properties for a listener.
pub fn endpoint(access: &BenchClientConnectionSettings) -> Result<BrokerConnector> {
    let connector = client_properties::connector(access.properties.as_deref())?;
    BrokerConnector::resolve(&access.address.to_string(), &connector)
}

/// Returns the paths of a key store and of its certificate. RSA is what most installations have, and its
/// handshakes cost a broker more than those with elliptic curves.
pub fn create_certificate(dir: &Path) -> Result<(PathBuf, PathBuf)> {
    let (key, certificate) = (dir.join("broker.key"), dir.join("broker.crt"));
    let mut openssl = Command::new("openssl");
    openssl
        .args([
            "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2",
        ])
        .args([
            "-subj",
            "/CN=broker",
            "-addext",
            "subjectAltName=IP:127.0.0.1",
        ])
        .arg("-keyout")
        .arg(&key)
        .arg("-out")
        .arg(&certificate);
    let output = openssl.output().context("running openssl")?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(BenchError::Unusable(format!("openssl failed: {said}")));
    }
    let read = |path: &Path| fs::read(path).context(format!("reading {}", path.display()));
    let key_store = dir.join("broker.pem");
    let both = [read(&key)?, read(&certificate)?].concat();
    fs::write(&key_store, both).context(format!("writing {}", key_store.display()))?;
    Ok((key_store, certificate))
}

fn broker_settings(key_store: &Path) -> String {
    let (name, path) = (MECHANISM.name(), key_store.display());
    let jaas = format!(
        "{}.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
        name.to_lowercase()
    );
    format!(
        "ssl.keystore.type=PEM\n\
         ssl.keystore.location={path}\n\
         sasl.enabled.mechanisms={name}\n\
         listener.name.sasl_ssl.{jaas}\n\
         listener.name.sasl_plaintext.{jaas}\n"
    )
}

fn client_settings(protocol: &str, user: &str, certificate: &Path) -> String {
    let (mechanism, certificate) = (MECHANISM.name(), certificate.display());
    format!(
        "security.protocol={protocol}\n\
         ssl.enabled.protocols=TLSv1.3\n\
         ssl.cipher.suites={CIPHER_SUITE}\n\
         ssl.truststore.type=PEM\n\
         ssl.truststore.location={certificate}\n\
         sasl.mechanism={mechanism}\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
         username=\"{user}\" password=\"{PASSWORD}\";\n"
    )
}

/// Kafka's broker applies a new user after its controller has responded.
fn wait_for_login(broker: &BrokerConnector) -> Result<()> {
    let begun = Nanos::now();
    loop {
        match BenchAdminClient::connect_to(broker.clone()) {
            Err(_) if begun.elapsed() < KNOWN_WITHIN => POLL_INTERVAL.pause(),
            result => return result.map(drop),
        }
    }
}
