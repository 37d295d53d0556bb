//! Finds the shard that owns the partitions of a ShareFetch. In a group with more members than partitions, most have only one.

use node::TopicIdPartition;
use protocol::api::ApiKey;
use protocol::messages::share_fetch::ShareFetchRequest;

use crate::request::peek_body;
use crate::shard::{Shard, ShardId};

/// A larger request has too many partitions for one shard, or costs more than passing it on.
const FRAME_BYTES_MAX: usize = 4096;

/// The shard that owns all partitions that the request adds or acknowledges, if there is one.
pub fn only_owner(frame: &[u8], shard: &Shard) -> Option<ShardId> {
    if frame.len() > FRAME_BYTES_MAX {
        return None;
    }
    let request = peek_body(ApiKey::ShareFetch, frame, ShareFetchRequest::decode)?;
    let mut owners = request.topics.iter().flat_map(|topic| {
        let keys = topic
            .partitions
            .iter()
            .map(|it| TopicIdPartition::new(topic.topic_id, it.partition_index.into()));
        keys.map(|key| shard.owner_if_placed(&key))
    });
    let first = owners.next()?;
    first.filter(|_| owners.all(|it| it == first))
}
