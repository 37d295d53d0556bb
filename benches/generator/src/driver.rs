//! Runs one workload against one cluster: producers and consumer groups together, through leader changes.
//!
//! The caller's thread leads through the `phases`, and `run_recorder` adds up the samples. Each `load_thread` serves
//! its producers and consumers with epoll, and never blocks. A `producer` takes records from its `record_source` into
//! its `record_accumulator`; they get their bytes from the `batch_factory` when they are sent. A `consumer` reads only
//! the headers of batches. Both enter offsets in a `partition_ledger`, which finds latencies and losses.
//!
//! Other threads do what blocks, and respond through a `mailbox`: opening connections (`thread_services`),
//! `refresh_leaders`, and the requests to coordinators of each `group_member` and for a producer's `transactions`.
//!
//! A member of a share group is a `share_consumer` with its `share_heartbeats`. A `share_ledger` follows its
//! `acquired_records` until their acknowledgements are confirmed.
//!
//! `bench produce` and `bench consume` lead the same threads through a `strict` run instead of the phases.

mod acquired_records;
mod assignment;
mod batch_factory;
mod broker_link;
mod broker_scrapes;
mod consumer;
mod coordinator_client;
mod error_log;
mod fetch_request;
mod group_member;
mod load_thread;
mod mailbox;
mod offset_ranges;
mod partition_ledger;
mod phases;
mod plan;
mod produce_request;
mod producer;
mod record_accumulator;
mod record_source;
mod refresh_leaders;
pub(crate) mod request_totals;
mod run_context;
mod run_recorder;
mod running_load;
mod share_consumer;
mod share_heartbeats;
mod share_ledger;
mod share_offsets;
pub(crate) mod strict;
mod thread_sample;
mod thread_services;
mod transactions;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};

use rustix::process::{Resource, getrlimit, setrlimit};
use security::connector::ClientSecurityConnector;

pub use plan::*;
pub use strict::ProgressObserver;

use crate::admin_client::BenchOffsetSpec;
use crate::clock::{Nanos, unix_millis};
use crate::process_cost::ProcessResourceUsage;
use crate::results::{BenchDiskUsage, BenchIntervalSample, BenchRunEnd, BenchRunMeasurements};
use crate::{BenchError, IoErrorContextExt, Result};
use phases::{BenchRunPhases, CHECK_INTERVAL, early_end};
use run_context::{BenchRunContext, RETRY_BACKOFF};
use run_recorder::BenchRunRecorder;
use running_load::BenchRunningLoad;
use thread_services::spawn;

/// The time in which all clients must connect and all groups must form.
const READY_WITHIN: Nanos = Nanos(90_000_000_000);
/// How long the end of a run waits for members to leave their groups.
const LEAVE_WITHIN: Nanos = Nanos(10_000_000_000);
/// The same after a stop or a failure.
const LEAVE_EARLY_WITHIN: Nanos = Nanos(1_000_000_000);

/// Runs a plan, and calls `observe` on this thread after each interval. Setting `stop` ends the run within about a
/// second, whatever the brokers do.
///
/// # Errors
///
/// If the load cannot begin. A later error is returned in the measurements, as [`BenchRunEnd::Failed`].
pub fn run(
    plan: &BenchRunPlan,
    bootstrap_servers: &str,
    connector: &ClientSecurityConnector,
    stop: &AtomicBool,
    observe: &mut dyn FnMut(&BenchIntervalSample),
) -> Result<BenchRunMeasurements> {
    plan.check()?;
    broker_usage(&plan.broker_pids)?;
    let Some((run, mut load)) = start(plan, bootstrap_servers, connector, stop)? else {
        return Ok(BenchRunMeasurements {
            started_unix_ms: unix_millis(),
            end: BenchRunEnd::Interrupted,
            ..BenchRunMeasurements::default()
        });
    };
    let mut recorder = BenchRunRecorder::new(&run);
    let mut phases = BenchRunPhases {
        run: &run,
        load: &mut load,
        recorder: &mut recorder,
        stop,
        observe,
    };
    if let Some(end) = phases.run_all().break_value() {
        load.stop(LEAVE_EARLY_WITHIN);
        recorder.add_scrapes(&|| true);
        return Ok(recorder.finish(end, None));
    }
    load.stop(Nanos(0));
    let shared = Arc::clone(&run);
    let checked = unless_stopped(stop, move || {
        load.stop(LEAVE_WITHIN);
        let ends = log_ends(&shared)?;
        share_offsets::find_skipped(&shared, &ends).map(|()| ends)
    });
    recorder.add_scrapes(&|| stop.load(Ordering::Relaxed));
    if let Ok(Some(_)) = checked {
        let shared = Arc::clone(&run);
        if let Some(disk) = unless_stopped(stop, move || disk_usage(&shared)).transpose() {
            recorder.add_disk_usage(disk);
        }
    }
    Ok(match checked {
        Ok(Some(log_ends)) => recorder.finish(BenchRunEnd::Completed, Some(log_ends)),
        Ok(None) => recorder.finish(BenchRunEnd::Interrupted, None),
        Err(error) => {
            let text = format!("the logs could not be checked for losses: {error}");
            recorder.finish(BenchRunEnd::Failed(text), None)
        }
    })
}

/// Starts the threads and waits until all clients are ready. Returns `None` if `stop` is set first.
fn start(
    plan: &BenchRunPlan,
    bootstrap_servers: &str,
    connector: &ClientSecurityConnector,
    stop: &AtomicBool,
) -> Result<Option<(Arc<BenchRunContext>, BenchRunningLoad)>> {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    // After an error, only a run with many connections fails, and says why.
    let _ = setrlimit(Resource::Nofile, files);
    let (plan, servers, connector) = (plan.clone(), bootstrap_servers.into(), connector.clone());
    let prepare = move || {
        let run = Arc::new(BenchRunContext::prepare(plan, servers, connector)?);
        share_offsets::set_starts(&run).map(|()| run)
    };
    let Some(run) = unless_stopped(stop, prepare)? else {
        return Ok(None);
    };
    let mut load = BenchRunningLoad::start(&run)?;
    let begin = Nanos::now();
    while !load.has_reached_goal() {
        load.wait(CHECK_INTERVAL);
        if begin.elapsed() >= READY_WITHIN {
            let seconds = READY_WITHIN.seconds();
            (run.errors)
                .fail_after_timeout(format!("the clients were not ready within {seconds} s"));
        }
        if let Some(end) = early_end(&run, stop) {
            load.stop(LEAVE_EARLY_WITHIN);
            return match end {
                BenchRunEnd::Failed(error) => Err(BenchError::Unusable(error)),
                BenchRunEnd::Completed | BenchRunEnd::Interrupted => Ok(None),
            };
        }
    }
    run.errors.clear();
    run.has_begun.store(true, Ordering::Relaxed);
    load.take_samples();
    Ok(Some((run, load)))
}

/// The end offsets of all topics. A high watermark may be behind the acknowledged offsets for a while, with acks=1 or
/// a new leader, so it gets time to reach them.
fn log_ends(run: &BenchRunContext) -> Result<Vec<Vec<i64>>> {
    let deadline = Nanos::now().plus(run.plan.drain_timeout.max(run.plan.request_timeout));
    let of_topic = |topic: usize| loop {
        let is_reached = |(partition, end): (usize, &i64)| {
            run.topics[topic].ledger(partition).acknowledged_end() <= Some(*end)
        };
        let ends = run.offsets(topic, BenchOffsetSpec::Latest);
        let may_change = match &ends {
            Ok(ends) => !ends.iter().enumerate().all(is_reached),
            Err(error) => error.is_retriable(),
        };
        if !may_change || Nanos::now() >= deadline {
            return ends;
        }
        RETRY_BACKOFF.pause();
    };
    (0..run.topics.len()).map(of_topic).collect()
}

/// The starts of the logs are read after their sizes, so that no deletion before those is missed.
fn disk_usage(run: &BenchRunContext) -> Result<BenchDiskUsage> {
    let mut admin = run.connect_to_any_broker()?;
    let bytes = admin.log_bytes(&run.plan.topics, run.request_timeout())?;
    let mut has_all_records = true;
    for (index, topic) in run.topics.iter().enumerate() {
        has_all_records &= run.offsets(index, BenchOffsetSpec::Earliest)? == topic.first_offsets;
    }
    Ok(BenchDiskUsage {
        bytes,
        has_all_records,
    })
}

/// Runs blocking work on another thread. Returns `None` if `stop` is set first, and leaves the thread to end by itself.
fn unless_stopped<T: Send + 'static>(
    stop: &AtomicBool,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<Option<T>> {
    let (sender, result) = channel();
    spawn("bench-admin", move || drop(sender.send(work())))?;
    while !stop.load(Ordering::Relaxed) {
        match result.recv_timeout(CHECK_INTERVAL.into()) {
            Ok(result) => return result.map(Some),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                return Err(BenchError::Unusable("a thread has panicked".to_owned()));
            }
        }
    }
    Ok(None)
}

fn broker_usage(pids: &[u32]) -> Result<ProcessResourceUsage> {
    ProcessResourceUsage::of_all(pids).context(format!("reading the cost of processes {pids:?}"))
}
