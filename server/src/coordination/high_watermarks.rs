//! Asks the leaders of partitions for their high watermarks, on this node's shards or on other brokers, for the lag of a share group.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;
use std::time::Duration;

use broker::outbound::connection::error_of;
use broker::peers::Peers;
use broker::shard::Shard;
use broker::shard_requests::fetch_records::FetchIsolation;
use broker::shard_requests::offset_lookup::{ListOffsetsShardRequest, OffsetLookup};
use broker::shard_requests::remote_reads::search::Deadline;
use broker::shard_requests::split_by_shard::PartitionsByShard;
use engine::ListOffsetsQuery;
use logging::rate_limit::LineLimit;
use node::TopicIdPartition;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex};
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};

use super::internal_topic::leader_of;

/// The timestamp in ListOffsets that stands for the high watermark.
const LATEST: i64 = -1;
/// The wait for each other leader. A client waits for the result.
const WAIT_MAX: Duration = Duration::from_secs(3);

type Offsets = HashMap<TopicIdPartition, Offset>;
type Topics<'a> = BTreeMap<&'a str, BTreeSet<i32>>;

/// A partition whose leader gives no offset is left out.
pub async fn of(shard: &Rc<Shard>, keys: impl Iterator<Item = TopicIdPartition>) -> Offsets {
    static FAILURES: LineLimit = LineLimit::few();
    let (image, mut local, mut remote) =
        (shard.image(), Vec::new(), HashMap::<_, Topics<'_>>::new());
    for key in keys {
        let name = image.topic_by_id(key.topic_id).map_or("", |it| &it.name);
        match leader_of(shard, name, key.partition) {
            Ok(leader) if leader == shard.node.broker_id => local.push(key),
            Ok(leader) => {
                let topics = remote.entry(leader).or_default();
                topics.entry(name).or_default().insert(key.partition.0);
            }
            Err(_) => {}
        }
    }
    let mut offsets = ask_shards(shard, local).await;
    for (leader, topics) in remote {
        let asked = ring::timer::timeout(WAIT_MAX, ask_broker(shard, leader, topics, &mut offsets));
        if let Err(error) = asked
            .await
            .unwrap_or_else(|_| Err("no response in time".into()))
            && let Some(more) = FAILURES.due(leader.0)
        {
            tracing::warn!(leader = leader.0, %error, "could not get high watermarks of a leader, so a share group's lag there is unknown{more}");
        }
    }
    offsets
}

async fn ask_shards(shard: &Rc<Shard>, keys: Vec<TopicIdPartition>) -> Offsets {
    let mut queries = PartitionsByShard::default();
    for key in &keys {
        let query = OffsetLookup {
            key: *key,
            current_leader_epoch: LeaderEpoch::NONE,
            query: ListOffsetsQuery::Latest,
        };
        queries.add(shard.owner(key), query);
    }
    let request = |partitions| ListOffsetsShardRequest {
        partitions,
        isolation: FetchIsolation::ReadUncommitted,
        deadline: Deadline::new(shard, 0),
    };
    let found = keys.into_iter().zip(queries.gather(shard, request).await);
    found
        .filter_map(|(key, it)| Some((key, it.ok()??.offset)))
        .collect()
}

/// Adds what the leader knows, and returns the last error.
async fn ask_broker(
    shard: &Rc<Shard>,
    leader: BrokerId,
    topics: Topics<'_>,
    offsets: &mut Offsets,
) -> Result<(), String> {
    let partition = |partition_index| ListOffsetsPartition {
        partition_index,
        current_leader_epoch: LeaderEpoch::NONE.0,
        timestamp: LATEST,
        ..Default::default()
    };
    let topics = topics.into_iter().map(|(name, indexes)| ListOffsetsTopic {
        name: name.to_owned().into(),
        partitions: indexes.into_iter().map(partition).collect(),
    });
    let request = ListOffsetsRequest {
        replica_id: BrokerId::NONE.0,
        topics: topics.collect(),
        ..Default::default()
    };
    let api = (ApiKey::ListOffsets, 1..=7);
    let sent = Peers::Common.send_request(shard, leader, api, move |to, version| {
        request.encode(to, version)
    });
    let received = sent.await.map_err(|it| it.to_string())?;
    let response = received.decode(ListOffsetsResponse::decode);
    let mut result = Ok(());
    for topic in response.map_err(|it| it.to_string())?.topics {
        let topic_id = shard
            .image()
            .topic(&topic.name)
            .map(|it| it.id)
            .unwrap_or_default();
        for it in topic.partitions {
            let key = TopicIdPartition {
                topic_id,
                partition: PartitionIndex(it.partition_index),
            };
            match error_of(it.error_code) {
                ErrorCode::None => {
                    offsets.extend((it.offset >= 0).then_some((key, Offset(it.offset))))
                }
                error => result = Err(error),
            }
        }
    }
    result.map_err(|it| it.name().to_owned())
}
