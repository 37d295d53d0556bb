//! `BrokerTopicMetrics`, and the flushes of logs.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::Instant;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::messages::Message;
use chiplog_tests::node::Node;
use chiplog_tests::raw::{
    Body, DELETE_TOPICS, FETCH, PRODUCE, batch, batch_by, produce, produce_to,
};

use super::{fetch_body, milliseconds_in, page_when, purgatory_size, setup};
use crate::http::with_http_port;
use crate::metrics_page::MetricsPage;

/// The counter of a topic, or with an empty name that of the broker.
fn counter(page: &MetricsPage, meter: &str, topic: &str) -> Option<usize> {
    let name = format!("kafka_server_brokertopicmetrics_{meter}persec_total");
    let labels = [("topic", topic)];
    let value = page.value(&name, &labels[..usize::from(!topic.is_empty())]);
    value.map(|value| value as usize)
}

fn counters<const N: usize>(page: &MetricsPage, meters: [&str; N], topic: &str) -> [usize; N] {
    meters.map(|meter| counter(page, meter, topic).unwrap_or_else(|| panic!("no {meter}")))
}

#[test]
fn bytes_records_and_partitions_are_counted_from_zero_until_the_topic_is_deleted() {
    let meters = [
        "bytesin",
        "messagesin",
        "totalproducerequests",
        "bytesout",
        "totalfetchrequests",
    ];
    let node = Node::start_with(setup());
    node.create_topic("orders", 4);
    assert_eq!(counters(&MetricsPage::of(&node), meters, "orders"), [0; 5]);

    let records = batch(&[b"a", b"b", b"c"]);
    let head = Body::new().i16(-1).i16(1).i32(30_000);
    let head = head.i32(1).string("orders").i32(4);
    let to_all = (0..4).fold(head, |body, index| body.i32(index).bytes(&records));
    let mut client = node.connect();
    client.ask(PRODUCE, 7, &to_all);
    client.ask(FETCH, 4, &fetch_body("orders", 2, 0, 0));
    // This fetch finds nothing, and reads again after its wait.
    client.ask(FETCH, 4, &fetch_body("orders", 3, 3, 20));
    let expected = [4 * records.len(), 12, 4, 2 * records.len(), 5];
    let page = MetricsPage::of(&node);
    assert_eq!(counters(&page, meters, "orders"), expected);
    assert_eq!(counters(&page, meters, ""), expected);

    client.ask(FETCH, 4, &fetch_body("missing", 1, 0, 0));
    let deletion = Body::new().i32(1).string("orders").i32(30_000);
    client.ask(DELETE_TOPICS, 1, &deletion);
    let page = MetricsPage::of(&node);
    for topic in ["orders", "missing"] {
        assert_eq!(counter(&page, "totalfetchrequests", topic), None);
    }
    assert_eq!(counters(&page, meters, ""), expected);
    node.create_topic("orders", 1);
    assert_eq!(counters(&MetricsPage::of(&node), meters, "orders"), [0; 5]);
}

#[test]
fn only_unexpected_errors_are_failed_appends() {
    const CORRUPT_MESSAGE: i16 = 2;
    const MESSAGE_TOO_LARGE: i16 = 10;
    const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
    const INVALID_RECORD: i16 = 87;
    let node = Node::start_with(setup());
    node.create_topic_with("small", 1, &[("max.message.bytes", "200")]);
    node.create_topic_with("keyed", 1, &[("cleanup.policy", "compact")]);
    let (large, mut corrupt) = (batch(&[&[0; 300]]), batch(&[b"a"]));
    *corrupt.last_mut().unwrap() ^= 1;
    let first = batch_by(7, 0, 0, &[b"a"]);
    let mut client = node.connect();
    for (topic, records, error) in [
        ("small", &large, MESSAGE_TOO_LARGE),
        ("small", &corrupt, CORRUPT_MESSAGE),
        ("small", &first, 0),
        (
            "small",
            &batch_by(7, 0, 5, &[b"a"]),
            OUT_OF_ORDER_SEQUENCE_NUMBER,
        ),
        ("keyed", &batch(&[b"no key"]), INVALID_RECORD),
    ] {
        assert_eq!(produce_to(&mut client, topic, records).unwrap().0, error);
    }
    client.ask(FETCH, 4, &fetch_body("small", 1, 99, 0));

    let meters = [
        "totalproducerequests",
        "failedproducerequests",
        "bytesrejected",
        "bytesin",
        "failedfetchrequests",
    ];
    let page = MetricsPage::of(&node);
    let expected = [4, 1, large.len(), first.len(), 0];
    assert_eq!(counters(&page, meters, "small"), expected);
    assert_eq!(counters(&page, meters, "keyed"), [1, 1, 0, 0, 0]);
}

#[test]
fn conversions_their_failures_flushes_and_deprecated_versions_are_counted() {
    let node = Node::start_with(setup());
    node.create_topic_with("old", 1, &[("flush.messages", "1")]);
    let message = |offset| Message {
        magic: 1,
        offset,
        attributes: 0,
        timestamp_ms: -1,
        key: None,
        value: Some(b"old"),
    };
    let set = [message(0).encode(), message(1).encode()].concat();
    let head = Body::new().i16(1).i32(30_000).i32(1).string("old").i32(1);
    let mut client = node.connect();
    client.ask(PRODUCE, 2, &head.i32(0).bytes(&set));
    let new = batch(&[b"new"]);
    produce_to(&mut client, "old", &new).unwrap();
    let head = Body::new().i32(-1).i32(0).i32(0).i32(1).string("old");
    let fetch = head.i32(1).i32(0).i64(0).i32(1 << 20);
    client.ask(FETCH, 2, &fetch);

    let page = MetricsPage::of(&node);
    let meters = [
        "producemessageconversions",
        "fetchmessageconversions",
        "bytesin",
    ];
    assert_eq!(
        counters(&page, meters, "old"),
        [2, 3, set.len() + new.len()]
    );
    for flushes in [
        "kafka_log_logflushstats_logflushrateandtimems_count",
        "chiplog_disk_sync_duration_seconds_count",
    ] {
        assert_eq!(page.value(flushes, &[]), Some(2.0));
    }
    let rates =
        page.samples("kafka_network_requestmetrics_deprecatedrequestspersec_fiveminuterate");
    let deprecated: Vec<_> = (rates.iter().filter(|it| it.value > 0.0))
        .map(|it| ["api_name", "api_version", "client_software_name"].map(|name| it.label(name)))
        .collect();
    assert_eq!(
        deprecated,
        [["Produce", "2", "unknown"], ["Fetch", "2", "unknown"]]
    );

    const MAGIC_AT: u64 = 16;
    let segment = node.log_directory().join("old-0/00000000000000000000.log");
    let segment = File::options().write(true).open(segment).unwrap();
    segment.write_all_at(&[9], MAGIC_AT).unwrap();
    client.ask(FETCH, 2, &fetch);
    assert_eq!(
        counter(&MetricsPage::of(&node), "failedfetchrequests", "old"),
        Some(1)
    );
}

#[test]
fn the_detail_broker_leaves_topics_out() {
    let node = Node::start_with(setup().set("chiplog.metrics.detail", "broker"));
    node.create_topic("orders", 1);
    produce_to(&mut node.connect(), "orders", &batch(&[b"a"])).unwrap();
    let page = MetricsPage::of(&node);
    assert_eq!(counter(&page, "messagesin", ""), Some(1));
    assert_eq!(counter(&page, "messagesin", "orders"), None);
}

#[test]
fn replication_is_remote_time_and_no_traffic_of_clients() {
    const NOT_ENOUGH_REPLICAS: i16 = 19;
    let mut cluster = Cluster::start(ClusterOptions {
        brokers: BrokerKind::Chiplog.with_ids([1, 2]),
        settings: &[
            ("chiplog.metrics.names", "reporter"),
            ("zookeeper.session.timeout.ms", "30000"),
            ("replica.lag.time.max.ms", "60000"),
        ],
        adapt: &|_, setup| with_http_port(setup),
        ..ClusterOptions::default()
    });
    cluster.create_topic_on("orders", &[1, 2], 2);
    cluster.produce(1, "orders", &[b"a"]);
    let (leader, records) = (&cluster[1], batch(&[b"b"]));
    let remote_before = milliseconds_in(&MetricsPage::of(leader), "remotetimems", "Produce");

    let (mut client, mut sent, mut waited_ms) = (leader.connect(), 0, 0.0);
    cluster.pause(2, || {
        sent = client
            .send(PRODUCE, 7, &produce("orders", -1, &records))
            .unwrap();
        let waits = |page: &MetricsPage| purgatory_size(page, "Produce") == 1.0;
        page_when(leader, "the append waits for the follower", waits);
        let since = Instant::now();
        assert!(waits(&MetricsPage::of(leader)));
        waited_ms = since.elapsed().as_millis() as f64;
    });
    client.receive_response(sent).unwrap();
    let (page, bytes) = (MetricsPage::of(leader), 2 * records.len());
    assert_eq!(purgatory_size(&page, "Produce"), 0.0);
    let remote_ms = milliseconds_in(&page, "remotetimems", "Produce") - remote_before;
    assert!(remote_ms > waited_ms, "{remote_ms} ms of {waited_ms}");
    let meters = [
        "bytesin",
        "bytesout",
        "replicationbytesin",
        "replicationbytesout",
    ];
    assert_eq!(counters(&page, meters, ""), [bytes, 0, 0, bytes]);
    let of_follower = MetricsPage::of(&cluster[2]);
    assert_eq!(counters(&of_follower, meters, ""), [0, 0, bytes, 0]);
    assert_eq!(counter(&of_follower, "bytesin", "orders"), Some(0));

    // The follower's session counts its partition although nothing changes there.
    let reads = counter(&page, "totalfetchrequests", "orders").unwrap();
    let page = page_when(leader, "the follower fetches twice more", |page| {
        counter(page, "totalfetchrequests", "orders") >= Some(reads + 2)
    });
    let fetches = |request| {
        let name = "kafka_network_requestmetrics_requestspersec_total";
        page.sum(name, &[("request", request)])
    };
    assert!(fetches("FetchFollower") >= 2.0);
    assert_eq!(
        (fetches("Fetch"), fetches("FetchConsumer")),
        (fetches("FetchFollower"), 0.0)
    );

    let failed = counter(&page, "failedproducerequests", "orders").unwrap();
    cluster[2].stop();
    let (error, _) = produce_to(&mut client, "orders", &records).unwrap();
    assert_eq!(error, NOT_ENOUGH_REPLICAS);
    let page = MetricsPage::of(&cluster[1]);
    assert_eq!(
        counter(&page, "failedproducerequests", "orders"),
        Some(failed + 1)
    );
}
