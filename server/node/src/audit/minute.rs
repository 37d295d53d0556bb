//! Counts on each shard what is too frequent for a line of its own: reads, writes and repeated refusals. The counts of
//! all shards are taken once a minute, and become one line for each user, topic and direction.
//!
//! Counting takes no lock, and allocates only for a user and a topic that the shard has not seen in the last minute.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::mem;
use std::net::SocketAddr;
use std::sync::Arc;

use slab::Slab;

use super::event::{Activity, Client, Event, Resource, cut};
use super::queue::Share;
use crate::clock;

pub const MINUTE_MS: i64 = 60_000;
/// The pairs of a user and a topic on a shard, in each direction.
const ROWS_MAX: usize = 32 * 1024;
/// The different refusals on a shard in a minute.
const REFUSALS_MAX: usize = 2000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    Read,
    Write,
}

/// Batches that a client has got from a topic, or that were accepted from it.
pub struct Transfer<'a> {
    pub direction: Direction,
    pub user: &'a str,
    pub address: SocketAddr,
    pub client_id: &'a [u8],
    pub topic: &'a str,
    pub bytes: u64,
}

/// What a shard has counted.
#[derive(Default)]
pub struct Counts {
    rows: Vec<Row>,
    /// The repetitions of refusals, and a gap for what was not counted.
    events: Vec<Event>,
}

#[derive(Default)]
struct ShardTables {
    traffic: [Traffic; 2],
    /// By the hash of what makes refusals equal. Each has the number and the first time of its repetitions.
    refusals: HashMap<u64, Event>,
    gap: Option<Event>,
}

#[derive(Default)]
struct Traffic {
    rows: Slab<Row>,
    by_user_and_topic: HashMap<Arc<str>, HashMap<Arc<str>, usize>>,
    /// The partitions of a request mostly have the same row.
    latest: usize,
}

#[derive(Clone)]
struct Row {
    direction: Direction,
    user: Arc<str>,
    topic: Arc<str>,
    /// While it is 0, the row is unused in this minute.
    bytes: u64,
    /// These are of the first transfer in the minute.
    time_ms: i64,
    address: SocketAddr,
    client_id: String,
    has_other_addresses: bool,
}

thread_local! {
    /// Boxed, since every thread of the process has the space for it.
    static TABLES: Box<RefCell<ShardTables>> = Box::default();
}

/// Counts on this shard. `transfer` must have some bytes.
pub fn count(transfer: &Transfer<'_>) {
    with_tables(
        |tables| match tables.traffic[transfer.direction as usize].row(transfer) {
            Some(row) => row.add(transfer),
            None => tables.add_to_gap(),
        },
    );
}

/// Writes a denial or a failed login at once, unless this shard has had one with the same `key` in this minute.
pub fn record_refusal(key: impl Hash, describe: impl FnOnce() -> Event) {
    with_tables(|tables| {
        let (refusals, key) = (
            tables.refusals.len(),
            tables.refusals.hasher().hash_one(key),
        );
        match tables.refusals.get_mut(&key) {
            Some(known) => {
                if known.count.is_none() {
                    known.time_ms = clock::now_ms().0;
                }
                *known.count.get_or_insert(0) += 1;
            }
            None if refusals == REFUSALS_MAX => tables.add_to_gap(),
            None => {
                let event = describe();
                super::record_access(vec![event.clone()]);
                tables.refusals.insert(key, event);
            }
        }
    });
}

/// Ends the minute on this shard.
pub fn take() -> Counts {
    with_tables(|tables| {
        let mut counts = Counts::default();
        for traffic in &mut tables.traffic {
            traffic.take(&mut counts.rows);
        }
        let refusals = mem::take(&mut tables.refusals).into_values();
        let repeated = refusals.filter(|it| it.count.is_some());
        counts.events.extend(repeated.chain(tables.gap.take()));
        counts
    })
}

/// Writes the counts of all shards. It sorts them, so it is no work for a shard.
pub fn record(of_shards: Vec<Counts>) {
    let events = merge(of_shards);
    if let Some(gap) = events.iter().find(|it| it.activity == Activity::Gap) {
        tracing::warn!("the audit log has a gap, since {}", gap.details);
    }
    super::add(Share::Traffic, events);
}

fn with_tables<T>(access: impl FnOnce(&mut ShardTables) -> T) -> T {
    TABLES.with(|tables| access(&mut tables.borrow_mut()))
}

fn merge(of_shards: Vec<Counts>) -> Vec<Event> {
    let (mut rows, mut events) = (Vec::new(), Vec::new());
    for counts in of_shards {
        rows.extend(counts.rows);
        events.extend(counts.events);
    }
    rows.sort_unstable_by(|a, b| (a.key(), a.time_ms).cmp(&(b.key(), b.time_ms)));
    events.extend(rows.chunk_by(|a, b| a.key() == b.key()).map(sum));
    let end_ms = Some(clock::now_ms().0);
    events.iter_mut().for_each(|it| it.end_ms = end_ms);
    events
}

/// The line for the rows that the shards have with one key.
fn sum(rows: &[Row]) -> Event {
    let first = &rows[0];
    let (event, operation) = match first.direction {
        Direction::Read => (Event::new(Activity::Read, "read records"), "Fetch"),
        Direction::Write => (Event::new(Activity::Create, "write records"), "Produce"),
    };
    let is_other = |it: &Row| it.has_other_addresses || it.address.ip() != first.address.ip();
    let client = Client::new(&first.user, first.address, Some(&first.client_id));
    Event {
        time_ms: first.time_ms,
        client: Some(client.into()),
        operation,
        resource: Some(Resource::new("Topic", &first.topic)),
        bytes: Some(rows.iter().map(|it| it.bytes).sum()),
        ..event.with_details(match rows.iter().any(is_other) {
            true => "also from other addresses",
            false => "",
        })
    }
}

impl ShardTables {
    fn add_to_gap(&mut self) {
        let cause = "a shard had too many different refusals, or pairs of a user and a topic";
        let gap = (self.gap).get_or_insert_with(|| Event::gap(cause, clock::now_ms().0));
        *gap.count.get_or_insert(0) += 1;
    }
}

impl Traffic {
    /// `None` if the row is new, and the table is full.
    fn row(&mut self, transfer: &Transfer<'_>) -> Option<&mut Row> {
        let (user, topic) = (cut(transfer.user), transfer.topic);
        let is_it = |row: &Row| *row.topic == *topic && *row.user == *user;
        if !self.rows.get(self.latest).is_some_and(is_it) {
            let known = self.by_user_and_topic.get(user);
            let known = known.and_then(|it| it.get(topic)).copied();
            self.latest = known.or_else(|| self.insert(user, transfer))?;
        }
        Some(&mut self.rows[self.latest])
    }

    #[cold]
    fn insert(&mut self, user: &str, transfer: &Transfer<'_>) -> Option<usize> {
        if self.rows.len() == ROWS_MAX {
            return None;
        }
        let of_user = self.by_user_and_topic.entry(user.into());
        let topic = Arc::<str>::from(transfer.topic);
        let key = self.rows.insert(Row {
            direction: transfer.direction,
            user: of_user.key().clone(),
            topic: topic.clone(),
            bytes: 0,
            time_ms: 0,
            address: transfer.address,
            client_id: String::new(),
            has_other_addresses: false,
        });
        of_user.or_default().insert(topic, key);
        Some(key)
    }

    /// Copies the rows that were used, and frees the others.
    fn take(&mut self, used: &mut Vec<Row>) {
        self.by_user_and_topic.retain(|_, topics| {
            topics.retain(|_, key| {
                let row = &mut self.rows[*key];
                let is_used = row.bytes > 0;
                if is_used {
                    used.push(row.clone());
                    row.bytes = 0;
                } else {
                    self.rows.remove(*key);
                }
                is_used
            });
            !topics.is_empty()
        });
    }
}

impl Row {
    fn add(&mut self, transfer: &Transfer<'_>) {
        if self.bytes == 0 {
            self.time_ms = clock::now_ms().0;
            (self.address, self.has_other_addresses) = (transfer.address, false);
            self.client_id.clear();
            self.client_id += cut(&String::from_utf8_lossy(transfer.client_id));
        }
        self.has_other_addresses |= self.address.ip() != transfer.address.ip();
        self.bytes += transfer.bytes;
    }

    fn key(&self) -> (&str, &str, Direction) {
        (&self.user, &self.topic, self.direction)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(user: &str, topic: &str, host: u8) {
        count(&Transfer {
            direction: Direction::Read,
            user,
            address: ([10, 0, 0, host], 1).into(),
            client_id: b"id",
            topic,
            bytes: 10,
        });
    }

    #[test]
    fn the_rows_of_shards_become_one_line() {
        for (user, topic) in [("a", "t"), ("b", "t"), ("a", "t"), ("a", "u")] {
            read(user, topic, 1);
        }
        let first = take();
        read("a", "t", 2);
        let lines = merge(vec![first, take()]).into_iter().map(|it| {
            let (client, topic) = (it.client.unwrap(), it.resource.unwrap().name);
            format!("{} {topic} {:?} {}", client.user, it.bytes, it.details)
        });
        assert_eq!(
            Vec::from_iter(lines),
            [
                "a t Some(30) also from other addresses",
                "a u Some(10) ",
                "b t Some(10) "
            ]
        );
    }

    #[test]
    fn a_full_table_leaves_a_gap_until_its_rows_are_unused() {
        (0..ROWS_MAX + 3).for_each(|it| read(&it.to_string(), "t", 1));
        let full = take();
        assert_eq!((full.rows.len(), full.events[0].count), (ROWS_MAX, Some(3)));
        assert!(take().rows.is_empty());
        read("new", "t", 1);
        let later = take();
        assert_eq!((later.rows.len(), later.events.len()), (1, 0));
    }
}
