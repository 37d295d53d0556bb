//! Reloads the key store and the trust store for connections to controllers when their files or their dynamic
//! settings change. Open connections keep their sessions. Stores that cannot be loaded change nothing.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::node::kraft_status::KraftBrokerStatus;
use crate::shard::Shard;

/// How often the files are read. Changed files are loaded when two reads find the same contents, since a file
/// that is half written may be valid too.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs on the metadata shard.
pub async fn reload_forever(shard: Rc<Shard>, status: Arc<KraftBrokerStatus>) {
    // The files may have changed since the start, so they are loaded once in any case.
    let (mut seen, mut loaded) = (None, None);
    while !shard.is_stopping() {
        let (present, live) = (status.controller_security(), shard.live());
        let of_live = live.kraft.as_ref().map(|it| &it.controller_security);
        let of_live = of_live.filter(|it| present.settings.differs_only_in_stores(it));
        let settings = of_live.unwrap_or(&present.settings).clone();
        let Some(tls) = settings.tls.clone() else {
            return;
        };
        let found = Some(ring::offload_concurrent(move || (tls.file_digest(), tls)).await);
        if found == seen && found != loaded {
            match ring::offload_concurrent(move || present.with_client_stores(&settings)).await {
                Ok(security) => {
                    status.replace_controller_security(security);
                    if loaded.is_some() {
                        tracing::info!("reloaded the TLS stores for connections to controllers");
                    }
                    loaded.clone_from(&found);
                }
                Err(error) => tracing::error!(
                    %error,
                    "changed TLS stores are not used; connections to controllers keep the present ones"
                ),
            }
        }
        seen = found;
        ring::timer::sleep(CHECK_INTERVAL).await;
    }
}
