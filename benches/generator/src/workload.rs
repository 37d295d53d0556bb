//! Workloads: what `chiplog bench run` and `bench compare` do to a cluster, read from TOML or,
//! by `open_messaging`, from YAML.
//!
//! `settings` turns a file into a list of dotted keys with their lines, `adjustments` changes that list as the
//! command line asks, and `read_settings` checks it and builds the plan for `driver`.

mod adjustments;
pub mod built_in;
mod open_messaging;
mod payload_file;
mod read_settings;
mod settings;
mod syntax_hints;
#[cfg(test)]
mod tests;
pub mod units;
mod yaml_mapping;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use crate::driver::{BenchProducerRate, BenchRunPlan};
use crate::results::BenchWorkloadSetting;
pub use adjustments::{BenchTargetAssignment, BenchWorkloadAdjustments};
use settings::WorkloadFileSettings;

const FILE_BYTES_MAX: u64 = 64 << 10;
/// Jaro's similarity from which a name is suggested for a misspelt one.
const SIMILARITY_MIN: f64 = 0.8;

/// A checked workload.
#[derive(Clone, Debug)]
pub struct BenchWorkload {
    /// The name of a built-in workload, or of its file without the extension.
    pub name: String,
    /// The text of the key `description`.
    pub description: String,
    /// The topics that each run creates.
    pub topics: BenchWorkloadTopics,
    /// The load. Its topics, ids, threads and process ids are set for each run.
    pub plan: BenchRunPlan,
    /// The keys that the file and the command line set.
    pub settings: Vec<BenchWorkloadSetting>,
    /// Sentences on how it differs from its file.
    pub notes: Vec<String>,
}

/// The topics of a workload, which are all alike.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BenchWorkloadTopics {
    /// The number of topics.
    pub count: usize,
    /// The number of partitions of each.
    pub partitions: i32,
    /// The number of replicas of a partition.
    pub replication_factor: i16,
    /// Kafka's topic settings, as (key, value).
    pub config: Vec<(String, String)>,
}

/// A workload before options change it. Its file is read once, since it may be a pipe.
pub struct BenchWorkloadSource {
    name: String,
    settings: WorkloadFileSettings,
    notes: Vec<String>,
}

impl BenchWorkloadSource {
    /// Reads the built-in workload of this name, or else the file with this path. The error names the file,
    /// the line and the cause.
    pub fn read(name: &str) -> Result<Self, String> {
        let path = Path::new(name);
        if let Some(toml) = built_in::toml(name) {
            return Ok(Self {
                name: name.to_owned(),
                settings: WorkloadFileSettings::parse(path, toml)?,
                notes: Vec::new(),
            });
        }
        let bytes = read_up_to(path, FILE_BYTES_MAX).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => {
                format!("{name}: no such file, and {}", built_in::hint(name))
            }
            _ => format!("{name}: {error}"),
        })?;
        let text = text::decode(&bytes).map_err(|cause| format!("{name}: {cause}"))?;
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let (settings, notes) = match open_messaging::is_yaml(path, &text) {
            true => open_messaging::translate(path, &text)?,
            false => (WorkloadFileSettings::parse(path, &text)?, Vec::new()),
        };
        Ok(Self {
            name: stem.into_owned(),
            settings,
            notes,
        })
    }

    /// Applies the changes for all targets and then those for one, and checks the result.
    pub fn adjusted(
        &self,
        adjustments: &BenchWorkloadAdjustments,
        of_target: &[BenchTargetAssignment],
    ) -> Result<BenchWorkload, String> {
        let mut workload = adjustments.apply(&self.name, self.settings.clone(), of_target)?;
        workload.notes.splice(..0, self.notes.iter().cloned());
        Ok(workload)
    }
}

impl BenchWorkload {
    /// Reads and adjusts the workload of a single target.
    pub fn load(name: &str, adjustments: &BenchWorkloadAdjustments) -> Result<Self, String> {
        BenchWorkloadSource::read(name)?.adjusted(adjustments, &[])
    }

    /// This workload for its whole duration at a fixed rate in records per second, or at the highest rate.
    pub fn at_rate(&self, rate: Option<u64>) -> Self {
        let mut changed = self.clone();
        changed.plan.producers.rate =
            rate.map_or(BenchProducerRate::Highest, BenchProducerRate::Fixed);
        changed.plan.producers.records = None;
        let settings = &mut changed.settings;
        settings.retain(|it| it.name != "producers.rate" && it.name != "producers.records");
        settings.push(BenchWorkloadSetting {
            name: "producers.rate".to_owned(),
            value: rate.map_or("highest".to_owned(), |rate| rate.to_string()),
        });
        changed
    }

    /// How long a run takes in seconds, if that does not depend on the cluster.
    pub fn expected_seconds(&self) -> Option<f64> {
        let plan = &self.plan;
        let by_time = plan.duration.map(|it| it.plus(plan.warm_up).seconds());
        match (plan.producers.rate, plan.producers.records) {
            _ if plan.backlog_bytes > 0 => None,
            (BenchProducerRate::Fixed(rate), Some(records)) => {
                Some((records as f64 / rate as f64).min(by_time.unwrap_or(f64::INFINITY)))
            }
            (_, Some(_)) => None,
            (_, None) => by_time,
        }
    }
}

fn read_up_to(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = File::open(path)?;
    file.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let limit = units::size_text(bytes_max);
        return Err(io::Error::other(format!("the file is larger than {limit}")));
    }
    Ok(bytes)
}

/// The candidate that `misspelt` most likely means.
fn most_similar<'a>(misspelt: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let misspelt = misspelt.to_lowercase();
    let scored = candidates.map(|it| (strsim::jaro(&misspelt, &it.to_lowercase()), it));
    let (similarity, best) = scored.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (similarity >= SIMILARITY_MIN).then_some(best)
}
