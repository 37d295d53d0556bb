//! Loses checkpoints and metadata, and puts backups back. A standalone node goes back to the leader epoch of its backup.

use std::sync::Arc;

use tiering::{Event, Index, LastBatch, Relation, without_abandoned};

use crate::{Cluster, Object, Replica, offset};

/// All disks at one time.
pub struct Backup {
    replicas: [Replica; 3],
    leader: usize,
    epoch: i32,
    topic: Vec<Event>,
}

impl Cluster {
    pub fn lose(&mut self, at: usize) {
        match self.rng.below(7) {
            0 => {
                let length = self.rng.below(self.topic.len() + 1);
                self.topic.truncate(length);
                self.stop_all();
                // It would be newer than the topic.
                self.backup = None;
            }
            1 => {
                self.crash(at);
                let replica = &mut self.replicas[at];
                (replica.log_start, replica.checkpoint) = (0, 0);
                replica.is_start_guessed = true;
            }
            2 => self.put_back(),
            3 => {
                self.stop_all();
                self.has_settings = false;
            }
            _ => {
                self.has_settings = true;
                self.back_up();
            }
        }
    }

    fn stop_all(&mut self) {
        for at in 0..3 {
            self.crash(at);
            let replica = &mut self.replicas[at];
            (replica.index, replica.read) = (Index::default(), 0);
            replica.read_topic(&self.topic);
        }
        self.late.clear();
    }

    fn back_up(&mut self) {
        if self.backup.is_none() {
            self.stop_all();
            self.backup = Some(Backup {
                replicas: self.replicas.clone(),
                leader: self.leader,
                epoch: self.epoch,
                topic: self.topic.clone(),
            });
            self.elect(self.leader);
        }
    }

    fn put_back(&mut self) {
        let Some(backup) = self.backup.take() else {
            return;
        };
        (self.replicas, self.topic) = (backup.replicas, backup.topic);
        self.replicas.iter_mut().for_each(|it| it.leads_in = None);
        self.stop_all();
        if self.is_standalone {
            self.epoch = backup.epoch;
        }
        self.elect(backup.leader);
    }

    /// What a standalone node does at its start, if the store is up.
    pub fn continue_after_store(&mut self) {
        let all = Vec::from_iter(self.objects.values().map(|it| it.segment.clone()));
        let Some(last_upload) = all.iter().max_by_key(|it| it.event_time).map(Arc::clone) else {
            return;
        };
        let newest = without_abandoned(all).into_iter();
        let newest = newest.max_by_key(|it| (it.last_epoch(), it.end)).unwrap();
        let (stored, end) = (
            self.objects[&newest.id.uuid].clone(),
            self.replicas[0].records.len(),
        );
        if stored.records.len() <= end {
            return;
        }
        self.epoch = self.epoch.max(newest.last_epoch().0 + 1000);
        let relation = Relation::of(offset(end), last_upload.end, self.last_batch(&stored));
        if relation == Relation::Diverged {
            self.seen.diverged += 1;
            return;
        }
        let log = &self.replicas[0];
        let kept = if relation == Relation::Earlier {
            log.local_start()
        } else {
            end
        };
        for at in (0..kept).filter(|at| log.records[*at] != stored.records[*at]) {
            assert!(
                self.is_expired(&log.records, at),
                "offset {at} is given up for another record"
            );
        }
        let log = &mut self.replicas[0];
        (log.bases, log.records) = (vec![stored.records.len()], stored.records);
        (log.log_start, log.checkpoint, log.is_start_guessed) = (0, 0, true);
        self.seen.continued += 1;
    }

    fn last_batch(&self, stored: &Object) -> LastBatch {
        let log = &self.replicas[0];
        let Some(last) = (log.bases[0]..log.records.len()).last() else {
            return LastBatch::None;
        };
        let lacking = Vec::from_iter(self.lacking(&stored.records[..=last]));
        let is_earlier = match lacking.contains(&last) {
            true => log.records[last].time <= stored.segment.max_timestamp.0,
            false => log.records[last] == stored.records[last],
        };
        match is_earlier {
            true if lacking.iter().all(|it| *it < log.local_start()) => LastBatch::Equal,
            true => LastBatch::Earlier,
            false => LastBatch::Other,
        }
    }
}
