//! Runs one history of a log with a failure at every file system call: a crash of the process, a
//! power loss with a random state of unsynced data, and errors.
//!
//! With `CHIPLOG_FULL=1` every call gets every error; otherwise every second call gets one of them.

use super::*;
use crate::append::flush::LogFlushScope;
use crate::disk::fault;
use crate::disk::fault::{InjectedDiskCallFault, SimulatedDiskDurableState};
use rustix::io::Errno;
use test_rng::Rng;

const STEPS: usize = 60;

/// What the writer of a history knows.
#[derive(Default)]
struct WriterState {
    /// Every batch that was sent, in order: first and last offset, timestamp.
    tried: Vec<(i64, i64, i64)>,
    /// End of the acknowledged records.
    acknowledged: i64,
    /// End of the flushed records.
    durable: i64,
    /// The recovery points that a checkpoint may contain.
    points: Vec<i64>,
}

fn config() -> LogConfig {
    LogConfig {
        segment_bytes_max: 1200,
        index_interval_bytes: 150,
        ..LogConfig::default()
    }
}

/// Appends, flushes, changes leaders and restarts at random until the log goes offline. Transient
/// errors are ignored.
fn history(dir: &TestLog, rng: &mut Rng) -> WriterState {
    let mut state = WriterState {
        points: vec![0],
        ..WriterState::default()
    };
    let mut log = match dir.try_open(Shutdown::Closed) {
        Ok(log) => log,
        Err(_) => return state,
    };
    let (mut epoch, mut sequence) = (0, 0);
    for step in 0..STEPS {
        match rng.below(20) {
            0..13 => {
                let records = 1 + rng.below(4) as usize;
                let first = log.log_end_offset().0;
                let timestamp = NOW.0 + step as i64;
                let options = BatchOptions {
                    producer_id: ProducerId(7),
                    producer_epoch: ProducerEpoch(0),
                    base_sequence: sequence,
                    ..BatchOptions::default()
                };
                let append = AppendRequest {
                    leader_epoch: LeaderEpoch(epoch),
                    ..of_client(batch_with(records, timestamp, options))
                };
                let tried = (first, first + records as i64 - 1, timestamp);
                match log.append_now(append, NOW) {
                    Ok(appended) => {
                        assert_eq!(appended.first_offset, Offset(first));
                        state.tried.retain(|(at, ..)| *at < first);
                        state.tried.push(tried);
                        state.acknowledged = tried.1 + 1;
                        sequence += records as i32;
                    }
                    Err(AppendError::Offline(_)) => {
                        // The batch may or may not be in the file.
                        state.tried.push(tried);
                        return state;
                    }
                    Err(_) => {}
                }
            }
            13..17 => {
                let Some(flush) = log.start_flush(LogFlushScope::WholeLog) else {
                    continue;
                };
                match log.finish_flush(flush.run_blocking()) {
                    Ok(()) => {
                        state.durable = log.recovery_point().0;
                        state.points.push(state.durable);
                    }
                    Err(_) if log.is_offline() => return state,
                    Err(_) => {}
                }
            }
            17 | 18 => {
                epoch += 1;
                log.begin_leader_epoch(LeaderEpoch(epoch));
            }
            _ => {
                let Ok(closed) = log.close() else {
                    return state;
                };
                state.durable = closed.recovery_point.0;
                state.points.push(state.durable);
                log = match dir.try_open(Shutdown::Closed) {
                    Ok(log) => log,
                    Err(_) => return state,
                };
            }
        }
    }
    state
}

/// Opens the log and checks that every batch up to `at_least` exists, followed without a gap by
/// some of the sent ones; then that appends work.
fn check(dir: &TestLog, state: &WriterState, recovery_point: i64, at_least: i64) {
    let recovery_point = Offset(recovery_point);
    let mut log = dir.open(Shutdown::Crashed { recovery_point });
    let found = offsets(&log);
    let tried: Vec<_> = state
        .tried
        .iter()
        .map(|(first, last, _)| (*first, *last))
        .collect();
    let promised = tried.iter().filter(|(first, _)| *first < at_least).count();
    assert!(
        found.starts_with(&tried[..promised]),
        "found {found:?}, and {at_least} of {tried:?} are required"
    );
    // If nothing was synced, the first segment may be lost.
    let first = found.first().map_or(0, |first| {
        let at = tried.iter().position(|tried| tried == first);
        at.expect("the batch was sent")
    });
    assert!(
        tried[first..].starts_with(&found),
        "found {found:?}, and sent {tried:?}"
    );
    assert_eq!(found, stored(dir), "reads return all stored batches");
    let end = log.log_end_offset().0;
    append(&mut log, batch(3, NOW.0 + 1000)).unwrap();
    log.close().unwrap();
    verify_indexes(&dir.directory);
    let log = dir.open(Shutdown::Closed);
    assert_eq!(offsets(&log).last(), Some(&(end, end + 2)));
}

/// Base and last offsets of the batches in the segments' files.
fn stored(dir: &TestLog) -> Vec<(i64, i64)> {
    let content = |base| std::fs::read(dir.path(base, SegmentFileKind::Log)).unwrap();
    let contents: Vec<_> = dir.bases().into_iter().map(content).collect();
    let batches = contents.iter().flat_map(|content| BatchIter::new(content));
    let header = |batch: Result<protocol::batch::BatchView<'_>, _>| batch.unwrap().header;
    batches
        .map(header)
        .map(|header| (header.base_offset.0, header.last_offset().0))
        .collect()
}

fn calls_of(seed: u64) -> u64 {
    fault::watch(None);
    let dir = TestLog::new(config());
    history(&dir, &mut Rng(seed));
    fault::unwatch().calls
}

fn run_with_fault(
    seed: u64,
    at: u64,
    strike: InjectedDiskCallFault,
) -> (TestLog, WriterState, SimulatedDiskDurableState) {
    let dir = TestLog::new(config());
    fault::watch(Some((at, strike)));
    let state = history(&dir, &mut Rng(seed));
    let durable = fault::unwatch().durable;
    (dir, state, durable)
}

fn crash_run(seed: u64) {
    let mut rng = Rng(seed ^ 0x5EED);
    let history_seed = seed / 8;
    let at = rng.below(calls_of(history_seed) as i64) as u64;
    let (dir, state, durable) = run_with_fault(history_seed, at, InjectedDiskCallFault::Crash);
    let point = state.points[rng.below(state.points.len() as i64) as usize];
    if rng.one_in(3) {
        // Only the process crashed: all written data exists.
        check(&dir, &state, point, state.acknowledged);
    } else {
        durable.lose_power(&dir.directory, &mut |end| rng.below(end as i64) as usize);
        check(&dir, &state, point, state.durable);
    }
}

#[test]
fn a_crash_at_any_call_keeps_synced_records() {
    for seed in test_rng::seeds(24, 100) {
        test_rng::with_seed(seed, crash_run);
    }
}

#[test]
fn an_error_at_any_call_keeps_acknowledged_records() {
    let seed = 3;
    let calls = calls_of(seed);
    assert!(calls > 100, "{calls}");
    let thorough = test_rng::is_full_check();
    for (turn, errno) in (0..3).zip([Errno::NOSPC, Errno::IO, Errno::MFILE]) {
        for at in (0..calls).filter(|at| thorough || at % 6 == 2 * turn) {
            let _context = Context(at, errno);
            let (dir, state, _) =
                run_with_fault(seed, at, InjectedDiskCallFault::Error(errno.raw_os_error()));
            check(
                &dir,
                &state,
                *state.points.last().unwrap(),
                state.acknowledged,
            );
        }
    }
}

/// Prints the failed call of a run that panics.
struct Context(u64, Errno);

impl Drop for Context {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("call {} failed with {:?}", self.0, self.1);
        }
    }
}
