//! The key store and the trust store of the HTTP port. They are reloaded by the rules of other listeners: when
//! their files or their dynamic settings change, and only if they may replace the present ones.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use config::http::HTTP_LISTENER_NAME;
use security::tls::{KeyAndTrustStoreDigests, TlsConfigError, TlsServerContext, TlsSettings};
use status::NodeStatus;

use crate::blocking_limiter::off_thread;

/// How often the files are read. Changed files are loaded when two reads find the same contents, since a
/// file that is half written may be valid too.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often stores that were rejected are tried and reported again. A certificate may become valid.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The stores that new connections use.
pub struct HttpPortTlsStores(Mutex<TlsServerContext>);

/// A change that is not in effect.
struct PendingHttpPortTlsReload {
    settings: TlsSettings,
    files: KeyAndTrustStoreDigests,
    load_at: Instant,
}

impl HttpPortTlsStores {
    /// Reads the stores. Blocks.
    pub fn load(
        settings: &TlsSettings,
        monitor: &dyn NodeStatus,
    ) -> Result<HttpPortTlsStores, TlsConfigError> {
        let context = TlsServerContext::load(settings)?;
        log_warnings(context.warnings());
        monitor.set_http_certificate(&context);
        Ok(HttpPortTlsStores(Mutex::new(context)))
    }

    /// The configuration for a connection.
    pub fn config(&self) -> Arc<rustls::ServerConfig> {
        self.context().config()
    }

    pub async fn reload_forever(self: Arc<Self>, monitor: Arc<dyn NodeStatus>) {
        let mut pending = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let (stores, monitor) = (self.clone(), monitor.clone());
            pending = off_thread(move || stores.reload_if_changed(&*monitor, pending)).await;
        }
    }

    /// Blocks. Returns the change that is still not in effect.
    fn reload_if_changed(
        &self,
        monitor: &dyn NodeStatus,
        pending: Option<PendingHttpPortTlsReload>,
    ) -> Option<PendingHttpPortTlsReload> {
        let (present, config) = (self.context(), monitor.config());
        let live = config.http.listener.as_ref()?.tls.as_ref()?;
        let mut settings = present.settings().clone();
        settings.key_store.clone_from(&live.key_store);
        settings.trust_store.clone_from(&live.trust_store);
        if settings == *present.settings() && !present.files_changed() {
            return None;
        }
        let (files, now) = (settings.file_digest(), Instant::now());
        let load_at = match pending.filter(|it| it.settings == settings && it.files == files) {
            None => now,
            Some(pending) if pending.load_at > now => pending.load_at,
            Some(_) => {
                let error = self.replace(&present, &settings, monitor).err()?;
                tracing::error!(
                    listener = HTTP_LISTENER_NAME,
                    %error,
                    "changed TLS stores are not used; the listener keeps the present ones"
                );
                now + RETRY_INTERVAL
            }
        };
        Some(PendingHttpPortTlsReload {
            settings,
            files,
            load_at,
        })
    }

    fn replace(
        &self,
        present: &TlsServerContext,
        settings: &TlsSettings,
        monitor: &dyn NodeStatus,
    ) -> Result<(), TlsConfigError> {
        let next = TlsServerContext::load(settings)?;
        present.check_replacement(&next)?;
        if present.settings().key_store == settings.key_store {
            present.check_successor_dates(&next)?;
        }
        *self.0.lock().expect("lock poisoned") = next.clone();
        monitor.set_http_certificate(&next);
        tracing::info!(
            listener = HTTP_LISTENER_NAME,
            "reloaded the TLS stores; new connections use them"
        );
        log_warnings(next.warnings());
        log_warnings(present.shorter_chain_warning(&next).as_slice());
        Ok(())
    }

    fn context(&self) -> TlsServerContext {
        self.0.lock().expect("lock poisoned").clone()
    }
}

fn log_warnings(warnings: &[String]) {
    for warning in warnings {
        tracing::warn!(listener = HTTP_LISTENER_NAME, "{warning}");
    }
}
