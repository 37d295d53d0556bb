//! Enters the records that a share consumer has acquired in the ledger, and chooses their acknowledgements.

use std::error::Error;
use std::ops::Range;

use client::share::AcknowledgeType::{self, Accept, Gap, Reject, Release};
use protocol::batch::{BatchError, BatchIter};
use protocol::messages::share_fetch::PartitionData;
use protocol::wire::Records;

use super::plan::BenchGroupPlan;
use super::run_context::{BenchGroupMemberIndex, BenchRunContext};
use super::thread_sample::BenchThreadSample;
use crate::clock::Nanos;

/// Those of one partition, in ascending order.
pub type Acknowledgements = Vec<(Range<i64>, AcknowledgeType)>;

/// Reads a partition of a response that arrived at `now`.
pub fn read(
    data: &PartitionData<'_>,
    member: BenchGroupMemberIndex,
    now: Nanos,
    run: &BenchRunContext,
    sample: &mut BenchThreadSample,
) -> Result<Acknowledgements, Box<dyn Error>> {
    let plan = &run.plan.groups[member.group];
    let present = offsets_with_records(data, plan)?;
    let mut ledger = run.topics[member.topic].ledger(data.partition_index as usize);
    let (mut all, mut records, mut next) = (Vec::new(), 0, 0);
    for acquired in &data.acquired_records {
        let (first, end) = (
            acquired.first_offset,
            acquired.last_offset.saturating_add(1),
        );
        if first < next || end <= first {
            return Err(format!("the acquired offsets do not ascend at {first}").into());
        }
        next = first;
        let later = present[present.partition_point(|it| it.end <= first)..].iter();
        for range in later.take_while(|it| it.start < end) {
            let offsets = range.start.max(first)..range.end.min(end);
            all.push((next..offsets.start, Gap));
            next = offsets.end;
            records += ledger.deliver(
                member.group,
                offsets.clone(),
                now,
                &mut sample.end_to_end_latency,
            );
            choose(plan, offsets, acquired.delivery_count, &mut all);
        }
        all.push((next..end, Gap));
        next = end;
    }
    all.retain(|(offsets, _)| !offsets.is_empty());
    sample.accounting.released += all.iter().filter(|(_, kind)| *kind == Release).count() as u64;
    sample.add_consumed(records, plan.read, run);
    Ok(all)
}

/// The offsets of the batches that are not transaction markers.
fn offsets_with_records(
    data: &PartitionData<'_>,
    plan: &BenchGroupPlan,
) -> Result<Vec<Range<i64>>, Box<dyn Error>> {
    let mut ranges: Vec<Range<i64>> = Vec::new();
    let Some(Records::Bytes(bytes)) = &data.records else {
        return Ok(ranges);
    };
    for batch in BatchIter::new(bytes) {
        let batch = match batch {
            // The size limit of a fetch may cut its last batch.
            Err(BatchError::Truncated { .. }) => break,
            batch => batch?,
        };
        if plan.checks_crcs {
            batch.validate_relaxed()?;
        }
        let offsets = batch.header.base_offset.0..batch.header.next_offset().0;
        if offsets.is_empty() || ranges.last().is_some_and(|it| it.end > offsets.start) {
            return Err(format!("the batches do not ascend at {}", offsets.start).into());
        }
        match ranges.last_mut() {
            _ if batch.header.attributes.is_control() => {}
            Some(last) if last.end == offsets.start => last.end = offsets.end,
            _ => ranges.push(offsets),
        }
    }
    Ok(ranges)
}

/// With `release_every` 10, the offsets 9, 19 and so on are released at their first delivery, each by itself.
fn choose(
    plan: &BenchGroupPlan,
    mut offsets: Range<i64>,
    delivery_count: i16,
    all: &mut Acknowledgements,
) {
    let release_every = plan.release_every.filter(|_| delivery_count <= 1);
    while !offsets.is_empty() {
        let start = offsets.start;
        let [released, rejected] = [release_every, plan.reject_every].map(|every| {
            let every = every.map(|it| i64::from(it.get()));
            every.map_or(i64::MAX, |every| {
                start.saturating_add(every - 1 - start % every)
            })
        });
        let (end, kind) = match start {
            _ if start == released => (start + 1, Release),
            _ if start == rejected => (start + 1, Reject),
            _ => (offsets.end.min(released).min(rejected), Accept),
        };
        all.push((start..end, kind));
        offsets.start = end;
    }
}
