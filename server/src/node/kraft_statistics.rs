//! How far a KRaft broker has followed the metadata log, for metrics and probes. The thread `kraft` writes the
//! figures, and no decision depends on them.

use std::sync::Mutex;
use std::time::Instant;

use protocol::ids::{BrokerId, LeaderEpoch, Offset, TimestampMs};

/// The figures of the observer, which any thread can read.
#[derive(Debug)]
pub struct KraftObserverStatistics(Mutex<KraftObserverFigures>);

/// The observer's state at one moment.
#[derive(Clone, Copy, Debug)]
pub struct KraftObserverFigures {
    /// The newest epoch of the quorum that this broker knows.
    pub quorum_epoch: LeaderEpoch,
    /// `None` until a leader has reported one.
    pub high_watermark: Option<Offset>,
    /// The end of the local copy, with records that are not committed.
    pub log_end: Offset,
    /// The epoch of the last batch in the local copy.
    pub log_end_epoch: LeaderEpoch,
    /// When a leader last responded to Fetch or FetchSnapshot without an error; before that, the start.
    pub leader_responded_at: Instant,
    /// The time of the last batch that was applied to the image.
    pub last_applied_timestamp: Option<TimestampMs>,
    /// How often the image was replaced by that of a snapshot.
    pub snapshots_loaded: u64,
    /// The size of the last snapshot that this process has written; 0 without one.
    pub snapshot_written_bytes: u64,
    /// When it was written; without one, the start.
    pub snapshot_written_at: Instant,
    /// With the controller role.
    pub voter: Option<KraftVoterFigures>,
}

/// What only a node with the controller role has.
#[derive(Clone, Copy, Debug)]
pub struct KraftVoterFigures {
    /// Such as `leader` or `follower`.
    pub state: &'static str,
    pub voted_for: Option<BrokerId>,
    pub is_active_controller: bool,
}

impl Default for KraftObserverStatistics {
    fn default() -> Self {
        let now = Instant::now();
        Self(Mutex::new(KraftObserverFigures {
            quorum_epoch: LeaderEpoch(0),
            high_watermark: None,
            log_end: Offset::ZERO,
            log_end_epoch: LeaderEpoch(0),
            leader_responded_at: now,
            last_applied_timestamp: None,
            snapshots_loaded: 0,
            snapshot_written_bytes: 0,
            snapshot_written_at: now,
            voter: None,
        }))
    }
}

impl KraftObserverStatistics {
    pub fn figures(&self) -> KraftObserverFigures {
        *self.0.lock().expect("lock poisoned")
    }

    /// Changes figures under the lock, so `change` must only assign them.
    pub fn update(&self, change: impl FnOnce(&mut KraftObserverFigures)) {
        change(&mut self.0.lock().expect("lock poisoned"));
    }
}
