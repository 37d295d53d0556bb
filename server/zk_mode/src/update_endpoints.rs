//! Registers advertised listeners that were changed at run time. As in Kafka the registration keeps its
//! epoch, so that the controller passes the addresses on and moves no leadership.

use std::time::Duration;

use broker::shard::Shard;
use controller::image::AdvertisedEndpoint;
use controller::zookeeper::{ZkBrokerRegistration, ZnodeContent, ZnodePath, read};
use logging::repeated;
use protocol::ids::{BrokerEpoch, BrokerId};
use zookeeper::{ZkResult, ZkWriteOp, ZooKeeperClient};

use super::ZkModeBrokerComponents;

/// How long one attempt waits for ZooKeeper.
const WITHIN: Duration = Duration::from_secs(5);

/// The endpoints of a broker that differ from those of its start.
pub struct ReconfiguredAdvertisedEndpoints {
    endpoints: Vec<AdvertisedEndpoint>,
    /// The registration that has them.
    registered_in: Option<BrokerEpoch>,
}

impl ReconfiguredAdvertisedEndpoints {
    pub fn new(endpoints: Vec<AdvertisedEndpoint>) -> ReconfiguredAdvertisedEndpoints {
        ReconfiguredAdvertisedEndpoints {
            endpoints,
            registered_in: None,
        }
    }

    /// Writes the endpoints unless the newest registration has them. The caller repeats this, since
    /// ZooKeeper may be unavailable, and a new session registers the endpoints of the start.
    pub async fn register(&mut self, shard: &Shard) {
        if self.registered_in == shard.node.zk_broker().map(|member| member.epoch()) {
            return;
        }
        let Some(broker) = ZkModeBrokerComponents::of(shard) else {
            return;
        };
        let replaced = replace(&*broker.session, shard.node.broker_id, &self.endpoints);
        let reason = match ring::timer::timeout(WITHIN, replaced).await {
            Ok(Ok(Some(epoch))) => {
                tracing::info!(endpoints = ?self.endpoints, "registered changed advertised listeners");
                self.registered_in = Some(epoch);
                return;
            }
            Ok(Ok(None)) => "the broker is not registered".to_owned(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "ZooKeeper does not respond".to_owned(),
        };
        if let Some(more) = repeated::due("changed endpoints".to_owned()) {
            tracing::warn!(
                reason,
                "could not register changed advertised listeners; retrying{more}"
            );
        }
    }
}

/// Returns the epoch of the registration; `None` if this session has none.
async fn replace(
    zookeeper: &dyn ZooKeeperClient,
    id: BrokerId,
    endpoints: &[AdvertisedEndpoint],
) -> ZkResult<Option<BrokerEpoch>> {
    let znode = ZnodePath::Broker(id);
    let stored = zookeeper.read(&znode).await?;
    let Some(stored) = stored.filter(|it| it.owner == Some(zookeeper.session())) else {
        return Ok(None);
    };
    let mut registration = read::<ZkBrokerRegistration>(&znode, &stored.data)?;
    if registration.endpoints != endpoints {
        registration.endpoints = endpoints.to_vec();
        let step = ZkWriteOp::put(znode, registration.to_bytes(), Some(stored.version));
        zookeeper.write(vec![step]).await?;
    }
    Ok(Some(BrokerEpoch(stored.created_by)))
}
