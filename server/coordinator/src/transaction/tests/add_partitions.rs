//! AddPartitionsToTxn, AddOffsetsToTxn and verification; descriptions for tools.

use super::*;

#[test]
fn partitions_are_added_and_verified() {
    let mut harness = Harness::new();
    let producer = harness.producer();
    let before = harness.done(verify(producer, &[0]));
    assert!(
        matches!(before, TxnCoordinatorResponse::Verified(of) if of[0].1 == ErrorCode::TransactionAbortable)
    );
    let token = harness.ask(add(producer, &[0, 1]));
    let waits = harness.done_without_appends(verify(producer, &[0]));
    assert!(
        matches!(waits, TxnCoordinatorResponse::Verified(of) if of[0].1 == ErrorCode::TransactionAbortable)
    );
    let other = harness.ask(add(producer, &[2]));
    let response = harness.response_to(other);
    assert_eq!(response, Some(rejected(ErrorCode::ConcurrentTransactions)));
    harness.settle();
    assert_eq!(
        harness.response_to(token),
        Some(TxnCoordinatorResponse::Done)
    );
    let records = harness.log.len();
    assert_eq!(
        harness.done(add(producer, &[1])),
        TxnCoordinatorResponse::Done
    );
    assert_eq!(harness.log.len(), records, "nothing to record");
    assert_eq!(
        harness.done(add(producer, &[1, 2])),
        TxnCoordinatorResponse::Done
    );
    for mut harness in [harness.reloaded(), harness] {
        let TxnCoordinatorResponse::Verified(of) = harness.done(verify(producer, &[0, 2, 3]))
        else {
            panic!("the producer must be accepted");
        };
        let errors: Vec<_> = of.iter().map(|(_, error)| *error).collect();
        let expected = [
            ErrorCode::None,
            ErrorCode::None,
            ErrorCode::TransactionAbortable,
        ];
        assert_eq!(errors, expected);
    }
}

#[test]
fn only_the_current_producer_is_served() {
    let mut harness = Harness::new();
    let producer = harness.producer();
    let other_id = ProducerIdAndEpoch {
        id: ProducerId(1),
        ..producer
    };
    let cases = [
        (other_id, ErrorCode::InvalidProducerIdMapping),
        (with_epoch(producer, 1), ErrorCode::ProducerFenced),
        (with_epoch(producer, -1), ErrorCode::ProducerFenced),
    ];
    for (who, error) in cases {
        for request in [add(who, &[0]), verify(who, &[0]), end(who, Commit)] {
            assert_eq!(harness.done(request), rejected(error));
        }
    }
    for (id, error) in [
        ("", ErrorCode::InvalidRequest),
        ("unknown", ErrorCode::InvalidProducerIdMapping),
    ] {
        let request = TxnCoordinatorRequest::AddPartitions {
            transactional_id: id.into(),
            producer,
            partitions: partitions(&[0]),
            version: V0,
            wait_ms_max: 0,
        };
        assert_eq!(harness.done(request), rejected(error));
    }
}

#[test]
fn a_transaction_begins_with_its_first_partition() {
    let mut harness = Harness::new();
    let producer = harness.producer();
    let started = harness.now;
    assert_eq!(
        harness.done(add(producer, &[0])),
        TxnCoordinatorResponse::Done
    );
    harness.now += 50;
    assert_eq!(
        harness.done(add(producer, &[1])),
        TxnCoordinatorResponse::Done
    );
    let TxnCoordinatorResponse::Described(of) =
        harness.done(TxnCoordinatorRequest::Describe("id".into()))
    else {
        panic!("the id must exist");
    };
    assert_eq!(of.transaction_state, "Ongoing");
    assert_eq!(of.transaction_start_time_ms, started.wall.0);
    assert_eq!(of.transaction_timeout_ms, TIMEOUT_MS);
    assert_eq!((of.producer_id, of.producer_epoch), (1_000, 0));
    assert_eq!(of.topics.len(), 1);
    assert_eq!(of.topics[0].partitions, [0, 1]);
    for (id, error) in [
        ("", ErrorCode::InvalidRequest),
        ("other", ErrorCode::TransactionalIdNotFound),
    ] {
        let response = harness.done(TxnCoordinatorRequest::Describe(id.into()));
        assert_eq!(response, rejected(error));
    }
}

#[test]
fn the_start_time_is_reported_until_a_reload() {
    let mut harness = Harness::new();
    let started =
        |harness: &mut Harness| match harness.done(TxnCoordinatorRequest::Describe("id".into())) {
            TxnCoordinatorResponse::Described(of) => {
                (of.transaction_state, of.transaction_start_time_ms)
            }
            other => panic!("{other:?}"),
        };
    let producer = harness.producer();
    assert_eq!(started(&mut harness), ("Empty".into(), -1));
    let began = harness.now.wall.0;
    assert_eq!(
        harness.done(add(producer, &[0])),
        TxnCoordinatorResponse::Done
    );
    harness.now += 50;
    // Fenced, and with a new epoch.
    assert_eq!(
        harness.init(None),
        rejected(ErrorCode::ConcurrentTransactions)
    );
    assert_eq!(started(&mut harness), ("CompleteAbort".into(), began));
    harness.producer();
    assert_eq!(started(&mut harness), ("Empty".into(), began));
    assert_eq!(started(&mut harness.reloaded()), ("Empty".into(), -1));
}

#[test]
fn ids_are_listed_by_producer_state_and_age() {
    let mut harness = Harness::new();
    let producer = harness.ongoing();
    let other = TxnCoordinatorRequest::InitProducerId {
        transactional_id: "other".into(),
        timeout_ms: TIMEOUT_MS,
        expected: None,
    };
    harness.done(other);
    harness.now += 500;
    let mut listed = |producers: &[i64], states: &[&str], duration_ms| {
        let producers = producers.iter().map(|id| ProducerId(*id));
        let states = states.iter().copied();
        let (filter, unknown) = ListTransactionsFilter::new(producers, states, duration_ms);
        let TxnCoordinatorResponse::Listed(listed) =
            harness.done(TxnCoordinatorRequest::List(filter, None))
        else {
            panic!("lists are not refused");
        };
        let ids: Vec<_> = listed
            .listed
            .iter()
            .map(|of| of.transactional_id.to_string())
            .collect();
        (ids.join(" "), unknown.len())
    };
    assert_eq!(listed(&[], &[], -1), ("id other".into(), 0));
    assert_eq!(listed(&[producer.id.0], &[], -1), ("id".into(), 0));
    assert_eq!(listed(&[5], &[], -1), (String::new(), 0));
    assert_eq!(listed(&[], &["Empty"], -1), ("other".into(), 0));
    assert_eq!(
        listed(&[], &["Empty", "Ongoing"], -1),
        ("id other".into(), 0)
    );
    assert_eq!(listed(&[], &["Nowhere"], -1), (String::new(), 1));
    assert_eq!(listed(&[], &["Nowhere", "Ongoing"], -1), ("id".into(), 1));
    assert_eq!(listed(&[], &["Ongoing"], 499), ("id".into(), 0));
    assert_eq!(listed(&[], &["Ongoing"], 500), (String::new(), 0));
}

impl Harness {
    fn done_without_appends(&mut self, request: TxnCoordinatorRequest) -> TxnCoordinatorResponse {
        let token = self.ask(request);
        self.response_to(token).expect("completed at once")
    }
}
