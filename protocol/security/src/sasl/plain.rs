//! The mechanism PLAIN (RFC 4616): one message with an authorization id, a user and a password.

use std::collections::BTreeMap;

use protocol::scram_formatter::ScramMechanism;
use subtle::ConstantTimeEq;
use text::jaas::JaasLoginModuleEntry;

use super::client_settings::UserAndPassword;
use super::error::SaslServerRejectionReason;
use super::mechanism::PLAIN_MODULE;
use crate::principal::KafkaPrincipal;
use crate::properties_file::as_written;
use crate::secret::Secret;

const INVALID_CREDENTIALS: &str = "Authentication failed: Invalid username or password";

/// The users of a listener: the options `user_NAME="PASSWORD"` of its JAAS entry.
///
/// A password matches both as it is written in a file in UTF-8, and as Java reads that file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SaslPlainUserPasswords(BTreeMap<String, Secret>);

impl SaslPlainUserPasswords {
    /// If several modules have a user, the first one counts.
    pub fn of(modules: &[JaasLoginModuleEntry]) -> SaslPlainUserPasswords {
        let modules = modules.iter().rev().filter(|it| it.class == PLAIN_MODULE);
        let mut users = BTreeMap::new();
        for (name, password) in modules.flat_map(|module| &module.options) {
            if let Some(user) = name.strip_prefix("user_") {
                users.insert(user.to_owned(), Secret(as_written(password)));
            }
        }
        SaslPlainUserPasswords(users)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Checks a client's message. The texts for the client are Kafka's.
    pub fn verify(&self, message: &[u8]) -> Result<KafkaPrincipal, SaslServerRejectionReason> {
        let fail =
            |cause, message: &str| SaslServerRejectionReason::because(cause).with_message(message);
        let Ok(message) = str::from_utf8(message) else {
            return Err(fail("the message is not UTF-8", INVALID_CREDENTIALS));
        };
        let parts: Vec<&str> = message.split('\0').take(4).collect();
        let [authorization_id, user, password] = parts[..] else {
            let count = parts.len();
            let message = format!("Invalid SASL/PLAIN response: expected 3 tokens, got {count}");
            return Err(fail("the message does not have three parts", &message));
        };
        if user.is_empty() {
            let message = "Authentication failed: username not specified";
            return Err(fail("the user is empty", message));
        }
        if password.is_empty() {
            let message = "Authentication failed: password not specified";
            return Err(fail("the password is empty", message).of_user(user));
        }
        let expected = self.0.get(user);
        // Hashes are compared, and for unknown users too, so that the time reveals no length and no user.
        let hash = |text: &str| ScramMechanism::Sha256.hash(text.as_bytes());
        let is_equal =
            hash(&as_written(password)).ct_eq(&hash(expected.map_or("", |secret| &secret.0)));
        if expected.is_none() {
            let cause = "the listener's JAAS entry does not have the user";
            return Err(fail(cause, INVALID_CREDENTIALS).of_user(user));
        }
        if !bool::from(is_equal) {
            return Err(fail("the password is wrong", INVALID_CREDENTIALS).of_user(user));
        }
        if !authorization_id.is_empty() && authorization_id != user {
            return Err(SaslServerRejectionReason::other_authorization_id(user));
        }
        Ok(KafkaPrincipal::user(user))
    }
}

/// A client's message.
pub(super) fn message(login: &UserAndPassword) -> Vec<u8> {
    format!("\0{}\0{}", login.user, login.password.0).into_bytes()
}
