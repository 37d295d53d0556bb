//! A TLS connection after its handshake, without I/O: data, alerts and key updates.
//!
//! rustls has done the handshake, and derives the next keys. Records are encrypted and decrypted into the caller's
//! buffers (`record_cipher`), where rustls would copy each of them twice more.
//!
//! Invariant: after a failure nothing is decrypted, and only one alert is encrypted.

use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::kernel::KernelConnection;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::{
    AlertDescription, ContentType, Error, ExtractedSecrets, HandshakeType, InvalidMessage,
    PeerMisbehaved, ProtocolVersion, SupportedCipherSuite,
};

use super::record_cipher::{OVERHEAD_BYTES, PLAINTEXT_BYTES_MAX, TlsRecordCipher};
use super::{TlsFailure, TlsPeerRole, complete_record_bytes};

/// The message KeyUpdate, which requests none in return.
const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 0];
/// The longest handshake message, as in the handshake.
const MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// The number of consecutive records without data that a peer may send, besides one for each record of data that
/// was sent to it. Java requests a key update after each record that it reads beyond the limit of a key, and
/// Kafka's client sends all of these before its next request.
const RECORDS_WITHOUT_DATA_MAX: u64 = 128;
/// The levels of an alert.
const WARNING: u8 = 1;
const FATAL: u8 = 2;

/// One side of a connection whose handshake is complete.
pub struct TlsRecordLayer {
    schedule: TlsKeySchedule,
    version: ProtocolVersion,
    sending: TlsRecordCipher,
    receiving: TlsRecordCipher,
    /// The number of records that one key encrypts safely.
    records_per_key_max: u64,
    /// The peer has asked for a key update, which precedes the next data.
    is_key_update_due: bool,
    /// The beginning of a handshake message that continues in the next record.
    partial_message: Vec<u8>,
    records_without_data: u64,
    /// The number of records of data that were encrypted, with all keys.
    sent_records: u64,
    is_closed_by_peer: bool,
    has_ended: bool,
    /// What [`TlsRecordLayer::close`] sends: level and description.
    last_alert: Option<(u8, AlertDescription)>,
}

enum TlsKeySchedule {
    Server(KernelConnection<ServerConnectionData>),
    Client(KernelConnection<ClientConnectionData>),
}

impl TlsRecordLayer {
    /// Continues a connection that has completed its handshake and has nothing left to send.
    pub fn of_server(connection: UnbufferedServerConnection) -> Result<TlsRecordLayer, Error> {
        let (secrets, schedule) = connection.dangerous_into_kernel_connection()?;
        let suite = schedule.negotiated_cipher_suite();
        TlsRecordLayer::new(secrets, suite, TlsKeySchedule::Server(schedule))
    }

    /// Like [`TlsRecordLayer::of_server`].
    pub fn of_client(connection: UnbufferedClientConnection) -> Result<TlsRecordLayer, Error> {
        let (secrets, schedule) = connection.dangerous_into_kernel_connection()?;
        let suite = schedule.negotiated_cipher_suite();
        TlsRecordLayer::new(secrets, suite, TlsKeySchedule::Client(schedule))
    }

    fn new(
        secrets: ExtractedSecrets,
        suite: SupportedCipherSuite,
        schedule: TlsKeySchedule,
    ) -> Result<TlsRecordLayer, Error> {
        let version = suite.version().version;
        Ok(TlsRecordLayer {
            schedule,
            version,
            sending: TlsRecordCipher::new(secrets.tx, version)?,
            receiving: TlsRecordCipher::new(secrets.rx, version)?,
            records_per_key_max: match suite {
                SupportedCipherSuite::Tls12(suite) => suite.common.confidentiality_limit,
                SupportedCipherSuite::Tls13(suite) => suite.common.confidentiality_limit,
            },
            is_key_update_due: false,
            partial_message: Vec::new(),
            records_without_data: 0,
            sent_records: 0,
            is_closed_by_peer: false,
            has_ended: false,
            last_alert: Some((WARNING, AlertDescription::CloseNotify)),
        })
    }

    /// The room that [`TlsRecordLayer::encrypt`] needs for this much plaintext.
    pub fn encrypted_bytes_max(plaintext_bytes: usize) -> usize {
        let records = plaintext_bytes.div_ceil(PLAINTEXT_BYTES_MAX) + 1;
        plaintext_bytes + KEY_UPDATE.len() + records * OVERHEAD_BYTES
    }

    /// Writes `plaintext` as records, and returns their size. The keys of TLS 1.3 are changed when they are
    /// used up.
    pub fn encrypt(&mut self, plaintext: &[u8], records: &mut [u8]) -> Result<usize, TlsFailure> {
        if self.has_ended {
            return Err(TlsFailure::Ended);
        }
        let written = self.seal_data(plaintext, records);
        written.inspect_err(|failure| self.end(failure))
    }

    /// Like [`complete_record_bytes`], but a malformed header ends the connection with a fatal alert.
    pub fn complete_record_bytes(&mut self, bytes: &[u8]) -> Result<Option<usize>, TlsFailure> {
        if self.has_ended {
            return Err(TlsFailure::Ended);
        }
        complete_record_bytes(bytes).map_err(|_| {
            let error = InvalidMessage::UnexpectedMessage("a malformed header of a record");
            let failure = TlsFailure::Protocol(error.into());
            self.end(&failure);
            failure
        })
    }

    /// Decrypts a complete record in place, and returns its data. Alerts and key updates have none.
    pub fn decrypt<'r>(&mut self, record: &'r mut [u8]) -> Result<&'r [u8], TlsFailure> {
        self.open_or_end(record, None)
    }

    /// Like [`TlsRecordLayer::decrypt`], but writes the data to the beginning of `into`, and returns its size. The
    /// bytes after it, and after a failure all, have no meaning.
    ///
    /// # Panics
    /// If `into` is shorter than the record.
    pub fn decrypt_into(
        &mut self,
        record: &mut [u8],
        into: &mut [u8],
    ) -> Result<usize, TlsFailure> {
        self.open_or_end(record, Some(into)).map(<[u8]>::len)
    }

    /// Ends the connection, and returns what the peer should get last: the alert of a failure, or else
    /// `close_notify`. A second call returns nothing.
    pub fn close(&mut self) -> Vec<u8> {
        self.has_ended = true;
        let Some((level, description)) = self.last_alert.take() else {
            return Vec::new();
        };
        let alert = [level, description.into()];
        let mut record = vec![0; alert.len() + OVERHEAD_BYTES];
        let written = self.sending.seal(ContentType::Alert, &alert, &mut record);
        record.truncate(written.unwrap_or(0));
        record
    }

    /// Whether `close_notify` has arrived.
    pub fn is_closed_by_peer(&self) -> bool {
        self.is_closed_by_peer
    }

    /// Whether the peer is the client or the server.
    pub fn peer(&self) -> TlsPeerRole {
        match self.schedule {
            TlsKeySchedule::Server(_) => TlsPeerRole::Client,
            TlsKeySchedule::Client(_) => TlsPeerRole::Server,
        }
    }

    fn seal_data(&mut self, plaintext: &[u8], records: &mut [u8]) -> Result<usize, TlsFailure> {
        let chunks = plaintext.chunks(PLAINTEXT_BYTES_MAX);
        let mut written = 0;
        let left = self
            .records_per_key_max
            .saturating_sub(self.sending.records());
        // The last record of a key is kept for the key update or the alert.
        if self.is_key_update_due || chunks.len() as u64 >= left {
            written = self.update_sending_key(records)?;
        }
        self.sent_records += chunks.len() as u64;
        for chunk in chunks {
            let rest = &mut records[written..];
            written += self
                .sending
                .seal(ContentType::ApplicationData, chunk, rest)?;
        }
        Ok(written)
    }

    /// Writes the key update, and returns its size.
    fn update_sending_key(&mut self, record: &mut [u8]) -> Result<usize, TlsFailure> {
        if self.version != ProtocolVersion::TLSv1_3 {
            return Err(TlsFailure::KeysExhausted);
        }
        let written = self
            .sending
            .seal(ContentType::Handshake, &KEY_UPDATE, record)?;
        let next = match &mut self.schedule {
            TlsKeySchedule::Server(schedule) => schedule.update_tx_secret(),
            TlsKeySchedule::Client(schedule) => schedule.update_tx_secret(),
        };
        self.sending = TlsRecordCipher::new(next?, self.version)?;
        self.is_key_update_due = false;
        Ok(written)
    }

    fn open_or_end<'r>(
        &mut self,
        record: &'r mut [u8],
        into: Option<&'r mut [u8]>,
    ) -> Result<&'r [u8], TlsFailure> {
        if self.has_ended || self.is_closed_by_peer {
            return Err(TlsFailure::Ended);
        }
        let data = self.open(record, into);
        data.inspect_err(|failure| self.end(failure))
    }

    fn open<'r>(
        &mut self,
        record: &'r mut [u8],
        into: Option<&'r mut [u8]>,
    ) -> Result<&'r [u8], TlsFailure> {
        let (kind, plaintext) = self.receiving.open(record, into)?;
        if kind != ContentType::Handshake && !self.partial_message.is_empty() {
            return Err(Error::from(PeerMisbehaved::MessageInterleavedWithHandshakeMessage).into());
        }
        match kind {
            ContentType::ApplicationData if !plaintext.is_empty() => {
                self.records_without_data = 0;
                return Ok(plaintext);
            }
            ContentType::ApplicationData => {}
            ContentType::Alert => self.on_alert(plaintext)?,
            ContentType::Handshake if self.version == ProtocolVersion::TLSv1_3 => {
                self.on_handshake_fragment(plaintext)?;
            }
            ContentType::Handshake => return Err(TlsFailure::Renegotiation),
            got_type => {
                return Err(TlsFailure::Protocol(Error::InappropriateMessage {
                    expect_types: vec![ContentType::ApplicationData],
                    got_type,
                }));
            }
        }
        self.records_without_data += 1;
        match self.records_without_data > RECORDS_WITHOUT_DATA_MAX + self.sent_records {
            true => Err(Error::from(PeerMisbehaved::TooManyEmptyFragments).into()),
            false => Ok(&[]),
        }
    }

    fn on_alert(&mut self, alert: &[u8]) -> Result<(), Error> {
        let &[level @ (WARNING | FATAL), description] = alert else {
            return Err(InvalidMessage::UnexpectedMessage("a malformed alert").into());
        };
        match AlertDescription::from(description) {
            AlertDescription::CloseNotify => self.is_closed_by_peer = true,
            // Java sends it before `close_notify`.
            AlertDescription::UserCanceled if level == WARNING => {}
            _ if level == WARNING && self.version != ProtocolVersion::TLSv1_3 => {}
            description => return Err(Error::AlertReceived(description)),
        }
        Ok(())
    }

    /// After the handshake TLS 1.3 has key updates, and a server's tickets, which are not used.
    fn on_handshake_fragment(&mut self, fragment: &[u8]) -> Result<(), Error> {
        if fragment.is_empty() {
            return Err(InvalidMessage::InvalidEmptyPayload.into());
        }
        let mut bytes = std::mem::take(&mut self.partial_message);
        bytes.extend_from_slice(fragment);
        let mut rest = bytes.as_slice();
        while let Some((&[kind, high, middle, low], after_header)) = rest.split_first_chunk() {
            let length = u32::from_be_bytes([0, high, middle, low]) as usize;
            let kind = HandshakeType::from(kind);
            self.check_message_header(kind, length)?;
            let Some((body, after_body)) = after_header.split_at_checked(length) else {
                break;
            };
            rest = after_body;
            match kind {
                HandshakeType::KeyUpdate if rest.is_empty() => self.on_key_update(body)?,
                HandshakeType::KeyUpdate => {
                    return Err(PeerMisbehaved::KeyEpochWithPendingFragment.into());
                }
                _ => {}
            }
        }
        if !rest.is_empty() {
            bytes.drain(..bytes.len() - rest.len());
            self.partial_message = bytes;
        }
        Ok(())
    }

    fn check_message_header(&self, kind: HandshakeType, length: usize) -> Result<(), Error> {
        match (kind, self.peer(), length) {
            (HandshakeType::KeyUpdate, _, 1)
            | (HandshakeType::NewSessionTicket, TlsPeerRole::Server, ..=MESSAGE_BYTES_MAX) => {
                Ok(())
            }
            (HandshakeType::KeyUpdate, ..) => Err(InvalidMessage::InvalidKeyUpdate.into()),
            (HandshakeType::NewSessionTicket, TlsPeerRole::Server, _) => {
                Err(InvalidMessage::HandshakePayloadTooLarge.into())
            }
            (got_type, ..) => Err(Error::InappropriateHandshakeMessage {
                expect_types: vec![HandshakeType::KeyUpdate],
                got_type,
            }),
        }
    }

    fn on_key_update(&mut self, body: &[u8]) -> Result<(), Error> {
        let &[is_requested @ (0 | 1)] = body else {
            return Err(InvalidMessage::InvalidKeyUpdate.into());
        };
        self.is_key_update_due |= is_requested == 1;
        let next = match &mut self.schedule {
            TlsKeySchedule::Server(schedule) => schedule.update_rx_secret(),
            TlsKeySchedule::Client(schedule) => schedule.update_rx_secret(),
        };
        self.receiving = TlsRecordCipher::new(next?, self.version)?;
        Ok(())
    }

    fn end(&mut self, failure: &TlsFailure) {
        self.has_ended = true;
        self.last_alert = match failure {
            TlsFailure::KeysExhausted => Some((WARNING, AlertDescription::CloseNotify)),
            TlsFailure::Renegotiation => Some((WARNING, AlertDescription::NoRenegotiation)),
            TlsFailure::Protocol(error) => match error {
                Error::DecryptError => Some((FATAL, AlertDescription::BadRecordMac)),
                Error::PeerSentOversizedRecord => Some((FATAL, AlertDescription::RecordOverflow)),
                Error::InvalidMessage(_) => Some((FATAL, AlertDescription::DecodeError)),
                Error::PeerMisbehaved(_)
                | Error::InappropriateMessage { .. }
                | Error::InappropriateHandshakeMessage { .. } => {
                    Some((FATAL, AlertDescription::UnexpectedMessage))
                }
                _ => None,
            },
            _ => None,
        };
    }
}

#[cfg(test)]
mod tests;
