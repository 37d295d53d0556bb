//! The event loop of `receive` and `sendfile`: accepts clients, and passes on the events of their sockets.

use std::convert::Infallible;
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;

use generator::poller::{EpollPoller, PollInterest, ReadySocket};
use generator::{IoErrorContextExt, Result};

/// The token of the listener; connections have tokens from 0.
const LISTENER: u64 = u64::MAX;

pub struct MinimalBenchServerListener {
    listener: TcpListener,
    pub address: SocketAddr,
    pub poller: EpollPoller,
}

impl MinimalBenchServerListener {
    pub fn new(listener: TcpListener) -> io::Result<Self> {
        let address = listener.local_addr()?;
        listener.set_nonblocking(true)?;
        let poller = EpollPoller::new()?;
        poller.add(&listener, LISTENER, PollInterest::Read)?;
        Ok(Self {
            listener,
            address,
            poller,
        })
    }

    /// Runs until an error affects more than one client. `handle` returns whether the client's
    /// connection stays open.
    pub fn serve<C: AsFd>(
        &self,
        connect: impl Fn(TcpStream) -> io::Result<C>,
        mut handle: impl FnMut(&mut C, ReadySocket) -> Result<bool>,
    ) -> Result<Infallible> {
        let (mut clients, mut ready) = (Vec::<Option<C>>::new(), Vec::new());
        loop {
            self.poller
                .wait(None, &mut ready)
                .context("waiting for clients")?;
            for &event in &ready {
                if event.token != LISTENER {
                    let slot = &mut clients[event.token as usize];
                    if let Some(client) = slot
                        && !handle(client, event)?
                    {
                        *slot = None;
                    }
                } else if let Ok((stream, _)) = self.listener.accept() {
                    let client = connect(stream).context("accepting")?;
                    let token = clients.len() as u64;
                    let added = self.poller.add(&client, token, PollInterest::Read);
                    added.context("accepting")?;
                    clients.push(Some(client));
                }
            }
        }
    }
}
