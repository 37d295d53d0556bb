//! Runs workloads for `bench run` and `bench compare`: each run gets new topics, which are deleted before the next.
//!
//! The last ones are deleted after the results are written, so that a cluster that hangs cannot hold those back.

use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use client::{ToolClientError, note};
use generator::clock::Nanos;
use generator::driver::{self, BenchRunPlan, THREADS_MAX};
use generator::results::{BenchResults, BenchRunEnd, BenchRunMeasurements, BenchRunReport};
use generator::workload::units::{duration_text, parse_duration};
use generator::workload::{BenchWorkload, BenchWorkloadAdjustments};
use protocol::error::ErrorCode;

use super::output::BenchOutputOptions;
use super::signals::BenchStopSignals;
use super::target::{BenchTarget, BenchTargetCluster};

/// What the names of all runs begin with, so that one ACL can cover them.
const NAME_PREFIX: &str = "chiplog-bench-";

/// The options that `run` and `compare` share.
#[derive(Args)]
pub struct BenchWorkloadOptions {
    /// A TOML file, a YAML file of the OpenMessaging Benchmark, or a name that `chiplog bench workloads` lists.
    pub workload: String,
    /// Search for the highest rate whose 99th percentile of latency is within this time, such as 10ms.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, conflicts_with = "rate")]
    pub p99_limit: Option<Nanos>,
    /// Number of threads, which share the producers and consumers.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=THREADS_MAX as i64))]
    threads: u16,
    #[command(flatten)]
    pub adjustments: BenchWorkloadAdjustments,
    #[command(flatten)]
    output: BenchOutputOptions,
}

/// The runs of one command.
pub struct BenchWorkloadRunner<'a> {
    options: &'a BenchWorkloadOptions,
    signals: Arc<BenchStopSignals>,
    /// The start of the names of all topics, groups and transactional ids.
    prefix: String,
    runs: u32,
    remaining: Option<BenchRunResources<'a>>,
    has_failed: bool,
}

/// What a run has left in a cluster.
struct BenchRunResources<'a> {
    target: &'a BenchTargetCluster,
    topics: Vec<String>,
    groups: Vec<String>,
}

impl<'a> BenchWorkloadRunner<'a> {
    /// Finds what can be found wrong before any topic is created.
    pub fn new(options: &'a BenchWorkloadOptions, targets: &[BenchTarget]) -> Result<Self, String> {
        let signals = BenchStopSignals::catch();
        let signals = signals.map_err(|error| format!("catching signals: {error}"))?;
        options.output.check()?;
        for target in targets {
            target.cluster.check(&target.workload.topics)?;
        }
        let id = getrandom::u64().map_err(|error| format!("choosing a name: {error}"))?;
        Ok(Self {
            options,
            signals,
            prefix: format!("{NAME_PREFIX}{:012x}", id >> 16),
            runs: 0,
            remaining: None,
            has_failed: false,
        })
    }

    /// Runs a workload once. `label` is for its progress.
    pub fn run(
        &mut self,
        target: &'a BenchTargetCluster,
        workload: &BenchWorkload,
        label: &str,
    ) -> Result<BenchRunReport, String> {
        self.delete_remaining()?;
        self.runs += 1;
        let id_prefix = format!("{}-{}", self.prefix, self.runs);
        let topics = (0..workload.topics.count).map(|topic| format!("{id_prefix}-{topic}"));
        let plan = BenchRunPlan {
            topics: topics.collect(),
            id_prefix,
            threads: self.options.threads.into(),
            broker_pids: target.broker_pids.clone(),
            broker_metrics: target.broker_metrics.clone(),
            ..workload.plan.clone()
        };
        let measurements = self.measure(target, workload, &plan, label);
        let measurements = measurements.map_err(|cause| format!("{}: {cause}", target.name))?;
        self.has_failed |= measurements.has_failed();
        Ok(BenchRunReport {
            target: target.name.clone(),
            bootstrap_servers: target.bootstrap_servers.clone(),
            round: None,
            workload: workload.name.clone(),
            description: workload.description.clone(),
            settings: workload.settings.clone(),
            notes: workload.notes.clone(),
            measurements,
        })
    }

    /// Writes the results, deletes the last topics, and reports `outcome`.
    pub fn finish(mut self, results: &BenchResults, outcome: Result<(), String>) -> ExitCode {
        let written = match results.runs.is_empty() {
            true => Ok(()),
            false => self.options.output.write(results),
        };
        let errors = [outcome, written].into_iter().filter_map(Result::err);
        let errors = Vec::from_iter(errors.map(super::failure));
        let is_deleted = self.delete_remaining().map_err(super::failure).is_ok();
        match self.has_failed || !errors.is_empty() || !is_deleted {
            true => ExitCode::FAILURE,
            false => self.signals.exit_code().unwrap_or(ExitCode::SUCCESS),
        }
    }

    /// Prints a line of progress, unless that is turned off.
    pub fn note(&self, line: &str) {
        if !self.options.output.is_quiet() {
            note!("{line}");
        }
    }

    /// Says how long `runs` of each workload take at least, if that is known.
    pub fn note_duration<'w>(&self, workloads: impl Iterator<Item = &'w BenchWorkload>, runs: u32) {
        let seconds: Option<f64> = workloads.map(BenchWorkload::expected_seconds).sum();
        if let Some(seconds) = seconds {
            let whole = match seconds * f64::from(runs) {
                seconds if seconds < 120.0 => seconds.floor(),
                seconds => (seconds / 60.0).floor() * 60.0,
            };
            if whole > 0.0 {
                let time = duration_text(Nanos::from_seconds(whole));
                self.note(&format!(
                    "This takes at least {time}; --duration shortens it."
                ));
            }
        }
    }

    fn measure(
        &mut self,
        target: &'a BenchTargetCluster,
        workload: &BenchWorkload,
        plan: &BenchRunPlan,
        label: &str,
    ) -> Result<BenchRunMeasurements, String> {
        let signals = &self.signals;
        signals.set_remaining_topics(Some(remaining_sentence(target, &plan.topics)));
        let remaining = self.remaining.insert(BenchRunResources {
            target,
            topics: Vec::new(),
            groups: Vec::new(),
        });
        let (names, existing) = (&plan.topics, &mut remaining.topics);
        target
            .create_topics(names, &workload.topics, existing, || signals.is_stopped())
            .map_err(|error| creation_error(&error))?;
        if signals.is_stopped() {
            return Ok(BenchRunMeasurements {
                end: BenchRunEnd::Interrupted,
                ..Default::default()
            });
        }
        remaining.groups = plan.group_ids();
        let output = &self.options.output;
        let progress = output.progress(label, workload.expected_seconds());
        let (servers, connector) = (&target.bootstrap_servers, &target.settings.connector);
        driver::run(plan, servers, connector, &signals.stop, &mut |sample| {
            progress.observe(sample);
        })
        .map_err(|error| error.to_string())
    }

    fn delete_remaining(&mut self) -> Result<(), String> {
        let Some(remaining) = self.remaining.take() else {
            return Ok(());
        };
        let deleted = remaining
            .target
            .delete(&remaining.topics, &remaining.groups);
        self.signals.set_remaining_topics(None);
        deleted.map_err(|error| {
            let sentence = remaining_sentence(remaining.target, &remaining.topics);
            format!("deleting topics: {error}\n{sentence}")
        })
    }
}

/// Whether more runs may follow this one.
pub fn is_complete(run: &BenchRunReport) -> bool {
    run.measurements.end == BenchRunEnd::Completed && !run.measurements.has_failed()
}

fn creation_error(error: &ToolClientError) -> String {
    match error.code() {
        Some(ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed) => {
            format!(
                "creating topics: {error}\nThe user needs all operations on topics, groups and \
             transactional ids with the prefix {NAME_PREFIX}"
            )
        }
        _ => format!("creating topics: {error}"),
    }
}

/// Names topics that differ only in their last number, and the command that deletes them.
fn remaining_sentence(target: &BenchTargetCluster, topics: &[String]) -> String {
    let (subject, pattern) = match topics {
        [first, .., last] => {
            let (prefix, _) = first.rsplit_once('-').unwrap_or_default();
            (format!("topics {first} to {last}"), format!("{prefix}-.*"))
        }
        one => (format!("topic {}", one.concat()), one.concat()),
    };
    let mut connection = format!(
        "--bootstrap-server {}",
        shell_word(&target.bootstrap_servers)
    );
    if let Some(file) = &target.command_config {
        connection += &format!(" --command-config {}", shell_word(&file.to_string_lossy()));
    }
    format!(
        "The {subject} may remain. To delete: \
         chiplog topics {connection} --delete --topic '{pattern}'"
    )
}

/// Quotes a text if a shell would split or expand it.
fn shell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-.,:/".contains(c);
    match text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_authorization_error_names_the_prefix() {
        let message = |code| creation_error(&ToolClientError::of(code));
        assert!(message(ErrorCode::TopicAuthorizationFailed).ends_with("prefix chiplog-bench-"));
        assert!(!message(ErrorCode::InvalidPartitions).contains("prefix"));
    }

    #[test]
    fn the_command_to_delete_connects_as_the_run_did() {
        let mut target =
            BenchTargetCluster::new("a", "a:1, b:2", None, Default::default()).unwrap();
        target.command_config = Some("tls.properties".into());
        let sentence = remaining_sentence(&target, &["t".to_owned()]);
        let options = "'a:1, b:2' --command-config tls.properties --delete --topic 't'";
        assert!(sentence.ends_with(options), "{sentence}");
    }
}
