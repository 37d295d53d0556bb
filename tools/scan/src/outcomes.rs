//! Reads ahead in a log to learn how its transactions end.
//!
//! It goes by the markers alone, so it needs neither the indexes of aborted transactions nor snapshots. Only
//! aborted and open transactions are kept. After `ABORTED_MAX` of them the result ends, and the rest of the log
//! gets another one.

use std::collections::HashMap;
use std::io;
use std::ops::{ControlFlow, RangeInclusive};

use clap::ValueEnum;
use protocol::batch::BatchHeader;
use protocol::batch::control::TransactionResult;

use crate::in_order::{self, Results};
use crate::pieces::{Piece, Pieces};
use crate::{Bounds, Log, Skipping};

/// They take 24 MB.
const ABORTED_MAX: usize = 1_000_000;
const STEPS_OF_MESSAGE_MAX: usize = 4096;

/// How the transaction of a record has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Outcome {
    /// Its next marker is a commit.
    Committed,
    /// Its next marker is an abort.
    Aborted,
    /// No marker follows in the input.
    Open,
    /// The record is in no transaction.
    None,
}

/// The outcomes of the batches that begin in a range of offsets.
pub struct Outcomes {
    /// The end of that range.
    pub last_offset: i64,
    /// The producer, the offset of the marker and the first offset. Sorted when the reading has ended.
    aborted: Vec<(i64, i64, i64)>,
    aborted_max: usize,
    /// The first offset for each producer.
    open: HashMap<i64, i64>,
}

/// A transactional batch.
struct Step {
    producer: i64,
    offset: i64,
    marker: Option<TransactionResult>,
}

/// Some batches of the log.
#[derive(Default)]
struct Message {
    steps: Vec<Step>,
    last_offset: i64,
    bytes_done: u64,
}

impl Outcome {
    /// Its name in the output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Committed => "committed",
            Self::Aborted => "aborted",
            Self::Open => "open",
            Self::None => "none",
        }
    }
}

impl Outcomes {
    /// Reads from the start of `offsets` until the transactions in them have ended, or to the end of the log.
    pub fn read(
        log: &Log<'_>,
        offsets: RangeInclusive<i64>,
        skipping: Skipping,
        threads: usize,
        progress: &mut dyn FnMut(u64) -> io::Result<()>,
    ) -> io::Result<Self> {
        let mut outcomes = Self::up_to(*offsets.end(), ABORTED_MAX);
        let bounds = Bounds {
            offsets: *offsets.start()..=i64::MAX,
            times: i64::MIN..=i64::MAX,
            skipping,
        };
        let work = |_: &mut (), piece: io::Result<Piece<'_>>, results: &Results<'_, _>| {
            results.send(piece.and_then(|it| read_steps(&it, *offsets.start(), results)));
        };
        let consume = |message: io::Result<Message>| {
            let message = message.and_then(|it| progress(it.bytes_done).map(|()| it));
            let message =
                message.map_or_else(|it| ControlFlow::Break(Err(it)), ControlFlow::Continue)?;
            message.steps.iter().for_each(|step| outcomes.add(step));
            match message.last_offset > outcomes.last_offset && outcomes.open.is_empty() {
                true => ControlFlow::Break(Ok(())),
                false => ControlFlow::Continue(()),
            }
        };
        let (_, flow) = in_order::run(vec![(); threads], Pieces::new(log, &bounds), work, consume)?;
        flow.break_value().transpose()?;
        outcomes.aborted.sort_unstable();
        Ok(outcomes)
    }

    fn up_to(last_offset: i64, aborted_max: usize) -> Self {
        Self {
            last_offset,
            aborted: Vec::new(),
            aborted_max,
            open: HashMap::new(),
        }
    }

    fn add(&mut self, step: &Step) {
        let Some(result) = step.marker else {
            if step.offset <= self.last_offset {
                self.open.entry(step.producer).or_insert(step.offset);
            }
            return;
        };
        if let (Some(first), TransactionResult::Abort) = (self.open.remove(&step.producer), result)
        {
            self.aborted.push((step.producer, step.offset, first));
            if self.aborted.len() == self.aborted_max {
                self.last_offset = self.last_offset.min(step.offset);
            }
        }
    }

    /// The outcome of a transactional batch of records.
    pub fn of(&self, header: &BatchHeader) -> Outcome {
        self.at(header.producer_id.0, header.base_offset.0)
    }

    fn at(&self, producer: i64, offset: i64) -> Outcome {
        let next = (self.aborted).partition_point(|it| (it.0, it.1) < (producer, offset));
        match self.aborted.get(next) {
            Some(&(id, _, first)) if id == producer && first <= offset => Outcome::Aborted,
            _ if self.open.get(&producer).is_some_and(|it| *it <= offset) => Outcome::Open,
            _ => Outcome::Committed,
        }
    }
}

/// Returns the last message, and sends those before it. Damage is reported by the search itself.
fn read_steps(
    piece: &Piece<'_>,
    first_offset: i64,
    results: &Results<'_, io::Result<Message>>,
) -> io::Result<Message> {
    let mut message = Message::default();
    let _ = piece.read(|entry| {
        if let Ok((batch, _)) = entry {
            let (header, marker) = (&batch.header, batch.marker.map(|it| it.result));
            if message.steps.len() == STEPS_OF_MESSAGE_MAX {
                results.send(Ok(std::mem::take(&mut message)));
            }
            message.last_offset = header.last_offset().0;
            message.bytes_done = piece.bytes_before + batch.position;
            if header.attributes.is_transactional() && message.last_offset >= first_offset {
                message.steps.push(Step {
                    producer: header.producer_id.0,
                    offset: header.base_offset.0,
                    marker,
                });
            }
        }
        match results.is_stopped() {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    })?;
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_result_ends_early_and_still_follows_its_open_transactions() {
        let (abort, mut outcomes) = (Some(TransactionResult::Abort), Outcomes::up_to(99, 1));
        let log = [
            (1, None),
            (2, None),
            (1, abort),
            (1, None),
            (1, abort),
            (2, abort),
        ];
        for (offset, (producer, marker)) in (0..).zip(log) {
            outcomes.add(&Step {
                producer,
                offset,
                marker,
            });
        }
        assert_eq!((outcomes.last_offset, outcomes.aborted.len()), (2, 2));
        assert_eq!(
            [outcomes.at(1, 0), outcomes.at(2, 1)],
            [Outcome::Aborted; 2]
        );
    }
}
