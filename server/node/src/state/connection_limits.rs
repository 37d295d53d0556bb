//! Limits the number of connections of the node, of each listener and of each address, and their
//! rate (KIP-308, KIP-402, KIP-612).
//!
//! Connections above a limit wait, except that those of an address with too many are rejected. If the brokers
//! have a separate listener, the broker-wide limits do not delay it; connections of other listeners are
//! closed instead.
//!
//! All shards share the limits. The lock is taken only when a connection begins or ends.

use std::cell::Cell;
use std::collections::HashMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use config::connections::ConnectionCountAndRateLimits;
use config::{ConnectionLimitSettings, QuotaWindowDurations};
use ring::affinity::spawn_unpinned;
use ring::rate_limiter::RateLimiter;

/// The limits and the current connections.
pub struct ConnectionLimiter {
    counts: Arc<Mutex<ConnectionLimiterState>>,
}

struct ConnectionLimiterState {
    settings: ConnectionLimitSettings,
    broker: ConnectionQuotaUsage,
    listeners: HashMap<Arc<str>, ConnectionQuotaUsage>,
    per_ip: HashMap<IpAddr, usize>,
    /// The known addresses of the hosts in `settings.per_ip_overrides`.
    resolved: HashMap<IpAddr, String>,
}

/// The connections of the broker or of one listener.
#[derive(Default)]
struct ConnectionQuotaUsage {
    connections: usize,
    rate_usage: ConnectionRateUsage,
}

/// The used part of the rate: each connection adds its share of a second.
#[derive(Default)]
struct ConnectionRateUsage(RateLimiter);

/// The permit for one connection, released on drop.
pub struct ConnectionPermit {
    address: IpAddr,
    listener: Arc<str>,
    is_free: Cell<bool>,
    counts: Arc<Mutex<ConnectionLimiterState>>,
}

/// Why a connection is not permitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionRejection {
    Full,
    /// The address has this maximum number of connections.
    TooManyFromAddress(usize),
}

/// Changes the limits. Those of host names apply once their addresses are known.
pub fn change(limits: &Arc<ConnectionLimiter>, settings: &ConnectionLimitSettings) {
    let hosts_before = limits.counts().settings.per_ip_overrides.clone();
    limits.set(settings);
    if settings.per_ip_overrides != hosts_before {
        let limits = limits.clone();
        // The resolver may take long.
        if let Err(error) = spawn_unpinned("host-lookups", move || limits.look_up_hosts()) {
            tracing::warn!(%error, "could not start a thread; connection limits of host names do not apply");
        }
    }
}

impl ConnectionLimiter {
    /// The configured limits. Blocks on the resolver.
    pub fn new(settings: &ConnectionLimitSettings) -> ConnectionLimiter {
        let limits = ConnectionLimiter {
            counts: Arc::new(Mutex::new(ConnectionLimiterState {
                settings: settings.clone(),
                broker: ConnectionQuotaUsage::default(),
                listeners: HashMap::new(),
                per_ip: HashMap::new(),
                resolved: HashMap::new(),
            })),
        };
        limits.look_up_hosts();
        limits
    }

    fn set(&self, settings: &ConnectionLimitSettings) {
        self.counts().settings = settings.clone();
    }

    /// Looks up the addresses of host names with their own limits. Blocks on the resolver.
    fn look_up_hosts(&self) {
        let hosts = self.counts().settings.per_ip_overrides.clone();
        let mut resolved = HashMap::new();
        for host in hosts.into_keys() {
            match (host.as_str(), 0).to_socket_addrs() {
                Ok(addresses) => {
                    let addresses = addresses.map(|address| address.ip().to_canonical());
                    resolved.extend(addresses.map(|address| (address, host.clone())));
                }
                Err(error) => tracing::error!(
                    host,
                    %error,
                    "ignoring a limit in max.connections.per.ip.overrides: unknown host"
                ),
            }
        }
        self.counts().resolved.extend(resolved);
    }

    /// Returns the delay of a connection that arrived at `now`, so that the rate is not exceeded.
    pub fn delay(&self, listener: &Arc<str>, now: Instant) -> Duration {
        let counts = &mut *self.counts();
        let (rate, windows) = (
            counts.limits(listener).creation_rate,
            counts.settings.windows,
        );
        let own = counts.listeners.entry(listener.clone()).or_default();
        let delay = own.rate_usage.delay(rate, windows, now);
        if counts.settings.is_protected(listener) {
            return delay;
        }
        let rate = counts.settings.broker.creation_rate;
        delay.max(counts.broker.rate_usage.delay(rate, windows, now))
    }

    /// Returns a permit for a connection of `listener` from `address`.
    pub fn admit(
        &self,
        listener: &Arc<str>,
        address: IpAddr,
    ) -> Result<ConnectionPermit, ConnectionRejection> {
        let counts = &mut *self.counts();
        let is_full = counts.broker.connections >= counts.settings.broker.connections;
        let of_listener = counts.listeners.get(listener);
        if is_full && !counts.settings.is_protected(listener)
            || of_listener.map_or(0, |its| its.connections) >= counts.limits(listener).connections
        {
            return Err(ConnectionRejection::Full);
        }
        let per_ip_max = counts.per_ip_max(address);
        let from_address = counts.per_ip.get(&address).copied().unwrap_or(0);
        if from_address >= per_ip_max {
            return Err(ConnectionRejection::TooManyFromAddress(per_ip_max));
        }
        counts.per_ip.insert(address, from_address + 1);
        counts.broker.connections += 1;
        let own = counts.listeners.entry(listener.clone()).or_default();
        own.connections += 1;
        Ok(ConnectionPermit {
            address,
            listener: listener.clone(),
            is_free: Cell::new(false),
            counts: self.counts.clone(),
        })
    }

    /// Whether there are too many connections, because a broker has connected or the limit was
    /// lowered.
    pub fn are_exceeded(&self) -> bool {
        self.counts().are_exceeded()
    }

    /// The number of connections of all listeners.
    pub fn connections(&self) -> usize {
        self.counts().broker.connections
    }

    fn counts(&self) -> MutexGuard<'_, ConnectionLimiterState> {
        self.counts.lock().expect("lock poisoned")
    }
}

impl ConnectionLimiterState {
    fn are_exceeded(&self) -> bool {
        self.broker.connections > self.settings.broker.connections
    }

    /// The limits of a listener. One that is being closed is no longer in the settings.
    fn limits(&self, listener: &str) -> ConnectionCountAndRateLimits {
        let limits = self.settings.listeners.get(listener);
        *limits.unwrap_or(&self.settings.broker)
    }

    fn per_ip_max(&self, address: IpAddr) -> usize {
        let host = self.resolved.get(&address);
        let limit = host.and_then(|host| self.settings.per_ip_overrides.get(host));
        *limit.unwrap_or(&self.settings.per_ip)
    }

    fn free(&mut self, permit: &ConnectionPermit) {
        self.broker.connections -= 1;
        if let Some(its) = self.listeners.get_mut(&permit.listener) {
            its.connections -= 1;
        }
        match self.per_ip.get_mut(&permit.address) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.per_ip.remove(&permit.address)),
        }
    }
}

impl ConnectionRateUsage {
    fn delay(&mut self, rate: u32, windows: QuotaWindowDurations, now: Instant) -> Duration {
        let used = self.0.acquire(1.0 / f64::from(rate), 1.0, now);
        self.0
            .limit_debt((windows.burst + windows.size).as_secs_f64());
        used.saturating_sub(windows.burst).min(windows.size)
    }
}

impl ConnectionPermit {
    /// Releases the permit if there are too many connections. Returns whether it did; the
    /// connection must then be closed.
    pub fn release_if_exceeded(&self) -> bool {
        let mut counts = self.counts.lock().expect("lock poisoned");
        if self.is_free.get()
            || !counts.are_exceeded()
            || counts.settings.is_protected(&self.listener)
        {
            return false;
        }
        self.is_free.set(true);
        counts.free(self);
        true
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut counts = self.counts.lock().expect("lock poisoned");
        if !self.is_free.get() {
            counts.free(self);
        }
    }
}

#[cfg(test)]
mod tests {
    use config::ServerConfig;

    use super::*;

    const A: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 0, 0, 1));
    const B: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 0, 0, 2));
    const C: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 0, 0, 3));

    fn settings(given: &[(&str, &str)]) -> ConnectionLimitSettings {
        let listeners = [
            (
                "listeners",
                "INTERNAL://127.0.0.1:1,PLAINTEXT://127.0.0.1:2",
            ),
            (
                "listener.security.protocol.map",
                "INTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT",
            ),
            ("inter.broker.listener.name", "INTERNAL"),
        ];
        let given = listeners.iter().chain(given).copied();
        ServerConfig::local(given).unwrap().connections
    }

    fn listener(name: &str) -> Arc<str> {
        name.into()
    }

    #[test]
    fn an_address_with_too_many_connections_is_refused() {
        let given = [
            ("max.connections.per.ip", "1"),
            (
                "max.connections.per.ip.overrides",
                "127.0.0.2:2,localhost:3",
            ),
        ];
        let limits = ConnectionLimiter::new(&settings(&given));
        let client = listener("PLAINTEXT");
        for (address, max) in [(A, 3), (B, 2), (C, 1)] {
            let mut permits = Vec::new();
            permits.extend((0..max).map(|_| limits.admit(&client, address).ok().unwrap()));
            let rejected = limits.admit(&client, address).err();
            assert_eq!(rejected, Some(ConnectionRejection::TooManyFromAddress(max)));
            permits.pop();
            assert!(
                limits.admit(&client, address).is_ok(),
                "one permit is released"
            );
        }
    }

    #[test]
    fn full_nodes_and_listeners_permit_no_connections() {
        let given = [
            ("max.connections", "2"),
            ("listener.name.plaintext.max.connections", "1"),
        ];
        let limits = ConnectionLimiter::new(&settings(&given));
        let (client, other) = (listener("PLAINTEXT"), listener("OTHER"));
        let first = limits.admit(&client, A).ok();
        assert_eq!(
            limits.admit(&client, B).err(),
            Some(ConnectionRejection::Full)
        );
        let _second = limits.admit(&other, B).ok().unwrap();
        assert_eq!(
            limits.admit(&other, C).err(),
            Some(ConnectionRejection::Full)
        );
        drop(first);
        assert!(limits.admit(&client, A).is_ok());
    }

    #[test]
    fn clients_are_closed_for_brokers_and_for_a_lower_limit() {
        let limits = ConnectionLimiter::new(&settings(&[("max.connections", "2")]));
        let (client, broker) = (listener("PLAINTEXT"), listener("INTERNAL"));
        let clients = [A, B].map(|address| limits.admit(&client, address).ok().unwrap());
        assert!(!limits.are_exceeded() && !clients[0].release_if_exceeded());
        let brokers = limits.admit(&broker, C).ok().unwrap();
        assert!(limits.are_exceeded() && !brokers.release_if_exceeded());
        assert!(clients[0].release_if_exceeded());
        assert!(!limits.are_exceeded() && !clients[1].release_if_exceeded());
        limits.set(&settings(&[("max.connections", "1")]));
        assert!(!clients[0].release_if_exceeded(), "it is released already");
        assert!(clients[1].release_if_exceeded());
        drop(clients);
        assert!(!limits.are_exceeded());
    }

    #[test]
    fn connections_above_the_rate_are_delayed() {
        let given = [
            ("max.connection.creation.rate", "10"),
            ("listener.name.internal.max.connection.creation.rate", "1"),
        ];
        let limits = ConnectionLimiter::new(&settings(&given));
        let (client, broker) = (listener("PLAINTEXT"), listener("INTERNAL"));
        let begin = Instant::now();
        let ms = Duration::from_millis;
        for _ in 0..100 {
            assert_eq!(limits.delay(&client, begin), Duration::ZERO);
        }
        assert_eq!(limits.delay(&client, begin), ms(100));
        assert_eq!(limits.delay(&client, begin + ms(100)), ms(100));
        assert_eq!(limits.delay(&client, begin + ms(500)), Duration::ZERO);
        for _ in 0..10 {
            assert_eq!(limits.delay(&broker, begin), Duration::ZERO);
        }
        assert_eq!(limits.delay(&broker, begin), ms(1000), "by its own rate");
        limits.set(&settings(&[("max.connection.creation.rate", "0")]));
        for _ in 0..3 {
            let delay = limits.delay(&client, begin + ms(60_000));
            assert_eq!(delay, ms(1000), "never longer, as in Kafka");
        }
    }
}
