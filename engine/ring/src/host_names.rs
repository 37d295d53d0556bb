//! The addresses of host names, shared by all threads.
//!
//! A host may return at another address, so its name is looked up for each new connection. If that fails or is slow, the last
//! addresses serve. A name has one lookup at a time, so that one which hangs delays no other.

use crate::offload::start_lookup;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

/// Limits the rate of lookups of one name.
const REUSE_MAX: Duration = Duration::from_millis(250);
/// How long a lookup is waited for if there are earlier addresses.
const WAIT_MAX: Duration = Duration::from_millis(100);
const PREFETCH_INTERVAL: Duration = Duration::from_secs(5);
const NAMES_MAX: usize = 4096;

static NAMES: Mutex<BTreeMap<String, Arc<Mutex<Name>>>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Name {
    /// Those of the last lookup that had any.
    addresses: Vec<SocketAddr>,
    failure: Option<String>,
    began_at: Option<Instant>,
    is_in_flight: bool,
    waiting: Vec<Waker>,
    uses: usize,
}

/// Returns the addresses of a host: a name, or an address as text. There is at least one. Those of the preferred family
/// come first in turn, since one name may stand for several nodes.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![(ip, port).into()]);
    }
    let name = refresh(host, REUSE_MAX);
    let ended = poll_fn(|context| {
        let mut name = locked(&name);
        if !name.is_in_flight {
            return Poll::Ready(());
        }
        name.waiting.push(context.waker().clone());
        Poll::Pending
    });
    let wait_max = locked(&name).wait_max();
    match wait_max {
        Some(Duration::ZERO) => {}
        Some(left) => _ = crate::timer::timeout(left, ended).await,
        None => ended.await,
    }
    locked(&name).next_addresses(port)
}

/// Keeps the addresses of a host that may be needed while the name server is down. To be called periodically.
pub fn prefetch(host: &str) {
    if host.parse::<IpAddr>().is_err() {
        refresh(host, PREFETCH_INTERVAL);
    }
}

/// Whether a host is known to have other addresses now. Another node may have got this one. To be called periodically.
pub fn has_moved(host: &str, from: IpAddr) -> bool {
    if host.parse::<IpAddr>().is_ok() {
        return false;
    }
    let name = refresh(host, PREFETCH_INTERVAL);
    let addresses = &locked(&name).addresses;
    !addresses.is_empty() && addresses.iter().all(|it| it.ip() != from)
}

fn refresh(host: &str, age_max: Duration) -> Arc<Mutex<Name>> {
    let mut names = locked(&NAMES);
    if names.len() > NAMES_MAX {
        names.clear();
    }
    let shared = names.entry(host.to_owned()).or_default().clone();
    let mut name = locked(&shared);
    if !name.is_in_flight && name.began_at.is_none_or(|at| at.elapsed() >= age_max) {
        (name.is_in_flight, name.began_at) = (true, Some(Instant::now()));
        let (host, shared) = (host.to_owned(), shared.clone());
        start_lookup(move || look_up(&host, &shared));
    }
    shared.clone()
}

fn look_up(host: &str, name: &Mutex<Name>) {
    let found = (host, 0).to_socket_addrs();
    let mut name = locked(name);
    match found {
        Ok(addresses) => name.addresses = addresses.collect(),
        Err(error) => name.failure = Some(error.to_string()),
    }
    name.is_in_flight = false;
    name.waiting.drain(..).for_each(Waker::wake);
}

impl Name {
    /// `None` if there is nothing but the lookup in flight.
    fn wait_max(&self) -> Option<Duration> {
        let began_at = self.began_at.filter(|_| !self.addresses.is_empty())?;
        Some(WAIT_MAX.saturating_sub(began_at.elapsed()))
    }

    fn next_addresses(&mut self, port: u16) -> io::Result<Vec<SocketAddr>> {
        let Some(first) = self.addresses.first() else {
            return Err(io::Error::other(
                self.failure.as_deref().unwrap_or("the name has no address"),
            ));
        };
        let mut addresses = self.addresses.clone();
        let preferred = addresses
            .iter()
            .take_while(|it| it.is_ipv4() == first.is_ipv4())
            .count();
        addresses[..preferred].rotate_left(self.uses % preferred);
        addresses.iter_mut().for_each(|it| it.set_port(port));
        self.uses += 1;
        Ok(addresses)
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("lock poisoned")
}
