//! A client's socket, with or without TLS. It may be blocking or not: every call can be repeated after `WouldBlock`.

use std::io::{self, BufReader, ErrorKind, IoSlice, Read, Write};
use std::net::TcpStream;

use rustls::ClientConnection;

use super::error::{ClientSideAuthenticationError, closed_during, is_closed};
use crate::tls::{TlsPeerRole, explain};

/// The most encrypted bytes in one system call. rustls alone would read 4 KiB at a time.
const ENCRYPTED_BYTES_MAX: usize = 256 * 1024;
/// How a TLS alert begins. As the size of a frame it would be more than 352 MB, which no first response has.
const TLS_ALERT: [u8; 2] = [0x15, 0x03];

pub(super) enum PlainOrTlsClientSocket {
    Plain {
        socket: TcpStream,
        has_received: bool,
    },
    Tls(Box<TlsClientSocket>),
}

pub(super) struct TlsClientSocket {
    socket: BufReader<TcpStream>,
    session: ClientConnection,
    /// Whether the broker has sent data, and so has accepted the handshake.
    has_received: bool,
}

impl PlainOrTlsClientSocket {
    pub fn plain(socket: TcpStream) -> Self {
        Self::Plain {
            socket,
            has_received: false,
        }
    }

    pub fn tls(socket: TcpStream, mut session: ClientConnection) -> Self {
        session.set_buffer_limit(Some(ENCRYPTED_BYTES_MAX));
        Self::Tls(Box::new(TlsClientSocket {
            socket: BufReader::with_capacity(ENCRYPTED_BYTES_MAX, socket),
            session,
            has_received: false,
        }))
    }

    /// Completes the TLS handshake, if there is one.
    pub fn shake_hands(&mut self) -> io::Result<()> {
        const STEP: &str = "the TLS handshake; check that its listener uses TLS";
        match self {
            Self::Plain { .. } => Ok(()),
            Self::Tls(tls) => tls
                .shake_hands()
                .map_err(|error| closed_during(STEP, error)),
        }
    }

    pub fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain { socket, .. } => socket,
            Self::Tls(tls) => tls.socket.get_ref(),
        }
    }

    pub fn has_buffered_input(&self) -> bool {
        match self {
            Self::Plain { .. } => false,
            Self::Tls(tls) => !tls.socket.buffer().is_empty() || !tls.session.wants_read(),
        }
    }
}

impl Read for PlainOrTlsClientSocket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain {
                socket,
                has_received,
            } => {
                let count = socket.read(buffer)?;
                if !*has_received && buffer[..count].starts_with(&TLS_ALERT) {
                    return Err(ClientSideAuthenticationError::TlsRequired.into());
                }
                *has_received |= count > 0;
                Ok(count)
            }
            Self::Tls(tls) => tls.read(buffer),
        }
    }
}

impl Write for PlainOrTlsClientSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain { socket, .. } => socket.write(bytes),
            Self::Tls(_) => self.write_vectored(&[IoSlice::new(bytes)]),
        }
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Plain { socket, .. } => socket.write_vectored(pieces),
            Self::Tls(tls) => {
                tls.send_records()?;
                tls.session.writer().write_vectored(pieces)
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain { .. } => Ok(()),
            Self::Tls(tls) => tls.send_records(),
        }
    }
}

impl TlsClientSocket {
    fn shake_hands(&mut self) -> io::Result<()> {
        loop {
            self.send_records()?;
            if !self.session.is_handshaking() {
                return Ok(());
            }
            if self.receive_records()? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
    }

    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.session.reader().read(buffer) {
                Ok(count) => {
                    self.has_received |= count > 0;
                    return Ok(count);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                // Frames have sizes, so an end without close_notify cannot shorten one unnoticed.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                Err(error) => return Err(error),
            }
            self.receive_records()?;
        }
    }

    /// Reads and decrypts some bytes. Returns their number; 0 at the end of the connection.
    fn receive_records(&mut self) -> io::Result<usize> {
        let count = self.session.read_tls(&mut self.socket)?;
        let Err(error) = self.session.process_new_packets() else {
            return Ok(count);
        };
        // The alert reports the cause to the broker. Failing to send it is the less important error.
        let _ = self.session.write_tls(self.socket.get_mut());
        let reason = explain(&error, TlsPeerRole::Server);
        Err(match self.has_received {
            true => io::Error::new(ErrorKind::InvalidData, format!("TLS failed: {reason}")),
            false => ClientSideAuthenticationError::Tls(reason).into(),
        })
    }

    fn send_records(&mut self) -> io::Result<()> {
        while self.session.wants_write() {
            match self.session.write_tls(self.socket.get_mut()) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if is_closed(&error) => return Err(self.refusal().unwrap_or(error)),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// The alert with which the broker has refused the handshake before it closed the connection.
    fn refusal(&mut self) -> Option<io::Error> {
        loop {
            match self.receive_records() {
                Ok(0) => return None,
                Ok(_) => {}
                Err(error) => {
                    return ClientSideAuthenticationError::of(&error)
                        .is_some()
                        .then_some(error);
                }
            }
        }
    }
}
