//! The mechanisms SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, KIP-84), without channel binding.
//!
//! ```text
//! client: n,,n=user,r=CLIENT                    first message, after a header
//! server: r=CLIENTSERVER,s=SALT,i=4096
//! client: c=biws,r=CLIENTSERVER,p=PROOF         final message
//! server: v=SIGNATURE
//! ```
//!
//! Proof and signature cover the first three messages as they were sent, without header and proof.

mod client;
mod messages;
mod server;

use std::fmt;

use protocol::scram_formatter::{ScramKeys, ScramMechanism};

pub(super) use self::client::{ScramClientCredentials, ScramClientExchange};
pub(super) use self::server::{PendingScramLookup, ScramAwaitingClientFinal};
use crate::principal::KafkaPrincipal;
use crate::random::random_bytes;

/// Kafka rejects credentials with fewer iterations, as a server and as a client.
const ITERATIONS_MIN: u32 = 4096;
/// Salts and nonces have 130 random bits, and look like Kafka's.
const RANDOM_LETTERS: usize = 26;
const LETTERS: &[u8; 32] = b"0123456789abcdefghijklmnopqrstuv";

/// The credential that a server needs to continue a login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramCredentialQuery {
    /// The mechanism; each has its own credentials.
    pub mechanism: ScramMechanism,
    /// The user, or the id of a delegation token.
    pub name: String,
    /// Whether the client sent the extension `tokenauth=true` (KIP-48).
    pub is_token: bool,
}

/// The stored credential of a user or a delegation token. `Debug` does not show its keys.
#[derive(Clone)]
pub struct ScramCredential {
    /// The user, or the owner of the token.
    pub principal: KafkaPrincipal,
    /// When the token expires, by the wall clock.
    pub expires_at_ms: Option<i64>,
    /// Sent to the client in the server's first message.
    pub salt: Vec<u8>,
    /// How often the password is hashed.
    pub iterations: u32,
    /// The keys that were derived from the password.
    pub keys: ScramKeys,
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ScramCredential({})", self.principal)
    }
}

/// A salt for a new credential.
pub fn random_salt() -> Vec<u8> {
    random_text().into_bytes()
}

fn random_text() -> String {
    letters(&random_bytes(RANDOM_LETTERS))
}

fn letters(bytes: &[u8]) -> String {
    let letter = |byte: &u8| char::from(LETTERS[usize::from(*byte) % LETTERS.len()]);
    bytes.iter().take(RANDOM_LETTERS).map(letter).collect()
}

fn xor(a: &[u8], b: &[u8]) -> Vec<u8> {
    a.iter().zip(b).map(|(a, b)| a ^ b).collect()
}
