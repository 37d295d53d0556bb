//! Decides whether the last in-sync replica lacks records that another replica knows to be committed, as it does
//! after it was restored from a backup.
//!
//! The other replica gets a consumer's fetch from the end of this log, with the epoch of the last record. Its log end
//! would prove nothing: a former leader may have records that were never committed.

use protocol::ids::{LeaderEpoch, Offset};

use crate::EpochEnd;

/// What the other replica responds to that fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ComparedReplicaLog {
    /// It has the epoch or a later one.
    InRange {
        /// The end of what it knows to be committed.
        high_watermark: Offset,
        /// The end of what both logs may share, if it does not continue this one.
        diverging_end: Option<Offset>,
    },
    /// All its epochs are earlier, or it has deleted the records at the offset.
    OutOfRange {
        /// Its first offset.
        log_start: Offset,
        /// The epoch at that offset, if it is known.
        epoch: Option<LeaderEpoch>,
    },
}

/// Returns an offset up to which `other` has committed records, if the log that ends at `own` lacks some of them.
/// Records of earlier epochs than its last one do not count: an unclean election has given them up.
pub fn missing_up_to(own: EpochEnd, other: ComparedReplicaLog) -> Option<Offset> {
    match other {
        ComparedReplicaLog::InRange {
            high_watermark,
            diverging_end,
        } => {
            let shared_end = diverging_end.map_or(own.end, |end| end.min(own.end));
            (high_watermark > shared_end).then_some(high_watermark)
        }
        ComparedReplicaLog::OutOfRange { log_start, epoch } => {
            let is_given_up = epoch.is_some_and(|epoch| epoch < own.epoch);
            (log_start > own.end && !is_given_up).then_some(log_start)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: EpochEnd = EpochEnd {
        epoch: LeaderEpoch(3),
        end: Offset(10),
    };

    #[test]
    fn only_committed_records_beyond_the_shared_ones_are_missing() {
        let missing = |high_watermark, diverging_end: Option<i64>| {
            let other = ComparedReplicaLog::InRange {
                high_watermark: Offset(high_watermark),
                diverging_end: diverging_end.map(Offset),
            };
            missing_up_to(OWN, other)
        };
        assert_eq!(missing(10, None), None);
        assert_eq!(missing(11, None), Some(Offset(11)));
        assert_eq!(missing(7, Some(7)), None, "it is only behind");
        assert_eq!(missing(9, Some(7)), Some(Offset(9)), "a later epoch");
    }

    #[test]
    fn a_later_log_start_counts_unless_its_epoch_is_earlier() {
        let missing = |log_start, epoch: Option<i32>| {
            let other = ComparedReplicaLog::OutOfRange {
                log_start: Offset(log_start),
                epoch: epoch.map(LeaderEpoch),
            };
            missing_up_to(OWN, other)
        };
        assert_eq!(missing(10, Some(3)), None);
        assert_eq!(missing(11, Some(3)), Some(Offset(11)));
        assert_eq!(missing(11, None), Some(Offset(11)));
        assert_eq!(missing(11, Some(2)), None);
    }
}
