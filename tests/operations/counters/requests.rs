//! `RequestMetrics`, the queues of requests and responses, fetch sessions, and the busy time of shards.

use std::time::Instant;

use chiplog_tests::node::Node;
use chiplog_tests::raw::{
    API_VERSIONS, Body, FETCH, FIND_COORDINATOR, PRODUCE, batch, end_offset, produce, produce_to,
};
use chiplog_tests::state::{SOON, reach};

use super::{fetch_body, milliseconds_in, page_when, purgatory_size, setup};
use crate::metrics_page::MetricsPage;

const PHASES: [&str; 5] = [
    "requestqueuetimems",
    "localtimems",
    "remotetimems",
    "responsequeuetimems",
    "responsesendtimems",
];

#[test]
fn requests_count_by_version_and_errors_by_partition() {
    let node = Node::start_with(setup());
    node.create_topic("orders", 2);
    let (mut client, records) = (node.connect(), batch(&[b"a"]));
    client.ask(PRODUCE, 3, &produce("orders", 1, &records));
    client.ask(PRODUCE, 7, &produce("missing", 1, &records));
    client
        .send(PRODUCE, 7, &produce("orders", 0, &records))
        .unwrap();
    assert_eq!(end_offset(&mut client, "orders"), 2);
    // Two partitions exist, and three do not.
    client.ask(FETCH, 4, &fetch_body("orders", 5, 0, 0));
    client
        .send(PRODUCE, 7, &produce("missing", 0, &records))
        .unwrap();
    assert!(client.is_closed_by_node());

    let page = MetricsPage::of(&node);
    let requests = |request, version| {
        let name = "kafka_network_requestmetrics_requestspersec_total";
        page.value(name, &[("request", request), ("version", version)])
    };
    assert_eq!(
        [requests("Produce", "3"), requests("Produce", "7")],
        [Some(1.0), Some(3.0)]
    );
    assert_eq!(
        ["Fetch", "FetchConsumer", "FetchFollower"].map(|kind| requests(kind, "4")),
        [Some(1.0), Some(1.0), None]
    );
    let errors = |request| {
        let name = "kafka_network_requestmetrics_errorspersec_total";
        ["NONE", "UNKNOWN_TOPIC_OR_PARTITION"]
            .map(|error| page.sum(name, &[("request", request), ("error", error)]))
    };
    assert_eq!(errors("Produce"), [1.0, 2.0]);
    assert_eq!(errors("Fetch"), [2.0, 3.0]);
    assert_eq!(errors("FetchConsumer"), [0.0, 0.0]);

    for (request, count) in [("Produce", 4.0), ("Fetch", 1.0), ("OffsetCommit", 0.0)] {
        let labels = [("request", request)];
        for phase in PHASES {
            let name = format!("kafka_network_requestmetrics_{phase}_count");
            assert_eq!(page.value(&name, &labels), Some(count), "{name}");
        }
        let own = page.value("chiplog_request_duration_seconds_count", &labels);
        assert_eq!(own, Some(count));
        let phases = PHASES.map(|phase| milliseconds_in(&page, phase, request));
        let total = milliseconds_in(&page, "totaltimems", request);
        assert!(
            (phases.iter().sum::<f64>() - total).abs() < 0.01,
            "{phases:?} {total}"
        );
        assert_eq!(total > 0.0, count > 0.0);
    }
    assert_eq!(milliseconds_in(&page, "remotetimems", "Produce"), 0.0);
}

#[test]
fn a_waiting_fetch_has_remote_time_and_later_requests_queue_behind_it() {
    /// With the fetch, a connection has 64 requests in flight.
    const STARTED: usize = 63;
    const NOT_STARTED: usize = 2;
    let node = Node::start_with(setup());
    node.create_topic("orders", 1);
    let (fetch, empty) = (fetch_body("orders", 1, 0, 600_000), Body::new());
    let mut requests = vec![(FETCH, 4, &fetch)];
    requests.resize(1 + STARTED + NOT_STARTED, (API_VERSIONS, 0, &empty));
    let mut client = node.connect();
    let sent = client.send_together(&requests).unwrap();
    let sizes = |page: &MetricsPage| {
        let size = |queue| page.value(&format!("kafka_network_requestchannel_{queue}size"), &[]);
        let sizes = [size("requestqueue"), size("responsequeue")].map(Option::unwrap);
        (
            sizes.map(|size| size as usize),
            purgatory_size(page, "Fetch"),
        )
    };
    let waiting = ([NOT_STARTED, STARTED], 1.0);
    page_when(&node, "all requests wait", |page| sizes(page) == waiting);
    let since = Instant::now();
    assert_eq!(sizes(&MetricsPage::of(&node)), waiting);
    let waited_ms = since.elapsed().as_secs_f64() * 1000.0;

    produce_to(&mut node.connect(), "orders", &batch(&[b"a"])).unwrap();
    for correlation in sent {
        client.receive_response(correlation).unwrap();
    }
    let page = MetricsPage::of(&node);
    assert_eq!(sizes(&page), ([0, 0], 0.0));
    for (phase, request, count) in [
        ("remotetimems", "FetchConsumer", 1),
        ("responsequeuetimems", "ApiVersions", STARTED),
        ("requestqueuetimems", "ApiVersions", NOT_STARTED),
    ] {
        let time_ms = milliseconds_in(&page, phase, request);
        assert!(
            time_ms >= count as f64 * waited_ms,
            "{phase}: {time_ms} ms of {waited_ms}"
        );
    }
    let labels = [("request", "Fetch"), ("quantile", "0.99")];
    let quantile = page.value("kafka_network_requestmetrics_remotetimems", &labels);
    let exact = milliseconds_in(&page, "remotetimems", "Fetch");
    assert!(
        (quantile.unwrap() / exact - 1.0).abs() <= 0.125,
        "{quantile:?} {exact}"
    );
}

#[test]
fn a_rebalance_is_remote_time() {
    const JOIN_GROUP: i16 = 11;
    let node = Node::start_with(
        setup()
            .set("group.initial.rebalance.delay.ms", "100")
            .set("offsets.topic.num.partitions", "1")
            .set("offsets.topic.replication.factor", "1"),
    );
    let join = Body::new()
        .string("group")
        .i32(30_000)
        .i32(30_000)
        .string("");
    let join = join.string("consumer").i32(1).string("range").bytes(b"");
    let mut client = node.connect();
    reach("the member joins", SOON, || {
        client.ask(FIND_COORDINATOR, 0, &Body::new().string("group"));
        let mut response = client.ask(JOIN_GROUP, 2, &join);
        response.i32(); // throttle time
        (response.i16() == 0).then_some(())
    });
    let page = MetricsPage::of(&node);
    let [local, remote] =
        ["localtimems", "remotetimems"].map(|it| milliseconds_in(&page, it, "JoinGroup"));
    assert!(remote > 0.0 && local + remote >= 99.0, "{local} {remote}");
}

#[test]
fn a_verification_of_partitions_has_its_own_name() {
    const ADD_PARTITIONS_TO_TXN: i16 = 24;
    let node = Node::start_with(setup());
    let mut client = node.connect();
    for verify_only in [1, 1, 0] {
        // Flexible: the header's tags, one transaction with the id "t", and no topic.
        let transaction = Body::new().raw(&[0, 2, 2, b't']).i64(1).i16(0);
        client.ask(
            ADD_PARTITIONS_TO_TXN,
            4,
            &transaction.raw(&[verify_only, 1, 0, 0]),
        );
    }
    let (page, name) = (
        MetricsPage::of(&node),
        "kafka_network_requestmetrics_requestspersec_total",
    );
    let counts = ["AddPartitionsToTxnVerification", "AddPartitionsToTxn"]
        .map(|request| page.sum(name, &[("request", request)]));
    assert_eq!(counts, [2.0, 1.0]);
}

#[test]
fn fetch_sessions_and_their_evictions_are_counted_and_logged() {
    let slots = "max.incremental.fetch.session.cache.slots";
    let node = Node::start_with(setup().set(slots, "1"));
    node.create_topic("orders", 2);
    let mut client = node.connect();
    let mut fetch = |(id, epoch), partitions| {
        let head = Body::new().i32(-1).i32(0).i32(0).i32(1 << 20).i8(0);
        let head = head
            .i32(id)
            .i32(epoch)
            .i32(1)
            .string("orders")
            .i32(partitions);
        let add = |body: Body, index| body.i32(index).i64(0).i64(-1).i32(1 << 20);
        let mut response = client.ask(FETCH, 7, &(0..partitions).fold(head, add).i32(0));
        let (_throttle_time, _error, id) = (response.i32(), response.i16(), response.i32());
        let page = MetricsPage::of(&node);
        let counts = [
            "numincrementalfetchsessions",
            "incrementalfetchsessionevictionspersec_total",
        ]
        .map(|name| page.sum(&format!("kafka_server_fetchsessioncache_{name}"), &[]));
        (id, counts)
    };
    assert_eq!(fetch((0, 0), 1).1, [1.0, 0.0]);
    let (larger, counts) = fetch((0, 0), 2);
    assert_eq!(counts, [1.0, 1.0]);
    node.wait_for_line(&["a fetch session was evicted", slots]);
    assert_eq!(fetch((0, 0), 1), (0, [1.0, 1.0]));
    node.wait_for_line(&["a client gets no fetch session", slots]);
    assert_eq!(fetch((larger, -1), 2).1, [0.0, 1.0]);
    fetch((larger, 1), 2);
    node.wait_for_line(&["a client has to open a new fetch session"]);
}

#[test]
fn each_shard_reports_its_time_and_memory() {
    let node = Node::start_with(setup().set("queued.max.request.bytes", "209715200"));
    let mut client = node.connect();
    let frame = Body::new().i32(8 << 20).raw(&vec![0; 4 << 20]);
    client.send_bytes(&frame.0).unwrap();
    let page = page_when(&node, "half a request takes memory", |page| {
        page.sum("chiplog_request_memory_bytes", &[]) >= f64::from(4 << 20)
    });
    let limit = page.value("chiplog_request_memory_limit_bytes", &[]);
    assert_eq!(limit, Some(f64::from(200 << 20)));
    for shard in ["0", "1"] {
        let value = |name| page.value(name, &[("shard", shard)]).unwrap();
        assert_eq!(value("chiplog_shard_mailbox_full_total"), 0.0);
        assert!(value("chiplog_shard_turn_duration_seconds_count") > 0.0);
        assert!(value("chiplog_shard_busy_seconds_total") > 0.0);
    }
    let idle = |page: &MetricsPage| {
        page.sum(
            "kafka_network_socketserver_networkprocessoravgidlepercent",
            &[],
        )
    };
    let later = page_when(&node, "the shards are mostly idle", |page| idle(page) > 0.5);
    assert!(idle(&later) < 1.0);
}
