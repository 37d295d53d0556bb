//! Finds clients that hold memory, and neither complete their request nor receive their responses.
//!
//! Invariant: the time that a request has waited for the node does not count against its client.

use std::time::{Duration, Instant};

use ring::buffer::pool;

use super::ClientConnection;

/// How long an incomplete request may pause.
const PARTIAL_REQUEST_IDLE_MAX: Duration = Duration::from_secs(30);
/// How long a client may take to receive its responses while memory is short.
const RESPONSE_UNTAKEN_MAX: Duration = Duration::from_secs(30);

impl ClientConnection {
    /// Why the connection is to be closed, if its client has stalled.
    pub(super) fn stall(&self, now: Instant, is_memory_awaited: bool) -> Option<&'static str> {
        if self.partial.get()
            && now > self.silent_since() + PARTIAL_REQUEST_IDLE_MAX
            && self.transport.is_drained()
        {
            return Some("the rest of a request did not arrive");
        }
        if self.permits.borrow().iter().any(|it| it.is_overdue(now)) {
            return Some("its request exceeds queued.max.request.bytes for too long");
        }
        // Without requests that wait, it is enough that the client reads at all.
        let has_stopped =
            || pool().is_scarce() && self.transport.has_sent_nothing_for(RESPONSE_UNTAKEN_MAX);
        let is_late = self.is_sending() && now > self.last_active() + RESPONSE_UNTAKEN_MAX;
        (is_late && (is_memory_awaited || has_stopped()))
            .then_some("the client does not receive its replies, and memory is short")
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use ring::net::{Piece, TcpListener, connect};
    use ring::timer::now;

    use super::*;
    use crate::request::EncodedResponse;
    use crate::request::frame::FrameReader;

    const TOO_LONG: Duration = Duration::from_secs(31);

    /// Begins `transfer` with a silent client, after the node has kept that waiting.
    fn assert_timed_from_its_start(transfer: impl AsyncFnOnce(&ClientConnection)) {
        let runtime = ring::Runtime::new(ring::RuntimeOptions::default());
        runtime.unwrap().block_on(async {
            let socket = TcpListener::bind("127.0.0.1:0".parse().unwrap(), 16).unwrap();
            let peer = socket.local_addr().unwrap();
            let connection = ClientConnection::new(0, peer, connect(peer).await.unwrap());
            connection.last_active.set(now() - TOO_LONG);
            let transfer = pin!(transfer(&connection));
            let context = &mut Context::from_waker(Waker::noop());
            assert!(transfer.poll(context).is_pending());
            assert_eq!(connection.stall(now(), true), None);
            assert!(connection.stall(now() + TOO_LONG, true).is_some());
        });
    }

    #[test]
    fn the_time_for_the_rest_of_a_request_begins_when_the_node_reads_again() {
        assert_timed_from_its_start(async |connection| {
            connection.partial.set(true);
            let (mut reader, mut frames) = (FrameReader::new(1000), Vec::new());
            let sasl = Default::default();
            connection.receive(&mut reader, &mut frames, &sasl).await;
        });
    }

    #[test]
    fn the_time_for_a_response_begins_when_it_is_ready() {
        assert_timed_from_its_start(async |connection| {
            // More than the sockets' buffers take.
            let bytes = Piece::Bytes(vec![0; 64 << 20].into());
            let response = EncodedResponse::new(vec![bytes]);
            connection.responses.reserve().fill(Ok(response));
            connection.write_responses().await;
        });
    }
}
