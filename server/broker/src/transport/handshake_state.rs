//! The state of one TLS handshake, without I/O: records in, records out. rustls does the work, through its
//! unbuffered interface, so that the caller owns all large buffers.
//!
//! The state must not be used after a failure, except to take the alert from its output.

use std::sync::Arc;

use ring::buffer::PooledBuffer;
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData};
use rustls::{ClientConfig, CommonState, PeerMisbehaved, ServerConfig};
use security::tls::{TlsFailure, TlsPeerRole, TlsRecordLayer, complete_record_bytes};

/// The limit of the records of one handshake message, which rustls limits to 64 KiB.
const FRAGMENTS_BYTES_MAX: usize = 96 * 1024;
/// The fatal alert `unexpected_message`, not encrypted. Some clients recognize it as the sign of a TLS port.
const NOT_TLS_ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 10];

enum RustlsConnection {
    Server(UnbufferedServerConnection),
    Client(UnbufferedClientConnection),
}

/// Evaluates `$body` with the status after `$input` was processed. Its type differs between the two sides.
macro_rules! with_status {
    ($connection:expr, $input:expr, |$status:ident| $body:expr) => {
        match $connection {
            RustlsConnection::Server(connection) => {
                let $status = connection.process_tls_records($input);
                $body
            }
            RustlsConnection::Client(connection) => {
                let $status = connection.process_tls_records($input);
                $body
            }
        }
    };
}

/// One side of a handshake.
pub struct HandshakeState {
    connection: RustlsConnection,
    /// The records of an incomplete handshake message. rustls refers to them in every call.
    fragments: Vec<u8>,
    /// Handshake messages and alerts to send.
    output: Vec<u8>,
    /// Whether `close_notify` has arrived.
    pub is_closed_by_peer: bool,
}

impl HandshakeState {
    pub fn of_server(config: Arc<ServerConfig>) -> Result<HandshakeState, TlsFailure> {
        let connection = UnbufferedServerConnection::new(config)?;
        Ok(HandshakeState::new(RustlsConnection::Server(connection)))
    }

    /// A client whose hello is in its output. This generates a key.
    pub fn of_client(
        config: Arc<ClientConfig>,
        server: ServerName<'static>,
    ) -> Result<HandshakeState, TlsFailure> {
        let connection = UnbufferedClientConnection::new(config, server)?;
        let mut state = HandshakeState::new(RustlsConnection::Client(connection));
        state.process(&mut [])?;
        Ok(state)
    }

    fn new(connection: RustlsConnection) -> HandshakeState {
        HandshakeState {
            connection,
            fragments: Vec::new(),
            output: Vec::new(),
            is_closed_by_peer: false,
        }
    }

    /// Consumes the complete records of `input` until the handshake ends. This may sign and verify.
    pub fn continue_handshake(&mut self, input: &mut PooledBuffer) -> Result<(), TlsFailure> {
        while self.is_handshaking() && !self.is_closed_by_peer {
            let size = complete_record_bytes(input);
            let size = size.inspect_err(|_| self.output.extend(NOT_TLS_ALERT))?;
            let Some(size) = size else { break };
            self.on_record(&mut input[..size])?;
            input.consume(size);
        }
        Ok(())
    }

    /// Continues the connection after the handshake's end, once the output was taken.
    pub fn into_record_layer(self) -> Result<TlsRecordLayer, TlsFailure> {
        if !self.fragments.is_empty() {
            return Err(rustls::Error::from(PeerMisbehaved::KeyEpochWithPendingFragment).into());
        }
        Ok(match self.connection {
            RustlsConnection::Server(connection) => TlsRecordLayer::of_server(connection)?,
            RustlsConnection::Client(connection) => TlsRecordLayer::of_client(connection)?,
        })
    }

    /// Returns the handshake messages and alerts to send.
    pub fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.output)
    }

    pub fn is_handshaking(&self) -> bool {
        self.common().is_handshaking()
    }

    /// The verified certificates of the peer, its own first.
    pub fn peer_certificates(&self) -> Option<&[CertificateDer<'static>]> {
        self.common().peer_certificates()
    }

    pub fn peer(&self) -> TlsPeerRole {
        match self.connection {
            RustlsConnection::Server(_) => TlsPeerRole::Client,
            RustlsConnection::Client(_) => TlsPeerRole::Server,
        }
    }

    fn common(&self) -> &CommonState {
        match &self.connection {
            RustlsConnection::Server(connection) => connection,
            RustlsConnection::Client(connection) => connection,
        }
    }

    /// Processes a record in place, unless it continues a handshake message.
    fn on_record(&mut self, record: &mut [u8]) -> Result<(), TlsFailure> {
        if self.fragments.is_empty() {
            let consumed = self.process(record)?;
            self.fragments.extend_from_slice(&record[consumed..]);
            return Ok(());
        }
        if self.fragments.len() + record.len() > FRAGMENTS_BYTES_MAX {
            return Err(TlsFailure::HandshakeTooLarge(FRAGMENTS_BYTES_MAX));
        }
        let mut fragments = std::mem::take(&mut self.fragments);
        fragments.extend_from_slice(record);
        let consumed = self.process(&mut fragments)?;
        if consumed < fragments.len() {
            fragments.drain(..consumed);
            self.fragments = fragments;
        }
        Ok(())
    }

    /// Runs rustls until it needs more input. Returns the number of bytes that it no longer refers to.
    fn process(&mut self, input: &mut [u8]) -> Result<usize, TlsFailure> {
        let mut consumed = 0;
        let error = loop {
            with_status!(&mut self.connection, &mut input[consumed..], |status| {
                consumed += status.discard;
                match status.state {
                    Ok(ConnectionState::EncodeTlsData(data)) => encode(data, &mut self.output),
                    // The output is sent before anything else.
                    Ok(ConnectionState::TransmitTlsData(data)) => data.done(),
                    Ok(ConnectionState::PeerClosed) => self.is_closed_by_peer = true,
                    Ok(
                        ConnectionState::WriteTraffic(_)
                        | ConnectionState::BlockedHandshake
                        | ConnectionState::Closed,
                    ) => return Ok(consumed),
                    Ok(other) => break rustls::Error::General(format!("unexpected {other:?}")),
                    Err(error) => break error,
                }
            });
        };
        self.collect_alert();
        Err(TlsFailure::Protocol(error))
    }

    /// Moves the alert of a failure to the output. rustls returns it before it reads any input.
    fn collect_alert(&mut self) {
        while self.common().wants_write() {
            with_status!(&mut self.connection, &mut [], |status| match status.state {
                Ok(ConnectionState::EncodeTlsData(data)) => encode(data, &mut self.output),
                _ => return,
            });
        }
    }
}

fn encode<Side>(mut data: EncodeTlsData<'_, Side>, output: &mut Vec<u8>) {
    if let Err(EncodeError::InsufficientSize(size)) = data.encode(&mut []) {
        let at = output.len();
        output.resize(at + size.required_size, 0);
        data.encode(&mut output[at..]).expect("the size is known");
    }
}
