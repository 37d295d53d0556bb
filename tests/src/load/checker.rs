//! Finds anomalies in a history, by the rules of Jepsen's workload for Kafka. Its search for cycles between
//! transactions does not apply: the transactions here only write.
//!
//! A record with an unknown outcome may exist or not; once a consumer has returned it, it must stay. Offsets
//! may have gaps, which markers and aborted records leave.

use std::collections::{BTreeMap, BTreeSet};

use super::history::{ConsumedRecord, GroupEvent, History, MemberEvent, Record, WriteOutcome};

/// How many anomalies of each kind are printed.
const SHOWN_ANOMALIES: usize = 5;

/// The rule that an anomaly violates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnomalyKind {
    /// A record that was acknowledged or read is missing at the end.
    Lost,
    /// A record has two offsets.
    Duplicated,
    /// A duplicate that Kafka has caused, and that does not fail a run. If Kafka rejects one request
    /// because it does not lead yet, the next one in flight is out of sequence. librdkafka then raises its epoch
    /// and sends all unacknowledged records as new ones, also those that an earlier leader has replicated.
    SentInTwoEpochs,
    /// An offset has two records.
    InconsistentOffset,
    /// A writer's records are not in the order in which it sent them.
    Reordered,
    /// A consumer returned a record of an aborted transaction.
    AbortedRead,
    /// A consumer returned a record that was never sent.
    NeverSent,
    /// Some records of a transaction exist at the end, and others do not.
    TornTransaction,
    /// A consumer returned an offset that is not above the previous one.
    ReadWentBack,
    /// The first time in a run that a consumer went back to the start of the leader epoch that it was reading, which
    /// does not fail the run. librdkafka 2.12 does so if a fetch and a metadata update both overtake its
    /// OffsetForLeaderEpoch request: it compares the old epoch's end with its position in the new epoch. That is rare,
    /// while a broker's wrong response would reach both consumers.
    EpochReadAgain,
    /// A consumer left out a record that exists at the end.
    ReadSkipped,
    /// A group's committed offset is not the last acknowledged one, nor one with an unknown outcome.
    CommitWentBack,
    /// An offset of the topic without transactions has no record.
    OffsetGap,
    /// A member of the consumer group read a record below an acknowledged commit.
    MemberWentBack,
    /// The members left out a record, or did not read and commit exactly up to the end.
    MemberSkipped,
    /// A copier's copies are not those of all records, once each and in their order.
    WrongCopy,
}

/// A broken rule with the observations that show it.
pub struct Anomaly {
    pub kind: AnomalyKind,
    pub evidence: String,
}

/// Prints the anomalies, and panics if there are any.
pub fn assert_no_anomaly(history: &History) {
    let mut by_kind = BTreeMap::<_, Vec<_>>::new();
    for anomaly in check(history) {
        by_kind
            .entry(anomaly.kind)
            .or_default()
            .push(anomaly.evidence);
    }
    for (kind, evidence) in &by_kind {
        println!("{kind:?}: {} times", evidence.len());
        for line in evidence.iter().take(SHOWN_ANOMALIES) {
            println!("    {line}");
        }
    }
    by_kind.remove(&AnomalyKind::SentInTwoEpochs);
    by_kind.remove(&AnomalyKind::EpochReadAgain);
    assert!(by_kind.is_empty(), "anomalies: {:?}", by_kind.keys());
}

fn check(history: &History) -> Vec<Anomaly> {
    let mut checker = Checker {
        history,
        remaining: history.final_reads.iter().map(|it| it.record).collect(),
        anomalies: Vec::new(),
    };
    checker.check_outcomes();
    checker.check_offsets();
    checker.check_transactions();
    for (reader, reads) in &history.reads {
        checker.check_reader(reader, reads);
    }
    checker.check_reader("the final consumer", &history.final_reads);
    for (group, events) in &history.groups {
        checker.check_group(group, events);
    }
    checker.check_gaps();
    for events in history.members.values() {
        checker.check_members(events);
    }
    checker.check_copies();
    checker.anomalies
}

struct Checker<'a> {
    history: &'a History,
    /// The records that exist at the end.
    remaining: BTreeSet<Record>,
    anomalies: Vec<Anomaly>,
}

impl Checker<'_> {
    fn check_outcomes(&mut self) {
        let history = self.history;
        let read: BTreeSet<_> = all_reads(history).map(|it| it.record).collect();
        for record in read.iter().filter(|it| !history.sent.contains_key(it)) {
            self.report(AnomalyKind::NeverSent, record.to_string());
        }
        for (record, sent) in &history.sent {
            match (history.outcome(*record), read.contains(record)) {
                (Some(WriteOutcome::Aborted), true) => {
                    self.report(AnomalyKind::AbortedRead, record.to_string())
                }
                (Some(WriteOutcome::Succeeded), _) | (_, true)
                    if !self.remaining.contains(record) =>
                {
                    self.report(AnomalyKind::Lost, format!("{record}: {sent:?}"));
                }
                _ => {}
            }
        }
    }

    /// Compares all offsets that writers and consumers were given.
    fn check_offsets(&mut self) {
        let sent = self.history.sent.iter();
        let acknowledged = sent.filter_map(|(record, sent)| Some((*record, sent.offset?)));
        let read = all_reads(self.history).map(|it| (it.record, it.offset));
        // Sorted by partition, writer and number.
        let placed: BTreeSet<_> = acknowledged.chain(read).collect();
        let mut by_offset = BTreeMap::new();
        let mut by_writer = BTreeMap::new();
        let mut previous = None;
        for (record, offset) in placed {
            let this = ConsumedRecord { record, offset };
            if let Some(other) = by_offset.insert((record.partition, offset), this) {
                self.report(AnomalyKind::InconsistentOffset, format!("{other}, {this}"));
            }
            let first_copy = by_writer.entry((record.partition, record.writer));
            let first_copy = first_copy.or_insert(this);
            match previous.replace(this) {
                Some(copy) if copy.record == record => self.report_copies(copy, this),
                _ => {
                    let before = std::mem::replace(first_copy, this);
                    if before.offset > offset {
                        self.report(AnomalyKind::Reordered, format!("{before}, {this}"));
                    }
                }
            }
        }
    }

    fn report_copies(&mut self, earlier: ConsumedRecord, later: ConsumedRecord) {
        let history = self.history;
        let epochs = [earlier, later].map(|copy| {
            let epoch = history
                .producer_epochs
                .get(&(copy.record.partition, copy.offset));
            epoch.filter(|_| history.final_reads.contains(&copy))
        });
        let acknowledged = history.sent.get(&earlier.record).and_then(|it| it.offset);
        let by_kafka = history.is_kafka_at_fault.get(earlier.record.writer) == Some(&true);
        let kind = match epochs {
            [Some(old), Some(new)]
                if by_kafka && old < new && acknowledged != Some(earlier.offset) =>
            {
                AnomalyKind::SentInTwoEpochs
            }
            _ => AnomalyKind::Duplicated,
        };
        self.report(
            kind,
            format!("{earlier} and {}, producer epochs {epochs:?}", later.offset),
        );
    }

    fn check_transactions(&mut self) {
        let transaction = |record: &Record| (record.writer, record.number);
        let mut visible: BTreeSet<_> = self.remaining.iter().map(transaction).collect();
        visible.retain(|it| self.history.transactions.contains_key(it));
        for record in self.history.sent.keys() {
            if visible.contains(&transaction(record)) && !self.remaining.contains(record) {
                self.report(AnomalyKind::TornTransaction, format!("{record} is missing"));
            }
        }
    }

    fn check_reader(&mut self, reader: &str, reads: &[ConsumedRecord]) {
        let place = |read: &ConsumedRecord| (read.record.partition, read.offset);
        let existing: BTreeSet<_> = self.history.final_reads.iter().map(place).collect();
        let mut positions = BTreeMap::new();
        for read in reads {
            let (partition, offset) = place(read);
            let position = positions.insert(partition, offset + 1).unwrap_or(0);
            let evidence = || format!("{reader} at position {position} read {read}");
            if offset < position {
                let epoch_start = self.history.epoch_start(partition, position - 1);
                let again = AnomalyKind::EpochReadAgain;
                if epoch_start == Some(offset) && self.anomalies.iter().all(|it| it.kind != again) {
                    self.report(again, evidence());
                } else {
                    self.report(AnomalyKind::ReadWentBack, evidence());
                }
            } else if existing
                .range((partition, position)..place(read))
                .next()
                .is_some()
            {
                self.report(AnomalyKind::ReadSkipped, evidence());
            }
        }
    }

    fn check_group(&mut self, group: &str, events: &[GroupEvent]) {
        let mut current = None;
        let mut unknown = BTreeSet::new();
        for event in events {
            match *event {
                GroupEvent::Committed(offset) => current = Some(offset),
                GroupEvent::CommitUnknown(offset) => drop(unknown.insert(offset)),
                GroupEvent::Fetched(found) => {
                    if found != current && !found.is_some_and(|it| unknown.contains(&it)) {
                        let evidence = format!("{group} fetched {found:?} after {current:?}");
                        self.report(AnomalyKind::CommitWentBack, evidence);
                    }
                    current = found;
                }
            }
        }
    }

    fn check_gaps(&mut self) {
        let mut positions = BTreeMap::new();
        for read in self.history.plain_reads() {
            let position = positions.insert(read.record.partition, read.offset + 1);
            if read.offset > position.unwrap_or(0) {
                self.report(AnomalyKind::OffsetGap, format!("before {read}"));
            }
        }
    }

    fn check_members(&mut self, events: &[MemberEvent]) {
        // For each partition: the highest acknowledged commit, and the offset below which all was read.
        let mut offsets = BTreeMap::<i32, (i64, i64)>::new();
        for event in events {
            let (MemberEvent::Read(partition, offset) | MemberEvent::Committed(partition, offset)) =
                *event;
            let (committed, read) = offsets.entry(partition).or_default();
            if let MemberEvent::Committed(..) = event {
                *committed = offset.max(*committed);
                continue;
            }
            if offset < *committed {
                self.report(
                    AnomalyKind::MemberWentBack,
                    format!("{event:?} after a commit of {committed}"),
                );
            } else if offset > *read {
                self.report(
                    AnomalyKind::MemberSkipped,
                    format!("{event:?} at position {read}"),
                );
            }
            *read = (offset + 1).max(*read);
        }
        let ends = self.history.plain_ends();
        for (partition, found) in offsets {
            if ends.get(&partition).map(|end| (*end, *end)) != Some(found) {
                self.report(
                    AnomalyKind::MemberSkipped,
                    format!("partition {partition}: {found:?} of {ends:?}"),
                );
            }
        }
    }

    fn check_copies(&mut self) {
        let mut originals: Vec<_> = self.history.plain_reads().map(|it| it.record).collect();
        originals.sort_by_key(|it| it.partition);
        for (copier, copies) in &self.history.copies {
            let mut copies = copies.clone();
            copies.sort_by_key(|it| it.partition);
            let mut pairs = (0..=originals.len()).map(|at| (copies.get(at), originals.get(at)));
            if let Some((copy, original)) = pairs.find(|(copy, original)| copy != original) {
                self.report(
                    AnomalyKind::WrongCopy,
                    format!("{copier} copied {copy:?} for {original:?}"),
                );
            }
        }
    }

    fn report(&mut self, kind: AnomalyKind, evidence: String) {
        self.anomalies.push(Anomaly { kind, evidence });
    }
}

fn all_reads(history: &History) -> impl Iterator<Item = &ConsumedRecord> {
    history.reads.values().flatten().chain(&history.final_reads)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::PLAIN;
    use crate::load::history::GroupEvent::{CommitUnknown, Committed, Fetched};
    use crate::load::history::SentRecord;

    fn record(number: u64) -> Record {
        Record {
            partition: ("t", 0),
            writer: "w",
            number,
        }
    }

    /// Reads from pairs of a record's number and its offset.
    fn reads(pairs: &[(u64, i64)]) -> Vec<ConsumedRecord> {
        let read = |&(number, offset)| ConsumedRecord {
            record: record(number),
            offset,
        };
        pairs.iter().map(read).collect()
    }

    /// Records 0, 1, 2 and so on were acknowledged with these offsets, or got no response.
    fn history(offsets: &[Option<i64>], final_reads: &[(u64, i64)]) -> History {
        let sent = |&offset: &Option<i64>| {
            let outcome = offset.map_or(WriteOutcome::Unknown, |_| WriteOutcome::Succeeded);
            SentRecord { outcome, offset }
        };
        History {
            sent: (0..).map(record).zip(offsets.iter().map(sent)).collect(),
            final_reads: reads(final_reads),
            ..History::default()
        }
    }

    fn with_reads(mut history: History, pairs: &[(u64, i64)]) -> History {
        history.reads.insert("r", reads(pairs));
        history
    }

    fn with_transaction(mut history: History, outcome: WriteOutcome) -> History {
        history.transactions.insert(("w", 0), outcome);
        history
    }

    fn kinds(history: History) -> Vec<AnomalyKind> {
        check(&history).iter().map(|it| it.kind).collect()
    }

    #[test]
    fn gaps_and_unknown_outcomes_are_allowed() {
        let log = [(0, 1), (2, 2), (3, 7)];
        let history = history(&[Some(1), None, None, Some(7)], &log);
        assert_eq!(kinds(with_reads(history, &log)), []);
    }

    #[test]
    fn lost_records_are_found() {
        assert_eq!(
            kinds(history(&[Some(0), Some(1)], &[(0, 0)])),
            [AnomalyKind::Lost]
        );
        assert_eq!(
            kinds(history(&[Some(0), Some(1)], &[(1, 1)])),
            [AnomalyKind::Lost]
        );
        let only_read = with_reads(history(&[None], &[]), &[(0, 0)]);
        assert_eq!(kinds(only_read), [AnomalyKind::Lost]);
    }

    #[test]
    fn only_committed_transactions_can_be_lost() {
        let found = |outcome| kinds(with_transaction(history(&[Some(0)], &[]), outcome));
        assert_eq!(found(WriteOutcome::Succeeded), [AnomalyKind::Lost]);
        assert_eq!(found(WriteOutcome::Aborted), []);
        assert_eq!(found(WriteOutcome::Unknown), []);
    }

    #[test]
    fn duplicates_are_found() {
        assert_eq!(
            kinds(history(&[None], &[(0, 0), (0, 1)])),
            [AnomalyKind::Duplicated]
        );
        assert_eq!(
            kinds(history(&[Some(0)], &[(0, 1)])),
            [AnomalyKind::Duplicated]
        );
    }

    #[test]
    fn only_unacknowledged_records_may_be_sent_in_a_new_epoch() {
        let found_with = |by_kafka: Option<bool>, acknowledged, epochs: [i16; 4]| {
            let mut history = history(&[acknowledged, None], &[(0, 0), (1, 1), (0, 2), (1, 3)]);
            history.producer_epochs = (0..).map(|offset| (("t", 0), offset)).zip(epochs).collect();
            history
                .is_kafka_at_fault
                .extend(by_kafka.map(|it| ("w", it)));
            kinds(history)
        };
        for by_kafka in [None, Some(false)] {
            let found = found_with(by_kafka, Some(2), [0, 0, 1, 1]);
            assert_eq!(found, [AnomalyKind::Duplicated; 2]);
        }
        let found = |acknowledged, epochs| found_with(Some(true), acknowledged, epochs);
        assert_eq!(
            found(Some(2), [0, 0, 1, 1]),
            [AnomalyKind::SentInTwoEpochs; 2]
        );
        assert_eq!(found(Some(2), [1, 1, 1, 1]), [AnomalyKind::Duplicated; 2]);
        assert_eq!(found(Some(2), [1, 1, 0, 0]), [AnomalyKind::Duplicated; 2]);
        assert_eq!(found(Some(0), [0, 0, 1, 1])[0], AnomalyKind::Duplicated);
    }

    #[test]
    fn replaced_records_are_found() {
        let found = kinds(history(&[Some(0), Some(0)], &[(1, 0)]));
        assert_eq!(found, [AnomalyKind::Lost, AnomalyKind::InconsistentOffset]);
    }

    #[test]
    fn reordered_records_are_found() {
        assert_eq!(
            kinds(history(&[None, None], &[(1, 0), (0, 1)])),
            [AnomalyKind::Reordered]
        );
    }

    #[test]
    fn aborted_reads_are_found() {
        let aborted = |log| with_transaction(history(&[Some(0)], log), WriteOutcome::Aborted);
        assert_eq!(kinds(aborted(&[(0, 0)])), [AnomalyKind::AbortedRead]);
        assert_eq!(
            kinds(with_reads(aborted(&[]), &[(0, 0)])),
            [AnomalyKind::AbortedRead]
        );
    }

    #[test]
    fn records_that_were_never_sent_are_found() {
        assert_eq!(kinds(history(&[], &[(0, 0)])), [AnomalyKind::NeverSent]);
    }

    #[test]
    fn torn_transactions_are_found() {
        let mut history = history(&[None], &[(0, 0)]);
        let other = Record {
            partition: ("t", 1),
            ..record(0)
        };
        history.sent.insert(other, history.sent[&record(0)]);
        assert_eq!(kinds(history.clone()), []);
        assert_eq!(
            kinds(with_transaction(history, WriteOutcome::Unknown)),
            [AnomalyKind::TornTransaction]
        );
    }

    #[test]
    fn reads_that_go_back_or_skip_are_found() {
        let found = |pairs| {
            kinds(with_reads(
                history(&[None; 3], &[(0, 0), (1, 1), (2, 2)]),
                pairs,
            ))
        };
        assert_eq!(
            found(&[(0, 0), (1, 1), (1, 1)]),
            [AnomalyKind::ReadWentBack]
        );
        assert_eq!(found(&[(0, 0), (2, 2)]), [AnomalyKind::ReadSkipped]);
        assert_eq!(found(&[(1, 1), (2, 2)]), [AnomalyKind::ReadSkipped]);
    }

    #[test]
    fn only_one_consumer_may_read_its_leader_epoch_again() {
        use AnomalyKind::{EpochReadAgain, ReadWentBack};
        let log = [(0, 0), (1, 1), (2, 2), (3, 3)];
        let found = |readers: &[&'static str], from: usize| {
            let mut history = history(&[None; 4], &log);
            history.leader_epochs = (0..).map(|it| (("t", 0), it)).zip([0, 0, 1, 1]).collect();
            for reader in readers {
                history
                    .reads
                    .insert(reader, reads(&[&log, &log[from..]].concat()));
            }
            kinds(history)
        };
        assert_eq!(found(&["r"], 2), [EpochReadAgain]);
        assert_eq!(found(&["r", "s"], 2), [EpochReadAgain, ReadWentBack]);
        for from in [0, 1, 3] {
            assert_eq!(found(&["r"], from), [ReadWentBack]);
        }
    }

    #[test]
    fn commits_that_go_back_are_found() {
        let found = |fetched: &[Option<i64>]| {
            let mut events = vec![Fetched(None), Committed(1), Committed(2), CommitUnknown(3)];
            events.extend(fetched.iter().copied().map(Fetched));
            kinds(History {
                groups: [("g", events)].into(),
                ..History::default()
            })
        };
        assert_eq!(found(&[Some(2), Some(3)]), []);
        assert_eq!(found(&[Some(1)]), [AnomalyKind::CommitWentBack]);
        assert_eq!(found(&[None]), [AnomalyKind::CommitWentBack]);
        assert_eq!(found(&[Some(3), Some(2)]), [AnomalyKind::CommitWentBack]);
    }

    /// Partition 0 of the topic without transactions has the records 0, 1, 2 and so on at these offsets.
    fn plain(offsets: &[i64]) -> History {
        let mut history = History::default();
        for (number, &offset) in (0..).zip(offsets) {
            let record = Record {
                partition: (PLAIN, 0),
                ..record(number)
            };
            let sent = SentRecord {
                outcome: WriteOutcome::Unknown,
                offset: None,
            };
            history.sent.insert(record, sent);
            history.final_reads.push(ConsumedRecord { record, offset });
        }
        history
    }

    #[test]
    fn gaps_without_transactions_are_found() {
        assert_eq!(kinds(plain(&[0, 1])), []);
        assert_eq!(kinds(plain(&[0, 2])), [AnomalyKind::OffsetGap]);
    }

    #[test]
    fn members_that_go_back_or_skip_are_found() {
        let (read, commit) = (
            |at| MemberEvent::Read(0, at),
            |at| MemberEvent::Committed(0, at),
        );
        let found = |events: &[_]| {
            kinds(History {
                members: [("g", events.to_vec())].into(),
                ..plain(&[0, 1])
            })
        };
        assert_eq!(found(&[read(0), read(0), read(1), commit(2)]), []);
        assert_eq!(
            found(&[read(0), read(1), commit(2), read(1)]),
            [AnomalyKind::MemberWentBack]
        );
        assert_eq!(found(&[read(1), commit(2)]), [AnomalyKind::MemberSkipped]);
        assert_eq!(
            found(&[read(0), read(1), read(2), commit(2)]),
            [AnomalyKind::MemberSkipped]
        );
    }

    #[test]
    fn wrong_copies_are_found_for_each_copier() {
        let found = |numbers: &[usize]| {
            let mut history = plain(&[0, 1]);
            let copies = |numbers: &[usize]| {
                numbers
                    .iter()
                    .map(|at| history.final_reads[*at].record)
                    .collect()
            };
            history.copies = [("a", copies(&[0, 1])), ("b", copies(numbers))].into();
            kinds(history)
        };
        assert_eq!(found(&[0, 1]), []);
        for wrong in [&[0][..], &[0, 0], &[1, 0], &[0, 1, 1]] {
            assert_eq!(found(wrong), [AnomalyKind::WrongCopy]);
        }
    }
}
