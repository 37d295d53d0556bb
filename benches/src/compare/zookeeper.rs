//! A ZooKeeper server from Kafka's jars, and a watch that reports when a broker's session ends.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use generator::clock::Nanos;
use generator::{IoErrorContextExt, Result};

use crate::broker::free_address;
use crate::child_process::{BenchChildProcess, CpuAffinity};
use crate::kafka_process::KafkaReleaseJars;

const TICK_MS: u32 = 100;
/// The timeout of a watch's own session, which sends no pings. It is longer than that of any broker.
const WATCH_TIMEOUT_MS: u32 = 120_000;
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// A ZooKeeper process, started from Kafka's jars.
pub struct BenchZooKeeper {
    _process: BenchChildProcess,
    pub address: SocketAddr,
}

/// A session that watches the registration of a broker.
pub struct ZkBrokerRegistrationWatch(TcpStream);

impl BenchZooKeeper {
    /// Starts a server with its data in `dir`, and waits until it accepts sessions.
    pub fn start(jars: &KafkaReleaseJars, dir: &Path) -> Result<Self> {
        fs::create_dir_all(dir).context(format!("creating {}", dir.display()))?;
        let address = free_address()?;
        let settings = launch::zookeeper(address.port(), dir, TICK_MS)
            + &format!("clientPortAddress=127.0.0.1\nmaxSessionTimeout={WATCH_TIMEOUT_MS}\n");
        let config = dir.join("zoo.cfg");
        fs::write(&config, settings).context("writing ZooKeeper's settings")?;
        let mut command = jars.java(dir, "INFO")?;
        command.args(["-Xmx512M", launch::ZOOKEEPER]).arg(config);
        let output = dir.join("output.log");
        let mut process =
            BenchChildProcess::start("ZooKeeper", &mut command, &output, CpuAffinity::Free)?;
        process
            .wait_until(|| launch::ephemeral_znodes(address.port(), STATUS_TIMEOUT).is_some())?;
        Ok(Self {
            _process: process,
            address,
        })
    }

    /// Watches the znode of a registered broker, as the controller does.
    pub fn watch(&self, broker: i32) -> Result<ZkBrokerRegistrationWatch> {
        let path = format!("/brokers/ids/{broker}");
        ZkBrokerRegistrationWatch::set(self.address, &path).context(format!("watching {path}"))
    }
}

impl ZkBrokerRegistrationWatch {
    /// The positions of fields in ZooKeeper's frames, after a request's id and a transaction's id.
    const ERROR_AT: usize = 12;
    const EVENT_AT: usize = 16;

    fn set(address: SocketAddr, path: &str) -> io::Result<Self> {
        const EXISTS: u32 = 3;
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(Duration::from_millis(WATCH_TIMEOUT_MS.into())))?;
        let mut watch = Self(stream);
        // Version and last transaction; timeout; no session, no password, not read-only.
        watch.send(&[&[0; 12], &WATCH_TIMEOUT_MS.to_be_bytes(), &[0; 13]])?;
        watch.receive()?;
        // The request's id, its type and the path; with a watch.
        let head = [1, EXISTS, path.len() as u32].map(u32::to_be_bytes);
        watch.send(&[head.as_flattened(), path.as_bytes(), &[1]])?;
        watch.expect_field(Self::ERROR_AT, 0)?;
        Ok(watch)
    }

    /// Waits until the znode is deleted, and returns that time.
    pub fn wait_for_deletion(mut self) -> Result<Nanos> {
        const NODE_DELETED: u32 = 2;
        let deleted = self.expect_field(Self::EVENT_AT, NODE_DELETED);
        deleted.context("waiting for the end of a broker's session")?;
        Ok(Nanos::now())
    }

    fn send(&mut self, fields: &[&[u8]]) -> io::Result<()> {
        let body = fields.concat();
        self.0
            .write_all(&[&(body.len() as u32).to_be_bytes(), &body[..]].concat())
    }

    fn expect_field(&mut self, at: usize, value: u32) -> io::Result<()> {
        let frame = self.receive()?;
        match frame.get(at..at + 4) == Some(&value.to_be_bytes()) {
            true => Ok(()),
            false => Err(io::Error::other(format!("ZooKeeper sent {frame:02x?}"))),
        }
    }

    fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut frame)?;
        Ok(frame)
    }
}
