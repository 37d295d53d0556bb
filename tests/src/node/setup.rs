//! The setup of a node under test: its settings, environment and disk.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use super::Target;
use crate::paths::{chiplog_command, free_port};
use crate::sandbox::Sandbox;
use crate::wall_clock::WallClock;

/// The configuration of a node.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    pub(super) settings: Vec<(String, String)>,
    pub(super) disk: Disk,
    pub(super) target: Option<Target>,
    /// Environment variables.
    pub(super) variables: Vec<(String, String)>,
    /// The binary of chiplog, unless it is this build.
    pub(super) older: Option<PathBuf>,
    pub(super) through: Vec<String>,
    pub(super) sandbox: Option<Sandbox>,
    pub(super) file: Option<PathBuf>,
    pub(super) host: Option<Ipv4Addr>,
    pub(super) properties: Option<String>,
    pub(super) port: Option<u16>,
    /// Empty unless the directories are formatted before the first start.
    pub(super) format_arguments: Vec<String>,
    pub(super) after_format: Option<fn(&Path)>,
}

impl Setup {
    /// Kafka's defaults, except for port and directory.
    pub fn new() -> Setup {
        Setup::default()
    }

    /// Sets a property of `server.properties`. `{port}` in the value is replaced by the node's
    /// port.
    pub fn set(mut self, key: &str, value: &str) -> Setup {
        self.settings.push((key.into(), value.into()));
        self
    }

    /// Starts this broker instead of the one selected for the whole test run.
    pub fn of(mut self, target: Target) -> Setup {
        self.target = Some(target);
        self
    }

    /// Has chiplog format itself with the levels of Kafka 3.9, which can then open its directories.
    pub fn for_kafka_3(self) -> Setup {
        self.with("chiplog.format.release.version", "3.9")
    }

    /// Formats and starts chiplog with the binary that `CHIPLOG_OLDER_COMMAND` names, if it is set, until
    /// [`Node::upgrade`](super::Node::upgrade).
    pub fn older(mut self) -> Setup {
        self.older = std::env::var_os("CHIPLOG_OLDER_COMMAND").map(Into::into);
        println!("the older node is {}", self.program().display());
        self
    }

    pub(super) fn program(&self) -> PathBuf {
        self.older.clone().unwrap_or_else(chiplog_command)
    }

    /// Sets `listeners` and `advertised.listeners`. Kafka with KRaft also gets the listener CONTROLLER, which a later
    /// `listener.security.protocol.map` must have. [`Setup::of`] must come first.
    pub fn listeners(self, listeners: &str) -> Setup {
        let setup = self.set("advertised.listeners", listeners);
        let target = setup.target.unwrap_or_else(Target::selected);
        if !matches!(target, Target::Kafka | Target::KafkaController(_)) {
            return setup.set("listeners", listeners);
        }
        let controller = format!("127.0.0.1:{}", free_port());
        let all = format!("{listeners},CONTROLLER://{controller}");
        let protocols = "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,\
                         SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT";
        setup
            .set("listeners", &all)
            .set("listener.security.protocol.map", protocols)
            .set("controller.quorum.voters", &format!("1@{controller}"))
    }

    /// Starts chiplog with this `server.properties`, which has the log directories.
    pub fn file(mut self, path: &Path) -> Setup {
        self.file = Some(path.into());
        self
    }

    /// Starts Kafka with ZooKeeper and chiplog with one `server.properties` that has this text, and with no
    /// other settings. `{port}` and `{directory}` are replaced by the node's port and directory.
    pub fn properties(mut self, text: &str) -> Setup {
        self.properties = Some(text.into());
        self
    }

    /// Adds lines to the text of [`Setup::properties`].
    pub fn more_properties(mut self, lines: &str) -> Setup {
        let text = self.properties.as_mut().expect("the setup has a text");
        text.extend(["\n", lines]);
        self
    }

    /// Sets a property in the text of [`Setup::properties`] if there is one, and otherwise like [`Setup::set`].
    pub fn with(self, key: &str, value: &str) -> Setup {
        match self.properties {
            Some(_) => self.more_properties(&format!("{key}={value}\n")),
            None => self.set(key, value),
        }
    }

    /// Removes a property that has one line.
    pub fn without(mut self, key: &str) -> Setup {
        self.settings.retain(|(known, _)| known != key);
        let prefix = format!("{key}=");
        self.properties = self.properties.map(|text| {
            let kept = text.lines().filter(|line| !line.starts_with(&prefix));
            kept.flat_map(|line| [line, "\n"]).collect()
        });
        self
    }

    /// The last value of a property.
    pub fn value(&self, key: &str) -> Option<&str> {
        let lines = self.properties.iter().flat_map(|text| text.lines());
        let written = lines.filter_map(|line| line.split_once('='));
        let given = self.settings.iter();
        let mut all = written.chain(given.map(|(key, value)| (key.as_str(), value.as_str())));
        all.rfind(|(known, _)| *known == key)
            .map(|(_, value)| value)
    }

    /// Formats the directories before the first start, with these arguments of `kafka-storage format`.
    pub fn formatted(mut self, arguments: &[&str]) -> Setup {
        self.format_arguments = arguments.iter().map(|word| (*word).into()).collect();
        self
    }

    /// Calls `change` with the log directory, each time that it has been formatted.
    pub fn after_format(mut self, change: Option<fn(&Path)>) -> Setup {
        self.after_format = change;
        self
    }

    /// Gives the node this port instead of a free one.
    pub fn on_port(mut self, port: u16) -> Setup {
        self.port = Some(port);
        self
    }

    /// Connects to the node at this address instead of 127.0.0.1. Its `listeners` must name it.
    pub fn at(mut self, host: Ipv4Addr) -> Setup {
        self.host = Some(host);
        self
    }

    /// Makes the node use this clock as its wall clock.
    pub fn by(mut self, clock: &WallClock) -> Setup {
        self.variables.extend(clock.variables());
        self
    }

    /// Sets an environment variable of the node.
    pub fn variable(mut self, name: &str, value: &str) -> Setup {
        self.variables.push((name.into(), value.into()));
        self
    }

    /// Starts the node with another command, such as `nohup`, which gets the node's command line as
    /// arguments.
    pub fn through(mut self, command: &[&str]) -> Setup {
        self.through = command.iter().map(|word| (*word).into()).collect();
        self
    }

    /// Makes the kernel reject system calls of the node.
    pub fn inside(mut self, sandbox: Sandbox) -> Setup {
        self.sandbox = Some(sandbox);
        self
    }

    /// Selects the file system of the data directory.
    pub fn on(mut self, disk: Disk) -> Setup {
        self.disk = disk;
        self
    }
}

/// The file system of a node's data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Disk {
    /// The file system of the machine's temporary files.
    #[default]
    OfTheMachine,
    /// A file system in memory with a limited size, which is deleted when the node ends.
    Small {
        /// The size in bytes.
        bytes: u64,
    },
    /// A read-only file system.
    ReadOnly,
}
