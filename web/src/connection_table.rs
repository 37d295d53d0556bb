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
/// The bodies of responses that are being sent. One alone may be larger.
const SENDING_BYTES_MAX: usize = 64 * 1024 * 1024;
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
    changed: Arc<Notify>,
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
        bytes: usize,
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
    TooManyResponseBytes,
}

/// A connection's row in the table, which is removed when this is dropped.
pub struct HttpConnectionHandle {
    table: Arc<HttpConnectionTable>,
    id: u64,
    peer: SocketAddr,
    changed: Arc<Notify>,
}

/// The body of a response. The connection is idle again when hyper has sent and dropped it.
struct HttpBodyBeingSent {
    body: Bytes,
    table: Arc<HttpConnectionTable>,
    id: u64,
    change: u64,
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
            HttpConnectionPhase::Sending { bytes, .. } => {
                let more = Duration::from_secs((bytes / SENT_BYTES_PER_SECOND_MIN) as u64);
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
        let mut counts: HashMap<IpAddr, usize> = HashMap::new();
        open().for_each(|(_, it)| *counts.entry(it.address).or_default() += 1);
        let waiting = open().filter(|(_, it)| it.phase != HttpConnectionPhase::Handling);
        let chosen = waiting.max_by_key(|(_, it)| (counts[&it.address], u64::MAX - it.change));
        if let Some((&id, _)) = chosen {
            let reason = HttpConnectionCloseReason::TooManyConnections;
            self.set_phase(id, HttpConnectionPhase::Closed(reason));
        }
    }

    /// Closes the connections with the oldest bodies that do not fit beside the newer ones.
    fn limit_sending_bytes(&mut self) {
        let sending = self.by_id.iter().filter_map(|(id, it)| match it.phase {
            HttpConnectionPhase::Sending {
                body_address,
                bytes,
            } => Some((it.change, *id, body_address, bytes)),
            _ => None,
        });
        let mut sending: Vec<_> = sending.collect();
        sending.sort_unstable();
        let (mut kept, mut kept_bytes) = (Vec::new(), 0);
        for (_, id, body_address, bytes) in sending.into_iter().rev() {
            // A small response must neither displace one that is larger than the limit, nor be displaced by it.
            if bytes < SENT_BYTES_PER_SECOND_MIN || kept.contains(&body_address) {
                continue;
            }
            if kept.is_empty() || kept_bytes + bytes <= SENDING_BYTES_MAX {
                kept.push(body_address);
                kept_bytes += bytes;
            } else {
                let reason = HttpConnectionCloseReason::TooManyResponseBytes;
                self.set_phase(id, HttpConnectionPhase::Closed(reason));
            }
        }
    }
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
    pub fn begin_sending(&self, body: Bytes) -> Bytes {
        let phase = HttpConnectionPhase::Sending {
            body_address: body.as_ptr().addr(),
            bytes: body.len(),
        };
        let mut entries = self.table.entries();
        let change = entries.set_phase(self.id, phase);
        entries.limit_sending_bytes();
        drop(entries);
        Bytes::from_owner(HttpBodyBeingSent {
            body,
            table: self.table.clone(),
            id: self.id,
            change,
        })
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
            Self::TooManyResponseBytes => write!(
                f,
                "clients have yet to read responses of {} MiB, and this one is the oldest",
                SENDING_BYTES_MAX >> 20
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::HttpConnectionCloseReason::*;
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn peer(last: u8) -> SocketAddr {
        ([10, 0, 0, last], 1).into()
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
        drop(all[2].begin_sending(Bytes::from_static(b"ready")));
        assert!(closed(&all, TooManyConnections).is_empty());
        all.extend([table.admit(peer(3)), table.admit(peer(2))]);
        assert_eq!(closed(&all, TooManyConnections), [3, 4]);
        all[3].begin_handling();
        assert_eq!(closed(&all, TooManyConnections), [3, 4]);
        drop(all);
        assert!(table.entries().by_id.is_empty());
    }

    #[test]
    fn the_oldest_large_responses_give_way_and_shared_ones_count_once() {
        let table = HttpConnectionTable::new(TIMEOUT);
        let all: Vec<_> = (0..6).map(|_| table.admit(peer(1))).collect();
        let half = || Bytes::from(vec![0; SENDING_BYTES_MAX / 2]);
        let shared = half();
        let mut sent = vec![
            all[0].begin_sending(Bytes::from_static(b"ready")),
            all[1].begin_sending(shared.clone()),
            all[2].begin_sending(shared),
            all[3].begin_sending(half()),
        ];
        assert!(closed(&all, TooManyResponseBytes).is_empty());
        sent.push(all[4].begin_sending(half()));
        assert_eq!(closed(&all, TooManyResponseBytes), [1, 2]);
        sent.push(all[5].begin_sending(vec![0; SENDING_BYTES_MAX + 1].into()));
        sent.push(all[0].begin_sending(Bytes::from_static(b"live")));
        assert_eq!(closed(&all, TooManyResponseBytes), [1, 2, 3, 4]);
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
        let first = one.begin_sending(vec![0; 5 * SENT_BYTES_PER_SECOND_MIN].into());
        assert_eq!(allowed(), Some((15, SlowReader)));
        one.begin_handling();
        drop(first);
        assert_eq!(allowed(), None);
        drop(one.begin_sending(Bytes::from_static(b"ready")));
        assert_eq!(allowed(), Some((120, Idle)));
    }
}
