//! Reads a log on several threads, and passes the records that match to a printer or to a summary.
//!
//! How a transaction ends is known only later in the log. So a search that needs outcomes begins without them. At
//! the first transactional batch it stops, has `outcomes` read ahead from there, and then goes on. A log without
//! transactions is thus read once.

use std::io;
use std::ops::{ControlFlow, RangeInclusive};

use engine::TopicPartition;
use engine::verify::{Batch, Finding, Kind};
use protocol::batch::{
    BATCH_OVERHEAD, BatchHeader, BatchView, Compression, MAGIC_AT, RecordHeaders, RecordView,
    TimestampType,
};
use protocol::ids::TimestampMs;
use protocol::legacy_record_set;

use crate::filter::record_bytes;
use crate::in_order::{self, Results};
use crate::outcomes::Outcomes;
use crate::period::Period;
use crate::pieces::{Piece, Pieces, useful_threads};
use crate::summary::{Counts, Summary};
use crate::{Bounds, FieldDecoder, Filter, Log, Outcome, Segment};

/// The records of one batch after decompression.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
/// A thread passes its lines on when they have this size.
const LINES_BYTES: usize = 256 << 10;
const PROGRESS_BYTES: u64 = 16 << 20;

/// What is searched for in the logs of one topic.
pub struct Search<'a> {
    /// Offsets and timestamps.
    pub bounds: &'a Bounds,
    /// The times that stand for a range of offsets in each log, as in Kafka's `offsetsForTimes`.
    pub period: &'a RangeInclusive<i64>,
    /// The other conditions.
    pub filter: &'a Filter,
    /// Decodes keys and values for the filter and the summary.
    pub decoder: &'a FieldDecoder<'a>,
    /// The most threads that read.
    pub threads: usize,
}

/// What a search reports, in the order of the log.
pub enum Event<'a> {
    /// Whole lines of the printer about a segment.
    Lines(&'a Segment, &'a [u8]),
    /// Damage, or a note.
    Finding(&'a Finding),
    /// The period has ended before the offset `end`, although the timestamp at `offset` is within it.
    Straggler {
        /// The first record after the period.
        end: i64,
        /// A record shortly after that.
        offset: i64,
    },
    /// The position in the log's bytes. It goes back after the search has read ahead.
    Progress(u64),
}

type Report<'a> = &'a mut dyn FnMut(Event<'_>) -> io::Result<()>;

/// What is printed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// The batches that have a matching record.
    Batches,
    /// These batches, each with its matching records.
    Records,
}

/// A batch, or a message of format 0 or 1, with a valid CRC.
pub struct FoundBatch<'a> {
    /// Its partition.
    pub name: Option<&'a TopicPartition>,
    /// Its segment.
    pub segment: &'a Segment,
    /// Its position there.
    pub position: u64,
    /// Its header.
    pub header: &'a BatchHeader,
    /// Its bytes, with the header.
    pub bytes: &'a [u8],
    /// Known if the search needs outcomes, except for control batches.
    pub outcome: Option<Outcome>,
}

/// Writes whole lines for what a search has found. Several threads call it.
pub trait Printer: Sync {
    /// Called before the first matching record of a batch.
    fn batch(&self, batch: &FoundBatch<'_>, out: &mut Vec<u8>) -> io::Result<()>;
    /// Called for each matching record.
    fn record(
        &self,
        batch: &FoundBatch<'_>,
        record: &RecordView<'_>,
        out: &mut Vec<u8>,
    ) -> io::Result<()>;
}

#[derive(Clone, Copy)]
enum Goal<'a> {
    Print(&'a dyn Printer, Unit),
    Summarize,
}

/// One reading of a log.
struct Pass<'a> {
    search: &'a Search<'a>,
    log: &'a Log<'a>,
    goal: Goal<'a>,
    bounds: Bounds,
    outcomes: Option<Outcomes>,
}

/// The state of one thread.
#[derive(Default)]
struct Worker {
    decompressed: Vec<u8>,
    lines: Vec<u8>,
    counts: Counts,
}

enum Message<'a> {
    Lines(&'a Segment, Vec<u8>),
    /// With its position in the log's bytes.
    Finding(u64, Finding),
    Progress(u64),
    /// The outcome of the batch at this offset is needed.
    Undecided(i64),
    Failed(io::Error),
}

impl<'a> FoundBatch<'a> {
    pub(crate) fn new(
        log: &'a Log<'_>,
        segment: &'a Segment,
        batch: &'a Batch,
        bytes: &'a [u8],
    ) -> Self {
        Self {
            name: log.name.as_ref(),
            segment,
            position: batch.position,
            header: &batch.header,
            bytes,
            outcome: None,
        }
    }

    /// Its format: 2, or less for a message from before Kafka 0.11.
    pub fn magic(&self) -> i8 {
        self.bytes[MAGIC_AT] as i8
    }

    /// Kafka's name for the source of its timestamps.
    pub fn timestamp_type(&self) -> &'static str {
        match (self.magic(), self.header.attributes.timestamp_type()) {
            (0, _) => "NoTimestampType",
            (_, TimestampType::CreateTime) => "CreateTime",
            (_, TimestampType::LogAppendTime) => "LogAppendTime",
        }
    }

    /// Its codec.
    pub fn compression(&self) -> Compression {
        (self.header.attributes.compression()).unwrap_or(Compression::None)
    }

    /// Returns the size that the batch would have without compression, or why a record cannot be read.
    #[inline]
    pub(crate) fn for_each_record(
        &self,
        decompressed: &mut Vec<u8>,
        mut each: impl FnMut(&RecordView<'_>),
    ) -> Result<u64, String> {
        if self.magic() < 2 {
            let mut bytes = 0;
            let read = legacy_record_set::read(self.bytes, DECOMPRESSED_BYTES_MAX, &mut |it| {
                let record = RecordView {
                    offset: it.offset,
                    timestamp: it.timestamp.unwrap_or(TimestampMs::NONE),
                    key: it.key,
                    value: it.value,
                    headers: RecordHeaders::default(),
                };
                // The other fields of a message, of which format 0 lacks the timestamp.
                bytes += record_bytes(&record) + if it.magic == 0 { 26 } else { 34 };
                each(&record);
            });
            return read.map(|()| bytes).map_err(|it| it.to_string());
        }
        let (header, bytes) = (*self.header, self.bytes);
        let records = BatchView { header, bytes }.records_in(decompressed, DECOMPRESSED_BYTES_MAX);
        for record in records.map_err(|it| it.to_string())?.with_any_offsets() {
            each(&record.map_err(|it| it.to_string())?);
        }
        Ok(match self.compression() {
            Compression::None => bytes.len(),
            _ => BATCH_OVERHEAD + decompressed.len(),
        } as u64)
    }

    /// A producer can send such a batch with a right CRC.
    pub(crate) fn malformed(&self, cause: &str) -> Finding {
        let (first, producer) = (self.header.base_offset, self.header.producer_id);
        Finding {
            kind: Kind::Bytes,
            file: self.segment.path.clone(),
            bytes: self.position..self.position + self.bytes.len() as u64,
            lost: Default::default(),
            cause: format!(
                "the batch at offset {first} of producer {producer} cannot be read: {cause}"
            ),
        }
    }
}

impl Search<'_> {
    /// Reports the lines of `printer` for what matches. An error of `report` ends the search.
    pub fn print(
        &self,
        log: &Log<'_>,
        printer: &dyn Printer,
        unit: Unit,
        report: Report<'_>,
    ) -> io::Result<()> {
        self.run(log, Goal::Print(printer, unit), report).map(drop)
    }

    /// Adds what matches to `summary`.
    pub fn summarize(
        &self,
        log: &Log<'_>,
        summary: &mut Summary,
        report: Report<'_>,
    ) -> io::Result<()> {
        summary.add(log, self.run(log, Goal::Summarize, report)?);
        Ok(())
    }

    fn run(&self, log: &Log<'_>, goal: Goal<'_>, report: Report<'_>) -> io::Result<Counts> {
        let (mut reported_to, mut unknown_from) = (0, None);
        let period = Period::find(log, self.period, self.bounds, &mut |position, finding| {
            reported_to = position + 1;
            report(Event::Finding(finding))
        })?;
        let Some(Period { offsets, straggler }) = period else {
            return Ok(Counts::default());
        };
        let (mut first, last) = (*offsets.start(), *offsets.end());
        if let Some(offset) = straggler {
            report(Event::Straggler {
                end: last + 1,
                offset,
            })?;
        }
        if offsets.is_empty() {
            return Ok(Counts::default());
        }
        let threads = self.threads.clamp(1, useful_threads(log));
        let mut workers = Vec::from_iter((0..threads).map(|_| Worker::default()));
        let mut pass = Pass {
            search: self,
            log,
            goal,
            bounds: Bounds {
                offsets,
                ..self.bounds.clone()
            },
            outcomes: None,
        };
        loop {
            if let Some(from) = unknown_from {
                let progress = &mut |bytes| report(Event::Progress(bytes));
                let outcomes =
                    Outcomes::read(log, from..=last, self.bounds.skipping, threads, progress)?;
                pass.bounds.offsets = first..=outcomes.last_offset;
                pass.outcomes = Some(outcomes);
            }
            (workers, unknown_from) = pass.run(workers, &mut reported_to, report)?;
            match (unknown_from, goal) {
                // The threads have counted pieces beyond that offset.
                (Some(_), Goal::Summarize) => workers.fill_with(Worker::default),
                (Some(offset), Goal::Print(..)) => first = first.max(offset),
                (None, _) if *pass.bounds.offsets.end() < last => {
                    first = pass.bounds.offsets.end() + 1;
                    unknown_from = Some(first);
                }
                (None, _) => break,
            }
        }
        let counts = workers.into_iter().map(|it| it.counts);
        Ok(counts.reduce(Counts::merged).unwrap_or_default())
    }
}

impl Pass<'_> {
    /// Returns the offset at which it has stopped for lack of outcomes. Damage before `reported_to` is not
    /// reported again.
    fn run(
        &self,
        workers: Vec<Worker>,
        reported_to: &mut u64,
        report: Report<'_>,
    ) -> io::Result<(Vec<Worker>, Option<i64>)> {
        let pieces = Pieces::new(self.log, &self.bounds);
        let known_to = *reported_to;
        let (workers, flow) = in_order::run(
            workers,
            pieces,
            |worker, piece, results| {
                let read = piece.and_then(|piece| self.read(worker, &piece, results));
                results.send(read.unwrap_or_else(Message::Failed));
            },
            |message| {
                let reported = match message {
                    Message::Lines(segment, lines) => report(Event::Lines(segment, &lines)),
                    Message::Finding(position, _) if position < known_to => Ok(()),
                    Message::Finding(position, finding) => {
                        *reported_to = position + 1;
                        report(Event::Finding(&finding))
                    }
                    Message::Progress(bytes) => report(Event::Progress(bytes)),
                    Message::Undecided(offset) => return ControlFlow::Break(Ok(offset)),
                    Message::Failed(error) => Err(error),
                };
                reported.map_or_else(|it| ControlFlow::Break(Err(it)), ControlFlow::Continue)
            },
        )?;
        Ok((workers, flow.break_value().transpose()?))
    }

    /// Returns the last message about the piece, and sends those before it.
    fn read<'p>(
        &self,
        worker: &mut Worker,
        piece: &Piece<'p>,
        results: &Results<'_, Message<'p>>,
    ) -> io::Result<Message<'p>> {
        let mut last = Message::Progress(piece.bytes_before + piece.bytes.end);
        let mut progress_at = piece.bytes.start + PROGRESS_BYTES;
        let send_lines = |lines: &mut Vec<u8>| {
            if !lines.is_empty() {
                results.send(Message::Lines(piece.segment, std::mem::take(lines)));
            }
        };
        let read = piece.read(|entry| {
            let finding = match entry {
                Ok((batch, bytes)) => {
                    if batch.position >= progress_at {
                        progress_at += PROGRESS_BYTES;
                        results.send(Message::Progress(piece.bytes_before + batch.position));
                    }
                    match self.select(piece.segment, batch, bytes) {
                        Ok(Some(found)) => self
                            .visit(worker, &found, &send_lines)
                            .err()
                            .map(|it| found.malformed(&it)),
                        Ok(None) => None,
                        Err(offset) => {
                            last = Message::Undecided(offset);
                            return ControlFlow::Break(());
                        }
                    }
                }
                Err(finding) => Some(finding),
            };
            if let Some(finding) = finding {
                send_lines(&mut worker.lines);
                results.send(Message::Finding(
                    piece.bytes_before + finding.bytes.start,
                    finding,
                ));
            }
            match results.is_stopped() {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        });
        send_lines(&mut worker.lines);
        read.map(|_| last)
    }

    /// Applies the conditions on batches. The error is the offset of a batch whose outcome is not known.
    fn select<'b>(
        &'b self,
        segment: &'b Segment,
        batch: &'b Batch,
        bytes: &'b [u8],
    ) -> Result<Option<FoundBatch<'b>>, i64> {
        let (header, filter) = (&batch.header, self.search.filter);
        if !self.bounds.overlap(header) || !filter.may_want(header) {
            return Ok(None);
        }
        let needs_outcome = matches!(self.goal, Goal::Summarize) || !filter.outcomes.is_empty();
        let outcome = match &self.outcomes {
            _ if !needs_outcome || header.attributes.is_control() => None,
            _ if !header.attributes.is_transactional() => Some(Outcome::None),
            Some(outcomes) => Some(outcomes.of(header)),
            None => return Err(header.base_offset.0),
        };
        let found = FoundBatch {
            outcome,
            ..FoundBatch::new(self.log, segment, batch, bytes)
        };
        Ok(outcome
            .is_none_or(|it| filter.wants_outcome(it))
            .then_some(found))
    }

    /// Applies the conditions on records. The error says why they cannot be read.
    fn visit(
        &self,
        worker: &mut Worker,
        batch: &FoundBatch<'_>,
        send_lines: &dyn Fn(&mut Vec<u8>),
    ) -> Result<(), String> {
        let Search {
            filter, decoder, ..
        } = self.search;
        let Worker {
            decompressed,
            lines,
            counts,
        } = worker;
        let (header, mut matches, mut printed) = (batch.header, 0, Ok(()));
        let mut print = |write: &dyn Fn(&mut Vec<u8>) -> io::Result<()>| {
            if printed.is_ok() {
                printed = write(lines);
            }
            if lines.len() >= LINES_BYTES {
                send_lines(lines);
            }
        };
        // Compaction leaves batches without records, which match by their header.
        let is_wanted_empty = header.records_count == 0
            && !filter.reads_content()
            && self.bounds.times.contains(&header.max_timestamp.0);
        let read = batch.for_each_record(decompressed, |record| {
            if !self.bounds.contain(record.offset.0, record.timestamp.0)
                || !filter.wants(record, decoder)
            {
                return;
            }
            matches += 1;
            let Goal::Print(printer, unit) = self.goal else {
                return counts.add_record(batch, record, decoder);
            };
            if matches == 1 {
                print(&|out| printer.batch(batch, out));
            }
            if unit == Unit::Records {
                print(&|out| printer.record(batch, record, out));
            }
        });
        match self.goal {
            Goal::Print(printer, _) if is_wanted_empty => print(&|out| printer.batch(batch, out)),
            Goal::Summarize if is_wanted_empty || matches > 0 => {
                counts.add_batch(
                    batch,
                    matches,
                    *read.as_ref().unwrap_or(&(batch.bytes.len() as u64)),
                );
            }
            _ => {}
        }
        read?;
        printed.map_err(|it| it.to_string())
    }
}
