//! Finds the inter-broker address of another broker in the metadata.

use controller::image::AdvertisedEndpoint;
use protocol::ids::BrokerId;

use crate::shard::Shard;

/// The address at which a broker listens for other brokers, as far as this shard's metadata has it.
pub fn endpoint_of(shard: &Shard, broker: BrokerId) -> Option<AdvertisedEndpoint> {
    let image = shard.image();
    let listener = &shard.config.replication.inter_broker_listener;
    image.broker(broker)?.endpoint(listener).cloned()
}
