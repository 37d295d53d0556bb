//! Chooses the shard that serves a follower's connection. chiplog fetches over one connection for each of its
//! shards. If both brokers have equally many shards, all partitions of such a connection also belong to one
//! shard here, which then serves the fetches alone.

use bytes::Bytes;
use protocol::api::ApiKey;
use protocol::ids::PartitionIndex;
use protocol::messages::fetch::in_frame::FetchRequest;
use protocol::messages::header::RequestHeader;
use protocol::wire::WireDecoder;

use crate::partition::TopicIdAndPartitionIndex;
use crate::shard::{ShardId, owner};

/// The first version that identifies topics by id and has the follower in `replica_state`.
const VERSION_MIN: i16 = 15;
/// The epoch of a fetch that names all partitions of its session.
const FULL: i32 = 0;

/// The shard that should serve a connection, as far as one of its requests shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionShardPreference {
    /// The request does not show it.
    Unknown,
    /// Any shard may serve the connection.
    Any,
    /// This shard owns all partitions of the connection.
    Owner(ShardId),
}

/// Where the connection of the request in `frame` belongs on a node with `shards`.
pub fn shard_affinity_of(frame: &Bytes, shards: usize) -> ConnectionShardPreference {
    let Some(request) = fetch_in(frame) else {
        return ConnectionShardPreference::Unknown;
    };
    if request.replica_state.replica_id < 0 {
        return ConnectionShardPreference::Any;
    }
    if request.session_epoch != FULL {
        return ConnectionShardPreference::Unknown;
    }
    let mut owners = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |part| {
            let key = TopicIdAndPartitionIndex {
                topic_id: topic.topic_id,
                partition: PartitionIndex(part.partition),
            };
            owner(&key, shards)
        })
    });
    match owners.next() {
        Some(first) if owners.all(|owner| owner == first) => {
            ConnectionShardPreference::Owner(first)
        }
        _ => ConnectionShardPreference::Any,
    }
}

fn fetch_in(frame: &Bytes) -> Option<FetchRequest<'_>> {
    let [key_high, key_low, version_high, version_low] = *frame.first_chunk()?;
    let key = i16::from_be_bytes([key_high, key_low]);
    let version = i16::from_be_bytes([version_high, version_low]);
    if key != ApiKey::Fetch.code() || version < VERSION_MIN {
        return None;
    }
    let mut decoder = WireDecoder::new(frame);
    let header_version = ApiKey::Fetch.spec().request_header_version(version);
    RequestHeader::decode(&mut decoder, header_version).ok()?;
    FetchRequest::decode(&mut decoder, version).ok()
}

#[cfg(test)]
mod tests {
    use protocol::ids::Uuid;
    use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, ReplicaState};
    use protocol::wire::WireEncoder;

    use super::*;

    const SHARDS: usize = 2;

    fn fetch(replica_id: i32, session_epoch: i32, partitions: &[i32]) -> ConnectionShardPreference {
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
            request_api_version: VERSION_MIN,
            ..Default::default()
        };
        let mut encoder = WireEncoder::new();
        header.encode(&mut encoder, 2).unwrap();
        request.encode(&mut encoder, VERSION_MIN).unwrap();
        shard_affinity_of(&encoder.finish().bytes.into(), SHARDS)
    }

    #[test]
    fn a_followers_connection_belongs_to_the_owner_of_all_its_partitions() {
        let (ConnectionShardPreference::Owner(even), ConnectionShardPreference::Owner(odd)) =
            (fetch(2, FULL, &[0]), fetch(2, FULL, &[1]))
        else {
            panic!("one partition has one owner");
        };
        assert_ne!(even, odd);
        assert_eq!(
            fetch(2, FULL, &[0, 4, 2]),
            ConnectionShardPreference::Owner(even)
        );
        assert_eq!(fetch(2, FULL, &[0, 1]), ConnectionShardPreference::Any);
        assert_eq!(fetch(2, FULL, &[]), ConnectionShardPreference::Any);
        for session_epoch in [FULL, -1, 5] {
            assert_eq!(
                fetch(-1, session_epoch, &[0]),
                ConnectionShardPreference::Any,
                "a consumer"
            );
        }
    }

    #[test]
    fn other_requests_do_not_show_where_a_connection_belongs() {
        assert_eq!(
            fetch(2, 5, &[0]),
            ConnectionShardPreference::Unknown,
            "part of a session"
        );
        let api_versions = Bytes::from_static(&[0, 18, 0, 3, 0, 0, 0, 1]);
        assert_eq!(
            shard_affinity_of(&api_versions, SHARDS),
            ConnectionShardPreference::Unknown
        );
        assert_eq!(
            shard_affinity_of(&Bytes::from_static(&[0, 1, 0, 17]), SHARDS),
            ConnectionShardPreference::Unknown
        );
        assert_eq!(
            shard_affinity_of(&Bytes::new(), SHARDS),
            ConnectionShardPreference::Unknown
        );
    }
}
