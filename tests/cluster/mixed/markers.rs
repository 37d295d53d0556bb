//! Shows: a transaction ends also if its coordinator is Kafka, and has to send its markers again to a new leader.
//! Markers that fail are logged.
//!
//! Markers that former leaders have refused reach the new one as separate elements of one request. Kafka's coordinator
//! reads only the last result of a producer, and waits for ever for a partition that is not in it.

use std::collections::BTreeMap;

use chiplog_tests::cluster::BrokerKind;
use chiplog_tests::node::Node;
use chiplog_tests::raw::Body;
use chiplog_tests::transactional::TransactionalProducer;

const WRITE_TXN_MARKERS: i16 = 27;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;

/// Sends an abort marker for each producer id and partition 0 of its topic. Returns the error codes as Kafka's
/// coordinator reads them, ordered by producer id and topic.
fn write_markers(node: &Node, markers: &[(i64, &str)]) -> Vec<(i64, String, i16)> {
    let mut body = Body::new().i32(i32::try_from(markers.len()).expect("few markers"));
    for (producer, topic) in markers {
        let head = body.i64(*producer).i16(0).i8(0);
        body = head.i32(1).string(topic).i32(1).i32(0).i32(0);
    }
    let mut response = node.connect().ask(WRITE_TXN_MARKERS, 0, &body);
    let mut by_producer = BTreeMap::new();
    for _ in 0..response.i32() {
        let (producer, mut errors) = (response.i64(), BTreeMap::new());
        for _ in 0..response.i32() {
            let topic = response.string().expect("a topic has a name");
            assert_eq!((response.i32(), response.i32()), (1, 0), "one partition, 0");
            errors.insert(topic, response.i16());
        }
        by_producer.insert(producer, errors);
    }
    let all = by_producer.into_iter().flat_map(|(producer, errors)| {
        (errors.into_iter()).map(move |(topic, error)| (producer, topic, error))
    });
    all.collect()
}

#[test]
fn all_markers_of_a_producer_have_one_result() {
    let cluster = crate::start([BrokerKind::selected(); 3], |_, setup| {
        setup.set("zookeeper.session.timeout.ms", "18000")
    });
    for (topic, replicas) in [("a", [2, 3]), ("b", [2, 3]), ("followed", [3, 2])] {
        cluster.create_topic_on(topic, &replicas, 1);
        cluster.produce(replicas[0], topic, &[b"value"]);
    }

    let markers = [(7, "a"), (8, "a"), (7, "followed"), (7, "b")];
    let expected = [
        (7, "a".to_owned(), 0),
        (7, "b".to_owned(), 0),
        (7, "followed".to_owned(), NOT_LEADER_OR_FOLLOWER),
        (8, "a".to_owned(), 0),
    ];
    assert_eq!(write_markers(&cluster[2], &markers), expected);
    if BrokerKind::selected() == BrokerKind::Chiplog {
        let parts = ["marker", "followed", "producer=7", "NOT_LEADER_OR_FOLLOWER"];
        cluster[2].wait_for_line(&parts);
    }
}

#[test]
fn a_coordinator_logs_a_marker_that_waits_for_its_leader() {
    let mut cluster = crate::start([BrokerKind::Chiplog; 3], |_, setup| {
        // Broker 3 remains the leader after it was killed.
        setup
            .set("zookeeper.session.timeout.ms", "18000")
            .set("chiplog.fast.failover", "false")
    });
    cluster.create_topic_on("__transaction_state", &[1], 1);
    cluster.create_topic_on("t", &[3], 1);
    let producer = TransactionalProducer::initialise(&cluster[1], "id");
    let mut coordinator = cluster[1].connect();
    producer.add(&mut coordinator, "t", &[0]);

    cluster[3].kill();
    producer.end(&mut coordinator, true);
    cluster[1].wait_for_line(&["a transaction marker waits", "partition=t-0"]);
}

mod long {
    use chiplog_tests::cluster::{BrokerKind, stored_batches};
    use chiplog_tests::raw::try_end_offset;
    use chiplog_tests::state::{SOON, reach};
    use chiplog_tests::transactional::TransactionalProducer;

    #[test]
    fn kafka_ends_a_transaction_whose_partitions_move_to_one_leader() {
        let leaders = BrokerKind::selected();
        let mut cluster = crate::start([BrokerKind::Kafka, leaders, leaders], |_, setup| {
            setup
                .set("transaction.state.log.num.partitions", "1")
                // Broker 3 is elected after it was killed.
                .set("zookeeper.session.timeout.ms", "18000")
                .set("replica.lag.time.max.ms", "30000")
        });
        cluster.create_topic_on("__transaction_state", &[1], 1);
        cluster.create_topic_on("stays", &[3], 1);
        cluster.create_topic_on("moves", &[2, 3], 1);
        cluster.produce(2, "moves", &[b"value"]);
        let producer = TransactionalProducer::initialise(&cluster[1], "id");
        let mut coordinator = cluster[1].connect();
        for topic in ["stays", "moves"] {
            producer.add(&mut coordinator, topic, &[0]);
        }

        cluster[3].kill();
        producer.end(&mut coordinator, true);
        reach("broker 2 has appended its marker", SOON, || {
            (stored_batches(&cluster.log(2, "moves-0")).len() > 1).then_some(())
        });
        cluster[2].stop();
        cluster[3].start_again();

        // The next transaction begins only after this one has ended.
        producer.add(&mut coordinator, "stays", &[0]);
        let end = try_end_offset(&mut cluster[3].connect(), "stays", 0);
        assert!(end.is_ok_and(|end| end > 0), "it has a marker: {end:?}");
    }
}
