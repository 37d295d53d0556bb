//! The options that shorten, scale or otherwise change a workload. Each change is noted for the report.

use clap::Args;

use super::read_settings::AMOUNT_MAX;
use super::settings::{WorkloadFileSettings, WorkloadFileValue};
use super::units::{duration_text, parse_duration, size_text};
use super::{BenchWorkload, read_settings};
use crate::clock::Nanos;
use crate::driver::BenchProducerRate;

/// `--duration` shortens the warm-up to the duration divided by this.
const DURATION_PER_WARM_UP: u64 = 5;
const SCALE_MAX: f64 = 1000.0;
const MIN_IN_SYNC_KEY: &str = "topics.config.min.insync.replicas";

/// Changes to a workload.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Changes to the workload")]
pub struct BenchWorkloadAdjustments {
    /// Measure for this time, such as 30s, and shorten the warm-up to a fifth of it.
    #[arg(long, value_name = "TIME", value_parser = duration_or_seconds)]
    pub duration: Option<Nanos>,
    /// Run for this time before measuring.
    #[arg(long, value_name = "TIME", value_parser = duration_or_seconds)]
    pub warmup: Option<Nanos>,
    /// Records per second of all producers together, or "highest".
    #[arg(long, value_name = "RECORDS")]
    pub rate: Option<String>,
    /// Multiply the workload's fixed rate, number of records and backlog by this, such as 0.01.
    #[arg(long, value_name = "FACTOR", value_parser = scale)]
    pub scale: Option<f64>,
    /// Number of replicas; also lowers min.insync.replicas to it.
    #[arg(long, value_name = "REPLICAS", value_parser = clap::value_parser!(i16).range(1..))]
    pub replication_factor: Option<i16>,
    /// Set a key of the workload, such as topics.partitions=32; an empty value removes it. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
}

/// A change for only one target of a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BenchTargetAssignment {
    /// The option that errors name.
    pub option: &'static str,
    /// `KEY=VALUE`, as for `--set`.
    pub text: String,
}

/// Settings, with a list of what options have changed in them.
struct AdjustedWorkloadSettings {
    file: WorkloadFileSettings,
    changes: Vec<String>,
}

impl BenchWorkloadAdjustments {
    pub(super) fn apply(
        &self,
        name: &str,
        file: WorkloadFileSettings,
        of_target: &[BenchTargetAssignment],
    ) -> Result<BenchWorkload, String> {
        let changes = Vec::new();
        let mut settings = AdjustedWorkloadSettings { file, changes };
        // First, because values that other options give are meant as they are.
        if let Some(factor) = self.scale {
            settings.scale(factor)?;
        }
        if let Some(duration) = self.duration {
            settings.set("--duration", "duration", &duration_text(duration))?;
            let shortened = Nanos(duration.0 / DURATION_PER_WARM_UP);
            let warm_up = settings
                .file
                .duration("warmup", Nanos(0)..=Nanos(u64::MAX))?;
            if self.warmup.is_none() && warm_up > Some(shortened) {
                settings.set("--duration", "warmup", &duration_text(shortened))?;
            }
        }
        if let Some(warm_up) = self.warmup {
            settings.set("--warmup", "warmup", &duration_text(warm_up))?;
        }
        if let Some(rate) = &self.rate {
            settings.set("--rate", "producers.rate", rate)?;
        }
        if let Some(replicas) = self.replication_factor {
            settings.set_replicas(replicas)?;
        }
        for assignment in &self.set {
            settings.assign("--set", assignment)?;
        }
        let common_changes = std::mem::take(&mut settings.changes);
        for assignment in of_target {
            settings.assign(assignment.option, &assignment.text)?;
        }
        let mut workload = read_settings::workload(name, &settings.file)?;
        for (start, changes) in [
            ("Options changed the workload:", common_changes),
            ("This target has", settings.changes),
        ] {
            if !changes.is_empty() {
                let note = format!("{start} {}.", changes.join("; "));
                workload.notes.push(note);
            }
        }
        Ok(workload)
    }
}

impl AdjustedWorkloadSettings {
    /// The other keys are not checked yet, since `--set` may still bring them within their limits.
    fn scale(&mut self, factor: f64) -> Result<(), String> {
        let rate = self.file.read("producers.rate", read_settings::rate)?;
        let records = self.file.integer("producers.records", 1..=AMOUNT_MAX)?;
        let backlog = self.file.size("backlog", 0..=AMOUNT_MAX)?;
        let scaled = |amount: u64| ((amount as f64 * factor).round() as u64).max(1);
        if let Some(BenchProducerRate::Fixed(rate)) = rate {
            self.set("--scale", "producers.rate", &scaled(rate).to_string())?;
        }
        if let Some(records) = records {
            self.set("--scale", "producers.records", &scaled(records).to_string())?;
        }
        if let Some(bytes @ 1..) = backlog {
            self.set("--scale", "backlog", &size_text(scaled(bytes)))?;
        }
        Ok(())
    }

    fn set_replicas(&mut self, replicas: i16) -> Result<(), String> {
        let (option, text) = ("--replication-factor", replicas.to_string());
        self.set(option, "topics.replication_factor", &text)?;
        let in_sync = self.file.value(MIN_IN_SYNC_KEY);
        if in_sync.and_then(|it| it.to_string().parse().ok()) > Some(replicas) {
            self.set(option, MIN_IN_SYNC_KEY, &text)?;
        }
        Ok(())
    }

    fn assign(&mut self, option: &'static str, assignment: &str) -> Result<(), String> {
        let Some((key, value)) = assignment.split_once('=') else {
            return Err(format!("{option} {assignment}: write KEY=VALUE"));
        };
        match (key.trim(), value.trim()) {
            (key, "") if self.file.remove(key) => self.changes.push(format!("no {key}")),
            (key, "") => return Err(format!("{option}: the workload has no {key} to remove")),
            (key, value) => self.set(option, key, value)?,
        }
        Ok(())
    }

    fn set(&mut self, option: &'static str, key: &str, text: &str) -> Result<(), String> {
        let value = WorkloadFileValue::of_argument(text);
        match self.file.set(option, key, value.clone())? {
            Some(old) if old == value => {}
            Some(old) => self.changes.push(format!("{key} {value} instead of {old}")),
            None => self.changes.push(format!("{key} {value}")),
        }
        Ok(())
    }
}

/// `bench produce` takes these options in seconds, so a bare number has the same meaning here.
fn duration_or_seconds(text: &str) -> Result<Nanos, String> {
    parse_duration(&format!("{text}s"))
        .ok()
        .filter(|_| text.parse::<f64>().is_ok())
        .map_or_else(|| parse_duration(text), Ok)
}

fn scale(text: &str) -> Result<f64, String> {
    let factor = text.parse().ok().filter(|it| *it > 0.0 && *it <= SCALE_MAX);
    factor.ok_or_else(|| format!("must be a number above 0 and up to {SCALE_MAX}"))
}
