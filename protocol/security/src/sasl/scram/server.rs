//! The server's part of SCRAM. It hashes no password, so a login takes microseconds.
//!
//! Invariant: a client without a credential gets the same messages as one with a wrong password.

use std::sync::LazyLock;

use protocol::base64;
use protocol::scram_formatter::{ScramKeys, ScramMechanism};
use subtle::ConstantTimeEq;

use super::messages::{ScramClientFinalMessage, ScramClientFirstMessage};
use super::{ITERATIONS_MIN, ScramCredential, ScramCredentialQuery, letters, random_text, xor};
use crate::sasl::error::SaslServerRejectionReason;

/// A client's first message, whose credential is being looked up.
pub struct PendingScramLookup {
    pub query: ScramCredentialQuery,
    client_nonce: String,
    bare: String,
}

/// The state until the client's final message.
pub struct ScramAwaitingClientFinal {
    request: PendingScramLookup,
    nonce: String,
    server_first: String,
    /// The error is the reason why no proof is accepted.
    credential: Result<ScramCredential, &'static str>,
}

impl PendingScramLookup {
    pub fn parse(
        mechanism: ScramMechanism,
        message: &[u8],
    ) -> Result<Self, SaslServerRejectionReason> {
        let first = ScramClientFirstMessage::parse(message).map_err(|cause| {
            SaslServerRejectionReason::because(format!("the first message is invalid: {cause}"))
        })?;
        if first.authorization_id.is_some_and(|id| id != first.user) {
            return Err(SaslServerRejectionReason::other_authorization_id(
                &first.user,
            ));
        }
        Ok(PendingScramLookup {
            query: ScramCredentialQuery {
                mechanism,
                name: first.user,
                is_token: first.is_token,
            },
            client_nonce: first.nonce.to_owned(),
            bare: first.bare.to_owned(),
        })
    }

    pub fn challenge(self, credential: Option<ScramCredential>) -> ScramAwaitingClientFinal {
        self.challenge_with_nonce(credential, &random_text())
    }

    fn challenge_with_nonce(
        self,
        credential: Option<ScramCredential>,
        server_nonce: &str,
    ) -> ScramAwaitingClientFinal {
        let credential = match credential {
            Some(found) if found.iterations >= ITERATIONS_MIN => Ok(found),
            Some(_) => Err("the stored credential has fewer than 4096 iterations"),
            None if self.query.is_token => Err("the delegation token is unknown or has expired"),
            None => Err("the user has no credential for this mechanism"),
        };
        let invented = invented_salt(&self.query);
        let (salt, iterations) = match &credential {
            Ok(found) => (&found.salt[..], found.iterations),
            Err(_) => (invented.as_bytes(), ITERATIONS_MIN),
        };
        let nonce = format!("{}{server_nonce}", self.client_nonce);
        let server_first = format!("r={nonce},s={},i={iterations}", base64::encode(salt));
        ScramAwaitingClientFinal {
            request: self,
            nonce,
            server_first,
            credential,
        }
    }
}

impl ScramAwaitingClientFinal {
    /// The server's first message.
    pub fn message(&self) -> Vec<u8> {
        self.server_first.clone().into_bytes()
    }

    /// Checks the client's final message. Returns the server's, and the credential that was proven.
    pub fn verify(
        self,
        message: &[u8],
    ) -> Result<(Vec<u8>, ScramCredential), SaslServerRejectionReason> {
        let ScramCredentialQuery {
            mechanism, name, ..
        } = &self.request.query;
        let fail = |cause: &str| SaslServerRejectionReason::because(cause).of_user(name);
        let last = ScramClientFinalMessage::parse(message)
            .map_err(|cause| fail(&format!("the final message is invalid: {cause}")))?;
        // The nonce binds the proof to this login (CVE-2024-56128). Older versions of librdkafka send
        // their part twice.
        let before = last.nonce.strip_suffix(&self.nonce);
        if before != Some("") && before != Some(&self.request.client_nonce) {
            return Err(fail("the final message has another nonce"));
        }
        let signed = [&*self.request.bare, &self.server_first, last.without_proof].join(",");
        let no_keys = mechanism.keys(b"");
        let keys = self.credential.as_ref().map_or(&no_keys, |it| &it.keys);
        let is_proven = is_proof(*mechanism, keys, &signed, &last.proof);
        let credential = self.credential.map_err(fail)?;
        if !is_proven {
            return Err(fail("the password is wrong"));
        }
        let signature = mechanism.hmac(&credential.keys.server_key, &[signed.as_bytes()]);
        let message = format!("v={}", base64::encode(&signature));
        Ok((message.into_bytes(), credential))
    }
}

fn is_proof(mechanism: ScramMechanism, keys: &ScramKeys, signed: &str, proof: &[u8]) -> bool {
    let signature = mechanism.hmac(&keys.stored_key, &[signed.as_bytes()]);
    let stored_key = mechanism.hash(&xor(proof, &signature));
    bool::from(stored_key.ct_eq(&keys.stored_key)) && proof.len() == signature.len()
}

/// The salt of a user who does not exist. Like a real one it is the same at each attempt, as long as
/// the process runs.
fn invented_salt(query: &ScramCredentialQuery) -> String {
    static KEY: LazyLock<String> = LazyLock::new(random_text);
    let parts = [&[u8::from(query.is_token)][..], query.name.as_bytes()];
    letters(&query.mechanism.hmac(KEY.as_bytes(), &parts))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::principal::KafkaPrincipal;

    const MECHANISM: ScramMechanism = ScramMechanism::Sha256;
    const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

    /// The example of RFC 7677, section 3.
    static SALTED: LazyLock<Vec<u8>> =
        LazyLock::new(|| MECHANISM.salted_password(b"pencil", &salt(), 4096));

    fn salt() -> Vec<u8> {
        base64::decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap()
    }

    fn challenge(iterations: u32) -> ScramAwaitingClientFinal {
        let first = format!("n,,n=user,r={CLIENT_NONCE}");
        let request = PendingScramLookup::parse(MECHANISM, first.as_bytes()).unwrap();
        let credential = ScramCredential {
            principal: KafkaPrincipal::user("user"),
            expires_at_ms: None,
            salt: salt(),
            iterations,
            keys: MECHANISM.keys(&SALTED),
        };
        request.challenge_with_nonce(Some(credential), SERVER_NONCE)
    }

    /// Verifies a correct proof of a final message, with `extra` bytes after the proof.
    fn verify(challenge: ScramAwaitingClientFinal, last: &str, extra: &[u8]) -> Result<(), String> {
        let signed = [&*challenge.request.bare, &challenge.server_first, last].join(",");
        let signature = MECHANISM.hmac(&MECHANISM.keys(&SALTED).stored_key, &[signed.as_bytes()]);
        let mut proof = xor(&MECHANISM.hmac(&SALTED, &[b"Client Key"]), &signature);
        proof.extend(extra);
        let message = format!("{last},p={}", base64::encode(&proof));
        let verified = challenge.verify(message.as_bytes());
        verified.map(drop).map_err(|failure| failure.cause)
    }

    #[test]
    fn messages_match_the_example_of_rfc_7677() {
        let challenge = challenge(4096);
        let nonce = format!("r={CLIENT_NONCE}{SERVER_NONCE}");
        let first = format!("{nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        assert_eq!(challenge.message(), first.as_bytes());
        let last = format!("c=biws,{nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        let (message, _) = challenge.verify(last.as_bytes()).unwrap();
        assert_eq!(message, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }

    #[test]
    fn the_final_message_needs_the_whole_nonce() {
        for (nonce, is_accepted) in [
            (format!("{CLIENT_NONCE}{SERVER_NONCE}"), true),
            (format!("{CLIENT_NONCE}{SERVER_NONCE},a=extension"), true),
            (format!("{CLIENT_NONCE}{CLIENT_NONCE}{SERVER_NONCE}"), true),
            (format!("x{CLIENT_NONCE}{SERVER_NONCE}"), false),
            (format!("{CLIENT_NONCE}{SERVER_NONCE}x"), false),
            (CLIENT_NONCE.to_owned(), false),
            (SERVER_NONCE.to_owned(), false),
        ] {
            let verified = verify(challenge(4096), &format!("c=biws,r={nonce}"), b"");
            assert_eq!(verified.is_ok(), is_accepted, "{nonce}: {verified:?}");
        }
    }

    #[test]
    fn long_proofs_and_weak_credentials_are_rejected() {
        let last = format!("c=biws,r={CLIENT_NONCE}{SERVER_NONCE}");
        let cause = verify(challenge(4096), &last, b"x").unwrap_err();
        assert_eq!(cause, "the password is wrong");
        let cause = verify(challenge(4095), &last, b"").unwrap_err();
        assert!(cause.contains("iterations"), "{cause}");
    }

    #[test]
    fn unknown_users_keep_their_invented_salt() {
        let first = |user: &str| {
            let first = format!("n,,n={user},r=x");
            let request = PendingScramLookup::parse(MECHANISM, first.as_bytes()).unwrap();
            request.challenge_with_nonce(None, "y").server_first
        };
        assert_eq!(first("a"), first("a"));
        assert_ne!(first("a"), first("b"));
    }

    #[test]
    fn first_messages_are_parsed() {
        let long = format!("n,,n=a,r={}", "x".repeat(9000));
        for (message, expected) in [
            ("n,,n=a=2Cb=3D2C,r=x", Some(("a,b=2C", false))),
            ("n,a=a=2C,n=a=2C,r=x", Some(("a,", false))),
            ("n,,n=zoë,r=x,other=1", Some(("zoë", false))),
            ("n,,n=a,r=x,tokenauth=true", Some(("a", true))),
            ("n,,n=a,r=x,tokenauth=false", Some(("a", false))),
            ("n,a=b,n=a,r=x", None),
            ("y,,n=a,r=x", None),
            ("p=tls-unique,,n=a,r=x", None),
            ("n,,m=x,n=a,r=x", None),
            ("n,,n=a=2,r=x", None),
            ("n,,n=a=ë,r=x", None),
            ("n,,n=,r=x", None),
            ("n,,n=a\0,r=x", None),
            ("n,,n=a,r=", None),
            ("n,,n=a,r=x y", None),
            ("n,,n=a,r=x,", None),
            ("", None),
            (&long, None),
        ] {
            let request = PendingScramLookup::parse(MECHANISM, message.as_bytes()).ok();
            let query = request.as_ref().map(|request| &request.query);
            let found = query.map(|query| (query.name.as_str(), query.is_token));
            assert_eq!(found, expected, "{message}");
        }
    }
}
