//! Reads partitions for a fetch on the shard that owns them. The results refer to slices of the logs. A fetch
//! that has to wait leaves a watcher at each partition; `partition/pending_fetches` wakes it.
//!
//! A consumer reads below the high watermark, and with read_committed below the last stable offset; at a
//! follower these are the ones that it knows. A follower reads everything, and its fetch offset reports to
//! the leader what it has replicated.

use std::io;
use std::rc::Rc;

use engine::log::Log;
use engine::{AbortedLookup, AbortedTransaction, LogSlice, Read, ReadFrom};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};
use replication::{EpochEnd, FetchPosition, FollowerFetch, diverging_end};

use crate::config::topic_log::Conversion;
use crate::partition::following::end_of;
use crate::partition::watch::Watch;
use crate::partition::{Partition, PartitionKey, kafka_error};
use crate::routing::isr_changes::IsrChanges;
use crate::routing::readable_replicas::ReadableReplicas;
use crate::routing::throttling::is_held_back;
use crate::routing::waits::FetchWaits;
use crate::routing::watches::{Ticket, Watches};
use crate::shard::Shard;
use crate::shard::mail::{AnswerSender, Question};

/// The isolation level of a fetch (KIP-98).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// Below the high watermark.
    ReadUncommitted,
    /// Below the last stable offset.
    ReadCommitted,
    /// To the end of the leader's log: for followers.
    LogEnd,
    /// To the end of this replica's log, whichever broker leads: for tools that compare replicas.
    OwnLogEnd,
}

/// The follower that sends a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Follower {
    pub broker: BrokerId,
    /// The registration of the process that fetches; -1 if the request has none.
    pub broker_epoch: BrokerEpoch,
}

/// A fetch may read several times until it has enough.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attempt {
    /// The fetch has just arrived.
    First,
    /// The fetch has waited for more bytes.
    Repeated,
}

/// One partition of a fetch.
#[derive(Debug, Clone)]
pub struct ReadPart {
    pub key: PartitionKey,
    /// The first offset to return.
    pub fetch_offset: Offset,
    /// The client's current leader epoch, or -1 (KIP-320).
    pub current_leader_epoch: LeaderEpoch,
    /// The epoch of the record before `fetch_offset`, -1 for none (KIP-595).
    pub last_fetched_epoch: LeaderEpoch,
    /// The log start offset of the fetching follower; -1 for a consumer.
    pub log_start_offset: Offset,
    /// The byte limit of this partition.
    pub max_bytes: usize,
}

/// Whether the first batch is returned although it exceeds the limits (KIP-74).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FirstBatch {
    /// It is returned whole, so that the client makes progress.
    Whole,
    /// It is truncated at the limits, as other batches are (fetch versions below 3).
    Limited,
}

/// The formats and codecs that a client supports, by the version of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientSupports {
    /// Record batches. Other clients need down-conversion to older formats.
    pub batches: bool,
    /// Zstandard (KIP-110).
    pub zstd: bool,
}

/// One fetch's partitions on one shard, in the order of the request.
pub struct ReadQuestion {
    pub parts: Vec<ReadPart>,
    pub isolation: Isolation,
    /// The follower that fetches; `None` for a consumer.
    pub follower: Option<Follower>,
    /// The replicas that may serve the fetch.
    pub replicas: ReadableReplicas,
    /// Whether the partitions are read again.
    pub attempt: Attempt,
    /// The formats that the client supports.
    pub supports: ClientSupports,
    /// The byte limit of the response. Each partition is read as if it were the only one.
    pub max_bytes: usize,
    /// Whether each partition's first batch ignores the limits.
    pub first_batch: FirstBatch,
    /// The fetch to wake if fewer bytes are available now, after that number of new ones.
    pub watch: Option<(Ticket, u64)>,
}

/// The result of reading a partition.
#[derive(Debug)]
pub struct PartRead {
    /// NONE, or the reason why nothing is returned.
    pub error: ErrorCode,
    /// Offset bounds; -1 with an error.
    pub high_watermark: Offset,
    /// See [`Partition::last_stable_offset`].
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    /// Later records are not returned.
    pub upper_bound: Offset,
    /// The largest epoch that the client's log shares with the leader's, and its end offset, if the
    /// logs diverge.
    pub diverging: Option<EpochEnd>,
    /// The follower to read from instead.
    pub nearer_replica: Option<BrokerId>,
    /// With read_committed, the aborted transactions whose records the client has to skip.
    pub aborted: Option<Vec<AbortedTransaction>>,
    /// The bytes that count for `min.bytes`: those up to the partition's limit, also if they exceed the limit
    /// of the response. The maximum if there are later segments.
    pub available_bytes: u64,
    /// Whether the records count for the limit of throttled partitions.
    pub is_throttled: bool,
    pub slice: Option<LogSlice>,
    /// The records in the format of an old client, instead of the slice.
    pub converted: Option<Vec<u8>>,
}

impl PartRead {
    /// The result for a partition that cannot be read.
    pub fn failed(error: ErrorCode) -> PartRead {
        PartRead {
            error,
            high_watermark: Offset(-1),
            last_stable_offset: Offset(-1),
            log_start_offset: Offset(-1),
            upper_bound: Offset(-1),
            diverging: None,
            nearer_replica: None,
            aborted: None,
            available_bytes: 0,
            is_throttled: false,
            slice: None,
            converted: None,
        }
    }

    /// Adds the records.
    fn with(self, slice: LogSlice) -> PartRead {
        PartRead {
            slice: (!slice.is_empty()).then_some(slice),
            ..self
        }
    }

    /// The size of the records.
    pub fn bytes(&self) -> usize {
        self.slice.as_ref().map_or(0, |slice| slice.len as usize)
    }

    /// Whether the result is returned at once, without waiting for `max.wait.ms`.
    pub fn is_urgent(&self) -> bool {
        let is_sent_on = self.nearer_replica.is_some();
        self.error != ErrorCode::None || self.diverging.is_some() || is_sent_on
    }
}

impl Question for ReadQuestion {
    type Answer = Vec<PartRead>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Vec<PartRead>>) {
        // The watcher is registered before the read, so that bytes which arrive during a read from disk are
        // counted.
        let watch = self.watch.map(|watch| self.begin_watch(shard, watch));
        Reading::new(self, watch).run(shard, |_, reads| done.put(reads));
    }
}

/// Wakes the fetch of `ticket` after `needed` more bytes.
pub(super) fn watch_for(shard: &Rc<Shard>, (ticket, needed): (Ticket, u64)) -> Rc<Watch> {
    let here = shard.clone();
    Watch::new(needed, move || {
        here.post_to(ticket.home, move |home| {
            home.part::<FetchWaits>().wake(ticket.number)
        });
    })
}

impl ReadQuestion {
    fn begin_watch(&self, shard: &Rc<Shard>, (ticket, needed): (Ticket, u64)) -> Rc<Watch> {
        let watch = watch_for(shard, (ticket, needed));
        for part in &self.parts {
            match (shard.partition(&part.key), self.isolation) {
                (None, _) => {}
                (Some(partition), _) if is_held_back(shard, &partition, self.follower) => {}
                (Some(partition), Isolation::LogEnd | Isolation::OwnLogEnd) => {
                    partition.watch_appends(watch.clone())
                }
                (Some(partition), _) => partition.watch(watch.clone()),
            }
        }
        shard.part::<Watches>().add(ticket, watch.clone());
        watch
    }
}

/// See [`PartRead::available_bytes`].
fn available_in(part: &ReadPart, read: &PartRead) -> u64 {
    match &read.slice {
        None => 0,
        Some(slice) if slice.segment_end < read.upper_bound => u64::MAX,
        Some(slice) => u64::from(slice.available_bytes).min(part.max_bytes as u64),
    }
}

/// The sum over all partitions of a fetch, see [`PartRead::available_bytes`].
pub fn available_bytes(reads: &[PartRead]) -> u64 {
    let available = reads.iter().map(|read| read.available_bytes);
    available.fold(0, u64::saturating_add)
}

/// The read of a partition: what is known from memory, and the lookups that need file access.
struct Planned {
    answer: PartRead,
    records: Option<Read>,
    aborted: Option<AbortedLookup>,
}

/// A fetch in progress on one shard. Its partitions are read one after another.
pub(super) struct Reading {
    question: ReadQuestion,
    watch: Option<Rc<Watch>>,
    reads: Vec<PartRead>,
}

impl Reading {
    /// `watch` gets the number of bytes that are found.
    pub(super) fn new(question: ReadQuestion, watch: Option<Rc<Watch>>) -> Reading {
        Reading {
            watch,
            reads: Vec::with_capacity(question.parts.len()),
            question,
        }
    }

    /// Reads all partitions, and passes them to `done` with their results.
    pub(super) fn run(
        mut self,
        shard: &Rc<Shard>,
        done: impl FnOnce(Vec<ReadPart>, Vec<PartRead>) + 'static,
    ) {
        match self.read_warm(shard) {
            None => self.finish(done),
            Some(cold) => {
                let shard = shard.clone();
                ring::spawn(async move {
                    self.read_rest(&shard, cold).await;
                    self.finish(done);
                });
            }
        }
    }

    /// Reads partitions until one needs file access, and returns that one.
    fn read_warm(&mut self, shard: &Shard) -> Option<Planned> {
        while let Some(part) = self.question.parts.get(self.reads.len()) {
            match self.question.serve_part(shard, part) {
                Err(error) => self.push(PartRead::failed(error)),
                Ok(planned) if planned.is_warm() => self.push(planned.answer),
                Ok(cold) => return Some(cold),
            }
        }
        None
    }

    /// Reads a partition that needs file access, and all after it.
    async fn read_rest(&mut self, shard: &Shard, cold: Planned) {
        let mut next = Some(cold);
        while let Some(cold) = next {
            let read = cold.run().await;
            self.push(read.unwrap_or_else(|error| PartRead::failed(kafka_error::of_io(&error))));
            next = self.read_warm(shard);
        }
    }

    fn push(&mut self, read: PartRead) {
        let part = &self.question.parts[self.reads.len()];
        let available_bytes = available_in(part, &read);
        self.reads.push(PartRead {
            available_bytes,
            ..read
        });
    }

    fn finish(self, done: impl FnOnce(Vec<ReadPart>, Vec<PartRead>)) {
        if let Some(watch) = self.watch {
            match self.reads.iter().any(PartRead::is_urgent) {
                true => watch.cancel(),
                false => watch.found(available_bytes(&self.reads)),
            }
        }
        done(self.question.parts, self.reads);
    }
}

impl ReadQuestion {
    /// The steps of a fetch of one partition. The records are included if their position is in memory.
    fn serve_part(&self, shard: &Shard, part: &ReadPart) -> Result<Planned, ErrorCode> {
        let partition = shard.hosted(&part.key)?;
        self.check_role(&partition, part)?;
        check_format(partition.conversion(), self.supports)?;
        let mut answer = bounds(&partition, self.isolation)?;
        answer.nearer_replica = self.nearer_replica(&partition, part);
        if answer.nearer_replica.is_some() {
            return Ok(Planned::warm(answer));
        }
        let log = partition.log()?;
        answer.diverging = find_divergence(&log, part)?;
        if answer.diverging.is_some() {
            return Ok(Planned::warm(answer));
        }
        let mut planned = self.plan_read(&log, part, answer)?;
        drop(log);
        match (self.follower, self.attempt) {
            (None, _) => partition.on_sent(planned.answer.upper_bound),
            (Some(follower), Attempt::First) => {
                let log_start = planned.answer.log_start_offset;
                commit_replicated(shard, &partition, follower, part, log_start);
                // The high watermark may have moved just now.
                planned.answer = bounds(&partition, self.isolation)?;
            }
            (Some(_), Attempt::Repeated) => {}
        }
        if is_held_back(shard, &partition, self.follower) {
            return Ok(Planned::warm(planned.answer));
        }
        planned.answer.is_throttled = self.follower.is_some() && partition.is_throttled();
        Ok(planned.skip_empty_lookup().use_ready_records())
    }

    fn plan_read(
        &self,
        log: &Log,
        part: &ReadPart,
        answer: PartRead,
    ) -> Result<Planned, ErrorCode> {
        let from = ReadFrom {
            offset: part.fetch_offset,
            upper_bound: answer.upper_bound,
            bytes_max: u32::try_from(part.max_bytes.min(self.max_bytes)).unwrap_or(u32::MAX),
            min_one_batch: self.first_batch == FirstBatch::Whole,
        };
        let read = log.read(from);
        Ok(Planned {
            records: Some(read.map_err(|error| kafka_error::of_read(&error))?),
            aborted: (self.isolation == Isolation::ReadCommitted)
                .then(|| log.aborted_transactions(part.fetch_offset, answer.upper_bound)),
            answer,
        })
    }
}

/// See [`PartRead::diverging`].
fn find_divergence(log: &Log, part: &ReadPart) -> Result<Option<EpochEnd>, ErrorCode> {
    let position = FetchPosition {
        leader_epoch: part.current_leader_epoch,
        log_start: part.log_start_offset,
        start: part.fetch_offset,
        last_epoch: part.last_fetched_epoch,
    };
    let range = log.log_start_offset()..log.log_end_offset();
    diverging_end(&position, range, |epoch| end_of(log, epoch))
}

impl Planned {
    fn warm(answer: PartRead) -> Planned {
        Planned {
            answer,
            records: None,
            aborted: None,
        }
    }

    fn is_warm(&self) -> bool {
        self.records.is_none() && self.aborted.is_none()
    }

    /// Skips the lookup of aborted transactions if there are none in this range, as in most logs.
    fn skip_empty_lookup(mut self) -> Planned {
        if self.aborted.take_if(|look_up| look_up.is_empty()).is_some() {
            self.answer.aborted = Some(Vec::new());
        }
        self
    }

    /// Completes the result if the records are found and no transactions have to be looked up.
    fn use_ready_records(self) -> Planned {
        match (self.records, &self.aborted) {
            (Some(Read::Ready(slice)), None) => Planned::warm(self.answer.with(slice)),
            (records, _) => Planned { records, ..self },
        }
    }

    async fn run(self) -> io::Result<PartRead> {
        let mut answer = self.answer;
        let Some(records) = self.records else {
            return Ok(answer);
        };
        let slice = records.run().await?;
        if let Some(look_up) = self.aborted {
            // If a segment was compacted, the records may come from a later one.
            answer.aborted = Some(look_up.below(slice.segment_end).run().await?);
        }
        Ok(answer.with(slice))
    }
}

/// The offsets of a partition, without records.
fn bounds(partition: &Partition, isolation: Isolation) -> Result<PartRead, ErrorCode> {
    let high_watermark = partition.high_watermark();
    let last_stable_offset = partition.last_stable_offset()?;
    let log_start_offset = partition.log()?.log_start_offset();
    Ok(PartRead {
        error: ErrorCode::None,
        high_watermark,
        last_stable_offset,
        log_start_offset,
        upper_bound: match isolation {
            Isolation::ReadUncommitted => high_watermark,
            Isolation::ReadCommitted => last_stable_offset,
            Isolation::LogEnd | Isolation::OwnLogEnd => partition.written_end()?,
        },
        diverging: None,
        nearer_replica: None,
        aborted: None,
        available_bytes: 0,
        is_throttled: false,
        slice: None,
        converted: None,
    })
}

/// The follower has the records below the offset that it fetches from. That may advance the high watermark,
/// acknowledge producers, and let the follower join the ISR. This log begins at `log_start`.
fn commit_replicated(
    shard: &Shard,
    partition: &Partition,
    follower: Follower,
    part: &ReadPart,
    log_start: Offset,
) {
    let fetch = FollowerFetch {
        broker: follower.broker,
        broker_epoch: follower.broker_epoch,
        log_start: part.log_start_offset,
        log_end: part.fetch_offset,
        at: ring::timer::now(),
    };
    partition.on_replica_progress(|leader| {
        leader.on_follower_fetch(&fetch, log_start);
    });
    shard.part::<IsrChanges>().collect(partition);
}

/// Checks that the client supports the topic's compression, and that records may be converted if it
/// does not support batches.
fn check_format(conversion: Conversion, supports: ClientSupports) -> Result<(), ErrorCode> {
    if conversion.needs_zstd && !supports.zstd {
        return Err(ErrorCode::UnsupportedCompressionType);
    }
    if !conversion.is_enabled && !supports.batches {
        return Err(ErrorCode::UnsupportedVersion);
    }
    Ok(())
}
