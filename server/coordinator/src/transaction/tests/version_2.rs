//! Transactions of version 2: an epoch for each, new producer ids, held requests, levels.

use protocol::error::ErrorCode::{
    ConcurrentTransactions, InvalidProducerIdMapping, InvalidTxnState, ProducerFenced,
};

use super::super::held::HELD_PER_ID_MAX;
use super::TxnCoordinatorResponse::{Done, Producer};
use super::*;

const WAIT_MS: i64 = 100;
/// The producer that follows [`Harness::exhausted`].
const FRESH: ProducerIdAndEpoch = ProducerIdAndEpoch {
    id: ProducerId(1_001),
    epoch: ProducerEpoch(0),
};

fn at_level_2() -> Harness {
    let mut harness = Harness::new();
    harness.machine.set_level(V2);
    harness
}

fn add_2(producer: ProducerIdAndEpoch, indexes: &[i32]) -> TxnCoordinatorRequest {
    TxnCoordinatorRequest::AddPartitions {
        transactional_id: "id".into(),
        producer,
        partitions: partitions(indexes),
        version: V2,
        wait_ms_max: WAIT_MS,
    }
}

fn end_2(producer: ProducerIdAndEpoch, result: TransactionResult) -> TxnCoordinatorRequest {
    TxnCoordinatorRequest::EndTransaction {
        transactional_id: "id".into(),
        producer,
        result,
        version: V2,
    }
}

/// A coordinator at level 2 whose producer has an open transaction in its last epoch.
fn in_last_epoch() -> (Harness, ProducerIdAndEpoch) {
    let mut harness = at_level_2();
    let last = harness.exhausted();
    assert_eq!(harness.done(add_2(last, &[0])), Done);
    (harness, last)
}

#[test]
fn ends_match_the_table() {
    use TransactionState::*;
    let next = |epoch| Ok::<i16, ErrorCode>(epoch);
    let (invalid, fenced, waits) = (
        Err(InvalidTxnState),
        Err(ProducerFenced),
        Err(ConcurrentTransactions),
    );
    // The stored epoch is 2. Columns: commit and abort with it, commit and abort with the one before.
    let table = [
        (Ongoing, [next(3), next(3), fenced, fenced]),
        (Empty, [invalid, next(3), fenced, fenced]),
        (PrepareCommit, [waits; 4]),
        (PrepareAbort, [waits; 4]),
        (CompleteCommit, [invalid, next(3), next(2), invalid]),
        (CompleteAbort, [invalid, next(3), fenced, next(2)]),
    ];
    for (state, row) in table {
        let other = if row == [waits; 4] { waits } else { fenced };
        let requests = [
            (2, Commit),
            (2, Abort),
            (1, Commit),
            (1, Abort),
            (0, Abort),
            (3, Abort),
        ];
        for ((epoch, result), expected) in
            requests.into_iter().zip(row.into_iter().chain([other; 2]))
        {
            let mut harness = at_level_2();
            harness.producer();
            let producer = harness.ongoing();
            let ended = if matches!(state, PrepareCommit | CompleteCommit) {
                Commit
            } else {
                Abort
            };
            harness.ask(end_2(producer, ended));
            match state {
                PrepareCommit | PrepareAbort => harness.appended(Ok(())),
                _ => harness.settle(),
            }
            match state {
                Ongoing => assert_eq!(harness.done(add_2(with_epoch(producer, 2), &[0])), Done),
                Empty => assert_eq!(
                    harness.init(Some(producer)),
                    Producer(with_epoch(producer, 2))
                ),
                _ => {}
            }
            assert_eq!(harness.machine.transactions["id"].metadata.state, state);
            let response = harness.done(end_2(with_epoch(producer, epoch), result));
            let expected = expected.map_or_else(rejected, |it| Producer(with_epoch(producer, it)));
            assert_eq!(response, expected, "{result:?} with {epoch} in {state:?}");
        }
    }
}

#[test]
fn the_request_decides_the_rules_at_any_level() {
    for level in [V0, V2] {
        let mut harness = Harness::new();
        harness.machine.set_level(level);
        let producer = harness.ongoing();
        assert_eq!(harness.done(end(producer, Commit)), Done);
        assert_eq!(harness.done(add_2(producer, &[0])), Done);
        harness.ask(end_2(producer, Commit));
        harness.appended(Ok(()));
        let markers = harness.marked(ErrorCode::None);
        assert_eq!(
            (markers.producer, markers.version),
            (with_epoch(producer, 1), V2)
        );
    }
}

#[test]
fn the_next_transaction_begins_when_the_markers_are_done() {
    let mut harness = at_level_2();
    let producer = harness.ongoing();
    harness.ask(end_2(producer, Commit));
    harness.appended(Ok(()));
    let next = with_epoch(producer, 1);
    let held =
        [add_2(next, &[1]), add_2(producer, &[2]), add_2(next, &[3])].map(|it| harness.ask(it));
    assert_eq!(held.map(|it| harness.response_to(it)), [None, None, None]);
    harness.settle();
    let expected = [Done, rejected(ProducerFenced), Done].map(Some);
    assert_eq!(held.map(|it| harness.response_to(it)), expected);
    assert_eq!(
        harness.machine.transactions["id"].metadata.partitions,
        partitions(&[1, 3])
    );
}

#[test]
fn held_requests_are_limited_in_time_and_number() {
    let mut harness = at_level_2();
    let producer = harness.ongoing();
    harness.ask(end_2(producer, Commit));
    let request = || add_2(with_epoch(producer, 1), &[1]);
    let held: Vec<_> = (0..HELD_PER_ID_MAX)
        .map(|_| harness.ask(request()))
        .collect();
    let too_many = harness.ask(request());
    assert_eq!(
        harness.response_to(too_many),
        Some(rejected(ConcurrentTransactions))
    );
    assert_eq!(
        harness.machine.next_deadline(),
        Some(harness.now.elapsed + WAIT_MS)
    );
    harness.later(WAIT_MS - 1);
    assert!(harness.responses.is_empty());
    harness.later(1);
    for token in held {
        assert_eq!(
            harness.response_to(token),
            Some(rejected(ConcurrentTransactions))
        );
    }
    let unloaded = harness.ask(request());
    harness.call(|machine, out| machine.on_unload(out));
    assert_eq!(
        harness.response_to(unloaded),
        Some(rejected(ErrorCode::NotCoordinator))
    );
}

#[test]
fn empty_abort_after_commit() {
    let mut harness = at_level_2();
    let producer = harness.ongoing();
    harness.ask(end_2(producer, Commit));
    harness.appended(Ok(()));
    harness.marked(ErrorCode::None);
    let abort = || end_2(with_epoch(producer, 1), Abort);
    assert_eq!(harness.done(abort()), rejected(ConcurrentTransactions));
    assert_eq!(harness.done(abort()), Producer(with_epoch(producer, 2)));
    assert_eq!(harness.reloaded().state(), TransactionState::CompleteAbort);
}

#[test]
fn commit_at_last_epoch() {
    let (mut harness, last) = in_last_epoch();
    let commit = harness.ask(end_2(last, Commit));
    harness.appended(Ok(()));
    assert_eq!(harness.response_to(commit), Some(Producer(FRESH)));
    assert_eq!(harness.markers[0].producer, with_epoch(last, i16::MAX));
    assert_eq!(
        harness.done(end_2(last, Commit)),
        rejected(ConcurrentTransactions)
    );
    assert_eq!(harness.done(end_2(last, Commit)), Producer(FRESH));
    assert_eq!(harness.done(end_2(last, Abort)), rejected(InvalidTxnState));

    let (mut harness, last) = in_last_epoch();
    harness.ask(end_2(last, Commit));
    harness.appended(Ok(()));
    assert_eq!(harness.done(add_2(FRESH, &[0])), Done, "a write at once");
    assert_eq!(
        harness.done(add_2(last, &[0])),
        rejected(InvalidProducerIdMapping)
    );
    assert_eq!(
        harness.done(end_2(FRESH, Commit)),
        Producer(with_epoch(FRESH, 1))
    );
}

#[test]
fn fence_at_last_epoch() {
    let fences: [fn(&mut Harness); 2] = [
        |harness| assert_eq!(harness.init(None), rejected(ConcurrentTransactions)),
        |harness| harness.later(i64::from(TIMEOUT_MS) + CHECK_MS),
    ];
    for fence in fences {
        for (level, late) in [(V2, Producer(FRESH)), (V0, rejected(ProducerFenced))] {
            let (mut harness, last) = in_last_epoch();
            harness.machine.set_level(level);
            fence(&mut harness);
            harness.settle();
            assert_eq!(harness.done(end_2(last, Abort)), late);
            assert_eq!(harness.producer().id, FRESH.id);
        }
    }
}

#[test]
fn failover_during_new_id() {
    for level in [V2, V0] {
        let (mut harness, last) = in_last_epoch();
        harness.machine.set_level(level);
        harness.ask(end_2(last, Commit));
        harness.appended(Ok(()));
        let mut next = harness.reloaded();
        assert_eq!(next.marked(ErrorCode::None).version, V2);
        next.settle();
        for mut next in [next.reloaded(), next] {
            assert_eq!(next.done(end_2(last, Commit)), Producer(FRESH));
        }
    }
    let mut harness = at_level_2();
    let last = harness.exhausted();
    for _ in 0..3 {
        assert_eq!(harness.init(Some(last)), Producer(FRESH));
        harness = harness.reloaded();
    }
}

#[test]
fn a_replaced_producer_does_not_get_the_new_id() {
    let mut harness = at_level_2();
    let last = harness.exhausted();
    assert_eq!(harness.producer(), FRESH);
    assert_eq!(
        harness.reloaded().init(Some(last)),
        rejected(ProducerFenced)
    );
}

#[test]
fn the_commit_of_an_old_successor_is_not_the_zombies() {
    let mut harness = at_level_2();
    let zombie = harness.producer();
    let successor = harness.ongoing();
    assert_eq!(harness.done(end(successor, Commit)), Done);
    assert_eq!(
        harness.done(end_2(zombie, Commit)),
        rejected(ProducerFenced)
    );
}

#[test]
fn commit_meets_timeout() {
    let mut harness = at_level_2();
    let producer = harness.ongoing();
    harness.later(i64::from(TIMEOUT_MS) + CHECK_MS);
    harness.appended(Ok(()));
    let next = with_epoch(producer, 1);
    let markers = harness.marked(ErrorCode::None);
    assert_eq!(
        (markers.producer, markers.result, markers.version),
        (next, Abort, V2)
    );
    harness.settle();
    assert_eq!(
        harness.done(end_2(producer, Commit)),
        rejected(ProducerFenced)
    );
    assert_eq!(
        harness.done(end(producer, Commit)),
        rejected(ProducerFenced)
    );
    assert_eq!(harness.done(end_2(producer, Abort)), Producer(next));
}

#[test]
fn an_end_without_a_producer_id_changes_nothing() {
    let (mut harness, last) = in_last_epoch();
    let (now, token) = (harness.now, CoordinatorRequestId(99));
    harness
        .machine
        .on_request(now, token, end_2(last, Commit), &mut Vec::new());
    let error = ErrorCode::CoordinatorLoadInProgress;
    harness.call(|machine, out| machine.on_next_producer_id(now, "id".into(), Err(error), out));
    assert_eq!(harness.response_to(token), Some(rejected(error)));
    assert_eq!(harness.done(end_2(last, Commit)), Producer(FRESH));
}
