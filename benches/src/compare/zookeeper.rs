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
pub struct ZkBrokerRegistrationWatch {
    stream: TcpStream,
    path: String,
}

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
    /// The position of the error in a response, after a request's id and a transaction's id.
    const ERROR_AT: usize = 12;

    fn set(address: SocketAddr, path: &str) -> io::Result<Self> {
        let (stream, path) = (TcpStream::connect(address)?, path.to_owned());
        stream.set_read_timeout(Some(Duration::from_millis(WATCH_TIMEOUT_MS.into())))?;
        let mut watch = Self { stream, path };
        // Version and last transaction; timeout; no session, no password, not read-only.
        watch.send(&[&[0; 12], &WATCH_TIMEOUT_MS.to_be_bytes(), &[0; 13]])?;
        watch.receive()?;
        match watch.exists()? {
            true => Ok(watch),
            false => Err(io::Error::other("the broker is not registered")),
        }
    }

    /// Waits until the znode is deleted, and returns that time.
    pub fn wait_for_deletion(mut self) -> Result<Nanos> {
        // A watch ends with any change, and chiplog writes a registration again before it removes it.
        let mut wait = || loop {
            self.receive()?;
            let changed_at = Nanos::now();
            if !self.exists()? {
                return io::Result::Ok(changed_at);
            }
        };
        wait().context("waiting for the end of a broker's session")
    }

    /// Also watches the znode until its next change.
    fn exists(&mut self) -> io::Result<bool> {
        const EXISTS: u32 = 3;
        const NO_NODE: i32 = -101;
        // The request's id, its type and the path; with a watch.
        let head = [1, EXISTS, self.path.len() as u32].map(u32::to_be_bytes);
        self.send(&[head.as_flattened(), self.path.as_bytes(), &[1]])?;
        let frame = self.receive()?;
        let error = frame.get(Self::ERROR_AT..).and_then(<[u8]>::first_chunk);
        match error.map(|it| i32::from_be_bytes(*it)) {
            Some(0) => Ok(true),
            Some(NO_NODE) => Ok(false),
            _ => Err(io::Error::other(format!("ZooKeeper sent {frame:02x?}"))),
        }
    }

    fn send(&self, fields: &[&[u8]]) -> io::Result<()> {
        let body = fields.concat();
        (&self.stream).write_all(&[&(body.len() as u32).to_be_bytes(), &body[..]].concat())
    }

    fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut frame)?;
        Ok(frame)
    }
}
