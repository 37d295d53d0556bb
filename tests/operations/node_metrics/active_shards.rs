//! The load decides how many shards serve the partitions, and no request fails when partitions or connections move.

use std::collections::VecDeque;
use std::thread;

use chiplog_tests::journal_load::{Load, PARTITIONS, TOPIC};
use chiplog_tests::node::Node;
use chiplog_tests::raw::{
    Body, Connection, FETCH, PRODUCE, Response, batch, produce, set_broker_default,
};
use chiplog_tests::share::{SharePartition, ShareSession};
use chiplog_tests::state::{SOON, reach};

use super::shard_placement::{append, shares, wait_for_placement};
use super::standalone;
use crate::metrics_page::MetricsPage;

const SHARDS: usize = 4;
const FIXED: [(&str, &str); 2] = [("num.shards", "4"), ("chiplog.active.shards", "4")];

#[test]
fn a_light_load_gets_one_shard_until_that_is_short_of_memory() {
    let node = standalone(&[
        FIXED[0],
        ("queued.max.request.bytes", "16000000"),
        ("socket.request.max.bytes", "16000000"),
    ]);
    node.create_topic("t", 64);
    let (mut client, records) = (node.connect(), batch(&[b"record"]));
    let head = Body::new().i16(-1).i16(-1).i32(30_000).i32(1).string("t");
    let request = (0..64).fold(head.i32(64), |body, it| body.i32(it).bytes(&records));
    reach("one shard has all partitions", SOON, || {
        client.ask(PRODUCE, 7, &request);
        let first = MetricsPage::of(&node).sum("chiplog_shard_replicas", &[("shard", "0")]);
        (first == 64.0).then_some(())
    });
    let mut part_of_a_request = 3_000_000_i32.to_be_bytes().to_vec();
    part_of_a_request.resize(1_500_000, 0);
    client.send_bytes(&part_of_a_request).unwrap();
    wait_for_active(&node, 64, SHARDS);
    node.wait_for_line(&["4 of 4 shards are active now"]);
}

#[test]
fn records_in_the_journals_of_former_shards_survive_a_kill() {
    let mut node = standalone(&FIXED);
    node.create_topic_with(TOPIC, PARTITIONS, &[("flush.messages", "1")]);
    let load = Load::start(&node, &node.log_directory());
    for active in [1, 4, 2] {
        load.wait_for_requests(5);
        activate(&node, PARTITIONS as usize, active);
    }
    load.wait_for_requests(1);
    node.kill();
    let acknowledged = load.stop();
    node.start_again();
    assert_eq!(acknowledged.count_lost(&node), 0);
    assert!(!node.output().contains("lost here"));
}

#[test]
fn producers_with_requests_in_flight_move_and_keep_their_order() {
    let node = standalone(&FIXED);
    let topics = ["a", "b", "c", "d"];
    topics.iter().for_each(|it| node.create_topic(it, 1));
    let mut clients = topics.map(|topic| (topic, node.connect(), VecDeque::new()));
    let records = batch(&[&[0; 20_000]]);
    thread::scope(|scope| {
        let moves = scope.spawn(|| [1, 4, 2, 4].map(|it| activate(&node, topics.len(), it)));
        for offset in (0..).take_while(|_| !moves.is_finished()) {
            for (topic, client, in_flight) in &mut clients {
                while in_flight.len() < 5 {
                    in_flight.push_back(
                        client
                            .send(PRODUCE, 7, &produce(topic, -1, &records))
                            .unwrap(),
                    );
                }
                let mut response = client
                    .receive_response(in_flight.pop_front().unwrap())
                    .unwrap();
                assert_eq!(
                    (response.i32(), response.string().as_deref()),
                    (1, Some(*topic))
                );
                assert_eq!((response.i32(), response.i32()), (1, 0));
                assert_eq!((response.i16(), response.i64()), (0, offset));
            }
        }
    });
    // Requests of this size move for no other reason.
    assert!(MetricsPage::of(&node).sum("chiplog_shard_connection_moves_total", &[]) > 0.0);
}

/// A fetch that misses its record would wait for longer than the test.
#[test]
fn fetch_sessions_go_on_when_partitions_and_connections_move() {
    let node = standalone(&FIXED);
    node.create_topic("t", SHARDS as i32);
    let open_all = || [0, 1, 2, 3].map(|partition| Session::open(&node, partition));
    let (mut waiting, mut idle) = (open_all(), open_all());
    let sent = waiting.each_mut().map(Session::send_next);
    reach("the fetches wait", SOON, || {
        let name = "kafka_server_delayedoperationpurgatory_purgatorysize";
        (MetricsPage::of(&node).sum(name, &[("delayedOperation", "Fetch")]) == 4.0).then_some(())
    });
    activate(&node, SHARDS, 1);
    for (session, sent) in waiting.iter_mut().zip(sent) {
        assert_eq!(append(&mut node.connect(), "t", session.partition), 0);
        session.assert_gets_a_record(sent);
    }
    let fetch_again = |session: &mut Session| {
        let sent = session.send_next();
        session.assert_gets_a_record(sent);
    };
    // These fetches move their connections to the active shard, and the next ones back.
    waiting.iter_mut().for_each(fetch_again);
    activate(&node, SHARDS, SHARDS);
    waiting.iter_mut().chain(&mut idle).for_each(fetch_again);
    let sessions = "kafka_server_fetchsessioncache_numincrementalfetchsessions";
    assert_eq!(MetricsPage::of(&node).sum(sessions, &[]), 8.0);
}

#[test]
fn a_share_consumer_brings_the_partitions_home() {
    let node = standalone(&[
        FIXED[0],
        ("offsets.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
    ]);
    node.create_topic("t", SHARDS as i32);
    activate(&node, SHARDS, 1);
    let first = SharePartition::first(&node, "g", "t");
    assert_eq!(
        first.group_coordinator(&node),
        first.share_coordinator(&node)
    );
    let partitions = [0, 1, 2, 3].map(|number| first.with_number(number));
    for partition in &partitions {
        assert_eq!(append(&mut node.connect(), "t", partition.number), 0);
        assert_eq!(partition.reset(&node, 0), 0);
    }
    let mut members =
        partitions.map(|it| ShareSession::new(node.connect(), &it, &it.number.to_string()));
    for member in &mut members {
        assert_eq!(member.acquire(), [(0, 0, 1)]);
    }
    wait_for_active(&node, SHARDS + 2, SHARDS);
}

fn activate(node: &Node, partitions: usize, active: usize) {
    let set = set_broker_default(
        &mut node.connect(),
        "chiplog.active.shards",
        &active.to_string(),
    );
    assert_eq!(set.unwrap(), 0);
    wait_for_active(node, partitions, active);
}

fn wait_for_active(node: &Node, partitions: usize, active: usize) {
    let counts = [vec![0; SHARDS - active], shares(partitions, active)].concat();
    wait_for_placement(node, &counts, &counts);
    reach("the gauge has the number", SOON, || {
        (MetricsPage::of(node).sum("chiplog_active_shards", &[]) == active as f64).then_some(())
    });
}

/// A fetch session with one partition of `t`, at offset 0.
struct Session {
    client: Connection,
    partition: i32,
    id: i32,
    epoch: i32,
}

impl Session {
    fn open(node: &Node, partition: i32) -> Session {
        let topic = fetch(0, 0, 0).i32(1).string("t").i32(1);
        let body = topic.i32(partition).i64(0).i64(-1).i32(1 << 20).i32(0);
        let mut client = node.connect();
        let id = session_id(&mut client.ask(FETCH, 7, &body));
        Session {
            client,
            partition,
            id,
            epoch: 0,
        }
    }

    fn send_next(&mut self) -> i32 {
        self.epoch += 1;
        let body = fetch(i32::MAX, self.id, self.epoch).i32(0).i32(0);
        self.client.send(FETCH, 7, &body).unwrap()
    }

    fn assert_gets_a_record(&mut self, sent: i32) {
        let mut response = self.client.receive_response(sent).unwrap();
        assert_eq!(session_id(&mut response), self.id);
        assert_eq!(
            (response.i32(), response.string().as_deref()),
            (1, Some("t"))
        );
        assert_eq!(
            (response.i32(), response.i32(), response.i16()),
            (1, self.partition, 0)
        );
        assert!(response.rest().ends_with(b"record\0"));
    }
}

/// The fields before the topics.
fn fetch(wait_ms: i32, session: i32, epoch: i32) -> Body {
    let limits = Body::new().i32(-1).i32(wait_ms).i32(1).i32(1 << 20);
    limits.i8(0).i32(session).i32(epoch)
}

fn session_id(response: &mut Response) -> i32 {
    assert_eq!((response.i32(), response.i16()), (0, 0));
    response.i32()
}
