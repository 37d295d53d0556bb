//! Tracks assigned partitions that cannot be read because they have no leader or do not exist, or
//! because their fetches fail.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use client::note;
use client::{
    ClientResult, ClientTopicPartition, ResultsByPartition, ToolClientError, ToolClientSettings,
};

/// How long a partition is missing before it is reported. Those of a new topic may be missing
/// briefly.
const REPORTED_AFTER: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_millis(100);

struct ConsumerPartitionOutage {
    since: Instant,
    error: ToolClientError,
    is_reported: bool,
}

impl ConsumerPartitionOutage {
    fn after(
        before: Option<ConsumerPartitionOutage>,
        error: ToolClientError,
    ) -> ConsumerPartitionOutage {
        ConsumerPartitionOutage {
            since: before.as_ref().map_or_else(Instant::now, |it| it.since),
            is_reported: before.is_some_and(|it| it.is_reported),
            error,
        }
    }
}

/// The partitions that cannot be read.
pub struct ConsumerPartitionOutageTracker {
    partitions: BTreeMap<ClientTopicPartition, ConsumerPartitionOutage>,
    /// Partitions whose last fetch failed. The metadata name a killed leader for some seconds.
    failing: BTreeMap<ClientTopicPartition, ConsumerPartitionOutage>,
    next_search: Instant,
    pause: Duration,
}

impl ConsumerPartitionOutageTracker {
    pub fn new() -> ConsumerPartitionOutageTracker {
        ConsumerPartitionOutageTracker {
            partitions: BTreeMap::new(),
            failing: BTreeMap::new(),
            next_search: Instant::now(),
            pause: Duration::ZERO,
        }
    }

    pub fn next_search(&self) -> Instant {
        self.next_search
    }

    /// Delays the next search, after a broker rejected a fetch because it is not the leader.
    pub fn search_later(&mut self) {
        self.next_search = Instant::now() + self.pause.max(PAUSE_MIN);
    }

    /// Records the result of a fetch.
    pub fn on_fetch(&mut self, at: ClientTopicPartition, result: ClientResult) {
        let before = self.failing.remove(&at);
        if let Some(error) = result.err().filter(ToolClientError::is_retriable) {
            self.failing
                .insert(at, ConsumerPartitionOutage::after(before, error));
        }
    }

    /// Returns why partitions cannot be read.
    pub fn errors(&self) -> impl Iterator<Item = &ToolClientError> {
        let all = self.partitions.values().chain(self.failing.values());
        all.map(|absence| &absence.error)
    }

    /// Records the results of a search. Returns errors that are not retriable, and a timeout if all
    /// `wanted` partitions have been missing for `default.api.timeout.ms`.
    pub fn update(
        &mut self,
        failed: ResultsByPartition<()>,
        wanted: usize,
        settings: &ToolClientSettings,
    ) -> ClientResult {
        let mut before = std::mem::take(&mut self.partitions);
        for (at, found) in failed {
            let Err(error) = found else { continue };
            if !error.is_retriable() {
                return Err(error);
            }
            let absence = before.remove(&at).or(self.failing.remove(&at));
            let absence = ConsumerPartitionOutage::after(absence, error);
            self.partitions.insert(at, absence);
        }
        self.pause = match self.partitions.is_empty() {
            true => Duration::ZERO,
            false => (self.pause * 2)
                .max(settings.retry_backoff)
                .min(settings.retry_backoff_longest),
        };
        self.next_search = Instant::now() + self.pause;
        self.report(REPORTED_AFTER);
        let after = settings.api_timeout;
        let last_found = self.partitions.values().max_by_key(|absence| absence.since);
        match last_found {
            Some(last) if self.partitions.len() == wanted && last.since.elapsed() >= after => {
                let last = Box::new(last.error.clone());
                Err(ToolClientError::TimedOut { after, last })
            }
            _ => Ok(()),
        }
    }

    /// Warns once about each partition that has been missing for at least `after`.
    pub fn report(&mut self, after: Duration) {
        for (at, absence) in self.partitions.iter_mut().chain(&mut self.failing) {
            if !absence.is_reported && absence.since.elapsed() >= after {
                absence.is_reported = true;
                note!(
                    "WARN Partition {at} cannot be read at the moment: {}",
                    absence.error
                );
            }
        }
    }
}
