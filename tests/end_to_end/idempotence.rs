//! Shows: duplicates of the last five batches of an idempotent producer return the original offset
//! and are not stored again. This also holds after `kill -9` and a clean restart, before which the node
//! delivers its responses. Gaps in sequence numbers and old epochs are refused.

use std::sync::Arc;
use std::{fs, io, thread};

use chiplog_tests::batch::FetchedBatch;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{
    Body, Connection, INIT_PRODUCER_ID, PRODUCE, batch, batch_by, end_offset, produce, produce_to,
};
use chiplog_tests::state::{SOON, reach};
use rdkafka::producer::BaseRecord;

use crate::librdkafka::{Sender, assert_all_delivered};

const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
const INVALID_PRODUCER_EPOCH: i16 = 47;

/// Requests a producer id and epoch for a producer without transactions.
fn new_producer(node: &mut Connection) -> (i64, i16) {
    let request = Body::new().i16(-1).i32(60_000);
    // Kafka may not be ready for this right after its start.
    reach("InitProducerId gets a response without error", SOON, || {
        let mut response = node.ask(INIT_PRODUCER_ID, 0, &request);
        response.i32(); // throttle time
        (response.i16() == 0).then(|| (response.i64(), response.i16()))
    })
}

#[test]
fn duplicates_return_their_original_offset() -> io::Result<()> {
    let mut node = Node::start();
    node.create_topic("once", 1);
    let mut client = node.connect();
    let (producer, epoch) = new_producer(&mut client);
    let two_from = |sequence| batch_by(producer, epoch, sequence, &[b"a", b"b"]);
    for number in 0..7 {
        assert_eq!(
            produce_to(&mut client, "once", &two_from(2 * number))?,
            (0, 2 * i64::from(number))
        );
    }
    // Each of the last five batches is recognised.
    for number in 2..7 {
        let offset = 2 * i64::from(number);
        assert_eq!(
            produce_to(&mut client, "once", &two_from(2 * number))?,
            (0, offset)
        );
    }
    let assert_remembered = |client: &mut Connection| -> io::Result<()> {
        // Kafka's snapshots contain only the last batch of a producer. Earlier duplicates return an
        // error or the original offset, and are not stored.
        assert_eq!(produce_to(client, "once", &two_from(12))?, (0, 12));
        let (error, offset) = produce_to(client, "once", &two_from(4))?;
        assert!(
            error != 0 || offset == 4,
            "an old duplicate: error {error}, offset {offset}"
        );
        assert_eq!(
            produce_to(client, "once", &two_from(16))?.0,
            OUT_OF_ORDER_SEQUENCE_NUMBER
        );
        assert_eq!(end_offset(client, "once"), 14);
        Ok(())
    };
    node.kill();
    node.start_again();
    assert_remembered(&mut node.connect())?;
    node.stop();
    node.start_again();
    let mut client = node.connect();
    assert_remembered(&mut client)?;
    assert_eq!(produce_to(&mut client, "once", &two_from(14))?, (0, 14));
    Ok(())
}

#[test]
fn five_batches_are_recognised_after_every_restart() -> io::Result<()> {
    let mut node = Node::start_with(Setup::new().of(Target::Chiplog));
    node.create_topic("one-segment", 1);
    node.create_topic_with("rolled", 1, &[("segment.bytes", "4000")]);
    let (producer, epoch) = new_producer(&mut node.connect());
    let send = |node: &Node, topic, sequence| {
        produce_to(
            &mut node.connect(),
            topic,
            &batch_by(producer, epoch, sequence, &[b"a"]),
        )
    };
    for topic in ["one-segment", "rolled"] {
        for sequence in 0..6 {
            assert_eq!(send(&node, topic, sequence)?.0, 0);
            produce_to(&mut node.connect(), topic, &batch(&[&b"b"[..]; 299]))?;
        }
        for (is_killed, order) in [
            (true, [1, 2, 3, 4, 5]),
            (false, [1, 2, 3, 4, 5]),
            (true, [5, 4, 3, 2, 1]),
        ] {
            restart(&mut node, is_killed);
            for sequence in order {
                assert_eq!(
                    send(&node, topic, sequence)?,
                    (0, 300 * i64::from(sequence)),
                    "{topic}"
                );
            }
            assert_eq!(send(&node, topic, 0)?.0, OUT_OF_ORDER_SEQUENCE_NUMBER);
        }
        assert_eq!(send(&node, topic, 6)?, (0, 1800));
    }
    Ok(())
}

fn restart(node: &mut Node, is_killed: bool) {
    match is_killed {
        true => node.kill(),
        false => assert!(node.stop().success()),
    }
    node.start_again();
}

#[test]
fn a_stopping_node_responds_to_all_that_it_stores() -> io::Result<()> {
    let mut node = Node::start_with(Setup::new().of(Target::Chiplog));
    node.create_topic("t", 1);
    let request = produce("t", -1, &batch(&[&[7; 2000]]));
    let mut acknowledged = 0;
    for _ in 0..5 {
        let mut reader = node.connect();
        let mut writer = reader.second_handle()?;
        acknowledged += thread::scope(|scope| {
            scope.spawn(|| while writer.send(PRODUCE, 7, &request).is_ok() {});
            let responses = scope.spawn(|| {
                let count = std::iter::from_fn(|| reader.receive().ok()?).count();
                let _ = reader.finish_sending();
                count as i64
            });
            reach("records are stored", SOON, || {
                (end_offset(&mut node.connect(), "t") > acknowledged).then_some(())
            });
            node.stop();
            responses.join().expect("the reader does not panic")
        });
        node.start_again();
        assert_eq!(end_offset(&mut node.connect(), "t"), acknowledged);
    }
    Ok(())
}

#[test]
fn librdkafka_keeps_its_epoch_through_restarts() -> io::Result<()> {
    let restarts = if chiplog_tests::is_full_check() {
        100
    } else {
        6
    };
    let mut node = Node::start_with(Setup::new().of(Target::Chiplog));
    node.create_topic_with("t", 1, &[("segment.bytes", "2000")]);
    let settings = [
        ("enable.idempotence", "true"),
        ("max.in.flight", "5"),
        // librdkafka counts a partition's records in flight, not its requests.
        ("batch.num.messages", "1"),
        ("linger.ms", "0"),
        ("queue.buffering.max.messages", "500"),
        ("reconnect.backoff.max.ms", "100"),
    ];
    let owned = Sender::to(&node, &settings);
    let sender = &owned;
    let sent = thread::scope(|scope| {
        // A panic drops it too.
        let restarting = Arc::new(());
        let watched = Arc::downgrade(&restarting);
        let sending = scope.spawn(move || {
            let numbers = (0..).take_while(|_| watched.strong_count() > 0);
            numbers.fold(0, |sent, number: i64| {
                sender.send(BaseRecord::to("t").payload(&number.to_be_bytes()[..]));
                sent + 1
            })
        });
        for round in 0..restarts {
            let before = end_offset(&mut node.connect(), "t");
            reach("more records are stored", SOON, || {
                (end_offset(&mut node.connect(), "t") > before + 20).then_some(())
            });
            restart(&mut node, round % 2 == 1);
        }
        drop(restarting);
        sending.join().expect("the producer has no fatal error")
    });
    assert_all_delivered(&owned.finish(), sent);
    node.stop();
    let mut stored = 0;
    let partition = node.log_directory().join("t-0");
    for segment in node
        .files("log")
        .iter()
        .filter(|it| it.starts_with(&partition))
    {
        for batch in FetchedBatch::all(&fs::read(segment)?) {
            assert_eq!((batch.producer(), batch.producer_epoch()), (0, 0));
            assert_eq!(
                batch.first_value(),
                Some(&batch.base_offset().to_be_bytes()[..])
            );
            stored += 1;
        }
    }
    assert_eq!(stored, sent);
    Ok(())
}

#[test]
fn a_newer_epoch_fences_the_older_one() -> io::Result<()> {
    let node = Node::start();
    node.create_topic("once", 1);
    let mut client = node.connect();
    let (producer, epoch) = new_producer(&mut client);
    let one = |epoch, sequence| batch_by(producer, epoch, sequence, &[b"a"]);
    assert_eq!(produce_to(&mut client, "once", &one(epoch, 0))?, (0, 0));
    assert_eq!(
        produce_to(&mut client, "once", &one(epoch + 1, 1))?.0,
        OUT_OF_ORDER_SEQUENCE_NUMBER
    );
    assert_eq!(produce_to(&mut client, "once", &one(epoch + 1, 0))?, (0, 1));
    assert_eq!(
        produce_to(&mut client, "once", &one(epoch, 1))?.0,
        INVALID_PRODUCER_EPOCH
    );
    assert_eq!(end_offset(&mut client, "once"), 2);
    Ok(())
}

#[test]
fn producer_ids_are_unique() {
    let mut node = Node::start();
    let mut given = Vec::new();
    for _ in 0..3 {
        let mut client = node.connect();
        given.extend((0..20).map(|_| new_producer(&mut client)));
        node.kill();
        node.start_again();
    }
    assert!(
        given.iter().all(|(id, epoch)| *id >= 0 && *epoch == 0),
        "{given:?}"
    );
    let count = given.len();
    given.sort();
    given.dedup();
    assert_eq!(given.len(), count, "ids stay unique through kill -9");
}
