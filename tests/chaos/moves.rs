//! Keeps changing the number of active shards, so that faults meet partitions that move between shards.

use std::net::ToSocketAddrs;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

use chiplog_tests::cluster::Cluster;
use chiplog_tests::raw::{Connection, set_broker_default};
use chiplog_tests::state::{SOON, reach};

pub const SHARDS: &str = "3";
const INTERVAL: Duration = Duration::from_millis(500);

/// The changes end when it is dropped.
pub struct Moves {
    _running: Sender<()>,
}

impl Moves {
    /// Returns when partitions have moved.
    pub fn start(cluster: &Cluster) -> Moves {
        let addresses = cluster
            .brokers()
            .map(|it| it.bootstrap().to_socket_addrs().unwrap().next().unwrap());
        let (addresses, (_running, ended)) = (Vec::from_iter(addresses), mpsc::channel());
        thread::spawn(move || {
            for (address, count) in
                (addresses.iter().cycle()).zip(["1", SHARDS, "2", SHARDS].iter().cycle())
            {
                // It fails during faults.
                let _ = Connection::open_at(*address).and_then(|mut broker| {
                    broker.set_timeout(INTERVAL)?;
                    set_broker_default(&mut broker, "chiplog.active.shards", count)
                });
                if ended.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        });
        reach("partitions have moved", SOON, || {
            cluster
                .brokers()
                .find(|it| it.output().contains("moved partitions to other shards"))
        });
        Moves { _running }
    }
}
