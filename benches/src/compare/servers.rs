//! The brokers to which a side's loads are sent: one node or three combined nodes, perhaps with TLS.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use generator::{BenchError, IoErrorContextExt, Result};

use crate::broker::{Broker, Setup, free_address};
use crate::cluster;
use crate::scenario::Scenario;
use crate::side::Side;

/// With the defaults a broker would write for minutes before it deletes anything.
const SETTINGS: &str = "log.retention.check.interval.ms=1000\nlog.initial.task.delay.ms=1000\n";
/// The broker enforces it, since a Go client cannot choose among the cipher suites of TLS 1.3.
const CIPHER_SUITE: &str = "TLS_AES_256_GCM_SHA384";

/// The running brokers of a side.
pub struct Servers<'a> {
    pub side: &'a Side,
    /// Empty for the bare broker, which is started for each run.
    pub brokers: Vec<Broker>,
    /// The listener for TLS, and the file with its certificate.
    pub tls: Option<(SocketAddr, PathBuf)>,
    /// Where their files are.
    pub dir: PathBuf,
    shape: Shape,
}

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    OneNode,
    OneNodeWithTls,
    OneDurableNode,
    ThreeNodes,
    ThreeNodesWithTls,
}

impl<'a> Servers<'a> {
    /// Starts the brokers that `scenario` needs, with their files below `dir`.
    pub fn start(side: &'a Side, scenario: Scenario, dir: &Path) -> Result<Self> {
        let (dir, shape) = (dir.join(side.name), Shape::of(scenario, side));
        let mut setup = Setup {
            settings: SETTINGS.to_owned(),
            has_durable_acks: scenario.has_durable_acks(),
            ..Setup::default()
        };
        let mut tls = None;
        if matches!(shape, Shape::OneNodeWithTls | Shape::ThreeNodesWithTls) {
            tls = Some(add_tls_listener(&mut setup, &dir)?);
        }
        let brokers = match shape {
            _ if side.is_floor() => Vec::new(),
            Shape::ThreeNodes | Shape::ThreeNodesWithTls => cluster::start(side, &setup, &dir)?,
            _ => vec![Broker::start(side, &setup, &dir)?],
        };
        Ok(Self {
            side,
            brokers,
            tls,
            dir,
            shape,
        })
    }

    /// Whether they are the brokers that the load of `scenario` needs.
    pub fn can_serve(&self, scenario: Scenario) -> bool {
        !scenario.has_own_brokers() && self.shape == Shape::of(scenario, self.side)
    }

    pub fn pids(&self) -> Vec<u32> {
        self.brokers.iter().map(Broker::pid).collect()
    }

    /// Ends the brokers and deletes their data.
    pub fn remove(self) -> Result<()> {
        self.brokers.into_iter().try_for_each(Broker::remove)
    }
}

impl Shape {
    fn of(scenario: Scenario, side: &Side) -> Self {
        match scenario {
            Scenario::KeyedTls => Self::OneNodeWithTls,
            Scenario::TlsReplicated => Self::ThreeNodesWithTls,
            _ if scenario.is_replicated() => Self::ThreeNodes,
            _ if scenario.has_durable_acks() && !side.is_kafka() => Self::OneDurableNode,
            _ => Self::OneNode,
        }
    }
}

/// Returns the address of the listener, and the file below `dir` with its certificate.
pub fn add_tls_listener(setup: &mut Setup, dir: &Path) -> Result<(SocketAddr, PathBuf)> {
    let ((key_store, certificate), address) = (create_certificate(dir)?, free_address()?);
    setup.tls_listener = Some(address);
    setup.settings += &format!(
        "ssl.keystore.type=PEM\nssl.keystore.location={}\nssl.cipher.suites={CIPHER_SUITE}\n\
         ssl.truststore.type=PEM\nssl.truststore.location={}\n",
        key_store.display(),
        certificate.display()
    );
    Ok((address, certificate))
}

/// Returns the paths of a key store and of its certificate. RSA is what most installations have.
fn create_certificate(dir: &Path) -> Result<(PathBuf, PathBuf)> {
    fs::create_dir_all(dir).context(format!("creating {}", dir.display()))?;
    let (key, certificate) = (dir.join("broker.key"), dir.join("broker.crt"));
    let mut openssl = Command::new("openssl");
    openssl
        .args("req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=broker".split(' '))
        .args(["-addext", "subjectAltName=IP:127.0.0.1"])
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
