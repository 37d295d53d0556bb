//! Finds the inter-broker address of another broker in the metadata.

use std::rc::Rc;
use std::time::Duration;

use controller::image::AdvertisedEndpoint;
use protocol::ids::BrokerId;

use crate::shard::Shard;

/// The address at which a broker listens for other brokers, as far as this shard's metadata has it.
pub fn endpoint_of(shard: &Shard, broker: BrokerId) -> Option<AdvertisedEndpoint> {
    let image = shard.image();
    let listener = &shard.config.replication.inter_broker_listener;
    image.broker(broker)?.endpoint(listener).cloned()
}

/// Keeps the addresses of all brokers, since any may become a leader while the name server is down.
pub async fn prefetch_forever(shard: Rc<Shard>) {
    while !shard.is_stopping() {
        for broker in shard.image().brokers().filter(|it| !it.fenced) {
            if let Some(endpoint) = endpoint_of(&shard, broker.id) {
                ring::net::prefetch(&endpoint.host);
            }
        }
        ring::timer::sleep(Duration::from_secs(1)).await;
    }
}
