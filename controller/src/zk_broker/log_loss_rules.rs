//! Judges whether the log that a starting broker finds is the one that it had last.
//!
//! The marker of a clean shutdown does not show that: it is copied with the logs.
//! So a directory is compared with the
//! broker's change count in ZooKeeper, and a log with the checkpoints of its directory.

use protocol::ids::Offset;

use crate::zookeeper::ReplicaLogDataLossStatus;

/// Whether a log directory is older than the broker left it. `own` is its change count of this broker, if it has
/// one. `stored` is the count that all directories had on disk, as the broker last wrote it to ZooKeeper.
pub fn is_older_copy(own: Option<i64>, stored: Option<i64>) -> bool {
    own < stored
}

/// What a starting broker finds of a replica that has a log.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaLogStateAtStartup {
    /// The end of the log, after its recovery.
    pub end: Offset,
    /// Its high watermark in the checkpoint.
    pub high_watermark: Option<Offset>,
    /// Its recovery point in the checkpoint. After a clean shutdown that is its end.
    pub recovery_point: Option<Offset>,
    /// Whether its directory has the marker of a clean shutdown.
    pub was_clean: bool,
    /// Whether its directory [is an older copy](is_older_copy).
    pub is_in_older_copy: bool,
    /// Whether an earlier process found it incomplete, and ended before a controller knew.
    pub was_incomplete: bool,
}

/// What has happened to the log of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogIntegrityAtStartup {
    /// Nothing was lost.
    Intact,
    /// The last process did not close it, or it has records that the checkpoints do not know.
    Unclean,
    /// It cannot be opened, or may be in a directory that is offline.
    Unavailable,
    /// No directory has it.
    Missing,
    /// It ends before its checkpoints.
    Shortened,
    /// Its directory is an older copy.
    OlderCopy,
    /// An earlier start found one of the last three.
    FoundBefore,
}

impl ReplicaLogStateAtStartup {
    /// What has happened to the log.
    pub fn judge(&self) -> LogIntegrityAtStartup {
        // A follower may have removed flushed records since the last periodic checkpoint.
        let closed_at = self.recovery_point.filter(|_| self.was_clean);
        if Some(self.end) < closed_at.max(self.high_watermark) {
            LogIntegrityAtStartup::Shortened
        } else if self.is_in_older_copy {
            LogIntegrityAtStartup::OlderCopy
        } else if self.was_incomplete {
            LogIntegrityAtStartup::FoundBefore
        } else if closed_at == Some(self.end) {
            LogIntegrityAtStartup::Intact
        } else {
            LogIntegrityAtStartup::Unclean
        }
    }

    /// Whether the records below the checkpoint of the high watermark are committed. A log that ends before
    /// its checkpoints may be another one than they were written for.
    pub fn trusts_high_watermark(&self) -> bool {
        self.judge() != LogIntegrityAtStartup::Shortened
    }
}

impl LogIntegrityAtStartup {
    /// What the broker reports to the controller.
    pub fn condition(self) -> ReplicaLogDataLossStatus {
        match self {
            Self::Intact => ReplicaLogDataLossStatus::Intact,
            Self::Unclean | Self::Unavailable => ReplicaLogDataLossStatus::Unclean,
            Self::Missing | Self::Shortened | Self::OlderCopy | Self::FoundBefore => {
                ReplicaLogDataLossStatus::Incomplete
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_below_the_stored_count_is_older() {
        for (own, stored, expected) in [
            (None, None, false),
            (Some(7), None, false),
            (None, Some(1), true),
            (Some(7), Some(7), false),
            (Some(6), Some(7), true),
            (Some(9), Some(7), false),
        ] {
            let found = is_older_copy(own, stored);
            assert_eq!(found, expected, "{own:?} {stored:?}");
        }
    }

    #[test]
    fn a_log_is_compared_with_its_checkpoints() {
        let closed = ReplicaLogStateAtStartup {
            end: Offset(100),
            high_watermark: Some(Offset(90)),
            recovery_point: Some(Offset(100)),
            was_clean: true,
            is_in_older_copy: false,
            was_incomplete: false,
        };
        type Change = fn(&mut ReplicaLogStateAtStartup);
        let cases: [(Change, LogIntegrityAtStartup); 8] = [
            (|_| (), LogIntegrityAtStartup::Intact),
            (|it| it.end = Offset(99), LogIntegrityAtStartup::Shortened),
            (|it| it.end = Offset(101), LogIntegrityAtStartup::Unclean),
            (
                |it| it.recovery_point = None,
                LogIntegrityAtStartup::Unclean,
            ),
            (
                |it| (it.was_clean, it.end) = (false, Offset(90)),
                LogIntegrityAtStartup::Unclean,
            ),
            (
                |it| (it.was_clean, it.end) = (false, Offset(89)),
                LogIntegrityAtStartup::Shortened,
            ),
            (
                |it| it.is_in_older_copy = true,
                LogIntegrityAtStartup::OlderCopy,
            ),
            (
                |it| it.was_incomplete = true,
                LogIntegrityAtStartup::FoundBefore,
            ),
        ];
        for (change, expected) in cases {
            let mut found = closed;
            change(&mut found);
            assert_eq!(found.judge(), expected, "{found:?}");
        }
    }
}
