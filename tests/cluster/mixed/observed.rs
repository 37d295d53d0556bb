//! What clients observe: acknowledged records, the times of successes, and errors that the application
//! gets.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use chiplog_tests::state::reach;

/// An acknowledged record.
#[derive(Clone, Debug)]
pub struct Acknowledged {
    /// The partition.
    pub partition: usize,
    /// The offset. librdkafka does not know it if the answer was lost, and a later one implies it.
    pub offset: Option<usize>,
    /// The value.
    pub value: String,
}

/// Work that goes on all the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// Records of a partition are acknowledged.
    Produce(usize),
    /// The consumer group commits.
    Commit,
    /// The transactions of a copier are committed.
    Copy(usize),
    /// Results of Kafka Streams are read.
    Count,
}

/// The observations of all clients.
#[derive(Default)]
pub struct Observed {
    acknowledged: Mutex<Vec<Acknowledged>>,
    successes: Mutex<BTreeMap<Work, Vec<Instant>>>,
    errors: Mutex<Vec<(Instant, String)>>,
}

/// Measurements of an interval.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// The longest time without an acknowledged record in one partition.
    pub produce: Duration,
    /// The longest time without a commit of the consumer group.
    pub commit: Duration,
    /// The longest time without a committed transaction of one copier.
    pub copy: Duration,
    /// The longest time without a result of Kafka Streams, if it runs.
    pub count: Option<Duration>,
    /// The number of errors of each kind.
    pub errors: BTreeMap<String, usize>,
}

impl Observed {
    /// Adds an acknowledged record.
    pub fn acknowledge(&self, record: Acknowledged) {
        self.succeed(Work::Produce(record.partition));
        let mut all = self.acknowledged.lock().expect("lock poisoned");
        all.push(record);
    }

    /// Adds a success.
    pub fn succeed(&self, work: Work) {
        let mut all = self.successes.lock().expect("lock poisoned");
        all.entry(work).or_default().push(Instant::now());
    }

    /// Adds an error that a client reported while it did `what`.
    pub fn fail(&self, what: &str, error: impl Display) {
        let mut all = self.errors.lock().expect("lock poisoned");
        all.push((Instant::now(), format!("{what}: {error}")));
    }

    /// All acknowledged records.
    pub fn acknowledged(&self) -> Vec<Acknowledged> {
        self.acknowledged.lock().expect("lock poisoned").clone()
    }

    /// Waits up to `deadline` for a new success of each kind of work.
    pub fn wait_for_progress(&self, works: impl Iterator<Item = Work>, deadline: Duration) {
        let now = Instant::now();
        for work in works {
            reach(&format!("{work:?} goes on"), deadline, || {
                let all = self.successes.lock().expect("lock poisoned");
                let last = all.get(&work)?.last()?;
                (*last > now).then_some(())
            });
        }
    }

    /// The figures of the time from `begin` to `end`.
    pub fn figures(&self, begin: Instant, end: Instant) -> Figures {
        let errors = self.errors.lock().expect("lock poisoned");
        let mut counts = BTreeMap::new();
        for (_, text) in errors.iter().filter(|(at, _)| (begin..end).contains(at)) {
            *counts.entry(text.clone()).or_default() += 1;
        }
        let all = self.successes.lock().expect("lock poisoned");
        let gap = |works| {
            let each = all
                .range(works)
                .map(|(_, times)| longest_gap(times, begin, end));
            each.max().unwrap_or(end - begin)
        };
        Figures {
            produce: gap(Work::Produce(0)..=Work::Produce(usize::MAX)),
            commit: gap(Work::Commit..=Work::Commit),
            copy: gap(Work::Copy(0)..=Work::Copy(usize::MAX)),
            count: all
                .get(&Work::Count)
                .map(|times| longest_gap(times, begin, end)),
            errors: counts,
        }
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

impl Figures {
    /// The names of the columns.
    pub const HEAD: &str = "no record  no commit  no transaction  no Streams result  errors";

    /// Extends the interval by another one.
    pub fn include(&mut self, other: &Figures) {
        self.produce = self.produce.max(other.produce);
        self.commit = self.commit.max(other.commit);
        self.copy = self.copy.max(other.copy);
        self.count = self.count.max(other.count);
        for (error, number) in &other.errors {
            *self.errors.entry(error.clone()).or_default() += number;
        }
    }
}

impl Display for Figures {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let gaps = [self.produce, self.commit, self.copy];
        let [produce, commit, copy] = gaps.map(|gap| gap.as_secs_f64());
        let count = self
            .count
            .map_or("-".to_owned(), |gap| format!("{:.2} s", gap.as_secs_f64()));
        write!(
            f,
            "{produce:7.2} s {commit:8.2} s {copy:13.2} s {count:>18}  {:?}",
            self.errors
        )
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
