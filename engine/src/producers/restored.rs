//! Reduces the producer snapshot of a remote segment to what a log in another cluster may begin with.
//!
//! That cluster gives the same ids to other producers, whose batches would be taken for duplicates. So only open
//! transactions are kept, for their abort, and no sequence numbers.

use protocol::ids::ProducerId;

use super::entry::ProducerStateEntry;
use super::snapshot;

/// The producers at the end of a restored log.
pub struct RestoredProducers {
    /// The content of the reduced `.snapshot` file.
    pub snapshot: Vec<u8>,
    /// The highest id in the original one.
    pub highest_id: Option<ProducerId>,
    /// The number of transactions without a marker.
    pub open_transactions: usize,
}

impl RestoredProducers {
    /// Takes the content of a `.snapshot` file. The error says how it is damaged.
    pub fn of(content: &[u8]) -> Result<RestoredProducers, String> {
        let all = snapshot::decode(content)
            .map_err(|error| format!("the producer snapshot is damaged: {error}"))?;
        let reduce = |(id, entry): &(ProducerId, ProducerStateEntry)| {
            let mut kept = ProducerStateEntry::UNKNOWN;
            kept.transaction_start = Some(entry.transaction_start?);
            (kept.epoch, kept.last_timestamp) = (entry.epoch, entry.last_timestamp);
            Some((*id, kept))
        };
        let open: Vec<_> = all.iter().filter_map(reduce).collect();
        Ok(RestoredProducers {
            snapshot: snapshot::encode(open.iter().map(|(id, entry)| (*id, entry))),
            highest_id: all.iter().map(|it| it.0).max(),
            open_transactions: open.len(),
        })
    }
}
