//! Tracks the fetch state of each partition that a fetcher replicates.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Instant;

use replication::FetchPosition;

use crate::links::retry::Retry;
use crate::partition::Partition;

/// A partition that this node follows, with its state in the fetcher.
pub struct Replica {
    pub partition: Rc<Partition>,
    /// The position in the last request that named it.
    pub asked: Cell<Option<FetchPosition>>,
    pub activity: Cell<Activity>,
    /// The backoff after rejected fetches. It is short at first: a new leader may not know its epoch yet, and
    /// producers wait for this follower.
    pub retry: RefCell<Retry>,
}

/// The state of a followed partition. Only those in `Fetching` are in the fetch session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activity {
    /// Its next records are fetched.
    Fetching,
    /// Its log is written or truncated.
    Busy,
    /// Not fetched until this time.
    Paused(Instant),
    /// The leader's log start and end offsets are being requested.
    OutOfRange,
    /// Not fetched until the next leader epoch.
    Stopped,
}

impl Replica {
    /// A replica that is fetched.
    pub fn new(partition: Rc<Partition>) -> Rc<Replica> {
        Rc::new(Replica {
            partition,
            asked: Cell::new(None),
            activity: Cell::new(Activity::Fetching),
            retry: RefCell::default(),
        })
    }

    /// The activity that begins in place of `wanted`. A log without leader epochs is not fetched before it
    /// is truncated, which follows from the leader's range.
    pub fn permitted(&self, wanted: Activity) -> Activity {
        if wanted == Activity::Fetching
            && let Some(position) = self.partition.unconfirmed_position()
        {
            self.asked.set(Some(position));
            return Activity::OutOfRange;
        }
        wanted
    }
}
