//! Closes the connections of an address that exceeds its `connection_creation_rate`, after a delay.

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;

use logging::rate_limit::LineLimit;
use ring::net::TcpStream;

use crate::shard::Shard;

/// The number of a listener's connections that wait to be closed. Further ones are closed at once.
const WAITING_MAX: usize = 1024;

/// The refused connections of one listener.
#[derive(Default)]
pub(super) struct AddressThrottle {
    waiting: Rc<Cell<usize>>,
}

impl AddressThrottle {
    /// Returns the connection if the rate of its address allows it.
    pub fn admit(&self, shard: &Shard, peer: SocketAddr, stream: TcpStream) -> Option<TcpStream> {
        let rates = &shard.node.address_rates;
        let Err(delay) = rates.admit(peer.ip(), ring::timer::now()) else {
            return Some(stream);
        };
        static LINES: LineLimit = LineLimit::few();
        if let Some(more) = LINES.due(peer.ip()) {
            tracing::info!(
                address = %peer.ip(),
                "refused a connection: the address exceeds its connection_creation_rate{more}"
            );
        }
        if self.waiting.get() < WAITING_MAX {
            let waiting = self.waiting.clone();
            waiting.set(waiting.get() + 1);
            ring::spawn(async move {
                ring::timer::sleep(delay).await;
                drop(stream);
                waiting.set(waiting.get() - 1);
            });
        }
        None
    }
}
