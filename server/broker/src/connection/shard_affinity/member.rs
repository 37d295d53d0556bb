//! Finds the shard that coordinates the group of a heartbeat. Clients have a connection of their own for it.

use protocol::api::ApiKey;
use protocol::topic_name::CONSUMER_OFFSETS;
use protocol::wire::Layout;

use crate::request::peek_body;
use crate::shard::coordinator_partition::partition_of;
use crate::shard::{Shard, ShardId};

/// Their bodies are flexible, and begin with the group's id.
pub const HEARTBEATS: [ApiKey; 3] = [
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::ShareGroupHeartbeat,
    ApiKey::StreamsGroupHeartbeat,
];
/// A larger heartbeat has a subscription or an assignment, and a small one follows it.
const FRAME_BYTES_MAX: usize = 4096;

/// `None` if this frame does not show it.
pub fn coordinator_of(api: ApiKey, frame: &[u8], shard: &Shard) -> Option<ShardId> {
    if frame.len() > FRAME_BYTES_MAX {
        return None;
    }
    let group = peek_body(api, frame, |decoder, _| {
        decoder.set_layout(Layout::Flexible);
        let group = decoder.string();
        decoder.status().map(|()| group)
    })?;
    shard.owner_if_placed(&partition_of(shard, CONSUMER_OFFSETS, &group).ok()?)
}
