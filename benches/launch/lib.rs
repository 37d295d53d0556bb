//! How the servers of a local cluster are configured and started, for the tests, `bench-compare` and
//! `cargo xtask cluster`. Each of these adds its own settings and JVM options, and owns the processes.

#![forbid(unsafe_code)]

pub mod http_proxy;
pub mod seaweedfs;
pub mod tiering;

use std::fmt::Display;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::time::Duration;

/// The class of `kafka-server-start.sh`.
pub const KAFKA: &str = "kafka.Kafka";
/// The class of `kafka-storage.sh`.
pub const STORAGE_TOOL: &str = "kafka.tools.StorageTool";
/// The class of a single ZooKeeper server.
pub const ZOOKEEPER: &str = "org.apache.zookeeper.server.ZooKeeperServerMain";
/// The arguments of Kafka's or chiplog's storage tool, before the path of the properties.
pub const FORMAT: [&str; 4] = [
    "format",
    "--cluster-id",
    "Y2hpcGxvZy1sb2NhbC0wMQ",
    "--config",
];

/// The key and the value with which a node finds its controllers.
pub type Quorum = (&'static str, String);

/// A static quorum of these ids and addresses.
pub fn voters(all: impl IntoIterator<Item = (i32, impl Display)>) -> Quorum {
    let all = all
        .into_iter()
        .map(|(id, address)| format!("{id}@{address}"));
    ("controller.quorum.voters", Vec::from_iter(all).join(","))
}

/// The properties of a KRaft node. It is a controller if it has the listener CONTROLLER, and a broker if it has another.
pub fn kraft_node(id: impl Display, listeners: &str, (key, addresses): &Quorum) -> String {
    let roles = match (listeners.contains("CONTROLLER://"), listeners.contains(',')) {
        (false, _) => "broker",
        (true, false) => "controller",
        (true, true) => "broker,controller",
    };
    format!(
        "process.roles={roles}\nnode.id={id}\nlisteners={listeners}\n{key}={addresses}\ncontroller.listener.names=CONTROLLER\n"
    )
}

/// The properties of a broker in ZooKeeper mode.
pub fn zookeeper_broker(id: impl Display, listeners: &str, connect: impl Display) -> String {
    format!("broker.id={id}\nlisteners={listeners}\nzookeeper.connect={connect}\n")
}

/// The properties of ZooKeeper. Sessions expire at multiples of `tick_ms`.
pub fn zookeeper(port: u16, data: &Path, tick_ms: u32) -> String {
    format!(
        "clientPort={port}\ndataDir={}\ntickTime={tick_ms}\nadmin.enableServer=false\n4lw.commands.whitelist=dump\n",
        data.display()
    )
}

/// The paths of the ephemeral znodes, if ZooKeeper serves requests. It accepts connections seconds before that, and
/// may never respond on those.
pub fn ephemeral_znodes(port: u16, timeout: Duration) -> Option<Vec<String>> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    stream.set_read_timeout(Some(timeout)).ok()?;
    stream.write_all(b"dump").ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let lines = response.split_once("Ephemerals")?.1.lines().map(str::trim);
    Some(
        lines
            .filter(|it| it.starts_with('/'))
            .map(str::to_owned)
            .collect(),
    )
}
