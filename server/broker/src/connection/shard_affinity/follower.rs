//! Chooses the shard that serves a follower's connection. A chiplog broker with few shards fetches over one connection for
//! each of them. Where both brokers have placed them alike (`node/state/shard_placement`), all partitions of such a connection
//! also belong to one shard here, which then serves the fetches alone.
//!
//! Otherwise the connection moves only to a shard with more than half of its partitions. Kafka fetches everything
//! over one connection, and those of all its brokers would else meet on one shard.

use std::collections::BTreeMap;

use bytes::Bytes;
use node::TopicIdPartition;
use protocol::api::ApiKey;
use protocol::ids::PartitionIndex;
use protocol::messages::fetch::in_frame::FetchRequest;

use crate::request::peek_body;
use crate::shard::ShardId;

/// The epoch of a fetch that names all partitions of its session.
const FULL: i32 = 0;

/// Where the connection of the request in `frame` belongs: `here` if any shard may serve it, and `None` if the request does
/// not show it. `owner_of` returns `None` for a partition of which the node has no replica.
pub fn shard_affinity_of(
    frame: &Bytes,
    here: ShardId,
    owner_of: impl Fn(&TopicIdPartition) -> Option<ShardId>,
) -> Option<ShardId> {
    let request = peek_body(ApiKey::Fetch, frame, FetchRequest::decode)?;
    // Versions below 15 do not have this field.
    if request.replica_state.replica_id < 0 {
        return Some(here);
    }
    if request.session_epoch != FULL {
        return None;
    }
    let mut counts: BTreeMap<ShardId, usize> = BTreeMap::new();
    for topic in request.topics.iter() {
        for part in topic.partitions.iter() {
            let key = TopicIdPartition::new(topic.topic_id, PartitionIndex(part.partition));
            if let Some(owner) = owner_of(&key) {
                *counts.entry(owner).or_default() += 1;
            }
        }
    }
    let total: usize = counts.values().sum();
    match counts.into_iter().find(|(_, count)| *count > total / 2) {
        Some((owner, _)) => Some(owner),
        // A follower may learn of a new topic before its leader. It gets no session, and sends a full fetch again.
        None if total == 0 => None,
        None => Some(here),
    }
}

#[cfg(test)]
mod tests {
    use protocol::ids::Uuid;
    use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, ReplicaState};
    use protocol::messages::header::RequestHeader;
    use protocol::wire::WireEncoder;

    use super::*;

    /// It owns no partition.
    const HERE: ShardId = ShardId(3);

    /// The node has the partitions below 10, on three shards.
    fn owner_of(key: &TopicIdPartition) -> Option<ShardId> {
        (key.partition.0 < 10).then_some(ShardId(key.partition.0 as usize % 3))
    }

    fn fetch(replica_id: i32, session_epoch: i32, partitions: &[i32]) -> Option<ShardId> {
        let part = |partition: &i32| FetchPartition {
            partition: *partition,
            ..Default::default()
        };
        let request = FetchRequest {
            replica_state: ReplicaState {
                replica_id,
                ..Default::default()
            },
            session_epoch,
            topics: vec![FetchTopic {
                topic_id: Uuid([7; 16]),
                partitions: partitions.iter().map(part).collect(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let header = RequestHeader {
            request_api_key: ApiKey::Fetch.code(),
            request_api_version: 15,
            ..Default::default()
        };
        let mut encoder = WireEncoder::new();
        header.encode(&mut encoder, 2).unwrap();
        request.encode(&mut encoder, 15).unwrap();
        shard_affinity_of(&encoder.finish().bytes.into(), HERE, owner_of)
    }

    #[test]
    fn a_followers_connection_belongs_to_the_owner_of_most_of_its_partitions() {
        let second = Some(ShardId(1));
        for partitions in [&[1][..], &[1, 7, 4], &[0, 1, 4], &[10, 11, 1]] {
            assert_eq!(fetch(2, FULL, partitions), second, "{partitions:?}");
        }
        for partitions in [&[0, 1][..], &[0, 1, 2, 4]] {
            assert_eq!(fetch(2, FULL, partitions), Some(HERE));
        }
        for session_epoch in [FULL, -1, 5] {
            assert_eq!(fetch(-1, session_epoch, &[0]), Some(HERE), "a consumer");
        }
    }

    #[test]
    fn other_requests_do_not_show_where_a_connection_belongs() {
        assert_eq!(fetch(2, 5, &[0]), None, "part of a session");
        for partitions in [&[][..], &[10, 11]] {
            assert_eq!(fetch(2, FULL, partitions), None);
        }
        let api_versions = Bytes::from_static(&[0, 18, 0, 3, 0, 0, 0, 1]);
        assert_eq!(shard_affinity_of(&api_versions, HERE, owner_of), None);
        assert_eq!(
            shard_affinity_of(&Bytes::from_static(&[0, 1, 0, 17]), HERE, owner_of),
            None
        );
        assert_eq!(shard_affinity_of(&Bytes::new(), HERE, owner_of), None);
    }
}
