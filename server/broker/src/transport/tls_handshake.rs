//! The TLS handshake of a server or a client. The caller's thread only moves the bytes: signatures and the
//! checks of certificates run on a computing thread. The caller limits the time.

use std::io;
use std::time::Duration;

use ring::buffer::PooledBuffer;
use rustls::pki_types::CertificateDer;
use security::tls::{
    TlsClientContext, TlsFailure, TlsPeerRole, TlsServerContext, complete_record_bytes,
};

use super::handshake_queue::HandshakeQueue;
use super::handshake_state::HandshakeState;
use super::tls_stream::TlsConnectionState;
use super::{Transport, TransportError};

/// The most that a client may send in a handshake. Java limits each message to 32 KiB.
pub const CLIENT_HANDSHAKE_BYTES_MAX: usize = 64 * 1024;
/// The same for a broker, which also names the authorities that it trusts.
const SERVER_HANDSHAKE_BYTES_MAX: usize = 192 * 1024;
/// How long a rejected client may take to read the alert. Closing the socket while the client still writes
/// would reset the connection, and the client would retry instead of reporting the cause.
const ALERT_READ_WITHIN: Duration = Duration::from_secs(1);

impl Transport {
    /// Completes the handshake with a client. Returns its verified certificates, if it has shown any.
    /// `on_received` is called with the size of each receive.
    pub async fn accept_tls(
        &self,
        tls: &TlsServerContext,
        queue: &HandshakeQueue,
        on_received: impl Fn(usize),
    ) -> Result<Option<Vec<CertificateDer<'static>>>, TransportError> {
        let state = HandshakeState::of_server(tls.config());
        let state =
            state.map_err(|failure| TransportError::of_tls(failure, TlsPeerRole::Client))?;
        self.shake_hands(state, queue, on_received).await
    }

    /// Completes the handshake with the server that was dialled as `host`. With TLS 1.3 a server rejects the
    /// client's certificate only afterwards, which fails the first receive.
    pub async fn connect_tls(
        &self,
        tls: &TlsClientContext,
        host: &str,
    ) -> Result<(), TransportError> {
        let name = tls.server_name(host);
        let name = name.map_err(|error| TransportError::Tls(error.to_string()))?;
        let config = tls.config();
        let state = ring::compute(move || HandshakeState::of_client(config, name)).await;
        let state =
            state.map_err(|failure| TransportError::of_tls(failure, TlsPeerRole::Server))?;
        let queue = HandshakeQueue::default();
        self.shake_hands(state, &queue, |_| ()).await.map(drop)
    }

    /// Continues the transport with TLS, and returns the peer's certificates.
    async fn shake_hands(
        &self,
        mut state: HandshakeState,
        queue: &HandshakeQueue,
        on_received: impl Fn(usize),
    ) -> Result<Option<Vec<CertificateDer<'static>>>, TransportError> {
        let bytes_max = match state.peer() {
            TlsPeerRole::Client => CLIENT_HANDSHAKE_BYTES_MAX,
            TlsPeerRole::Server => SERVER_HANDSHAKE_BYTES_MAX,
        };
        let (mut input, mut allowed) = (PooledBuffer::new(), bytes_max);
        let failure = loop {
            let output = state.take_output();
            if !output.is_empty() {
                self.socket.send(output.into()).await?;
            }
            if !state.is_handshaking() {
                let certificates = state.peer_certificates().map(<[_]>::to_vec);
                return self.begin_tls(state, input).map(|()| certificates);
            }
            if let Ok(None) = complete_record_bytes(&input) {
                if allowed == 0 {
                    break TlsFailure::HandshakeTooLarge(bytes_max);
                }
                let received;
                (received, input) = self.socket.recv_at_most(input, allowed).await;
                let bytes @ 1.. = received? else {
                    return Err(closed_by_peer());
                };
                allowed -= bytes;
                on_received(bytes);
                continue;
            }
            let step = move || (state.continue_handshake(&mut input), state, input);
            let result;
            (result, state, input) = queue.compute(step).await;
            if let Err(failure) = result {
                break failure;
            }
            if state.is_handshaking() && state.is_closed_by_peer {
                return Err(closed_by_peer());
            }
        };
        drop(input);
        Err(self.reject(state, failure).await)
    }

    /// Sends the alert of a failure, and waits until a client has read it.
    async fn reject(&self, mut state: HandshakeState, failure: TlsFailure) -> TransportError {
        let (alert, peer) = (state.take_output(), state.peer());
        drop(state);
        let is_sent = !alert.is_empty() && self.socket.send_now(&alert).is_ok();
        if is_sent && let (TlsPeerRole::Client, TlsFailure::Protocol(_)) = (peer, &failure) {
            // The connection is closed in any case.
            let _ = ring::timer::timeout(ALERT_READ_WITHIN, self.discard_until_closed()).await;
        }
        TransportError::of_tls(failure, peer)
    }

    async fn discard_until_closed(&self) {
        let mut discarded = 0;
        while discarded < CLIENT_HANDSHAKE_BYTES_MAX
            && let (Ok(bytes @ 1..), _) = self.socket.recv(PooledBuffer::new()).await
        {
            discarded += bytes;
        }
    }

    fn begin_tls(&self, done: HandshakeState, input: PooledBuffer) -> Result<(), TransportError> {
        let (peer, records) = (done.peer(), done.into_record_layer());
        let records = records.map_err(|failure| TransportError::of_tls(failure, peer))?;
        let stream = Box::new(TlsConnectionState::new(records, input));
        let is_first = self.tls.set(stream).is_ok();
        assert!(is_first, "a connection has one handshake");
        Ok(())
    }
}

fn closed_by_peer() -> TransportError {
    let text = "it closed the connection during the TLS handshake";
    io::Error::new(io::ErrorKind::UnexpectedEof, text).into()
}
