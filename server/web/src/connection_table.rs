//! The open connections, and the limits on their number, their time, and the memory of their responses.
//!
//! At a limit an old connection is closed, never the new one. Otherwise slow clients would keep out the probes,
//! and an orchestrator would restart a healthy node.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

pub const CONNECTIONS_MAX: usize = 256;
/// A smaller body counts for no pool, so that it cannot displace a large one.
const COUNTED_FROM_BYTES: usize = 4 * 1024;
/// The bodies that a pool keeps however large they are, so that two scrapers do not displace each other.
const BODIES_KEPT_MIN: usize = 2;
/// A client that reads a response more slowly runs out of time.
const SENT_BYTES_PER_SECOND_MIN: usize = 64 * 1024;
/// The time from a response to the complete head of the next request. Prometheus keeps its connection, and by
/// default scrapes once a minute.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// All connections of the port.
pub struct HttpConnectionTable {
    /// `chiplog.http.request.timeout.ms`.
    request_timeout: Duration,
    entries: Mutex<HttpConnectionEntries>,
}

#[derive(Default)]
struct HttpConnectionEntries {
    by_id: BTreeMap<u64, HttpConnectionEntry>,
    /// Gives connections their ids, and their changes an order.
    last_number: u64,
}

struct HttpConnectionEntry {
    address: IpAddr,
    phase: HttpConnectionPhase,
    since: Instant,
    /// The number of its last change.
    change: u64,
    /// The number of its last change, or of the last frame that its client has made room for.
    activity: u64,
    changed: Arc<Notify>,
}

/// The responses that share a limit on memory. Those of probes are short, and have none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpUnreadResponsePool {
    Scrapes,
    Console,
}

/// What sending a response takes beside its stored body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HttpResponseSendCost {
    pub pool: Option<HttpUnreadResponsePool>,
    /// The length that the client receives.
    pub sent_bytes: usize,
    /// Memory of this connection alone.
    pub buffer_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HttpConnectionPhase {
    /// A new connection until its first head is complete, or a request's body.
    Receiving,
    /// The node works on a request. The queues limit the number of these, and their time.
    Handling,
    /// Connections that send the same result have the same `body_address`.
    Sending {
        body_address: usize,
        body_bytes: usize,
        cost: HttpResponseSendCost,
    },
    Idle,
    Closed(HttpConnectionCloseReason),
}

/// Why the node closes a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpConnectionCloseReason {
    Idle,
    SlowRequest,
    SlowReader,
    TooManyConnections,
    TooManyResponseBytes(HttpUnreadResponsePool),
}

/// A connection's row in the table, which is removed when this is dropped.
pub struct HttpConnectionHandle {
    table: Arc<HttpConnectionTable>,
    id: u64,
    peer: SocketAddr,
    changed: Arc<Notify>,
}

/// Tells the table that a client reads its response.
pub struct HttpSendProgressReporter {
    table: Arc<HttpConnectionTable>,
    id: u64,
}

/// The body of a response. The connection is idle again when hyper has sent and dropped it.
struct HttpBodyBeingSent {
    body: Bytes,
    table: Arc<HttpConnectionTable>,
    id: u64,
    change: u64,
}

impl HttpUnreadResponsePool {
    fn bytes_max(self) -> usize {
        match self {
            Self::Scrapes => 16 << 20,
            Self::Console => 8 << 20,
        }
    }
}

impl HttpConnectionTable {
    pub fn new(request_timeout: Duration) -> Arc<HttpConnectionTable> {
        Arc::new(HttpConnectionTable {
            request_timeout,
            entries: Mutex::default(),
        })
    }

    /// Adds a connection, and closes another one if there are too many.
    pub fn admit(self: &Arc<Self>, peer: SocketAddr) -> HttpConnectionHandle {
        let mut entries = self.entries();
        entries.make_room_for_connection();
        entries.last_number += 1;
        let (id, changed) = (entries.last_number, Arc::new(Notify::new()));
        let entry = HttpConnectionEntry {
            address: peer.ip(),
            phase: HttpConnectionPhase::Receiving,
            since: Instant::now(),
            change: id,
            activity: id,
            changed: changed.clone(),
        };
        entries.by_id.insert(id, entry);
        HttpConnectionHandle {
            table: self.clone(),
            id,
            peer,
            changed,
        }
    }

    /// When the connection is to be closed unless its phase changes before, and why.
    fn deadline(&self, id: u64) -> Option<(Instant, HttpConnectionCloseReason)> {
        let entries = self.entries();
        let entry = entries.by_id.get(&id)?;
        let (allowed, reason) = match entry.phase {
            HttpConnectionPhase::Handling => return None,
            HttpConnectionPhase::Receiving => {
                (self.request_timeout, HttpConnectionCloseReason::SlowRequest)
            }
            HttpConnectionPhase::Sending { cost, .. } => {
                let more =
                    Duration::from_secs((cost.sent_bytes / SENT_BYTES_PER_SECOND_MIN) as u64);
                let allowed = self.request_timeout + more;
                (allowed, HttpConnectionCloseReason::SlowReader)
            }
            HttpConnectionPhase::Idle => (IDLE_TIMEOUT, HttpConnectionCloseReason::Idle),
            HttpConnectionPhase::Closed(reason) => (Duration::ZERO, reason),
        };
        Some((entry.since + allowed, reason))
    }

    fn entries(&self) -> MutexGuard<'_, HttpConnectionEntries> {
        self.entries.lock().expect("lock poisoned")
    }
}

impl HttpConnectionEntries {
    /// Returns the number of the change. A closed connection stays closed.
    fn set_phase(&mut self, id: u64, phase: HttpConnectionPhase) -> u64 {
        self.last_number += 1;
        if let Some(entry) = self.by_id.get_mut(&id).filter(|it| it.is_open()) {
            (entry.phase, entry.since, entry.change) = (phase, Instant::now(), self.last_number);
            entry.activity = self.last_number;
            entry.changed.notify_one();
        }
        self.last_number
    }

    /// Of the address with the most connections, closes the one that has waited longest for its client.
    fn make_room_for_connection(&mut self) {
        let open = || self.by_id.iter().filter(|(_, it)| it.is_open());
        if open().count() < CONNECTIONS_MAX {
            return;
        }
        let may_close = |it: &HttpConnectionEntry| it.phase != HttpConnectionPhase::Handling;
        if let Some(id) = longest_waiting_of_busiest_address(open(), may_close) {
            let reason = HttpConnectionCloseReason::TooManyConnections;
            self.set_phase(id, HttpConnectionPhase::Closed(reason));
        }
    }

    /// Closes connections other than that of the `newest` change until the responses of `pool` fit.
    fn limit_unread_bytes(&mut self, pool: HttpUnreadResponsePool, newest: u64) {
        loop {
            let (mut members, mut bodies, mut buffers_bytes) = (Vec::new(), HashMap::new(), 0);
            for (id, entry) in &self.by_id {
                if let HttpConnectionPhase::Sending {
                    body_address,
                    body_bytes,
                    cost,
                } = entry.phase
                    && cost.pool == Some(pool)
                    && body_bytes + cost.buffer_bytes >= COUNTED_FROM_BYTES
                {
                    members.push((id, entry));
                    bodies.insert(body_address, body_bytes);
                    buffers_bytes += cost.buffer_bytes;
                }
            }
            let bodies_bytes = match bodies.len() > BODIES_KEPT_MIN {
                true => bodies.values().sum(),
                false => 0,
            };
            if bodies_bytes + buffers_bytes <= pool.bytes_max() {
                return;
            }
            let may_close = |it: &HttpConnectionEntry| it.change != newest;
            let Some(id) = longest_waiting_of_busiest_address(members.into_iter(), may_close)
            else {
                return;
            };
            let reason = HttpConnectionCloseReason::TooManyResponseBytes(pool);
            self.set_phase(id, HttpConnectionPhase::Closed(reason));
        }
    }
}

fn longest_waiting_of_busiest_address<'a>(
    connections: impl Iterator<Item = (&'a u64, &'a HttpConnectionEntry)> + Clone,
    may_close: impl Fn(&HttpConnectionEntry) -> bool,
) -> Option<u64> {
    let mut counts: HashMap<IpAddr, usize> = HashMap::new();
    for (_, entry) in connections.clone() {
        *counts.entry(entry.address).or_default() += 1;
    }
    let candidates = connections.filter(|(_, it)| may_close(it));
    let chosen = candidates.max_by_key(|(_, it)| (counts[&it.address], u64::MAX - it.activity));
    chosen.map(|(id, _)| *id)
}

impl HttpConnectionEntry {
    fn is_open(&self) -> bool {
        !matches!(self.phase, HttpConnectionPhase::Closed(_))
    }
}

impl HttpConnectionHandle {
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// The client has to send a body now.
    pub fn begin_receiving(&self) {
        let mut entries = self.table.entries();
        entries.set_phase(self.id, HttpConnectionPhase::Receiving);
    }

    /// The request is complete.
    pub fn begin_handling(&self) {
        let mut entries = self.table.entries();
        entries.set_phase(self.id, HttpConnectionPhase::Handling);
    }

    /// Returns the same bytes. They count as being sent until they are dropped.
    pub fn begin_sending(&self, body: Bytes, cost: HttpResponseSendCost) -> Bytes {
        let phase = HttpConnectionPhase::Sending {
            body_address: body.as_ptr().addr(),
            body_bytes: body.len(),
            cost,
        };
        let mut entries = self.table.entries();
        let change = entries.set_phase(self.id, phase);
        if let Some(pool) = cost.pool {
            entries.limit_unread_bytes(pool, change);
        }
        drop(entries);
        Bytes::from_owner(HttpBodyBeingSent {
            body,
            table: self.table.clone(),
            id: self.id,
            change,
        })
    }

    pub fn progress_reporter(&self) -> HttpSendProgressReporter {
        HttpSendProgressReporter {
            table: self.table.clone(),
            id: self.id,
        }
    }

    /// Completes when the connection is to be closed.
    pub async fn closed(&self) -> HttpConnectionCloseReason {
        loop {
            match self.table.deadline(self.id) {
                Some((at, reason)) if at <= Instant::now() => return reason,
                Some((at, _)) => _ = timeout_at(at, self.changed.notified()).await,
                None => self.changed.notified().await,
            }
        }
    }
}

impl HttpSendProgressReporter {
    pub fn report(&self) {
        let entries = &mut *self.table.entries();
        entries.last_number += 1;
        if let Some(entry) = entries.by_id.get_mut(&self.id) {
            entry.activity = entries.last_number;
        }
    }
}

impl Drop for HttpConnectionHandle {
    fn drop(&mut self) {
        self.table.entries().by_id.remove(&self.id);
    }
}

impl AsRef<[u8]> for HttpBodyBeingSent {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

impl Drop for HttpBodyBeingSent {
    fn drop(&mut self) {
        let mut entries = self.table.entries();
        let entry = entries.by_id.get(&self.id);
        if entry.is_some_and(|it| it.change == self.change) {
            entries.set_phase(self.id, HttpConnectionPhase::Idle);
        }
    }
}

impl fmt::Display for HttpConnectionCloseReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SETTING: &str = "chiplog.http.request.timeout.ms";
        match self {
            Self::Idle => write!(f, "it was idle for {} s", IDLE_TIMEOUT.as_secs()),
            Self::SlowRequest => write!(f, "it has sent no complete request within {SETTING}"),
            Self::SlowReader => write!(f, "it has not read a response within {SETTING}"),
            Self::TooManyConnections => write!(
                f,
                "the port has {CONNECTIONS_MAX} connections, and this one has waited longest"
            ),
            Self::TooManyResponseBytes(pool) => write!(
                f,
                "clients have yet to read responses of {} MiB, and this one has waited longest",
                pool.bytes_max() >> 20
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::HttpConnectionCloseReason::*;
    use super::HttpUnreadResponsePool::{Console, Scrapes};
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn peer(last: u8) -> SocketAddr {
        ([10, 0, 0, last], 1).into()
    }

    fn send(on: &HttpConnectionHandle, pool: Option<HttpUnreadResponsePool>, body: Bytes) -> Bytes {
        let cost = HttpResponseSendCost {
            pool,
            sent_bytes: body.len(),
            buffer_bytes: 0,
        };
        on.begin_sending(body, cost)
    }

    /// The positions of the connections that were closed for `reason`.
    fn closed(all: &[HttpConnectionHandle], reason: HttpConnectionCloseReason) -> Vec<usize> {
        let is_closed = |it: &HttpConnectionHandle| {
            it.table.entries().by_id[&it.id].phase == HttpConnectionPhase::Closed(reason)
        };
        (0..all.len()).filter(|n| is_closed(&all[*n])).collect()
    }

    #[test]
    fn a_full_table_closes_the_oldest_waiting_connection_of_the_busiest_address() {
        let table = HttpConnectionTable::new(TIMEOUT);
        let mut all = vec![table.admit(peer(1))];
        all.extend((1..CONNECTIONS_MAX).map(|_| table.admit(peer(2))));
        all[1].begin_handling();
        drop(send(&all[2], None, Bytes::from_static(b"ready")));
        assert!(closed(&all, TooManyConnections).is_empty());
        all.extend([table.admit(peer(3)), table.admit(peer(2))]);
        assert_eq!(closed(&all, TooManyConnections), [3, 4]);
        all[3].begin_handling();
        assert_eq!(closed(&all, TooManyConnections), [3, 4]);
        drop(all);
        assert!(table.entries().by_id.is_empty());
    }

    #[test]
    fn stalled_responses_give_way_within_their_pool_and_shared_ones_count_once() {
        let table = HttpConnectionTable::new(TIMEOUT);
        let all = [2, 1, 1, 1, 1, 1, 1, 1, 1].map(|last| table.admit(peer(last)));
        let quarter = || Bytes::from(vec![0; Scrapes.bytes_max() / 4]);
        let shared = quarter();
        let mut sent = vec![
            send(&all[0], Some(Scrapes), quarter()),
            send(&all[1], Some(Scrapes), quarter()),
            send(&all[2], Some(Scrapes), shared.clone()),
            send(&all[3], Some(Scrapes), shared),
            send(&all[4], Some(Scrapes), quarter()),
            send(&all[5], Some(Console), quarter()),
            send(&all[6], None, quarter()),
            send(&all[7], Some(Scrapes), Bytes::from_static(b"busy")),
        ];
        assert!(closed(&all, TooManyResponseBytes(Scrapes)).is_empty());
        all[1].progress_reporter().report();
        sent.push(send(&all[8], Some(Scrapes), quarter()));
        assert_eq!(closed(&all, TooManyResponseBytes(Scrapes)), [2, 3]);
    }

    #[test]
    fn two_bodies_of_any_size_are_kept_but_buffers_are_limited() {
        let table = HttpConnectionTable::new(TIMEOUT);
        let all = [1; 5].map(|last| table.admit(peer(last)));
        let large = || Bytes::from(vec![0; Console.bytes_max()]);
        let mut sent = Vec::from([0, 1, 2].map(|n| send(&all[n], Some(Console), large())));
        assert_eq!(closed(&all, TooManyResponseBytes(Console)), [0]);
        let cost = HttpResponseSendCost {
            pool: Some(Scrapes),
            sent_bytes: 1,
            buffer_bytes: Scrapes.bytes_max(),
        };
        sent.extend([3, 4].map(|n| all[n].begin_sending(Bytes::from_static(b"page"), cost)));
        assert_eq!(closed(&all, TooManyResponseBytes(Scrapes)), [3]);
    }

    #[test]
    fn each_phase_has_its_time() {
        let table = HttpConnectionTable::new(TIMEOUT);
        let one = table.admit(peer(1));
        let allowed = || {
            let since = table.entries().by_id[&one.id].since;
            let (at, reason) = table.deadline(one.id)?;
            Some(((at - since).as_secs(), reason))
        };
        assert_eq!(allowed(), Some((10, SlowRequest)));
        let first = send(&one, None, vec![0; 5 * SENT_BYTES_PER_SECOND_MIN].into());
        assert_eq!(allowed(), Some((15, SlowReader)));
        one.begin_handling();
        drop(first);
        assert_eq!(allowed(), None);
        drop(send(&one, None, Bytes::from_static(b"ready")));
        assert_eq!(allowed(), Some((120, Idle)));
    }
}
