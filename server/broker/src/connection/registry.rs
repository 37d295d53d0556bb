//! Tracks the connections of one shard, and closes idle, stalled and surplus ones.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use engine::reserves::descriptors::{self, Use};
use node::state::connection_limits::ConnectionPermit;

use crate::connection::pending_logins::PendingLogins;
use crate::connection::{ClientConnection, MovedConnection};
use crate::shard::Shard;
use crate::shard::services::PerShardService;
use crate::shard::task_lock::TaskLock;

/// How often connections are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The number of ended connections that wait for their socket to be closed. A busy shard accepts many
/// connections in the time in which it closes one of these.
const ENDED_WAITING_MAX: usize = 1024;
/// When descriptors are short, connections that were idle for this long are closed, down to this number in the node.
const SPARE_IDLE_MIN: Duration = Duration::from_secs(5);
const KEPT_CONNECTIONS: usize = 64;
/// The number of them that a shard closes in one check.
const SPARE_CLOSED_MAX: usize = 16;

/// How often a broker that is cut off closes its connections. Only that makes every client ask another one for metadata.
const CUT_OFF_INTERVAL: Duration = Duration::from_secs(5);

/// How long a connection must be idle to be closed in successive checks above `max.connections`. Later ones close any.
/// The last value is repeated, since a shard that has slept begins its checks later than the others.
const SURPLUS_IDLE_MS: [u64; 10] = [60_000, 10_000, 1000, 100, 10, 10, 10, 10, 10, 10];
const LISTENER_CLOSED: &str = "its listener was closed";

struct RegisteredConnection {
    connection: Rc<ClientConnection>,
    permit: ConnectionPermit,
}

/// The connections of a shard.
#[derive(Default)]
pub struct ConnectionRegistry {
    all: RefCell<HashMap<u64, RegisteredConnection>>,
    next: Cell<u64>,
    /// How often each listener was closed, by its number. Every shard is notified each time.
    closings: RefCell<HashMap<usize, u64>>,
    /// Held while the socket of a connection that has ended is closed.
    removal: TaskLock,
    /// The number of checks in a row that have found `max.connections` exceeded.
    surplus_checks: Cell<usize>,
    pub(super) logins: PendingLogins,
    /// When a broker that is cut off has last closed all connections.
    closed_all_at: Cell<Option<Instant>>,
}

impl PerShardService for ConnectionRegistry {}

impl ConnectionRegistry {
    pub fn of(shard: &Shard) -> &ConnectionRegistry {
        shard.service()
    }

    /// Serves a connection until it ends or moves to another shard.
    pub async fn serve(
        shard: Rc<Shard>,
        connection: Rc<ClientConnection>,
        permit: ConnectionPermit,
    ) {
        let connections = ConnectionRegistry::of(&shard);
        let number = connections.next.get();
        connections.next.set(number + 1);
        let served = RegisteredConnection {
            connection: connection.clone(),
            permit,
        };
        connections.all.borrow_mut().insert(number, served);
        let moved = connection.run(shard.clone()).await;
        let served = connections.all.borrow_mut().remove(&number);
        let RegisteredConnection { connection, permit } = served.expect("it was inserted");
        let Some(moved) = moved else {
            // The client may connect again at once, within the same limits.
            drop(permit);
            return connections.close_ended(connection).await;
        };
        let closings = connections.closings_of(moved.listener);
        shard.post_to(moved.to, move |there| {
            let there = there.clone();
            ring::spawn(async move {
                let connection = ConnectionRegistry::of(&there).arrive(moved, closings);
                // That shard may have completed its requests already.
                if there.is_stopping() {
                    connection.close("the node is stopping");
                }
                ConnectionRegistry::serve(there, connection, permit).await;
            });
        });
    }

    /// Closes the socket of a connection that has ended. Other tasks run between two of these: a thousand
    /// clients that leave at once would hold the shard for tens of milliseconds.
    async fn close_ended(&self, connection: Rc<ClientConnection>) {
        if self.removal.task_count() >= ENDED_WAITING_MAX {
            return connection.transport.shutdown();
        }
        let _turn = self.removal.lock().await;
        connection.transport.shutdown();
        drop(connection);
        ring::yield_now().await;
    }

    /// Takes a connection from a shard that had counted `closings` of its listener. It is closed if there was
    /// another one while it was in neither registry, even if the listener is open again.
    fn arrive(&self, moved: MovedConnection, closings: u64) -> Rc<ClientConnection> {
        let connection = moved.arrive();
        if self.closings_of(connection.listener) > closings {
            connection.close(LISTENER_CLOSED);
        }
        connection
    }

    fn closings_of(&self, listener: usize) -> u64 {
        self.closings.borrow().get(&listener).copied().unwrap_or(0)
    }

    /// Whether all connections have ended.
    pub fn is_empty(&self) -> bool {
        self.all.borrow().is_empty()
    }

    /// Closes the connections whose clients have all their responses.
    pub fn drain(&self, reason: &str) {
        for served in self.all.borrow().values() {
            served.connection.drain(reason, ring::timer::now());
        }
    }

    pub fn close_all(&self, reason: &str) {
        for served in self.all.borrow().values() {
            served.connection.close(reason);
        }
    }

    pub fn close_of_listener(&self, listener: usize) {
        *self.closings.borrow_mut().entry(listener).or_default() += 1;
        for served in self.all.borrow().values() {
            if served.connection.listener == listener {
                served.connection.close(LISTENER_CLOSED);
            }
        }
    }

    /// Closes the connections that have to end now. Returns when one may be due next, unless the shard has other work
    /// before, or [`must_close_some`] begins to hold.
    pub fn check(&self, shard: &Shard) -> Option<Instant> {
        let now = ring::timer::now();
        let due = self.close_stalled(shard, now);
        self.close_surplus(shard, now);
        let is_recent = |at| now < at + CUT_OFF_INTERVAL;
        if is_cut_off_for_a_session(shard) && !self.closed_all_at.get().is_some_and(is_recent) {
            self.closed_all_at.set(Some(now));
            self.close_all("the broker is cut off from its cluster");
        }
        self.close_spare(shard, now);
        must_close_some(shard).then_some(now).or(due)
    }

    fn close_stalled(&self, shard: &Shard, now: Instant) -> Option<Instant> {
        let idle_max = shard.config.connections_max_idle;
        self.logins.close_late(now, idle_max);
        // Unsent responses also hold buffers of the store.
        let store = shard.node.remote.as_ref().map(|it| it.store.statistics());
        let is_memory_awaited =
            shard.admission.is_awaited() || store.is_some_and(|it| it.is_memory_awaited);
        let mut due = (!self.logins.is_empty()).then_some(now);
        for RegisteredConnection { connection, .. } in self.all.borrow().values() {
            let idle_end = (idle_max.filter(|_| connection.is_idle()))
                .and_then(|max| connection.silent_since().checked_add(max));
            if let Some(reason) = connection.stall(now, is_memory_awaited) {
                connection.close(reason);
            } else if idle_end.is_some_and(|end| now > end) {
                connection.close("idle for longer than connections.max.idle.ms");
            }
            let may_stall =
                connection.partial.get() || connection.is_sending() || connection.has_permit();
            let own = may_stall.then_some(now).or(idle_end);
            due = due.into_iter().chain(own).min();
        }
        due
    }

    /// Idle connections must not lock out other brokers and operators, nor keep partitions offline.
    fn close_spare(&self, shard: &Shard, now: Instant) {
        let all = self.all.borrow();
        let connections = || shard.node.connection_limits.connections();
        if all.is_empty()
            || connections() <= KEPT_CONNECTIONS
            || descriptors::allow(Use::IdleConnection)
        {
            return;
        }
        let mut idle = Vec::from_iter(all.values().map(|served| &served.connection));
        idle.retain(|it| it.is_idle() && it.silent_since() + SPARE_IDLE_MIN < now);
        idle.sort_by_key(|it| it.silent_since());
        for connection in idle.iter().take(SPARE_CLOSED_MAX) {
            tracing::warn!(
                "closing idle connections, since few descriptors are left. Raise the limit (ulimit -n)"
            );
            connection.close("it is idle, and few descriptors are left");
        }
    }

    /// Closes connections above `max.connections`, the least recently used first. The idle time that this takes falls with
    /// each check: otherwise one shard would close its followers' connections while another has unused ones.
    fn close_surplus(&self, shard: &Shard, now: Instant) {
        if !shard.node.connection_limits.are_exceeded() {
            return self.surplus_checks.set(0);
        }
        let checks = self.surplus_checks.replace(self.surplus_checks.get() + 1);
        let idle_ms_min = SURPLUS_IDLE_MS.get(checks);
        let all = self.all.borrow();
        let mut oldest_first: Vec<_> = all.values().collect();
        oldest_first.retain(|RegisteredConnection { connection, .. }| {
            idle_ms_min.is_none_or(|ms| {
                connection.is_idle() && connection.last_active() + Duration::from_millis(*ms) <= now
            })
        });
        oldest_first.sort_by_key(|it| (!it.connection.is_idle(), it.connection.last_active()));
        let surplus = oldest_first
            .iter()
            .filter(|served| served.permit.release_if_exceeded());
        surplus.for_each(|served| served.connection.close("max.connections is exceeded"));
    }
}

/// Checks the connections of a controller, whose only shard has no other periodic checks.
pub async fn close_forever(shard: Rc<Shard>) {
    loop {
        ring::timer::sleep(CHECK_INTERVAL).await;
        ConnectionRegistry::of(&shard).check(&shard);
    }
}

/// Whether the state of the node makes shards close connections that have no deadline of their own.
pub fn must_close_some(shard: &Shard) -> bool {
    let limits = &shard.node.connection_limits;
    limits.are_exceeded()
        || is_cut_off_for_a_session(shard)
        || limits.connections() > KEPT_CONNECTIONS && !descriptors::allow(Use::IdleConnection)
}

/// Producers repeat the requests of a closed connection, so those wait for a repair for as long as with Kafka's timers.
fn is_cut_off_for_a_session(shard: &Shard) -> bool {
    let kraft = shard.node.kraft_broker().zip(shard.config.kraft.as_ref());
    kraft.is_some_and(|(status, settings)| {
        status.is_cut_off() && status.since_last_heartbeat() > Some(settings.session_timeout)
    })
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use node::metrics::connections::ConnectionCount;
    use ring::net::{TcpListener, connect};
    use security::principal::KafkaPrincipal;

    use super::*;
    use crate::connection::ReaderState;
    use crate::shard::ShardId;
    use crate::transport::Transport;

    #[test]
    fn a_limited_number_of_ended_connections_wait_to_be_closed() {
        let runtime = ring::Runtime::new(ring::RuntimeOptions::default());
        runtime.unwrap().block_on(async {
            let socket = TcpListener::bind("127.0.0.1:0".parse().unwrap(), 16).unwrap();
            let peer = socket.local_addr().unwrap();
            let connection = ClientConnection::new(0, peer, connect(peer).await.unwrap());
            let registry = ConnectionRegistry::default();
            let mut waiting = Vec::new();
            for _ in 0..ENDED_WAITING_MAX + 5 {
                let mut closed = Box::pin(registry.close_ended(connection.clone()));
                let context = &mut Context::from_waker(Waker::noop());
                if closed.as_mut().poll(context).is_pending() {
                    waiting.push(closed);
                }
            }
            assert_eq!(waiting.len(), ENDED_WAITING_MAX);
            for closed in waiting {
                closed.await;
            }
            assert_eq!(Rc::strong_count(&connection), 1);
        });
    }

    #[test]
    fn a_connection_is_closed_on_arrival_if_its_listener_was_closed_meanwhile() {
        let runtime = ring::Runtime::new(ring::RuntimeOptions::default());
        runtime.unwrap().block_on(async {
            let socket = TcpListener::bind("127.0.0.1:0".parse().unwrap(), 16).unwrap();
            let peer = socket.local_addr().unwrap();
            let registry = ConnectionRegistry::default();
            registry.close_of_listener(1);
            for (listener, closings, is_closed) in [(0, 0, false), (1, 0, true), (1, 1, false)] {
                let moved = MovedConnection {
                    to: ShardId(0),
                    listener,
                    peer,
                    client: peer,
                    share_id: None,
                    principal: KafkaPrincipal::anonymous(),
                    software: ConnectionCount::accepted(listener).leave(),
                    transport: Transport::new(connect(peer).await.unwrap()),
                    reader_state: ReaderState {
                        requests: vec![bytes::Bytes::new()],
                        reader: crate::request::frame::FrameReader::new(0),
                        authentication: None,
                        affinity: Default::default(),
                    },
                };
                let connection = registry.arrive(moved, closings);
                assert_eq!(connection.reason.borrow().is_some(), is_closed);
            }
        });
    }
}
