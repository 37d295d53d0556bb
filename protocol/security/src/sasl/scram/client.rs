//! The client's part of SCRAM.
//!
//! Invariant: a login is complete only after the server has proven that it has the credential.

use std::sync::{Arc, Mutex};

use protocol::base64;
use protocol::scram_formatter::ScramMechanism;
use subtle::ConstantTimeEq;

use super::messages::{ScramServerFirstMessage, escape, server_signature};
use super::{ITERATIONS_MIN, random_text, xor};
use crate::sasl::client_settings::UserAndPassword;
use crate::sasl::error::SaslClientLoginError;

/// Limits the work that a server can demand. Kafka's API stores at most 16,384.
const ITERATIONS_MAX: u32 = 1_000_000;
/// Without channel binding and authorization id.
const HEADER: &str = "n,,";

/// The credentials of a client, which all its connections share.
pub struct ScramClientCredentials {
    mechanism: ScramMechanism,
    login: UserAndPassword,
    /// The last result. Computing it takes milliseconds, and all brokers have the same salt for a user.
    salted: Mutex<Option<CachedSaltedPassword>>,
}

struct CachedSaltedPassword {
    salt: Vec<u8>,
    iterations: u32,
    bytes: Vec<u8>,
}

/// One login.
pub struct ScramClientExchange {
    credentials: Arc<ScramClientCredentials>,
    nonce: String,
    bare: String,
    /// Known once the final message is sent.
    server_signature: Option<Vec<u8>>,
}

impl ScramClientCredentials {
    pub fn new(mechanism: ScramMechanism, login: UserAndPassword) -> ScramClientCredentials {
        ScramClientCredentials {
            mechanism,
            login,
            salted: Mutex::new(None),
        }
    }

    fn salted_password(&self, salt: Vec<u8>, iterations: u32) -> Vec<u8> {
        let last = || self.salted.lock().expect("lock poisoned");
        if let Some(last) = &*last()
            && (&last.salt, last.iterations) == (&salt, iterations)
        {
            return last.bytes.clone();
        }
        let password = self.login.password.0.as_bytes();
        let bytes = self.mechanism.salted_password(password, &salt, iterations);
        *last() = Some(CachedSaltedPassword {
            salt,
            iterations,
            bytes: bytes.clone(),
        });
        bytes
    }
}

impl ScramClientExchange {
    /// Returns the login and its first message.
    pub fn begin(credentials: Arc<ScramClientCredentials>) -> (ScramClientExchange, Vec<u8>) {
        let nonce = random_text();
        let mut bare = format!("n={},r={nonce}", escape(&credentials.login.user));
        if credentials.login.is_token {
            bare.push_str(",tokenauth=true");
        }
        let message = format!("{HEADER}{bare}").into_bytes();
        let client = ScramClientExchange {
            credentials,
            nonce,
            bare,
            server_signature: None,
        };
        (client, message)
    }

    /// Returns the next message, or `None` if the login is complete.
    pub fn on_message(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, SaslClientLoginError> {
        let Some(expected) = &self.server_signature else {
            return self.final_message(message).map(Some);
        };
        let signature = server_signature(message).map_err(SaslClientLoginError::InvalidResponse)?;
        match bool::from(signature.ct_eq(expected)) {
            true => Ok(None),
            false => Err(SaslClientLoginError::invalid(
                "its signature is wrong, so it does not have this user's credential",
            )),
        }
    }

    fn final_message(&mut self, message: &[u8]) -> Result<Vec<u8>, SaslClientLoginError> {
        let first = ScramServerFirstMessage::parse(message)
            .map_err(SaslClientLoginError::InvalidResponse)?;
        let server_nonce = first.nonce.strip_prefix(&self.nonce);
        if server_nonce.is_none_or(str::is_empty) {
            return Err(SaslClientLoginError::invalid(
                "its nonce does not extend the client's",
            ));
        }
        if !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&first.iterations) {
            return Err(SaslClientLoginError::invalid(format!(
                "it requires {} iterations, not {ITERATIONS_MIN} to {ITERATIONS_MAX}",
                first.iterations
            )));
        }
        let (credentials, mechanism) = (&self.credentials, self.credentials.mechanism);
        let salted = credentials.salted_password(first.salt, first.iterations);
        let last = format!("c={},r={}", base64::encode(HEADER.as_bytes()), first.nonce);
        let signed = [&*self.bare, first.whole, &last].join(",");
        let sign = |key: &[u8]| mechanism.hmac(key, &[signed.as_bytes()]);
        let keys = mechanism.keys(&salted);
        let client_key = mechanism.hmac(&salted, &[b"Client Key"]);
        let proof = xor(&client_key, &sign(&keys.stored_key));
        self.server_signature = Some(sign(&keys.server_key));
        Ok(format!("{last},p={}", base64::encode(&proof)).into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secret::Secret;

    fn begin() -> ScramClientExchange {
        let login = UserAndPassword {
            user: "user".to_owned(),
            password: Secret("pencil".to_owned()),
            is_token: false,
        };
        ScramClientExchange::begin(Arc::new(ScramClientCredentials::new(
            ScramMechanism::Sha256,
            login,
        )))
        .0
    }

    #[test]
    fn servers_must_extend_the_nonce_and_ask_for_usual_work() {
        for (first, expected) in [
            ("r=other,s=YQ==,i=4096", "nonce"),
            ("r=NONCE,s=YQ==,i=4096", "nonce"),
            ("r=NONCEx,s=YQ==,i=4095", "4095 iterations"),
            ("r=NONCEx,s=YQ==,i=2000000000", "2000000000 iterations"),
            ("r=NONCEx,s=!,i=4096", "Base64"),
            ("", "missing"),
        ] {
            let mut client = begin();
            let first = first.replace("NONCE", &client.nonce);
            let error = client.on_message(first.as_bytes()).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }

    #[test]
    fn servers_must_prove_the_credential() {
        let mut client = begin();
        let first = format!("r={}x,s=YQ==,i=4096", client.nonce);
        assert!(client.on_message(first.as_bytes()).unwrap().is_some());
        let wrong = format!("v={}", base64::encode(&[0; 32]));
        for last in ["", "v=", "e=other-error", &wrong] {
            assert!(client.on_message(last.as_bytes()).is_err(), "{last}");
        }
    }
}
