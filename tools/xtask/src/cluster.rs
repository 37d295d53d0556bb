//! `cargo xtask cluster`: brokers on this machine, which run until `down`. They are their own controllers, or have
//! ZooKeeper or one of Kafka's controllers.
//!
//! All state is in one directory: target/cluster, or `CHIPLOG_CLUSTER_DIR`. The servers listen on the
//! loopback interface only.

mod options;
mod probe;
mod process;
mod server;

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use rustix::process::Signal;

use self::options::{LocalClusterMetadataService, LocalClusterOptions};
use self::server::{LocalClusterServer, LocalClusterServerKind};
use crate::peers;
use crate::step::{CargoProfile, XtaskError, chiplog_command, target_directory};

const USAGE: &str = "\
usage: cargo xtask cluster <command>
  up [--brokers 3] [--port 9092] [--controller-port 9192]
                      start brokers on consecutive ports; the first three are also the controllers
  up --zookeeper [--zookeeper-port 2181] [--kafka 0] ...
                      the same with ZooKeeper; --kafka of the brokers are Kafka. Both options imply --zookeeper
  up --kraft [--controller-port 9091] [--kafka 0] ...
                      the same with one of Kafka's KRaft controllers
  status              list the servers
  kill N, stop N      end a server with SIGKILL, or in order; N is a broker's id, `zookeeper` or `controller`
  start [N]           start a server again with its data, or all that do not run
  pause N, resume N   SIGSTOP, SIGCONT
  down                end all servers and delete their data";

/// The file with the options of `up`. It exists as long as the cluster does.
const LAYOUT_FILE: &str = "cluster-layout";

pub fn run(arguments: &[&str]) -> Result<(), XtaskError> {
    let directory = std::env::var_os("CHIPLOG_CLUSTER_DIR");
    let directory = directory.map_or_else(|| target_directory().join("cluster"), PathBuf::from);
    let directory = std::path::absolute(&directory).map_err(XtaskError::at(&directory))?;
    let _lock = lock(&directory)?;
    let open = || LocalCluster::open(&directory);
    match arguments {
        ["up", options @ ..] => up(&directory, LocalClusterOptions::parse(options)?)?,
        ["down"] => return down(&directory),
        ["status"] => {}
        ["kill", name] => open()?.server(name)?.end(Signal::KILL)?,
        ["stop", name] => open()?.server(name)?.end(Signal::TERM)?,
        ["pause", name] => open()?.server(name)?.pause()?,
        ["resume", name] => open()?.server(name)?.resume()?,
        ["start"] => open()?.start_all()?,
        ["start", name] => open()?.start(name)?,
        _ => return Err(XtaskError::new(USAGE)),
    }
    open()?.servers().for_each(LocalClusterServer::print_status);
    Ok(())
}

/// Excludes other commands for the same cluster until the result is dropped.
fn lock(directory: &Path) -> Result<File, XtaskError> {
    fs::create_dir_all(directory).map_err(XtaskError::at(directory))?;
    let lock = File::open(directory).map_err(XtaskError::at(directory))?;
    if lock.try_lock().is_err() {
        println!("waiting for another `cargo xtask cluster` to finish");
        lock.lock().map_err(XtaskError::at(directory))?;
    }
    Ok(lock)
}

fn up(directory: &Path, layout: LocalClusterOptions) -> Result<(), XtaskError> {
    require_empty(directory)?;
    let cluster = LocalCluster::new(directory, layout);
    let option = layout.metadata_port_option();
    for server in cluster.servers() {
        server.require_free_port().map_err(|in_use| {
            XtaskError::new(format!(
                "{in_use}, or choose other ports with --port and {option}"
            ))
        })?;
    }
    if cluster.metadata_server.is_some() {
        peers::run()?;
    }
    let chiplog = match layout.kafka < layout.brokers {
        true => Some(chiplog_command(CargoProfile::Release)?),
        false => None,
    };
    let file = directory.join(LAYOUT_FILE);
    fs::write(&file, layout.to_string()).map_err(XtaskError::at(&file))?;
    let configure = |server: &LocalClusterServer| server.configure(layout, chiplog.as_deref());
    let configured = cluster.servers().try_for_each(configure);
    if let Err(failure) = configured.and_then(|()| cluster.start_all()) {
        down(directory)?;
        return Err(failure);
    }
    Ok(())
}

fn require_empty(directory: &Path) -> Result<(), XtaskError> {
    let shown = directory.display();
    let mut entries = fs::read_dir(directory).map_err(XtaskError::at(directory))?;
    if entries.next().is_none() {
        return Ok(());
    }
    Err(XtaskError::new(match LocalCluster::open(directory) {
        Ok(cluster) if cluster.servers().any(LocalClusterServer::is_alive) => {
            format!("a cluster is already up in {shown}: `cargo xtask cluster down` deletes it")
        }
        Ok(_) => format!(
            "{shown} has the data of a cluster that no longer runs: `cargo xtask cluster start` \
             starts it again, `cargo xtask cluster down` deletes it"
        ),
        Err(_) => format!("{shown} is not empty, and has no cluster"),
    }))
}

fn down(directory: &Path) -> Result<(), XtaskError> {
    let file = directory.join(LAYOUT_FILE);
    if !file.exists() {
        println!("no cluster is up");
        return Ok(());
    }
    let cluster = LocalCluster::open(directory)?;
    cluster.servers().try_for_each(LocalClusterServer::remove)?;
    fs::remove_file(&file).map_err(XtaskError::at(&file))?;
    println!("the cluster is down, and its data is deleted");
    Ok(())
}

struct LocalCluster {
    layout: LocalClusterOptions,
    /// ZooKeeper or Kafka's controller.
    metadata_server: Option<LocalClusterServer>,
    brokers: Vec<LocalClusterServer>,
}

impl LocalCluster {
    fn new(directory: &Path, layout: LocalClusterOptions) -> LocalCluster {
        let broker = |id: u16| {
            let program = match layout.controller_port_of(id) {
                Some(controller_port) => LocalClusterServerKind::CombinedNode { controller_port },
                None if id > layout.brokers - layout.kafka => LocalClusterServerKind::Kafka,
                None => LocalClusterServerKind::Chiplog,
            };
            LocalClusterServer::new(directory, &id.to_string(), program, layout.port + (id - 1))
        };
        let server =
            |name, program| LocalClusterServer::new(directory, name, program, layout.metadata_port);
        LocalCluster {
            layout,
            metadata_server: match layout.metadata_service {
                LocalClusterMetadataService::CombinedNodes => None,
                LocalClusterMetadataService::ZooKeeper => {
                    Some(server("zookeeper", LocalClusterServerKind::ZooKeeper))
                }
                LocalClusterMetadataService::KafkaController => Some(server(
                    "controller",
                    LocalClusterServerKind::KraftController,
                )),
            },
            brokers: (1..=layout.brokers).map(broker).collect(),
        }
    }

    fn open(directory: &Path) -> Result<LocalCluster, XtaskError> {
        let file = directory.join(LAYOUT_FILE);
        if !file.exists() {
            return Err(XtaskError::new(
                "no cluster is up: `cargo xtask cluster up` starts one",
            ));
        }
        let options = fs::read_to_string(&file).map_err(XtaskError::at(&file))?;
        let options: Vec<&str> = options.split_whitespace().collect();
        let layout = LocalClusterOptions::parse(&options)?;
        Ok(LocalCluster::new(directory, layout))
    }

    fn servers(&self) -> impl Iterator<Item = &LocalClusterServer> {
        self.brokers.iter().chain(&self.metadata_server)
    }

    fn server(&self, name: &str) -> Result<&LocalClusterServer, XtaskError> {
        self.servers().find(|it| it.name() == name).ok_or_else(|| {
            let names: Vec<_> = self.servers().map(LocalClusterServer::name).collect();
            let names = names.join(", ");
            let hint = match name {
                "zookeeper" => {
                    ": `cargo xtask cluster up --zookeeper` starts a cluster with ZooKeeper"
                }
                "controller" => {
                    ": `cargo xtask cluster up --kraft` starts a cluster with a separate controller"
                }
                _ => "",
            };
            XtaskError::new(format!(
                "the cluster has no server {name}, only {names}{hint}"
            ))
        })
    }

    fn start(&self, name: &str) -> Result<(), XtaskError> {
        let server = self.server(name)?;
        if server.is_alive() {
            return Err(XtaskError::new(format!("{server} is already started")));
        }
        match &self.metadata_server {
            Some(server) if server.name() == name => self.start_metadata_server(server),
            _ => self.start_brokers(&[server]),
        }
    }

    fn start_all(&self) -> Result<(), XtaskError> {
        if let Some(server) = self.metadata_server.as_ref().filter(|it| !it.is_alive()) {
            self.start_metadata_server(server)?;
        }
        let ended: Vec<_> = self.brokers.iter().filter(|it| !it.is_alive()).collect();
        self.start_brokers(&ended)
    }

    fn start_metadata_server(&self, server: &LocalClusterServer) -> Result<(), XtaskError> {
        server.spawn()?;
        server.wait_until("answer", || match self.layout.has_zookeeper() {
            true => probe::ephemeral_znodes(server.port()).is_some(),
            false => probe::is_listening(server.port()),
        })
    }

    fn start_brokers(&self, brokers: &[&LocalClusterServer]) -> Result<(), XtaskError> {
        if let Some(server) = &self.metadata_server {
            server.require_running()?;
        }
        let zookeeper = self.metadata_server.as_ref();
        let zookeeper = zookeeper.filter(|_| self.layout.has_zookeeper());
        for broker in brokers {
            // Kafka does not start while the session of its previous process exists. With KRaft it waits.
            if let Some(server) = zookeeper {
                let znode = format!("/brokers/ids/{}", broker.name());
                server.wait_until(&format!("end the session of {broker}"), || {
                    probe::ephemeral_znodes(server.port()).is_some_and(|all| !all.contains(&znode))
                })?;
            }
            broker.spawn()?;
        }
        // A node that has ended during its start must be reported as a failure below.
        let voters = &self.brokers[..usize::from(self.layout.combined_nodes())];
        let is_started =
            |voter: &LocalClusterServer| brokers.iter().any(|it| it.name() == voter.name());
        let running = voters
            .iter()
            .filter(|it| is_started(it) || it.require_running().is_ok());
        if !voters.is_empty() && running.count() <= voters.len() / 2 {
            println!(
                "no majority of the controllers runs: brokers wait a minute for one, and then end"
            );
            return Ok(());
        }
        brokers.iter().try_for_each(|broker| {
            broker.wait_until("join the cluster", || {
                // Without a node that has ended, the others may wait for a majority.
                if brokers.iter().any(|it| !it.is_alive()) {
                    return true;
                }
                let known = probe::broker_ports(broker.port()).unwrap_or_default();
                brokers.iter().all(|it| known.contains(&it.port()))
            })
        })
    }
}
