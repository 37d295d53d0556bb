//! `cargo xtask cluster`: a ZooKeeper and brokers on this machine, which run until `down`.
//!
//! All state is in one directory: target/cluster, or `CHIPLOG_CLUSTER_DIR`. The servers listen on the
//! loopback interface only.

mod layout;
mod probe;
mod process;
mod server;

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use rustix::process::Signal;

use self::layout::Layout;
use self::server::{Program, Server};
use crate::peers;
use crate::step::{Failure, Profile, chiplog_command, target_directory};

const USAGE: &str = "\
usage: cargo xtask cluster <command>
  up [--brokers 3] [--kafka 0] [--port 9092] [--zookeeper-port 2181]
                      start ZooKeeper and brokers on consecutive ports; --kafka of them are Kafka
  status              list the servers
  kill N, stop N      end a server with SIGKILL, or in order; N is a broker's id or `zookeeper`
  start [N]           start a server again with its data, or all that do not run
  pause N, resume N   SIGSTOP, SIGCONT
  down                end all servers and delete their data";

/// The file with the options of `up`. It exists as long as the cluster does.
const LAYOUT_FILE: &str = "cluster-layout";

pub fn run(arguments: &[&str]) -> Result<(), Failure> {
    let directory = std::env::var_os("CHIPLOG_CLUSTER_DIR");
    let directory = directory.map_or_else(|| target_directory().join("cluster"), PathBuf::from);
    let directory = std::path::absolute(&directory).map_err(Failure::at(&directory))?;
    let _lock = lock(&directory)?;
    let open = || Cluster::open(&directory);
    match arguments {
        ["up", options @ ..] => up(&directory, Layout::parse(options)?)?,
        ["down"] => return down(&directory),
        ["status"] => {}
        ["kill", name] => open()?.server(name)?.end(Signal::KILL)?,
        ["stop", name] => open()?.server(name)?.end(Signal::TERM)?,
        ["pause", name] => open()?.server(name)?.pause()?,
        ["resume", name] => open()?.server(name)?.resume()?,
        ["start"] => open()?.start_all()?,
        ["start", name] => open()?.start(name)?,
        _ => return Err(Failure::new(USAGE)),
    }
    open()?.servers().for_each(Server::print_status);
    Ok(())
}

/// Excludes other commands for the same cluster until the result is dropped.
fn lock(directory: &Path) -> Result<File, Failure> {
    fs::create_dir_all(directory).map_err(Failure::at(directory))?;
    let lock = File::open(directory).map_err(Failure::at(directory))?;
    if lock.try_lock().is_err() {
        println!("waiting for another `cargo xtask cluster` to finish");
        lock.lock().map_err(Failure::at(directory))?;
    }
    Ok(lock)
}

fn up(directory: &Path, layout: Layout) -> Result<(), Failure> {
    require_empty(directory)?;
    let cluster = Cluster::new(directory, layout);
    for server in cluster.servers() {
        server.require_free_port().map_err(|in_use| {
            Failure::new(format!(
                "{in_use}, or choose other ports with --port and --zookeeper-port"
            ))
        })?;
    }
    peers::run()?;
    let chiplog = match layout.kafka < layout.brokers {
        true => Some(chiplog_command(Profile::Release)?),
        false => None,
    };
    let file = directory.join(LAYOUT_FILE);
    fs::write(&file, layout.to_string()).map_err(Failure::at(&file))?;
    let configure = |server: &Server| server.configure(layout, chiplog.as_deref());
    let configured = cluster.servers().try_for_each(configure);
    if let Err(failure) = configured.and_then(|()| cluster.start_all()) {
        down(directory)?;
        return Err(failure);
    }
    Ok(())
}

fn require_empty(directory: &Path) -> Result<(), Failure> {
    let shown = directory.display();
    let mut entries = fs::read_dir(directory).map_err(Failure::at(directory))?;
    if entries.next().is_none() {
        return Ok(());
    }
    Err(Failure::new(match Cluster::open(directory) {
        Ok(cluster) if cluster.servers().any(Server::is_alive) => {
            format!("a cluster is already up in {shown}: `cargo xtask cluster down` deletes it")
        }
        Ok(_) => format!(
            "{shown} has the data of a cluster that no longer runs: `cargo xtask cluster start` \
             starts it again, `cargo xtask cluster down` deletes it"
        ),
        Err(_) => format!("{shown} is not empty, and has no cluster"),
    }))
}

fn down(directory: &Path) -> Result<(), Failure> {
    let file = directory.join(LAYOUT_FILE);
    if !file.exists() {
        println!("no cluster is up");
        return Ok(());
    }
    let cluster = Cluster::open(directory)?;
    cluster.servers().try_for_each(Server::remove)?;
    fs::remove_file(&file).map_err(Failure::at(&file))?;
    println!("the cluster is down, and its data is deleted");
    Ok(())
}

struct Cluster {
    zookeeper: Server,
    brokers: Vec<Server>,
}

impl Cluster {
    fn new(directory: &Path, layout: Layout) -> Cluster {
        let broker = |id: u16| {
            let program = match id > layout.brokers - layout.kafka {
                true => Program::Kafka,
                false => Program::Chiplog,
            };
            Server::new(directory, &id.to_string(), program, layout.port + (id - 1))
        };
        let port = layout.zookeeper_port;
        Cluster {
            zookeeper: Server::new(directory, "zookeeper", Program::ZooKeeper, port),
            brokers: (1..=layout.brokers).map(broker).collect(),
        }
    }

    fn open(directory: &Path) -> Result<Cluster, Failure> {
        let file = directory.join(LAYOUT_FILE);
        if !file.exists() {
            return Err(Failure::new(
                "no cluster is up: `cargo xtask cluster up` starts one",
            ));
        }
        let options = fs::read_to_string(&file).map_err(Failure::at(&file))?;
        let options: Vec<&str> = options.split_whitespace().collect();
        Ok(Cluster::new(directory, Layout::parse(&options)?))
    }

    fn servers(&self) -> impl Iterator<Item = &Server> {
        self.brokers.iter().chain([&self.zookeeper])
    }

    fn server(&self, name: &str) -> Result<&Server, Failure> {
        self.servers().find(|it| it.name() == name).ok_or_else(|| {
            let names: Vec<_> = self.servers().map(Server::name).collect();
            let names = names.join(", ");
            Failure::new(format!("the cluster has no server {name}, only {names}"))
        })
    }

    fn start(&self, name: &str) -> Result<(), Failure> {
        let server = self.server(name)?;
        if server.is_alive() {
            return Err(Failure::new(format!("{server} is already started")));
        }
        match name == self.zookeeper.name() {
            true => self.start_zookeeper(),
            false => self.start_brokers(&[server]),
        }
    }

    fn start_all(&self) -> Result<(), Failure> {
        if !self.zookeeper.is_alive() {
            self.start_zookeeper()?;
        }
        let ended: Vec<_> = self.brokers.iter().filter(|it| !it.is_alive()).collect();
        self.start_brokers(&ended)
    }

    fn start_zookeeper(&self) -> Result<(), Failure> {
        let zookeeper = &self.zookeeper;
        zookeeper.spawn()?;
        zookeeper.wait_until("answer", || {
            probe::ephemeral_znodes(zookeeper.port()).is_some()
        })
    }

    fn start_brokers(&self, brokers: &[&Server]) -> Result<(), Failure> {
        let zookeeper = &self.zookeeper;
        zookeeper.require_running()?;
        for broker in brokers {
            // Kafka does not start while the session of its previous process exists.
            let znode = format!("/brokers/ids/{}", broker.name());
            zookeeper.wait_until(&format!("end the session of {broker}"), || {
                probe::ephemeral_znodes(zookeeper.port()).is_some_and(|all| !all.contains(&znode))
            })?;
            broker.spawn()?;
        }
        brokers.iter().try_for_each(|broker| {
            broker.wait_until("join the cluster", || {
                let known = probe::broker_ports(broker.port()).unwrap_or_default();
                brokers
                    .iter()
                    .all(|it| !it.is_alive() || known.contains(&it.port()))
            })
        })
    }
}
