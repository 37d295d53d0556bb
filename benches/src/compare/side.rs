//! A participant of a comparison: a program with its settings.

use std::path::PathBuf;

use crate::child_process::CpuAffinity;
use crate::kafka_process::KafkaJars;

/// One column of a table.
#[derive(Clone, Debug)]
pub struct Side {
    /// Its name in results and in the names of directories.
    pub name: &'static str,
    /// The head of its column.
    pub label: String,
    pub program: Program,
    /// Settings as key=value, which replace those of the comparison.
    pub overrides: Vec<String>,
    pub affinity: CpuAffinity,
}

/// The server of a side.
#[derive(Clone, Debug)]
pub enum Program {
    /// The path of a binary.
    Chiplog(PathBuf),
    Kafka(KafkaJars),
    /// The bare broker, which is started for each run.
    Floor,
}

impl Side {
    /// Another side with the same program and one more setting.
    pub fn with(&self, name: &'static str, label: &str, setting: &str) -> Self {
        let mut side = self.clone();
        (side.name, side.label) = (name, label.to_owned());
        side.overrides.push(setting.to_owned());
        side
    }

    pub fn is_kafka(&self) -> bool {
        matches!(self.program, Program::Kafka(_))
    }

    pub fn is_floor(&self) -> bool {
        matches!(self.program, Program::Floor)
    }
}
