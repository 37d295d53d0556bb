//! What the registrations of all brokers mean for this one: leaders know by their epochs which process of a
//! broker is alive, and `broker.rack` is registered only beside others that have a rack.

use std::collections::BTreeMap;

use controller::zookeeper::{BrokerLogDataLossStatuses, ZkBrokerRegistration, ZnodePath, read};
use protocol::ids::{BrokerEpoch, BrokerId};
use zookeeper::{VersionedZnode, ZkResult};

use super::metadata_reader::ZkMetadataReader;
use super::registration::{fitting_rack, replace};

/// Reads the registrations in `znodes`, and corrects the own one if its rack does not fit; it then reports
/// `logs`. Returns the newest epoch of this broker, if it is registered.
pub async fn take(
    reader: &ZkMetadataReader<'_>,
    me: BrokerId,
    rack: Option<&str>,
    logs: BrokerLogDataLossStatuses,
    znodes: Vec<ZnodePath>,
) -> ZkResult<Option<BrokerEpoch>> {
    let mut registered = BTreeMap::new();
    let mut epochs = BTreeMap::new();
    let take = |znode: &ZnodePath, stored: VersionedZnode| {
        let ZnodePath::Broker(id) = znode else { return };
        epochs.insert(*id, BrokerEpoch(stored.created_by));
        // One that cannot be read is the problem of its broker.
        if let Ok(registration) = read::<ZkBrokerRegistration>(znode, &stored.data) {
            registered.insert(*id, registration);
        }
    };
    reader.read_each(znodes, take).await?;
    if let Some(own) = registered.remove(&me) {
        let theirs = registered.values().map(|it| it.rack.as_deref());
        match fitting_rack(rack, own.rack.as_deref(), theirs) {
            Ok(fitting) if fitting != own.rack => {
                let corrected = ZkBrokerRegistration {
                    rack: fitting,
                    logs,
                    ..own
                };
                epochs.insert(me, replace(reader.zookeeper, me, &corrected).await?);
            }
            Ok(_) => {}
            Err(error) => tracing::error!(%error, "the cluster cannot create topics"),
        }
    }
    let own = epochs.get(&me).copied();
    reader.live.set_broker_epochs(epochs);
    Ok(own)
}

#[cfg(test)]
mod tests {
    use controller::MetadataImage;
    use controller::zookeeper::ZnodeContent;
    use protocol::ids::TimestampMs;
    use zookeeper::in_memory::InMemoryZooKeeper;
    use zookeeper::{ZkWriteOp, ZooKeeperClient};

    use super::super::live_image::LiveMetadataImage;
    use super::*;

    const ME: BrokerId = BrokerId(1);
    const OTHER: BrokerId = BrokerId(2);

    fn with_rack(rack: Option<&str>) -> ZkBrokerRegistration {
        ZkBrokerRegistration {
            endpoints: Vec::new(),
            rack: rack.map(str::to_owned),
            features: Vec::new(),
            jmx_port: -1,
            registered_at: TimestampMs(0),
            logs: Default::default(),
            adoptable_logs: None,
            has_fast_fail_over: false,
        }
    }

    #[test]
    fn the_rack_follows_those_of_the_other_brokers() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let zookeeper = InMemoryZooKeeper::new();
            let live = LiveMetadataImage::new(MetadataImage::new("cluster"));
            let reader = ZkMetadataReader {
                zookeeper: &zookeeper,
                requests_max: 2,
                live: &live,
            };
            let registration_timeout = std::time::Duration::ZERO;
            let register = async |id, rack| {
                let znode = ZnodePath::Broker(id);
                let _ = zookeeper.write(vec![ZkWriteOp::Delete(znode)]).await;
                let registration = with_rack(rack);
                super::super::registration::register(
                    &zookeeper,
                    id,
                    &registration,
                    None,
                    registration_timeout,
                )
                .await
                .unwrap()
            };
            let take = async || {
                let znodes = zookeeper.children(&ZnodePath::Brokers).await.unwrap();
                let epoch = take(&reader, ME, Some("a"), Default::default(), znodes)
                    .await
                    .unwrap();
                let stored = zookeeper
                    .read(&ZnodePath::Broker(ME))
                    .await
                    .unwrap()
                    .unwrap();
                assert_eq!(epoch, Some(BrokerEpoch(stored.created_by)));
                (
                    ZkBrokerRegistration::parse(&stored.data).unwrap().rack,
                    epoch.unwrap(),
                )
            };
            let first = register(ME, Some("a")).await;
            assert_eq!(take().await, (Some("a".into()), first), "nobody else yet");
            register(OTHER, None).await;
            let (rack, second) = take().await;
            assert!(rack.is_none() && second > first);
            assert_eq!(take().await, (None, second));
            register(OTHER, Some("b")).await;
            let (rack, third) = take().await;
            assert!(rack.as_deref() == Some("a") && third > second);
        });
    }
}
