//! Gets a client's token, and renews it on a thread of its own before it expires.

use std::fmt;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::Value;

use super::endpoint::{self, OAuthProviderUrlOrFile};
use super::http::{HttpClient, HttpResponse};
use super::initial_response;
use super::jwt::{self, JsonObject, Jwt};
use super::login_settings::{OAuthLoginSettings, OAuthTokenSourceSettings, URL_KEY};
use super::retry::{self, OAuthProviderRequestError, OAuthRefreshCancelled};
use crate::random::random_bytes;

/// The pause after a renewal that failed or gave an expired token.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(10);
const PAUSE_MS_MIN: i64 = 500;

/// The newest token of a client. Clones share it, and the thread ends with the last one.
#[derive(Clone)]
pub struct AutoRefreshedOAuthToken {
    first_message: Arc<Mutex<Vec<u8>>>,
    _keeps_thread: SyncSender<()>,
}

type TokenRetriever = Box<dyn Fn() -> Result<String, OAuthProviderRequestError> + Send>;

struct OAuthTokenRefreshThread {
    settings: OAuthLoginSettings,
    fetch: TokenRetriever,
    first_message: Arc<Mutex<Vec<u8>>>,
    owner: Receiver<()>,
}

impl AutoRefreshedOAuthToken {
    /// Gets the first token, which blocks, and starts the thread.
    pub fn load(settings: &OAuthLoginSettings) -> Result<AutoRefreshedOAuthToken, String> {
        let (keeps_thread, owner) = sync_channel(0);
        let renewal = OAuthTokenRefreshThread {
            settings: settings.clone(),
            fetch: fetcher(settings.origin.clone())?,
            first_message: Arc::default(),
            owner,
        };
        let pause = renewal.renew()?;
        let source = AutoRefreshedOAuthToken {
            first_message: renewal.first_message.clone(),
            _keeps_thread: keeps_thread,
        };
        let builder = std::thread::Builder::new().name("oauth-login".into());
        let started = builder.spawn(move || drop(renewal.run(pause)));
        started.map_err(|error| format!("cannot start the thread for OAUTHBEARER: {error}"))?;
        Ok(source)
    }

    /// The first message of a login. If the server's response is not empty, it has rejected the
    /// token, and expects [`FAILURE_ACKNOWLEDGEMENT`](super::FAILURE_ACKNOWLEDGEMENT).
    pub fn first_message(&self) -> Vec<u8> {
        self.first_message.lock().expect("lock poisoned").clone()
    }
}

impl fmt::Debug for AutoRefreshedOAuthToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenSource").finish_non_exhaustive()
    }
}

impl OAuthTokenRefreshThread {
    fn run(&self, mut pause: Duration) -> Result<(), OAuthRefreshCancelled> {
        loop {
            retry::pause(&self.owner, pause)?;
            pause = self.renew().unwrap_or_else(|error| {
                tracing::warn!(
                    error,
                    "could not renew the token for OAUTHBEARER; logins fail once the last one has expired"
                );
                PAUSE_AFTER_FAILURE
            });
        }
    }

    /// Replaces the token. Returns the time until its renewal.
    fn renew(&self) -> Result<Duration, String> {
        let fetched = self.settings.backoff.run(&self.owner, &self.fetch);
        let installed = fetched.and_then(|token| self.install(&token));
        installed.map_err(|reason| match &self.settings.origin {
            OAuthTokenSourceSettings::Unsigned { .. } => reason,
            OAuthTokenSourceSettings::Provider { endpoint, .. } => {
                format!("{URL_KEY}: cannot get a token from {endpoint}: {reason}")
            }
        })
    }

    fn install(&self, token: &str) -> Result<Duration, String> {
        let parsed = Jwt::parse(token)?;
        if !initial_response::is_token(token) {
            return Err("the token has characters that are not allowed".to_owned());
        }
        parsed.subject(&self.settings.subject_claim)?;
        let now_ms = now_ms();
        let left_ms = parsed.required_time_ms("exp")? - now_ms;
        let age_ms = now_ms - parsed.time_ms("iat")?.unwrap_or(now_ms).min(now_ms);
        let extensions = self.settings.extensions.iter();
        let extensions = extensions.map(|(key, value)| (key.clone(), value.0.clone()));
        let message = initial_response::write(token, &extensions.collect());
        *self.first_message.lock().expect("lock poisoned") = message;
        // The server decides whether it has expired: this clock may be wrong.
        if left_ms <= 0 {
            tracing::warn!("the new token for OAUTHBEARER has expired: compare the clocks");
            return Ok(PAUSE_AFTER_FAILURE);
        }
        let random = random_bytes(1)[0];
        let delay_ms = self.settings.refresh.delay_ms(age_ms, left_ms, random);
        Ok(Duration::from_millis(delay_ms.max(PAUSE_MS_MIN) as u64))
    }
}

fn fetcher(origin: OAuthTokenSourceSettings) -> Result<TokenRetriever, String> {
    Ok(match origin {
        OAuthTokenSourceSettings::Unsigned {
            claims,
            lifetime_seconds,
        } => Box::new(move || Ok(unsigned_token(claims.clone(), lifetime_seconds))),
        OAuthTokenSourceSettings::Provider {
            endpoint: OAuthProviderUrlOrFile::File(path),
            ..
        } => Box::new(move || {
            let content = endpoint::read_file(&path)?;
            Ok(String::from_utf8_lossy(content.trim_ascii()).into_owned())
        }),
        OAuthTokenSourceSettings::Provider {
            endpoint: OAuthProviderUrlOrFile::Http(url, tls),
            authorization,
            form,
            timeouts,
        } => {
            let client = HttpClient::load(&url, tls.as_deref(), timeouts)?;
            Box::new(move || access_token(&client.post_form(&authorization.0, &form)?))
        }
    })
}

fn unsigned_token(mut claims: JsonObject, lifetime_seconds: u32) -> String {
    // Whole seconds: the validator allows no skew by default, and a rounded time may be in the future.
    let now_ms = now_ms();
    let expires_at = now_ms as f64 / 1000.0 + f64::from(lifetime_seconds);
    claims.insert("iat".to_owned(), (now_ms / 1000).into());
    claims.insert("exp".to_owned(), expires_at.into());
    jwt::unsigned(claims)
}

/// Of an error only the standard fields are shown: other text may repeat the request.
pub(super) fn access_token(response: &HttpResponse) -> Result<String, OAuthProviderRequestError> {
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let field = |name: &str| body.get(name).and_then(Value::as_str);
    if !matches!(response.status, 200 | 201) {
        let names = ["error", "error_description", "errorCode", "errorSummary"];
        let texts = names.into_iter().filter_map(field);
        let texts = texts.map(|text| format!(": {:?}", text.chars().take(300).collect::<String>()));
        return Err(response.error(&texts.collect::<String>()));
    }
    let token = field("access_token").map(|token| token.trim().to_owned());
    token.ok_or_else(|| OAuthProviderRequestError::permanent("its response has no access_token"))
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default().as_millis() as i64
}
