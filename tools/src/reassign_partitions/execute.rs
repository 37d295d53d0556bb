//! `reassign-partitions --execute` and `--cancel`.

use protocol::error::ErrorCode;
use serde_json::json;

use super::json_files::ReassignmentJsonFile;
use super::log_dir_moves::{self, LogDirsByReplica};
use super::requests::{self, CurrentReplicaAssignment, ReplicasByPartition};
use super::{ReassignPartitionsCommandOptions, ReassignmentToolOutputWriter, plural, throttles};
use crate::java_order::{map_order, partition_hash};
use crate::tool_error::{ToolError, ToolResult};
use client::join::join;
use client::{ToolClientError, ToolClusterClient, note};

const OTHERS_IN_PROGRESS: &str = "Cannot execute because there is an existing partition assignment.  Use \
    --additional to override this and create a new partition assignment in addition to the existing one. The \
    --additional flag can also be used to change the throttle by resubmitting the current reassignment.";
const VERIFY_PERIODICALLY: &str = "Warning: You must run --verify periodically, until the reassignment \
    completes, to ensure the throttle is removed.";
/// A smaller throttle was probably meant as megabytes, or as no limit.
const PLAUSIBLE_THROTTLE_MIN: i64 = 1000;

/// Prints the plan that undoes the reassignment, sets the throttles, and starts it.
pub fn execute(
    client: &mut ToolClusterClient,
    plan: &ReassignmentJsonFile,
    options: &ReassignPartitionsCommandOptions,
    out: &mut ReassignmentToolOutputWriter,
) -> ToolResult {
    plan.check_executable()?;
    let all_ongoing = requests::ongoing(client)?;
    let ongoing = requests::of_operators(all_ongoing.clone());
    if !options.additional && !ongoing.is_empty() {
        return Err(ToolError::Terse(OTHERS_IN_PROGRESS.to_owned()));
    }
    let current = CurrentReplicaAssignment::describe(client, Some(&plan.topics()))?;
    if let Some(id) = plan.brokers().iter().find(|id| !current.is_running(**id)) {
        let running = join(current.racks.keys(), ",");
        note!("All brokers of a plan must be running. These are: {running}");
        return Err(ToolError::message(format!("Unknown broker id {id}")));
    }
    let current = current
        .with_all_topics()?
        .without_added_replicas(&all_ongoing);
    let before = replicas_before(plan, &current)?;
    if options.disallow_replication_factor_change {
        check_replication_factors(&before, &plan.replicas)?;
    }
    let rollback = ReassignmentJsonFile::of(before).format();
    out.json(&rollback)?;
    out.line(format_args!(
        "Current partition replica assignment\n\n{rollback}\n\n\
         Save this to use as the --reassignment-json-file option during rollback"
    ))?;
    let between_brokers = options.throttle.filter(|rate| *rate >= 0);
    let between_log_dirs = options
        .replica_alter_log_dirs_throttle
        .filter(|rate| *rate >= 0);
    let rates = between_brokers.into_iter().chain(between_log_dirs);
    if let Some(rate) = rates.min().filter(|rate| *rate < PLAUSIBLE_THROTTLE_MIN) {
        note!(
            "WARN A throttle is in bytes a second, so at {rate} the copying hardly advances. To change \
             it, execute the plan again with --additional."
        );
    }
    if options.wait {
        note!(
            "If this command is interrupted, the reassignment continues and its throttle stays. \
             --verify --wait with the same file completes it."
        );
    } else if between_brokers.or(between_log_dirs).is_some() {
        out.line(VERIFY_PERIODICALLY)?;
    }
    if let Some(rate) = between_brokers {
        throttles::set_between_brokers(client, plan, (&current, &ongoing), rate)?;
        out.line(format_args!(
            "The inter-broker throttle limit was set to {rate} B/s"
        ))?;
    }
    if let Some(rate) = between_log_dirs {
        throttles::set_between_log_dirs(client, plan, rate)?;
        out.line(format_args!(
            "The replica-alter-dir throttle limit was set to {rate} B/s"
        ))?;
    }
    let targets = plan.replicas.iter().map(|(at, it)| (at, Some(it.clone())));
    let errors = requests::alter(client, targets)?.join("\n");
    if !errors.is_empty() {
        let text = format!("Error reassigning partition(s):\n{errors}");
        return Err(ToolError::Terse(text));
    }
    out.line(format_args!(
        "Successfully started partition reassignment{} for {}",
        plural(plan.replicas.len()),
        join(plan.replicas.keys(), ",")
    ))?;
    log_dir_moves::start(client, plan.log_dirs.clone(), options.timeout, out)
}

/// Cancels what is in progress of a plan, and removes the throttles.
pub fn cancel(
    client: &mut ToolClusterClient,
    plan: &ReassignmentJsonFile,
    options: &ReassignPartitionsCommandOptions,
    out: &mut ReassignmentToolOutputWriter,
) -> ToolResult {
    // Kafka's tool overlooks reassignments that only add replicas.
    let mut active = requests::ongoing(client)?;
    active.retain(|at, _| plan.replicas.contains_key(at));
    if active.is_empty() {
        out.line("None of the specified partition reassignments are active.")?;
    } else {
        let errors = requests::alter(client, active.keys().map(|at| (at, None)))?;
        if !errors.is_empty() {
            return Err(ToolError::Terse(format!(
                "Error cancelling partition reassignment{} for:\n{}",
                plural(errors.len()),
                errors.join("\n")
            )));
        }
        out.line(format_args!(
            "Successfully cancelled partition reassignment{} for: {}",
            plural(active.len()),
            join(active.keys(), ",")
        ))?;
    }
    // A move is cancelled by one to the directory that the log is in.
    let logs = log_dir_moves::describe(client, plan.log_dirs.keys().map(|it| (it.broker, &it.at)))?;
    let moving = logs.into_iter().filter(|(_, it)| it.future.is_some());
    let back = moving.filter_map(|(replica, it)| Some((replica, it.current?.path)));
    let back: LogDirsByReplica = back.collect();
    let partitions = active
        .keys()
        .map(|at| json!({"topic": at.topic, "partition": at.partition}));
    let moves = back
        .keys()
        .map(|it| json!({"topic": it.at.topic, "partition": it.at.partition, "broker": it.broker}));
    let cancelled =
        json!({"partitions": Vec::from_iter(partitions), "logDirs": Vec::from_iter(moves)});
    match back.is_empty() {
        // Kafka's tool prints no line break here.
        true => out.text("None of the specified partition moves are active.")?,
        false => log_dir_moves::start(client, back, options.timeout, out)?,
    }
    out.json(cancelled)?;
    match options.preserve_throttles {
        true => Ok(()),
        false => throttles::clear(client, plan, throttles::ALL_RATES, out),
    }
}

fn replicas_before(
    plan: &ReassignmentJsonFile,
    current: &CurrentReplicaAssignment,
) -> ToolResult<ReplicasByPartition> {
    let missing = plan
        .replicas
        .keys()
        .filter(|at| !current.replicas.contains_key(at));
    let missing = join(map_order(missing, |at| partition_hash(at)), ", ");
    if !missing.is_empty() {
        let text = format!("Unable to find partition: {missing}");
        return Err(ToolClientError::with_message(ErrorCode::UnknownTopicOrPartition, text).into());
    }
    let mut before = current.replicas.clone();
    before.retain(|at, _| plan.replicas.contains_key(at));
    Ok(before)
}

/// Kafka's tool leaves this check to the controller, which has it only since 4.1 (KIP-860).
fn check_replication_factors(
    before: &ReplicasByPartition,
    after: &ReplicasByPartition,
) -> ToolResult {
    let changes = before.iter().filter_map(|(at, replicas)| {
        let (old, new) = (replicas.len(), after.get(at)?.len());
        (old != new)
            .then(|| format!("\n{at}: The replication factor is changed from {old} to {new}"))
    });
    match String::from_iter(changes).as_str() {
        "" => Ok(()),
        lines => Err(ToolError::Terse(format!(
            "Error reassigning partition(s):{lines}"
        ))),
    }
}
