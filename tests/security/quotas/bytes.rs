//! `producer_byte_rate` and `consumer_byte_rate`, request by request.

use std::time::Instant;

use chiplog_tests::batch::FetchedBatch;
use chiplog_tests::node::{Node, Target};
use chiplog_tests::raw::{API_VERSIONS, Body, FETCH, PRODUCE, end_offset};

use super::requests::{
    ANONYMOUS, DecodedFetchResponse, QuotaClient, fetch_body, produce_body, produced, set_quota,
};
use super::{assert_rate, sharded};

const PRODUCER_RATE: &str = "producer_byte_rate";
const CONSUMER_RATE: &str = "consumer_byte_rate";

/// Returns a client that has sent two produce requests at once, and is held for minutes after the first.
fn held_producer(node: &Node) -> QuotaClient {
    node.create_topic("t", 1);
    set_quota(
        &mut node.connect(),
        &[ANONYMOUS],
        PRODUCER_RATE,
        Some(1000.0),
    );
    let mut client = QuotaClient::new(node, "held");
    let (large, small) = (produce_body("t", 1, 200_000), produce_body("t", 1, 1));
    client.send(&[(PRODUCE, 7, &large), (PRODUCE, 7, &small)]);
    let (error, throttle_time_ms) = produced(client.receive());
    assert_eq!(error, 0);
    let beyond_the_burst = 189_000..191_000;
    assert!(
        beyond_the_burst.contains(&throttle_time_ms),
        "{throttle_time_ms}"
    );
    client
}

#[test]
fn a_producer_gets_its_response_and_is_then_held() {
    let mut node = Node::start_with(sharded());
    let _held = held_producer(&node);
    assert_eq!(end_offset(&mut node.connect(), "t"), 1);
    for id in ["on", "all", "shards"] {
        let (error, throttle_time_ms) = QuotaClient::new(&node, id).produce("t", 1);
        assert!(
            error == 0 && throttle_time_ms > 0,
            "the user's clients share"
        );
    }
    let own = [ANONYMOUS, ("client-id", Some("own"))];
    set_quota(&mut node.connect(), &own, PRODUCER_RATE, Some(1000.0));
    assert_eq!(QuotaClient::new(&node, "own").produce("t", 1), (0, 0));
    assert_eq!(end_offset(&mut node.connect(), "t"), 5);
    if node.target() == Target::Chiplog {
        assert!(node.stop().success(), "a held connection does not delay it");
        node.start_again();
        assert!(QuotaClient::new(&node, "again").produce("t", 20_000).1 > 0);
    }
}

#[test]
fn a_held_connection_is_not_idle_and_continues_when_its_quota_is_removed() {
    let setup = sharded().of(Target::Chiplog);
    let node = Node::start_with(setup.set("connections.max.idle.ms", "10000"));
    let mut held = held_producer(&node);
    for mut idle in [(); 3].map(|()| node.connect()) {
        assert!(idle.is_closed_by_node());
    }
    set_quota(&mut node.connect(), &[ANONYMOUS], PRODUCER_RATE, None);
    assert_eq!(produced(held.receive()), (0, 0));
}

#[test]
fn a_producer_without_acks_is_held() {
    let node = Node::start_with(sharded());
    node.create_topic("t", 1);
    set_quota(
        &mut node.connect(),
        &[("client-id", None)],
        PRODUCER_RATE,
        Some(1000.0),
    );
    let (mut client, began) = (QuotaClient::new(&node, "app"), Instant::now());
    let records = produce_body("t", 0, 11_500);
    client.send(&[(PRODUCE, 7, &records), (API_VERSIONS, 0, &Body::new())]);
    assert_eq!(client.receive().i16(), 0);
    assert_rate(11_500, began, 1000.0, 10.1);
    assert_eq!(end_offset(&mut node.connect(), "t"), 1);
}

#[test]
fn throttled_fetches_are_empty_and_keep_their_session() {
    const BATCHES: i64 = 20;
    let node = Node::start_with(sharded().set("quota.window.num", "2"));
    node.create_topic("t", 1);
    let mut client = QuotaClient::new(&node, "app");
    for _ in 0..BATCHES {
        assert_eq!(client.produce("t", 24_000), (0, 0));
    }
    set_quota(&mut node.connect(), &[ANONYMOUS], CONSUMER_RATE, Some(1e5));
    let (mut session, mut offset, mut bytes, began) = ((0, 0), 0, 0, Instant::now());
    while offset < BATCHES {
        let fetched =
            DecodedFetchResponse::of(client.ask(FETCH, 7, &fetch_body(-1, session, offset)));
        assert_eq!(fetched.records.is_none(), fetched.throttle_time_ms > 0);
        assert!(session.0 == 0 || fetched.session == session.0);
        if fetched.session != 0 {
            session = (fetched.session, session.1 + 1);
        }
        let records = fetched.records.unwrap_or_default();
        assert!(records.len() <= 100_000, "more than the burst");
        bytes += records.len();
        for batch in FetchedBatch::all(&records) {
            assert_eq!(batch.base_offset(), offset);
            offset += 1;
        }
        assert!(began.elapsed().as_secs() < 120, "no progress");
    }
    assert_rate(bytes, began, 1e5, 2.0);
}

/// Kafka never returns such a batch.
#[test]
fn a_batch_larger_than_the_burst_is_fetched_after_a_delay() {
    let node = Node::start_with(sharded().of(Target::Chiplog).set("quota.window.num", "2"));
    node.create_topic("t", 1);
    let mut client = QuotaClient::new(&node, "app");
    client.produce("t", 150_000);
    set_quota(&mut node.connect(), &[ANONYMOUS], CONSUMER_RATE, Some(1e5));
    let (fetch, began) = (fetch_body(-1, (0, -1), 0), Instant::now());
    client.send(&[(FETCH, 7, &fetch), (FETCH, 7, &fetch)]);
    let first = DecodedFetchResponse::of(client.receive());
    assert!(first.records.is_none() && first.throttle_time_ms >= 500);
    let records = DecodedFetchResponse::of(client.receive())
        .records
        .unwrap_or_default();
    assert_eq!(FetchedBatch::all(&records).count(), 1);
    assert_rate(records.len(), began, 1e5, 1.1);
}

#[test]
fn a_fetch_of_very_many_unknown_partitions_is_throttled_too() {
    const PARTITIONS: i32 = 5000;
    let node = Node::start_with(sharded());
    node.create_topic("t", 1);
    let mut client = QuotaClient::new(&node, "app");
    client.produce("t", 100_000);
    set_quota(
        &mut node.connect(),
        &[ANONYMOUS],
        CONSUMER_RATE,
        Some(1000.0),
    );
    let head = Body::new().i32(-1).i32(0).i32(0).i32(1 << 20).i8(0);
    let topic = head.i32(0).i32(-1).i32(1).string("t").i32(PARTITIONS);
    let partition = |body: Body, index| body.i32(index).i64(0).i64(-1).i32(1 << 20);
    let fetch = (0..PARTITIONS).fold(topic, partition).i32(0);
    let fetched = DecodedFetchResponse::of(client.ask(FETCH, 7, &fetch));
    assert!(fetched.records.is_none() && fetched.throttle_time_ms >= 80_000);
}

mod long {
    use std::time::Duration;

    use super::*;

    /// Prints the rate, whose lower bound depends on the machine.
    #[test]
    fn three_producers_on_three_shards_keep_to_their_users_rate() {
        const RATE: f64 = 1e7;
        const RECORD_BYTES: usize = 100_000;
        let node = Node::start_with(sharded());
        node.create_topic("t", 1);
        set_quota(&mut node.connect(), &[ANONYMOUS], PRODUCER_RATE, Some(RATE));
        let mut clients = ["a", "b", "c"].map(|id| QuotaClient::new(&node, id));
        let request = produce_body("t", 1, RECORD_BYTES);
        let produce = |client: &mut QuotaClient| produced(client.ask(PRODUCE, 7, &request));
        let burst = Instant::now();
        while produce(&mut clients[0]).1 == 0 && burst.elapsed().as_secs() < 30 {}
        let began = Instant::now();
        let measure = |client: &mut QuotaClient| {
            let mut bytes = 0;
            while began.elapsed() < Duration::from_secs(30) {
                assert_eq!(produce(client).0, 0);
                bytes += RECORD_BYTES;
            }
            bytes
        };
        let each = std::thread::scope(|scope| {
            let threads = clients.each_mut().map(|it| scope.spawn(|| measure(it)));
            threads.map(|thread| thread.join().expect("the producer succeeds"))
        });
        let (bytes, seconds) = (each.iter().sum(), began.elapsed().as_secs_f64());
        println!("{:.3} MB/s, {each:?}", bytes as f64 / seconds / 1e6);
        assert_rate(bytes, burst, RATE, 10.0);
    }
}
