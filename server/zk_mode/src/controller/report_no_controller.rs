//! Logs that the cluster has no controller. Every broker watches for that, also one that is never elected.

use std::sync::Arc;
use std::time::Duration;

use controller::zookeeper::ZnodePath;
use ring::timer::{sleep, timeout};
use zookeeper::ZooKeeperClient;

use crate::PAUSE_AFTER_ERROR;

/// An election takes far less than this.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// Warns for as long as no broker is elected. The session reports when ZooKeeper is unavailable.
pub async fn warn_forever(zookeeper: Arc<dyn ZooKeeperClient>) {
    loop {
        match zookeeper.watch(&ZnodePath::Controller).await {
            Ok((Some(_), changed)) => changed.await,
            Ok((None, mut changed)) => {
                while timeout(WARN_AFTER, &mut changed).await.is_err() {
                    if !zookeeper.away_for().is_zero() {
                        continue;
                    }
                    tracing::warn!(
                        "the cluster has no controller: no leaders are elected, in-sync replicas do not \
                         change, and topics cannot be changed. Start a broker that may be elected \
                         (chiplog.controller.enable)"
                    );
                }
            }
            Err(_) => sleep(PAUSE_AFTER_ERROR).await,
        }
    }
}
