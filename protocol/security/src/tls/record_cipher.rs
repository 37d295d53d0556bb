//! Encrypts or decrypts the records of one direction of a connection (RFC 8446, 5.2; RFC 5288; RFC 7905).
//!
//! Invariant: each sequence number is used once, so no nonce is repeated.

use aws_lc_rs::aead::{
    AES_128_GCM, AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey,
};
use rustls::crypto::cipher::{self, Iv, make_tls12_aad};
use rustls::{ConnectionTrafficSecrets, ContentType, Error, PeerMisbehaved, ProtocolVersion};

use super::TlsFailure;

/// Type, version and length.
const HEADER_BYTES: usize = 5;
/// The most plaintext in a record.
pub const PLAINTEXT_BYTES_MAX: usize = 16 * 1024;
/// The most bytes after a record's header (RFC 5246, 6.2.3).
const CIPHERTEXT_BYTES_MAX: usize = PLAINTEXT_BYTES_MAX + 2048;
const TAG_BYTES: usize = 16;
/// The end of the nonce, which a record of TLS 1.2 with AES carries.
const EXPLICIT_NONCE_BYTES: usize = 8;
/// The most that a record of ours has beside its plaintext.
pub(super) const OVERHEAD_BYTES: usize = HEADER_BYTES + EXPLICIT_NONCE_BYTES + TAG_BYTES;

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

/// The key of one direction, and the number of its next record.
pub(super) struct TlsRecordCipher {
    key: LessSafeKey,
    iv: Iv,
    sequence: u64,
    /// The content type is then encrypted, after the plaintext.
    is_tls13: bool,
    explicit_nonce_bytes: usize,
}

impl TlsRecordCipher {
    pub(super) fn new(
        (sequence, secrets): (u64, ConnectionTrafficSecrets),
        version: ProtocolVersion,
    ) -> Result<TlsRecordCipher, Error> {
        let unsupported = || Error::General("the cipher is not supported".to_owned());
        let (algorithm, key, iv) = match secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (&AES_128_GCM, key, iv),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (&AES_256_GCM, key, iv),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => (&CHACHA20_POLY1305, key, iv),
            _ => return Err(unsupported()),
        };
        let key = UnboundKey::new(algorithm, key.as_ref()).map_err(|_| unsupported())?;
        let is_tls13 = version == ProtocolVersion::TLSv1_3;
        Ok(TlsRecordCipher {
            key: LessSafeKey::new(key),
            iv,
            sequence,
            is_tls13,
            explicit_nonce_bytes: match is_tls13 || *algorithm == CHACHA20_POLY1305 {
                true => 0,
                false => EXPLICIT_NONCE_BYTES,
            },
        })
    }

    /// The number of records that this key was used for.
    pub(super) fn records(&self) -> u64 {
        self.sequence
    }

    /// Writes a record to the beginning of `into`, and returns its size.
    ///
    /// # Panics
    /// If `into` has no room for the plaintext and [`OVERHEAD_BYTES`].
    pub(super) fn seal(
        &mut self,
        kind: ContentType,
        plaintext: &[u8],
        into: &mut [u8],
    ) -> Result<usize, Error> {
        let sequence = self.next_sequence().ok_or(Error::EncryptError)?;
        let nonce = cipher::Nonce::new(&self.iv, sequence).0;
        let (outer_kind, inner_kind): (_, &[u8]) = match self.is_tls13 {
            true => (ContentType::ApplicationData, &[kind.into()]),
            false => (kind, &[]),
        };
        let length = self.explicit_nonce_bytes + plaintext.len() + inner_kind.len() + TAG_BYTES;
        let [high, low] = u16::try_from(length)
            .expect("a short plaintext")
            .to_be_bytes();
        let (header, rest) = into[..HEADER_BYTES + length].split_at_mut(HEADER_BYTES);
        header.copy_from_slice(&[outer_kind.into(), 3, 3, high, low]);
        let (explicit_nonce, rest) = rest.split_at_mut(self.explicit_nonce_bytes);
        explicit_nonce.copy_from_slice(&nonce[nonce.len() - self.explicit_nonce_bytes..]);
        let (ciphertext, end) = rest.split_at_mut(plaintext.len());
        let tls12_aad = make_tls12_aad(sequence, kind, ProtocolVersion::TLSv1_2, plaintext.len());
        let aad = Aad::from(if self.is_tls13 { &*header } else { &tls12_aad });
        let nonce = Nonce::assume_unique_for_key(nonce);
        self.key
            .seal_out_of_place_scatter(nonce, aad, plaintext, ciphertext, inner_kind, end)
            .map_err(|_| Error::EncryptError)?;
        Ok(HEADER_BYTES + length)
    }

    /// Decrypts a complete record: to the beginning of `into`, or without that in place. Returns its content type
    /// and its plaintext.
    ///
    /// # Panics
    /// If `into` is shorter than the record.
    pub(super) fn open<'r>(
        &mut self,
        record: &'r mut [u8],
        into: Option<&'r mut [u8]>,
    ) -> Result<(ContentType, &'r [u8]), Error> {
        let sequence = self.next_sequence().ok_or(Error::DecryptError)?;
        let overhead = HEADER_BYTES + self.explicit_nonce_bytes + TAG_BYTES;
        let length = record.len().checked_sub(overhead);
        let length = length.ok_or(Error::DecryptError)?;
        if length > PLAINTEXT_BYTES_MAX + usize::from(self.is_tls13) {
            return Err(Error::PeerSentOversizedRecord);
        }
        let (header, rest) = record.split_at_mut(HEADER_BYTES);
        let (explicit_nonce, sealed) = rest.split_at_mut(self.explicit_nonce_bytes);
        let mut nonce = cipher::Nonce::new(&self.iv, sequence).0;
        let implicit_bytes = nonce.len() - explicit_nonce.len();
        nonce[implicit_bytes..].copy_from_slice(explicit_nonce);
        let kind = ContentType::from(header[0]);
        let version = u16::from_be_bytes([header[1], header[2]]).into();
        let tls12_aad = make_tls12_aad(sequence, kind, version, length);
        let aad = Aad::from(if self.is_tls13 { &*header } else { &tls12_aad });
        let nonce = Nonce::assume_unique_for_key(nonce);
        let plaintext = match into {
            None => self.key.open_in_place(nonce, aad, sealed),
            Some(into) => {
                let ((ciphertext, tag), into) = (sealed.split_at(length), &mut into[..length]);
                let opened = (self.key).open_separate_gather(nonce, aad, ciphertext, tag, into);
                opened.map(|()| into)
            }
        };
        let plaintext = plaintext.map_err(|_| Error::DecryptError)?;
        if !self.is_tls13 {
            return Ok((kind, plaintext));
        }
        // Zeros may follow the content type.
        match plaintext.iter().rposition(|byte| *byte != 0) {
            Some(end) if kind == ContentType::ApplicationData => {
                Ok((plaintext[end].into(), &plaintext[..end]))
            }
            _ => Err(PeerMisbehaved::IllegalTlsInnerPlaintext.into()),
        }
    }

    fn next_sequence(&mut self) -> Option<u64> {
        let next = self.sequence.checked_add(1)?;
        Some(std::mem::replace(&mut self.sequence, next))
    }
}
