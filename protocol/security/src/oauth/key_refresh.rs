//! Keeps the keys of an identity provider up to date, on a thread of its own.
//!
//! They are fetched at an interval, and early when a token names an unknown key. After a failure
//! the last keys stay in use. A valid set without keys is no failure: the provider has withdrawn them.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::endpoint::{self, OAuthProviderUrlOrFile};
use super::http::{self, HttpClient, HttpTimeouts};
use super::key_set::JsonWebKeySet;
use super::retry::{
    self, OAuthProviderRequestError, OAuthProviderRetryBackoff, OAuthRefreshCancelled,
};
use super::setting_lookup::OAuthSettingLookupFn;

pub const URL_KEY: &str = "sasl.oauthbearer.jwks.endpoint.url";
const BACKOFF_KEYS: [&str; 2] = [
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
];
/// The least time between two fetches that tokens cause: any client can send one with an unknown key.
const EARLY_FETCH_INTERVAL: Duration = Duration::from_secs(10);
/// The longest time until a failed fetch is repeated.
const INTERVAL_AFTER_FAILURE: Duration = Duration::from_secs(60);

/// The settings `sasl.oauthbearer.jwks.endpoint.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwksEndpointSettings {
    endpoint: OAuthProviderUrlOrFile,
    interval: Duration,
    backoff: OAuthProviderRetryBackoff,
}

/// The newest keys. Dropping this ends the thread.
pub struct AutoRefreshedJwks {
    newest: Arc<Mutex<Arc<JsonWebKeySet>>>,
    fetch_early: SyncSender<()>,
}

type KeySetRetriever = Box<dyn Fn() -> Result<Vec<u8>, OAuthProviderRequestError> + Send>;

struct JwksRefreshThread {
    settings: JwksEndpointSettings,
    fetch: KeySetRetriever,
    newest: Arc<Mutex<Arc<JsonWebKeySet>>>,
    owner: Receiver<()>,
}

impl JwksEndpointSettings {
    pub fn parse(
        settings: OAuthSettingLookupFn<'_>,
        options: &BTreeMap<String, String>,
    ) -> Result<JwksEndpointSettings, String> {
        const INTERVAL_KEY: &str = "sasl.oauthbearer.jwks.endpoint.refresh.ms";
        let interval = settings.millis(INTERVAL_KEY, 3_600_000)?;
        if interval.is_zero() {
            return Err(format!("{INTERVAL_KEY} must be at least 1"));
        }
        Ok(JwksEndpointSettings {
            endpoint: OAuthProviderUrlOrFile::parse(settings, URL_KEY, options)?,
            interval,
            backoff: OAuthProviderRetryBackoff::parse(settings, BACKOFF_KEYS)?,
        })
    }
}

impl AutoRefreshedJwks {
    /// Fetches the keys, and starts the thread.
    pub fn load(settings: &JwksEndpointSettings) -> Result<AutoRefreshedJwks, String> {
        let fetch: KeySetRetriever = match settings.endpoint.clone() {
            OAuthProviderUrlOrFile::File(path) => Box::new(move || endpoint::read_file(&path)),
            OAuthProviderUrlOrFile::Http(url, tls) => {
                let timeout = Duration::from_millis(http::TIMEOUT_MS);
                let timeouts = HttpTimeouts {
                    connect: timeout,
                    response: timeout,
                };
                let client = HttpClient::load(&url, tls.as_deref(), timeouts)?;
                Box::new(move || client.get())
            }
        };
        let keys = fetch_keys(&fetch).map_err(|error| {
            let (endpoint, reason) = (&settings.endpoint, error.reason);
            format!("{URL_KEY}: cannot get the keys from {endpoint}: {reason}")
        })?;
        if keys.is_empty() {
            warn_of_no_keys(settings);
        }
        let newest = Arc::new(Mutex::new(Arc::new(keys)));
        let (fetch_early, owner) = sync_channel(1);
        let thread = JwksRefreshThread {
            settings: settings.clone(),
            fetch,
            newest: newest.clone(),
            owner,
        };
        let builder = std::thread::Builder::new().name("oauth-keys".into());
        let started = builder.spawn(move || drop(thread.run()));
        started.map_err(|error| format!("{URL_KEY}: cannot start a thread: {error}"))?;
        Ok(AutoRefreshedJwks {
            newest,
            fetch_early,
        })
    }

    pub fn newest(&self) -> Arc<JsonWebKeySet> {
        self.newest.lock().expect("lock poisoned").clone()
    }

    /// Has the keys fetched soon. Does not wait.
    pub fn on_unknown_key(&self) {
        // If the channel is full, a fetch is requested already.
        let _ = self.fetch_early.try_send(());
    }
}

impl JwksRefreshThread {
    fn run(&self) -> Result<(), OAuthRefreshCancelled> {
        let mut interval = self.settings.interval;
        let mut last_early_fetch: Option<Instant> = None;
        loop {
            match self.owner.recv_timeout(interval) {
                Err(RecvTimeoutError::Disconnected) => return Err(OAuthRefreshCancelled),
                Err(RecvTimeoutError::Timeout) => {}
                Ok(()) => {
                    if let Some(last) = last_early_fetch {
                        let left = EARLY_FETCH_INTERVAL.saturating_sub(last.elapsed());
                        retry::pause(&self.owner, left.min(interval))?;
                    }
                    last_early_fetch = Some(Instant::now());
                }
            }
            interval = self.refresh();
        }
    }

    /// Returns the time until the next fetch.
    fn refresh(&self) -> Duration {
        let settings = &self.settings;
        match settings
            .backoff
            .run(&self.owner, || fetch_keys(&self.fetch))
        {
            Ok(keys) => {
                let is_empty = keys.is_empty();
                let before = std::mem::replace(
                    &mut *self.newest.lock().expect("lock poisoned"),
                    Arc::new(keys),
                );
                if is_empty && !before.is_empty() {
                    warn_of_no_keys(settings);
                }
                tracing::debug!(endpoint = %settings.endpoint, "fetched the keys for OAUTHBEARER");
                settings.interval
            }
            Err(reason) => {
                tracing::warn!(
                    endpoint = %settings.endpoint,
                    reason,
                    "could not get the keys for OAUTHBEARER; the last ones stay in use"
                );
                settings.interval.min(INTERVAL_AFTER_FAILURE)
            }
        }
    }
}

fn warn_of_no_keys(settings: &JwksEndpointSettings) {
    tracing::warn!(
        endpoint = %settings.endpoint,
        "the provider has no key for signatures (RSA of at least 2048 bits, EC, Ed25519); all logins with OAUTHBEARER \
         fail until it has one"
    );
}

fn fetch_keys(fetch: &KeySetRetriever) -> Result<JsonWebKeySet, OAuthProviderRequestError> {
    JsonWebKeySet::parse(&fetch()?).map_err(OAuthProviderRequestError::permanent)
}
