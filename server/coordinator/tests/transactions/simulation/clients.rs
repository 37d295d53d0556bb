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
        if matches!(call, ProducerCall::Init(Some(_))) && self.rng.percent(50) {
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
        let tag = (client, self.clients[client].transactions);
        self.in_flight.insert(token, (client, call, tag));
        let now = self.clock();
        self.call(|machine, out| machine.on_request(now, token, request, out));
    }

    /// Delivers a duplicate request, whose response is ignored.
    pub(super) fn deliver_duplicate_request(&mut self) {
        if !self.duplicate_calls.is_empty() {
            let at = self.rng.below(self.duplicate_calls.len());
            let (client, call) = self.duplicate_calls.swap_remove(at);
            let token = self.new_token();
            let request = self.request_of(client, token, &call);
            let request = request.expect("an initialisation is always a request");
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
        let tag = (client, self.clients[client].transactions);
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
            },
            ProducerCall::Verify(producer, index) => {
                let partition = &mut self.partitions[*index];
                let verification = VerifiedBatch {
                    client,
                    producer: *producer,
                    partition: *index,
                    incarnation: partition.incarnation,
                    guard: partition.begin_verification(producer.id),
                    tag,
                };
                if verification.guard.is_none() {
                    // Such a partition cannot detect that its open transaction is the previous one,
                    // whose marker is pending. Only a client that violates the protocol causes
                    // this.
                    if self.clients[client].added.contains(index) {
                        self.verified.push(verification);
                    }
                    return None;
                }
                self.verifications.insert(token, verification);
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
                return;
            }
            TxnCoordinatorResponse::Done | TxnCoordinatorResponse::Verified(_) => {}
            TxnCoordinatorResponse::Described(_) | TxnCoordinatorResponse::Listed(_) => {
                unreachable!("never requested")
            }
        }
        self.require_the_newest_producer(id, &call);
        match (call, response) {
            (ProducerCall::End(_, result), TxnCoordinatorResponse::Done) => {
                self.note(match result {
                    TransactionResult::Commit => CoverageEvent::Committed,
                    TransactionResult::Abort => CoverageEvent::Aborted,
                });
                let before = self.reported.insert(tag, result);
                assert!(
                    before.is_none_or(|before| before == result),
                    "both results were reported"
                );
                if waits.is_some() {
                    self.clients[client].begin_another();
                    self.clients[client].ended = Some(result);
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
        assert!(
            newest.is_none_or(|newest| *newest == write.producer),
            "a producer that was replaced by {newest:?} wrote: {:?}",
            write.producer
        );
        self.require_an_open_transaction(id, &write);
    }
}
