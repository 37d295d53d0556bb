//! The state of one TLS connection, without I/O: records in, records out. rustls does the work, through its
//! unbuffered interface, so that the caller owns all large buffers.
//!
//! Invariant: after a failure or a close, rustls is not called again.

use std::sync::Arc;

use ring::buffer::PooledBuffer;
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, EncryptError, UnbufferedStatus, WriteTraffic,
};
use rustls::{ClientConfig, CommonState, ServerConfig};
use security::tls::{PeerRole, explain};

/// Type, version and length.
const HEADER_BYTES: usize = 5;
/// The most plaintext in a record.
pub const PLAINTEXT_BYTES_MAX: usize = 16 * 1024;
/// The most bytes after a record's header (RFC 5246, 6.2.3).
const CIPHERTEXT_BYTES_MAX: usize = PLAINTEXT_BYTES_MAX + 2048;
/// What a record of ours has beside its plaintext: header, explicit nonce of TLS 1.2, and tag.
const OVERHEAD_BYTES: usize = HEADER_BYTES + 8 + 16;
/// Room for the records that rustls adds to data: key updates and alerts.
const CONTROL_BYTES: usize = 256;
/// The limit of the records of one handshake message, which rustls limits to 64 KiB.
const FRAGMENTS_BYTES_MAX: usize = 96 * 1024;
/// The fatal alert `unexpected_message`, not encrypted. Some clients recognize it as the sign of a TLS port.
const NOT_TLS_ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 10];

/// Why TLS failed.
#[derive(Debug)]
pub enum TlsFailure {
    Protocol(rustls::Error),
    /// The bytes do not begin with the header of a record.
    NotARecord,
    /// The peer has sent more than this number of bytes in a handshake.
    HandshakeTooLarge(usize),
    /// The peer of a TLS 1.2 connection has begun a second handshake.
    Renegotiation,
    /// A TLS 1.2 connection has sent as many records as are safe with one key.
    KeysExhausted,
    /// The connection has failed or was closed earlier.
    Ended,
}

impl TlsFailure {
    /// The cause, as a sentence about the peer.
    pub fn explain(&self, peer: PeerRole) -> String {
        match self {
            Self::Protocol(error) => explain(error, peer),
            Self::NotARecord => match peer {
                PeerRole::Client => {
                    "it sent bytes that are not TLS; its security.protocol must be SSL \
                                 or SASL_SSL for this listener"
                        .to_owned()
                }
                PeerRole::Server => "it sent bytes that are not TLS".to_owned(),
            },
            Self::HandshakeTooLarge(max) => format!("its handshake has more than {max} bytes"),
            Self::Renegotiation => "it requested a renegotiation, which is not supported".into(),
            Self::KeysExhausted => "the connection has used its keys for as many records as are \
                                    safe, and TLS 1.2 cannot change them"
                .to_owned(),
            Self::Ended => "the connection has ended".to_owned(),
        }
    }
}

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

/// One side of a TLS connection.
pub struct TlsSession {
    connection: RustlsConnection,
    /// The records of an incomplete handshake message. rustls refers to them in every call.
    fragments: Vec<u8>,
    /// Handshake messages and alerts to send.
    output: Vec<u8>,
    is_closed_by_peer: bool,
    has_ended: bool,
}

/// What rustls needs after one of its states was handled.
#[derive(PartialEq, Eq)]
enum NextStep {
    Continue,
    MoreInput,
    PeerClosed,
}

/// The size of the record at the beginning of `bytes`; `None` if it is incomplete.
pub fn complete_record_bytes(bytes: &[u8]) -> Result<Option<usize>, TlsFailure> {
    let Some(&[kind, major, _, high, low]) = bytes.first_chunk::<HEADER_BYTES>() else {
        return Ok(None);
    };
    let length = usize::from(u16::from_be_bytes([high, low]));
    // The types are change_cipher_spec, alert, handshake and application_data.
    if !(20..=23).contains(&kind) || major != 3 || length > CIPHERTEXT_BYTES_MAX {
        return Err(TlsFailure::NotARecord);
    }
    Ok(Some(HEADER_BYTES + length).filter(|size| *size <= bytes.len()))
}

impl TlsSession {
    pub fn of_server(config: Arc<ServerConfig>) -> Result<TlsSession, TlsFailure> {
        let connection = UnbufferedServerConnection::new(config).map_err(TlsFailure::Protocol)?;
        Ok(TlsSession::new(RustlsConnection::Server(connection)))
    }

    /// A client whose hello is in its output. This generates a key.
    pub fn of_client(
        config: Arc<ClientConfig>,
        server: ServerName<'static>,
    ) -> Result<TlsSession, TlsFailure> {
        let connection = UnbufferedClientConnection::new(config, server);
        let connection = connection.map_err(TlsFailure::Protocol)?;
        let mut session = TlsSession::new(RustlsConnection::Client(connection));
        session.process(&mut [], &mut |_| ())?;
        Ok(session)
    }

    fn new(connection: RustlsConnection) -> TlsSession {
        TlsSession {
            connection,
            fragments: Vec::new(),
            output: Vec::new(),
            is_closed_by_peer: false,
            has_ended: false,
        }
    }

    /// Consumes the complete records of `input` until the handshake ends. This may sign and verify.
    pub fn continue_handshake(&mut self, input: &mut PooledBuffer) -> Result<(), TlsFailure> {
        while self.is_handshaking() && !self.is_closed_by_peer {
            let size = complete_record_bytes(input);
            let size = size.inspect_err(|_| self.output.extend(NOT_TLS_ALERT))?;
            let Some(size) = size else { break };
            // rustls returns no data before the handshake's end, since early data is not enabled.
            self.on_record(&mut input[..size], &mut |_| ())?;
            input.consume(size);
        }
        Ok(())
    }

    /// Consumes the complete records of `input`, and passes their plaintext to `sink`.
    pub fn decrypt(
        &mut self,
        input: &mut PooledBuffer,
        sink: &mut impl FnMut(&[u8]),
    ) -> Result<(), TlsFailure> {
        while !self.is_closed_by_peer
            && let Some(size) = complete_record_bytes(input)?
        {
            self.on_record(&mut input[..size], sink)?;
            input.consume(size);
            // The response to a key update is not in the output: it is sent with the next data.
            if !self.output.is_empty() {
                self.has_ended = true;
                return Err(TlsFailure::Renegotiation);
            }
        }
        Ok(())
    }

    /// Returns `plaintext` as records. The keys of TLS 1.3 are changed when they are used up.
    pub fn encrypt(&mut self, plaintext: &[u8]) -> Result<PooledBuffer, TlsFailure> {
        let overhead = plaintext.len().div_ceil(PLAINTEXT_BYTES_MAX) * OVERHEAD_BYTES;
        let mut records = PooledBuffer::with_capacity(plaintext.len() + overhead + CONTROL_BYTES);
        let written = self.write(Some(plaintext), records.spare_mut())?;
        records.advance(written);
        Ok(records)
    }

    /// Ends the session, and returns what the peer should get last: the alert of a failure, or else
    /// `close_notify`. A second call returns nothing.
    pub fn close(&mut self) -> Vec<u8> {
        let mut alert = [0; CONTROL_BYTES];
        if let Ok(written) = self.write(None, &mut alert) {
            self.output.extend(&alert[..written]);
        }
        self.has_ended = true;
        self.take_output()
    }

    /// Returns the handshake messages and alerts to send.
    pub fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.output)
    }

    pub fn is_handshaking(&self) -> bool {
        self.common().is_handshaking()
    }

    /// Whether `close_notify` has arrived.
    pub fn is_closed_by_peer(&self) -> bool {
        self.is_closed_by_peer
    }

    /// The verified certificates of the peer, its own first.
    pub fn peer_certificates(&self) -> Option<&[CertificateDer<'static>]> {
        self.common().peer_certificates()
    }

    /// Whether the peer is the client or the server.
    pub fn peer(&self) -> PeerRole {
        match self.connection {
            RustlsConnection::Server(_) => PeerRole::Client,
            RustlsConnection::Client(_) => PeerRole::Server,
        }
    }

    fn common(&self) -> &CommonState {
        match &self.connection {
            RustlsConnection::Server(connection) => connection,
            RustlsConnection::Client(connection) => connection,
        }
    }

    /// Decrypts a record in place, unless it continues a handshake message.
    fn on_record(
        &mut self,
        record: &mut [u8],
        sink: &mut impl FnMut(&[u8]),
    ) -> Result<(), TlsFailure> {
        if self.fragments.is_empty() {
            let consumed = self.process(record, sink)?;
            self.fragments.extend_from_slice(&record[consumed..]);
            return Ok(());
        }
        if self.fragments.len() + record.len() > FRAGMENTS_BYTES_MAX {
            self.has_ended = true;
            return Err(TlsFailure::HandshakeTooLarge(FRAGMENTS_BYTES_MAX));
        }
        let mut fragments = std::mem::take(&mut self.fragments);
        fragments.extend_from_slice(record);
        let consumed = self.process(&mut fragments, sink)?;
        if consumed < fragments.len() {
            fragments.drain(..consumed);
            self.fragments = fragments;
        }
        Ok(())
    }

    /// Runs rustls until it needs more input. Returns the number of bytes that it no longer refers to.
    fn process(
        &mut self,
        input: &mut [u8],
        sink: &mut impl FnMut(&[u8]),
    ) -> Result<usize, TlsFailure> {
        if self.has_ended {
            return Err(TlsFailure::Ended);
        }
        let mut consumed = 0;
        loop {
            let next = with_status!(&mut self.connection, &mut input[consumed..], |status| {
                handle(status, &mut consumed, &mut self.output, sink)
            });
            match next {
                Ok(NextStep::Continue) => {}
                Ok(NextStep::MoreInput) => return Ok(consumed),
                Ok(NextStep::PeerClosed) => self.is_closed_by_peer = true,
                Err(error) => {
                    self.collect_alert();
                    self.has_ended = true;
                    return Err(TlsFailure::Protocol(error));
                }
            }
        }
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

    /// Encrypts `plaintext` into `records`, or `close_notify` if there is none.
    fn write(&mut self, plaintext: Option<&[u8]>, records: &mut [u8]) -> Result<usize, TlsFailure> {
        if self.has_ended {
            return Err(TlsFailure::Ended);
        }
        let written = with_status!(&mut self.connection, &mut self.fragments, |status| {
            match status.state {
                Ok(ConnectionState::WriteTraffic(traffic)) => seal(traffic, plaintext, records),
                Ok(_) => Err(TlsFailure::Ended),
                Err(error) => Err(TlsFailure::Protocol(error)),
            }
        });
        written.inspect_err(|_| self.has_ended = true)
    }
}

fn handle<Side>(
    status: UnbufferedStatus<'_, '_, Side>,
    consumed: &mut usize,
    output: &mut Vec<u8>,
    sink: &mut impl FnMut(&[u8]),
) -> Result<NextStep, rustls::Error> {
    *consumed += status.discard;
    match status.state? {
        ConnectionState::ReadTraffic(mut traffic) => {
            while let Some(record) = traffic.next_record() {
                let record = record?;
                *consumed += record.discard;
                sink(record.payload);
            }
        }
        ConnectionState::EncodeTlsData(data) => encode(data, output),
        // The output is sent before anything else.
        ConnectionState::TransmitTlsData(data) => data.done(),
        ConnectionState::PeerClosed => return Ok(NextStep::PeerClosed),
        ConnectionState::WriteTraffic(_)
        | ConnectionState::BlockedHandshake
        | ConnectionState::Closed => return Ok(NextStep::MoreInput),
        other => return Err(rustls::Error::General(format!("unexpected {other:?}"))),
    }
    Ok(NextStep::Continue)
}

fn encode<Side>(mut data: EncodeTlsData<'_, Side>, output: &mut Vec<u8>) {
    if let Err(EncodeError::InsufficientSize(size)) = data.encode(&mut []) {
        let at = output.len();
        output.resize(at + size.required_size, 0);
        data.encode(&mut output[at..]).expect("the size is known");
    }
}

fn seal<Side>(
    mut traffic: WriteTraffic<'_, Side>,
    plaintext: Option<&[u8]>,
    records: &mut [u8],
) -> Result<usize, TlsFailure> {
    let written = match plaintext {
        Some(plaintext) => traffic.encrypt(plaintext, records),
        None => traffic.queue_close_notify(records),
    };
    written.map_err(|error| match error {
        EncryptError::EncryptExhausted => TlsFailure::KeysExhausted,
        other => TlsFailure::Protocol(rustls::Error::General(other.to_string())),
    })
}
