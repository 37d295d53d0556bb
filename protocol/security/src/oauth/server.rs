//! The server's side of one login.
//!
//! A rejected token is not a failure at once: the server sends a JSON text as a challenge, and
//! fails when the client has acknowledged it (RFC 7628, section 3.2.3).

use serde_json::Value;

use super::initial_response;
use super::validator::{OAuthTokenRejection, OAuthTokenValidator};

/// One login.
pub struct OAuthBearerServerExchange {
    validator: OAuthTokenValidator,
    /// Set once the token was rejected. Unlike in Kafka, a login has only one attempt.
    rejection: Option<OAuthTokenRejection>,
}

/// What follows a message of the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OAuthBearerServerStepResult {
    /// The login is complete. The response is empty.
    Authenticated {
        /// The name of the principal.
        user: String,
        /// The end of the token, in milliseconds since 1970.
        expires_at_ms: i64,
    },
    /// The response has no error, and these bytes. The next step fails.
    Challenge(Vec<u8>),
    /// The response is SASL_AUTHENTICATION_FAILED.
    Failed {
        /// For the client; `None` is the general message.
        message: Option<String>,
        /// For the log. It may contain text of the client, but not its token.
        reason: String,
    },
}

impl OAuthBearerServerExchange {
    /// A login that has not begun.
    pub fn new(validator: OAuthTokenValidator) -> OAuthBearerServerExchange {
        OAuthBearerServerExchange {
            validator,
            rejection: None,
        }
    }

    /// Handles a message of the client at a time in milliseconds since 1970.
    pub fn step(&mut self, message: &[u8], now_ms: i64) -> OAuthBearerServerStepResult {
        if let Some(rejection) = &self.rejection {
            return OAuthBearerServerStepResult::Failed {
                message: Some(error_json(rejection)),
                reason: rejection.reason.clone(),
            };
        }
        let message = match initial_response::parse(message) {
            Ok(message) => message,
            Err(reason) => {
                return OAuthBearerServerStepResult::Failed {
                    message: None,
                    reason: reason.to_owned(),
                };
            }
        };
        let token = match self.validator.validate(message.token, now_ms) {
            Ok(token) => token,
            Err(rejection) => {
                let challenge = error_json(self.rejection.insert(rejection));
                return OAuthBearerServerStepResult::Challenge(challenge.into_bytes());
            }
        };
        match message.authorization_id {
            Some(id) if id != token.user => OAuthBearerServerStepResult::Failed {
                message: Some(format!(
                    "Authentication failed: Client requested an authorization id ({id:.1000}) that is \
                     different from the token's principal name ({:.1000})",
                    token.user
                )),
                reason: format!(
                    "the authorization id is not the token's user {}",
                    token.user
                ),
            },
            _ => OAuthBearerServerStepResult::Authenticated {
                user: token.user,
                expires_at_ms: token.expires_at_ms,
            },
        }
    }

    /// Why the token was rejected, for the log if the client disconnects after the challenge.
    pub fn rejection_reason(&self) -> Option<&str> {
        self.rejection.as_ref().map(|it| &*it.reason)
    }
}

/// The text is exactly Kafka's: clients show it.
fn error_json(rejection: &OAuthTokenRejection) -> String {
    match &rejection.required_scopes {
        None => r#"{"status":"invalid_token"}"#.to_owned(),
        Some(scopes) => {
            let scopes = Value::from(format!("[{}]", scopes.join(", ")));
            format!(r#"{{"status":"insufficient_scope", "scope":{scopes}}}"#)
        }
    }
}
