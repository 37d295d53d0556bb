//! Runs one move. The copy is filled until it is close to the end of the log, the metadata records the new
//! directory, and while writers wait the copy gets the rest and replaces the log.
//!
//! Data is copied in steps on a thread of low priority; the shard only plans them. A failed
//! step is retried, as a follower's fetch is. If the destination fails the move ends, if the source
//! fails it waits.

mod error;

use std::rc::Rc;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use broker::partition::FilesGuard;
use broker::shard::Shard;
use engine::append::AppendError;
use engine::log::Log;
use engine::{
    FutureLogChunk, FutureLogCopyError, FutureLogSwapError, LogRead, LogReadError, LogReadRange,
    PlannedReadForFutureLogCopy, PlannedTieredStart, TopicPartition,
};
use node::clock;
use protocol::ids::Offset;
use ring::DiskCallKind;
use ring::rate_limiter::RateLimiter;

use super::record_directory::{assign, settle_assignment};
use super::{LogDirMove, permit};
use crate::log_dir_moves::LogDirMoves;
use error::LogDirMoveError;

/// If a step copies no more than this, the rest can be copied while writers wait.
const CLOSE_BYTES: usize = 256 << 10;
/// How often a throttled move checks the rate.
const PACE_INTERVAL: Duration = Duration::from_millis(100);
/// The size of a batch header. Batches with equal headers are taken as equal.
const HEADER_BYTES: u32 = 61;

/// How close the copy is to its log after a step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FutureLogCatchUpState {
    /// More has to be copied.
    Behind,
    /// Little or nothing is missing.
    Close,
    /// The move is over.
    Over,
}

/// What a step did to the copy.
enum FutureLogCopyStepOutcome {
    /// Appended this number of bytes.
    Copied(usize),
    /// Removed records. The copy continues at another offset.
    Restarted,
}

/// The threads on which a step runs.
#[derive(Clone, Copy)]
enum FutureLogCopyPriority {
    /// In the background, at the configured rate.
    Background,
    /// Without delay, since writers wait.
    WritersWait,
}

/// Runs a move until it is done or cancelled.
pub(super) async fn run_move(
    shard: Rc<Shard>,
    log_move: Rc<LogDirMove>,
    found_end: Option<Offset>,
) {
    let mut unchecked = found_end;
    let mut last_error = String::new();
    log_progress(&log_move, "moving a partition to another log directory");
    log_move.partition.wait_for_cleaning().await;
    if found_end.is_none() {
        note_cleaned_to(&shard, &log_move);
    }
    while !log_move.is_over() && !end_if_destination_failed(&shard, &log_move) {
        let slot = permit::take(&shard).await;
        let result = advance(&shard, &log_move, &mut unchecked).await;
        drop(slot);
        if let Err(error) = result {
            let text = error.to_string();
            if text != last_error {
                tracing::warn!(
                    partition = %log_move.partition.name(),
                    error = %text,
                    "could not continue moving a partition to another log directory; retrying"
                );
                last_error = text;
            }
            ring::timer::sleep(shard.live().replication.fetch_backoff.max(PACE_INTERVAL)).await;
        }
    }
    LogDirMoves::of(&shard).forget(&log_move);
    settle_assignment(&shard, &log_move).await;
}

/// The log is not compacted during the move, so the copy is as far compacted as the log is now.
fn note_cleaned_to(shard: &Shard, log_move: &LogDirMove) {
    if let Ok(cleaned_to) = log_move.partition.log().map(|log| log.cleaned_to())
        && let Some(mut copy) = log_move.take()
    {
        copy.set_cleaned_to(cleaned_to);
        log_move.put_back(shard, copy);
    }
}

fn log_progress(log_move: &LogDirMove, message: &str) {
    tracing::info!(partition = %log_move.partition.name(), directory = %log_move.to, "{message}");
}

/// Ends the move if the destination has failed. The copy is found again when the directory is back.
fn end_if_destination_failed(shard: &Shard, log_move: &LogDirMove) -> bool {
    if !shard.node.directories.has_failed(log_move.to) {
        return false;
    }
    drop(log_move.take());
    log_move.done();
    log_progress(
        log_move,
        "cancelled the move of a partition: the log directory has failed",
    );
    true
}

async fn advance(
    shard: &Rc<Shard>,
    log_move: &LogDirMove,
    unchecked: &mut Option<Offset>,
) -> Result<(), LogDirMoveError> {
    if let Some(end) = *unchecked {
        check_found(shard, log_move, end).await?;
        *unchecked = None;
    }
    copy_until_close(shard, log_move).await?;
    let Some(mut copy) = log_move.take() else {
        return Ok(());
    };
    let helpers = shard.node.move_slots.helpers();
    let set_aside = log_move
        .partition
        .log()
        .map(|log| log.move_set_aside(&copy));
    let complete = move || {
        let moved = set_aside.map_or(Ok(()), |it| it.run_blocking());
        (moved, copy.flush_blocking(), copy)
    };
    let (moved, flushed, copy) = helpers.run(complete).await;
    log_move.put_back(shard, copy);
    moved?;
    flushed?;
    let assigned = assign(shard, log_move, log_move.to).await;
    assigned.map_err(LogDirMoveError::Metadata)?;
    copy_until_close(shard, log_move).await?;
    log_move.write_checkpoint(shard).await?;
    put_in_place(shard, log_move).await
}

async fn copy_until_close(shard: &Rc<Shard>, log_move: &LogDirMove) -> Result<(), LogDirMoveError> {
    loop {
        wait_for_pace(shard, log_move).await;
        match copy_step(shard, log_move, FutureLogCopyPriority::Background).await? {
            FutureLogCatchUpState::Behind => {}
            FutureLogCatchUpState::Close | FutureLogCatchUpState::Over => return Ok(()),
        }
    }
}

async fn wait_for_pace(shard: &Rc<Shard>, log_move: &LogDirMove) {
    while !log_move.is_over() {
        let live = shard.live();
        let rate = match (
            live.replica_alter_log_dirs_io_max_bytes_per_second,
            live.replication.balance,
        ) {
            // Only for what the log had, since it may grow faster than that.
            (u64::MAX, Some(balance)) if log_move.seen.borrow().end < log_move.first_end => {
                balance.bytes_per_second.unsigned_abs()
            }
            (rate, _) => rate,
        };
        let wait = move_rate(shard).delay(rate as f64, ring::timer::now());
        if wait.is_zero() {
            return;
        }
        ring::timer::sleep(wait.min(PACE_INTERVAL)).await;
    }
}

fn move_rate(shard: &Shard) -> MutexGuard<'_, RateLimiter> {
    shard.node.move_rate.lock().expect("lock poisoned")
}

/// Copies the next batches, up to `replica.fetch.max.bytes` or one larger batch.
async fn copy_step(
    shard: &Rc<Shard>,
    log_move: &LogDirMove,
    priority: FutureLogCopyPriority,
) -> Result<FutureLogCatchUpState, LogDirMoveError> {
    let Some(mut copy) = log_move.take() else {
        return Ok(FutureLogCatchUpState::Over);
    };
    let partition = &log_move.partition;
    let goal = partition.log().ok().map(|log| log.log_end_offset());
    let truncated_to = partition.take_truncated_to();
    let planned = match truncated_to.filter(|end| *end < copy.log_end_offset()) {
        Some(end) => Ok(NextFutureLogCopyStep::Truncate(end)),
        None => plan(shard, log_move, &mut copy),
    };
    let next = match planned {
        Ok(NextFutureLogCopyStep::Read(read)) => {
            let piece = read.run().await.map_err(LogDirMoveError::from);
            piece.map(NextFutureLogCopyStep::Piece)
        }
        other => other,
    };
    let log_start = match partition.log() {
        Ok(log) => log.log_start_offset(),
        Err(error) => {
            log_move.put_back(shard, copy);
            return Err(LogDirMoveError::Source(error));
        }
    };
    let (disk, name) = (copy.disk(), partition.name());
    let work = move || {
        let done = next.and_then(|step| apply(step, &mut copy, log_start, &name));
        (copy, done)
    };
    let (copy, done) = match priority {
        FutureLogCopyPriority::Background => shard.node.move_slots.helpers().run(work).await,
        FutureLogCopyPriority::WritersWait => disk.offload(DiskCallKind::Change, work).await,
    };
    log_move.put_back(shard, copy);
    match done? {
        FutureLogCopyStepOutcome::Restarted => Ok(FutureLogCatchUpState::Behind),
        FutureLogCopyStepOutcome::Copied(bytes) => {
            move_rate(shard).record(bytes as f64);
            // A step may also copy little because steps or segments are small.
            let is_complete = Some(log_move.seen.borrow().end) >= goal;
            Ok(match bytes > CLOSE_BYTES || (bytes > 0 && !is_complete) {
                true => FutureLogCatchUpState::Behind,
                false => FutureLogCatchUpState::Close,
            })
        }
    }
}

/// The next step of a copy.
enum NextFutureLogCopyStep {
    /// Nothing: the copy is complete.
    Nothing,
    /// Read batches from the log's files.
    Read(PlannedReadForFutureLogCopy),
    /// Append these batches, or a gap at the end of the log.
    Piece(FutureLogChunk),
    /// Restart at this offset: the log now begins after the end of the copy.
    BeginAt(Offset),
    /// Restart at the local start of a tiered log, which is after the end of the copy.
    SkipTiered(PlannedTieredStart),
    /// Remove the records from this offset on, as a follower did with its log.
    Truncate(Offset),
}

/// Changes the copy. Blocking.
fn apply(
    step: NextFutureLogCopyStep,
    copy: &mut Log,
    log_start: Offset,
    partition: &TopicPartition,
) -> Result<FutureLogCopyStepOutcome, LogDirMoveError> {
    let now = clock::now_ms();
    match step {
        NextFutureLogCopyStep::Piece(piece) => match copy.copy_blocking(&piece, log_start, now) {
            Err(FutureLogCopyError::DoesNotFit(at)) => {
                tracing::warn!(
                    %partition,
                    offset = at.0,
                    "restarting the copy: it does not match the log"
                );
                copy.restart_copy_at(log_start, now)?;
            }
            copied => return Ok(FutureLogCopyStepOutcome::Copied(copied?)),
        },
        NextFutureLogCopyStep::BeginAt(start) => copy.restart_copy_at(start, now)?,
        NextFutureLogCopyStep::SkipTiered(start) => {
            for removal in copy.restart_from_tiered(start.run_blocking()?, now)? {
                removal.run_blocking();
            }
        }
        NextFutureLogCopyStep::Truncate(end) => copy.truncate_copy_to(end, now)?,
        NextFutureLogCopyStep::Nothing | NextFutureLogCopyStep::Read(_) => {
            return Ok(FutureLogCopyStepOutcome::Copied(0));
        }
    }
    Ok(FutureLogCopyStepOutcome::Restarted)
}

fn plan(
    shard: &Shard,
    log_move: &LogDirMove,
    copy: &mut Log,
) -> Result<NextFutureLogCopyStep, LogDirMoveError> {
    let log = log_move.partition.log().map_err(LogDirMoveError::Source)?;
    let end = copy.log_end_offset();
    if !Arc::ptr_eq(copy.config(), log.config()) {
        copy.set_config(log.config().clone());
    }
    if end == log.log_end_offset() {
        return Ok(NextFutureLogCopyStep::Nothing);
    }
    let config = log.config();
    let bytes_max = shard.live().replication.fetch_bytes_max as u32;
    match log.read_for_copy(end, bytes_max.clamp(1, config.segment_bytes_max)) {
        Ok(read) => Ok(NextFutureLogCopyStep::Read(read)),
        Err(LogReadError::Tiered { .. }) => {
            Ok(NextFutureLogCopyStep::SkipTiered(log.plan_tiered_start()))
        }
        Err(LogReadError::OffsetOutOfRange { log_start, .. }) => {
            Ok(NextFutureLogCopyStep::BeginAt(log_start))
        }
    }
}

/// Compares the copy of an earlier process with the log as it was opened, and restarts the copy if
/// they differ: the log may have lost its end in a power failure, or may have been compacted.
async fn check_found(
    shard: &Rc<Shard>,
    log_move: &LogDirMove,
    log_end: Offset,
) -> Result<(), LogDirMoveError> {
    let helpers = shard.node.move_slots.helpers();
    let Some(mut copy) = log_move.take() else {
        return Ok(());
    };
    let truncate = move || (copy.truncate_copy_to(log_end, clock::now_ms()), copy);
    let (truncated, mut copy) = helpers.run(truncate).await;
    let is_of_log = match truncated {
        Ok(()) => is_of_log(log_move, &copy).await,
        Err(error) => Err(error.into()),
    };
    let start = log_move.partition.log().map(|log| log.log_start_offset());
    let done = match (is_of_log, start) {
        (Ok(true), _) => Ok(()),
        (Err(error), _) => Err(error),
        (Ok(false), Err(error)) => Err(LogDirMoveError::Source(error)),
        (Ok(false), Ok(start)) => {
            log_progress(
                log_move,
                "restarting the copy of a partition: it does not match the log",
            );
            let begin = move || (copy.restart_copy_at(start, clock::now_ms()), copy);
            let (begun, back) = helpers.run(begin).await;
            copy = back;
            begun.map_err(LogDirMoveError::from)
        }
    };
    log_move.put_back(shard, copy);
    done
}

/// Whether the log contains the copy's last batch and both are compacted up to the same offset.
async fn is_of_log(log_move: &LogDirMove, copy: &Log) -> Result<bool, LogDirMoveError> {
    let last = copy.log_end_offset() - 1;
    let in_copy = header_of(copy, last);
    let in_log = {
        let log = log_move.partition.log().map_err(LogDirMoveError::Source)?;
        let same = copy.cleaned_to() == log.cleaned_to();
        header_of(&log, last).filter(|_| same)
    };
    let (Some(in_copy), Some(in_log)) = (in_copy, in_log) else {
        return Ok(false);
    };
    let in_copy = in_copy.run().await?.bytes().await?;
    let in_log = in_log.run().await?.bytes().await?;
    Ok(in_copy.len() == HEADER_BYTES as usize && in_copy[..] == in_log[..])
}

fn header_of(log: &Log, offset: Offset) -> Option<LogRead> {
    let from = LogReadRange {
        offset,
        upper_bound: log.log_end_offset(),
        bytes_max: HEADER_BYTES,
        min_one_batch: false,
    };
    log.read(from).ok()
}

/// Holds back the writers, completes the copy and replaces the log with it.
async fn put_in_place(shard: &Rc<Shard>, log_move: &LogDirMove) -> Result<(), LogDirMoveError> {
    let Some(held) = log_move.partition.hold().await else {
        return Ok(()); // The partition is being removed, which also ends the move.
    };
    let began = ring::timer::now();
    let end = held.log().log_end_offset();
    loop {
        let copied_to = log_move.seen.borrow().end;
        let is_complete = copied_to == end;
        if is_complete && !log_move.partition.is_truncated() {
            break;
        }
        if copy_step(shard, log_move, FutureLogCopyPriority::WritersWait).await?
            == FutureLogCatchUpState::Over
        {
            return Ok(());
        }
        if !is_complete && log_move.seen.borrow().end == copied_to {
            return Err(LogDirMoveError::Gap(copied_to));
        }
    }
    let Some(copy) = log_move.take() else {
        return Ok(());
    };
    let (durable, copy) = make_durable(&held, copy).await;
    if let Err(error) = durable {
        log_move.put_back(shard, copy);
        return Err(error.into());
    }
    let from = shard.node.directories.id_of(&held.log());
    let exchange = held.log().start_exchange(&copy);
    // It needs both disks, so it must not hold up the threads of either.
    let exchanged = match ring::offload_concurrent(move || exchange.run_blocking()).await {
        Ok(exchanged) => exchanged,
        Err(error) => {
            if matches!(error, FutureLogSwapError::HalfDone(_)) {
                held.log().fail_exchange(&error);
            }
            log_move.put_back(shard, copy);
            return Err(error.into());
        }
    };
    let (old, removal) = held.put_in_place(copy, exchanged);
    log_move.done();
    let held_ms = (ring::timer::now() - began).as_secs_f64() * 1000.0;
    tracing::info!(
        partition = %log_move.partition.name(),
        directory = %log_move.to,
        writers_waited_ms = format_args!("{held_ms:.1}"),
        "moved a partition to another log directory"
    );
    shard.node.directories.forget(from);
    ring::spawn(async move {
        let disk = old.disk();
        disk.offload(DiskCallKind::Removal, || drop(old)).await;
        removal.run().await;
    });
    Ok(())
}

/// Flushes the copy at least as far as the log is flushed.
async fn make_durable(held: &FilesGuard, mut copy: Log) -> (Result<(), AppendError>, Log) {
    if copy.recovery_point() >= held.log().recovery_point() {
        return (Ok(()), copy);
    }
    let disk = copy.disk();
    let flush = move || (copy.flush_blocking(), copy);
    disk.offload(DiskCallKind::Slow, flush).await
}
