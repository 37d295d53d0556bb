//! Limits the connections of one shard whose TLS handshake or first SASL login is not complete: their time,
//! their number and their bytes. Opening them needs no credentials.
//!
//! A connection never waits for a place here, or silent peers would delay all others. Instead, the peer that
//! uses most of a limit loses a connection.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::connection::ClientConnection;
use crate::transport::handshake_queue::HandshakeQueue;

/// The time for handshake and login together, unless `connections.max.idle.ms` is less. Clients time out
/// after at most this time themselves.
const LOGIN_WITHIN: Duration = Duration::from_secs(30);
/// The number of connections of a shard, and of the node. New connections go to the shards in turn.
const PENDING_MAX: usize = 2048;
const NODE_PENDING_MAX: usize = 16 * 1024;
/// What a connection may send without counting: the usual handshake and login.
const UNCOUNTED_BYTES: usize = 8 * 1024;
/// The connections together may send this part of the shard's share of the memory for requests, besides the one that has
/// sent most. Their buffers are up to four times as large.
const MEMORY_SHARE: usize = 16;
/// A connection that has sent nothing for this time is closed before newer ones.
const SILENT_AFTER: Duration = Duration::from_secs(5);

/// The connections of a shard that have not logged in yet.
#[derive(Default)]
pub struct PendingLogins {
    /// The oldest first.
    all: RefCell<BTreeMap<u64, PendingLogin>>,
    next: Cell<u64>,
    /// The sum of [`PendingLogin::counted_bytes`].
    counted_bytes: Cell<usize>,
    /// By the number of the listener.
    handshakes: RefCell<HashMap<usize, Rc<HandshakeQueue>>>,
}

struct PendingLogin {
    connection: Rc<ClientConnection>,
    began: Instant,
    received_bytes: usize,
}

impl PendingLogin {
    fn counted_bytes(&self) -> usize {
        self.received_bytes.saturating_sub(UNCOUNTED_BYTES)
    }
}

/// Keeps a connection under the limits until it is dropped.
pub struct PendingLoginGuard<'a> {
    logins: &'a PendingLogins,
    number: u64,
}

impl PendingLogins {
    /// Adds a new connection, which may close it or another one. The node has this number of `shards`.
    pub fn begin(&self, connection: &Rc<ClientConnection>, shards: usize) -> PendingLoginGuard<'_> {
        let (number, now) = (self.next.replace(self.next.get() + 1), ring::timer::now());
        let login = PendingLogin {
            connection: connection.clone(),
            began: now,
            received_bytes: 0,
        };
        self.all.borrow_mut().insert(number, login);
        if self.all.borrow().len() > PENDING_MAX.min(NODE_PENDING_MAX / shards) {
            let all = self.all.borrow();
            let peers = all.iter().map(|(number, it)| {
                let idle = now.saturating_duration_since(it.connection.last_active());
                (*number, it.connection.peer.ip(), idle)
            });
            let surplus = surplus_of(peers).expect("there are connections");
            drop(all);
            self.close(surplus, "too many connections have not logged in yet");
        }
        PendingLoginGuard {
            logins: self,
            number,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.all.borrow().is_empty()
    }

    /// The queue of a listener's TLS handshakes.
    pub fn handshakes_of(&self, listener: usize) -> Rc<HandshakeQueue> {
        let mut all = self.handshakes.borrow_mut();
        all.entry(listener).or_default().clone()
    }

    /// Closes the connections whose time is over. `idle_max` is `connections.max.idle.ms`.
    pub fn close_late(&self, now: Instant, idle_max: Option<Duration>) {
        let within = idle_max.map_or(LOGIN_WITHIN, |idle_max| idle_max.min(LOGIN_WITHIN));
        let oldest_if_late = || {
            let all = self.all.borrow();
            let (number, oldest) = all.first_key_value()?;
            (now.saturating_duration_since(oldest.began) > within).then_some(*number)
        };
        while let Some(number) = oldest_if_late() {
            let ms = within.as_millis();
            let reason = format!("its TLS handshake or SASL login took longer than {ms} ms");
            self.close(number, &reason);
        }
    }

    fn close_largest_if_over_limit(&self) {
        let bytes_max = ring::buffer::pool().share_bytes() / MEMORY_SHARE;
        while self.counted_bytes.get() > bytes_max {
            let all = self.all.borrow();
            let sizes = all.iter().map(|(number, it)| (it.counted_bytes(), *number));
            let (bytes, largest) = sizes.max().expect("bytes are counted");
            drop(all);
            if self.counted_bytes.get() - bytes <= bytes_max {
                return;
            }
            let reason = "connections that have not logged in yet have sent too many bytes, and this \
                          one the most";
            self.close(largest, reason);
        }
    }

    fn close(&self, number: u64, reason: &str) {
        if let Some(login) = self.remove(number) {
            login.connection.close(reason);
        }
    }

    fn remove(&self, number: u64) -> Option<PendingLogin> {
        let login = self.all.borrow_mut().remove(&number)?;
        self.counted_bytes.update(|sum| sum - login.counted_bytes());
        Some(login)
    }
}

impl PendingLoginGuard<'_> {
    /// Counts received bytes, which may close this connection or another one.
    pub fn on_received(&self, bytes: usize) {
        let logins = self.logins;
        let added = logins.all.borrow_mut().get_mut(&self.number).map(|login| {
            let before = login.counted_bytes();
            login.received_bytes += bytes;
            login.counted_bytes() - before
        });
        if let Some(added @ 1..) = added {
            logins.counted_bytes.update(|sum| sum + added);
            logins.close_largest_if_over_limit();
        }
    }
}

impl Drop for PendingLoginGuard<'_> {
    fn drop(&mut self) {
        self.logins.remove(self.number);
    }
}

/// Chooses among connections, each with its number, address and idle time: one of the address that has most.
/// That is its oldest silent one, or else its newest, for which the least work was done.
fn surplus_of(connections: impl Iterator<Item = (u64, IpAddr, Duration)> + Clone) -> Option<u64> {
    let mut counts: HashMap<IpAddr, usize> = HashMap::new();
    for (_, address, _) in connections.clone() {
        *counts.entry(address).or_default() += 1;
    }
    let most = *counts.values().max()?;
    let candidates = connections.filter(|(_, address, _)| counts[address] == most);
    let silent = candidates.clone().find(|(.., idle)| *idle >= SILENT_AFTER);
    silent.or(candidates.last()).map(|(number, ..)| number)
}

#[cfg(test)]
mod tests {
    use ring::net::{TcpListener, connect};

    use super::*;

    #[test]
    fn the_address_with_most_connections_loses_a_silent_one_or_its_newest() {
        let surplus = |connections: &[(u8, u64)]| {
            let numbered = connections.iter().zip(0..);
            surplus_of(numbered.map(|((host, idle_s), number)| {
                let address = IpAddr::from([127, 0, 0, *host]);
                (number, address, Duration::from_secs(*idle_s))
            }))
        };
        assert_eq!(surplus(&[(1, 20), (2, 1), (2, 0), (3, 0)]), Some(2));
        assert_eq!(surplus(&[(1, 20), (2, 1), (2, 9), (2, 0)]), Some(2));
        assert_eq!(surplus(&[(1, 1), (2, 9), (3, 0)]), Some(1));
    }

    #[test]
    fn connections_are_closed_at_each_limit() {
        const BYTES_MAX: usize = 100_000;
        let options = ring::RuntimeOptions {
            buffer_bytes_max: MEMORY_SHARE * BYTES_MAX,
            ..ring::RuntimeOptions::default()
        };
        ring::Runtime::new(options).unwrap().block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap(), 16).unwrap();
            let address = listener.local_addr().unwrap();
            let socket = connect(address).await.unwrap();
            let new = |_| ClientConnection::new(0, address, socket.clone());
            let connections: Vec<_> = (0..=PENDING_MAX).map(new).collect();
            let closed = || {
                let is_closed = |at: &usize| connections[*at].reason.borrow().is_some();
                (0..=PENDING_MAX).filter(is_closed).collect::<Vec<_>>()
            };
            let logins = PendingLogins::default();
            let mut guards: Vec<_> = connections.iter().map(|it| logins.begin(it, 1)).collect();
            assert_eq!(closed(), [PENDING_MAX]);
            guards.iter().for_each(|it| it.on_received(UNCOUNTED_BYTES));
            guards[1].on_received(5 * BYTES_MAX);
            guards[2].on_received(BYTES_MAX);
            assert_eq!(closed(), [PENDING_MAX]);
            guards[3].on_received(1);
            assert_eq!(closed(), [1, PENDING_MAX]);
            guards.truncate(3);
            logins.close_late(ring::timer::now() + 2 * LOGIN_WITHIN, None);
            assert_eq!(closed(), [0, 1, 2, PENDING_MAX]);
            assert_eq!(logins.counted_bytes.get(), 0);
        });
    }
}
