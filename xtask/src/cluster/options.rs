//! The options of `cluster up`: how many brokers a cluster has, and their ports.

use std::fmt;

use super::USAGE;
use crate::step::XtaskError;

/// A mistyped number must not exhaust the machine's memory.
const BROKERS_MAX: u16 = 32;

/// The servers of a cluster. It is displayed as the options that select it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalClusterOptions {
    /// The number of brokers. Their ids begin at 1.
    pub brokers: u16,
    /// How many of them are Kafka: those with the highest ids.
    pub kafka: u16,
    /// The port of broker 1. The others have the following ones.
    pub port: u16,
    pub zookeeper_port: u16,
    /// Whether one of Kafka's KRaft controllers takes the place of ZooKeeper.
    pub is_kraft: bool,
    pub controller_port: u16,
}

impl LocalClusterOptions {
    /// Reads and checks the options.
    pub fn parse(options: &[&str]) -> Result<LocalClusterOptions, XtaskError> {
        let mut layout = LocalClusterOptions {
            brokers: 3,
            kafka: 0,
            port: 9092,
            zookeeper_port: 2181,
            is_kraft: false,
            controller_port: 9091,
        };
        let mut options = options.iter().copied();
        while let Some(name) = options.next() {
            let (field, min, max) = match name {
                "--brokers" => (&mut layout.brokers, 1, BROKERS_MAX),
                "--kafka" => (&mut layout.kafka, 0, BROKERS_MAX),
                "--port" => (&mut layout.port, 1, u16::MAX - BROKERS_MAX),
                "--zookeeper-port" => (&mut layout.zookeeper_port, 1, u16::MAX),
                "--controller-port" => (&mut layout.controller_port, 1, u16::MAX),
                "--kraft" => {
                    layout.is_kraft = true;
                    continue;
                }
                _ => return Err(XtaskError::new(format!("unknown option {name}\n{USAGE}"))),
            };
            let value = options.next().and_then(|value| value.parse().ok());
            let invalid = || XtaskError::new(format!("{name} needs a number from {min} to {max}"));
            let value = value.filter(|value| (min..=max).contains(value));
            *field = value.ok_or_else(invalid)?;
        }
        if layout.kafka > layout.brokers {
            let LocalClusterOptions { kafka, brokers, .. } = layout;
            return Err(XtaskError::new(format!(
                "--kafka {kafka} is more than --brokers {brokers}, which includes Kafka's"
            )));
        }
        let (option, port) = layout.metadata_server_port();
        if (layout.port..layout.port + layout.brokers).contains(&port) {
            return Err(XtaskError::new(format!("{option} is the port of a broker")));
        }
        Ok(layout)
    }

    /// The port of ZooKeeper or of the controller, with the option that sets it.
    pub fn metadata_server_port(self) -> (&'static str, u16) {
        match self.is_kraft {
            true => ("--controller-port", self.controller_port),
            false => ("--zookeeper-port", self.zookeeper_port),
        }
    }
}

impl fmt::Display for LocalClusterOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (option, port) = self.metadata_server_port();
        let kraft = if self.is_kraft { " --kraft" } else { "" };
        write!(
            f,
            "--brokers {} --kafka {} --port {}{kraft} {option} {port}",
            self.brokers, self.kafka, self.port
        )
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
            "--brokers 5 --kafka 2 --port 7000 --zookeeper-port 7005",
            "--brokers 5 --kafka 2 --port 7000 --kraft --controller-port 7005",
        ] {
            assert_eq!(parse(options).expect("valid").to_string(), options);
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
            ("--nodes 3", "unknown option --nodes"),
        ] {
            let failure = parse(options).expect_err(options).to_string();
            assert!(failure.contains(message), "{options}: {failure}");
        }
    }
}
