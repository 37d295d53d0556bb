//! Lets many clients connect at once, as they do after a broker has restarted.
//!
//! One thread serves all of them, so that they take no more than one core from what is measured beside them.

use std::io::ErrorKind;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use security::connector::ClientStream;

use crate::clock::Nanos;
use crate::endpoint::BrokerConnector;
use crate::poller::{EpollPoller, PollInterest};
use crate::{BenchError, IoContext, Result};

/// The timeout for all clients together.
const COMPLETE_WITHIN: Nanos = Nanos(120_000_000_000);

/// Connects `clients` sockets, begins all their handshakes, and closes them after the last login. Returns the time
/// from the first handshake to the last login. A client that fails is an error.
pub fn run(broker: &BrokerConnector, clients: usize) -> Result<Nanos> {
    raise_file_limit()?;
    let doing = || format!("connecting {clients} clients to {broker}");
    let poller = EpollPoller::new().context(doing())?;
    let mut streams: Vec<ClientStream> = Vec::with_capacity(clients);
    for token in 0..clients as u64 {
        let stream = broker.begin_connection().context(doing())?;
        let added = poller.add(stream.socket(), token, PollInterest::Read);
        added.context(doing())?;
        streams.push(stream);
    }
    let begun = Nanos::now();
    let (mut waiting, mut ready) = (clients, Vec::new());
    let mut due: Vec<usize> = (0..clients).collect();
    loop {
        for at in due.drain(..) {
            match streams[at].continue_setup() {
                Ok(()) => {
                    poller.remove(streams[at].socket()).context(doing())?;
                    waiting -= 1;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(BenchError::io(doing(), error)),
            }
        }
        let elapsed = begun.elapsed();
        if waiting == 0 {
            return Ok(elapsed);
        }
        if elapsed >= COMPLETE_WITHIN {
            return Err(BenchError::timed_out(doing(), COMPLETE_WITHIN));
        }
        let left = COMPLETE_WITHIN.since(elapsed);
        poller.wait(Some(left), &mut ready).context(doing())?;
        due.extend(ready.iter().map(|socket| socket.token as usize));
    }
}

/// The usual soft limit is 1,024 files.
fn raise_file_limit() -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    setrlimit(Resource::Nofile, raised).context("raising the limit of open files")
}
