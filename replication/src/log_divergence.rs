//! Finds where two logs diverge, and where a follower truncates its own so that it becomes a prefix of the
//! leader's (KIP-101, KIP-279, KIP-595).
//!
//! Example: the leader has epoch 3 up to offset 20 and then epoch 5; the follower has epoch 3 up to 15 and
//! epoch 4 up to 30. For epoch 4 the leader returns "epoch 3, end 20", and the follower truncates to 15: its
//! records of epoch 4 were never committed.

use std::ops::Range;

use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};

use crate::follower::FollowerFetchPosition;

/// The end of the records of a leader epoch in one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    /// The largest epoch in the log up to the requested one, or that one itself if the log begins after it;
    /// [`LeaderEpoch::NONE`] from a leader that keeps no epochs.
    pub epoch: LeaderEpoch,
    /// The offset after the last record of the epoch; -1 from a leader that does not know it.
    pub end: Offset,
}

/// Compares a fetch with the leader's log, which has the records of `log`. If the reader's log diverges,
/// returns the end of the last epoch that both may share. The response then has nothing else, and the fetch
/// does not count as the reader's progress (KAFKA-13141). `own` returns the leader's last epoch up to the
/// given one, unless that is newer than all.
pub fn diverging_end(
    requested: &FollowerFetchPosition,
    log: Range<Offset>,
    own: impl FnOnce(LeaderEpoch) -> Option<EpochEnd>,
) -> Result<Option<EpochEnd>, ErrorCode> {
    let is_in_range = log.start <= requested.start && requested.start <= log.end;
    if requested.last_epoch >= LeaderEpoch(0) && !cfg!(feature = "bug-no-divergence") {
        let shared = own(requested.last_epoch).ok_or(ErrorCode::OffsetOutOfRange)?;
        // The epochs of deleted records are unknown (KAFKA-12996).
        let is_deleted = requested.start < log.start;
        if !is_deleted && (shared.epoch < requested.last_epoch || shared.end < requested.start) {
            return Ok(Some(shared));
        }
    }
    match is_in_range {
        true => Ok(None),
        false => Err(ErrorCode::OffsetOutOfRange),
    }
}

/// The offset to which a follower truncates its log, which ends at `log_end`, after the leader reported
/// `leaders`. `own` returns the follower's last epoch up to the given one, if it has any. The logs may still
/// differ below that offset: the next fetch detects that.
pub(crate) fn truncation(
    leaders: EpochEnd,
    own: impl FnOnce(LeaderEpoch) -> Option<EpochEnd>,
    high_watermark: Offset,
    log_end: Offset,
) -> Offset {
    let end = if leaders.end < Offset::ZERO || cfg!(feature = "bug-cut-at-watermark") {
        high_watermark
    } else if leaders.epoch == LeaderEpoch::NONE {
        leaders.end
    } else {
        match own(leaders.epoch) {
            Some(own) if own.epoch == leaders.epoch => own.end.min(leaders.end),
            Some(own) => own.end,
            None => leaders.end,
        }
    };
    end.min(log_end)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end_of(epoch: i32, end: i64) -> EpochEnd {
        EpochEnd {
            epoch: LeaderEpoch(epoch),
            end: Offset(end),
        }
    }

    #[test]
    fn logs_are_cut_where_they_begin_to_differ() {
        // The leader's response, the follower's own epoch up to that, then the new end.
        let cases = [
            (end_of(3, 20), Some(end_of(3, 15)), 15),
            (end_of(3, 12), Some(end_of(3, 15)), 12),
            (end_of(3, 20), Some(end_of(2, 9)), 9),
            (end_of(3, 20), None, 20),
            (end_of(3, 40), None, 30),
            (end_of(-1, 8), Some(end_of(2, 9)), 8),
            (end_of(-1, -1), Some(end_of(2, 9)), 5),
        ];
        for (leaders, own, end) in cases {
            let found = truncation(leaders, |_| own, Offset(5), Offset(30));
            assert_eq!(found, Offset(end), "{leaders:?} {own:?}");
        }
    }
    #[test]
    fn a_leader_finds_where_a_followers_log_differs() {
        // The leader has the offsets 5 to 20: epoch 3 up to 12, then epoch 5.
        let own = |epoch: LeaderEpoch| match epoch.0 {
            ..3 => Some(end_of(epoch.0, 5)),
            3..5 => Some(end_of(3, 12)),
            5 => Some(end_of(5, 20)),
            6.. => None,
        };
        let out_of_range = Err(ErrorCode::OffsetOutOfRange);
        // The start of the fetch, and the epoch before it.
        let cases = [
            ((12, 3), Ok(None)),
            ((20, 5), Ok(None)),
            ((13, 3), Ok(Some(end_of(3, 12)))),
            ((12, 4), Ok(Some(end_of(3, 12)))),
            ((21, 5), Ok(Some(end_of(5, 20)))),
            ((12, 6), out_of_range),
            ((4, 3), out_of_range),
            ((4, 4), out_of_range),
            ((8, -1), Ok(None)),
            ((4, -1), out_of_range),
            ((21, -1), out_of_range),
        ];
        for ((start, last_epoch), expected) in cases {
            let requested = FollowerFetchPosition {
                leader_epoch: LeaderEpoch(5),
                log_start: Offset(0),
                start: Offset(start),
                last_epoch: LeaderEpoch(last_epoch),
            };
            let found = diverging_end(&requested, Offset(5)..Offset(20), own);
            assert_eq!(found, expected, "{requested:?}");
        }
    }
}
