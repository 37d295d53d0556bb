//! When each client last succeeded. A history without anomalies proves nothing if the clients were stuck.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use chiplog_tests::state::{SOON, reach_in_steps};

use crate::cluster::POLL;
use crate::history::Partition;

/// Work that goes on all the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// Records without a transaction are acknowledged.
    Produce(Partition),
    /// Transactions with this id are committed.
    Transact(&'static str),
    /// This group commits offsets.
    Commit(&'static str),
    /// Records are read.
    Read(Partition),
}

struct Successes {
    last: Instant,
    longest_gap: Duration,
}

/// The successes of all work.
pub struct Progress(Mutex<BTreeMap<Work, Successes>>);

impl Progress {
    /// Expects this work from now on.
    pub fn new(expected: impl Iterator<Item = Work>) -> Progress {
        let (last, longest_gap) = (Instant::now(), Duration::ZERO);
        let each = expected.map(|work| (work, Successes { last, longest_gap }));
        Progress(Mutex::new(each.collect()))
    }

    /// Adds a success, if the work is expected.
    pub fn succeed(&self, work: Work) {
        if let Some(successes) = self.lock().get_mut(&work) {
            successes.longest_gap = successes.longest_gap.max(successes.last.elapsed());
            successes.last = Instant::now();
        }
    }

    /// Waits for a new success of all work.
    pub fn wait_for_all(&self) {
        self.wait_for(|_| true, 2 * SOON);
    }

    /// Waits for a new acknowledgement in each partition without transactions.
    pub fn wait_for_acknowledgements(&self, deadline: Duration) {
        self.wait_for(|work| matches!(work, Work::Produce(_)), deadline);
    }

    /// Describes the longest times without a success since the last call.
    pub fn take_longest_gaps(&self) -> String {
        let mut gaps = BTreeMap::<_, Duration>::new();
        for (work, successes) in self.lock().iter_mut() {
            let name = match work {
                Work::Produce(_) => "acknowledgement",
                Work::Transact(_) => "transaction",
                Work::Commit(_) => "commit",
                Work::Read(_) => "read",
            };
            let gap = std::mem::take(&mut successes.longest_gap).max(successes.last.elapsed());
            let longest = gaps.entry(name).or_default();
            *longest = gap.max(*longest);
        }
        let each = gaps
            .iter()
            .map(|(name, gap)| format!("{name} {:.1} s", gap.as_secs_f64()));
        format!("longest gaps: {}", each.collect::<Vec<_>>().join(", "))
    }

    fn wait_for(&self, is_wanted: fn(&Work) -> bool, deadline: Duration) {
        let begin = Instant::now();
        let wanted: Vec<_> = self.lock().keys().copied().filter(is_wanted).collect();
        for work in wanted {
            reach_in_steps(POLL, &format!("{work:?} goes on"), deadline, || {
                (self.lock()[&work].last > begin).then_some(())
            });
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Work, Successes>> {
        self.0.lock().expect("lock poisoned")
    }
}
