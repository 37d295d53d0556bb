//! Handles the leader's response to a follower's fetch on the shard that owns the partitions.

use std::rc::Rc;

use bytes::Bytes;
use node::metrics::scalars::ShardCounterKind;
use protocol::error::ErrorCode;
use protocol::ids::LeaderEpoch;
use replication::{AfterFetch, LeaderFetchResult};

use super::fetch_state::{Activity, FollowedPartition};
use super::messages::{Event, Events, PartitionResponse};
use super::replicas::Replicas;
use crate::partition::truncate_log::TruncationTarget;
use crate::partition::{AppendOutcome, AppendOutcomes};
use crate::shard::Shard;

impl Replicas {
    /// Begins to write what the leader returned.
    pub(super) fn take(self: &Rc<Self>, shard: &Shard, events: Events) {
        for (key, event) in events {
            let Some(replica) = self.find(&key) else {
                continue;
            };
            match (event, replica.activity.get()) {
                (Event::Response(response), Activity::Fetching)
                    if replica.requested.get() == Some(response.requested) =>
                {
                    self.take_partition(shard, &replica, response)
                }
                // The fetcher pauses throttled replicas by itself.
                (Event::PauseEnded, Activity::Paused(_) | Activity::Fetching) => {
                    self.begin(&replica, Activity::Fetching)
                }
                _ => {} // Its epoch began after the request.
            }
        }
    }

    fn take_partition(
        self: &Rc<Self>,
        shard: &Shard,
        replica: &Rc<FollowedPartition>,
        response: PartitionResponse,
    ) {
        let (records, offsets) = (response.records, response.offsets);
        if let LeaderFetchResult::Rejected(error) = response.result {
            tracing::debug!(
                partition = %replica.partition.name(),
                leader = self.source.leader.0,
                error = error.name(),
                "the leader refused a fetch"
            );
        } else {
            replica.retry.borrow_mut().on_success();
        }
        if !records.is_empty() && replica.partition.is_throttled() {
            let (bytes, now) = (records.len(), ring::timer::now());
            let mut throttle = shard.node.follower_throttle.lock().expect("lock poisoned");
            throttle.record(bytes as u64, now);
        }
        let step = (replica.partition).step_after_fetch(&response.requested, response.result);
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
            return self.continue_fetching(replica);
        }
        if ring::buffer::pool().is_over_limit() && shard.is_stalled_for_memory(&replica.partition) {
            // The write would keep the memory of the whole response.
            return self.begin(replica, Activity::paused_for(self.backoff));
        }
        self.begin(replica, Activity::Busy);
        let done = replica.clone();
        match replica.partition.append_fetched(records, epoch, done) {
            Ok(1..) => {}
            Ok(0) => (replica.clone()).put(0, AppendOutcome::rejected(ErrorCode::None)),
            Err(error) => self.end_work(replica, Err(error)),
        }
    }

    fn truncate(self: &Rc<Self>, replica: &Rc<FollowedPartition>, truncation: TruncationTarget) {
        self.begin(replica, Activity::Busy);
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
        if let Some(replicas) = self.replicas.upgrade() {
            match result.ok().and_then(|()| self.pause_after(bytes)) {
                Some(pause) => replicas.begin(&self, pause),
                None => replicas.end_work(&self, result),
            }
        }
    }
}
