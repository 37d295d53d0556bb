//! Runs one move. The copy is filled until it is close to the end of the log, the metadata records the new
//! directory, and while writers wait the copy gets the rest and replaces the log.
//!
//! Data is copied in steps on a thread of the lowest priority; the shard only plans them. A failed
//! step is retried, as a follower's fetch is. If the destination fails the move ends, if the source
//! fails it waits.

use std::rc::Rc;
use std::time::Duration;

use controller::directories::AssignedDirectory;
use controller::leadership::TopicIdPartition;
use controller::{Refusal, directories};
use engine::append::AppendError;
use engine::log::Log;
use engine::{CopyError, CopyPiece, CopyRead, ExchangeError, Read, ReadError, ReadFrom};
use protocol::error::ErrorCode;
use protocol::ids::{Offset, Uuid};

use super::{Move, slot};
use crate::clock;
use crate::metadata::change::Change;
use crate::moving::Moves;
use crate::partition::Held;
use crate::shard::{METADATA_SHARD, Shard};

/// If a step copies no more than this, the rest can be copied while writers wait.
const CLOSE_BYTES: usize = 256 << 10;
/// How often a throttled move checks the rate.
const PACE_INTERVAL: Duration = Duration::from_millis(100);
/// The size of a batch header. Batches with equal headers are taken as equal.
const HEADER_BYTES: u32 = 61;

/// Why a step of a move failed. The move is retried.
#[derive(Debug, thiserror::Error)]
enum MoveError {
    #[error("the log cannot be read: {}", .0.name())]
    Source(ErrorCode),
    #[error(transparent)]
    Copy(#[from] CopyError),
    #[error("the log has no records from offset {0} on")]
    Gap(Offset),
    #[error(transparent)]
    Exchange(#[from] ExchangeError),
    #[error("its directory cannot be recorded in the metadata: {}", .0.code.name())]
    Metadata(Refusal),
}

impl From<std::io::Error> for MoveError {
    fn from(error: std::io::Error) -> MoveError {
        MoveError::Copy(error.into())
    }
}

impl From<AppendError> for MoveError {
    fn from(error: AppendError) -> MoveError {
        MoveError::Copy(error.into())
    }
}

/// How close the copy is to its log after a step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CopyProgress {
    /// More has to be copied.
    Behind,
    /// Little or nothing is missing.
    Close,
    /// The move is over.
    Over,
}

/// What a step did to the copy.
enum Done {
    /// Appended this number of bytes.
    Copied(usize),
    /// Removed records. The copy continues at another offset.
    Restarted,
}

/// The threads on which a step runs.
#[derive(Clone, Copy)]
enum CopyPriority {
    /// In the background, at the configured rate.
    Background,
    /// Without delay, since writers wait.
    WritersWait,
}

/// Runs a move until it is done or cancelled.
pub(super) async fn carry_out(shard: Rc<Shard>, one: Rc<Move>, found_end: Option<Offset>) {
    let mut unchecked = found_end;
    let mut last_error = String::new();
    log_progress(&one, "moving a partition to another log directory");
    one.partition.wait_for_cleaning().await;
    if found_end.is_none() {
        note_cleaned_to(&shard, &one);
    }
    while !one.is_over() && !is_lost(&shard, &one) {
        let slot = slot::take(&shard).await;
        let result = advance(&shard, &one, &mut unchecked).await;
        drop(slot);
        if let Err(error) = result {
            let text = error.to_string();
            if text != last_error {
                tracing::warn!(
                    partition = %one.topic_partition(),
                    error = %text,
                    "could not continue moving a partition to another log directory; retrying"
                );
                last_error = text;
            }
            ring::timer::sleep(shard.live().replication.fetch_backoff.max(PACE_INTERVAL)).await;
        }
    }
    Moves::of(&shard).forget(&one);
    settle_assignment(&shard, &one).await;
}

/// The log is not compacted during the move, so the copy is as far compacted as the log is now.
fn note_cleaned_to(shard: &Shard, one: &Move) {
    if let Ok(cleaned_to) = one.partition.log().map(|log| log.cleaned_to())
        && let Some(mut copy) = one.take()
    {
        copy.copy_cleaned_to(cleaned_to);
        one.put_back(shard, copy);
    }
}

fn log_progress(one: &Move, message: &str) {
    tracing::info!(partition = %one.topic_partition(), directory = %one.to, "{message}");
}

/// Ends the move if the destination has failed. The copy is found again when the directory is back.
fn is_lost(shard: &Shard, one: &Move) -> bool {
    if !shard.node.directories.has_failed(one.to) {
        return false;
    }
    drop(one.take());
    one.done();
    log_progress(
        one,
        "cancelled the move of a partition: the log directory has failed",
    );
    true
}

async fn advance(
    shard: &Rc<Shard>,
    one: &Move,
    unchecked: &mut Option<Offset>,
) -> Result<(), MoveError> {
    if let Some(end) = *unchecked {
        check_found(shard, one, end).await?;
        *unchecked = None;
    }
    copy_until_close(shard, one).await?;
    let Some(mut copy) = one.take() else {
        return Ok(());
    };
    let (copy, flushed) = Moves::of(shard)
        .helpers(&shard.node)
        .run(move || {
            let flushed = copy.flush_blocking();
            (copy, flushed)
        })
        .await;
    one.put_back(shard, copy);
    flushed?;
    assign(shard, one, one.to)
        .await
        .map_err(MoveError::Metadata)?;
    copy_until_close(shard, one).await?;
    one.write_checkpoint(shard).await?;
    put_in_place(shard, one).await
}

async fn copy_until_close(shard: &Rc<Shard>, one: &Move) -> Result<(), MoveError> {
    loop {
        wait_for_pace(shard, one).await;
        match copy_step(shard, one, CopyPriority::Background).await? {
            CopyProgress::Behind => {}
            CopyProgress::Close | CopyProgress::Over => return Ok(()),
        }
    }
}

async fn wait_for_pace(shard: &Rc<Shard>, one: &Move) {
    while !one.is_over() {
        let rate = shard.live().replica_alter_log_dirs_io_max_bytes_per_second;
        let (limiter, now) = (&shard.node.move_rate, ring::timer::now());
        let wait = limiter
            .lock()
            .expect("lock poisoned")
            .delay(rate as f64, now);
        if wait.is_zero() {
            return;
        }
        ring::timer::sleep(wait.min(PACE_INTERVAL)).await;
    }
}

/// Copies the next batches, up to `replica.fetch.max.bytes` or one larger batch.
async fn copy_step(
    shard: &Rc<Shard>,
    one: &Move,
    priority: CopyPriority,
) -> Result<CopyProgress, MoveError> {
    let Some(mut copy) = one.take() else {
        return Ok(CopyProgress::Over);
    };
    let goal = one.partition.log().ok().map(|log| log.log_end_offset());
    let truncated_to = one.partition.take_truncated_to();
    let planned = match truncated_to.filter(|end| *end < copy.log_end_offset()) {
        Some(end) => Ok(Next::Truncate(end)),
        None => plan(shard, one, &mut copy),
    };
    let partition = one.topic_partition();
    let next = match planned {
        Ok(Next::Read(read)) => read.run().await.map(Next::Piece).map_err(MoveError::from),
        other => other,
    };
    let log_start = match one.partition.log() {
        Ok(log) => log.log_start_offset(),
        Err(error) => {
            one.put_back(shard, copy);
            return Err(MoveError::Source(error));
        }
    };
    let disk = copy.disk();
    let work = move || {
        let now = clock::now_ms();
        let done = match next {
            Err(error) => Err(error),
            Ok(Next::Piece(piece)) => match copy.copy_blocking(&piece, log_start, now) {
                Err(CopyError::DoesNotFit(at)) => {
                    tracing::warn!(%partition, offset = at.0, "restarting the copy: it does not match the log");
                    let begun = copy.restart_copy_at(log_start, now);
                    begun.map(|()| Done::Restarted).map_err(MoveError::from)
                }
                other => other.map(Done::Copied).map_err(MoveError::from),
            },
            Ok(Next::BeginAt(start)) => {
                let begun = copy.restart_copy_at(start, now);
                begun.map(|()| Done::Restarted).map_err(MoveError::from)
            }
            Ok(Next::Truncate(end)) => {
                let truncated = copy.truncate_copy_to(end, now);
                truncated.map(|()| Done::Restarted).map_err(MoveError::from)
            }
            Ok(Next::Nothing | Next::Read(_)) => Ok(Done::Copied(0)),
        };
        (copy, done)
    };
    let (copy, done) = match priority {
        CopyPriority::Background => Moves::of(shard).helpers(&shard.node).run(work).await,
        CopyPriority::WritersWait => disk.offload(ring::Work::Change, work).await,
    };
    one.put_back(shard, copy);
    match done? {
        Done::Restarted => Ok(CopyProgress::Behind),
        Done::Copied(bytes) => {
            let limiter = &shard.node.move_rate;
            limiter.lock().expect("lock poisoned").record(bytes as f64);
            // A step may also copy little because steps or segments are small.
            let is_complete = Some(one.seen.borrow().end) >= goal;
            Ok(match bytes > CLOSE_BYTES || (bytes > 0 && !is_complete) {
                true => CopyProgress::Behind,
                false => CopyProgress::Close,
            })
        }
    }
}

/// The next step of a copy.
enum Next {
    /// Nothing: the copy is complete.
    Nothing,
    /// Read batches from the log's files.
    Read(CopyRead),
    /// Append these batches, or a gap at the end of the log.
    Piece(CopyPiece),
    /// Restart at this offset: the log now begins after the end of the copy.
    BeginAt(Offset),
    /// Remove the records from this offset on, as a follower did with its log.
    Truncate(Offset),
}

fn plan(shard: &Shard, one: &Move, copy: &mut Log) -> Result<Next, MoveError> {
    let log = one.partition.log().map_err(MoveError::Source)?;
    let end = copy.log_end_offset();
    if !std::sync::Arc::ptr_eq(copy.config(), log.config()) {
        copy.set_config(log.config().clone());
    }
    if end == log.log_end_offset() {
        return Ok(Next::Nothing);
    }
    let config = log.config();
    let bytes_max = shard.live().replication.fetch_bytes_max as u32;
    match log.read_for_copy(end, bytes_max.clamp(1, config.segment_bytes_max)) {
        Ok(read) => Ok(Next::Read(read)),
        Err(ReadError::OffsetOutOfRange { log_start, .. }) => Ok(Next::BeginAt(log_start)),
    }
}

/// Compares the copy of an earlier process with the log as it was opened, and restarts the copy if
/// they differ: the log may have lost its end in a power failure, or may have been compacted.
async fn check_found(shard: &Rc<Shard>, one: &Move, log_end: Offset) -> Result<(), MoveError> {
    let helpers = Moves::of(shard).helpers(&shard.node);
    let Some(mut copy) = one.take() else {
        return Ok(());
    };
    let truncated = move || {
        let truncated = copy.truncate_copy_to(log_end, clock::now_ms());
        (copy, truncated)
    };
    let (mut copy, truncated) = helpers.run(truncated).await;
    let is_of_log = match truncated {
        Ok(()) => is_of_log(one, &copy).await,
        Err(error) => Err(error.into()),
    };
    let start = one.partition.log().map(|log| log.log_start_offset());
    let done = match (is_of_log, start) {
        (Ok(true), _) => Ok(()),
        (Err(error), _) => Err(error),
        (Ok(false), Err(error)) => Err(MoveError::Source(error)),
        (Ok(false), Ok(start)) => {
            log_progress(
                one,
                "restarting the copy of a partition: it does not match the log",
            );
            let begin = move || {
                let begun = copy.restart_copy_at(start, clock::now_ms());
                (copy, begun.map_err(MoveError::from))
            };
            let (back, begun) = helpers.run(begin).await;
            copy = back;
            begun
        }
    };
    one.put_back(shard, copy);
    done
}

/// Whether the log contains the copy's last batch and both are compacted up to the same offset.
async fn is_of_log(one: &Move, copy: &Log) -> Result<bool, MoveError> {
    let last = copy.log_end_offset() - 1;
    let in_copy = header_of(copy, last);
    let in_log = {
        let log = one.partition.log().map_err(MoveError::Source)?;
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

fn header_of(log: &Log, offset: Offset) -> Option<Read> {
    let from = ReadFrom {
        offset,
        upper_bound: log.log_end_offset(),
        bytes_max: HEADER_BYTES,
        min_one_batch: false,
    };
    log.read(from).ok()
}

/// Holds back the writers, completes the copy and replaces the log with it.
async fn put_in_place(shard: &Rc<Shard>, one: &Move) -> Result<(), MoveError> {
    let Some(held) = one.partition.hold().await else {
        return Ok(()); // The partition is being removed, which also ends the move.
    };
    let began = ring::timer::now();
    let end = held.log().log_end_offset();
    loop {
        let copied_to = one.seen.borrow().end;
        let is_complete = copied_to == end;
        if is_complete && !one.partition.is_truncated() {
            break;
        }
        if copy_step(shard, one, CopyPriority::WritersWait).await? == CopyProgress::Over {
            return Ok(());
        }
        if !is_complete && one.seen.borrow().end == copied_to {
            return Err(MoveError::Gap(copied_to));
        }
    }
    let Some(copy) = one.take() else {
        return Ok(());
    };
    let (copy, durable) = make_durable(&held, copy).await;
    if let Err(error) = durable {
        one.put_back(shard, copy);
        return Err(error.into());
    }
    let from = shard.node.directories.id_of(&held.log());
    let exchange = held.log().start_exchange(&copy);
    // It needs both disks, so it must not hold up the threads of either.
    match ring::offload_concurrent(move || exchange.run_blocking()).await {
        Ok(exchanged) => {
            let (old, removal) = held.put_in_place(copy, exchanged);
            one.done();
            let held_ms = (ring::timer::now() - began).as_secs_f64() * 1000.0;
            tracing::info!(
                partition = %one.topic_partition(),
                directory = %one.to,
                writers_waited_ms = format_args!("{held_ms:.1}"),
                "moved a partition to another log directory"
            );
            shard.node.directories.forget(from);
            ring::spawn(async move {
                old.disk()
                    .offload(ring::Work::LowPriority, move || drop(old))
                    .await;
                removal.run().await;
            });
            Ok(())
        }
        Err(error) => {
            if matches!(error, ExchangeError::HalfDone(_)) {
                held.log().fail_exchange(&error);
            }
            one.put_back(shard, copy);
            Err(error.into())
        }
    }
}

/// Flushes the copy at least as far as the log is flushed.
async fn make_durable(held: &Held, mut copy: Log) -> (Log, Result<(), AppendError>) {
    if copy.recovery_point() >= held.log().recovery_point() {
        return (copy, Ok(()));
    }
    copy.disk()
        .offload(ring::Work::Slow, move || {
            let flushed = copy.flush_blocking();
            (copy, flushed)
        })
        .await
}

/// Records in the metadata that the replica is in `directory`.
async fn assign(shard: &Rc<Shard>, one: &Move, directory: Uuid) -> Result<(), Refusal> {
    let broker = shard.node.broker_id;
    let partition = TopicIdPartition {
        topic: one.partition.key.topic_id,
        index: one.partition.key.partition,
    };
    let assignment = [AssignedDirectory {
        partition,
        directory,
    }];
    let change = Change::new(move |image| Ok(directories::assign(image, broker, &assignment)));
    shard.ask(METADATA_SHARD, change).await
}

/// Corrects the directory in the metadata after a cancelled move.
async fn settle_assignment(shard: &Rc<Shard>, one: &Move) {
    let key = one.partition.key;
    let image = shard.image();
    let topic = image.topic_by_id(key.topic_id);
    let partition = topic.and_then(|topic| topic.partition(key.partition));
    let recorded =
        partition.and_then(|found| directories::directory_of(found, shard.node.broker_id));
    let is_in = match one.partition.log() {
        Ok(log) => shard.node.directories.id_of(&log),
        Err(_) => return,
    };
    let is_moving_on = Moves::of(shard).find(&key).is_some();
    if (recorded == Some(one.to) || is_in == one.to)
        && recorded != Some(is_in)
        && !is_moving_on
        && let Err(refusal) = assign(shard, one, is_in).await
    {
        let reason = refusal.code.name();
        tracing::warn!(
            partition = %one.topic_partition(),
            error = reason,
            "could not record the log directory of a partition in the metadata; retrying at the next start"
        );
    }
}
