//! Limits the attempts to log in. Brokers see all of them as coming from this node, so their limits for
//! an address do not tell users apart.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use crate::error::{WebConsoleApiErrorKind, WebConsoleApiResult};

const WINDOW: Duration = Duration::from_secs(60);
const FAILURES_OF_ADDRESS_MAX: u32 = 10;
const ADDRESSES_MAX: usize = 1024;
/// Each attempt has a thread of the port while the broker delays its refusal.
const CONCURRENT_MAX: usize = 4;

#[derive(Default)]
pub struct WebConsoleLoginRateLimiter(Mutex<WebConsoleLoginAttemptCounts>);

#[derive(Default)]
struct WebConsoleLoginAttemptCounts {
    /// For each network the start of its window, and its attempts that have not succeeded.
    failures: BTreeMap<IpAddr, (Instant, u32)>,
    in_progress: usize,
}

impl WebConsoleLoginRateLimiter {
    /// Runs `attempt` unless a limit is reached.
    pub fn run<T>(
        &self,
        address: IpAddr,
        now: Instant,
        attempt: impl FnOnce() -> WebConsoleApiResult<T>,
    ) -> WebConsoleApiResult<T> {
        let network = network_of(address);
        self.lock().admit(network, now)?;
        let result = attempt();
        let mut counts = self.lock();
        counts.in_progress -= 1;
        if result.is_ok()
            && let Some((_, failures)) = counts.failures.get_mut(&network)
        {
            *failures = failures.saturating_sub(1);
        }
        result
    }

    fn lock(&self) -> MutexGuard<'_, WebConsoleLoginAttemptCounts> {
        self.0.lock().expect("lock poisoned")
    }
}

impl WebConsoleLoginAttemptCounts {
    /// Counts an attempt as failed before it begins, so that concurrent ones cannot pass the limit.
    fn admit(&mut self, network: IpAddr, now: Instant) -> WebConsoleApiResult<()> {
        let reject = |text: &str| Err(WebConsoleApiErrorKind::TooManyRequests.because(text));
        self.failures
            .retain(|_, (since, count)| *count > 0 && now.duration_since(*since) < WINDOW);
        let is_full = self.failures.len() >= ADDRESSES_MAX && !self.failures.contains_key(&network);
        if is_full || self.in_progress >= CONCURRENT_MAX {
            return reject("Too many logins are being tried. Try again in a moment.");
        }
        let (since, count) = self.failures.entry(network).or_insert((now, 0));
        if *count >= FAILURES_OF_ADDRESS_MAX {
            let seconds = WINDOW.saturating_sub(now.duration_since(*since)).as_secs() + 1;
            return reject(&format!(
                "Too many logins from this address have failed. Try again in {seconds} s."
            ));
        }
        *count += 1;
        self.in_progress += 1;
        Ok(())
    }
}

/// A host with IPv6 can choose the lower 64 bits of its address.
fn network_of(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use WebConsoleApiErrorKind::{LoginFailed, TooManyRequests};

    #[test]
    fn failures_are_limited_for_each_network_and_window() {
        let (limiter, start) = (WebConsoleLoginRateLimiter::default(), Instant::now());
        let fail = |address: &str, now| {
            let failure = || Err::<(), _>(LoginFailed.because(""));
            let result = limiter.run(address.parse().unwrap(), now, failure);
            result.unwrap_err().kind
        };
        for host in 0..FAILURES_OF_ADDRESS_MAX {
            // A success in between neither counts nor forgives failures.
            let address = format!("2001:db8::{host}");
            assert!(
                limiter
                    .run(address.parse().unwrap(), start, || Ok(()))
                    .is_ok()
            );
            assert_eq!(fail(&address, start), LoginFailed);
        }
        assert_eq!(fail("2001:db8::ffff", start), TooManyRequests);
        assert_eq!(fail("2001:db8:1::1", start), LoginFailed);
        assert_eq!(fail("2001:db8::1", start + WINDOW), LoginFailed);
    }

    #[test]
    fn concurrent_attempts_are_limited() {
        let (mut counts, now) = (WebConsoleLoginAttemptCounts::default(), Instant::now());
        let admitted = (0..9).filter(|host| counts.admit([192, 0, 2, *host].into(), now).is_ok());
        assert_eq!(admitted.count(), CONCURRENT_MAX);
    }
}
