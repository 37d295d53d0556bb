//! Timeouts of transactions, and expiry of ids.

use super::*;

#[test]
fn transactions_time_out_and_fence_their_producer() {
    let mut harness = Harness::new();
    let producer = harness.ongoing();
    harness.later(i64::from(TIMEOUT_MS));
    assert!(harness.appends.is_empty(), "the timeout is not reached yet");
    harness.later(CHECK_MS - 1);
    assert!(
        harness.appends.is_empty(),
        "timeouts are checked periodically"
    );
    harness.later(1);
    harness.appended(Ok(()));
    let markers = harness.marked(ErrorCode::None);
    assert_eq!(markers.result, Abort);
    assert_eq!(markers.producer, with_epoch(producer, 1));
    harness.settle();
    assert_eq!(harness.state(), TransactionState::CompleteAbort);
    let late = harness.done(end(producer, Commit));
    assert_eq!(late, rejected(ErrorCode::ProducerFenced));
    let back = harness.init(Some(producer));
    assert_eq!(back, rejected(ErrorCode::ProducerFenced));
}

#[test]
fn timeouts_continue_after_a_reload() {
    let mut harness = Harness::new();
    harness.ongoing();
    harness.now += i64::from(TIMEOUT_MS) + 1;
    let mut harness = harness.reloaded();
    harness.later(CHECK_MS);
    harness.settle();
    assert_eq!(harness.state(), TransactionState::CompleteAbort);
}

#[test]
fn setting_the_wall_clock_does_not_affect_timeouts() {
    const YEAR_MS: i64 = 365 * 24 * 3_600_000;
    for set_by_ms in [YEAR_MS, -YEAR_MS] {
        let mut harness = Harness::new();
        harness.ongoing();
        harness.now.wall += set_by_ms;
        harness.later(i64::from(TIMEOUT_MS));
        assert!(harness.appends.is_empty(), "the timeout is not reached");
        harness.later(CHECK_MS);
        harness.settle();
        assert_eq!(harness.state(), TransactionState::CompleteAbort);
        harness.now.wall += set_by_ms;
        harness.later(EXPIRATION_MS / 2);
        assert_eq!(
            harness.machine.transactions.len(),
            1,
            "the id was used recently"
        );
    }
    let mut harness = Harness::new();
    harness.now.wall += YEAR_MS;
    harness.ongoing();
    harness.now.wall += -YEAR_MS;
    let mut harness = harness.reloaded();
    harness.later(i64::from(TIMEOUT_MS) + CHECK_MS);
    harness.settle();
    assert_eq!(
        harness.state(),
        TransactionState::CompleteAbort,
        "despite a start time in the future"
    );
}

#[test]
fn unrecorded_timeouts_are_retried() {
    let mut harness = Harness::new();
    let producer = harness.ongoing();
    harness.later(i64::from(TIMEOUT_MS) + CHECK_MS);
    harness.appended(Err(ErrorCode::KafkaStorageError));
    assert_eq!(harness.state(), TransactionState::Ongoing);
    harness.later(CHECK_MS);
    harness.appended(Ok(()));
    let markers = harness.marked(ErrorCode::None);
    assert_eq!(
        markers.producer,
        with_epoch(producer, 1),
        "the retry uses the same epoch"
    );
}

#[test]
fn timeouts_do_not_override_decisions() {
    let mut harness = Harness::new();
    let producer = harness.ongoing();
    harness.ask(end(producer, Commit));
    harness.later(i64::from(TIMEOUT_MS) + CHECK_MS);
    assert_eq!(harness.appends.len(), 1);
    harness.settle();
    assert_eq!(harness.state(), TransactionState::CompleteCommit);
}

#[test]
fn unused_ids_expire_in_limited_batches() {
    let mut harness = Harness::new();
    harness.ongoing();
    for n in 0..20 {
        let request = TxnCoordinatorRequest::InitProducerId {
            transactional_id: format!("unused {n} {}", "x".repeat(100)).into(),
            timeout_ms: 1,
            expected: None,
        };
        assert!(matches!(
            harness.done(request),
            TxnCoordinatorResponse::Producer(_)
        ));
    }
    harness.later(EXPIRATION_MS - 1);
    harness.settle(); // The transaction times out.
    assert_eq!(harness.machine.transactions.len(), 21);
    harness.later(100_000);
    assert!(harness.appends.len() > 2);
    for append in &harness.appends {
        let bytes: usize = append.records.iter().map(|record| record.key.len()).sum();
        assert!(bytes < settings().batch_bytes_max && !append.records.is_empty());
        assert!(append.records.iter().all(|record| record.value.is_none()));
    }
    let failed = harness.appends[0].records.len();
    harness.appended(Err(ErrorCode::NotEnoughReplicas));
    harness.settle();
    assert_eq!(harness.machine.transactions.len(), 1 + failed);
    assert_eq!(harness.reloaded().machine.transactions.len(), 1 + failed);
    harness.later(100_000);
    harness.settle();
    assert_eq!(harness.machine.transactions.len(), 1);
    harness.later(EXPIRATION_MS);
    harness.settle();
    assert_eq!(harness.machine.transactions.len(), 0, "the id has expired");
    assert_eq!(harness.machine.next_deadline(), None);
}

#[test]
fn expiring_ids_cannot_be_used() {
    let mut harness = Harness::new();
    let producer = harness.producer();
    harness.later(EXPIRATION_MS);
    let token = harness.ask(add(producer, &[0]));
    let response = harness.response_to(token);
    assert_eq!(response, Some(rejected(ErrorCode::ConcurrentTransactions)));
    harness.appended(Ok(()));
    let response = harness.done(add(producer, &[0]));
    assert_eq!(response, rejected(ErrorCode::InvalidProducerIdMapping));
}

#[test]
fn deadlines_always_advance() {
    let mut harness = Harness::new();
    assert_eq!(harness.machine.next_deadline(), None);
    harness.ongoing();
    for _ in 0..50 {
        let at = harness.machine.next_deadline().unwrap();
        let wait = (at - harness.now.elapsed).max(0);
        harness.later(wait);
        assert!(harness.machine.next_deadline().unwrap() > harness.now.elapsed);
        harness.settle();
    }
}
