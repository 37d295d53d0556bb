//! Requests the leader's log start and end offsets: after a fetch was out of range, before a log without leader epochs
//! is truncated, and before committed records are. A log that is longer than the leader's is kept for an election.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::rc::Rc;

use controller::kraft_control::longer_logs::is_compared_again;
use logging::rate_limit::LineLimit;
use node::state::replica_comparisons::{KEEP_MAX, Keeping, KeptLog};
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::Offset;
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use replication::{AfterFetch, FollowerFetchPosition, LeaderFetchResult};

use super::fetch_state::FollowedPartition;
use super::messages::LeaderRequest;
use super::replicas::Replicas;
use crate::outbound::connection::{OutboundError, ResponseFrame, error_of};
use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::messaging::PendingShardResponse;

/// The requested offset, as its timestamp in ListOffsets.
#[derive(Clone, Copy)]
pub(super) enum OffsetQuery {
    /// The end of the log, for followers.
    End = -1,
    Start = -2,
    LocalStart = -4,
}

/// An offset for each topic name and partition index.
pub(super) struct Offsets(HashMap<(String, i32), Result<Offset, ErrorCode>>);

impl Offsets {
    pub fn of(&self, partition: &Partition) -> Result<Offset, ErrorCode> {
        let name = (partition.topic.to_string(), partition.key.partition.0);
        *self.0.get(&name).ok_or(ErrorCode::UnknownServerError)?
    }
}

impl Replicas {
    /// Finds the ranges of the partitions that are out of range, and where to continue.
    pub(super) async fn find_ranges(self: &Rc<Self>, shard: &Rc<Shard>) {
        let replicas = self.out_of_range.take();
        if replicas.is_empty() {
            return;
        }
        let queries = [OffsetQuery::End, OffsetQuery::Start];
        let Some([ends, starts]) = self.list_offsets(shard, &replicas, queries).await else {
            return (replicas.iter()).for_each(|it| self.take_step(it, AfterFetch::Pause));
        };
        for replica in &replicas {
            let partition = &replica.partition;
            let range = starts
                .of(partition)
                .and_then(|start| Ok(start..ends.of(partition)?));
            let requested = replica.requested.get().expect("a fetch was out of range");
            let step = match range {
                Ok(range) if keep_longer_log(shard, partition, &requested, &range) => {
                    AfterFetch::Pause
                }
                Ok(range) => partition.step_in_range(&requested, range),
                Err(error) => {
                    partition.step_after_fetch(&requested, LeaderFetchResult::Rejected(error))
                }
            };
            self.take_step(replica, step);
        }
    }

    /// Sends both requests, and then waits for their responses. `None` if one has none.
    pub(super) async fn list_offsets(
        &self,
        shard: &Rc<Shard>,
        replicas: &[Rc<FollowedPartition>],
        queries: [OffsetQuery; 2],
    ) -> Option<[Offsets; 2]> {
        let [first, second] = queries.map(|it| self.send_query(shard, replicas, it));
        Some([offsets(&first.await?)?, offsets(&second.await?)?])
    }

    fn send_query(
        &self,
        shard: &Rc<Shard>,
        replicas: &[Rc<FollowedPartition>],
        bound: OffsetQuery,
    ) -> PendingShardResponse<Option<ResponseFrame>> {
        let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
        for FollowedPartition { partition, .. } in replicas.iter().map(|replica| &**replica) {
            let partitions = topics.entry(&partition.topic).or_default();
            partitions.push(ListOffsetsPartition {
                partition_index: partition.key.partition.0,
                current_leader_epoch: partition.leader_epoch().0,
                timestamp: bound as i64,
                ..Default::default()
            });
        }
        let topic = |(name, partitions): (&str, _)| ListOffsetsTopic {
            name: Cow::Owned(name.to_owned()),
            partitions,
        };
        let request = ListOffsetsRequest {
            replica_id: shard.node.broker_id.0,
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        };
        let version = match bound {
            OffsetQuery::End | OffsetQuery::Start => shard.request_versions().list_offsets,
            // Every broker with tiered storage has it.
            OffsetQuery::LocalStart => 8,
        };
        let request = LeaderRequest {
            source: self.source,
            api: ApiKey::ListOffsets,
            version,
            encode: Box::new(move |encoder, version| request.encode(encoder, version)),
        };
        shard.send_request(self.fetcher, request)
    }
}

/// Logs why a leader's response cannot be decoded.
pub(super) fn valid<T>(decoded: Result<T, OutboundError>) -> Option<T> {
    static LINES: LineLimit = LineLimit::few();
    if let Err(error) = &decoded
        && let Some(more) = LINES.due(())
    {
        tracing::warn!(%error, "could not get the offsets of a leader; retrying{more}");
    }
    decoded.ok()
}

/// Whether the log stays as it is, since the controller can still elect it. The heartbeats ask for that
/// (`cluster/kraft/report_log_ends`).
fn keep_longer_log(
    shard: &Shard,
    partition: &Partition,
    requested: &FollowerFetchPosition,
    leaders: &Range<Offset>,
) -> bool {
    static LINES: LineLimit = LineLimit::new(100, 10);
    let (node, image, key) = (&shard.node, shard.image(), partition.key);
    let Some(status) = node.kraft_broker() else {
        return false;
    };
    let state = key.state_in(&image);
    let is_compared = state.is_some_and(|it| is_compared_again(&image, it, node.broker_id));
    let Some(end) = (partition.longer_log(requested, leaders)).filter(|_| is_compared) else {
        if node.comparisons.release(&key) {
            status.request_heartbeat();
        }
        return false;
    };
    let leader_epoch = requested.leader_epoch;
    let keeping = node.comparisons.keep(key, KeptLog { leader_epoch, end });
    if keeping == Keeping::Continues {
        return true;
    }
    status.request_heartbeat();
    if let Some(more) = LINES.due(key) {
        let (partition, log_end, leader_end) = (partition.name(), end.end, leaders.end);
        match keeping {
            Keeping::Expired => tracing::warn!(
                %partition, %log_end, %leader_end,
                "the controller has not elected this longer log in {KEEP_MAX:?}; following the leader{more}"
            ),
            Keeping::Begins | Keeping::Continues => tracing::warn!(
                %partition, %log_end, %leader_end,
                "the leader lacks committed records of this replica, and has taken no new ones; asking the \
                 controller to elect the longer log{more}"
            ),
        }
    }
    keeping != Keeping::Expired
}

fn offsets(received: &ResponseFrame) -> Option<Offsets> {
    let response = valid(received.decode(ListOffsetsResponse::decode))?;
    let mut offsets = HashMap::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let offset = match error_of(partition.error_code) {
                ErrorCode::None => Ok(Offset(partition.offset)),
                error => Err(error),
            };
            let name = (topic.name.to_string(), partition.partition_index);
            offsets.insert(name, offset);
        }
    }
    Some(Offsets(offsets))
}
