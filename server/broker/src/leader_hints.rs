//! Tells a client that has asked the wrong broker where the leader is (KIP-951), which saves it a Metadata request.

use std::collections::btree_map::{BTreeMap, Entry};

use node::TopicIdPartition;
use node::state::AdvertisedBrokerAddress;

use crate::request::ApiRequest;
use crate::shard::Shard;

/// The id and the epoch in a response that names no leader.
pub const NO_HINT: (i32, i32) = (-1, -1);

/// The brokers that one response names, by id.
#[derive(Default)]
pub struct LeaderHints(BTreeMap<i32, AdvertisedBrokerAddress>);

impl LeaderHints {
    /// The id and the epoch of the partition's leader. Some clients follow a hint at once and without asking for metadata, so
    /// it never names this broker, or one without an address for the client.
    pub fn add(
        &mut self,
        shard: &Shard,
        request: &ApiRequest,
        key: TopicIdPartition,
    ) -> Option<(i32, i32)> {
        // A partition rejects its waiting requests before the image with its new leader is current.
        let (node, image) = (&shard.node, shard.node.published.newest_image());
        let state = key.state_in(&image)?;
        let leader = state.leader.filter(|it| *it != node.broker_id)?;
        if let Entry::Vacant(entry) = self.0.entry(leader.0) {
            let brokers = node.brokers_for(&image, request.listener);
            let address = brokers.into_iter().find(|it| it.id == leader)?;
            entry.insert(address);
        }
        Some((leader.0, state.leader_epoch.0))
    }

    pub fn into_addresses(self) -> impl Iterator<Item = AdvertisedBrokerAddress> {
        self.0.into_values()
    }
}

/// The `node_endpoints` of a response from its [`LeaderHints`]. Each message has its own type for them.
#[macro_export]
macro_rules! node_endpoints {
    ($endpoint:ident, $hints:expr) => {
        Vec::from_iter($hints.into_addresses().map(|it| $endpoint {
            node_id: it.id.0,
            host: it.host.into(),
            port: it.port.into(),
            rack: it.rack.map(Into::into),
        }))
    };
}
pub use node_endpoints;
