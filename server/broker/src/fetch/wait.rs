//! Decides when a fetch reads, waits and responds, for consumers, followers and share groups alike.
//!
//! The partitions of a session are divided into *parts*, one for each shard that owns some. A fetch reads in *rounds*, and
//! a round reads the parts that have changed. After a read, a part reports its next change once, also if the fetch has ended
//! by then. Until that report later fetches do not read it, unless it still has records for the client.
//!
//! | The fetch responds after a round | if |
//! |---|---|
//! | at once | a result is urgent, such as an error, or the node stops |
//! | at once | the round has found `min.bytes` |
//! | up to 3 ms later | it has found `min.bytes`, but more appends are expected for a follower (`replication/fetch_linger`) |
//! | at the deadline | it has found less |
//! | earlier or later | a partition needs the store of tiered storage, see [`Fetch::with_store`] |
//!
//! Otherwise it sleeps, and adds up the bytes that its parts report. When those may be enough, the next round begins.
//! A watched part may keep a share of the missing bytes to itself, so that a large `min.bytes` costs no report for each append.
//!
//! Must not know: clocks, shards, partitions. The caller keeps the order of the messages to and from each part. Invariants:
//! - While a fetch sleeps, each part is `Unchanged` or `Watched`, and so will report.
//! - A response follows a round directly, and that round has read every part that had anything. So a sleeping fetch
//!   needs to keep no records.
//! - A response with less than `min.bytes` follows a round that has read all parts, since a report may be on its way.
//!   The exception is an urgent result. A response with enough bytes may leave a record of another part to the next fetch.

#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use replication::fetch_linger::FetchLinger;

use crate::partition::changes::{News, UNKNOWN_BYTES};
use crate::shard_requests::remote_reads::ERROR_DELAY;

/// The state of one session, which has one fetch at a time.
#[derive(Default)]
pub struct Wait {
    parts: Vec<Part>,
    fetch: Option<Fetch>,
    linger: FetchLinger,
    /// The appends since the last response.
    appends: u32,
}

/// What a request waits for.
#[derive(Clone, Copy)]
pub struct Demand {
    pub min_bytes: u64,
    pub deadline: Instant,
    /// Its first round reads all parts, since each partition has to know that its follower still fetches.
    pub is_follower: bool,
    /// It has an urgent result that no part has to read, or no partition to wait for.
    pub is_urgent: bool,
    /// `remote.fetch.max.wait.ms`.
    pub store_wait: Duration,
}

/// What the reads of some partitions have found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// Up to the limit of each partition, also if they exceed that of the response.
    pub bytes: u64,
    /// The most by which a first batch exceeds the limit of its partition. A response can have one such batch.
    pub excess_bytes: u64,
    pub is_urgent: bool,
    pub is_downloading: bool,
    pub has_failed_download: bool,
    /// When the latest download began that repeats one whose result was not fetched in time.
    pub downloading_again_since: Option<Instant>,
}

/// The result of [`Order::Read`].
#[derive(Clone, Copy, Debug, Default)]
pub struct PartRead {
    pub found: Found,
    /// Another read would return nothing new.
    pub is_settled: bool,
    /// The appends that the part has not reported.
    pub appends: u32,
}

/// A message for the part with this index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Read, report nothing before the result, and then report any change once.
    Read(usize),
    /// Report once when more than this many bytes were neither read nor reported.
    Watch(usize, u64),
}

/// What the caller does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Wait for the results of the round.
    Read,
    /// Drop the records of the last round, and wait for news or for this time.
    Sleep(Instant),
    /// The fetch has ended. Respond with the results of the last round.
    Respond { has_missed_download: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    /// It has nothing for the client, and reports any change.
    Unchanged,
    /// The next round reads it. Until then it reports nothing.
    Changed,
    /// The next round reads it. Until then it may report once, and must if it has more than this many bytes.
    Watched(u64),
    Reading,
}

struct Fetch {
    demand: Demand,
    phase: Phase,
    /// Of the present or last round.
    found: Found,
    /// The bytes that parts have reported, and that are not in `found`.
    reported_bytes: u64,
    store_needed_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    New,
    /// The last round reads all parts, and may end with less than `min.bytes`.
    Round {
        reading: usize,
        is_last: bool,
    },
    Sleeping,
}

impl Wait {
    /// The next request changes what the client wants of a part, which may be a new one.
    pub fn on_named(&mut self, part: usize) {
        assert!(self.fetch.is_none(), "a session changes between fetches");
        if part == self.parts.len() {
            self.parts.push(Part::Changed);
        } else if self.parts[part] == Part::Unchanged {
            self.parts[part] = Part::Watched(0);
        }
    }

    /// The next request changes nothing in a part but its offsets, which follow all records of its last read.
    pub fn on_taken(&mut self, part: usize) {
        assert!(self.fetch.is_none(), "a session changes between fetches");
        match self.parts[part] {
            Part::Watched(0) => self.parts[part] = Part::Unchanged,
            Part::Changed => {}
            other => panic!("part {part} was in the last round, but is {other:?}"),
        }
    }

    /// Begins a fetch. The caller calls [`Wait::next`] after this and after each later event, until the fetch ends.
    pub fn begin(&mut self, demand: Demand) {
        let former = self.fetch.replace(Fetch {
            demand,
            phase: Phase::New,
            found: Found::default(),
            reported_bytes: 0,
            store_needed_since: None,
        });
        assert!(former.is_none(), "a session has one fetch at a time");
    }

    pub fn on_read(&mut self, part: usize, read: PartRead) {
        let fetch = self.fetch.as_mut().expect("a fetch outlasts its rounds");
        let (Part::Reading, Phase::Round { reading, .. }) = (self.parts[part], &mut fetch.phase)
        else {
            panic!("part {part} has read without an order");
        };
        assert!(
            !read.is_settled || read.found == Found::default(),
            "part {part} would not be read again, but has {read:?}"
        );
        *reading -= 1;
        fetch.found.add(read.found);
        self.appends = self.appends.saturating_add(read.appends);
        self.parts[part] = match read.is_settled {
            true => Part::Unchanged,
            false => Part::Watched(0),
        };
    }

    /// A part reports a change, during a fetch or between two.
    pub fn on_news(&mut self, part: usize, news: News) {
        self.appends = self.appends.saturating_add(news.appends);
        match self.parts[part] {
            // The report was sent before the order arrived, so the read finds these bytes.
            Part::Reading => return,
            Part::Unchanged | Part::Watched(_) => self.parts[part] = Part::Changed,
            Part::Changed => panic!("part {part} has reported {news:?} without being watched"),
        }
        if let Some(fetch) = &mut self.fetch {
            fetch.reported_bytes = fetch.reported_bytes.saturating_add(news.bytes);
        }
    }

    /// The node stops, so the fetch responds with what it can read now.
    pub fn on_stop(&mut self) {
        self.fetch.as_mut().expect("a fetch runs").demand.is_urgent = true;
    }

    /// Decides how the fetch continues, and passes the orders for its parts to `send`.
    pub fn next(&mut self, now: Instant, mut send: impl FnMut(Order)) -> Step {
        let linger = self.linger.next(now).filter(|it| self.appends < it.appends);
        let linger = linger.map(|it| it.until);
        loop {
            let fetch = self.fetch.as_mut().expect("a fetch runs");
            if matches!(fetch.phase, Phase::Round { reading: 1.., .. }) {
                return Step::Read;
            }
            if fetch.found.needs_store() {
                fetch.store_needed_since.get_or_insert(now);
            }
            let found = fetch.found.bytes.saturating_add(fetch.found.excess_bytes);
            let is_due = fetch.responds_at(found, linger, now) <= now;
            let has_enough = found >= fetch.demand.min_bytes.max(1);
            if let Phase::Round { is_last, .. } = fetch.phase
                && is_due
                && (has_enough || is_last || fetch.found.is_urgent)
            {
                return self.respond(now);
            }
            let expected = found.saturating_add(fetch.reported_bytes);
            let until = fetch.responds_at(expected, linger, now);
            // The parts may have this many more bytes without the fetch having enough.
            let missing = fetch.demand.min_bytes.saturating_sub(expected);
            let allowed = if fetch.found.needs_store() {
                0
            } else {
                missing.saturating_sub(1)
            };
            let unreported = self.parts.iter().map(Part::unreported_bytes_max).sum();
            if fetch.phase != Phase::New
                && fetch.reported_bytes != UNKNOWN_BYTES
                && now < until
                && let Some(free) = allowed.checked_sub(unreported)
            {
                return self.sleep(until, free, &mut send);
            }
            let is_last = now >= fetch.demand.deadline || is_due && !has_enough;
            let reads_all = is_last || fetch.phase == Phase::New && fetch.demand.is_follower;
            let mut reading = 0;
            for (index, part) in self.parts.iter_mut().enumerate() {
                if reads_all || *part != Part::Unchanged {
                    (*part, reading) = (Part::Reading, reading + 1);
                    send(Order::Read(index));
                }
            }
            fetch.phase = Phase::Round { reading, is_last };
            (fetch.found, fetch.reported_bytes) = (Found::default(), 0);
        }
    }

    /// The parts share half of the `free` bytes, so that one report does not use up the rest.
    fn sleep(&mut self, until: Instant, free: u64, send: &mut impl FnMut(Order)) -> Step {
        let share = free / (2 * self.parts.len().max(1) as u64);
        self.fetch.as_mut().expect("a fetch runs").phase = Phase::Sleeping;
        for (index, part) in self.parts.iter_mut().enumerate() {
            assert_ne!(*part, Part::Reading, "a fetch sleeps between rounds");
            if *part == Part::Changed {
                *part = Part::Watched(share);
                send(Order::Watch(index, share));
            }
        }
        Step::Sleep(until)
    }

    fn respond(&mut self, now: Instant) -> Step {
        assert!(!self.parts.contains(&Part::Reading), "the round has ended");
        let fetch = self.fetch.take().expect("a fetch runs");
        let appends = std::mem::take(&mut self.appends);
        if fetch.demand.is_follower {
            self.linger.on_response(appends, now);
        }
        let is_late = |since| now >= fetch.waits_for_store_until(since);
        Step::Respond {
            has_missed_download: fetch.found.is_downloading
                && fetch.store_needed_since.is_some_and(is_late),
        }
    }
}

impl Part {
    fn unreported_bytes_max(&self) -> u64 {
        match self {
            Part::Watched(bytes) => *bytes,
            Part::Unchanged | Part::Changed | Part::Reading => 0,
        }
    }
}

impl Fetch {
    /// When the fetch responds if it has `bytes`. A follower expects more appends until `linger`.
    fn responds_at(&self, bytes: u64, linger: Option<Instant>, now: Instant) -> Instant {
        let demand = &self.demand;
        let at = match linger {
            _ if demand.is_urgent || self.found.is_urgent => return now,
            _ if bytes < demand.min_bytes => demand.deadline,
            Some(until) if demand.min_bytes > 0 => until.min(demand.deadline),
            _ => now,
        };
        match self.store_needed_since.filter(|_| self.found.needs_store()) {
            Some(since) => self.with_store(at, bytes, since),
            None => at,
        }
    }

    /// A fetch without records waits at least `remote.fetch.max.wait.ms` for the store (KIP-1018), so that `max.wait.ms=0`
    /// gets some too. A failed download ends that wait after [`ERROR_DELAY`]. A fetch with records waits only for a
    /// download whose earlier result was not fetched in time. That could otherwise recur while other partitions have records.
    fn with_store(&self, otherwise: Instant, bytes: u64, since: Instant) -> Instant {
        let (for_records, for_error) = (self.waits_for_store_until(since), since + ERROR_DELAY);
        let at = match bytes {
            1.. => otherwise,
            0 if self.found.has_failed_download => for_error,
            0 => for_records,
        };
        let again = self.found.downloading_again_since;
        let at = again.map_or(at, |again| at.max(again + self.demand.store_wait));
        at.min(for_records.max(for_error))
    }

    fn waits_for_store_until(&self, since: Instant) -> Instant {
        self.demand.deadline.max(since + self.demand.store_wait)
    }
}

impl Found {
    pub fn add(&mut self, other: Found) {
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.excess_bytes = self.excess_bytes.max(other.excess_bytes);
        self.is_urgent |= other.is_urgent;
        self.is_downloading |= other.is_downloading;
        self.has_failed_download |= other.has_failed_download;
        self.downloading_again_since =
            (self.downloading_again_since).max(other.downloading_again_since);
    }

    fn needs_store(&self) -> bool {
        self.is_downloading || self.has_failed_download || self.downloading_again_since.is_some()
    }
}
