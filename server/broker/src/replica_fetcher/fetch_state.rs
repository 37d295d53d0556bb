//! Tracks the fetch state of each partition that a shard follows.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use protocol::ids::LeaderEpoch;
use replication::FollowerFetchPosition;
use ring::rate_limiter::RateLimiter;

use crate::outbound::backoff::RetryBackoff;
use crate::partition::Partition;
use crate::partition::append_as_follower::LeaderOffsets;
use crate::replica_fetcher::replicas::Replicas;

/// A move may be this far ahead of its rate, so that the time of its fetches is not added to its pauses.
const MOVE_AHEAD: Duration = Duration::from_millis(100);

/// A partition that this node follows, on the shard that owns it.
pub struct FollowedPartition {
    pub partition: Rc<Partition>,
    pub(super) replicas: Weak<Replicas>,
    /// The position that the fetcher was last given.
    pub requested: Cell<Option<FollowerFetchPosition>>,
    pub activity: Cell<Activity>,
    /// The backoff after rejected fetches. It is short at first: a new leader may not know its epoch yet, and
    /// producers wait for this follower.
    pub retry: RefCell<RetryBackoff>,
    /// Those of the last response, and the leader epoch in which it was accepted.
    pub leader_offsets: Cell<(LeaderOffsets, LeaderEpoch)>,
    /// The records below that which the log lacked after the response was written.
    pub lag: Cell<i64>,
    /// What it has copied ahead of the rate of its move.
    copied: RefCell<RateLimiter>,
}

/// The state of a followed partition. Only those in `Fetching` are in the fetch session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activity {
    /// Its next records are fetched.
    Fetching,
    /// Its log is written or truncated.
    Busy,
    /// Its log waits for the remote store.
    Downloading,
    /// Not fetched until this time.
    Paused(Instant),
    /// The leader's log start and end offsets are being requested.
    OutOfRange,
    /// Its next records are only in the remote store, and the leader is asked where to continue.
    Tiered,
    /// Not fetched until the next leader epoch.
    Stopped,
}

impl Activity {
    pub fn paused_for(pause: Duration) -> Activity {
        Activity::Paused(ring::timer::now() + pause)
    }
}

impl FollowedPartition {
    pub(super) fn new(partition: Rc<Partition>, replicas: Weak<Replicas>) -> Rc<Self> {
        Rc::new(FollowedPartition {
            partition,
            replicas,
            requested: Cell::new(None),
            activity: Cell::new(Activity::Fetching),
            retry: RefCell::default(),
            leader_offsets: Cell::new((LeaderOffsets::default(), LeaderEpoch::NONE)),
            lag: Cell::new(0),
            copied: RefCell::default(),
        })
    }

    /// Counts appended bytes, and returns the pause that the rate of a move requires after them.
    pub fn pause_after(&self, bytes: usize) -> Option<Activity> {
        let (rate, now) = (self.partition.move_rate()? as f64, ring::timer::now());
        let pause = self.copied.borrow_mut().acquire(bytes as f64, rate, now);
        pause.checked_sub(MOVE_AHEAD).map(Activity::paused_for)
    }

    /// The records of the last response are written, or have failed.
    pub fn on_fetched(&self) {
        let (offsets, epoch) = self.leader_offsets.get();
        self.partition.on_fetched(offsets, epoch);
        self.update_lag();
    }

    pub fn update_lag(&self) {
        if let Ok(log) = self.partition.log() {
            let high_watermark = self.leader_offsets.get().0.high_watermark;
            let lag = high_watermark.0.saturating_sub(log.log_end_offset().0);
            self.lag.set(lag.max(0));
        }
    }
}
