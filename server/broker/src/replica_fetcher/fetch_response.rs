//! Handles the leader's response to a follower's fetch, partition by partition.

use std::borrow::Cow;
use std::rc::Rc;

use bytes::Bytes;
use node::TopicIdPartition;
use node::metrics::scalars::ShardCounterKind;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, PartitionIndex};
use protocol::messages::fetch::{FetchResponse, PartitionData};
use protocol::wire::Records;
use replication::{AfterFetch, EpochEnd, LeaderFetchResult};

use super::fetch_loop::ReplicaFetcher;
use super::fetch_state::{Activity, FollowedPartition};
use crate::outbound::connection::{ResponseFrame, error_of};
use crate::partition::append_as_follower::LeaderOffsets;
use crate::partition::truncate_log::TruncationTarget;
use crate::partition::{AppendOutcome, AppendOutcomes};
use crate::shard::Shard;

impl ReplicaFetcher {
    /// Begins to write what the leader returned.
    pub(super) fn take(
        self: &Rc<Self>,
        shard: &Shard,
        received: &ResponseFrame,
        response: FetchResponse<'_>,
    ) {
        for topic in response.responses {
            let named = self.topic_ids.borrow().get(&*topic.topic).copied();
            let topic_id = named.unwrap_or(topic.topic_id);
            for data in topic.partitions {
                let key = TopicIdPartition::new(topic_id, PartitionIndex(data.partition_index));
                let replica = self.replicas.borrow().get(&key).cloned();
                if let Some(replica) = replica {
                    self.take_partition(shard, &replica, &received.frame, data);
                }
            }
        }
    }

    fn take_partition(
        self: &Rc<Self>,
        shard: &Shard,
        replica: &Rc<FollowedPartition>,
        frame: &Bytes,
        data: PartitionData<'_>,
    ) {
        let (Some(requested), Activity::Fetching) =
            (replica.requested.get(), replica.activity.get())
        else {
            return; // Its epoch began after the request.
        };
        let received = match error_of(data.error_code) {
            ErrorCode::None if data.diverging_epoch.end_offset >= 0 => {
                LeaderFetchResult::Diverging(EpochEnd {
                    epoch: LeaderEpoch(data.diverging_epoch.epoch),
                    end: Offset(data.diverging_epoch.end_offset),
                })
            }
            ErrorCode::None => LeaderFetchResult::Records,
            error => LeaderFetchResult::Rejected(error),
        };
        if let LeaderFetchResult::Rejected(error) = received {
            tracing::debug!(
                partition = %replica.partition.name(),
                leader = self.leader.0,
                error = error.name(),
                "the leader refused a fetch"
            );
        }
        let records = match data.records {
            Some(Records::Bytes(Cow::Borrowed(records))) => frame.slice_ref(records),
            _ => Bytes::new(),
        };
        let offsets = LeaderOffsets {
            high_watermark: Offset(data.high_watermark),
            log_start: Offset(data.log_start_offset),
        };
        if !records.is_empty() && replica.partition.is_throttled() {
            let (bytes, now) = (records.len(), ring::timer::now());
            let mut throttle = shard.node.follower_throttle.lock().expect("lock poisoned");
            throttle.record(bytes as u64, now);
        }
        if !matches!(received, LeaderFetchResult::Rejected(_)) {
            replica.retry.borrow_mut().on_success();
        }
        let step = replica.partition.step_after_fetch(&requested, received);
        (replica.partition).on_leader_responded(step, offsets.high_watermark);
        match step {
            AfterFetch::Append { epoch_max } => {
                replica.leader_offsets.set((offsets, epoch_max));
                self.append(shard, replica, records, epoch_max);
            }
            step => self.take_step(replica, step),
        }
    }

    /// Takes a step that needs no records.
    pub(super) fn take_step(self: &Rc<Self>, replica: &Rc<FollowedPartition>, step: AfterFetch) {
        match step {
            AfterFetch::Append { .. } => unreachable!("only a fetch is followed by an append"),
            AfterFetch::Truncate(end) => self.truncate(replica, TruncationTarget::To(end)),
            AfterFetch::BeginAt(start) => self.truncate(replica, TruncationTarget::BeginAt(start)),
            AfterFetch::RequestRange => self.begin(replica, Activity::OutOfRange),
            AfterFetch::SkipTiered => self.begin(replica, Activity::Tiered),
            AfterFetch::Fetch => self.begin(replica, Activity::Fetching),
            AfterFetch::Pause => {
                let pause = replica.retry.borrow_mut().on_failure(self.backoff);
                self.begin(replica, Activity::paused_for(pause));
            }
            AfterFetch::AwaitEpoch => self.begin(replica, Activity::Stopped),
        }
    }

    fn append(
        &self,
        shard: &Shard,
        replica: &Rc<FollowedPartition>,
        records: Bytes,
        epoch: LeaderEpoch,
    ) {
        if records.is_empty() {
            replica.on_fetched();
            // If its log start has changed, the leader must know: it waits for that.
            if replica.partition.fetch_position().ok() != replica.requested.get() {
                self.begin(replica, Activity::Fetching);
            }
            return;
        }
        if ring::buffer::pool().is_over_limit() && shard.is_stalled_for_memory(&replica.partition) {
            // The write would keep the memory of the whole response.
            return self.begin(replica, Activity::paused_for(self.backoff));
        }
        self.begin_work(replica);
        let done = replica.clone();
        match replica.partition.append_fetched(records, epoch, done) {
            Ok(1..) => {}
            Ok(0) => (replica.clone()).put(0, AppendOutcome::rejected(ErrorCode::None)),
            Err(error) => self.end_work(replica, Err(error)),
        }
    }

    fn truncate(self: &Rc<Self>, replica: &Rc<FollowedPartition>, truncation: TruncationTarget) {
        self.begin_work(replica);
        let epoch = replica.partition.leader_epoch();
        let (this, replica) = (self.clone(), replica.clone());
        ring::spawn(async move {
            let truncated = replica.partition.truncate(truncation, epoch).await;
            replica.update_lag();
            this.end_work(&replica, truncated);
        });
    }
}

impl AppendOutcomes for FollowedPartition {
    fn put(self: Rc<Self>, bytes: usize, outcome: AppendOutcome) {
        let result = match outcome.error {
            ErrorCode::None => Ok(()),
            error => Err(error),
        };
        // The leader's offsets do not apply to a log that should have been truncated.
        if bytes > 0 || result.is_ok() {
            self.on_fetched();
        }
        ShardCounterKind::ReplicationBytesIn.add(result.map_or(0, |()| bytes as u64));
        if let Some(fetcher) = self.fetcher.upgrade() {
            fetcher.end_work(&self, result);
        }
    }
}
