//! Reads documents from an HTTP service with several addresses, such as a Schema Registry.
//!
//! The settings have the names of Confluent's client. Requests go only to the hosts and ports of the settings.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::oauth::endpoint::{DOCUMENT_BYTES_MAX, HttpUrl};
use crate::oauth::http::{HttpClient, HttpTimeouts, TOO_LARGE};
use crate::secret::Secret;
use crate::tls::{TlsClientContext, TlsSettings};

const TIMEOUTS: HttpTimeouts = HttpTimeouts {
    connect: Duration::from_secs(3),
    response: Duration::from_secs(10),
};

/// The addresses of a service, and the credentials for it.
#[derive(Debug)]
pub struct HttpService {
    urls: Vec<HttpUrl>,
    tls: Option<TlsSettings>,
    /// The header's line, or nothing.
    authorization: Secret,
    /// The index of the URL that has responded last.
    preferred: AtomicUsize,
    body_bytes_max: usize,
    timeouts: HttpTimeouts,
}

/// Why a request has no result.
pub enum HttpServiceError {
    /// The last address, and its failure.
    Unreachable(String),
    /// The body is above the limit.
    TooLarge,
}

impl HttpService {
    /// Parses the keys `url`, `basic.auth.user.info`, `bearer.auth.token` and `ssl.*` behind `prefix`. Returns
    /// `None` without a URL. Errors contain no secret.
    pub fn parse(
        prefix: &str,
        lookup: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Option<HttpService>, String> {
        let exact = |key: &str| lookup(&format!("{prefix}{key}"));
        let text = |key: &str| {
            exact(key)
                .map(|it| it.trim().to_owned())
                .filter(|it| !it.is_empty())
        };
        let urls = text("url").unwrap_or_default();
        let urls = urls.split(',').map(str::trim).filter(|it| !it.is_empty());
        let urls: Result<Vec<_>, _> = urls.map(parse_url).collect();
        let urls = urls.map_err(|cause| format!("{prefix}url: {cause}"))?;
        if urls.is_empty() {
            return Ok(None);
        }
        let authorization = authorization(text("basic.auth.user.info"), text("bearer.auth.token"));
        let tls = urls
            .iter()
            .any(|it| it.is_https)
            .then(|| TlsSettings::parse(&exact));
        Ok(Some(HttpService {
            urls,
            tls: tls
                .transpose()
                .map_err(|error| format!("{prefix}ssl.*: {error}"))?,
            authorization: Secret(authorization.map_err(|cause| format!("{prefix}{cause}"))?),
            preferred: AtomicUsize::new(0),
            body_bytes_max: DOCUMENT_BYTES_MAX,
            timeouts: TIMEOUTS,
        }))
    }

    /// Replaces the limits of 1 MiB and 10 s for a response.
    pub fn with_limits(self, body_bytes_max: usize, response: Duration) -> HttpService {
        HttpService {
            body_bytes_max,
            timeouts: HttpTimeouts {
                response,
                ..self.timeouts
            },
            ..self
        }
    }

    /// Reads the key store and the trust store, if an address needs them. Blocks.
    pub fn load_stores(&self) -> Result<Option<TlsClientContext>, String> {
        let tls = self.tls.as_ref().map(TlsClientContext::load);
        tls.transpose().map_err(|error| error.to_string())
    }

    /// The status and the body for an encoded path. After a failure or a status from 500 on,
    /// the next address is tried. Blocks.
    pub fn get(
        &self,
        tls: Option<&TlsClientContext>,
        path: &str,
    ) -> Result<(u16, Vec<u8>), HttpServiceError> {
        let rest = format!("{}\r\n", self.authorization.0);
        let in_turn = self.urls.iter().enumerate().cycle();
        let in_turn = in_turn.skip(self.preferred.load(Ordering::Relaxed));
        let mut result = Err(HttpServiceError::Unreachable(String::new()));
        for (index, base) in in_turn.take(self.urls.len()) {
            let mut url = base.clone();
            url.target = format!("{}{path}", base.target.trim_end_matches('/'));
            let tls = base
                .is_https
                .then(|| tls.expect("the stores are loaded").clone());
            let client = HttpClient::new(url, tls, self.timeouts);
            let client = client.with_body_bytes_max(self.body_bytes_max);
            result = match client.send_with_credentials("GET", &rest) {
                Ok(response) => Ok((response.status, response.body)),
                Err(error) if error.reason.starts_with(TOO_LARGE) => {
                    return Err(HttpServiceError::TooLarge);
                }
                Err(error) => Err(HttpServiceError::Unreachable(format!(
                    "{base}: {}",
                    error.reason
                ))),
            };
            if let Ok((..500, _)) = result {
                self.preferred.store(index, Ordering::Relaxed);
                break;
            }
        }
        result
    }
}

fn parse_url(text: &str) -> Result<HttpUrl, &'static str> {
    let scheme = text.split_once("://").map(|it| it.0.to_ascii_lowercase());
    match scheme.as_deref() {
        // Those who may describe the node's settings see the URL.
        _ if text.contains('@') => {
            Err("a user and a password belong in the key basic.auth.user.info")
        }
        _ if text.contains('?') => Err("the URL must have no query"),
        Some("http" | "https") => HttpUrl::parse(text),
        _ => Err("expected a URL that begins with http:// or https://"),
    }
}

fn authorization(user: Option<String>, token: Option<String>) -> Result<String, &'static str> {
    let value = match (user, token) {
        (None, None) => return Ok(String::new()),
        (Some(_), Some(_)) => {
            return Err("bearer.auth.token cannot be used with basic.auth.user.info");
        }
        (Some(user), _) if user.contains(':') => {
            format!("Basic {}", protocol::base64::encode(user.as_bytes()))
        }
        (Some(_), _) => return Err("basic.auth.user.info must be USER:PASSWORD"),
        (_, Some(token)) if token.bytes().all(|it| it.is_ascii_graphic()) => {
            format!("Bearer {token}")
        }
        (_, Some(_)) => {
            return Err("bearer.auth.token has a space, or a character that is not ASCII");
        }
    };
    Ok(format!("Authorization: {value}\r\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_key_and_no_secret() {
        for (key, value, cause) in [
            ("r.url", "localhost:8081", "begins with http://"),
            (
                "r.url",
                "http://me:secret@localhost",
                "basic.auth.user.info",
            ),
            ("r.url", "http://localhost?key=secret", "no query"),
            ("r.basic.auth.user.info", "secret", "USER:PASSWORD"),
            ("r.bearer.auth.token", "secret\r\nA: b", "has a space"),
        ] {
            let given = [(key, value), ("r.url", "http://localhost")];
            let lookup = |name: &str| Some(given.iter().find(|it| it.0 == name)?.1.to_owned());
            let error = HttpService::parse("r.", &lookup).unwrap_err();
            assert!(error.starts_with(key) && error.contains(cause), "{error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
