//! The options of `cluster up`: what keeps a cluster's metadata, how many brokers it has, and their ports.

use std::fmt;

use super::USAGE;
use crate::step::XtaskError;

/// A mistyped number must not exhaust the machine's memory.
const BROKERS_MAX: u16 = 32;
/// The default distance between a combined node's two ports.
const CONTROLLER_PORT_DISTANCE: u16 = 100;

/// What keeps the metadata of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalClusterMetadataService {
    /// The first brokers are also controllers.
    CombinedNodes,
    ZooKeeper,
    /// One of Kafka's KRaft controllers.
    KafkaController,
}

/// The servers of a cluster. It is displayed as the options that select it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalClusterOptions {
    /// The number of brokers. Their ids begin at 1.
    pub brokers: u16,
    /// How many of them are Kafka: those with the highest ids.
    pub kafka: u16,
    /// The port of broker 1. The others have the following ones.
    pub port: u16,
    pub metadata_service: LocalClusterMetadataService,
    /// The port of ZooKeeper or of the first controller. Further controllers have the following ones.
    pub metadata_port: u16,
}

impl LocalClusterOptions {
    /// Reads and checks the options.
    pub fn parse(options: &[&str]) -> Result<LocalClusterOptions, XtaskError> {
        use LocalClusterMetadataService::{CombinedNodes, KafkaController, ZooKeeper};
        let [mut brokers, mut kafka, mut port] = [None; 3];
        let [mut zookeeper_port, mut controller_port] = [None; 2];
        let mut chosen = None;
        let mut options = options.iter().copied();
        while let Some(name) = options.next() {
            let (field, min, max) = match name {
                "--brokers" => (&mut brokers, 1, BROKERS_MAX),
                "--kafka" => (&mut kafka, 0, BROKERS_MAX),
                "--port" => (&mut port, 1, u16::MAX - BROKERS_MAX),
                "--zookeeper-port" => (&mut zookeeper_port, 1, u16::MAX),
                "--controller-port" => (&mut controller_port, 1, u16::MAX),
                "--kraft" if chosen != Some(ZooKeeper) => {
                    chosen = Some(KafkaController);
                    continue;
                }
                "--zookeeper" if chosen != Some(KafkaController) => {
                    chosen = Some(ZooKeeper);
                    continue;
                }
                "--kraft" | "--zookeeper" => {
                    return Err(XtaskError::new("choose one of --kraft and --zookeeper"));
                }
                _ => return Err(XtaskError::new(format!("unknown option {name}\n{USAGE}"))),
            };
            let value = options.next().and_then(|value| value.parse().ok());
            let invalid = || XtaskError::new(format!("{name} needs a number from {min} to {max}"));
            let value = value.filter(|value| (min..=max).contains(value));
            *field = Some(value.ok_or_else(invalid)?);
        }
        let implied = kafka.or(zookeeper_port).map(|_| ZooKeeper);
        let metadata_service = chosen.or(implied).unwrap_or(CombinedNodes);
        let port: u16 = port.unwrap_or(9092);
        let layout = LocalClusterOptions {
            brokers: brokers.unwrap_or(3),
            kafka: kafka.unwrap_or(0),
            port,
            metadata_service,
            metadata_port: match metadata_service {
                CombinedNodes => {
                    controller_port.unwrap_or(port.saturating_add(CONTROLLER_PORT_DISTANCE))
                }
                ZooKeeper => zookeeper_port.unwrap_or(2181),
                KafkaController => controller_port.unwrap_or(9091),
            },
        };
        layout.check().map(|()| layout)
    }

    /// The number of brokers that are also controllers: those with the lowest ids. It is never two, since two
    /// voters stop when either of them does.
    pub fn combined_nodes(self) -> u16 {
        match (self.metadata_service, self.brokers) {
            (LocalClusterMetadataService::CombinedNodes, 3..) => 3,
            (LocalClusterMetadataService::CombinedNodes, _) => 1,
            _ => 0,
        }
    }

    /// The port of a broker's controller listener, if it is a combined node.
    pub fn controller_port_of(self, broker: u16) -> Option<u16> {
        (broker <= self.combined_nodes()).then(|| self.metadata_port + (broker - 1))
    }

    /// The option that sets `metadata_port`.
    pub fn metadata_port_option(self) -> &'static str {
        match self.has_zookeeper() {
            true => "--zookeeper-port",
            false => "--controller-port",
        }
    }

    pub fn has_zookeeper(self) -> bool {
        self.metadata_service == LocalClusterMetadataService::ZooKeeper
    }

    fn check(self) -> Result<(), XtaskError> {
        let LocalClusterOptions { kafka, brokers, .. } = self;
        if kafka > brokers {
            return Err(XtaskError::new(format!(
                "--kafka {kafka} is more than --brokers {brokers}, which includes Kafka's"
            )));
        }
        let (option, first) = (self.metadata_port_option(), self.metadata_port);
        let Some(last) = first.checked_add(self.combined_nodes().saturating_sub(1)) else {
            return Err(XtaskError::new(format!(
                "the controllers need consecutive ports: choose a lower one with {option}"
            )));
        };
        match (first..=last).any(|port| (self.port..self.port + brokers).contains(&port)) {
            true if first == last => Err(format!("{option} is the port of a broker")),
            true => Err(format!(
                "{option} gives the controllers {first} to {last}, which has the port of a broker"
            )),
            false => Ok(()),
        }
        .map_err(XtaskError::new)
    }
}

impl fmt::Display for LocalClusterOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--brokers {} --port {}", self.brokers, self.port)?;
        let kafka = self.kafka;
        match self.metadata_service {
            LocalClusterMetadataService::CombinedNodes => {}
            LocalClusterMetadataService::ZooKeeper => write!(f, " --kafka {kafka} --zookeeper")?,
            LocalClusterMetadataService::KafkaController => write!(f, " --kafka {kafka} --kraft")?,
        }
        write!(f, " {} {}", self.metadata_port_option(), self.metadata_port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(options: &str) -> Result<LocalClusterOptions, XtaskError> {
        LocalClusterOptions::parse(&options.split(' ').collect::<Vec<_>>())
    }

    #[test]
    fn layouts_are_read_as_displayed() {
        for options in [
            "--brokers 5 --port 7000 --controller-port 7005",
            "--brokers 5 --port 7000 --kafka 2 --zookeeper --zookeeper-port 7005",
            "--brokers 5 --port 7000 --kafka 2 --kraft --controller-port 7005",
        ] {
            assert_eq!(parse(options).expect("valid").to_string(), options);
        }
    }

    #[test]
    fn options_select_the_metadata_service() {
        use LocalClusterMetadataService::{CombinedNodes, KafkaController, ZooKeeper};
        for (options, service, port, combined_nodes) in [
            ("--brokers 5", CombinedNodes, 9192, 3),
            ("--brokers 2 --port 7000", CombinedNodes, 7100, 1),
            ("--zookeeper", ZooKeeper, 2181, 0),
            ("--kafka 1", ZooKeeper, 2181, 0),
            ("--zookeeper-port 7000", ZooKeeper, 7000, 0),
            ("--kafka 1 --kraft", KafkaController, 9091, 0),
        ] {
            let layout = parse(options).expect(options);
            assert_eq!(layout.metadata_service, service, "{options}");
            assert_eq!(layout.metadata_port, port, "{options}");
            assert_eq!(layout.combined_nodes(), combined_nodes, "{options}");
        }
    }

    #[test]
    fn invalid_options_are_named() {
        for (options, message) in [
            ("--brokers", "--brokers needs a number from 1 to 32"),
            ("--brokers 0", "--brokers needs a number"),
            ("--kafka -1", "--kafka needs a number"),
            ("--port 65535", "--port needs a number"),
            ("--kafka 4", "more than --brokers 3"),
            ("--zookeeper-port 9094", "the port of a broker"),
            ("--kraft --port 9090", "--controller-port is the port of"),
            ("--controller-port 9090", "9090 to 9092"),
            ("--port 65500", "choose a lower one with --controller-port"),
            ("--kraft --zookeeper", "choose one of"),
            ("--nodes 3", "unknown option --nodes"),
        ] {
            let failure = parse(options).expect_err(options).to_string();
            assert!(failure.contains(message), "{options}: {failure}");
        }
    }
}
