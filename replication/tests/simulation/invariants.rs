//! What must hold after every step, whatever happened.

use std::collections::BTreeMap;

use protocol::ids::{LeaderEpoch, Offset};

use crate::broker::Broker;
use crate::controller_interface::PartitionState;
use crate::leader::DelayedProduce;
use crate::log::Record;

/// What has been committed and acknowledged so far, against which every step is checked.
#[derive(Default)]
pub struct InvariantChecker {
    /// The committed record at each offset from 0: up to the largest high watermark of any leader.
    committed: Vec<Record>,
    /// Before this offset a leader has deleted its records. A replica may have others there until it deletes
    /// them too, since the epochs of deleted records are unknown.
    deleted_end: Offset,
    /// The acknowledged write with the largest offset.
    acknowledged: Option<DelayedProduce>,
    /// The process that leads in each epoch.
    leaders: BTreeMap<LeaderEpoch, u64>,
    brokers: Vec<BrokerAtLastCheck>,
}

/// What was found in a broker before.
#[derive(Clone, Default)]
struct BrokerAtLastCheck {
    run: u64,
    epoch: LeaderEpoch,
    high_watermark: Offset,
    /// Up to here the log has what is committed, unless it was cut since.
    equal_end: Offset,
    /// The number of cuts at that time.
    cuts: usize,
}

impl InvariantChecker {
    /// A record was acknowledged to its producer.
    pub fn on_acknowledged(&mut self, write: DelayedProduce) {
        let last = self.acknowledged.as_ref().map(|last| last.end);
        if last < Some(write.end) {
            self.acknowledged = Some(write);
        }
    }

    /// Later epochs are in no log and in no ZooKeeper, and no process knows them: they may be used again.
    pub fn forget_leaders_after(&mut self, epoch: LeaderEpoch) {
        self.leaders.retain(|led, _| *led <= epoch);
    }

    /// A consumer got these records.
    pub fn on_read(&self, start: Offset, records: &[Record]) {
        let deleted = ((self.deleted_end - start).max(0) as usize).min(records.len());
        let committed = self.committed.get(start.0 as usize + deleted..);
        assert!(
            committed.unwrap_or(&[]).starts_with(&records[deleted..]),
            "a consumer read records from {start} on that are not committed: {records:?}"
        );
    }

    /// Compares all logs with what was committed and acknowledged.
    pub fn check(&mut self, brokers: &[Broker], stored: &PartitionState) {
        self.brokers
            .resize(brokers.len(), BrokerAtLastCheck::default());
        for broker in brokers {
            self.check_role(broker);
        }
        // Each of these may be elected, so that it must have all.
        for candidate in stored.candidates() {
            let broker = &brokers[candidate.0 as usize];
            if broker.has_lost_records {
                continue; // It must not lead or stay in sync: see `Broker::has_lost_records`.
            }
            let (log, committed) = (&broker.log, Offset(self.committed.len() as i64));
            let equal_end = self.equal_end(broker, committed);
            assert!(
                equal_end == committed,
                "broker {candidate} can be elected and lacks committed records: it has {:?}, of which what is \
                 before {equal_end} is committed; all before {committed} is",
                log.range()
            );
            if let Some(write) = &self.acknowledged {
                let found = log.read(Offset(write.end.0 - 1)..write.end).first();
                assert!(
                    write.end <= self.deleted_end || found == Some(&write.record),
                    "broker {candidate} can be elected and lacks an acknowledged record before {}: {found:?}",
                    write.end
                );
            }
        }
    }

    /// The epoch of the last committed record.
    pub fn committed_epoch(&self) -> Option<LeaderEpoch> {
        self.committed.last().map(|it| it.epoch)
    }

    /// Whether a broker's log has all committed records.
    pub fn is_complete(&mut self, broker: &Broker) -> bool {
        let committed = Offset(self.committed.len() as i64);
        self.equal_end(broker, committed) == committed
    }

    fn check_role(&mut self, broker: &Broker) {
        let Some(process) = &broker.process else {
            return;
        };
        assert_eq!(
            process.is_coordinator,
            process.role.leader().is_some(),
            "broker {} must be the coordinator exactly while it leads",
            broker.me
        );
        let (epoch, high_watermark) = (process.role.epoch(), process.role.high_watermark());
        let last = &mut self.brokers[broker.me.0 as usize];
        let is_same_role = (last.run, last.epoch) == (process.run, epoch);
        let before = std::mem::replace(&mut last.high_watermark, high_watermark);
        (last.run, last.epoch) = (process.run, epoch);
        if process.role.leader().is_some() {
            assert!(
                !is_same_role || before <= high_watermark,
                "the high watermark went back from {before} to {high_watermark}"
            );
            let leader = *self.leaders.entry(epoch).or_insert(process.run);
            assert_eq!(leader, process.run, "two leaders in epoch {epoch}");
            let known = Offset(self.committed.len() as i64);
            self.committed
                .extend(broker.log.read(known..high_watermark));
        }
        let equal_end = self.equal_end(broker, high_watermark);
        assert!(
            equal_end == high_watermark,
            "broker {} has other records below its high watermark {high_watermark} than were committed, from \
             {equal_end} on: {:?}",
            broker.me,
            process.role
        );
    }

    /// Up to where, at most `end`, a broker's log has what is committed. Records that it has deleted do not
    /// matter.
    fn equal_end(&mut self, broker: &Broker, end: Offset) -> Offset {
        let (log, last) = (&broker.log, &mut self.brokers[broker.me.0 as usize]);
        let cut = log.cuts()[last.cuts..].iter().min();
        last.equal_end = cut.map_or(last.equal_end, |cut| last.equal_end.min(*cut));
        last.cuts = log.cuts().len();
        self.deleted_end = self.deleted_end.max(log.start());
        last.equal_end = last.equal_end.max(self.deleted_end.min(log.end()));
        if last.equal_end < end {
            let own = log.read(last.equal_end..end);
            let committed = self.committed.get(last.equal_end.0 as usize..);
            let pairs = own.iter().zip(committed.unwrap_or(&[]));
            last.equal_end += pairs
                .take_while(|(own, committed)| own == committed)
                .count() as i64;
        }
        last.equal_end.min(end)
    }
}
