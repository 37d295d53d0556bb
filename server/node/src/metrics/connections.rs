//! Counts a shard's connections and logins by listener, and its connections and deprecated requests by the software
//! that clients name in ApiVersions (KIP-511, KIP-896).

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use logging::rate_limit::LineLimit;
use protocol::api::ApiKey;

use super::scalars::ShardLocalCounter;
use super::windows::WindowedCounter;
use super::with_counters;

/// The number of combinations of listener, name and version on a shard. Further ones count as [`OTHER_SOFTWARE`].
const CLIENT_SOFTWARE_MAX: usize = 100;
/// Longer names and versions are cut.
const SOFTWARE_TEXT_BYTES_MAX: usize = 64;
/// The name and version of a client that has named none, as in Kafka.
const UNKNOWN_SOFTWARE: &str = "unknown";
const OTHER_SOFTWARE: &str = "other";
/// The rates of connections are those of the last 30 to 60 s, as in Kafka.
const CONNECTION_WINDOW_STEP: Duration = Duration::from_secs(30);
/// The window of deprecated requests is five minutes long on average.
const DEPRECATED_WINDOW_STEP: Duration = Duration::from_secs(200);

/// The name and version of a client's software.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientSoftware {
    pub(super) name: Arc<str>,
    pub(super) version: Arc<str>,
}

/// Counts a connection as open on this shard, and as closed when it is dropped.
pub struct ConnectionCount {
    software: Rc<ClientSoftwareCounters>,
    /// `None` once the connection continues on another shard.
    listener: Option<Rc<ListenerCounters>>,
}

impl ConnectionCount {
    /// Counts a new connection of the listener with this number.
    pub fn accepted(listener: usize) -> ConnectionCount {
        ListenerCounters::of(listener).created.add(1);
        ConnectionCount::new(listener, UNKNOWN_SOFTWARE, UNKNOWN_SOFTWARE)
    }

    /// Counts a connection that comes from another shard.
    pub fn arrived(listener: usize, software: &ClientSoftware) -> ConnectionCount {
        ConnectionCount::new(listener, &software.name, &software.version)
    }

    fn new(listener: usize, name: &str, version: &str) -> ConnectionCount {
        let software = ClientSoftwareCounters::of(listener, name, version);
        software.connections.add(1);
        ConnectionCount {
            software,
            listener: Some(ListenerCounters::of(listener)),
        }
    }

    /// The connection moves to another shard, and is not counted as closed.
    pub fn leave(mut self) -> ClientSoftware {
        self.listener = None;
        self.software.software.clone()
    }

    /// The client has named its software.
    pub fn set_software(&mut self, name: &str, version: &str) {
        let [name, version] =
            [name, version].map(|text| &text[..text.floor_char_boundary(SOFTWARE_TEXT_BYTES_MAX)]);
        let software = ClientSoftwareCounters::of(self.software.listener, name, version);
        software.connections.add(1);
        self.software.connections.subtract(1);
        self.software = software;
    }

    /// Counts a request if its version is deprecated.
    #[inline]
    pub fn on_request(&self, api: ApiKey, version: i16) {
        if version < first_version_not_deprecated(api) {
            self.software.count_deprecated(api, version);
        }
    }
}

impl Drop for ConnectionCount {
    fn drop(&mut self) {
        self.software.connections.subtract(1);
        if let Some(listener) = &self.listener {
            listener.closed.add(1);
        }
    }
}

/// Earlier versions are those that Kafka 3.9 marks as deprecated (KIP-896).
#[inline]
fn first_version_not_deprecated(api: ApiKey) -> i16 {
    match api {
        ApiKey::Fetch => 4,
        ApiKey::Produce => 3,
        ApiKey::OffsetCommit
        | ApiKey::JoinGroup
        | ApiKey::CreateTopics
        | ApiKey::OffsetForLeaderEpoch => 2,
        ApiKey::ListOffsets
        | ApiKey::OffsetFetch
        | ApiKey::DeleteTopics
        | ApiKey::DescribeAcls
        | ApiKey::CreateAcls
        | ApiKey::DeleteAcls
        | ApiKey::DescribeConfigs
        | ApiKey::AlterReplicaLogDirs
        | ApiKey::DescribeLogDirs
        | ApiKey::CreateDelegationToken
        | ApiKey::RenewDelegationToken
        | ApiKey::ExpireDelegationToken
        | ApiKey::DescribeDelegationToken => 1,
        _ => i16::MIN,
    }
}

/// The counters of one listener on one shard.
pub struct ListenerCounters {
    created: WindowedCounter,
    closed: WindowedCounter,
    logins_succeeded: ShardLocalCounter,
    logins_failed: ShardLocalCounter,
    acceptor_blocked: Cell<Duration>,
}

impl ListenerCounters {
    /// This shard's counters of the listener with this number.
    pub fn of(listener: usize) -> Rc<ListenerCounters> {
        with_counters(|counters| {
            let mut listeners = counters.connections.listeners.borrow_mut();
            while listeners.len() <= listener {
                listeners.push(Rc::new(ListenerCounters {
                    created: WindowedCounter::new(CONNECTION_WINDOW_STEP),
                    closed: WindowedCounter::new(CONNECTION_WINDOW_STEP),
                    logins_succeeded: ShardLocalCounter::new(),
                    logins_failed: ShardLocalCounter::new(),
                    acceptor_blocked: Cell::default(),
                }));
            }
            listeners[listener].clone()
        })
    }

    /// A SASL login has succeeded, or the TLS handshake of a listener without SASL.
    pub fn on_login_succeeded(&self) {
        self.logins_succeeded.add(1);
    }

    /// A SASL login or a TLS handshake has failed.
    pub fn on_login_failed(&self) {
        self.logins_failed.add(1);
    }

    /// Accepting has waited for a limit on connections.
    pub fn on_acceptor_blocked(&self, time: Duration) {
        self.acceptor_blocked.update(|blocked| blocked + time);
    }
}

struct ClientSoftwareCounters {
    listener: usize,
    software: ClientSoftware,
    connections: ShardLocalCounter,
    /// By API and version.
    deprecated: RefCell<Vec<(ApiKey, i16, WindowedCounter)>>,
}

impl ClientSoftwareCounters {
    fn of(listener: usize, name: &str, version: &str) -> Rc<ClientSoftwareCounters> {
        with_counters(|counters| {
            let mut all = counters.connections.software.borrow_mut();
            let is = |it: &Self, name: &str, version: &str| {
                (it.listener, &*it.software.name, &*it.software.version)
                    == (listener, name, version)
            };
            let is_new = !all.iter().any(|it| is(it, name, version));
            if is_new && all.len() >= CLIENT_SOFTWARE_MAX {
                all.retain(|it| it.is_in_use());
            }
            let is_unknown = (name, version) == (UNKNOWN_SOFTWARE, UNKNOWN_SOFTWARE);
            let (name, version) = if is_new && !is_unknown && all.len() >= CLIENT_SOFTWARE_MAX {
                log_too_much_software();
                (OTHER_SOFTWARE, OTHER_SOFTWARE)
            } else {
                (name, version)
            };
            if let Some(known) = all.iter().find(|it| is(it, name, version)) {
                return known.clone();
            }
            let new = Rc::new(ClientSoftwareCounters {
                listener,
                software: ClientSoftware {
                    name: name.into(),
                    version: version.into(),
                },
                connections: ShardLocalCounter::new(),
                deprecated: RefCell::default(),
            });
            all.push(new.clone());
            new
        })
    }

    fn count_deprecated(&self, api: ApiKey, version: i16) {
        let mut all = self.deprecated.borrow_mut();
        let known = all.iter().position(|it| (it.0, it.1) == (api, version));
        let index = known.unwrap_or_else(|| {
            all.push((api, version, WindowedCounter::new(DEPRECATED_WINDOW_STEP)));
            all.len() - 1
        });
        all[index].2.add(1);
    }

    fn is_in_use(&self) -> bool {
        self.connections.get() > 0 || !self.deprecated.borrow().is_empty()
    }
}

fn log_too_much_software() {
    static LINES: LineLimit = LineLimit::few();
    if let Some(more) = LINES.due(()) {
        tracing::info!(
            max = CLIENT_SOFTWARE_MAX,
            "clients name too many kinds of software; metrics count further ones as \"{OTHER_SOFTWARE}\"{more}"
        );
    }
}

/// The connection counters of a shard.
#[derive(Default)]
pub(super) struct ShardConnectionCounters {
    /// By the listener's number.
    listeners: RefCell<Vec<Rc<ListenerCounters>>>,
    software: RefCell<Vec<Rc<ClientSoftwareCounters>>>,
}

/// A copy of one shard's counters of a listener.
#[derive(Clone, Debug, Default)]
pub(super) struct ListenerCountersSnapshot {
    pub created_per_second: f64,
    pub closed_per_second: f64,
    pub logins_succeeded: u64,
    pub logins_failed: u64,
    pub acceptor_blocked: Duration,
}

/// A copy of one shard's counters of the clients of a listener that have the same software.
#[derive(Clone, Debug)]
pub(super) struct ClientSoftwareCountersSnapshot {
    pub listener: usize,
    pub software: ClientSoftware,
    pub connections: u64,
    /// API, version and requests a second.
    pub deprecated: Vec<(ApiKey, i16, f64)>,
}

impl ShardConnectionCounters {
    pub fn advance_windows(&self, now: Instant) {
        for listener in self.listeners.borrow().iter() {
            listener.created.advance(now);
            listener.closed.advance(now);
        }
        for software in self.software.borrow().iter() {
            software.deprecated.borrow_mut().retain(|(_, _, requests)| {
                requests.advance(now);
                requests.recent() > 0
            });
        }
    }

    /// By the listener's number. The last listeners are missing if they had no connection here.
    pub fn listener_snapshots(&self, now: Instant) -> Vec<ListenerCountersSnapshot> {
        let copy = |listener: &Rc<ListenerCounters>| ListenerCountersSnapshot {
            created_per_second: listener.created.per_second(now),
            closed_per_second: listener.closed.per_second(now),
            logins_succeeded: listener.logins_succeeded.get(),
            logins_failed: listener.logins_failed.get(),
            acceptor_blocked: listener.acceptor_blocked.get(),
        };
        self.listeners.borrow().iter().map(copy).collect()
    }

    pub fn software_snapshots(&self, now: Instant) -> Vec<ClientSoftwareCountersSnapshot> {
        let copy = |counters: &Rc<ClientSoftwareCounters>| ClientSoftwareCountersSnapshot {
            listener: counters.listener,
            software: counters.software.clone(),
            connections: counters.connections.get(),
            deprecated: (counters.deprecated.borrow().iter())
                .map(|(api, version, requests)| (*api, *version, requests.per_second(now)))
                .collect(),
        };
        let all = self.software.borrow();
        all.iter().filter(|it| it.is_in_use()).map(copy).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(name: &str) -> ConnectionCount {
        let mut connection = ConnectionCount::accepted(0);
        connection.set_software(name, "1");
        connection
    }

    fn connections_by_name() -> Vec<(String, u64)> {
        let all = with_counters(|it| it.connections.software_snapshots(Instant::now()));
        let named = all
            .iter()
            .map(|it| (it.software.name.to_string(), it.connections));
        named.collect()
    }

    #[test]
    fn software_beyond_the_limit_is_counted_together_until_there_is_room() {
        let many: Vec<_> = (0..300).map(|n| open(&format!("client-{n}"))).collect();
        let counted = connections_by_name();
        assert!(counted.len() <= CLIENT_SOFTWARE_MAX + 1);
        assert_eq!(counted.iter().map(|(_, count)| count).sum::<u64>(), 300);
        assert!(
            counted
                .iter()
                .any(|(name, count)| name == "other" && *count >= 200)
        );
        drop(many);
        let _long = open(&"x".repeat(30_000));
        assert_eq!(connections_by_name(), [("x".repeat(64), 1)]);
    }

    #[test]
    fn a_connection_that_moves_is_created_and_closed_once() {
        let moved = ConnectionCount::arrived(0, &open("follower").leave());
        assert_eq!(connections_by_name(), [("follower".to_owned(), 1)]);
        let listener = ListenerCounters::of(0);
        assert_eq!(
            (listener.created.recent(), listener.closed.recent()),
            (1, 0)
        );
        drop(moved);
        assert_eq!(listener.closed.recent(), 1);
    }

    #[test]
    fn deprecated_requests_outlast_their_connection_but_not_the_window() {
        let connection = open("old");
        connection.on_request(ApiKey::Fetch, 3);
        drop(connection);
        open("new").on_request(ApiKey::Fetch, 4);
        assert_eq!(connections_by_name(), [("old".to_owned(), 0)]);
        for steps in [1, 2] {
            let later = Instant::now() + steps * DEPRECATED_WINDOW_STEP;
            with_counters(|it| it.connections.advance_windows(later));
        }
        assert_eq!(connections_by_name(), []);
    }
}
