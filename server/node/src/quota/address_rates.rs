//! Limits the rate of new connections from one address: `connection_creation_rate` (KIP-612).
//!
//! A connection beyond the rate is not counted. It stays open and unread for the delay, so that its client does not
//! come back at once, and is then closed. The lock is taken only when a connection is accepted.

use std::collections::HashMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use config::QuotaWindowDurations;
use controller::MetadataImage;
use controller::quotas::levels::connection_creation_rates;
use logging::text::Quoted;
use ring::affinity::spawn_unpinned;

use super::bucket::QuotaRateAndBurst;
use super::bucket_registry::QuotaBucketRegistry;

/// The rates of all addresses, which the shards share.
pub struct PerIpConnectionRateLimiter {
    windows: QuotaWindowDurations,
    buckets: QuotaBucketRegistry,
    rates: Mutex<PerIpConnectionRateLimits>,
}

/// Connections a second.
#[derive(Default)]
struct PerIpConnectionRateLimits {
    /// As the image has them.
    by_name: Vec<(Option<String>, f64)>,
    by_address: HashMap<IpAddr, f64>,
    default: Option<f64>,
}

impl PerIpConnectionRateLimiter {
    pub fn new(
        windows: QuotaWindowDurations,
        image: &MetadataImage,
    ) -> Arc<PerIpConnectionRateLimiter> {
        let rates = Arc::new(PerIpConnectionRateLimiter {
            windows,
            buckets: QuotaBucketRegistry::default(),
            rates: Mutex::default(),
        });
        rates.set_image(image);
        rates
    }

    /// Takes over the rates of an image. Kafka also stores host names, whose rates apply once their addresses
    /// are known.
    pub fn set_image(self: &Arc<Self>, image: &MetadataImage) {
        let by_name: Vec<_> = connection_creation_rates(image)
            .filter(|(_, rate)| *rate >= 0.0)
            .map(|(name, rate)| (name.map(str::to_owned), rate))
            .collect();
        let mut rates = self.rates();
        if rates.by_name == by_name {
            return;
        }
        *rates = PerIpConnectionRateLimits::default();
        let mut hosts = Vec::new();
        for (name, rate) in &by_name {
            match name.as_ref().map(|name| (name, name.parse::<IpAddr>())) {
                None => rates.default = Some(*rate),
                Some((_, Ok(address))) => {
                    rates.by_address.insert(address.to_canonical(), *rate);
                }
                Some((host, Err(_))) => hosts.push((host.clone(), *rate)),
            }
        }
        rates.by_name = by_name;
        if !hosts.is_empty() {
            let this = self.clone();
            // The resolver may take long.
            let look_up = move || hosts.into_iter().for_each(|host| this.look_up(host));
            if let Err(error) = spawn_unpinned("host-lookups", look_up) {
                tracing::warn!(%error, "could not start a thread; connection rates of host names do not apply");
            }
        }
    }

    /// Counts a new connection. The error is the time after which it is to be closed instead.
    pub fn admit(&self, address: IpAddr, now: Instant) -> Result<(), Duration> {
        let address = address.to_canonical();
        let Some(per_second) = self.rate_of(address) else {
            return Ok(());
        };
        let limit = QuotaRateAndBurst {
            per_second,
            burst: self.windows.burst,
            excess_max: Duration::ZERO,
        };
        let quota = self.buckets.quota(address, address, limit, now);
        let recorded = quota.record_without_delay(1.0, now);
        recorded.map_err(|delay| delay.min(self.windows.size))
    }

    fn rate_of(&self, address: IpAddr) -> Option<f64> {
        let rates = self.rates();
        rates.by_address.get(&address).copied().or(rates.default)
    }

    /// Blocks on the resolver.
    fn look_up(&self, (host, rate): (String, f64)) {
        let addresses = match (host.as_str(), 0).to_socket_addrs() {
            Ok(addresses) => addresses,
            Err(error) => {
                tracing::error!(
                    host = %Quoted(&host),
                    %error,
                    "cannot enforce a connection_creation_rate: unknown host"
                );
                return;
            }
        };
        let mut rates = self.rates();
        // The quota may have changed meanwhile.
        if rates.by_name.contains(&(Some(host), rate)) {
            for address in addresses {
                let address = address.ip().to_canonical();
                rates.by_address.entry(address).or_insert(rate);
            }
        }
    }

    fn rates(&self) -> MutexGuard<'_, PerIpConnectionRateLimits> {
        self.rates.lock().expect("lock poisoned")
    }
}
