//! Shows: requests of a transactional producer that are in flight together are appended in order,
//! also while partitions are added to the transaction. Requests that need no verification do not
//! wait for earlier responses.

use std::io;

use chiplog_tests::node::Node;
use chiplog_tests::raw::{Body, Connection, FETCH, PRODUCE, Response};
use chiplog_tests::transactional::TransactionalProducer;

use crate::transactions::setup;

const IN_FLIGHT: usize = 5;

/// Creates a fetch of one partition that waits up to 50 seconds for `bytes_min`.
fn fetch(topic: &str, partition: i32, bytes_min: usize) -> Body {
    let bytes_min = i32::try_from(bytes_min).expect("small");
    let head = Body::new().i32(-1).i32(50_000).i32(bytes_min);
    let one = head.i32(i32::MAX).i8(0).i32(1).string(topic).i32(1);
    one.i32(partition).i64(0).i32(i32::MAX)
}

/// Returns the size of the records in the response to [`fetch`].
fn fetched_bytes(mut response: Response) -> usize {
    response.i32(); // throttle time
    assert_eq!(response.i32(), 1, "one topic");
    response.string();
    assert_eq!(response.i32(), 1, "one partition");
    response.i32();
    assert_eq!(response.i16(), 0, "no error");
    response.i64(); // high watermark
    response.i64(); // last stable offset
    assert!(response.i32() <= 0, "no transaction was aborted");
    response.bytes().len()
}

/// Returns the error code and base offset of each partition in a Produce response.
fn produced(mut response: Response) -> Vec<(i16, i64)> {
    assert_eq!(response.i32(), 1, "one topic");
    response.string();
    let partitions = response.i32();
    let each = (0..partitions).map(|_| {
        response.i32(); // partition
        let outcome = (response.i16(), response.i64());
        response.i64(); // log append time
        response.i64(); // log start offset
        outcome
    });
    each.collect()
}

fn send_together(
    client: &mut Connection,
    requests: &[(i16, i16, Body)],
) -> io::Result<Vec<Response>> {
    let requests: Vec<_> = requests
        .iter()
        .map(|(key, version, body)| (*key, *version, body))
        .collect();
    let sent = client.send_together(&requests)?;
    let responses = sent.into_iter().map(|sent| client.receive_response(sent));
    responses.collect()
}

#[test]
fn verified_requests_do_not_wait_for_earlier_responses() -> io::Result<()> {
    let node = Node::start_with(setup());
    for partition in 0..4 {
        // Partitions are distributed over the shards, with a different start for each topic.
        let topic = format!("steady-{partition}");
        node.create_topic(&topic, 4);
        let mut client = node.connect();
        let producer = TransactionalProducer::initialise(&node, &topic);
        producer.add(&mut client, &topic, &[partition]);
        let batch = |sequence| producer.batch(sequence, &[b"steady"]);
        let request = |sequence| {
            let body = producer.produce(&topic, &[(partition, batch(sequence))]);
            (PRODUCE, 7, body)
        };
        let first = send_together(&mut client, &[request(0)])?.remove(0);
        assert_eq!(produced(first), [(0, 0)]);

        // The fetch is sent first and waits for the records of all later requests, which are
        // therefore not completed before it.
        let all = (1 + IN_FLIGHT) * batch(0).len();
        let mut requests = vec![(FETCH, 4, fetch(&topic, partition, all))];
        requests.extend((1..=5).map(request));
        let mut responses = send_together(&mut client, &requests)?.into_iter();
        let fetched = responses.next().expect("the fetch gets a response");
        assert_eq!(fetched_bytes(fetched), all, "none waited for a response");
        let offsets: Vec<_> = responses.flat_map(produced).collect();
        assert_eq!(offsets, (1..=5).map(|at| (0, at)).collect::<Vec<_>>());
        producer.end(&mut client, true);
    }
    Ok(())
}

#[test]
fn requests_stay_in_order_while_partitions_join_a_transaction() -> io::Result<()> {
    const PARTITIONS: i32 = 6;
    let node = Node::start_with(setup());
    node.create_topic("joining", PARTITIONS);
    let mut client = node.connect();
    let producer = TransactionalProducer::initialise(&node, "joining");
    let partitions: Vec<_> = (0..PARTITIONS).collect();
    let mut written = [0; PARTITIONS as usize];
    for _ in 0..20 {
        producer.add(&mut client, "joining", &partitions);
        // The first request has one partition, the second one also has another one, and the third
        // one has only that other partition, which needs less verification.
        let mut requests = Vec::new();
        for last in 1..PARTITIONS {
            for of in [vec![last - 1], vec![last - 1, last], vec![last]] {
                let batches = of.into_iter().map(|partition| {
                    let sequence = &mut written[partition as usize];
                    *sequence += 1;
                    (partition, producer.batch(*sequence - 1, &[b"joins"]))
                });
                let batches: Vec<_> = batches.collect();
                requests.push((PRODUCE, 7, producer.produce("joining", &batches)));
            }
        }
        for (number, response) in send_together(&mut client, &requests)?
            .into_iter()
            .enumerate()
        {
            for (error, _) in produced(response) {
                assert_eq!(error, 0, "request {number} of the transaction");
            }
        }
        producer.end(&mut client, true);
    }
    Ok(())
}
