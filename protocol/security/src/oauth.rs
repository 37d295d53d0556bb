//! The SASL mechanism OAUTHBEARER (RFC 7628, KIP-255), with signed tokens as in KIP-768.
//!
//! A server is an [`OAuthBearerServerExchange`] for each login, over the [`OAuthTokenValidator`] of its listener. A
//! client takes its message from an [`AutoRefreshedOAuthToken`]. Both kinds of settings select Kafka's built-in
//! callback handlers by their class names.
//!
//! Only the `load` functions block. Afterwards threads of their own fetch keys and tokens, and a
//! login reads the newest ones from memory.

pub(crate) mod endpoint;
pub(crate) mod http;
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

pub use login::AutoRefreshedOAuthToken;
pub use login_settings::OAuthLoginSettings;
pub use server::{OAuthBearerServerExchange, OAuthBearerServerStepResult};
pub use validator::{OAuthTokenValidator, OAuthValidatorSettings};

/// The class of the mechanism's JAAS entry.
pub const LOGIN_MODULE: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";

/// The message with which a client acknowledges that its token was rejected.
pub const FAILURE_ACKNOWLEDGEMENT: &[u8] = b"\x01";

/// A client's first message for this token, without extensions; `None` if no message can have the token.
pub(crate) fn first_message_with(token: &str) -> Option<Vec<u8>> {
    initial_response::is_token(token).then(|| initial_response::write(token, &Default::default()))
}

/// Passes bytes to each parser of what identity providers send, which needs no connection. For fuzzing.
#[doc(hidden)]
pub fn parse_provider_input(bytes: &[u8]) {
    if let Ok(response) = http::read_response(&mut &*bytes, endpoint::DOCUMENT_BYTES_MAX) {
        assert!(response.body.len() <= bytes.len());
        let _ = login::access_token(&response);
    }
    let text = String::from_utf8_lossy(bytes);
    let first = endpoint::HttpUrl::parse("https://a.test/").expect("the URL is valid");
    let urls = [endpoint::HttpUrl::parse(&text), first.redirected(&text)];
    for url in urls.into_iter().flatten() {
        let mut in_request = url.authority.bytes().chain(url.target.bytes());
        assert!(in_request.all(|byte| byte.is_ascii_graphic()) && url.target.starts_with('/'));
    }
    let (keys, token) = text.split_once('\0').unwrap_or((&text, &text));
    let keys = key_set::JsonWebKeySet::parse(keys.as_bytes());
    if let (Ok(keys), Ok(token)) = (keys, jwt::Jwt::parse(token)) {
        let _ = keys.verify(&token);
    }
}
