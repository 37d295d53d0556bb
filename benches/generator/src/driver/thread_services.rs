//! What the clients of one thread use together. Whatever blocks is passed to other threads.

use std::collections::hash_map::{Entry, HashMap};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel};
use std::thread::{self, JoinHandle};

use super::mailbox::{BenchClientMessage, BenchLoadThreadMailbox};
use super::run_context::BenchRunContext;
use super::thread_sample::BenchThreadSample;
use crate::admin_client::BenchLeaderMap;
use crate::connection::BenchConnection;
use crate::endpoint::BrokerConnector;
use crate::poller::EpollPoller;
use crate::{IoErrorContextExt, Result};

pub struct BenchLoadThreadServices {
    pub run: Arc<BenchRunContext>,
    pub leaders: Arc<BenchLeaderMap>,
    pub poller: EpollPoller,
    pub sample: BenchThreadSample,
    mailbox: BenchLoadThreadMailbox,
    refresh_requests: SyncSender<()>,
    /// A thread for each broker, so that one which does not respond delays no other.
    openers: HashMap<i32, Sender<(BenchConnectionToken, BenchConnectionOpening)>>,
}

/// A connection of a client of the thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BenchConnectionToken {
    pub client: usize,
    pub link: usize,
}

pub enum BenchConnectionOpening {
    Connect(BrokerConnector),
    Reauthenticate(Box<BenchConnection>),
}

impl BenchLoadThreadServices {
    pub fn new(
        run: Arc<BenchRunContext>,
        mailbox: BenchLoadThreadMailbox,
        refresh_requests: SyncSender<()>,
    ) -> Result<Self> {
        Ok(Self {
            leaders: run.leaders(),
            run,
            poller: EpollPoller::new().context("creating an epoll instance")?,
            sample: BenchThreadSample::default(),
            mailbox,
            refresh_requests,
            openers: HashMap::new(),
        })
    }

    /// Has a connection opened, which the client then gets as a message.
    pub fn open(
        &mut self,
        broker: i32,
        token: BenchConnectionToken,
        opening: BenchConnectionOpening,
    ) -> Result<()> {
        let opener = match self.openers.entry(broker) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let (sender, openings) = channel();
                let (run, mailbox) = (Arc::clone(&self.run), self.mailbox.clone());
                spawn("bench-connect", move || open_all(&run, openings, &mailbox))?;
                new.insert(sender)
            }
        };
        // The opener ends only after the run.
        let _ = opener.send((token, opening));
        Ok(())
    }

    /// Has the leaders looked up again.
    pub fn refresh_leaders(&self) {
        // If the channel is full, that is requested already.
        let _ = self.refresh_requests.try_send(());
    }

    pub fn mailbox(&self) -> &BenchLoadThreadMailbox {
        &self.mailbox
    }
}

impl From<BenchConnectionToken> for u64 {
    fn from(token: BenchConnectionToken) -> u64 {
        (token.client as u64) << 32 | token.link as u64
    }
}

impl From<u64> for BenchConnectionToken {
    fn from(token: u64) -> Self {
        let (client, link) = ((token >> 32) as usize, token as u32 as usize);
        Self { client, link }
    }
}

/// Starts a thread. One that may block on a broker is never joined, so that a run can end at once.
pub fn spawn<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<JoinHandle<T>> {
    let builder = thread::Builder::new().name(name.to_owned());
    builder.spawn(work).context("starting a thread")
}

fn open_all(
    run: &BenchRunContext,
    openings: Receiver<(BenchConnectionToken, BenchConnectionOpening)>,
    mailbox: &BenchLoadThreadMailbox,
) {
    for (token, opening) in openings.into_iter().take_while(|_| !run.is_over()) {
        let opened = match opening {
            BenchConnectionOpening::Connect(broker) => {
                BenchConnection::open(&broker.with_timeout(run.request_timeout())).map(Box::new)
            }
            BenchConnectionOpening::Reauthenticate(mut connection) => {
                connection.reauthenticate().map(|()| connection)
            }
        };
        mailbox.send_to_client(token.client, BenchClientMessage::Opened(token.link, opened));
    }
}
