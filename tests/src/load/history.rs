//! Records the operations of the clients of a run, with their results.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Instant;

use rdkafka::error::KafkaError;

use super::PLAIN;
use super::timeline::Timeline;

/// A topic's name and the number of a partition.
pub type Partition = (&'static str, i32);

/// Identifies a record. A writer sends each of its numbers once to each partition of its topic, in rising
/// order; for a transactional writer these records are one transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    pub partition: Partition,
    pub writer: &'static str,
    pub number: u64,
}

/// What a writer knows about a record or a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    /// It was acknowledged, or committed.
    Succeeded,
    /// No commit of the transaction was requested.
    Aborted,
    /// The response was an error, or there was none.
    Unknown,
}

/// What a writer knows about a record, apart from its transaction.
#[derive(Clone, Copy, Debug)]
pub struct SentRecord {
    pub outcome: WriteOutcome,
    /// librdkafka does not know it if the response was lost, and a later one implies the success.
    pub offset: Option<i64>,
}

/// A record that a `read_committed` consumer returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumedRecord {
    pub record: Record,
    pub offset: i64,
}

/// A step of a group, whose only client commits rising offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupEvent {
    Committed(i64),
    /// The commit may take effect at any later time.
    CommitUnknown(i64),
    /// The coordinator returned this as the committed offset.
    Fetched(Option<i64>),
}

/// A step of a member of the consumer group, with a partition of the topic without transactions and an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberEvent {
    Read(i32, i64),
    /// The commit was acknowledged.
    Committed(i32, i64),
}

/// The observations of all clients. It is displayed with one in each line.
#[derive(Clone, Default)]
pub struct History {
    pub timeline: Timeline,
    /// Those that have ended a producer without transactions, with their times.
    pub fatal_errors: Vec<(Instant, KafkaError)>,
    pub sent: BTreeMap<Record, SentRecord>,
    /// By writer and number.
    pub transactions: BTreeMap<(&'static str, u64), WriteOutcome>,
    /// What each consumer read during the faults, in that order. All begin at offset 0 and never seek.
    pub reads: BTreeMap<&'static str, Vec<ConsumedRecord>>,
    /// What a new consumer read after the faults, from the beginning to the end.
    pub final_reads: Vec<ConsumedRecord>,
    pub groups: BTreeMap<&'static str, Vec<GroupEvent>>,
    /// The producer epoch of each offset at the end, in the topic without transactions. Consumers do not return
    /// it, so it comes from the segments.
    pub producer_epochs: BTreeMap<(Partition, i64), i16>,
    /// The leader epoch of each offset at the end, also from the segments.
    pub leader_epochs: BTreeMap<(Partition, i64), i32>,
    /// When a broker responded with OUT_OF_ORDER_SEQUENCE_NUMBER, its id, and the writer, which then raises its epoch.
    pub sequence_errors: Vec<(Instant, i32, &'static str)>,
    /// For each writer that got this error, whether only Kafka returned it.
    pub is_kafka_at_fault: BTreeMap<&'static str, bool>,
    /// The steps of all members of each consumer group, in their order.
    pub members: BTreeMap<&'static str, Vec<MemberEvent>>,
    /// The records of which each copier has committed copies, in the order of the copies.
    pub copies: BTreeMap<&'static str, Vec<Record>>,
}

impl History {
    /// The first offset that consumers get in the leader epoch of `offset`, unless that is the log's first epoch.
    pub fn epoch_start(&self, partition: Partition, offset: i64) -> Option<i64> {
        let epoch_of = |offset| self.leader_epochs.get(&(partition, offset));
        let epoch = epoch_of(offset).filter(|it| Some(*it) != epoch_of(0))?;
        self.final_reads
            .iter()
            .find(|it| it.record.partition == partition && epoch_of(it.offset) == Some(epoch))
            .map(|it| it.offset)
    }

    /// The outcome of a record's transaction, or else of the record; `None` if it was never sent.
    pub fn outcome(&self, record: Record) -> Option<WriteOutcome> {
        let sent = self.sent.get(&record)?;
        let transaction = self.transactions.get(&(record.writer, record.number));
        Some(transaction.copied().unwrap_or(sent.outcome))
    }

    /// The final reads of the topic without transactions.
    pub fn plain_reads(&self) -> impl Iterator<Item = &ConsumedRecord> {
        self.final_reads
            .iter()
            .filter(|it| it.record.partition.0 == PLAIN)
    }

    /// The end offsets of the partitions of that topic.
    pub fn plain_ends(&self) -> BTreeMap<i32, i64> {
        let ends = self
            .plain_reads()
            .map(|it| (it.record.partition.1, it.offset + 1));
        ends.collect()
    }

    /// The numbers of operations.
    pub fn summary(&self) -> String {
        let count = |outcome| {
            self.transactions
                .values()
                .filter(|it| **it == outcome)
                .count()
        };
        let acknowledged = self
            .sent
            .values()
            .filter(|it| it.outcome == WriteOutcome::Succeeded);
        let events = self.groups.values().flatten();
        format!(
            "records: {} sent, {} acknowledged, {} read at the end\n\
             transactions: {} committed, {} aborted, {} unknown\n\
             commits of offsets: {}\n\
             highest epoch of an idempotent producer: {}",
            self.sent.len(),
            acknowledged.count(),
            self.final_reads.len(),
            count(WriteOutcome::Succeeded),
            count(WriteOutcome::Aborted),
            count(WriteOutcome::Unknown),
            events
                .filter(|it| matches!(it, GroupEvent::Committed(_)))
                .count(),
            self.producer_epochs.values().max().unwrap_or(&0),
        )
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.summary())?;
        for (record, sent) in &self.sent {
            writeln!(f, "{record}: {sent:?}")?;
        }
        for ((writer, number), outcome) in &self.transactions {
            writeln!(f, "transaction {writer}:{number}: {outcome:?}")?;
        }
        for (reader, reads) in self.reads.iter().chain([(&"final", &self.final_reads)]) {
            reads
                .iter()
                .try_for_each(|read| writeln!(f, "{reader} read {read}"))?;
        }
        for (group, events) in &self.groups {
            events
                .iter()
                .try_for_each(|event| writeln!(f, "group {group}: {event:?}"))?;
        }
        for (group, events) in &self.members {
            events
                .iter()
                .try_for_each(|event| writeln!(f, "member of {group}: {event:?}"))?;
        }
        for (copier, records) in &self.copies {
            records
                .iter()
                .try_for_each(|record| writeln!(f, "{copier} copied {record}"))?;
        }
        Ok(())
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (topic, partition) = self.partition;
        write!(f, "{}:{} in {topic}-{partition}", self.writer, self.number)
    }
}

impl fmt::Display for ConsumedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at offset {}", self.record, self.offset)
    }
}
