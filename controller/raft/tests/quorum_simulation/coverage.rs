//! Names the rare events that the random schedules must reach.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RaftQuorumCoverage {
    Truncation,
    UnsyncedRecordsLost,
    SnapshotInstalled,
    SnapshotDiscarded,
    VotersChanged,
    VotersTruncated,
    LeaderRemoved,
    DiskReplaced,
    DiskEmptied,
    BackupRestored,
    ShorterLogRefused,
}
