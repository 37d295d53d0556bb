//! Keeps what is known about the whole cluster for a moment, since a page makes several calls, and a search
//! one for each key that is typed.
//!
//! Invariant: a snapshot is given only to the session whose requests it was made from, at the same address.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use status::traffic::ClusterReport;

use super::WebConsoleClusterAccessContext;
use super::groups::WebConsoleGroupSummary;
use super::log_dirs::WebConsoleLogDirSizes;
use super::metadata::WebConsoleClusterMetadata;
use super::probe::{ProbedBrokers, RecentDenials};
use crate::error::WebConsoleApiResult;

/// From the start of its loading to the start of a call. The page relies on it when it states the age of its data.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_millis(500);

/// The snapshots of one session.
#[derive(Default)]
pub struct WebConsoleSessionResultCaches {
    pub metadata: WebConsoleClusterResultCache<WebConsoleClusterMetadata>,
    pub log_dirs: WebConsoleClusterResultCache<WebConsoleLogDirSizes>,
    pub groups: WebConsoleClusterResultCache<Vec<WebConsoleGroupSummary>>,
    pub probe: WebConsoleClusterResultCache<ProbedBrokers>,
    pub traffic: WebConsoleClusterResultCache<ClusterReport>,
    pub progress: WebConsoleClusterResultCache<ClusterReport>,
    pub denials: RecentDenials,
}

pub struct WebConsoleClusterResultCache<T>(Mutex<Option<WebConsoleCachedClusterResult<T>>>);

struct WebConsoleCachedClusterResult<T> {
    begun_at: Instant,
    browser: Option<IpAddr>,
    value: Arc<T>,
    warnings: Vec<String>,
}

impl WebConsoleSessionResultCaches {
    pub fn release_expired(&self, now: Instant) {
        self.metadata.release_expired(now);
        self.log_dirs.release_expired(now);
        self.groups.release_expired(now);
        self.probe.release_expired(now);
        self.traffic.release_expired(now);
        self.progress.release_expired(now);
    }

    pub fn clear(&self) {
        *self.metadata.0.lock().expect("lock poisoned") = None;
        *self.log_dirs.0.lock().expect("lock poisoned") = None;
        *self.groups.0.lock().expect("lock poisoned") = None;
    }
}

impl<T> Default for WebConsoleClusterResultCache<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T> WebConsoleClusterResultCache<T> {
    /// Returns a recent snapshot, or loads one. Concurrent calls wait for the same one.
    pub fn get_or_load(
        &self,
        call: &WebConsoleClusterAccessContext<'_>,
        load: impl FnOnce(&WebConsoleClusterAccessContext<'_>) -> WebConsoleApiResult<T>,
    ) -> WebConsoleApiResult<Arc<T>> {
        let mut cached = self.0.lock().expect("lock poisoned");
        let recent = cached.take().filter(|it| it.browser == call.browser);
        let snapshot = match recent.filter(|it| call.begun_at < it.begun_at + SNAPSHOT_AGE_MAX) {
            Some(recent) => recent,
            None => {
                let (loading, begun_at) = (call.without_warnings(), Instant::now());
                WebConsoleCachedClusterResult {
                    value: Arc::new(load(&loading)?),
                    warnings: loading.take_warnings(),
                    begun_at,
                    browser: call.browser,
                }
            }
        };
        for warning in &snapshot.warnings {
            call.warn(warning.clone());
        }
        Ok(cached.insert(snapshot).value.clone())
    }

    /// Does not wait for a snapshot that is being loaded.
    fn release_expired(&self, now: Instant) {
        if let Ok(mut cached) = self.0.try_lock() {
            cached.take_if(|it| now.duration_since(it.begun_at) >= SNAPSHOT_AGE_MAX);
        }
    }
}
