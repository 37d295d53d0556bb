//! InitProducerId: ids, epochs, fencing.

use super::*;

#[test]
fn each_initialisation_gets_a_new_epoch() {
    let mut harness = Harness::new();
    let first = harness.producer();
    assert_eq!(
        (first.id, first.epoch),
        (ProducerId(1_000), ProducerEpoch(0))
    );
    let second = harness.producer();
    assert_eq!(second, with_epoch(first, 1));
    let third = harness.reloaded().producer();
    assert_eq!(third, with_epoch(first, 2));
}

#[test]
fn invalid_timeouts_are_refused() {
    let mut harness = Harness::new();
    for timeout_ms in [0, -1, 900_001, i32::MAX] {
        let response = harness.done(init_with(None, timeout_ms));
        assert_eq!(response, rejected(ErrorCode::InvalidTransactionTimeout));
    }
    assert!(matches!(
        harness.done(init_with(None, 900_000)),
        TxnCoordinatorResponse::Producer(_)
    ));
    let empty = TxnCoordinatorRequest::InitProducerId {
        transactional_id: "".into(),
        timeout_ms: 1,
        expected: None,
    };
    assert_eq!(harness.done(empty), rejected(ErrorCode::InvalidRequest));
}

#[test]
fn changes_take_effect_once_recorded() {
    let mut harness = Harness::new();
    let first = harness.ask(init(None));
    assert_eq!(harness.response_to(first), None);
    let other = harness.ask(init(None));
    let response = harness.response_to(other);
    assert_eq!(response, Some(rejected(ErrorCode::ConcurrentTransactions)));
    harness.appended(Err(ErrorCode::NotEnoughReplicas));
    let response = harness.response_to(first);
    assert_eq!(response, Some(rejected(ErrorCode::CoordinatorNotAvailable)));
    assert_eq!(
        harness.producer().epoch,
        ProducerEpoch(0),
        "the epoch was not assigned"
    );
}

#[test]
fn a_producer_can_continue_after_an_error() {
    let mut harness = Harness::new();
    let first = harness.producer();
    let second = harness.init(Some(first));
    assert_eq!(
        second,
        TxnCoordinatorResponse::Producer(with_epoch(first, 1))
    );
    let again = harness.init(Some(first));
    assert_eq!(again, second, "a repeated request gets the same epoch");
    let third = harness.init(Some(with_epoch(first, 1)));
    assert_eq!(
        third,
        TxnCoordinatorResponse::Producer(with_epoch(first, 2))
    );
    let late = harness.init(Some(first));
    assert_eq!(late, rejected(ErrorCode::ProducerFenced));
}

#[test]
fn a_fenced_producer_cannot_continue() {
    let mut harness = Harness::new();
    let first = harness.producer();
    harness.producer();
    let response = harness.init(Some(first));
    assert_eq!(response, rejected(ErrorCode::ProducerFenced));
    let stranger = ProducerIdAndEpoch {
        id: ProducerId(7),
        epoch: ProducerEpoch(1),
    };
    let response = harness.init(Some(stranger));
    assert_eq!(response, rejected(ErrorCode::ProducerFenced));
}

#[test]
fn expired_ids_accept_any_producer() {
    let mut harness = Harness::new();
    let stranger = ProducerIdAndEpoch {
        id: ProducerId(7),
        epoch: ProducerEpoch(31),
    };
    let given = harness.init(Some(stranger));
    let expected = ProducerIdAndEpoch {
        id: ProducerId(1_000),
        epoch: ProducerEpoch(0),
    };
    assert_eq!(given, TxnCoordinatorResponse::Producer(expected));
}

#[test]
fn the_previous_producers_transaction_is_aborted() {
    let mut harness = Harness::new();
    let zombie = harness.ongoing();
    let token = harness.ask(init(None));
    let late = harness.ask(end(zombie, Commit));
    let response = harness.response_to(late);
    assert_eq!(response, Some(rejected(ErrorCode::ProducerFenced)));
    harness.appended(Ok(()));
    let response = harness.response_to(token);
    assert_eq!(response, Some(rejected(ErrorCode::ConcurrentTransactions)));
    let markers = harness.marked(ErrorCode::None);
    assert_eq!(markers.producer, with_epoch(zombie, 1));
    assert_eq!(markers.result, Abort);
    let waits = harness.ask(init(None));
    let response = harness.response_to(waits);
    assert_eq!(response, Some(rejected(ErrorCode::ConcurrentTransactions)));
    harness.settle();
    assert_eq!(harness.producer(), with_epoch(zombie, 2));
    for request in [add(zombie, &[0]), end(zombie, Commit), verify(zombie, &[0])] {
        assert_eq!(harness.done(request), rejected(ErrorCode::ProducerFenced));
    }
}

#[test]
fn failed_fencing_uses_no_further_epoch() {
    let mut harness = Harness::new();
    let zombie = harness.ongoing();
    for _ in 0..3 {
        let token = harness.ask(init(None));
        harness.appended(Err(ErrorCode::NotEnoughReplicas));
        let response = harness.response_to(token);
        assert_eq!(response, Some(rejected(ErrorCode::CoordinatorNotAvailable)));
    }
    let late = harness.done(add(zombie, &[1]));
    assert_eq!(late, rejected(ErrorCode::ProducerFenced));
    harness.ask(init(None));
    harness.appended(Ok(()));
    let markers = harness.marked(ErrorCode::None);
    assert_eq!(markers.producer, with_epoch(zombie, 1));
    harness.settle();
    let next = harness.ongoing();
    assert_eq!(next, with_epoch(zombie, 2));
    harness.ask(init(None));
    harness.appended(Ok(()));
    let markers = harness.marked(ErrorCode::None);
    assert_eq!(markers.producer, with_epoch(zombie, 3));
}

#[test]
fn exhausted_epochs_get_a_new_producer_id() {
    let mut harness = Harness::new();
    let last = harness.exhausted();
    assert_eq!(last.epoch, ProducerEpoch(i16::MAX - 1));
    let next = ProducerIdAndEpoch {
        id: ProducerId(1_001),
        epoch: ProducerEpoch(0),
    };
    assert_eq!(
        harness.init(Some(last)),
        TxnCoordinatorResponse::Producer(next)
    );
    let again = harness.init(Some(last));
    assert_eq!(
        again,
        TxnCoordinatorResponse::Producer(next),
        "a repeated request gets the same id"
    );
    let response = harness.done(add(last, &[0]));
    assert_eq!(response, rejected(ErrorCode::InvalidProducerIdMapping));
}

#[test]
fn the_last_epoch_can_be_fenced() {
    let mut harness = Harness::new();
    let last = harness.exhausted();
    assert_eq!(harness.done(add(last, &[0])), TxnCoordinatorResponse::Done);
    let response = harness.init(None);
    assert_eq!(response, rejected(ErrorCode::ConcurrentTransactions));
    let next = harness.producer();
    assert_ne!(next.id, last.id);
    assert_eq!(next.epoch, ProducerEpoch(0));
}

#[test]
fn an_unassigned_epoch_can_be_fenced() {
    let mut harness = Harness::new();
    let last = harness.exhausted();
    assert_eq!(harness.done(add(last, &[0])), TxnCoordinatorResponse::Done);
    let response = harness.init(None);
    assert_eq!(response, rejected(ErrorCode::ConcurrentTransactions));
    let guessed = ProducerIdAndEpoch {
        epoch: ProducerEpoch(i16::MAX),
        ..last
    };
    assert_eq!(
        harness.done(add(guessed, &[0])),
        TxnCoordinatorResponse::Done
    );
    let response = harness.init(None);
    assert_eq!(response, rejected(ErrorCode::ConcurrentTransactions));
    let next = harness.producer();
    assert_ne!(next.id, last.id);
    assert_eq!(
        harness.done(add(guessed, &[0])),
        rejected(ErrorCode::InvalidProducerIdMapping)
    );
}

#[test]
fn a_missing_producer_id_fails_the_request() {
    let mut harness = Harness::new();
    let (now, token) = (harness.now, CoordinatorRequestId(99));
    let mut out = Vec::new();
    harness.machine.on_request(now, token, init(None), &mut out);
    assert!(matches!(
        out.pop(),
        Some(CoordinatorAction::Effect(TxnCoordinatorEffect::ProducerId(of))) if of == token
    ));
    let error = ErrorCode::CoordinatorLoadInProgress;
    harness
        .machine
        .on_producer_id(now, token, Err(error), &mut out);
    assert!(matches!(
        out.pop(),
        Some(CoordinatorAction::Response(of, TxnCoordinatorResponse::Rejected(expected))) if of == token && expected == error
    ));
    assert_eq!(harness.producer().epoch, ProducerEpoch(0));
}
