//! Counts the traffic of each client and each partition, for `chiplog top` and the console.
//!
//! Each shard has its own counters, which hold only what has had traffic in the present interval:
//! 1. A request is added to the [`ClientCounters`] of its connection, and an append or a read to [`count_partition`].
//! 2. At the end of an interval `server/monitor/traffic` takes each shard's [`ShardInterval`].
//! 3. `interval` adds them on another thread, and `state/recent_traffic` keeps the result for requests.
//!
//! Memory is allocated when a connection begins or changes its client id, and while the lists grow; not for each request.

mod heaviest;
pub mod interval;

use std::cell::{Cell, RefCell};
use std::hash::{BuildHasher, RandomState};
use std::rc::Rc;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use status::traffic::Traffic;

use self::heaviest::Heaviest;
use crate::metrics::ShardTotals;
use crate::state::integer_hash_map::TrustedKeyMap;
use crate::state::partition_key::TopicIdPartition;

/// Longer client ids and user names are cut.
const NAME_BYTES_MAX: usize = 256;
/// The counters of this many connections are moved to the lists of names at once.
const ACTIVE_MAX: usize = 512;
/// The delays of further connections count at once, and not as they pass.
const THROTTLED_MAX: usize = 4096;

/// Random, so that no client can choose a name with the hash of another.
static NAME_HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

thread_local! {
    /// Boxed, since every thread of the process has the space for it.
    static COUNTERS: Box<RefCell<ShardCounters>> = Box::default();
}

#[derive(Default)]
struct ShardCounters {
    /// Those whose counts are not in `clients` and `users` yet.
    active: Vec<Rc<ClientCounters>>,
    /// Those with a delay that is not counted yet. A delay may last many intervals, in which its client sends nothing.
    throttled: Vec<Rc<ClientCounters>>,
    clients: Heaviest<Arc<ClientName>>,
    users: Heaviest<Arc<ClientName>>,
    partitions: TrustedKeyMap<TopicIdPartition, Traffic>,
    /// At the start of the interval.
    earlier: Option<(Instant, ShardTotals)>,
}

struct ClientName {
    user: Box<str>,
    client_id: Box<str>,
}

/// What one connection has caused with one client id. It belongs to the connection's shard.
pub struct ClientCounters {
    name: Arc<ClientName>,
    client_hash: u64,
    user_hash: u64,
    /// `Some` while it is among the shard's active ones.
    counts: Cell<Option<Traffic>>,
    /// From when to when it is delayed, without what is counted. `Some` while it is among the shard's throttled ones.
    delay: Cell<Option<(Instant, Instant)>>,
}

/// The counts of one shard in one interval.
pub struct ShardInterval {
    seconds: f64,
    totals: ShardTotals,
    clients: Heaviest<Arc<ClientName>>,
    users: Heaviest<Arc<ClientName>>,
    partitions: Vec<(TopicIdPartition, Traffic)>,
}

impl ClientCounters {
    /// The counters for a request. `last` has those of the connection's previous one.
    #[inline]
    pub fn of(last: &mut Option<Rc<Self>>, user: &str, client_id: &str) -> Rc<Self> {
        let (user, client_id) = (cut(user), cut(client_id));
        last.take_if(|it| (&*it.name.user, &*it.name.client_id) != (user, client_id));
        let counters = last.get_or_insert_with(|| Self::new(user, client_id));
        counters.clone()
    }

    #[cold]
    fn new(user: &str, client_id: &str) -> Rc<Self> {
        Rc::new(ClientCounters {
            name: Arc::new(ClientName {
                user: user.into(),
                client_id: client_id.into(),
            }),
            client_hash: NAME_HASHER.hash_one((user, client_id)),
            user_hash: NAME_HASHER.hash_one(user),
            counts: Cell::new(None),
            delay: Cell::new(None),
        })
    }

    /// Counts a request that is complete.
    #[inline]
    pub fn on_request(self: Rc<Self>, mut traffic: Traffic) {
        traffic.requests = 1.0;
        // Records without a delay show that the quota was raised.
        let ends_delay = self.delay.get().is_some() && traffic.bytes_in + traffic.bytes_out > 0.0;
        if traffic.throttle_ms > 0.0 || ends_delay {
            traffic.throttle_ms = self.begin_delay(traffic.throttle_ms, Instant::now());
        }
        self.add(traffic);
    }

    /// Returns the milliseconds that count now. A new delay replaces what is left of the last one.
    #[cold]
    fn begin_delay(self: &Rc<Self>, delay_ms: f64, now: Instant) -> f64 {
        if self.delay.get().is_none() {
            if with_counters(|it| it.throttled.len()) == THROTTLED_MAX {
                return delay_ms;
            }
            with_counters(|it| it.throttled.push(self.clone()));
        }
        let passed_ms = self.take_passed_delay(now);
        let end = now + Duration::from_secs_f64(delay_ms / 1000.0);
        self.delay.set(Some((now, end)));
        passed_ms
    }

    fn take_passed_delay(&self, now: Instant) -> f64 {
        let Some((start, end)) = self.delay.take() else {
            return 0.0;
        };
        self.delay.set((now < end).then_some((now, end)));
        (end.min(now) - start).as_secs_f64() * 1000.0
    }

    #[inline]
    fn add(self: Rc<Self>, mut traffic: Traffic) {
        let earlier = self.counts.get();
        traffic += earlier.unwrap_or_default();
        self.counts.set(Some(traffic));
        if earlier.is_none() {
            with_counters(|counters| counters.activate(self));
        }
    }
}

/// Counts for a partition that exists, on any shard.
#[inline]
pub fn count_partition(key: TopicIdPartition, traffic: Traffic) {
    with_counters(|counters| *counters.partitions.entry(key).or_default() += traffic);
}

/// Counts an error that a response has for a partition that exists.
#[cold]
pub fn count_partition_error(key: TopicIdPartition) {
    let error = Traffic {
        errors: 1.0,
        ..Traffic::default()
    };
    count_partition(key, error);
}

impl ShardInterval {
    /// Ends the interval of the shard that calls it, and begins the next. The first call only begins one.
    pub fn take() -> Option<ShardInterval> {
        let (now, totals) = (Instant::now(), ShardTotals::take());
        count_passed_delays(now);
        with_counters(|counters| {
            counters.list_active();
            let partitions: Vec<_> = counters.partitions.drain().collect();
            counters.partitions.shrink_to(2 * partitions.len());
            let (clients, users) = (counters.clients.take(), counters.users.take());
            let (began, earlier) = counters.earlier.replace((now, totals.clone()))?;
            Some(ShardInterval {
                seconds: (now - began).as_secs_f64(),
                totals: totals.since(&earlier),
                clients,
                users,
                partitions,
            })
        })
    }
}

fn count_passed_delays(now: Instant) {
    let mut throttled = with_counters(|it| std::mem::take(&mut it.throttled));
    throttled.retain(|client| {
        // This list holds it, and so does that of the active ones if it has counts.
        let has_connection =
            Rc::strong_count(client) > 1 + usize::from(client.counts.get().is_some());
        client.clone().add(Traffic {
            throttle_ms: client.take_passed_delay(now),
            ..Traffic::default()
        });
        has_connection && client.delay.get().is_some()
    });
    with_counters(|it| it.throttled = throttled);
}

impl ShardCounters {
    fn activate(&mut self, client: Rc<ClientCounters>) {
        self.active.push(client);
        if self.active.len() == ACTIVE_MAX {
            self.list_active();
        }
    }

    fn list_active(&mut self) {
        for client in self.active.drain(..) {
            let counts = client.counts.take().expect("an active client has counts");
            (self.clients).add(client.client_hash, client.name.clone(), counts);
            (self.users).add(client.user_hash, client.name.clone(), counts);
        }
    }
}

#[inline]
fn with_counters<T>(access: impl FnOnce(&mut ShardCounters) -> T) -> T {
    COUNTERS.with(|counters| access(&mut counters.borrow_mut()))
}

#[inline]
fn cut(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_delay_counts_in_each_interval_as_it_passes() {
        let (client, began) = (ClientCounters::new("alice", "slow"), Instant::now());
        assert_eq!(client.begin_delay(12_000.0, began), 0.0);
        let counted = [5, 10, 15, 20].map(|seconds| {
            count_passed_delays(began + Duration::from_secs(seconds));
            with_counters(|it| {
                it.list_active();
                it.clients.take().total().throttle_ms
            })
        });
        assert_eq!(counted, [5000.0, 5000.0, 2000.0, 0.0]);
    }

    #[test]
    fn a_delay_ends_with_its_connection_or_with_undelayed_records() {
        let [closed, raised, waiting] = ["a", "b", "c"].map(|id| ClientCounters::new("alice", id));
        for client in [&closed, &raised, &waiting] {
            client.clone().on_request(Traffic {
                throttle_ms: 600_000.0,
                ..Traffic::default()
            });
        }
        drop(closed);
        raised.clone().on_request(Traffic {
            bytes_in: 1.0,
            ..Traffic::default()
        });
        waiting.clone().on_request(Traffic::default());
        count_passed_delays(Instant::now());
        with_counters(|it| {
            assert!(matches!(&it.throttled[..], [only] if Rc::ptr_eq(only, &waiting)))
        });
    }

    #[test]
    fn a_heavy_client_and_its_user_are_exact_among_a_million_ids() {
        let mut connections = [None, None];
        for number in 0..1_000_000 {
            let id = format!("c{number}");
            ClientCounters::of(&mut connections[0], "many", &id).on_request(Traffic::default());
            if number >= 500_000 && number % 100_000 == 0 {
                let traffic = Traffic {
                    bytes_in: 1e6,
                    ..Traffic::default()
                };
                ClientCounters::of(&mut connections[1], "one", "heavy").on_request(traffic);
            }
        }
        with_counters(|counters| {
            counters.list_active();
            assert!(counters.clients.rows().count() <= heaviest::ROWS_MAX);
            assert_eq!(counters.clients.total().requests, 1_000_005.0);
            let mut clients = counters.clients.rows();
            let (_, heavy) = clients.find(|it| &*it.0.client_id == "heavy").unwrap();
            assert_eq!((heavy.bytes_in, heavy.requests), (5e6, 5.0));
            let mut users = counters.users.rows();
            let (_, many) = users.find(|it| &*it.0.user == "many").unwrap();
            assert_eq!(many.requests, 1e6);
        });
    }
}
