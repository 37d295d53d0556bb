//! Builds the response to a ShareFetch: the partitions that the request names, and those with records or an error.

use std::collections::BTreeMap;

use broker::audit;
use broker::leader_hints::{LeaderHints, node_endpoints};
use broker::request::{RequestOutcome, Slices};
use coordinator::share::state::Refusal;
use node::TopicIdPartition;
use node::audit::minute::Direction;
use node::metrics::topics::{TopicCounterKind, TopicCounters};
use protocol::ids::{PartitionIndex, Uuid};
use protocol::messages::share_fetch::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchResponse,
    ShareFetchableTopicResponse,
};

use crate::handle::share::Call;
use crate::share::acquire::Fetched;

pub struct Response<'a> {
    call: &'a Call<'a>,
    lock_ms: i32,
    partitions: BTreeMap<(Uuid, PartitionIndex), PartitionData<'static>>,
    slices: Slices,
    leaders: LeaderHints,
}

impl<'a> Response<'a> {
    pub(super) fn new(call: &'a Call<'a>, lock_ms: i32) -> Self {
        Response {
            call,
            lock_ms,
            partitions: BTreeMap::new(),
            slices: Slices::default(),
            leaders: LeaderHints::default(),
        }
    }

    /// Adds a partition, unless the response has it.
    pub fn partition(&mut self, key: TopicIdPartition) -> &mut PartitionData<'static> {
        let entry = self.partitions.entry((key.topic_id, key.partition));
        entry.or_insert_with(|| PartitionData {
            partition_index: key.partition.0,
            records: Some(self.slices.add(None)),
            ..Default::default()
        })
    }

    pub fn add_acknowledged(&mut self, key: TopicIdPartition, result: Result<(), Refusal>) {
        if let Err(refusal) = result {
            let data = self.failed(key, &refusal);
            data.acknowledge_error_code = refusal.code.code();
            data.acknowledge_error_message = refusal.message.map(Into::into);
        }
    }

    pub fn add_fetched(&mut self, (key, result): Fetched) {
        match result {
            Ok(delivery) => {
                let (topic, bytes) = (("", key.topic_id), delivery.slice.len().into());
                TopicCounters::of(key.topic_id).add(TopicCounterKind::BytesOut, bytes);
                let Call { shard, request, .. } = self.call;
                audit::count_by_id(shard, request, topic, Direction::Read, bytes);
                let delay =
                    (request.quotas).count_acquired(delivery.slice.len(), ring::timer::now());
                request.metrics.on_throttled(delay);
                let offsets = delivery.acquired.iter().map(|it| &it.offsets);
                let acquired: i64 = offsets.map(|it| it.end - it.start).sum();
                let bytes = delivery.slice.len() as usize;
                request.count_sent(key, bytes, acquired as f64);
                let records = self.slices.add(Some(delivery.slice));
                let data = self.partition(key);
                data.records = Some(records);
                data.acquired_records
                    .extend(delivery.acquired.iter().map(|it| AcquiredRecords {
                        first_offset: it.offsets.start.0,
                        last_offset: it.offsets.end.0 - 1,
                        delivery_count: it.count,
                    }));
            }
            Err(refusal) => {
                let data = self.failed(key, &refusal);
                data.error_code = refusal.code.code();
                data.error_message = refusal.message.map(Into::into);
            }
        }
    }

    pub fn send(self) -> RequestOutcome {
        let mut responses = Vec::<ShareFetchableTopicResponse<'_>>::new();
        for ((topic_id, _), data) in self.partitions {
            match responses.last_mut().filter(|it| it.topic_id == topic_id) {
                Some(topic) => topic.partitions.push(data),
                None => responses.push(ShareFetchableTopicResponse {
                    topic_id,
                    partitions: vec![data],
                }),
            }
        }
        let response = ShareFetchResponse {
            acquisition_lock_timeout_ms: self.lock_ms,
            responses,
            node_endpoints: node_endpoints!(NodeEndpoint, self.leaders),
            ..Default::default()
        };
        let request = self.call.request;
        let mut encoder = request.begin_response();
        // The encoder keeps the first error.
        let _ = response.encode(&mut encoder, request.version());
        request.finish_response_with(encoder, self.slices)
    }

    fn failed(&mut self, key: TopicIdPartition, refusal: &Refusal) -> &mut PartitionData<'static> {
        let (leader_id, leader_epoch) = self.call.leader(key, refusal.code, &mut self.leaders);
        let data = self.partition(key);
        data.current_leader = LeaderIdAndEpoch {
            leader_id,
            leader_epoch,
        };
        data
    }
}
