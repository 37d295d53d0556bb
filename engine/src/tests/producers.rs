//! Idempotent and transactional producers during writes, restarts and truncations.

use super::*;
use protocol::batch::control::{EndTransactionMarker, TransactionResult};
use protocol::error::ErrorCode;

fn crash() -> Shutdown {
    Shutdown::Crashed {
        recovery_point: Offset(0),
    }
}

pub(super) fn marker(producer: i64, result: TransactionResult) -> AppendRequest {
    let marker = EndTransactionMarker {
        result,
        coordinator_epoch: 1,
    };
    let batches = marker.batch(ProducerId(producer), ProducerEpoch(0), NOW);
    AppendRequest {
        origin: AppendOrigin::Coordinator,
        ..of_client(batches.into())
    }
}

pub(super) fn transactional(producer: i64, sequence: i32, origin: AppendOrigin) -> AppendRequest {
    let options = BatchOptions {
        producer_id: ProducerId(producer),
        producer_epoch: ProducerEpoch(0),
        base_sequence: sequence,
        transactional: true,
        ..BatchOptions::default()
    };
    AppendRequest {
        origin,
        ..of_client(batch_with(1, NOW.0, options))
    }
}

fn to_verify(epoch: i16, sequence: i32) -> crate::BatchToVerify {
    crate::BatchToVerify {
        producer: ProducerId(5),
        epoch: ProducerEpoch(epoch),
        sequence,
        has_own_epoch: false,
    }
}

/// Begins the verification of a batch of version 2. Returns its append, for after the verification.
fn begun_in_own_epoch(log: &mut Log, epoch: i16, sequence: i32) -> AppendRequest {
    let batch = crate::BatchToVerify {
        has_own_epoch: true,
        ..to_verify(epoch, sequence)
    };
    let guard = log.begin_verification(batch, NOW);
    let options = BatchOptions {
        producer_id: batch.producer,
        producer_epoch: batch.epoch,
        base_sequence: sequence,
        transactional: true,
        ..BatchOptions::default()
    };
    AppendRequest {
        origin: guard.map_or(AppendOrigin::Client, AppendOrigin::Guarded),
        ..of_client(batch_with(1, NOW.0, options))
    }
}

fn next_epoch_marker(epoch: i16) -> AppendRequest {
    let marker = EndTransactionMarker {
        result: TransactionResult::Commit,
        coordinator_epoch: 1,
    };
    AppendRequest {
        origin: AppendOrigin::NextEpochMarker,
        ..of_client(
            marker
                .batch(ProducerId(5), ProducerEpoch(epoch), NOW)
                .into(),
        )
    }
}

/// Appends in one write.
fn codes<const N: usize>(log: &mut Log, appends: [AppendRequest; N]) -> Vec<ErrorCode> {
    let outcomes = append_all(log, appends).into_iter();
    outcomes
        .map(|it| it.map_or_else(|error| error.code(), |_| ErrorCode::None))
        .collect()
}

#[test]
fn a_guard_of_version_2_outlasts_only_the_previous_transaction() {
    let dir = TestLog::new(LogConfig::default());
    let log = &mut dir.open(Shutdown::Closed);
    let first = begun_in_own_epoch(log, 0, 0);
    assert_eq!(codes(log, [first]), [ErrorCode::None]);
    let second = begun_in_own_epoch(log, 1, 0);
    assert_ne!(
        second.origin,
        AppendOrigin::Client,
        "the open transaction is another one"
    );
    assert_eq!(codes(log, [next_epoch_marker(1)]), [ErrorCode::None]);
    assert_eq!(
        codes(log, [next_epoch_marker(1), second]),
        [ErrorCode::None; 2]
    );
    assert_eq!(codes(log, [next_epoch_marker(2)]), [ErrorCode::None]);
    let aborted = begun_in_own_epoch(log, 2, 0);
    assert_eq!(codes(log, [next_epoch_marker(3)]), [ErrorCode::None]);
    let late = begun_in_own_epoch(log, 2, 1);
    assert_eq!(
        codes(log, [aborted, late]),
        [ErrorCode::InvalidProducerEpoch; 2]
    );
}

#[test]
fn sequences_of_version_2_begin_at_0() {
    let dir = TestLog::new(LogConfig::default());
    let log = &mut dir.open(Shutdown::Closed);
    for epoch in [0, 1] {
        let overtaking = begun_in_own_epoch(log, epoch, 1);
        assert_eq!(
            codes(log, [overtaking]),
            [ErrorCode::OutOfOrderSequenceNumber]
        );
        let first = begun_in_own_epoch(log, epoch, 0);
        assert_eq!(
            codes(log, [first, next_epoch_marker(epoch + 1)]),
            [ErrorCode::None; 2]
        );
    }
}

#[test]
fn a_transaction_at_the_highest_epoch_can_end() {
    let dir = TestLog::new(LogConfig::default());
    let log = &mut dir.open(Shutdown::Closed);
    let batch = begun_in_own_epoch(log, i16::MAX, 0);
    assert_eq!(
        codes(log, [batch, next_epoch_marker(i16::MAX)]),
        [ErrorCode::None; 2]
    );
}

#[test]
fn duplicates_return_the_original_offsets() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    let originals: Vec<_> = (0..6)
        .map(|at| append(&mut log, idempotent(7, 0, at * 3, 3)).unwrap())
        .collect();
    for at in 1..6 {
        let again = append(&mut log, idempotent(7, 0, at * 3, 3)).unwrap();
        let original = originals[at as usize];
        assert!(again.duplicate && !original.duplicate);
        assert_eq!(again.first_offset, original.first_offset);
        assert_eq!(again.last_offset, original.last_offset);
        assert_eq!(again.log_append_time, NOW);
    }
    let forgotten = append(&mut log, idempotent(7, 0, 0, 3)).unwrap_err();
    assert_eq!(forgotten.code(), ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(log.log_end_offset(), Offset(18));
}

#[test]
fn a_duplicate_in_the_same_write_gets_the_same_offsets() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    let sent = [
        idempotent(1, 0, 0, 2),
        idempotent(1, 0, 0, 2),
        idempotent(1, 0, 2, 1),
    ];
    let results = append_all(&mut log, sent.map(of_client));
    let firsts: Vec<_> = results
        .iter()
        .map(|r| r.as_ref().unwrap().first_offset.0)
        .collect();
    assert_eq!(firsts, [0, 0, 2]);
    assert_eq!(log.log_end_offset(), Offset(3));
}

#[test]
fn gaps_and_old_epochs_are_refused() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    let results = append_all(
        &mut log,
        [
            idempotent(1, 5, 10, 1),
            idempotent(1, 5, 12, 1),
            idempotent(2, 0, 0, 1),
            idempotent(1, 4, 11, 1),
            idempotent(1, 6, 11, 1),
            idempotent(1, 5, 11, 1),
            idempotent(1, 6, 0, 1),
            idempotent(1, 5, 12, 1),
        ]
        .map(of_client),
    );
    let codes: Vec<_> = results
        .iter()
        .map(|r| r.as_ref().err().map(AppendError::code))
        .collect();
    let (order, epoch) = (
        ErrorCode::OutOfOrderSequenceNumber,
        ErrorCode::InvalidProducerEpoch,
    );
    assert_eq!(
        codes,
        [
            None,
            Some(order),
            None,
            Some(epoch),
            Some(order),
            None,
            None,
            Some(epoch)
        ]
    );
    assert_eq!(log.log_end_offset(), Offset(4));
}

#[test]
fn producer_states_survive_restarts() {
    for shutdown in [Shutdown::Closed, crash()] {
        let dir = TestLog::new(small_segments());
        let mut log = dir.open(Shutdown::Closed);
        for at in 0..60 {
            append(&mut log, idempotent(7, 0, at * 2, 2)).unwrap();
        }
        assert!(log.segment_count() > 2);
        if shutdown == Shutdown::Closed {
            log.close().unwrap();
        } else {
            drop(log);
        }
        let mut log = dir.open(shutdown);
        assert_eq!(log.active_producers().len(), 1);
        assert!(
            append(&mut log, idempotent(7, 0, 118, 2))
                .unwrap()
                .duplicate
        );
        let gap = append(&mut log, idempotent(7, 0, 121, 1)).unwrap_err();
        assert_eq!(gap.code(), ErrorCode::OutOfOrderSequenceNumber);
        assert!(
            !append(&mut log, idempotent(7, 0, 120, 2))
                .unwrap()
                .duplicate
        );
    }
}

#[test]
fn snapshots_are_kept_for_segments_and_the_log_end() {
    let dir = TestLog::new(small_segments());
    let mut log = dir.open(Shutdown::Closed);
    for at in 0..60 {
        append(&mut log, idempotent(7, 0, at, 1)).unwrap();
    }
    let snapshots = || {
        let files = crate::open::leftover_files::list(&dir.directory).unwrap();
        let mut at: Vec<i64> = files
            .iter()
            .filter(|f| f.kind == SegmentFileKind::Snapshot)
            .map(|f| f.base_offset.0)
            .collect();
        at.sort_unstable();
        at
    };
    assert_eq!(
        snapshots(),
        dir.bases()[1..],
        "one at the base of each segment"
    );
    log.close().unwrap();
    let closed: Vec<i64> = dir.bases()[1..].iter().copied().chain([60]).collect();
    assert_eq!(snapshots(), closed);
    for offset in [1, 59] {
        std::fs::write(dir.path(offset, SegmentFileKind::Snapshot), b"stray").unwrap();
    }
    dir.open(Shutdown::Closed);
    assert_eq!(snapshots(), closed, "strays are removed");
}

#[test]
fn damaged_snapshots_are_skipped() {
    let dir = TestLog::new(small_segments());
    let mut log = dir.open(Shutdown::Closed);
    for at in 0..60 {
        append(&mut log, idempotent(7, 0, at, 1)).unwrap();
    }
    log.close().unwrap();
    for base in dir.bases().iter().skip(2).copied().chain([60]) {
        std::fs::write(dir.path(base, SegmentFileKind::Snapshot), b"not a snapshot").unwrap();
    }
    let mut log = dir.open(Shutdown::Closed);
    assert!(append(&mut log, idempotent(7, 0, 59, 1)).unwrap().duplicate);
    assert!(append(&mut log, idempotent(7, 0, 60, 1)).is_ok());
}

#[test]
fn a_restart_keeps_producers_of_old_records() {
    let dir = TestLog::new(LogConfig {
        producer_expiration_ms: 0,
        ..LogConfig::default()
    });
    let mut log = dir.open(Shutdown::Closed);
    append(&mut log, idempotent(7, 0, 0, 1)).unwrap();
    log.close().unwrap();
    let again = append(&mut dir.open(Shutdown::Closed), idempotent(7, 0, 0, 1));
    assert!(again.unwrap().duplicate);
}

#[test]
fn idle_producers_expire() {
    let dir = TestLog::new(LogConfig {
        producer_expiration_ms: 1000,
        ..LogConfig::default()
    });
    let mut log = dir.open(Shutdown::Closed);
    append(&mut log, idempotent(7, 0, 0, 1)).unwrap();
    log.expire_producers(NOW + 999);
    assert_eq!(log.active_producers().len(), 1);
    log.expire_producers(NOW + 1000);
    assert_eq!(log.active_producers().len(), 0);
    assert!(
        append(&mut log, idempotent(7, 0, 55, 1)).is_ok(),
        "an unknown producer may start anywhere"
    );
}

#[test]
fn a_transaction_must_be_verified_once_and_ends_with_its_marker() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    let mut send = |append| append_all(&mut log, [append]).pop().unwrap();
    let rejected = send(transactional(5, 0, AppendOrigin::Client)).unwrap_err();
    assert_eq!(rejected.code(), ErrorCode::InvalidTxnState);
    send(transactional(5, 0, AppendOrigin::VerifiedClient)).unwrap();
    send(transactional(5, 1, AppendOrigin::Client)).unwrap();
    let outside = send(of_client(idempotent(5, 0, 2, 1))).unwrap_err();
    assert_eq!(outside.code(), ErrorCode::InvalidTxnState);
    send(marker(5, TransactionResult::Commit)).unwrap();
    let after = send(transactional(5, 2, AppendOrigin::Client)).unwrap_err();
    assert_eq!(after.code(), ErrorCode::InvalidTxnState);
}

#[test]
fn guards_become_void_after_a_write_or_marker() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    let begin = |log: &mut Log| log.begin_verification(to_verify(0, 0), NOW);
    let stale = begin(&mut log).expect("the producer has not written");
    assert_eq!(
        begin(&mut log),
        Some(stale),
        "the guard stays the same until a write"
    );
    let send = |log: &mut Log, append| append_all(log, [append]).pop().unwrap();
    send(&mut log, marker(5, TransactionResult::Abort)).unwrap();
    let late = send(&mut log, transactional(5, 0, AppendOrigin::Guarded(stale)));
    assert_eq!(late.unwrap_err().code(), ErrorCode::InvalidTxnState);

    let guard = begin(&mut log).expect("the producer has not written");
    assert_ne!(guard, stale);
    let in_one_write = [
        transactional(5, 0, AppendOrigin::Guarded(guard)),
        transactional(5, 1, AppendOrigin::Client),
        marker(5, TransactionResult::Commit),
        transactional(5, 2, AppendOrigin::Guarded(guard)),
    ];
    let outcomes = append_all(&mut log, in_one_write);
    assert!(outcomes[..3].iter().all(Result::is_ok), "{outcomes:?}");
    let late = outcomes[3].clone().unwrap_err();
    assert_eq!(
        late.code(),
        ErrorCode::InvalidTxnState,
        "the marker voids the guard"
    );

    let guard = begin(&mut log).expect("the transaction has ended");
    send(&mut log, transactional(5, 2, AppendOrigin::Guarded(guard))).unwrap_err();
    assert_eq!(
        log.last_stable_offset(log.log_end_offset()),
        log.log_end_offset()
    );
}

#[test]
fn coordinator_writes_need_an_open_transaction_or_a_guard() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    let send = |log: &mut Log, origin| {
        let append = transactional(5, 0, origin);
        append_all(log, [append]).pop().unwrap()
    };
    let unopened = send(&mut log, AppendOrigin::GuardedCoordinator(None));
    assert_eq!(unopened.unwrap_err().code(), ErrorCode::InvalidTxnState);
    let guard = log.begin_verification(to_verify(0, -1), NOW);
    assert!(guard.is_some());
    send(&mut log, AppendOrigin::GuardedCoordinator(guard)).unwrap();
    send(&mut log, AppendOrigin::GuardedCoordinator(None)).unwrap();
    append_all(&mut log, [marker(5, TransactionResult::Abort)]);
    for late in [guard, None] {
        let late = send(&mut log, AppendOrigin::GuardedCoordinator(late));
        assert_eq!(late.unwrap_err().code(), ErrorCode::InvalidTxnState);
    }
}

#[test]
fn a_batch_cannot_overtake_an_unverified_one() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    let begin = |log: &mut Log, epoch, sequence| {
        log.begin_verification(to_verify(epoch, sequence), NOW)
            .expect("the producer has not written")
    };
    let send = |log: &mut Log, append| append_all(log, [append]).pop().unwrap();
    begin(&mut log, 0, 4);
    begin(&mut log, 0, 3);
    let guard = begin(&mut log, 0, 4);
    let early = send(&mut log, transactional(5, 4, AppendOrigin::Guarded(guard)));
    let early = early.unwrap_err().code();
    assert_eq!(early, ErrorCode::OutOfOrderSequenceNumber);
    send(&mut log, transactional(5, 3, AppendOrigin::Guarded(guard))).unwrap();
    send(&mut log, transactional(5, 4, AppendOrigin::Guarded(guard))).unwrap();
}

#[test]
fn active_producers_are_listed() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    append_all(
        &mut log,
        [transactional(5, 0, AppendOrigin::VerifiedClient)],
    );
    append_all(
        &mut log,
        [transactional(6, 3, AppendOrigin::VerifiedClient)],
    );
    append_all(&mut log, [marker(5, TransactionResult::Commit)]);
    let mut active: Vec<_> = log.active_producers().collect();
    active.sort_by_key(|producer| producer.id);
    assert_eq!(active.len(), 2);
    assert_eq!(active[0].transaction_start, None);
    assert_eq!((active[0].id, active[0].last_sequence), (ProducerId(5), 0));
    assert!(active[0].coordinator_epoch >= 0);
    assert_eq!(active[1].transaction_start, Some(Offset(1)));
    assert_eq!((active[1].id, active[1].last_sequence), (ProducerId(6), 3));
    assert_eq!(active[1].coordinator_epoch, -1);
}

#[test]
fn the_last_stable_offset_follows_transactions_and_survives_restarts() {
    for shutdown in [None, Some(Shutdown::Closed), Some(crash())] {
        let dir = TestLog::new(LogConfig::default());
        let mut log = dir.open(Shutdown::Closed);
        let plain = || of_client(batch(1, 1000));
        append_all(
            &mut log,
            [
                plain(),
                transactional(5, 0, AppendOrigin::VerifiedClient),
                plain(),
            ],
        );
        append_all(
            &mut log,
            [transactional(6, 0, AppendOrigin::VerifiedClient)],
        );
        append_all(&mut log, [marker(5, TransactionResult::Abort), plain()]);
        let stable = |log: &Log, mark| log.last_stable_offset(Offset(mark)).0;
        assert_eq!(stable(&log, 1), 1);
        assert_eq!(stable(&log, 4), 1, "the marker is not replicated yet");
        assert_eq!(stable(&log, 6), 3);
        if let Some(shutdown) = shutdown {
            if shutdown == Shutdown::Closed {
                log.close().unwrap();
            }
            log = dir.open(shutdown);
        }
        assert_eq!(stable(&log, 6), 3);
        append_all(&mut log, [marker(6, TransactionResult::Commit)]);
        log.on_high_watermark(Offset(6));
        assert_eq!(stable(&log, 6), 3);
        assert_eq!(stable(&log, 7), 7);
    }
}

/// Eight rounds, each with an aborted and a committed transaction, in several segments.
fn with_aborted(dir: &TestLog) -> Log {
    let mut log = dir.open(Shutdown::Closed);
    let plain = || of_client(batch(3, NOW.0));
    let origin = AppendOrigin::VerifiedClient;
    for round in 0..8 {
        append_all(
            &mut log,
            [plain(), transactional(5, round, origin), plain()],
        );
        append_all(&mut log, [transactional(6, round, origin), plain()]);
        append_all(&mut log, [marker(5, TransactionResult::Abort), plain()]);
        append_all(&mut log, [marker(6, TransactionResult::Commit), plain()]);
    }
    assert!(log.segment_count() > 5);
    log
}

fn aborted(log: &Log, from: i64, to: i64) -> Vec<(i64, i64)> {
    let found = run(log.aborted_transactions(Offset(from), Offset(to)).run()).unwrap();
    found
        .into_iter()
        .map(|a| (a.producer_id.0, a.first_offset.0))
        .collect()
}

fn txn_indexes(dir: &TestLog) -> Vec<(i64, Vec<u8>)> {
    let listed = crate::open::leftover_files::list(&dir.directory).unwrap();
    let indexes = listed
        .into_iter()
        .filter(|f| f.kind == SegmentFileKind::TxnIndex);
    let content = |f: SegmentFileName| std::fs::read(f.within(&dir.directory)).unwrap();
    let mut files: Vec<_> = indexes.map(|f| (f.base_offset.0, content(f))).collect();
    files.sort();
    files
}

#[test]
fn aborted_transactions_are_indexed_like_kafkas() {
    let dir = TestLog::new(LogConfig {
        segment_bytes_max: 700,
        ..small_segments()
    });
    let log = with_aborted(&dir);
    let end = log.log_end_offset().0;
    let round = end / 8;
    let expected: Vec<_> = (0..8).map(|at| (5, at * round + 3)).collect();
    assert_eq!(aborted(&log, 0, end), expected);
    assert_eq!(aborted(&log, round * 2, round * 3), expected[2..3]);
    assert_eq!(
        aborted(&log, round * 2 + 12, round * 3),
        [],
        "the transaction ended before the range"
    );
    // Version, producer, first offset, the marker's offset, last stable offset after it.
    let numbers = [5i64, 3, 11, 7].into_iter().flat_map(i64::to_be_bytes);
    let entry: Vec<u8> = [0u8, 0].into_iter().chain(numbers).collect();
    assert!(txn_indexes(&dir)[0].1.starts_with(&entry));
}

#[test]
fn the_index_of_aborted_transactions_survives_restarts_and_truncations() {
    let dir = TestLog::new(LogConfig {
        segment_bytes_max: 700,
        ..small_segments()
    });
    let log = with_aborted(&dir);
    let end = log.log_end_offset().0;
    let expected = aborted(&log, 0, end);
    let written = txn_indexes(&dir);
    log.close().unwrap();
    let log = dir.open(Shutdown::Closed);
    assert_eq!(aborted(&log, 0, end), expected);
    drop(log);
    for (base, _) in &written {
        std::fs::write(dir.path(*base, SegmentFileKind::TxnIndex), b"rubbish").unwrap();
    }
    let mut log = dir.open(crash());
    assert_eq!(txn_indexes(&dir), written, "the indexes are rebuilt");
    assert_eq!(aborted(&log, 0, end), expected);
    let _ = log.truncate_to(Offset(end / 2), NOW).unwrap();
    assert_eq!(aborted(&log, 0, end), expected[..4]);
}
