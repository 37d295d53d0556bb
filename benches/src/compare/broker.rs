//! Starts both brokers with new data directories, and with the same settings where both have them.
//!
//! Kafka runs as its scripts start it, with the default JVM flags, thread counts and socket
//! settings, a heap of 1 GiB, and KRaft in combined mode. Retention is disabled for both.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;

use benches::admin_client::BenchAdminClient;
use benches::clock::Nanos;
use benches::{BenchError, IoErrorContextExt, Result};

use crate::child_process::{BenchChildProcess, CpuAffinity};

/// The timeout for the start of a broker.
const START_WITHIN: Nanos = Nanos(300_000_000_000);
/// The delay between attempts, which limits the precision of the start-up time.
const POLL_INTERVAL: Nanos = Nanos(500_000);
/// The timeout for deleting the files of a topic. Kafka first does this 30 seconds after its start.
const REMOVED_WITHIN: Nanos = Nanos(120_000_000_000);
const LOOK_AGAIN_AFTER: Nanos = Nanos(50_000_000);
/// The file with the output of a broker since its last start.
const OUTPUT: &str = "output.log";
/// Any cluster id in base64url.
const CLUSTER_ID: &str = "Y2hpcGxvZy1iZW5jaGVzMQ";

/// A type of broker with its settings.
#[derive(Clone, Debug)]
pub enum BenchBrokerBinaryAndSettings {
    /// chiplog: the path of its binary, and additional settings.
    Chiplog {
        binary: PathBuf,
        settings: Vec<String>,
    },
    /// Apache Kafka: the directory of its jars, and settings that replace its defaults.
    Kafka {
        libs: PathBuf,
        settings: Vec<String>,
    },
}

/// A broker's place in a cluster with ZooKeeper.
pub struct BenchZkBrokerConfig {
    pub id: i32,
    /// The address of ZooKeeper.
    pub zookeeper: SocketAddr,
}

/// What a broker has beyond a standalone one with a plain listener.
#[derive(Default)]
pub struct BenchBrokerExtraConfig {
    /// The cluster that it joins.
    pub cluster: Option<BenchZkBrokerConfig>,
    /// More listeners, which are named as their protocols.
    pub listeners: Vec<(&'static str, SocketAddr)>,
    /// More lines of its configuration.
    pub settings: String,
}

/// A chiplog or Kafka broker process that the comparison started.
pub struct BenchBroker {
    pub process: BenchChildProcess,
    name: &'static str,
    command: Command,
    placement: CpuAffinity,
    pub address: SocketAddr,
    /// The time from the start of the process to its first response to ApiVersions.
    pub started_within: Nanos,
    dir: PathBuf,
}

impl BenchBroker {
    /// Starts a broker with all data in `dir`, which must not exist, and waits for its first
    /// response.
    pub fn start(
        make: &BenchBrokerBinaryAndSettings,
        dir: &Path,
        placement: CpuAffinity,
    ) -> Result<Self> {
        Self::start_with(make, &BenchBrokerExtraConfig::default(), dir, placement)
    }

    /// Like [`BenchBroker::start`], with `additions`.
    pub fn start_with(
        make: &BenchBrokerBinaryAndSettings,
        additions: &BenchBrokerExtraConfig,
        dir: &Path,
        placement: CpuAffinity,
    ) -> Result<Self> {
        fs::create_dir_all(dir).context(format!("creating {}", dir.display()))?;
        let address = free_address()?;
        let mut command = match make {
            BenchBrokerBinaryAndSettings::Chiplog { binary, settings } => {
                chiplog(binary, settings, additions, dir, address)?
            }
            BenchBrokerBinaryAndSettings::Kafka { libs, settings } => {
                kafka(libs, settings, additions, dir, address)?
            }
        };
        let (name, begun) = (make.name(), Nanos::now());
        let mut broker = Self {
            process: BenchChildProcess::start(name, &mut command, &dir.join(OUTPUT), placement)?,
            name,
            command,
            placement,
            address,
            started_within: Nanos(0),
            dir: dir.to_owned(),
        };
        broker.wait_for_response()?;
        broker.started_within = begun.elapsed();
        Ok(broker)
    }

    /// Starts a broker that has ended with its address and data, and does not wait for it.
    pub fn spawn_again(&mut self) -> Result<()> {
        let output = self.dir.join(OUTPUT);
        self.process =
            BenchChildProcess::start(self.name, &mut self.command, &output, self.placement)?;
        Ok(())
    }

    /// Waits for the first response after a start.
    pub fn wait_for_response(&mut self) -> Result<()> {
        let begun = Nanos::now();
        while BenchAdminClient::ping(self.address).is_err() {
            self.process.require_alive()?;
            if begun.elapsed() > START_WITHIN {
                let doing = format!("starting {}", self.name);
                return Err(BenchError::timed_out(doing, START_WITHIN));
            }
            POLL_INTERVAL.pause();
        }
        Ok(())
    }

    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Waits until the files of a deleted topic are removed, because their removal would affect the
    /// next measurement.
    pub fn wait_for_removal(&self, topic: &str) -> Result<()> {
        let prefix = format!("{topic}-");
        let begun = Nanos::now();
        while has_entry(&data_of(&self.dir), &prefix)? {
            if begun.elapsed() > REMOVED_WITHIN {
                let doing = format!("waiting until the files of {topic} are removed");
                return Err(BenchError::timed_out(doing, REMOVED_WITHIN));
            }
            LOOK_AGAIN_AFTER.pause();
        }
        Ok(())
    }

    /// Stops the broker and deletes its data.
    pub fn remove(self) -> Result<()> {
        drop(self.process);
        fs::remove_dir_all(&self.dir).context(format!("removing {}", self.dir.display()))
    }
}

impl BenchBrokerBinaryAndSettings {
    /// The name in tables.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Chiplog { .. } => "chiplog",
            Self::Kafka { .. } => "Kafka",
        }
    }
}

/// A free port of the loopback interface.
pub fn free_address() -> Result<SocketAddr> {
    let doing = "looking for a free port";
    let probe = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context(doing)?;
    probe.local_addr().context(doing)
}

/// The log directory of a broker with its files in `dir`.
fn data_of(dir: &Path) -> PathBuf {
    dir.join("data")
}

fn has_entry(dir: &Path, prefix: &str) -> Result<bool> {
    let reading = || format!("reading {}", dir.display());
    for entry in fs::read_dir(dir).context(reading())? {
        let name = entry.context(reading())?.file_name();
        if name.as_encoded_bytes().starts_with(prefix.as_bytes()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The settings of both brokers.
fn common_settings(dir: &Path, listeners: &str, additions: &BenchBrokerExtraConfig) -> String {
    format!(
        "log.dirs={}\n\
         num.partitions=1\n\
         log.retention.hours=-1\n\
         log.segment.bytes=1073741824\n\
         log.segment.delete.delay.ms=1000\n\
         offsets.topic.replication.factor=1\n\
         advertised.listeners={listeners}\n",
        data_of(dir).display()
    ) + &additions.settings
}

/// The listeners for clients, of which the plain one is at `address`.
fn listeners(address: SocketAddr, additions: &BenchBrokerExtraConfig) -> String {
    let all = [&[("PLAINTEXT", address)], additions.listeners.as_slice()].concat();
    let all = all.iter().map(|(name, at)| format!("{name}://{at}"));
    all.collect::<Vec<_>>().join(",")
}

/// The settings of a broker in ZooKeeper mode.
fn zk_settings(zk_placement: &BenchZkBrokerConfig) -> String {
    let (id, zookeeper) = (zk_placement.id, zk_placement.zookeeper);
    format!("broker.id={id}\nzookeeper.connect={zookeeper}\n")
}

fn chiplog(
    binary: &Path,
    settings: &[String],
    additions: &BenchBrokerExtraConfig,
    dir: &Path,
    address: SocketAddr,
) -> Result<Command> {
    let listeners = listeners(address, additions);
    let cluster = additions.cluster.as_ref().map(zk_settings);
    let own = format!("listeners={listeners}\n") + &cluster.unwrap_or_default();
    let config = write_settings(dir, common_settings(dir, &listeners, additions) + &own)?;
    let mut command = Command::new(binary);
    command.arg("serve").arg("--config").arg(config);
    for setting in settings {
        command.arg("--override").arg(setting);
    }
    Ok(command)
}

fn kafka(
    libs: &Path,
    overrides: &[String],
    additions: &BenchBrokerExtraConfig,
    dir: &Path,
    address: SocketAddr,
) -> Result<Command> {
    let listeners = listeners(address, additions);
    let settings = match &additions.cluster {
        Some(zk) => format!("{}listeners={listeners}\n", zk_settings(zk)),
        None => {
            let controller = free_address()?;
            format!(
                "process.roles=broker,controller\n\
                 node.id=1\n\
                 controller.quorum.voters=1@{controller}\n\
                 controller.listener.names=CONTROLLER\n\
                 inter.broker.listener.name=PLAINTEXT\n\
                 listeners={listeners},CONTROLLER://{controller}\n\
                 listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,\
                 SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL\n"
            )
        }
    };
    let settings = settings
        + "num.network.threads=3\n\
           num.io.threads=8\n\
           socket.send.buffer.bytes=102400\n\
           socket.receive.buffer.bytes=102400\n\
           transaction.state.log.replication.factor=1\n\
           transaction.state.log.min.isr=1\n";
    // The last value of a duplicate key is used.
    let settings = settings + &overrides.join("\n") + "\n";
    let config = write_settings(dir, common_settings(dir, &listeners, additions) + &settings)?;
    let log4j = write_logging(dir)?;
    if additions.cluster.is_none() {
        format_storage(libs, dir, &config)?;
    }
    let mut command = java(libs, &log4j);
    command
        .args(["-Xmx1G", "-Xms1G"])
        .args(["-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"])
        .arg("-XX:InitiatingHeapOccupancyPercent=35")
        .arg("-XX:+ExplicitGCInvokesConcurrent")
        .args(["-XX:MaxInlineLevel=15", "-Djava.awt.headless=true"])
        .arg(format!(
            "-Xlog:gc*:file={}:time,tags:filecount=10,filesize=100M",
            dir.join("gc.log").display()
        ))
        .arg("-Dcom.sun.management.jmxremote=true")
        .arg("-Dcom.sun.management.jmxremote.authenticate=false")
        .arg("-Dcom.sun.management.jmxremote.ssl=false")
        .arg("kafka.Kafka")
        .arg(config);
    Ok(command)
}

/// Writes the logging settings of a JVM to `dir`, and returns their path.
pub fn write_logging(dir: &Path) -> Result<PathBuf> {
    let path = dir.join("log4j.properties");
    let logging = "log4j.rootLogger=INFO, out\n\
         log4j.appender.out=org.apache.log4j.ConsoleAppender\n\
         log4j.appender.out.layout=org.apache.log4j.PatternLayout\n\
         log4j.appender.out.layout.ConversionPattern=[%d] %p %m (%c)%n\n";
    fs::write(&path, logging).context("writing Kafka's logging settings")?;
    Ok(path)
}

/// `kafka-storage.sh format`, which a KRaft broker needs once before its first start.
fn format_storage(libs: &Path, dir: &Path, config: &Path) -> Result<()> {
    let mut command = java(libs, &dir.join("log4j.properties"));
    command.args(["-Xmx256M", "kafka.tools.StorageTool", "format"]);
    command
        .args(["--cluster-id", CLUSTER_ID, "--config"])
        .arg(config);
    let output = command.output().context("running java")?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stdout).into_owned()
            + &String::from_utf8_lossy(&output.stderr);
        return Err(BenchError::Unusable(format!(
            "Kafka's storage cannot be formatted: {said}"
        )));
    }
    Ok(())
}

/// The beginning of a command that runs a class of Kafka's jars.
pub fn java(libs: &Path, log4j: &Path) -> Command {
    let mut command = Command::new("java");
    command.arg("-cp").arg(libs.join("*"));
    command.arg(format!("-Dlog4j.configuration=file:{}", log4j.display()));
    command
}

fn write_settings(dir: &Path, settings: String) -> Result<PathBuf> {
    let path = dir.join("server.properties");
    fs::write(&path, settings).context(format!("writing {}", path.display()))?;
    Ok(path)
}
