//! Lets many clients connect at once, as they do after a broker has restarted.
//!
//! One thread serves all of them, so that they take no more than one core from what is measured beside them.

use std::io::{self, ErrorKind, Read};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use security::connector::PlaintextOrTlsClientStream;

use generator::clock::Nanos;
use generator::endpoint::BrokerConnector;
use generator::poller::{EpollPoller, PollInterest};
use generator::{BenchError, IoErrorContextExt, Result};

/// The timeout for all clients together.
const COMPLETE_WITHIN: Nanos = Nanos(120_000_000_000);

/// Connects `clients` sockets, begins all their handshakes before it continues any, and closes them after the last
/// login. Returns the time from the first connection to the last login. A client that fails, or loses its connection
/// before that, is an error.
pub fn run(broker: &BrokerConnector, clients: usize) -> Result<Nanos> {
    raise_file_limit()?;
    let doing = || format!("connecting {clients} clients to {broker}");
    let poller = EpollPoller::new().context(doing())?;
    let begun = Nanos::now();
    // Each step is done for all clients before the next, so that computing their keys does not spread them out.
    let sockets: io::Result<Vec<_>> = (0..clients).map(|_| broker.socket()).collect();
    let mut streams: Vec<PlaintextOrTlsClientStream> = Vec::with_capacity(clients);
    for (token, socket) in (0..).zip(sockets.context(doing())?) {
        let stream = broker.begin_setup(socket).context(doing())?;
        let added = poller.add(stream.socket(), token, PollInterest::Read);
        added.context(doing())?;
        streams.push(stream);
    }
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
            let open = streams.iter_mut().try_for_each(require_open);
            return open.map(|()| elapsed).context(doing());
        }
        if elapsed >= COMPLETE_WITHIN {
            return Err(BenchError::timed_out(doing(), COMPLETE_WITHIN));
        }
        let left = COMPLETE_WITHIN.since(elapsed);
        poller.wait(Some(left), &mut ready).context(doing())?;
        due.extend(ready.iter().map(|socket| socket.token as usize));
    }
}

fn require_open(stream: &mut PlaintextOrTlsClientStream) -> io::Result<()> {
    match stream.read(&mut [0]) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
        Err(error) => Err(error),
        Ok(0) => Err(io::Error::other("a connection was closed after its login")),
        Ok(_) => Err(io::Error::other("bytes arrived without a request")),
    }
}

/// The usual soft limit is 1,024 files.
pub(crate) fn raise_file_limit() -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    setrlimit(Resource::Nofile, raised).context("raising the limit of open files")
}
