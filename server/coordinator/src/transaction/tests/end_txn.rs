//! EndTxn and markers, also across reloads.

use super::*;

#[test]
fn a_transaction_ends_in_three_steps() {
    for (result, prepared, complete) in [
        (
            Commit,
            TransactionState::PrepareCommit,
            TransactionState::CompleteCommit,
        ),
        (
            Abort,
            TransactionState::PrepareAbort,
            TransactionState::CompleteAbort,
        ),
    ] {
        let mut harness = Harness::new();
        let producer = harness.ongoing();
        assert_eq!(
            harness.done(add(producer, &[3])),
            TxnCoordinatorResponse::Done
        );
        let token = harness.ask(end(producer, result));
        assert_eq!(harness.response_to(token), None);
        assert!(
            harness.markers.is_empty(),
            "the decision is not recorded yet"
        );
        harness.appended(Ok(()));
        assert_eq!(
            harness.response_to(token),
            Some(TxnCoordinatorResponse::Done)
        );
        assert_eq!(harness.state_now(), prepared);
        let markers = harness.marked(ErrorCode::None);
        assert_eq!(markers.producer, producer);
        assert_eq!(markers.result, result);
        assert_eq!(markers.coordinator_epoch, LeaderEpoch(5));
        let expected: Vec<_> = partitions(&[0, 3]).into_iter().collect();
        assert_eq!(markers.partitions, expected);
        assert_eq!(harness.state_now(), prepared, "its end is not recorded yet");
        harness.settle();
        assert_eq!(harness.state_now(), complete);
        assert_eq!(harness.reloaded().state_now(), complete);
    }
}

#[test]
fn repeated_ends_are_confirmed_and_conflicting_ones_refused() {
    for (result, other) in [(Commit, Abort), (Abort, Commit)] {
        let mut harness = Harness::new();
        let producer = harness.producer();
        let response = harness.done(end(producer, result));
        assert_eq!(
            response,
            rejected(ErrorCode::InvalidTxnState),
            "no transaction is open"
        );
        assert_eq!(
            harness.done(add(producer, &[0])),
            TxnCoordinatorResponse::Done
        );
        harness.ask(end(producer, result));
        for end_again in [end(producer, result), end(producer, other)] {
            let token = harness.ask(end_again);
            let response = harness.response_to(token);
            assert_eq!(response, Some(rejected(ErrorCode::ConcurrentTransactions)));
        }
        harness.appended(Ok(()));
        for request in [
            end(producer, result),
            end(producer, other),
            add(producer, &[1]),
            verify(producer, &[0]),
        ] {
            let token = harness.ask(request);
            let response = harness.response_to(token);
            assert_eq!(response, Some(rejected(ErrorCode::ConcurrentTransactions)));
        }
        harness.settle();
        assert_eq!(
            harness.done(end(producer, result)),
            TxnCoordinatorResponse::Done
        );
        let response = harness.done(end(producer, other));
        assert_eq!(response, rejected(ErrorCode::InvalidTxnState));
        assert_eq!(
            harness.done(add(producer, &[1])),
            TxnCoordinatorResponse::Done,
            "the next transaction"
        );
        assert_eq!(harness.state_now(), TransactionState::Ongoing);
    }
}

#[test]
fn unrecorded_decisions_have_no_effect() {
    let mut harness = Harness::new();
    let producer = harness.ongoing();
    for (error, expected) in [
        (
            ErrorCode::NotEnoughReplicas,
            ErrorCode::CoordinatorNotAvailable,
        ),
        (ErrorCode::KafkaStorageError, ErrorCode::NotCoordinator),
        (ErrorCode::MessageTooLarge, ErrorCode::UnknownServerError),
        (ErrorCode::InvalidRecord, ErrorCode::InvalidRecord),
    ] {
        let token = harness.ask(end(producer, Commit));
        harness.appended(Err(error));
        assert_eq!(harness.response_to(token), Some(rejected(expected)));
        assert_eq!(harness.state_now(), TransactionState::Ongoing);
    }
    assert_eq!(
        harness.done(end(producer, Abort)),
        TxnCoordinatorResponse::Done
    );
}

#[test]
fn decisions_that_may_be_recorded_are_retried() {
    let mut harness = Harness::new();
    let producer = harness.ongoing();
    let token = harness.ask(end(producer, Commit));
    harness.appended(Err(ErrorCode::RequestTimedOut));
    let response = harness.response_to(token);
    assert_eq!(response, Some(rejected(ErrorCode::CoordinatorNotAvailable)));
    let other = harness.ask(end(producer, Abort));
    let response = harness.response_to(other);
    assert_eq!(response, Some(rejected(ErrorCode::ConcurrentTransactions)));
    let at = harness.machine.next_deadline().unwrap();
    assert!(at <= harness.now.elapsed + 1_000);
    harness.later(at - harness.now.elapsed);
    harness.settle();
    assert_eq!(harness.state_now(), TransactionState::CompleteCommit);
}

#[test]
fn failed_markers_are_retried() {
    let mut harness = Harness::new();
    let producer = harness.ongoing();
    assert_eq!(
        harness.done(add(producer, &[1, 2, 3])),
        TxnCoordinatorResponse::Done
    );
    harness.ask(end(producer, Commit));
    harness.appended(Ok(()));
    let markers = harness.markers.remove(0);
    let errors = [
        ErrorCode::None,
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::KafkaStorageError,
    ];
    let results = markers.partitions.into_iter().zip(errors).collect();
    let now = harness.now;
    harness.call(|machine, out| machine.on_markers(now, markers.id, results, out));
    assert!(harness.markers.is_empty(), "retried after a delay");
    harness.later(100);
    let again = harness.marked(ErrorCode::None);
    let expected: Vec<_> = partitions(&[1, 3]).into_iter().collect();
    assert_eq!(again.partitions, expected);
    harness.settle();
    assert_eq!(harness.state_now(), TransactionState::CompleteCommit);
}

#[test]
fn transaction_end_is_retried_until_recorded() {
    let mut harness = Harness::new();
    let producer = harness.ongoing();
    harness.ask(end(producer, Commit));
    harness.appended(Ok(()));
    harness.marked(ErrorCode::None);
    for error in [ErrorCode::KafkaStorageError, ErrorCode::NotEnoughReplicas] {
        harness.appended(Err(error));
        assert!(harness.appends.is_empty(), "retried after a delay");
        harness.later(100);
    }
    harness.appended(Ok(()));
    assert_eq!(harness.state_now(), TransactionState::CompleteCommit);
    assert_eq!(harness.producer(), with_epoch(producer, 1));
}

#[test]
fn a_newer_coordinator_takes_over_a_transaction() {
    for error in [
        ErrorCode::TransactionCoordinatorFenced,
        ErrorCode::InvalidProducerEpoch,
    ] {
        let mut harness = Harness::new();
        let producer = harness.ongoing();
        harness.ask(end(producer, Commit));
        harness.appended(Ok(()));
        harness.marked(error);
        harness.later(1_000_000);
        assert!(harness.markers.is_empty() && harness.appends.is_empty());
        let mut later = harness.reloaded();
        later.settle();
        assert_eq!(later.state_now(), TransactionState::CompleteCommit);
    }
}

#[test]
fn decisions_are_completed_after_a_reload() {
    for (result, complete) in [
        (Commit, TransactionState::CompleteCommit),
        (Abort, TransactionState::CompleteAbort),
    ] {
        let mut harness = Harness::new();
        let producer = harness.ongoing();
        harness.ask(end(producer, result));
        harness.appended(Ok(()));
        let mut harness = harness.reloaded();
        assert_eq!(harness.markers[0].result, result);
        assert_eq!(harness.markers[0].producer, producer);
        harness.settle();
        assert_eq!(harness.state_now(), complete);
    }
}

#[test]
fn waiting_requests_get_a_response_on_unload() {
    let mut harness = Harness::new();
    let producer = harness.ongoing();
    let ending = harness.ask(end(producer, Commit));
    let other = harness.ask(TxnCoordinatorRequest::InitProducerId {
        transactional_id: "other".into(),
        timeout_ms: 1,
        expected: None,
    });
    harness.call(|machine, out| machine.on_unload(out));
    for token in [ending, other] {
        let response = harness.response_to(token);
        assert_eq!(response, Some(rejected(ErrorCode::NotCoordinator)));
    }
    assert!(harness.responses.is_empty());
}

impl Harness {
    /// The state, without finishing appends first.
    fn state_now(&mut self) -> TransactionState {
        let (appends, markers) = (self.appends.len(), self.markers.len());
        let token = self.ask(TxnCoordinatorRequest::Describe("id".into()));
        assert_eq!((appends, markers), (self.appends.len(), self.markers.len()));
        match self.response_to(token) {
            Some(TxnCoordinatorResponse::Described(of)) => {
                TransactionState::of_name(&of.transaction_state).unwrap()
            }
            other => panic!("{other:?}"),
        }
    }
}
