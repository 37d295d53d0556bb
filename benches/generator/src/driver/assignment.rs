//! The partitions of one consumer, and how it reads their batches.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::mpsc::Sender;

use client::AbortedTransactionFilter;
use protocol::batch::{BatchError, BatchIter};
use protocol::messages::fetch::PartitionData;
use protocol::wire::Records;

use super::group_member::BenchLogBoundsRequest;
use super::plan::{BenchGroupPlan, BenchGroupRead};
use super::run_context::{BenchGroupMemberIndex, BenchRunContext};
use super::thread_sample::BenchThreadSample;
use crate::clock::Nanos;

/// The partitions of a consumer, and what reading them needs.
pub struct BenchAssignedPartitions {
    pub by_index: BTreeMap<usize, BenchAssignedPartition>,
    /// When the partitions that had an error are fetched again.
    pub retry_at: Nanos,
    /// Whether a partition has left the state `Fetching` since they were divided among the leaders.
    pub must_divide: bool,
    pub awaits_log_bounds: bool,
}

pub struct BenchAssignedPartition {
    pub position: i64,
    /// The offset at which reading stops.
    pub end: i64,
    pub state: BenchPartitionFetchState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum BenchPartitionFetchState {
    Fetching,
    BackingOff,
    OutOfRange,
}

impl BenchAssignedPartitions {
    pub fn end_backoff(&mut self, member: &Sender<BenchLogBoundsRequest>) {
        (self.retry_at, self.must_divide) = (Nanos::NEVER, true);
        for partition in self.by_index.values_mut() {
            match partition.state {
                BenchPartitionFetchState::BackingOff => {
                    partition.state = BenchPartitionFetchState::Fetching;
                }
                BenchPartitionFetchState::OutOfRange if !self.awaits_log_bounds => {
                    self.awaits_log_bounds = member.send(BenchLogBoundsRequest).is_ok();
                }
                BenchPartitionFetchState::OutOfRange | BenchPartitionFetchState::Fetching => {}
            }
        }
    }

    /// Moves positions that are out of range to the nearer end of their logs.
    pub fn reset(
        &mut self,
        bounds: &[(i64, i64)],
        member: BenchGroupMemberIndex,
        run: &BenchRunContext,
    ) {
        self.awaits_log_bounds = false;
        for (index, partition) in &mut self.by_index {
            if partition.state != BenchPartitionFetchState::OutOfRange {
                continue;
            }
            partition.state = BenchPartitionFetchState::Fetching;
            if let Some(&(start, end)) = bounds.get(*index) {
                partition.position = partition.position.min(end).max(start);
                let mut ledger = run.topics[member.topic].ledger(*index);
                ledger.skip_to(member.group, partition.position);
            }
        }
    }
}

impl BenchAssignedPartition {
    pub fn new(position: i64, end: i64) -> Self {
        Self {
            position,
            end,
            state: BenchPartitionFetchState::Fetching,
        }
    }

    pub fn is_fetched(&self) -> bool {
        self.state == BenchPartitionFetchState::Fetching && self.position < self.end
    }

    /// Reads the batches of a response that arrived at `now`.
    pub fn read(
        &mut self,
        data: &PartitionData<'_>,
        member: BenchGroupMemberIndex,
        now: Nanos,
        run: &BenchRunContext,
        sample: &mut BenchThreadSample,
    ) -> Result<(), Box<dyn Error>> {
        let plan = &run.plan.groups[member.group];
        let bytes: &[u8] = match &data.records {
            Some(Records::Bytes(bytes)) => bytes,
            _ => &[],
        };
        if run.plan.strict.is_some() {
            return self.read_strictly(data.partition_index as usize, bytes, plan, now, sample);
        }
        let aborted = data.aborted_transactions.clone();
        let aborted = aborted.filter(|_| plan.is_read_committed);
        let mut filter = AbortedTransactionFilter::new(aborted.unwrap_or_default());
        let mut ledger = run.topics[member.topic].ledger(data.partition_index as usize);
        let mut records = 0;
        for batch in BatchIter::new(bytes) {
            let batch = match batch {
                // The size limits of a fetch may cut its last batch.
                Err(BatchError::Truncated { .. }) => break,
                batch => batch?,
            };
            if plan.checks_crcs {
                batch.validate_relaxed()?;
            }
            let header = &batch.header;
            let offsets = header.base_offset.0.max(self.position)..header.next_offset().0;
            let is_skipped = filter.skips(&batch);
            if offsets.is_empty() {
                continue;
            }
            self.position = offsets.end;
            if is_skipped {
                ledger.skip_to(member.group, offsets.end);
            } else {
                records += offsets.end.abs_diff(offsets.start);
                ledger.receive(member.group, offsets, now, &mut sample.end_to_end_latency);
            }
        }
        sample.add_consumed(records, plan.read, run);
        let log_end = match plan.is_read_committed {
            true => data.last_stable_offset,
            false => data.high_watermark,
        };
        if plan.read == BenchGroupRead::CatchUp
            && self.position >= log_end
            && ledger.catch_up(member.group)
        {
            run.partition_caught_up(now);
        }
        Ok(())
    }

    /// Offsets must be consecutive. At the tail, each value begins with its intended send time.
    fn read_strictly(
        &mut self,
        partition: usize,
        bytes: &[u8],
        plan: &BenchGroupPlan,
        now: Nanos,
        sample: &mut BenchThreadSample,
    ) -> Result<(), Box<dyn Error>> {
        for (at, batch) in BatchIter::new(bytes).enumerate() {
            let batch = match batch {
                Err(BatchError::Truncated { .. }) if at > 0 => break,
                batch => batch?,
            };
            let (base, next) = (batch.header.base_offset.0, batch.header.next_offset().0);
            let wanted = std::mem::replace(&mut self.position, next);
            // The first batch may begin before the requested offset.
            if !(base..next).contains(&wanted) || (at > 0 && base != wanted) {
                return Err(
                    format!("offsets {base} to {next} came where {wanted} was next").into(),
                );
            }
            if plan.checks_crcs {
                batch.validate_relaxed()?;
            }
            sample.fetches.add_fetched(partition, &batch);
            if plan.read == BenchGroupRead::Tail {
                for record in batch.records()? {
                    let stamp = record?.value.and_then(|value| value.first_chunk());
                    let intended = u64::from_be_bytes(*stamp.ok_or("a value has no time in it")?);
                    sample.end_to_end_latency.record(now.since(Nanos(intended)));
                }
            }
        }
        Ok(())
    }
}
