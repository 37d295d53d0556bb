//! Decides how many records a producer sends to which partitions.
//!
//! The time is a parameter. An *unthrottled* feed always has full batches, until all records are sent. A
//! *paced* feed follows the open-loop schedule: it collects the records that are due, and sends a
//! batch when it is full or its first record has waited for the linger time. Like Kafka's Java
//! producer, it adds the batches of other partitions with the same leader to the request.

use crate::clock::Nanos;
use crate::schedule::OpenLoopSchedule;

#[derive(Clone, Copy, Debug)]
pub struct ProduceBenchRequestLimits {
    /// The maximum number of records in a batch.
    pub batch_records_max: u32,
    /// The maximum number of partitions in a request.
    pub batches_max: usize,
    /// The maximum size of all batches in a request; one batch is always allowed.
    pub request_bytes_max: usize,
    /// The size of an empty batch.
    pub batch_overhead_bytes: usize,
    /// The maximum size of a record.
    pub record_bytes_max: usize,
}

/// The partitions of one leader, in the order in which they are served.
#[derive(Clone, Debug)]
pub struct LeaderPartitionCursor {
    partitions: Vec<usize>,
    cursor: usize,
}

impl LeaderPartitionCursor {
    /// Creates a rotation that starts with the partition at the index `first`, modulo their number.
    pub fn new(partitions: Vec<usize>, first: usize) -> Self {
        let cursor = first % partitions.len().max(1);
        Self { partitions, cursor }
    }

    fn advance(&mut self) -> usize {
        let partition = self.partitions[self.cursor];
        self.cursor = (self.cursor + 1) % self.partitions.len();
        partition
    }
}

/// The batch of one partition in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProduceBenchPlannedBatch {
    pub partition: usize,
    pub records: u32,
    /// The local index of the first record in the schedule.
    pub first_local: u64,
    /// The difference between the local indexes of consecutive records.
    pub stride: u64,
}

/// The distribution of records over partitions in a paced feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum ProduceBenchPartitioner {
    /// Each record goes to the next partition, as with keys.
    RoundRobin,
    /// All records of a batch go to one partition, and the next batch to the next partition.
    Sticky,
}

/// The records of a producer.
pub enum ProduceBenchRecordSource {
    /// As many as the broker accepts.
    Flood(UnthrottledBenchRecordSource),
    /// Those of the schedule.
    Paced(FixedRateBenchRecordSource),
}

impl ProduceBenchRecordSource {
    /// Writes the batches of the next request to this leader to `out`; none if nothing is due.
    pub fn take(
        &mut self,
        leader: &mut LeaderPartitionCursor,
        now: Nanos,
        limits: &ProduceBenchRequestLimits,
        out: &mut Vec<ProduceBenchPlannedBatch>,
    ) {
        match self {
            Self::Flood(flood) => flood.take(leader, limits, out),
            Self::Paced(paced) => paced.take(leader, now, limits, out),
        }
    }

    /// Whether all records were taken.
    pub fn used_up(&self) -> bool {
        match self {
            Self::Flood(flood) => flood.left == 0,
            Self::Paced(paced) => paced.taken == paced.schedule.records(),
        }
    }

    /// The time at which `take` will return batches for this leader. `None` if this is unknown,
    /// because all records were taken or another leader is next.
    pub fn ready_at(
        &self,
        leader: &LeaderPartitionCursor,
        limits: &ProduceBenchRequestLimits,
    ) -> Option<Nanos> {
        match self {
            Self::Flood(flood) => (flood.left > 0).then_some(Nanos(0)),
            Self::Paced(paced) => paced.ready_at(leader, limits),
        }
    }

    /// Lets an unthrottled feed continue, without a limit on its records.
    pub fn resume(&mut self) {
        if let Self::Flood(flood) = self {
            flood.left = u64::MAX;
        }
    }

    pub fn stop(&mut self) {
        if let Self::Flood(flood) = self {
            flood.left = 0;
        }
    }

    /// The intended send time of a record; `None` in an unthrottled feed.
    pub fn intended(&self, local: u64) -> Option<Nanos> {
        match self {
            Self::Flood(_) => None,
            Self::Paced(paced) => Some(paced.schedule.intended(local)),
        }
    }
}

/// Full batches, up to a number of records.
pub struct UnthrottledBenchRecordSource {
    left: u64,
}

impl UnthrottledBenchRecordSource {
    pub fn new(records: u64) -> Self {
        Self { left: records }
    }

    fn take(
        &mut self,
        leader: &mut LeaderPartitionCursor,
        limits: &ProduceBenchRequestLimits,
        out: &mut Vec<ProduceBenchPlannedBatch>,
    ) {
        let mut budget = ProduceBenchRequestSpaceLeft::new(limits);
        for _ in 0..leader.partitions.len() {
            let records = u64::from(limits.batch_records_max).min(self.left) as u32;
            if records == 0 || !budget.allows(records) {
                return;
            }
            self.left -= u64::from(records);
            let partition = leader.advance();
            out.push(ProduceBenchPlannedBatch {
                partition,
                records,
                first_local: 0,
                stride: 0,
            });
        }
    }
}

/// A feed that follows the open-loop schedule.
///
/// Invariant: the earliest records were taken first, `sent[p]` of partition `p` (round robin) or
/// `sent_in_turn` of all partitions (sticky).
pub struct FixedRateBenchRecordSource {
    schedule: OpenLoopSchedule,
    partitioner: ProduceBenchPartitioner,
    linger: Nanos,
    first_partition: usize,
    sent: Vec<u64>,
    sent_in_turn: u64,
    sticky_partition: usize,
    taken: u64,
}

impl FixedRateBenchRecordSource {
    /// Creates a feed for `partitions` partitions; the first record goes to `first_partition`.
    pub fn new(
        schedule: OpenLoopSchedule,
        partitioner: ProduceBenchPartitioner,
        linger: Nanos,
        partitions: usize,
        first_partition: usize,
    ) -> Self {
        let first_partition = first_partition % partitions;
        Self {
            schedule,
            partitioner,
            linger,
            first_partition,
            sent: vec![0; partitions],
            sent_in_turn: 0,
            sticky_partition: first_partition,
            taken: 0,
        }
    }

    fn take(
        &mut self,
        leader: &mut LeaderPartitionCursor,
        now: Nanos,
        limits: &ProduceBenchRequestLimits,
        out: &mut Vec<ProduceBenchPlannedBatch>,
    ) {
        if self.ready_at(leader, limits).is_none_or(|at| at > now) {
            return;
        }
        match self.partitioner {
            ProduceBenchPartitioner::RoundRobin => self.take_round_robin(leader, now, limits, out),
            ProduceBenchPartitioner::Sticky => self.take_sticky(leader, now, limits, out),
        }
    }

    fn take_round_robin(
        &mut self,
        leader: &mut LeaderPartitionCursor,
        now: Nanos,
        limits: &ProduceBenchRequestLimits,
        out: &mut Vec<ProduceBenchPlannedBatch>,
    ) {
        let mut budget = ProduceBenchRequestSpaceLeft::new(limits);
        let due = self.schedule.due(now);
        for _ in 0..leader.partitions.len() {
            let partition = leader.partitions[leader.cursor];
            let waiting = self.count_of(partition, due) - self.sent[partition];
            let records = waiting.min(u64::from(limits.batch_records_max)) as u32;
            if records > 0 && !budget.allows(records) {
                return;
            }
            leader.advance();
            if records > 0 {
                let first_local = self.local_of(partition, self.sent[partition]);
                self.sent[partition] += u64::from(records);
                self.taken += u64::from(records);
                let stride = self.sent.len() as u64;
                out.push(ProduceBenchPlannedBatch {
                    partition,
                    records,
                    first_local,
                    stride,
                });
            }
        }
    }

    fn take_sticky(
        &mut self,
        leader: &mut LeaderPartitionCursor,
        now: Nanos,
        limits: &ProduceBenchRequestLimits,
        out: &mut Vec<ProduceBenchPlannedBatch>,
    ) {
        let mut budget = ProduceBenchRequestSpaceLeft::new(limits);
        let due = self.schedule.due(now);
        while due > self.sent_in_turn
            && leader.partitions.contains(&self.sticky_partition)
            && out.iter().all(|it| it.partition != self.sticky_partition)
        {
            let waiting = due - self.sent_in_turn;
            let records = waiting.min(u64::from(limits.batch_records_max)) as u32;
            if !budget.allows(records) {
                return;
            }
            let (partition, first_local) = (self.sticky_partition, self.sent_in_turn);
            out.push(ProduceBenchPlannedBatch {
                partition,
                records,
                first_local,
                stride: 1,
            });
            self.sent_in_turn += u64::from(records);
            self.taken += u64::from(records);
            self.sticky_partition = (self.sticky_partition + 1) % self.sent.len();
        }
    }

    /// A batch is ready when it is full or its first record has lingered.
    fn ready_at(
        &self,
        leader: &LeaderPartitionCursor,
        limits: &ProduceBenchRequestLimits,
    ) -> Option<Nanos> {
        let batch_records_max = u64::from(limits.batch_records_max);
        match self.partitioner {
            ProduceBenchPartitioner::RoundRobin => leader
                .partitions
                .iter()
                .filter_map(|&partition| {
                    let local = |count| self.local_of(partition, count);
                    let sent = self.sent[partition];
                    self.batch_ready_at(local(sent), local(sent + batch_records_max - 1))
                })
                .min(),
            ProduceBenchPartitioner::Sticky => {
                if !leader.partitions.contains(&self.sticky_partition) {
                    return None;
                }
                let first = self.sent_in_turn;
                self.batch_ready_at(first, first + batch_records_max - 1)
            }
        }
    }

    fn batch_ready_at(&self, first_local: u64, full_local: u64) -> Option<Nanos> {
        if first_local >= self.schedule.records() {
            return None;
        }
        let lingered = self.schedule.intended(first_local).plus(self.linger);
        Some(lingered.min(self.schedule.intended(full_local)))
    }

    /// The number of records of a partition with local indexes below `due`.
    fn count_of(&self, partition: usize, due: u64) -> u64 {
        due.saturating_sub(self.offset_of(partition))
            .div_ceil(self.sent.len() as u64)
    }

    /// The local index of record number `count` of a partition.
    fn local_of(&self, partition: usize, count: u64) -> u64 {
        self.offset_of(partition) + count * self.sent.len() as u64
    }

    fn offset_of(&self, partition: usize) -> u64 {
        let partitions = self.sent.len();
        ((partition + partitions - self.first_partition) % partitions) as u64
    }
}

/// The remaining limits of a request.
struct ProduceBenchRequestSpaceLeft<'a> {
    limits: &'a ProduceBenchRequestLimits,
    batches: usize,
    bytes: usize,
}

impl ProduceBenchRequestSpaceLeft<'_> {
    fn new(limits: &ProduceBenchRequestLimits) -> ProduceBenchRequestSpaceLeft<'_> {
        ProduceBenchRequestSpaceLeft {
            limits,
            batches: 0,
            bytes: 0,
        }
    }

    /// Adds a batch with this number of records, unless it exceeds the limits.
    fn allows(&mut self, records: u32) -> bool {
        let records_bytes = records as usize * self.limits.record_bytes_max;
        let bytes = self.bytes + self.limits.batch_overhead_bytes + records_bytes;
        let fits = self.batches < self.limits.batches_max
            && (self.batches == 0 || bytes <= self.limits.request_bytes_max);
        if fits {
            self.batches += 1;
            self.bytes = bytes;
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: ProduceBenchRequestLimits = ProduceBenchRequestLimits {
        batch_records_max: 10,
        batches_max: usize::MAX,
        request_bytes_max: 2_200,
        batch_overhead_bytes: 61,
        record_bytes_max: 100,
    };

    fn take(
        feed: &mut ProduceBenchRecordSource,
        leader: &mut LeaderPartitionCursor,
        now: u64,
    ) -> Vec<ProduceBenchPlannedBatch> {
        let mut out = Vec::new();
        feed.take(leader, Nanos(now), &LIMITS, &mut out);
        out
    }

    #[test]
    fn floods_alternate_partitions_within_the_request_limit() {
        let mut leader = LeaderPartitionCursor::new(vec![0, 1, 2, 3], 0);
        let mut feed = ProduceBenchRecordSource::Flood(UnthrottledBenchRecordSource::new(45));
        let taken = |batches: Vec<ProduceBenchPlannedBatch>| -> Vec<(usize, u32)> {
            batches
                .iter()
                .map(|batch_spec| (batch_spec.partition, batch_spec.records))
                .collect()
        };
        assert_eq!(taken(take(&mut feed, &mut leader, 0)), [(0, 10), (1, 10)]);
        assert_eq!(taken(take(&mut feed, &mut leader, 0)), [(2, 10), (3, 10)]);
        assert_eq!(taken(take(&mut feed, &mut leader, 0)), [(0, 5)]);
        assert_eq!(feed.ready_at(&leader, &LIMITS), None);
    }

    /// 1,000 records/s with 5 ms of linger and two partitions, polled at random times: every record
    /// is taken once, in order and not before it is due.
    #[test]
    fn paced_feeds_take_each_record_once_when_due() {
        for partitioner in [
            ProduceBenchPartitioner::RoundRobin,
            ProduceBenchPartitioner::Sticky,
        ] {
            let schedule = OpenLoopSchedule::new(Nanos(0), 1_000, 1_000, 0, 1);
            let linger = Nanos::from_millis(5.0);
            let mut feed = ProduceBenchRecordSource::Paced(FixedRateBenchRecordSource::new(
                schedule,
                partitioner,
                linger,
                2,
                1,
            ));
            let mut leader = LeaderPartitionCursor::new(vec![0, 1], 1);
            let mut seen = vec![false; 1_000];
            let mut now = 0;
            while let Some(ready) = feed.ready_at(&leader, &LIMITS) {
                now = ready.0.max(now + 700_000);
                for batch_spec in take(&mut feed, &mut leader, now) {
                    for at in 0..u64::from(batch_spec.records) {
                        let local = batch_spec.first_local + at * batch_spec.stride;
                        assert!(schedule.intended(local).0 <= now);
                        assert!(!std::mem::replace(&mut seen[local as usize], true));
                    }
                }
            }
            assert!(
                seen.iter().all(|&seen| seen) && feed.used_up(),
                "{partitioner:?}"
            );
        }
    }

    #[test]
    fn batches_are_sent_when_full_or_lingered() {
        let schedule = OpenLoopSchedule::new(Nanos(0), 1_000, 1_000, 0, 1);
        let linger = Nanos::from_millis(5.0);
        let paced = FixedRateBenchRecordSource::new(
            schedule,
            ProduceBenchPartitioner::Sticky,
            linger,
            1,
            0,
        );
        let mut feed = ProduceBenchRecordSource::Paced(paced);
        let mut leader = LeaderPartitionCursor::new(vec![0], 0);
        assert_eq!(take(&mut feed, &mut leader, 4_999_999), []);
        assert_eq!(take(&mut feed, &mut leader, 5_000_000)[0].records, 6);
        assert_eq!(feed.ready_at(&leader, &LIMITS), Some(Nanos(11_000_000)));
        let full = ProduceBenchRequestLimits {
            batch_records_max: 3,
            ..LIMITS
        };
        assert_eq!(feed.ready_at(&leader, &full), Some(Nanos(8_000_000)));
    }
}
