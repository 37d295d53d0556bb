//! `cargo xtask cluster`: brokers on this machine, with ZooKeeper or a KRaft controller, which run until `down`.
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

use self::options::LocalClusterOptions;
use self::server::{LocalClusterServer, LocalClusterServerKind};
use crate::peers;
use crate::step::{CargoProfile, XtaskError, chiplog_command, target_directory};

const USAGE: &str = "\
usage: cargo xtask cluster <command>
  up [--brokers 3] [--kafka 0] [--port 9092] [--zookeeper-port 2181]
                      start ZooKeeper and brokers on consecutive ports; --kafka of them are Kafka
  up --kraft [--controller-port 9091] ...
                      the same with one of Kafka's KRaft controllers instead of ZooKeeper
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
    let (option, _) = layout.metadata_server_port();
    for server in cluster.servers() {
        server.require_free_port().map_err(|in_use| {
            XtaskError::new(format!(
                "{in_use}, or choose other ports with --port and {option}"
            ))
        })?;
    }
    peers::run()?;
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
    /// ZooKeeper or the controller.
    metadata_server: LocalClusterServer,
    is_kraft: bool,
    brokers: Vec<LocalClusterServer>,
}

impl LocalCluster {
    fn new(directory: &Path, layout: LocalClusterOptions) -> LocalCluster {
        let broker = |id: u16| {
            let program = match id > layout.brokers - layout.kafka {
                true => LocalClusterServerKind::Kafka,
                false => LocalClusterServerKind::Chiplog,
            };
            LocalClusterServer::new(directory, &id.to_string(), program, layout.port + (id - 1))
        };
        let (name, program) = match layout.is_kraft {
            true => ("controller", LocalClusterServerKind::KraftController),
            false => ("zookeeper", LocalClusterServerKind::ZooKeeper),
        };
        let (_, port) = layout.metadata_server_port();
        LocalCluster {
            metadata_server: LocalClusterServer::new(directory, name, program, port),
            is_kraft: layout.is_kraft,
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
        self.brokers.iter().chain([&self.metadata_server])
    }

    fn server(&self, name: &str) -> Result<&LocalClusterServer, XtaskError> {
        self.servers().find(|it| it.name() == name).ok_or_else(|| {
            let names: Vec<_> = self.servers().map(LocalClusterServer::name).collect();
            let names = names.join(", ");
            XtaskError::new(format!("the cluster has no server {name}, only {names}"))
        })
    }

    fn start(&self, name: &str) -> Result<(), XtaskError> {
        let server = self.server(name)?;
        if server.is_alive() {
            return Err(XtaskError::new(format!("{server} is already started")));
        }
        match name == self.metadata_server.name() {
            true => self.start_metadata_server(),
            false => self.start_brokers(&[server]),
        }
    }

    fn start_all(&self) -> Result<(), XtaskError> {
        if !self.metadata_server.is_alive() {
            self.start_metadata_server()?;
        }
        let ended: Vec<_> = self.brokers.iter().filter(|it| !it.is_alive()).collect();
        self.start_brokers(&ended)
    }

    fn start_metadata_server(&self) -> Result<(), XtaskError> {
        let server = &self.metadata_server;
        server.spawn()?;
        server.wait_until("answer", || match self.is_kraft {
            true => probe::is_listening(server.port()),
            false => probe::ephemeral_znodes(server.port()).is_some(),
        })
    }

    fn start_brokers(&self, brokers: &[&LocalClusterServer]) -> Result<(), XtaskError> {
        let server = &self.metadata_server;
        server.require_running()?;
        for broker in brokers {
            // Kafka does not start while the session of its previous process exists. With KRaft it waits.
            let znode = format!("/brokers/ids/{}", broker.name());
            server.wait_until(&format!("end the session of {broker}"), || {
                self.is_kraft
                    || probe::ephemeral_znodes(server.port())
                        .is_some_and(|all| !all.contains(&znode))
            })?;
            broker.spawn()?;
        }
        brokers.iter().try_for_each(|broker| {
            broker.wait_until("join the cluster", || {
                let known = probe::broker_ports(broker.port()).unwrap_or_default();
                let mut alive = brokers.iter().filter(|it| it.is_alive());
                alive.all(|it| known.contains(&it.port()))
            })
        })
    }
}
