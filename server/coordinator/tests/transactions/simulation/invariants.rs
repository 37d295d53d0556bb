//! The invariants of the transaction coordinator.

use super::*;

impl TxnSimulation {
    /// Checks a new record: its state may follow the previous one, and completed steps are done.
    pub(super) fn learn(&mut self, record: &CoordinatorRecord) {
        let id = key(&record.key);
        let before = self.recorded.get(&id);
        let Some(value) = &record.value else {
            let may = before.is_none_or(|before| before.state.may_expire());
            assert!(may, "{id} was forgotten in the midst of a transaction");
            self.recorded.remove(&id);
            self.newest.retain(|of, _| name(*of) != id);
            self.fenced.retain(|(of, _)| *of != id);
            self.note(CoverageEvent::Expired);
            return;
        };
        let after = recorded(value);
        if before.is_none() {
            assert_eq!(
                after.state,
                TransactionState::Empty,
                "{id} is new: {after:?}"
            );
        }
        if let Some(before) = before {
            let repeats = after.state == before.state && after.producer == before.producer;
            assert!(
                repeats || after.state.may_follow(before.state),
                "{id}: {before:?} was followed by {after:?}"
            );
            if before.state == TransactionState::Ongoing && after.state == TransactionState::Ongoing
            {
                assert!(
                    before.partitions.is_subset(&after.partitions),
                    "{id} lost partitions"
                );
            }
            if before.state == TransactionState::Ongoing {
                assert_eq!(before.started_ms, after.started_ms, "{id} began once");
            }
            if before.state == TransactionState::Ongoing && before.producer != after.producer {
                let taken = after.producer.epoch.0 - before.producer.epoch.0;
                // A fence that has failed below level 2 has used an epoch too.
                assert!(
                    taken == 1 || (taken == 2 && self.has_version_2),
                    "{id} is fenced with one epoch: {after:?}"
                );
                self.fenced.push((id.clone(), before.producer));
            }
        }
        self.recorded.insert(id, after);
    }

    /// Checks that a marker matches a recorded decision.
    pub(super) fn require_a_recorded_decision(&self, markers: &TxnMarkersToWrite) {
        let of = self.recorded.values();
        let mut of = of.filter(|of| of.producer == markers.producer);
        let decided = of.next().expect("a recorded producer");
        let state = match markers.result {
            TransactionResult::Commit => TransactionState::PrepareCommit,
            TransactionResult::Abort => TransactionState::PrepareAbort,
        };
        assert_eq!(decided.state, state, "{markers:?}");
        let mut partitions = markers.partitions.iter();
        assert!(partitions.all(|partition| decided.partitions.contains(partition)));
    }

    /// Checks that an assigned producer is newer than all previous ones, or repeats its request.
    pub(super) fn require_a_newer_producer(
        &mut self,
        id: usize,
        call: &ProducerCall,
        given: ProducerIdAndEpoch,
    ) {
        assert_ne!(given.epoch.0, i16::MAX, "the last epoch is for markers");
        let before = self.newest.insert(id, given);
        if let Some(before) = before {
            if given.id != before.id {
                self.note(CoverageEvent::NewProducerId);
            }
            let newer =
                given.id > before.id || (given.id == before.id && given.epoch > before.epoch);
            let again = given == before && !matches!(call, ProducerCall::Init(None));
            assert!(newer || again, "{call:?} got {given:?} after {before:?}");
            // A producer that continues must be the newest one, not a fenced one.
            if let ProducerCall::Init(Some(expected)) = call {
                let is_fenced = self.fenced.contains(&(name(id), *expected)) && !self.has_version_2;
                assert!(
                    again || (before == *expected && !is_fenced),
                    "{expected:?} was replaced by {before:?}, and goes on as {given:?}"
                );
            }
        }
        assert!(
            !matches!(call, ProducerCall::EndOtherwise(..)),
            "both results were reported"
        );
        let recorded = &self.recorded[&name(id)];
        assert_eq!(recorded.next, given, "what is given is recorded");
    }

    /// Checks that a fenced producer is not served.
    pub(super) fn require_the_newest_producer(&self, id: usize, call: &ProducerCall) {
        let producer = match call {
            ProducerCall::Init(_) => return,
            ProducerCall::Add(producer, _)
            | ProducerCall::Verify(producer, _)
            | ProducerCall::End(producer, _)
            | ProducerCall::EndOtherwise(producer, _) => producer,
        };
        // At level 2 the epoch changes when the abort's append has ended. A verification does not wait for that.
        let is_aborting = self.has_version_2
            && matches!(call, ProducerCall::Verify(..))
            && self.recorded.get(&name(id)).map(|it| it.state)
                == Some(TransactionState::PrepareAbort);
        assert!(
            is_aborting || !self.fenced.contains(&(name(id), *producer)),
            "a fenced producer was served: {call:?}"
        );
        let newest = self.newest.get(&id);
        assert!(
            newest.is_none_or(|newest| newest == producer),
            "{newest:?} has replaced who was served: {call:?}"
        );
    }

    /// Checks that a write goes only to a partition in the transaction, which will get a marker.
    pub(super) fn require_an_open_transaction(&self, id: usize, write: &VerifiedBatch) {
        let recorded = &self.recorded[&name(id)];
        let part = recorded
            .partitions
            .contains(&topic_partition(write.partition));
        let open = matches!(
            recorded.state,
            TransactionState::Ongoing
                | TransactionState::PrepareCommit
                | TransactionState::PrepareAbort
        );
        assert!(part && open, "a write that would hang: {recorded:?}");
    }

    pub(super) fn require_that_no_request_waits(&self) {
        assert!(
            self.in_flight.is_empty(),
            "without a response: {:?}",
            self.in_flight
        );
    }

    pub(super) fn require_that_nothing_is_open(&self) {
        for (at, partition) in self.partitions.iter().enumerate() {
            assert!(!partition.has_open_transaction(), "partition {at} hangs");
        }
        for (id, of) in &self.recorded {
            assert!(of.state.may_expire(), "{id} is stuck: {of:?}");
        }
    }

    pub(super) fn require_that_every_id_can_be_used(&mut self) {
        for client in 0..IDS {
            let before = self.newest.get(&client).copied();
            let token = CoordinatorRequestId(self.next_token);
            self.next_token += 1;
            let call = ProducerCall::Init(None);
            self.in_flight
                .insert(token, (client, call.clone(), (client, u64::MAX)));
            self.clients[client].waits_for = Some((token, call));
            let (now, transactional_id) = (self.clock(), name(client));
            let request = TxnCoordinatorRequest::InitProducerId {
                transactional_id,
                timeout_ms: 1,
                expected: None,
            };
            self.call(|machine, out| machine.on_request(now, token, request, out));
            self.settle();
            let given = self.clients[client].producer;
            assert!(given.is_some() && given != before, "id {client} is stuck");
        }
    }

    /// Checks that the results sent to clients match the data.
    pub(super) fn require_results_to_match_the_data(&self) {
        for partition in &self.partitions {
            for (tag, outcome) in partition.outcomes() {
                let outcome = outcome.expect("nothing is open");
                if let Some(reported) = self.reported.get(&tag) {
                    assert_eq!(outcome, *reported, "transaction {tag:?}");
                }
            }
        }
    }
}

fn recorded(bytes: &[u8]) -> RecordedTxnMetadata {
    let version = bytes[1].into();
    let value = TransactionLogValue::decode(&mut WireDecoder::new(&bytes[2..]), version).unwrap();
    let producer = |id: i64, epoch: i16| ProducerIdAndEpoch {
        id: id.into(),
        epoch: epoch.into(),
    };
    let topics = value.transaction_partitions.into_iter().flatten();
    let indexes = topics.flat_map(|topic| topic.partition_ids);
    RecordedTxnMetadata {
        producer: producer(value.producer_id, value.producer_epoch),
        next: match value.next_producer_id {
            -1 => producer(value.producer_id, value.producer_epoch),
            next => producer(next, 0),
        },
        state: TransactionState::of_id(value.transaction_status).unwrap(),
        partitions: indexes
            .map(|index| topic_partition(index as usize))
            .collect(),
        started_ms: value.transaction_start_timestamp_ms,
    }
}
