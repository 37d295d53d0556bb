//! Tracks each client's successes and errors. A history without anomalies proves nothing if the clients
//! were stuck.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use super::history::Partition;
use crate::cluster::POLL;
use crate::state::reach_in_steps;

/// Work that goes on all the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientActivity {
    /// Records without a transaction are acknowledged.
    Produce(Partition),
    /// Transactions with this id are committed.
    Transact(&'static str),
    /// This group commits offsets.
    Commit(&'static str),
    /// Records are read.
    Read(Partition),
    /// The transactions of this copier are committed.
    Copy(&'static str),
    /// Results of Kafka Streams are read.
    Count,
}

/// The successes and errors of all clients.
pub struct LoadProgress {
    successes: Mutex<BTreeMap<ClientActivity, Vec<Instant>>>,
    errors: Mutex<Vec<(Instant, String)>>,
}

/// Measurements of an interval.
#[derive(Clone, Debug, Default)]
pub struct IntervalStatistics {
    /// For each kind of work, the longest time without a success of one partition or client.
    gaps: BTreeMap<&'static str, Duration>,
    /// The number of errors of each kind. Errors are no anomalies.
    pub errors: BTreeMap<String, usize>,
}

impl ClientActivity {
    fn name(self) -> &'static str {
        match self {
            ClientActivity::Produce(_) => "acknowledgement",
            ClientActivity::Transact(_) => "transaction",
            ClientActivity::Commit(_) => "commit",
            ClientActivity::Read(_) => "read",
            ClientActivity::Copy(_) => "copy",
            ClientActivity::Count => "Streams result",
        }
    }
}

impl LoadProgress {
    pub(super) fn new(expected: impl Iterator<Item = ClientActivity>) -> LoadProgress {
        LoadProgress {
            successes: Mutex::new(expected.map(|work| (work, Vec::new())).collect()),
            errors: Mutex::default(),
        }
    }

    pub(super) fn expect(&self, work: ClientActivity) {
        self.successes().insert(work, Vec::new());
    }

    /// Adds a success, if the work is expected.
    pub(super) fn succeed(&self, work: ClientActivity) {
        if let Some(times) = self.successes().get_mut(&work) {
            times.push(Instant::now());
        }
    }

    pub(super) fn fail(&self, operation: &str, error: &str) {
        let mut all = self.errors.lock().expect("lock poisoned");
        all.push((Instant::now(), format!("{operation}: {error}")));
    }

    /// Waits for a new success of all work.
    pub(super) fn wait_for_all(&self, deadline: Duration) {
        self.wait_for(|_| true, deadline);
    }

    /// Waits for a new acknowledgement in each partition without transactions.
    pub fn wait_for_acknowledgements(&self, deadline: Duration) {
        self.wait_for(|work| matches!(work, ClientActivity::Produce(_)), deadline);
    }

    /// The figures of the time from `begin` until now.
    pub fn figures_since(&self, begin: Instant) -> IntervalStatistics {
        let (mut figures, end) = (IntervalStatistics::default(), Instant::now());
        let errors = self.errors.lock().expect("lock poisoned");
        for (_, text) in errors.iter().filter(|(at, _)| *at >= begin) {
            *figures.errors.entry(text.clone()).or_default() += 1;
        }
        for (work, times) in self.successes().iter() {
            figures.add_gap(work.name(), longest_gap(times, begin, end));
        }
        figures
    }

    fn wait_for(&self, is_wanted: fn(&ClientActivity) -> bool, deadline: Duration) {
        let begin = Instant::now();
        let wanted: Vec<_> = self.successes().keys().copied().filter(is_wanted).collect();
        for work in wanted {
            reach_in_steps(POLL, &format!("{work:?} goes on"), deadline, || {
                (*self.successes()[&work].last()? > begin).then_some(())
            });
        }
    }

    fn successes(&self) -> MutexGuard<'_, BTreeMap<ClientActivity, Vec<Instant>>> {
        self.successes.lock().expect("lock poisoned")
    }
}

/// The longest time between `begin` and `end` without one of the sorted `times`.
fn longest_gap(times: &[Instant], begin: Instant, end: Instant) -> Duration {
    let inside = times
        .iter()
        .copied()
        .filter(|time| (begin..end).contains(time));
    let mut last = begin;
    let gaps = inside
        .chain([end])
        .map(|time| time - std::mem::replace(&mut last, time));
    gaps.max().unwrap_or_default()
}

impl IntervalStatistics {
    /// The longest time without an acknowledged record in one partition.
    pub fn acknowledgement_gap(&self) -> Duration {
        self.gaps["acknowledgement"]
    }

    /// The longest time without a success of any one partition or client.
    pub fn longest_gap(&self) -> Duration {
        self.gaps.values().copied().max().unwrap_or_default()
    }

    /// Extends the interval by another one.
    pub fn include(&mut self, other: &IntervalStatistics) {
        for (name, gap) in &other.gaps {
            self.add_gap(name, *gap);
        }
        for (error, number) in &other.errors {
            *self.errors.entry(error.clone()).or_default() += number;
        }
    }

    fn add_gap(&mut self, name: &'static str, gap: Duration) {
        let longest = self.gaps.entry(name).or_default();
        *longest = gap.max(*longest);
    }
}

impl Display for IntervalStatistics {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "longest gaps:")?;
        for (name, gap) in &self.gaps {
            write!(f, " {name} {:.2} s,", gap.as_secs_f64())?;
        }
        write!(f, " errors {:?}", self.errors)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_measured_within_the_interval() {
        let zero = Instant::now();
        let at = |seconds| zero + Duration::from_secs(seconds);
        let times = [1, 3, 10, 30].map(at);
        let gap = |begin, end| longest_gap(&times, at(begin), at(end)).as_secs();
        assert_eq!(gap(0, 4), 2);
        assert_eq!(gap(0, 11), 7);
        assert_eq!(gap(11, 12), 1);
        assert_eq!(gap(5, 40), 20);
    }
}
