//! Starts both brokers with new data directories, and with the same settings where both have them.
//!
//! Kafka has the thread counts and socket settings of its own `server.properties`, and as a single node uses KRaft in
//! combined mode. Retention by time is disabled for both.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use generator::admin_client::BenchAdminClient;
use generator::clock::Nanos;
use generator::{BenchError, IoErrorContextExt, Result};

use crate::child_process::{BenchChildProcess, CpuAffinity};
use crate::kafka_process::{CONTROLLER_ID, KafkaReleaseJars, format_storage_with};

/// The timeout for the start of a broker.
const START_WITHIN: Nanos = Nanos(300_000_000_000);
/// The delay between attempts, which limits the precision of the start-up time.
const POLL_INTERVAL: Nanos = Nanos(500_000);
/// The timeout for deleting the files of a topic. Kafka first does this 30 seconds after its start.
const REMOVED_WITHIN: Nanos = Nanos(120_000_000_000);
const LOOK_AGAIN_AFTER: Nanos = Nanos(50_000_000);
/// The file with the output of a broker since its last start.
const OUTPUT: &str = "output.log";
const SETTINGS: &str = "server.properties";
/// The settings of a KRaft broker's listeners.
const KRAFT_LISTENERS: &str = "inter.broker.listener.name=PLAINTEXT\n\
     listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,\
     SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL\n";

/// A type of broker with its settings.
#[derive(Clone, Debug)]
pub enum BenchBrokerBinaryAndSettings {
    /// chiplog: the path of its binary, and additional settings.
    Chiplog {
        binary: PathBuf,
        settings: Vec<String>,
    },
    /// Apache Kafka: its jars, and settings that replace its defaults.
    Kafka {
        jars: KafkaReleaseJars,
        settings: Vec<String>,
    },
}

/// A broker's place in a cluster.
pub struct BenchClusterMemberConfig {
    pub id: i32,
    pub metadata: BenchMetadataAddress,
}

/// Where a broker finds the metadata of its cluster.
#[derive(Clone, Copy)]
pub enum BenchMetadataAddress {
    ZooKeeper(SocketAddr),
    KRaftController(SocketAddr),
    /// Where the controllers of the brokers 1, 2 and 3 are reached, and the controller listener of this one.
    Voters([SocketAddr; 3], SocketAddr),
}

/// What a broker has beyond a standalone one with a plain listener.
#[derive(Default)]
pub struct BenchBrokerExtraConfig {
    /// The cluster that it joins.
    pub cluster: Option<BenchClusterMemberConfig>,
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

/// A broker whose settings are written and whose directory is formatted.
pub struct PreparedBenchBroker {
    name: &'static str,
    command: Command,
    address: SocketAddr,
    dir: PathBuf,
}

impl PreparedBenchBroker {
    /// Gives a JVM options that replace those of Kafka's scripts, unless the user has set any.
    pub fn with_java_options(mut self, options: &str) -> Self {
        const VARIABLE: &str = "_JAVA_OPTIONS";
        self.command.env(
            VARIABLE,
            std::env::var_os(VARIABLE).unwrap_or(options.into()),
        );
        self
    }

    /// Starts the process, and does not wait for it.
    pub fn spawn(mut self, placement: CpuAffinity) -> Result<BenchBroker> {
        let output = self.dir.join(OUTPUT);
        Ok(BenchBroker {
            process: BenchChildProcess::start(self.name, &mut self.command, &output, placement)?,
            name: self.name,
            command: self.command,
            placement,
            address: self.address,
            started_within: Nanos(0),
            dir: self.dir,
        })
    }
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
        let prepared = make.prepare(additions, dir)?;
        let begun = Nanos::now();
        let mut broker = prepared.spawn(placement)?;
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

    /// Stops the broker, and starts it with more lines of `settings`, which replace those of the same keys.
    pub fn restart(&mut self, settings: &str) -> Result<()> {
        self.process.stop();
        let old =
            fs::read_to_string(self.dir.join(SETTINGS)).context("reading a broker's settings")?;
        write_settings(&self.dir, old + settings)?;
        self.spawn_again()?;
        self.wait_for_response()
    }

    /// Waits for the first response after a start.
    pub fn wait_for_response(&mut self) -> Result<()> {
        let begun = Nanos::now();
        while BenchAdminClient::ping(self.address).is_err() {
            self.process.require_alive()?;
            if begun.elapsed() > START_WITHIN {
                let seconds = START_WITHIN.seconds();
                return Err(self
                    .process
                    .failure(&format!("has not responded in {seconds} s")));
            }
            POLL_INTERVAL.pause();
        }
        Ok(())
    }

    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// The leader of the metadata quorum that this voter has stored, if it knows one.
    pub fn stored_quorum_leader(&self) -> Option<i32> {
        let file = data_of(&self.dir).join("__cluster_metadata-0/quorum-state");
        let state: serde_json::Value = serde_json::from_slice(&fs::read(file).ok()?).ok()?;
        let leader = i32::try_from(state["leaderId"].as_i64()?).ok()?;
        (leader >= 0).then_some(leader)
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

    /// Writes a topic's files to the disk, and drops them from the page cache.
    pub fn evict(&self, topic: &str) -> Result<()> {
        let partitions = (0..).map(|index| data_of(&self.dir).join(format!("{topic}-{index}")));
        let mut existing = partitions.take_while(|it| it.exists());
        let evicted = existing.try_for_each(|it| evict_directory(&it));
        evicted.context(format!("evicting {topic} from the page cache"))
    }

    /// Stops the broker and deletes its data.
    pub fn remove(self) -> Result<()> {
        drop(self.process);
        fs::remove_dir_all(&self.dir).context(format!("removing {}", self.dir.display()))
    }
}

impl BenchBrokerBinaryAndSettings {
    /// Prepares a broker with all data in `dir`, which must not exist.
    pub fn prepare(
        &self,
        additions: &BenchBrokerExtraConfig,
        dir: &Path,
    ) -> Result<PreparedBenchBroker> {
        fs::create_dir_all(dir).context(format!("creating {}", dir.display()))?;
        let address = free_address()?;
        let command = match self {
            Self::Chiplog { binary, settings } => {
                chiplog(binary, settings, additions, dir, address)?
            }
            Self::Kafka { jars, settings } => kafka(jars, settings, additions, dir, address)?,
        };
        Ok(PreparedBenchBroker {
            name: self.name(),
            command,
            address,
            dir: dir.to_owned(),
        })
    }

    /// The name in tables.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Chiplog { .. } => "chiplog",
            Self::Kafka { .. } => "Kafka",
        }
    }
}

/// A free port of the loopback interface. A JVM binds it seconds later, so a connection is left on it in TIME_WAIT: for a
/// minute the kernel gives the port to no other socket, but a server with `SO_REUSEADDR` can bind it.
pub fn free_address() -> Result<SocketAddr> {
    let doing = "looking for a free port";
    let probe = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context(doing)?;
    let address = probe.local_addr().context(doing)?;
    let _client = TcpStream::connect(address).context(doing)?;
    // The side that closes first keeps the state.
    drop(probe.accept().context(doing)?);
    Ok(address)
}

/// Writes the files of a directory to the disk, and drops them from the page cache.
pub fn evict_directory(dir: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let file = fs::File::open(entry?.path())?;
        file.sync_data()?;
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    }
    Ok(())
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

/// The settings with which a broker with these listeners for clients joins its cluster.
fn member_settings(member: &BenchClusterMemberConfig, listeners: &str) -> String {
    let id = member.id;
    match member.metadata {
        BenchMetadataAddress::ZooKeeper(server) => launch::zookeeper_broker(id, listeners, server),
        BenchMetadataAddress::KRaftController(server) => {
            launch::kraft_node(id, listeners, &launch::voters([(CONTROLLER_ID, server)]))
                + KRAFT_LISTENERS
        }
        BenchMetadataAddress::Voters(all, own) => {
            let [bound, advertised] =
                [own, all[id as usize - 1]].map(|it| format!("{listeners},CONTROLLER://{it}"));
            let node = launch::kraft_node(id, &bound, &launch::voters((1..).zip(all)));
            format!("{node}advertised.listeners={advertised}\n{KRAFT_LISTENERS}")
        }
    }
}

fn is_in_kraft_mode(member: &BenchClusterMemberConfig) -> bool {
    !matches!(member.metadata, BenchMetadataAddress::ZooKeeper(_))
}

fn chiplog(
    binary: &Path,
    settings: &[String],
    additions: &BenchBrokerExtraConfig,
    dir: &Path,
    address: SocketAddr,
) -> Result<Command> {
    let listeners = listeners(address, additions);
    let own = match &additions.cluster {
        Some(member) => member_settings(member, &listeners),
        None => format!("listeners={listeners}\n"),
    };
    let config = write_settings(dir, common_settings(dir, &listeners, additions) + &own)?;
    if additions.cluster.as_ref().is_some_and(is_in_kraft_mode) {
        format_storage_with(Command::new(binary).arg("storage"), &config)?;
    }
    let mut command = Command::new(binary);
    launch::tiering::clear_variables(&mut command);
    command.arg("serve").arg("--config").arg(config);
    for setting in settings {
        command.arg("--override").arg(setting);
    }
    Ok(command)
}

fn kafka(
    jars: &KafkaReleaseJars,
    overrides: &[String],
    additions: &BenchBrokerExtraConfig,
    dir: &Path,
    address: SocketAddr,
) -> Result<Command> {
    let listeners = listeners(address, additions);
    let settings = match &additions.cluster {
        Some(member) => member_settings(member, &listeners),
        None => {
            let controller = free_address()?;
            let listeners = format!("{listeners},CONTROLLER://{controller}");
            launch::kraft_node(1, &listeners, &launch::voters([(1, controller)])) + KRAFT_LISTENERS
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
    if additions.cluster.as_ref().is_none_or(is_in_kraft_mode) {
        jars.format_storage(dir, &config)?;
    }
    jars.server(dir, &config)
}

/// Writes the configuration of a server to `dir`, and returns its path.
pub fn write_settings(dir: &Path, settings: String) -> Result<PathBuf> {
    let path = dir.join(SETTINGS);
    fs::write(&path, settings).context(format!("writing {}", path.display()))?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_free_address_is_given_once_and_can_be_bound() {
        let addresses: BTreeSet<_> = (0..500).map(|_| free_address().unwrap()).collect();
        assert_eq!(addresses.len(), 500);
        TcpListener::bind(addresses.first().unwrap()).unwrap();
    }
}
