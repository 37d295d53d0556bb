//! Reloads the key store and the trust store for connections to controllers when their files or their dynamic
//! settings change. Open connections keep their sessions. Stores that cannot be loaded change nothing, nor does
//! a key store that has expired or that a listener rejects.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::shard::Shard;
use config::ConfigError;
use config::listener_security::ListenerSecuritySettings;
use node::state::kraft_status::KraftBrokerStatus;
use node::state::listener_security::ListenerSecurity;

/// How often the files are read. Changed files are loaded when two reads find the same contents, since a file
/// that is half written may be valid too.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often stores that were rejected are tried and reported again. A certificate may become valid.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Runs on the metadata shard.
pub async fn reload_forever(shard: Rc<Shard>, status: Arc<KraftBrokerStatus>) {
    // The files may have changed since the start, so they are loaded once in any case.
    let (mut seen, mut loaded) = (None, None);
    let (mut load_at, mut has_rejected) = (ring::timer::now(), false);
    while !shard.is_stopping() {
        let (present, live) = (status.controller_security(), shard.live());
        let of_live = live.kraft.as_ref().map(|it| &it.controller_security);
        let of_live = of_live.filter(|it| present.settings.differs_only_in_stores(it));
        let settings = of_live.unwrap_or(&present.settings).clone();
        let Some(tls) = settings.tls.clone() else {
            return;
        };
        let found = Some(ring::offload_concurrent(move || (tls.file_digest(), tls)).await);
        let now = ring::timer::now();
        if found != seen {
            load_at = now;
        } else if found != loaded && load_at <= now {
            let listeners = shard.node.listener_security.all();
            let is_voter = shard.config.is_kraft_controller() || shard.node.is_kraft_controller();
            let load = move || {
                let next = present.with_client_stores(&settings)?;
                if is_voter {
                    present.check_among_voters(&next)?;
                }
                check_listeners(&listeners, &settings).map(|()| next)
            };
            match ring::offload_concurrent(load).await {
                Ok(security) => {
                    status.replace_controller_security(security);
                    if loaded.is_some() || has_rejected {
                        tracing::info!("reloaded the TLS stores for connections to controllers");
                    }
                    loaded.clone_from(&found);
                }
                Err(error) => {
                    tracing::error!(
                                        %error,
                                        "changed TLS stores are not used; connections to controllers keep the present ones"
                    );
                    load_at = now + RETRY_INTERVAL;
                    has_rejected = true;
                }
            }
        }
        seen = found;
        ring::timer::sleep(CHECK_INTERVAL).await;
    }
}

/// Checks that the listeners with the same key store accept its present contents. Blocks.
fn check_listeners(
    listeners: &[Arc<ListenerSecurity>],
    settings: &ListenerSecuritySettings,
) -> Result<(), ConfigError> {
    for listener in listeners {
        if let (Some(tls), Some(own)) = (&listener.tls, &settings.tls)
            && tls.settings().key_store == own.key_store
            && tls.files_changed()
        {
            listener.with_changed_files(&listener.settings)?;
        }
    }
    Ok(())
}
