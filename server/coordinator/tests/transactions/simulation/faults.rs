//! Faults of the coordinator, and changes of topics and ids.

use super::*;

impl TxnSimulation {
    /// Crashes the process. Unfinished appends may or may not be in the log.
    pub(super) fn crash(&mut self) {
        self.note(CoverageEvent::Crash);
        while let Some(append) = self.appends.pop_front() {
            if self.rng.percent(50) {
                break;
            }
            self.store(append.records);
        }
        let waiting: Vec<_> = self.in_flight.keys().copied().collect();
        waiting.into_iter().for_each(|token| self.forget(token));
        for partition in &mut self.partitions {
            partition.forget_verifications();
        }
        self.verified.clear();
        self.reload();
    }

    /// Sets the wall clock to a random time.
    pub(super) fn set_clock(&mut self) {
        self.note(CoverageEvent::ClockSet);
        let ahead_ms = [0, -EXPIRATION_MS, EXPIRATION_MS, 1 << 40];
        self.wall_ahead_ms = self.rng.one_of(&ahead_ms);
    }

    pub(super) fn change_level(&mut self) {
        self.note(CoverageEvent::LevelChanged);
        self.level = TransactionVersion::of_level(self.rng.below(3) as i16);
    }

    /// Unloads the partition and loads it again.
    pub(super) fn unload(&mut self) {
        self.note(CoverageEvent::Unload);
        while !self.appends.is_empty() {
            self.end_an_append();
        }
        self.call(|machine, out| machine.on_unload(out));
        assert!(
            self.in_flight.is_empty(),
            "unloading responds to all requests"
        );
        self.reload();
    }

    pub(super) fn reload(&mut self) {
        self.appends.clear();
        self.producer_ids.clear();
        let markers = std::mem::take(&mut self.markers);
        for (mut markers, sent_to) in markers {
            // Pending writes to a deleted topic must not reach a new one with the same name.
            let now_there = self.incarnations();
            markers.partitions.retain(|to| {
                let at = to.partition.0 as usize;
                self.partitions[at].exists && sent_to[at] == now_there[at]
            });
            if !markers.partitions.is_empty() && self.rng.percent(60) {
                self.stray_markers.push(markers);
            }
        }
        self.load();
    }

    pub(super) fn forget(&mut self, token: CoordinatorRequestId) {
        self.in_flight.remove(&token);
        self.verifications.remove(&token);
        for client in &mut self.clients {
            client.waits_for.take_if(|(of, _)| *of == token);
        }
    }

    pub(super) fn delete_or_create(&mut self) {
        let at = self.rng.below(PARTITIONS);
        let partition = &mut self.partitions[at];
        if partition.exists {
            partition.delete();
            // Pending writes to a deleted topic must not reach a new one with the same name.
            let deleted = topic_partition(at);
            for markers in &mut self.stray_markers {
                markers.partitions.retain(|to| *to != deleted);
            }
            self.stray_markers
                .retain(|markers| !markers.partitions.is_empty());
            self.note(CoverageEvent::Deleted);
        } else {
            partition.create();
        }
    }

    /// Sets an epoch near its maximum, as after 30,000 initialisations.
    pub(super) fn exhaust_an_epoch(&mut self) {
        let id = self.rng.below(IDS);
        let under_way = self.in_flight.len() + self.appends.len() + self.markers.len();
        let recorded = self.recorded.get(&name(id));
        let recorded = recorded.filter(|of| of.state.may_expire() && under_way == 0);
        let Some(of) = recorded.filter(|of| of.producer.epoch.0 < i16::MAX - 2) else {
            return;
        };
        let value = TransactionLogValue {
            producer_id: of.producer.id.0,
            producer_epoch: i16::MAX - 2,
            transaction_status: TransactionState::Empty.id(),
            transaction_partitions: None,
            transaction_last_update_timestamp_ms: self.clock().wall.0,
            transaction_start_timestamp_ms: -1,
            ..Default::default()
        };
        let mut encoder = WireEncoder::new();
        encoder.i16(0);
        value.encode(&mut encoder, 0).unwrap();
        let keys = self.log.iter().map(|record| &record.key);
        let mut keys = keys.filter(|bytes| key(bytes) == name(id));
        let key = keys.next_back().expect("a recorded id").clone();
        let value = Some(encoder.finish().bytes);
        self.log.push(CoordinatorRecord { key, value });
        // The client with the first epoch may still be active.
        let first = ProducerIdAndEpoch {
            epoch: ProducerEpoch(0),
            ..of.producer
        };
        let calls = [id, id].map(|client| (client, ProducerCall::Init(Some(first))));
        self.duplicate_calls.extend(calls);
        self.newest.remove(&id);
        self.fenced.retain(|(of, _)| *of != name(id));
        self.reload();
    }
}
