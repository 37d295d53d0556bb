//! Reloads the key stores and trust stores of open listeners: when their settings change, when AlterConfigs
//! names them as in Kafka, and also when the contents of their files change. New connections use the new
//! stores; the others keep their sessions.
//!
//! The metadata shard reloads one listener at a time, and helper threads read the files. Invariant: stores that
//! cannot be loaded, or may not replace the present ones, change nothing. Only a request or a change of
//! the settings replaces a valid certificate by one that is expired or not yet valid.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use config::listener_security::ListenerSecuritySettings;
use config::{ConfigError, ServerConfig};
use node::state::listener_security::ListenerSecurity;
use security::tls::{KeyAndTrustStoreDigests, TlsSettings};

use crate::shard::Shard;
use crate::shard::services::OptionalService;
use crate::shard::task_lock::TaskLock;

/// How often the files are read. Changed files are loaded when two reads find the same contents, since a
/// file that is half written may be valid too.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often stores that were rejected are tried and reported again. A certificate may become valid.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The changes of stores that are not in effect, on the metadata shard.
#[derive(Default)]
pub struct TlsKeystoreReloader {
    reloading: TaskLock,
    pending: RefCell<HashMap<String, PendingReload>>,
}

impl OptionalService for TlsKeystoreReloader {}

struct PendingReload {
    settings: TlsSettings,
    files: KeyAndTrustStoreDigests,
    load_at: Instant,
}

/// Reloads the stores of these listeners now, if they have changed. It runs on the metadata shard.
pub async fn reload_now(shard: Rc<Shard>, listeners: Vec<String>) {
    let reloader = shard.metadata_service::<TlsKeystoreReloader>();
    for listener in &listeners {
        reloader.reload(&shard, listener, When::Now).await;
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum When {
    Now,
    Unchanged,
}

/// Follows the settings and files of all TLS listeners. It runs on the metadata shard.
pub async fn reload_forever(shard: Rc<Shard>) {
    let reloader = shard.metadata_service::<TlsKeystoreReloader>();
    while !shard.is_stopping() {
        ring::timer::sleep(CHECK_INTERVAL).await;
        let live = shard.live();
        for listener in live.listeners.iter().filter(|it| it.protocol.has_tls()) {
            let when = When::Unchanged;
            reloader.reload(&shard, &listener.name, when).await;
        }
    }
}

/// Checks that the listener `name` can be opened with the settings in `next`, or that its stores can be
/// replaced. Changes nothing.
pub async fn check(shard: &Shard, next: Arc<ServerConfig>, name: &str) -> Result<(), ConfigError> {
    let (open, name) = (shard.node.listener_security.of(name), name.to_owned());
    let checked = ring::offload_concurrent(move || {
        let settings = &next.listener_security[&name];
        match open.filter(|open| open.settings.differs_only_in_stores(settings)) {
            Some(open) if !has_changed(&open, settings) => Ok(()),
            Some(open) => open.with_stores(settings).map(drop),
            None => ListenerSecurity::load(&next, &name).map(drop),
        }
    });
    checked.await
}

/// Compares the settings and the contents of the files. Blocks.
fn has_changed(open: &ListenerSecurity, settings: &ListenerSecuritySettings) -> bool {
    open.settings != *settings || open.tls.as_ref().is_some_and(|tls| tls.files_changed())
}

impl TlsKeystoreReloader {
    async fn reload(&self, shard: &Shard, listener: &str, when: When) -> Option<()> {
        let _lock = self.reloading.lock().await;
        let pending = self.pending.borrow_mut().remove(listener);
        let open = shard.node.listener_security.of(listener)?;
        let settings = shard.live().listener_security.get(listener)?.clone();
        // With other differences the listener is closed and opened again (`reconfigure_listeners`).
        let is_same_listener = open.settings.differs_only_in_stores(&settings);
        let tls = settings.tls.clone().filter(|_| is_same_listener)?;
        let (old, wanted, of_files) = (open.clone(), settings.clone(), tls.clone());
        let changed = move || has_changed(&old, &wanted).then(|| of_files.file_digest());
        let files = ring::offload_concurrent(changed).await?;
        let now = ring::timer::now();
        let pending = pending.filter(|it| it.settings == tls && it.files == files);
        let mut load_at = pending.as_ref().map_or(now, |it| it.load_at);
        if when == When::Now || (pending.is_some() && load_at <= now) {
            if replace_stores(shard, open, settings, when).await {
                return Some(());
            }
            load_at = now + RETRY_INTERVAL;
        }
        let pending = PendingReload {
            settings: tls,
            files,
            load_at,
        };
        self.pending.borrow_mut().insert(listener.into(), pending);
        None
    }
}

/// Returns whether the stores of `settings` are in effect.
async fn replace_stores(
    shard: &Shard,
    open: Arc<ListenerSecurity>,
    settings: ListenerSecuritySettings,
    when: When,
) -> bool {
    let (old, is_voter) = (open.clone(), shard.node.is_kraft_controller());
    let load = move || match when {
        When::Now => old.with_stores(&settings),
        When::Unchanged => {
            let next = old.with_changed_files(&settings)?;
            if is_voter {
                old.check_among_voters(&next)?;
            }
            Ok(next)
        }
    };
    let new = match ring::offload_concurrent(load).await {
        Ok(new) => Arc::new(new),
        Err(error) => {
            tracing::error!(%error, "changed TLS stores are not used; the listener keeps the present ones");
            return false;
        }
    };
    let is_replaced = shard.node.listener_security.replace(&open, new.clone());
    if is_replaced {
        let listener = &new.name;
        tracing::info!(
            listener,
            "reloaded the TLS stores; new connections use them"
        );
        let both = open.tls.as_ref().zip(new.tls.as_ref());
        let shorter_chain = both.and_then(|(old, new)| old.shorter_chain_warning(new));
        for warning in new.store_warnings().iter().chain(&shorter_chain) {
            tracing::warn!(listener, "{warning}");
        }
    }
    is_replaced
}
