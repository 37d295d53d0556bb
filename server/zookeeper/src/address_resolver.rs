//! The addresses of the servers. Names are looked up again while there is no connection, since a server may
//! come back at another address. Each lookup runs by itself: a slow one does not delay the other servers.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use ring::event::LocalNotify;

use super::connect_string::ZkServerAddress;

/// The time for which the result of a lookup is used.
const VALID_FOR: Duration = Duration::from_millis(500);
/// How long lookups are waited for. Later results are used by the next call.
const WAIT_MAX: Duration = Duration::from_millis(200);

/// The addresses of a server, or why it has none.
pub type AddressLookupResult = Result<Vec<SocketAddr>, String>;

/// The lookups of all servers, on the thread of the session.
pub struct ZkAddressResolver {
    lookups: Vec<Rc<ZkServerDnsLookupState>>,
    ended: Rc<LocalNotify>,
}

struct ZkServerDnsLookupState {
    server: ZkServerAddress,
    found: RefCell<AddressLookupResult>,
    /// When the next lookup is due; `None` while one runs.
    due_at: Cell<Option<Instant>>,
}

impl ZkAddressResolver {
    /// Nothing is looked up yet.
    pub fn new(servers: &[ZkServerAddress]) -> ZkAddressResolver {
        let lookup = |server: &ZkServerAddress| ZkServerDnsLookupState {
            server: server.clone(),
            found: RefCell::new(Err("the lookup of its name has not ended".to_owned())),
            due_at: Cell::new(Some(ring::timer::now())),
        };
        ZkAddressResolver {
            lookups: servers.iter().map(lookup).map(Rc::new).collect(),
            ended: Rc::default(),
        }
    }

    /// Returns each server with the result of its newest lookup.
    pub async fn current(&self) -> Vec<(ZkServerAddress, AddressLookupResult)> {
        let now = ring::timer::now();
        let is_due = |it: &&Rc<ZkServerDnsLookupState>| it.due_at.get().is_some_and(|at| at <= now);
        let due: Vec<_> = self.lookups.iter().filter(is_due).collect();
        for lookup in &due {
            lookup.due_at.set(None);
            ring::spawn(look_up(Rc::clone(lookup), self.ended.clone()));
        }
        let all_ended = async {
            while due.iter().any(|it| it.due_at.get().is_none()) {
                self.ended.wait().await;
            }
        };
        // A lookup that takes longer goes on.
        let _ = ring::timer::timeout(WAIT_MAX, all_ended).await;
        let newest =
            |it: &Rc<ZkServerDnsLookupState>| (it.server.clone(), it.found.borrow().clone());
        self.lookups.iter().map(newest).collect()
    }
}

async fn look_up(lookup: Rc<ZkServerDnsLookupState>, ended: Rc<LocalNotify>) {
    let found = ring::net::resolve(&lookup.server.host, lookup.server.port).await;
    *lookup.found.borrow_mut() = found.map_err(|error| error.to_string());
    lookup.due_at.set(Some(ring::timer::now() + VALID_FOR));
    ended.notify();
}
