//! The pauses of the threads that fetch keys and tokens, which end when their owner is dropped.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use super::setting_lookup::OAuthSettingLookupFn;

/// The settings `….retry.backoff.ms` and `….retry.backoff.max.ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OAuthProviderRetryBackoff {
    /// The first pause. Each is twice as long as the one before it.
    first: Duration,
    /// The time after which no further attempt begins.
    total: Duration,
}

/// Why a request to an identity provider failed.
#[derive(Debug, PartialEq, Eq)]
pub struct OAuthProviderRequestError {
    pub reason: String,
    /// Whether the same request may succeed later.
    pub is_transient: bool,
}

/// The sender of a thread's channel was dropped.
pub struct OAuthRefreshCancelled;

impl OAuthProviderRequestError {
    pub fn transient(reason: impl Into<String>) -> OAuthProviderRequestError {
        OAuthProviderRequestError {
            reason: reason.into(),
            is_transient: true,
        }
    }

    pub fn permanent(reason: impl Into<String>) -> OAuthProviderRequestError {
        OAuthProviderRequestError {
            reason: reason.into(),
            is_transient: false,
        }
    }
}

impl OAuthProviderRetryBackoff {
    pub fn parse(
        settings: OAuthSettingLookupFn<'_>,
        [first_key, total_key]: [&str; 2],
    ) -> Result<OAuthProviderRetryBackoff, String> {
        let first = settings.millis(first_key, 100)?;
        let total = settings.millis(total_key, 10_000)?;
        if total < first {
            return Err(format!("{total_key} is less than {first_key}"));
        }
        Ok(OAuthProviderRetryBackoff { first, total })
    }

    /// Repeats `attempt` while its errors are transient. The error is that of the last attempt.
    pub fn run<T>(
        self,
        owner: &Receiver<()>,
        mut attempt: impl FnMut() -> Result<T, OAuthProviderRequestError>,
    ) -> Result<T, String> {
        let (began, mut backoff) = (Instant::now(), self.first);
        loop {
            let error = match attempt() {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let wait = backoff.min(self.total.saturating_sub(began.elapsed()));
            if !error.is_transient || wait.is_zero() || pause(owner, wait).is_err() {
                return Err(error.reason);
            }
            backoff = backoff.saturating_mul(2);
        }
    }
}

/// Waits for `duration`, and discards the messages that arrive meanwhile.
pub fn pause(owner: &Receiver<()>, duration: Duration) -> Result<(), OAuthRefreshCancelled> {
    let began = Instant::now();
    while let Some(left) = duration.checked_sub(began.elapsed()) {
        if owner.recv_timeout(left) == Err(RecvTimeoutError::Disconnected) {
            return Err(OAuthRefreshCancelled);
        }
    }
    Ok(())
}
