//! Finds the offsets that a period of time stands for, as Kafka's `offsetsForTimes` does.
//!
//! Producers choose timestamps, so an old one can occur anywhere in a log, and no index shows where. But the time
//! index does show the first record that reaches a time. A period therefore begins with the first record that
//! reaches its start, and ends before the first one that is after its end. With the timestamps 1, 3, 2, 5, 4, the
//! period from 3 to 4 has the records with 3 and 2, and the next period has the others.
//!
//! Unlike in Kafka, control batches neither begin nor end a period. They have the broker's time, so the marker of
//! a transaction with older events would end all periods of the events after it.

use std::io;
use std::ops::{ControlFlow, RangeInclusive};

use engine::verify::Finding;

use crate::pieces::Pieces;
use crate::{Bounds, FoundBatch, Log};

/// After the end of a period, up to this many batches are checked for its timestamps.
const CHECKED_BATCHES_MAX: usize = 4;

/// The part of a log that belongs to a period.
pub struct Period {
    /// Only those within the bounds of the search.
    pub offsets: RangeInclusive<i64>,
    /// A record shortly after them whose timestamp is within the period.
    pub straggler: Option<i64>,
}

/// Takes damage with its position in the log's bytes.
type Report<'a> = &'a mut dyn FnMut(u64, &Finding) -> io::Result<()>;

impl Period {
    /// `None` if no record reaches the start of `times`. Only damage before that record is reported.
    pub fn find(
        log: &Log<'_>,
        times: &RangeInclusive<i64>,
        bounds: &Bounds,
        report: Report<'_>,
    ) -> io::Result<Option<Self>> {
        let (mut first, mut last) = (i64::MIN, *bounds.offsets.end());
        let within = |offsets, times| Bounds {
            offsets,
            times,
            skipping: bounds.skipping,
        };
        if *times.start() > i64::MIN {
            let reached = within(first..=last, *times.start()..=i64::MAX);
            match first_record(log, &reached, &reached, usize::MAX, report)? {
                Some(offset) => first = offset,
                None => return Ok(None),
            }
        }
        let (ignore, mut straggler) = (&mut |_, _: &Finding| Ok(()), None);
        if let Some(after) = times.end().checked_add(1)
            && let later = within(first..=last, after..=i64::MAX)
            && let Some(end) = first_record(log, &later, &later, usize::MAX, ignore)?
        {
            let rest = within(end..=last, i64::MIN..=i64::MAX);
            let older = within(end..=last, (*times.start()).max(0)..=*times.end());
            straggler = first_record(log, &rest, &older, CHECKED_BATCHES_MAX, ignore)?;
            last = end.saturating_sub(1);
        }
        let offsets = first.max(*bounds.offsets.start())..=last;
        Ok(Some(Self { offsets, straggler }))
    }
}

/// The offset of the first record within `wanted`, among the first `batches_max` batches within `read`.
fn first_record(
    log: &Log<'_>,
    read: &Bounds,
    wanted: &Bounds,
    mut batches_max: usize,
    report: Report<'_>,
) -> io::Result<Option<i64>> {
    let (mut found, mut decompressed, mut reported) = (None, Vec::new(), Ok(()));
    for piece in Pieces::new(log, read) {
        let piece = piece?;
        let flow = piece.read(|entry| {
            let finding = match entry {
                Ok((batch, bytes))
                    if read.overlap(&batch.header) && !batch.header.attributes.is_control() =>
                {
                    batches_max -= 1;
                    let batch = FoundBatch::new(log, piece.segment, batch, bytes);
                    let read = batch.for_each_record(&mut decompressed, |record| {
                        if wanted.contain(record.offset.0, record.timestamp.0) {
                            found.get_or_insert(record.offset.0);
                        }
                    });
                    read.err().map(|cause| batch.malformed(&cause))
                }
                Ok(_) => None,
                Err(finding) => Some(finding),
            };
            if let Some(finding) = finding {
                reported = report(piece.bytes_before + finding.bytes.start, &finding);
            }
            match found.is_some() || batches_max == 0 || reported.is_err() {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        })?;
        if flow.is_break() {
            break;
        }
    }
    reported.map(|()| found)
}
