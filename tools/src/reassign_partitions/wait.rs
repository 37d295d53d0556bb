//! `reassign-partitions --wait`: follows a reassignment to its end, elects the preferred leaders, and removes the
//! throttles. It goes on while brokers or the controller are not available.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use indicatif::BinaryBytes;

use super::json_files::ReassignmentJsonFile;
use super::log_dir_moves::{self, LogsByReplica, TopicPartitionReplica};
use super::requests::OngoingReassignments;
use super::verify::{ReassignmentPlanEntryStatus, ReassignmentPlanStatus};
use super::{ReassignPartitionsCommandOptions, ReassignmentToolOutputWriter, plural, throttles};
use crate::leader_election::{self, LeaderElectionType};
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::tool_error::{ToolError, ToolResult};
use client::backoff::pause;
use client::{ClientTopicPartition, ToolClusterClient, note};

const POLL_PAUSE_MIN: Duration = Duration::from_millis(500);
const POLL_PAUSE_MAX: Duration = Duration::from_secs(5);
/// Brokers learn of the end of a reassignment after the controller. A state that differs from the plan is final
/// after this time.
const METADATA_DELAY_MAX: Duration = Duration::from_secs(5);
/// Without a terminal, the progress is a line at this interval.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// The bytes of all copies that were seen in progress.
#[derive(Default)]
struct ReassignmentCopyProgress {
    to_brokers: BTreeMap<TopicPartitionReplica, ReplicaCopiedAndTotalBytes>,
    to_log_dirs: BTreeMap<TopicPartitionReplica, ReplicaCopiedAndTotalBytes>,
}

#[derive(Clone, Copy, Default)]
struct ReplicaCopiedAndTotalBytes {
    copied: u64,
    total: u64,
}

/// Fails if the replicas do not end up where the plan has them.
pub fn wait_and_finish(
    client: &mut ToolClusterClient,
    plan: &ReassignmentJsonFile,
    options: &ReassignPartitionsCommandOptions,
    out: &mut ReassignmentToolOutputWriter,
) -> ToolResult {
    let status = wait(client, plan)?;
    status.print(out)?;
    if options.verify {
        out.json(status.json())?;
    }
    if !options.preserve_leaders {
        elect_preferred_leaders(client, &status, out)?;
    }
    if !options.preserve_throttles {
        clear_throttles(client, (plan, &status.ongoing), throttles::ALL_RATES, out)?;
    }
    match status.is_completed() {
        true => Ok(()),
        false => Err(ToolError::message(
            "The reassignment has ended, but not all replicas are where the file has them.",
        )),
    }
}

/// Shows the progress until no partition of the plan is moving.
pub fn wait<'a>(
    client: &mut ToolClusterClient,
    plan: &'a ReassignmentJsonFile,
) -> ToolResult<ReassignmentPlanStatus<'a>> {
    let bar = ToolProgressBar::new("Moving", ProgressBarUnit::Bytes, 0);
    let mut progress = ReassignmentCopyProgress::default();
    let mut unavailable = BTreeSet::new();
    let (mut moved_at, mut line_at) = (Instant::now(), Instant::now());
    loop {
        let begin = Instant::now();
        let mut status = match ReassignmentPlanStatus::without_logs(client, plan) {
            Err(error) if error.is_temporary() => {
                note!("WARN The state of the reassignment is not known; trying again: {error}");
                pause(POLL_PAUSE_MIN);
                continue;
            }
            status => status?,
        };
        add_logs(client, &mut status, &mut unavailable)?;
        let moving = status.moving_partitions(&unavailable);
        if moving > 0 {
            moved_at = Instant::now();
        } else if status.is_completed() || begin >= moved_at + METADATA_DELAY_MAX {
            return Ok(status);
        }
        let ReplicaCopiedAndTotalBytes { copied, total } = progress.update(&status);
        let label = format!("Moving {moving} partition{}", plural(moving));
        if bar.is_hidden() && line_at.elapsed() >= LINE_INTERVAL {
            line_at = Instant::now();
            note!("{label}: {} of {}", BinaryBytes(copied), BinaryBytes(total));
        }
        bar.set_label(label);
        bar.set_total(total);
        bar.set_position(copied);
        // Large plans cost the brokers more, and are polled less often.
        pause((begin.elapsed() * 4).clamp(POLL_PAUSE_MIN, POLL_PAUSE_MAX));
    }
}

/// Describes the logs that are being copied, and their sources. Warns once about a broker that is not available.
fn add_logs(
    client: &mut ToolClusterClient,
    status: &mut ReassignmentPlanStatus<'_>,
    unavailable: &mut BTreeSet<i32>,
) -> ToolResult {
    let plan = status.plan;
    let ongoing = status
        .ongoing
        .iter()
        .filter(|(at, _)| plan.replicas.contains_key(at));
    let replicas = ongoing.flat_map(|(at, it)| it.replicas.iter().map(move |id| (*id, at)));
    let moves = plan.log_dirs.keys().map(|it| (it.broker, &it.at));
    let mut logs = LogsByReplica::new();
    for (broker, partitions) in log_dir_moves::by_broker(replicas.chain(moves)) {
        match log_dir_moves::describe_broker(client, broker, &partitions) {
            Ok(of_broker) => {
                unavailable.remove(&broker);
                logs.extend(of_broker);
            }
            Err(error) if error.is_temporary() => {
                if unavailable.insert(broker) {
                    note!(
                        "WARN Broker {broker} is not available; replicas that move to it wait: {error}"
                    );
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
    status.logs = logs;
    Ok(())
}

/// A reassignment keeps a leader that is among the new replicas, so the order of a plan has no effect without this.
fn elect_preferred_leaders(
    client: &mut ToolClusterClient,
    status: &ReassignmentPlanStatus<'_>,
    out: &mut ReassignmentToolOutputWriter,
) -> ToolResult {
    let is_completed = |at: &&ClientTopicPartition| {
        status.partition_state(at) == ReassignmentPlanEntryStatus::Completed
    };
    let partitions: Vec<_> = status
        .plan
        .replicas
        .keys()
        .filter(is_completed)
        .cloned()
        .collect();
    let results =
        match leader_election::elect(client, LeaderElectionType::Preferred, Some(&partitions)) {
            Ok(results) => results,
            // The throttles must be removed in any case.
            Err(error) => {
                client.warn_lacking("The preferred leaders are not elected", &error);
                return Ok(());
            }
        };
    for (at, result) in &results {
        if let Some(error) = leader_election::failure(result) {
            note!("WARN The preferred leader of {at} is not elected: {error}");
        }
    }
    match results.iter().filter(|(_, result)| result.is_ok()).count() {
        0 => Ok(()),
        count => Ok(out.line(format_args!(
            "Elected the preferred leader of {count} partition{}",
            plural(count)
        ))?),
    }
}

/// Removes the throttles that no other reassignment needs.
pub fn clear_throttles(
    client: &mut ToolClusterClient,
    (plan, ongoing): (&ReassignmentJsonFile, &OngoingReassignments),
    rates: &[&'static str],
    out: &mut ReassignmentToolOutputWriter,
) -> ToolResult {
    if ongoing.is_empty() {
        return throttles::clear(client, plan, rates, out);
    }
    note!(
        "WARN Other reassignments are in progress: the throttles of their topics and of the brokers stay."
    );
    let busy: BTreeSet<&str> = ongoing.keys().map(|at| at.topic.as_str()).collect();
    let idle = &plan.topics() - &busy;
    match idle.is_empty() {
        true => Ok(()),
        false => throttles::clear_topics(client, idle, out),
    }
}

impl ReassignmentPlanStatus<'_> {
    pub fn is_completed(&self) -> bool {
        let mut states = self.partition_states().chain(self.log_dir_states());
        states.all(|state| state == ReassignmentPlanEntryStatus::Completed)
    }

    /// The number of the plan's partitions that are moving. A move on an `unavailable` broker continues when it is back.
    fn moving_partitions(&self, unavailable: &BTreeSet<i32>) -> usize {
        let to_brokers = self
            .plan
            .replicas
            .keys()
            .filter(|at| self.ongoing.contains_key(at));
        let moves = self.plan.log_dirs.keys().zip(self.log_dir_states());
        let to_log_dirs = moves.filter(|(replica, state)| {
            *state == ReassignmentPlanEntryStatus::InProgress
                || unavailable.contains(&replica.broker)
        });
        let to_log_dirs = to_log_dirs.map(|(replica, _)| &replica.at);
        BTreeSet::from_iter(to_brokers.chain(to_log_dirs)).len()
    }
}

impl ReassignmentCopyProgress {
    /// Returns the sum of all copies. One that has ended counts in full, and one whose size is not known at the
    /// moment as before.
    fn update(&mut self, status: &ReassignmentPlanStatus<'_>) -> ReplicaCopiedAndTotalBytes {
        let sizes = log_dir_moves::partition_sizes(&status.logs);
        for (replica, copy) in &mut self.to_brokers {
            if !status.ongoing.contains_key(&replica.at) {
                copy.copied = copy.total;
            }
        }
        let ongoing = status.ongoing.iter();
        for (at, it) in ongoing.filter(|(at, _)| status.plan.replicas.contains_key(at)) {
            for &broker in &it.adding_replicas {
                let replica = TopicPartitionReplica {
                    broker,
                    at: at.clone(),
                };
                let log = status.logs.get(&replica).and_then(|it| it.current.as_ref());
                let copy = self.to_brokers.entry(replica).or_default();
                copy.total = sizes.get(at).copied().unwrap_or(copy.total);
                copy.copied = log.map_or(copy.copied, |log| log.bytes);
            }
        }
        for (replica, logs) in &status.logs {
            if let (Some(current), Some(future)) = (&logs.current, &logs.future) {
                let (copied, total) = (future.bytes, current.bytes);
                self.to_log_dirs.insert(
                    replica.clone(),
                    ReplicaCopiedAndTotalBytes { copied, total },
                );
            } else if let Some(copy) = self.to_log_dirs.get_mut(replica) {
                copy.copied = copy.total;
            }
        }
        let copies = self.to_brokers.values().chain(self.to_log_dirs.values());
        copies.fold(ReplicaCopiedAndTotalBytes::default(), |sum, it| {
            ReplicaCopiedAndTotalBytes {
                copied: sum.copied.saturating_add(it.copied.min(it.total)),
                total: sum.total.saturating_add(it.total),
            }
        })
    }
}
