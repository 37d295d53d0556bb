//! Counts the allocations and tasks of small requests, their writes, and the fetches of a follower.
//!
//! The client runs on the node's thread, but encodes and decodes outside the counted time.

mod share_tests;

use protocol::ids::{ProducerEpoch, ProducerId};
use protocol::messages::fetch::{FetchRequest, FetchResponse, FetchTopic};
use protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use protocol::wire::Records;

use super::session_tests::from;
use super::*;

const FEW: i32 = 4;
const MANY: i32 = 64;
/// Lists grow to their sizes in the first half, which is not counted.
const ROUNDS: i32 = 80;
const VERSION: i16 = 11;

/// What a request usually takes. In some rounds a list grows, or a timer of the node is due.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Clone, Copy)]
struct Cost {
    allocations: u64,
    tasks: u64,
}

struct Client {
    stream: TcpStream,
    reader: FrameReader,
    node: TestNode,
    runtime: ring::Runtime,
}

impl Client {
    fn start() -> Client {
        let settings = [("num.shards", "2"), ("chiplog.durable.acks", "false")];
        Client::of(TestNode::alone(MANY, &settings))
    }

    fn of(node: impl Future<Output = TestNode>) -> Client {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        let (node, stream) = runtime.block_on(async {
            let node = node.await;
            let port = endpoint_of(&node.shard, ONE).unwrap().port;
            (
                node,
                ring::net::connect(([127, 0, 0, 1], port).into())
                    .await
                    .unwrap(),
            )
        });
        Client {
            stream,
            reader: FrameReader::new(1 << 20),
            node,
            runtime,
        }
    }

    /// Returns the body of the response.
    fn call(&mut self, key: ApiKey, body: impl FnOnce(&mut WireEncoder)) -> (Cost, Bytes) {
        let (cost, mut bodies) = self.send_together(key, vec![frame(key, body)]);
        (cost, bodies.remove(0))
    }

    /// The node receives nothing before all requests have arrived.
    fn send_together(&mut self, key: ApiKey, requests: Vec<Piece>) -> (Cost, Vec<Bytes>) {
        let (count, mut tasks) = (requests.len(), 0);
        let mut frames = Vec::with_capacity(count);
        let exchange = async {
            let before = ring::tasks_spawned();
            self.stream.send_pieces(requests).await.unwrap();
            while frames.len() < count {
                let (buffer, limit) = self.reader.take_buffer();
                let (received, buffer) = self.stream.recv_at_most(buffer, limit).await;
                assert_ne!(received.unwrap(), 0);
                self.reader.put_buffer(buffer, &mut frames).unwrap();
            }
            tasks = ring::tasks_spawned() - before;
        };
        let allocations =
            allocation_counter::measure(|| self.runtime.block_on(exchange)).count_total;
        let version = key.spec().response_header_version(version_of(key));
        let body = |frame: &Bytes| {
            let mut decoder = WireDecoder::new(frame);
            ResponseHeader::decode(&mut decoder, version).unwrap();
            frame.slice_ref(decoder.rest())
        };
        (
            Cost { allocations, tasks },
            frames.iter().map(body).collect(),
        )
    }

    /// Appends the batch with this number to the first partitions, as an idempotent producer.
    fn produce(&mut self, partitions: i32, number: i32) -> Cost {
        let (cost, body) = self.call(ApiKey::Produce, produce(partitions, number, b"value"));
        let response = ProduceResponse::decode(&mut WireDecoder::new(&body), VERSION).unwrap();
        let appended = response.responses[0].partition_responses.iter();
        assert_eq!(
            appended
                .filter(|it| it.base_offset == i64::from(number))
                .count(),
            partitions as usize
        );
        cost
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let connections = self.node.connections.take();
        self.runtime
            .block_on(async { connections.iter().for_each(|it| it.close("test")) });
    }
}

fn version_of(key: ApiKey) -> i16 {
    VERSION.min(key.spec().version_max)
}

fn frame(key: ApiKey, body: impl FnOnce(&mut WireEncoder)) -> Piece {
    let (mut encoder, version) = (WireEncoder::new(), version_of(key));
    encoder.i32(0);
    let header = RequestHeader {
        request_api_key: key.code(),
        request_api_version: version,
        ..Default::default()
    };
    header
        .encode(&mut encoder, key.spec().request_header_version(version))
        .unwrap();
    body(&mut encoder);
    let size = encoder.len() as i32 - 4;
    encoder.patch_i32(0, size);
    Piece::Bytes(encoder.finish().bytes.into())
}

/// The body of [`Client::produce`].
fn produce(partitions: i32, number: i32, value: &[u8]) -> impl FnOnce(&mut WireEncoder) {
    let options = BatchOptions {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        base_sequence: number,
        ..Default::default()
    };
    let batch = batch(value, options);
    move |encoder| {
        let data = |index| PartitionProduceData {
            index,
            records: Some(Records::Bytes((&*batch).into())),
        };
        let topic = TopicProduceData {
            name: "t".into(),
            partition_data: (0..partitions).map(data).collect(),
            ..Default::default()
        };
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 20_000,
            topic_data: vec![topic],
            ..Default::default()
        };
        request.encode(encoder, VERSION).unwrap()
    }
}

/// The median of the later rounds.
fn usual(round: impl FnMut(i32) -> Cost) -> Cost {
    let mut costs = Vec::from_iter((0..ROUNDS).map(round)).split_off(ROUNDS as usize / 2);
    costs.sort_unstable();
    costs[costs.len() / 2]
}

#[test]
fn a_further_partition_of_a_produce_request_costs_no_allocation_and_no_task() {
    let cost_of = |partitions| {
        let mut client = Client::start();
        usual(|round| client.produce(partitions, round))
    };
    let (few, many) = (cost_of(FEW), cost_of(MANY));
    assert!(many <= few && many.tasks == 0, "{few:?}, but {many:?}");
}

#[test]
fn requests_that_arrive_together_share_a_write() {
    let mut client = Client::of(TestNode::alone(1, &[("num.shards", "1")]));
    let mut writes = Vec::from_iter((0..ROUNDS).map(|round| {
        let request = |at| frame(ApiKey::Produce, produce(1, 2 * round + at, &[0; 20_000]));
        let (_, bodies) = client.send_together(ApiKey::Produce, vec![request(0), request(1)]);
        let last = ProduceResponse::decode(&mut WireDecoder::new(&bodies[1]), VERSION).unwrap();
        let offset = last.responses[0].partition_responses[0].base_offset;
        assert_eq!(offset, i64::from(2 * round + 1));
        client.node.shard.log_writer.writes.take()
    }));
    // A turn that the machine delays may end between the two.
    writes.sort_unstable();
    assert_eq!(writes[writes.len() / 2], 1, "{writes:?}");
}

#[test]
fn no_request_begins_after_one_that_closes_the_connection() {
    let mut client = Client::of(TestNode::alone(1, &[("num.shards", "1")]));
    let without_body = frame(ApiKey::Produce, |_| {});
    let requests = vec![
        without_body,
        frame(ApiKey::Produce, produce(1, 0, b"value")),
    ];
    client.runtime.block_on(async {
        client.stream.send_pieces(requests).await.unwrap();
        let (received, _) = client.stream.recv(Default::default()).await;
        assert_eq!(received.unwrap_or(0), 0);
        let partition = client.node.owner_of(0).1;
        assert_eq!(append(&partition, Acks::All, b"x").await, ErrorCode::None);
        assert_eq!(partition.high_watermark(), Offset(1));
    });
}

#[test]
fn a_produce_request_with_thousands_of_empty_topics_is_served_in_steps() {
    let mut client = Client::start();
    let request = ProduceRequest {
        acks: -1,
        topic_data: vec![TopicProduceData::default(); 2100],
        ..Default::default()
    };
    // The first request also starts tasks of the shard.
    client.produce(1, 0);
    let (cost, body) = client.call(ApiKey::Produce, |it| request.encode(it, VERSION).unwrap());
    let response = ProduceResponse::decode(&mut WireDecoder::from_peer(&body), VERSION).unwrap();
    assert_eq!(response.responses.len(), 2100);
    assert!(cost.tasks > 0, "{cost:?}");
}

#[test]
fn requests_with_and_without_a_task_reach_other_shards_in_order() {
    let mut client = Client::start();
    let request = |number| {
        let mut encoder = WireEncoder::new();
        produce(FEW, number, b"value")(&mut encoder);
        let bytes = Bytes::from(encoder.finish().bytes);
        let mut request = ProduceRequest::decode(&mut WireDecoder::new(&bytes), VERSION).unwrap();
        if number % 2 == 1 {
            request.transactional_id = Some("id".into());
        }
        frame(ApiKey::Produce, |it| request.encode(it, VERSION).unwrap())
    };
    let (_, bodies) = client.send_together(ApiKey::Produce, (0..6).map(request).collect());
    for (number, body) in (0..).zip(&bodies) {
        let response = ProduceResponse::decode(&mut WireDecoder::new(body), VERSION).unwrap();
        let partitions = response.responses[0].partition_responses.iter();
        let offsets = Vec::from_iter(partitions.map(|it| it.base_offset));
        assert_eq!(offsets, [number; FEW as usize]);
    }
}

#[test]
fn a_synced_journal_spares_each_partition_its_flush_and_costs_it_no_allocation() {
    let settings = [
        ("num.shards", "1"),
        ("log.flush.interval.messages", "1"),
        ("chiplog.journal", "on"),
    ];
    let mut client = Client::of(TestNode::alone(MANY, &settings));
    let directories = &client.node.shard.node.directories;
    directories.configure_journals(&client.node.shard.node.config);
    // Journals are created when the load has lasted. Until then each partition has a task for its flush.
    let deadline = std::time::Instant::now() + 3 * LATE;
    for round in 0.. {
        let cost = client.produce(MANY, round);
        if cost.tasks == 0 && cost.allocations < MANY as u64 / 2 {
            assert!(round > 0, "the first round has flushes");
            break;
        }
        assert!(std::time::Instant::now() < deadline, "{cost:?}");
    }
}

/// What a consumer of some partitions usually costs, while only the first ones get records.
fn cost_of_fetch(mut client: Client, partitions: i32, changed: i32) -> Cost {
    let mut session_id = 0;
    usual(|round| {
        client.produce(changed, round);
        let named =
            (0..if round == 0 { partitions } else { changed }).map(|it| from(it, round.into()));
        let topic = FetchTopic {
            topic: "t".into(),
            partitions: named.collect(),
            ..Default::default()
        };
        let request = FetchRequest {
            session_id,
            session_epoch: round,
            min_bytes: 1,
            max_wait_ms: 20_000,
            topics: vec![topic],
            ..Default::default()
        };
        let (cost, body) = client.call(ApiKey::Fetch, |encoder| {
            request.encode(encoder, VERSION).unwrap()
        });
        let response = FetchResponse::decode(&mut WireDecoder::new(&body), VERSION).unwrap();
        session_id = response.session_id;
        let read = response.responses[0].partitions.iter();
        let with_records =
            read.filter(|it| matches!(&it.records, Some(Records::Bytes(it)) if !it.is_empty()));
        assert_eq!(with_records.count(), changed as usize);
        cost
    })
}

#[test]
fn an_unchanged_partition_of_a_fetch_session_costs_no_allocation_and_no_task() {
    let cost_of = |partitions| cost_of_fetch(Client::start(), partitions, FEW);
    let (few, many) = (cost_of(FEW), cost_of(MANY));
    assert!(many <= few && many.tasks == 0, "{few:?}, but {many:?}");
}

#[test]
fn counting_a_known_client_and_partition_costs_no_allocation() {
    use node::traffic::{ClientCounters, count_partition};
    let key =
        node::TopicIdPartition::new(protocol::ids::Uuid::ZERO, protocol::ids::PartitionIndex(0));
    let mut of_connection = None;
    let mut count = || {
        ClientCounters::of(&mut of_connection, "alice", "shop").on_request(Default::default());
        count_partition(key, Default::default());
    };
    count();
    assert_eq!(allocation_counter::measure(count).count_total, 0);
}

#[test]
fn counting_for_the_audit_log_costs_no_allocation_and_no_task() {
    let costs_with = |file| {
        let settings = [
            ("num.shards", "2"),
            ("chiplog.durable.acks", "false"),
            ("chiplog.audit.log.file", file),
        ];
        let start = || Client::of(TestNode::alone(FEW, &settings));
        let mut producer = start();
        let produce = usual(|round| producer.produce(FEW, round));
        drop(producer);
        [produce, cost_of_fetch(start(), FEW, FEW)]
    };
    // Only a whole node opens the file.
    let (without, with) = (costs_with(""), costs_with("audit.jsonl"));
    assert!(
        with[0] <= without[0] && with[1] <= without[1],
        "{without:?}, but {with:?}"
    );
}

/// Each message between shards is an allocation.
#[test]
fn a_shard_without_changes_gets_no_message_from_a_fetch() {
    let cost_of = |partitions| {
        let client = Client::of(TestNode::alone(MANY, &[("num.shards", "64")]));
        cost_of_fetch(client, partitions, FEW)
    };
    let (few, many) = (cost_of(FEW), cost_of(MANY));
    assert!(many <= few && many.tasks == 0, "{few:?}, but {many:?}");
}

#[test]
fn an_append_costs_a_follower_one_fetch_and_no_task() {
    run(async || {
        let pair = Pair::start(&[("replica.fetch.wait.max.ms", "20000")]).await;
        pair.until_in_sync().await;
        let mut costs = Vec::new();
        for _ in 0..ROUNDS {
            let connections = || pair.one.connections.borrow();
            let fetches = || connections().iter().map(|it| it.requests()).sum::<u64>();
            let before = (fetches(), ring::tasks_spawned());
            assert_eq!(pair.one.append(Acks::All, b"value").await, ErrorCode::None);
            costs.push((fetches() - before.0, ring::tasks_spawned() - before.1));
        }
        costs.sort_unstable();
        assert_eq!(costs[costs.len() / 2], (1, 0), "{costs:?}");
    });
}
