//! Look-ups in the indexes of a remote segment, which are bytes in memory.
//!
//! Pure. Indexes have no checksum: [`check`] finds what is out of order, and the reader must confirm that a batch at or
//! before its offset begins at a returned position. No content causes a panic.

use crate::directory::checkpoint::{self, EpochStart};
use crate::index::entry::{
    IndexEntry, OffsetIndexEntry, TimeIndexEntry, boundary_before, floor_position, floor_time,
    is_valid, relative_to_search,
};
use crate::index::transactions;
use crate::leader_epochs::LeaderEpochCache;
use crate::producers::snapshot::{self, ProducerSnapshotError};
use crate::read::batch_walk::BatchLocation;
use crate::read::first_record::first_in_batch;
use crate::{AbortedTransaction, ActiveProducer, TimestampAndOffset};
use protocol::ids::{LeaderEpoch, Offset, Position, TimestampMs};
use std::ops::ControlFlow;

/// Which part of a segment cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damaged {
    /// `.index`.
    #[error("the offset index is damaged")]
    Offsets,
    /// `.timeindex`.
    #[error("the time index is damaged")]
    Times,
    /// `.txnindex`.
    #[error("the index of aborted transactions is damaged")]
    Transactions,
    /// `leader-epoch-checkpoint`, with the cause.
    #[error("the leader epoch checkpoint is damaged: {0}")]
    Epochs(String),
    /// `.snapshot`, with the cause.
    #[error("the producer snapshot is damaged: {0}")]
    Snapshot(String),
    /// `.log`, with the cause.
    #[error("a batch is damaged: {0}")]
    Batch(String),
}

impl From<ProducerSnapshotError> for Damaged {
    fn from(error: ProducerSnapshotError) -> Self {
        Self::Snapshot(error.to_string())
    }
}

/// Checks all entries of the indexes of the segment at `base`, which has `size` bytes.
pub fn check(
    offsets: &[u8],
    times: &[u8],
    transactions: &[u8],
    base: Offset,
    size: u32,
) -> Result<(), Damaged> {
    let last = boundary_before(offsets, Position(u32::MAX));
    require(
        is_valid::<OffsetIndexEntry>(offsets) && last < Some(Position(size)),
        Damaged::Offsets,
    )?;
    require(is_valid::<TimeIndexEntry>(times), Damaged::Times)?;
    require(
        transactions::is_ordered(transactions, base),
        Damaged::Transactions,
    )
}

/// Where a batch begins that is at or before the one with `offset`.
pub fn position(offsets: &[u8], base: Offset, offset: Offset) -> Result<Position, Damaged> {
    require(
        offsets.len().is_multiple_of(OffsetIndexEntry::BYTES),
        Damaged::Offsets,
    )?;
    Ok(floor_position(offsets, relative_to_search(offset, base)))
}

/// Where a batch begins before which all records are older than `time`.
pub fn position_of_time(
    offsets: &[u8],
    times: &[u8],
    base: Offset,
    time: TimestampMs,
) -> Result<Position, Damaged> {
    require(
        times.len().is_multiple_of(TimeIndexEntry::BYTES),
        Damaged::Times,
    )?;
    let relative = floor_time(times, time).map_or(0, |it| it.relative_offset);
    position(
        offsets,
        base,
        Offset(base.0.saturating_add(relative.into())),
    )
}

/// The first record of a whole batch that is at or after both `from` and `time`. May decompress the batch.
pub fn record_since(
    batch: &[u8],
    from: Offset,
    time: TimestampMs,
) -> Result<Option<TimestampAndOffset>, Damaged> {
    let located =
        BatchLocation::parse(batch, Position::ZERO).map_err(|it| Damaged::Batch(it.to_string()))?;
    first_in_batch(batch, &located, from, time).map_err(Damaged::Batch)
}

/// Adds the aborted transactions with records in `from..to`. `Break` means that later segments have no more of them.
pub fn aborted(
    index: &[u8],
    from: Offset,
    to: Offset,
    found: &mut Vec<AbortedTransaction>,
) -> Result<ControlFlow<()>, Damaged> {
    require(
        transactions::is_ordered(index, Offset::ZERO),
        Damaged::Transactions,
    )?;
    Ok(transactions::collect(index, from..to, found))
}

/// The entries of a `leader-epoch-checkpoint`, oldest first. Of epochs with the same offset only the last has records,
/// and is returned.
pub fn epochs(content: &[u8]) -> Result<Vec<(LeaderEpoch, Offset)>, Damaged> {
    let entries =
        checkpoint::decode_epochs(&String::from_utf8_lossy(content)).map_err(Damaged::Epochs)?;
    let is_ordered = entries
        .is_sorted_by(|a, b| a.epoch < b.epoch && a.start_offset <= b.start_offset)
        && entries
            .first()
            .is_none_or(|it| it.epoch.0 >= 0 && it.start_offset.0 >= 0);
    require(
        is_ordered,
        Damaged::Epochs("its entries are out of order".to_owned()),
    )?;
    let epochs = LeaderEpochCache::from_checkpoint(&entries);
    Ok(epochs.starts().collect())
}

/// The content of a `leader-epoch-checkpoint`.
pub fn encode_epochs(epochs: &[(LeaderEpoch, Offset)]) -> Vec<u8> {
    let entries = epochs.iter().map(|&(epoch, start_offset)| EpochStart {
        epoch,
        start_offset,
    });
    checkpoint::encode_epochs(&entries.collect::<Vec<_>>())
}

/// The producers in a `.snapshot`.
pub fn producers(content: &[u8]) -> Result<Vec<ActiveProducer>, Damaged> {
    let entries = snapshot::decode(content)?;
    Ok(entries
        .iter()
        .map(|(id, entry)| ActiveProducer::of(*id, entry))
        .collect())
}

fn require(holds: bool, otherwise: Damaged) -> Result<(), Damaged> {
    holds.then_some(()).ok_or(otherwise)
}
