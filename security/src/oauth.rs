//! The SASL mechanism OAUTHBEARER (RFC 7628, KIP-255), with signed tokens as in KIP-768.
//!
//! A server is an [`OAuthServer`] for each login, over the [`OAuthTokenValidator`] of its listener. A
//! client takes its message from a [`OAuthTokenSource`]. Both kinds of settings select Kafka's built-in
//! callback handlers by their class names.
//!
//! Only the `load` functions block. Afterwards threads of their own fetch keys and tokens, and a
//! login reads the newest ones from memory.

mod endpoint;
mod http;
mod initial_response;
mod jwt;
mod key_refresh;
mod key_set;
mod login;
mod login_settings;
mod retry;
mod server;
mod setting_lookup;
#[cfg(test)]
mod tests;
mod validator;

pub use login::OAuthTokenSource;
pub use login_settings::OAuthLoginSettings;
pub use server::{OAuthServer, OAuthStep};
#[cfg(test)]
pub(crate) use tests::mutate;
pub use validator::{OAuthTokenValidator, OAuthValidatorSettings};

/// The class of the mechanism's JAAS entry.
pub const LOGIN_MODULE: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";

/// The message with which a client acknowledges that its token was rejected.
pub const FAILURE_ACKNOWLEDGEMENT: &[u8] = b"\x01";

/// Passes bytes to each parser of what peers and identity providers send. For fuzzing.
#[doc(hidden)]
pub fn parse_all(bytes: &[u8]) {
    let _ = initial_response::parse(bytes);
    let _ = http::read_response(&mut &*bytes);
    let keys = key_set::JsonWebKeySet::parse(bytes);
    if let Ok(text) = str::from_utf8(bytes) {
        let _ = endpoint::HttpUrl::parse(text);
        if let Ok(token) = jwt::Jwt::parse(text) {
            let _ = (token.time_ms("exp"), token.texts("aud"));
            let _ = keys.map(|keys| keys.verify(&token));
        }
    }
}
