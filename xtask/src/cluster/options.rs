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
}

impl LocalClusterOptions {
    /// Reads and checks the options.
    pub fn parse(options: &[&str]) -> Result<LocalClusterOptions, XtaskError> {
        let mut layout = LocalClusterOptions {
            brokers: 3,
            kafka: 0,
            port: 9092,
            zookeeper_port: 2181,
        };
        for option in options.chunks(2) {
            let name = option[0];
            let (field, min, max) = match name {
                "--brokers" => (&mut layout.brokers, 1, BROKERS_MAX),
                "--kafka" => (&mut layout.kafka, 0, BROKERS_MAX),
                "--port" => (&mut layout.port, 1, u16::MAX - BROKERS_MAX),
                "--zookeeper-port" => (&mut layout.zookeeper_port, 1, u16::MAX),
                _ => return Err(XtaskError::new(format!("unknown option {name}\n{USAGE}"))),
            };
            let value = option.get(1).and_then(|value| value.parse().ok());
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
        if (layout.port..layout.port + layout.brokers).contains(&layout.zookeeper_port) {
            return Err(XtaskError::new("--zookeeper-port is the port of a broker"));
        }
        Ok(layout)
    }
}

impl fmt::Display for LocalClusterOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "--brokers {} --kafka {} --port {} --zookeeper-port {}",
            self.brokers, self.kafka, self.port, self.zookeeper_port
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
        let options = "--brokers 5 --kafka 2 --port 7000 --zookeeper-port 7005";
        assert_eq!(parse(options).expect("valid").to_string(), options);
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
            ("--nodes 3", "unknown option --nodes"),
        ] {
            let failure = parse(options).expect_err(options).to_string();
            assert!(failure.contains(message), "{options}: {failure}");
        }
    }
}
