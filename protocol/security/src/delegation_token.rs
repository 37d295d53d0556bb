//! The secrets of delegation tokens (KIP-48).
//!
//! A token's HMAC is that of its id under `delegation.token.secret.key`, and is stored nowhere. In
//! Base64 it is the password of a SCRAM login whose user is the id.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, OnceLock};

use aws_lc_rs::hmac;
use protocol::base64;
use protocol::scram_formatter::{ScramKeys, ScramMechanism};

use crate::random::random_bytes;
use crate::secret::Secret;

/// The least that Kafka's clients accept.
const ITERATIONS: u32 = 4096;
const SALT_BYTES: usize = 24;
/// The number of tokens whose SCRAM credentials are kept. Others are derived again.
const CACHED_TOKENS_MAX: usize = 32 * 1024;

/// The credentials of one token, in the order of [`ScramMechanism::ALL`].
type CachedCredentials = Arc<[OnceLock<DelegationTokenSaltAndScramKeys>; 2]>;

/// Derives the HMACs and the SCRAM credentials of tokens.
pub struct DelegationTokenSigner {
    key: hmac::Key,
    credentials: Mutex<HashMap<String, CachedCredentials>>,
}

/// What a server needs to verify a SCRAM login with a token.
#[derive(Clone)]
pub struct DelegationTokenSaltAndScramKeys {
    /// Differs from process to process.
    pub salt: Vec<u8>,
    /// The rounds with which the password is salted.
    pub iterations: u32,
    /// The keys of the salted password.
    pub keys: ScramKeys,
}

impl DelegationTokenSigner {
    /// A signer with the secret that all brokers share.
    pub fn new(secret: &Secret) -> DelegationTokenSigner {
        DelegationTokenSigner {
            key: hmac::Key::new(hmac::HMAC_SHA512, secret.0.as_bytes()),
            credentials: Mutex::default(),
        }
    }

    /// The HMAC of a token.
    pub fn hmac(&self, token_id: &str) -> Vec<u8> {
        hmac::sign(&self.key, token_id.as_bytes()).as_ref().to_vec()
    }

    /// Whether this is the HMAC of the token. Compares in constant time.
    pub fn verify(&self, token_id: &str, hmac: &[u8]) -> bool {
        hmac::verify(&self.key, token_id.as_bytes(), hmac).is_ok()
    }

    /// The credential of a token, which must exist. The first call takes milliseconds, and others
    /// for the same token wait for it.
    pub fn credential(
        &self,
        token_id: &str,
        mechanism: ScramMechanism,
    ) -> DelegationTokenSaltAndScramKeys {
        let cached = {
            let mut all = self.credentials.lock().expect("lock poisoned");
            if all.len() >= CACHED_TOKENS_MAX && !all.contains_key(token_id) {
                all.clear();
            }
            all.entry(token_id.to_owned()).or_default().clone()
        };
        let [sha256, sha512] = &*cached;
        let cached = match mechanism {
            ScramMechanism::Sha256 => sha256,
            ScramMechanism::Sha512 => sha512,
        };
        let derive = || self.derive(token_id, mechanism);
        cached.get_or_init(derive).clone()
    }

    fn derive(&self, token_id: &str, mechanism: ScramMechanism) -> DelegationTokenSaltAndScramKeys {
        let salt = random_bytes(SALT_BYTES);
        let password = base64::encode(&self.hmac(token_id));
        let salted = mechanism.salted_password(password.as_bytes(), &salt, ITERATIONS);
        DelegationTokenSaltAndScramKeys {
            salt,
            iterations: ITERATIONS,
            keys: mechanism.keys(&salted),
        }
    }
}

impl fmt::Debug for DelegationTokenSigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DelegationTokenSigner")
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second test case of RFC 4231.
    #[test]
    fn the_hmac_is_hmac_sha512_of_the_id() {
        let signer = DelegationTokenSigner::new(&Secret("Jefe".to_owned()));
        let id = "what do ya want for nothing?";
        let hmac = signer.hmac(id);
        assert_eq!(hmac[..6], [0x16, 0x4b, 0x7a, 0x7b, 0xfc, 0xf8]);
        assert!(signer.verify(id, &hmac));
        assert!(!signer.verify("other", &hmac));
        assert!(!signer.verify(id, &hmac[..32]) && !signer.verify(id, &[]));
    }

    #[test]
    fn a_credential_is_derived_once() {
        let signer = DelegationTokenSigner::new(&Secret("secret".to_owned()));
        let salt = || signer.credential("id", ScramMechanism::Sha256).salt;
        assert_eq!(salt(), salt());
    }
}
