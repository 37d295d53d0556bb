//! Shows: duplicates of the last five batches of an idempotent producer return the original offset
//! and are not stored again. For the last batch, this also holds after `kill -9` and a clean
//! restart. Gaps in sequence numbers and old epochs are refused.

use std::io;

use chiplog_tests::node::Node;
use chiplog_tests::raw::{Body, Connection, INIT_PRODUCER_ID, batch_by, end_offset, produce_to};
use chiplog_tests::state::{SOON, reach};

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
