//! The requests of clients, and their handling of responses.

use super::*;

impl TxnSimulation {
    pub(super) fn send_client_request(&mut self) {
        let client = self.rng.below(CLIENTS);
        if self.clients[client].waits_for.is_some() {
            return;
        }
        let Some(call) = self.clients[client].next(&mut self.rng, PARTITIONS) else {
            return;
        };
        if matches!(call, ProducerCall::End(..))
            && self.verified.iter().any(|of| of.client == client)
        {
            return; // It ends a transaction only after all its writes.
        }
        // Only version 2 can tell a late end from that of the next transaction.
        let is_new_end =
            matches!(call, ProducerCall::End(..)) && self.clients[client].version.bumps_epoch();
        if (is_new_end || matches!(call, ProducerCall::Init(Some(_)))) && self.rng.percent(50) {
            self.duplicate_calls.push((client, call.clone()));
        }
        let token = self.new_token();
        if let Some(request) = self.request_of(client, token, &call) {
            self.clients[client].waits_for = Some((token, call.clone()));
            self.submit(token, (client, call), request);
        }
    }

    pub(super) fn new_token(&mut self) -> CoordinatorRequestId {
        self.next_token += 1;
        CoordinatorRequestId(self.next_token)
    }

    pub(super) fn submit(
        &mut self,
        token: CoordinatorRequestId,
        (client, call): (usize, ProducerCall),
        request: TxnCoordinatorRequest,
    ) {
        let tag = self.tag_of(client, &call);
        self.in_flight.insert(token, (client, call, tag));
        let now = self.clock();
        self.call(|machine, out| machine.on_request(now, token, request, out));
    }

    /// With version 2 a transaction is known by its epoch, also in a late request.
    fn tag_of(&self, client: usize, call: &ProducerCall) -> TransactionTag {
        match call {
            ProducerCall::Verify(of, _) | ProducerCall::End(of, _)
                if self.clients[client].version.bumps_epoch() =>
            {
                (client, (of.id.0 as u64) << 16 | of.epoch.0 as u64)
            }
            _ => (client, self.clients[client].transactions),
        }
    }

    /// Delivers a duplicate request, whose response is ignored.
    pub(super) fn deliver_duplicate_request(&mut self) {
        if !self.duplicate_calls.is_empty() {
            let at = self.rng.below(self.duplicate_calls.len());
            let (client, call) = self.duplicate_calls.swap_remove(at);
            let token = self.new_token();
            let request = self.request_of(client, token, &call);
            let request = request.expect("only a write may need no request");
            self.submit(token, (client, call), request);
            self.note(CoverageEvent::AskedTwice);
        }
    }

    /// The request for the coordinator; `None` if a partition already knows the transaction.
    pub(super) fn request_of(
        &mut self,
        client: usize,
        token: CoordinatorRequestId,
        call: &ProducerCall,
    ) -> Option<TxnCoordinatorRequest> {
        let (tag, version) = (self.tag_of(client, call), self.clients[client].version);
        let transactional_id = name(id_of(client));
        Some(match call {
            ProducerCall::Init(expected) => TxnCoordinatorRequest::InitProducerId {
                transactional_id,
                timeout_ms: TIMEOUT_MS,
                expected: *expected,
            },
            ProducerCall::Add(producer, indexes) => TxnCoordinatorRequest::AddPartitions {
                transactional_id,
                producer: *producer,
                partitions: indexes.iter().copied().map(topic_partition).collect(),
                version,
                wait_ms_max: 0,
            },
            ProducerCall::Verify(producer, index) => {
                let partition = &mut self.partitions[*index];
                let verification = VerifiedBatch {
                    client,
                    producer: *producer,
                    partition: *index,
                    incarnation: partition.incarnation,
                    guard: partition.begin_verification(*producer, version),
                    tag,
                };
                if verification.guard.is_none() {
                    // Such a partition cannot detect that its open transaction is the previous one,
                    // whose marker is pending. Only a client that violates the protocol causes
                    // this.
                    if version.bumps_epoch() || self.clients[client].added.contains(index) {
                        self.verified.push(verification);
                    }
                    return None;
                }
                self.verifications.insert(token, verification);
                if version.bumps_epoch() {
                    return Some(TxnCoordinatorRequest::AddPartitions {
                        transactional_id,
                        producer: *producer,
                        partitions: [topic_partition(*index)].into(),
                        version,
                        wait_ms_max: 100,
                    });
                }
                TxnCoordinatorRequest::VerifyPartitions {
                    transactional_id,
                    producer: *producer,
                    partitions: [topic_partition(*index)].into(),
                }
            }
            ProducerCall::End(producer, result) | ProducerCall::EndOtherwise(producer, result) => {
                TxnCoordinatorRequest::EndTransaction {
                    transactional_id,
                    producer: *producer,
                    result: *result,
                    version,
                }
            }
        })
    }

    pub(super) fn give_up_waiting(&mut self) {
        let client = self.rng.below(CLIENTS);
        self.clients[client].waits_for = None;
    }

    pub(super) fn responded(
        &mut self,
        token: CoordinatorRequestId,
        response: TxnCoordinatorResponse,
    ) {
        let (client, call, tag) = self.in_flight.remove(&token).expect("one response");
        let id = id_of(client);
        let verification = self.verifications.remove(&token);
        let waits = self.clients[client]
            .waits_for
            .take_if(|(of, _)| *of == token);
        match response {
            TxnCoordinatorResponse::Rejected(error) => {
                if error == ErrorCode::ProducerFenced {
                    self.note(CoverageEvent::Fenced);
                }
                if waits.is_some() {
                    self.clients[client].rejected(&call, error);
                }
                return;
            }
            TxnCoordinatorResponse::Producer(given) => {
                self.require_a_newer_producer(id, &call, given);
                if waits.is_some() {
                    self.clients[client].begin_another();
                    self.clients[client].producer = Some(given);
                }
                if let ProducerCall::End(producer, result) = call {
                    self.note(match given.id == producer.id {
                        true => CoverageEvent::NextEpoch,
                        false => CoverageEvent::NextProducerId,
                    });
                    self.report(tag, result);
                    if waits.is_some() {
                        self.clients[client].ended = Some((producer, result));
                    }
                }
                return;
            }
            TxnCoordinatorResponse::Done | TxnCoordinatorResponse::Verified(_) => {}
            TxnCoordinatorResponse::Described(_) | TxnCoordinatorResponse::Listed(_) => {
                unreachable!("never requested")
            }
        }
        self.require_the_newest_producer(id, &call);
        match (call, response) {
            (ProducerCall::End(producer, result), TxnCoordinatorResponse::Done) => {
                self.report(tag, result);
                if waits.is_some() {
                    self.clients[client].begin_another();
                    self.clients[client].ended = Some((producer, result));
                }
            }
            (ProducerCall::EndOtherwise(..), TxnCoordinatorResponse::Done) => {
                panic!("both results were reported: {tag:?}")
            }
            (ProducerCall::Add(_, added), TxnCoordinatorResponse::Done) => {
                if waits.is_some() {
                    self.clients[client].added.extend(added);
                }
            }
            (ProducerCall::Verify(..), TxnCoordinatorResponse::Done) => {
                self.verified
                    .push(verification.expect("a started verification"));
            }
            (ProducerCall::Verify(..), TxnCoordinatorResponse::Verified(of)) => {
                let verification = verification.expect("a started verification");
                if of[0].1 == ErrorCode::None {
                    self.verified.push(verification);
                } else {
                    assert_eq!(of[0].1, ErrorCode::TransactionAbortable);
                    let known = self.clients[client].added.contains(&verification.partition);
                    assert!(!known || waits.is_none(), "what was added is part of it");
                }
            }
            (call, response) => panic!("{call:?} got the response {response:?}"),
        }
    }

    fn report(&mut self, tag: TransactionTag, result: TransactionResult) {
        self.note(match result {
            TransactionResult::Commit => CoverageEvent::Committed,
            TransactionResult::Abort => CoverageEvent::Aborted,
        });
        let before = self.reported.insert(tag, result);
        assert!(
            before.is_none_or(|before| before == result),
            "both results were reported"
        );
    }

    pub(super) fn write_what_was_verified(&mut self) {
        if self.verified.is_empty() {
            return;
        }
        let at = self.rng.below(self.verified.len());
        let write = self.verified.swap_remove(at);
        let id = id_of(write.client);
        let partition = &mut self.partitions[write.partition];
        if !partition.exists || partition.incarnation != write.incarnation {
            return;
        }
        if !partition.write(write.producer, write.guard, write.tag) {
            return self.note(CoverageEvent::WriteRejected);
        }
        self.note(CoverageEvent::Written);
        let newest = self.newest.get(&id);
        // With version 2 the response to an end may overtake its markers.
        let recorded = &self.recorded[&name(id)];
        let is_ending = recorded.state == TransactionState::PrepareAbort
            || recorded.state == TransactionState::PrepareCommit;
        let is_ending = is_ending && newest == Some(&recorded.next);
        assert!(
            is_ending || newest.is_none_or(|newest| *newest == write.producer),
            "a producer that was replaced by {newest:?} wrote: {:?}",
            write.producer
        );
        self.require_an_open_transaction(id, &write);
    }
}
