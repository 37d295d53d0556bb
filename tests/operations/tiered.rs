//! What metrics, the probe and the console's API show of tiered storage.

use std::fs;

use chiplog_tests::cluster::POLL;
use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::state::{SOON, reach_in_steps};
use chiplog_tests::tiered::{self, Log, Store};
use serde_json::Value;

use crate::http::{HttpTestClient, with_http_port};
use crate::metrics_page::MetricsPage;
use crate::monitoring::{TIERED_SERIES_HEADING, documented_series, objections_of_promtool};

const TOPIC: &[(&str, &str)] = &[("topic", "t")];
const AGE: &str = "chiplog_tiered_copy_lag_seconds";

/// Starts a node whose topic `t` has the offsets below 200 only in the store, and ends at 205.
pub fn start(store: &Store) -> (Node, Log) {
    let node = Node::start_with(with_http_port(tiered::setup(store)));
    let mut log = Log::create(&node, "t");
    assert_eq!(log.tier(&node, 2), 200);
    (node, log)
}

/// Puts a file in the place of the store's directory while `run` runs.
pub fn during_outage(store: &Store, run: impl FnOnce()) {
    let (root, aside) = (store.root(), store.root().with_extension("aside"));
    fs::rename(&root, &aside).unwrap();
    fs::write(&root, "").unwrap();
    run();
    fs::remove_file(&root).unwrap();
    fs::rename(&aside, &root).unwrap();
}

#[test]
fn a_node_without_the_switch_has_none_of_the_series() {
    let node = Node::start_with(with_http_port(Setup::new()));
    node.create_topic("t", 1);
    wait_for_probe(&node, "tiering is off");
    let page = MetricsPage::of(&node);
    for name in documented_series(|it| it == TIERED_SERIES_HEADING) {
        assert!(page.samples(&name).is_empty(), "{name}");
    }
    assert!(api(&node, "topic?topic=t")["tiering"].is_null());
}

#[test]
fn copies_reads_and_deletions_are_counted() {
    let store = Store::directory();
    let (node, log) = start(&store);
    let stored: usize = store
        .keys_of("t", ".log")
        .iter()
        .map(|it| store.read(it).len())
        .sum();
    log.assert_complete(&node);
    for name in [
        "remotecopybytes_total",
        "remotelogsizebytes",
        "remotefetchbytes_total",
    ] {
        assert_eq!(value(&node, name), stored as f64, "{name}");
    }
    assert_eq!(value(&node, "remotecopyrequests_total"), 2.0);
    assert!(value(&node, "remotefetchrequests_total") >= 2.0);
    assert_eq!(
        api(&node, "topic?topic=t")["tiering"]["remoteBytes"],
        stored.to_string()
    );

    let response = HttpTestClient::of(&node).get("/metrics");
    assert_eq!(objections_of_promtool(response.text()), [""; 0]);
    let page = MetricsPage::parse(response.text());
    let mut missing = documented_series(|it| it == TIERED_SERIES_HEADING);
    assert!(missing.len() > 20, "{missing:?}");
    missing.retain(|name| page.samples(name).is_empty());
    assert_eq!(missing, [""; 0]);
    let active = log.batches[40].bytes.len() as f64;
    assert_eq!(
        page.value("chiplog_tiered_uncopied_bytes", TOPIC),
        Some(active)
    );

    log.delete_records(&node, 100);
    wait_for_value(&node, "remotelogmetadatacount", 1.0);
    assert_eq!(value(&node, "remotedeleterequests_total"), 1.0);
}

#[test]
fn the_lag_grows_in_an_outage_and_the_errors_are_shown() {
    let store = Store::directory();
    let (node, mut log) = start(&store);
    let url = HttpTestClient::of(&node).url("");
    let health = || chiplog(&["health", "tiering", "--url", &url]);
    during_outage(&store, || {
        for segments in [1.0, 2.0] {
            log.write_segments(&node, 1);
            assert_eq!(value(&node, "remotecopylagsegments"), segments);
        }
        wait_for_probe(&node, "not tiering\ncopying fails (1): t-0\n  segments: 2,");
        let (answer, root) = (health(), store.root().display().to_string());
        assert!(
            answer.exit == 1 && answer.output.contains(&root),
            "{}",
            answer.output
        );
        assert!(value(&node, "remotecopyerrors_total") > 0.0);
        assert!(MetricsPage::of(&node).sum(AGE, TOPIC) > 0.0);
        assert_waits_for(&node, "error");
        assert!(
            api(&node, "topic?topic=t")["tiering"]["error"]
                .to_string()
                .contains(&root)
        );
        assert_eq!(HttpTestClient::of(&node).get("/readyz").status, 200);

        let response = HttpTestClient::of(&node).get("/api/record?topic=t&partition=0&offset=0");
        assert_eq!(response.json()["error"]["code"], "unavailable");
        wait_for_probe(&node, "read errors (1): t-0");
        assert!(value(&node, "remotefetcherrors_total") > 0.0);
    });
    wait_for_value(&node, "remotecopylagbytes", 0.0);
    log.assert_complete(&node);
    assert_eq!(health().succeeded(), "tiering\n");
    assert_eq!(MetricsPage::of(&node).value(AGE, TOPIC), Some(0.0));
}

#[test]
fn the_rate_of_uploads_follows_the_backlog_unless_a_quota_is_set() {
    const BASE: f64 = (32 << 20) as f64;
    let store = Store::directory();
    let (node, mut log) = start(&store);
    let wait_for_limit = |expected: f64| {
        reach_in_steps(POLL, &format!("the limit is {expected}"), SOON, || {
            let limit =
                MetricsPage::of(&node).sum("chiplog_tiered_upload_limit_bytes_per_second", &[]);
            (limit == expected).then_some(())
        })
    };
    during_outage(&store, || {
        log.write_segments(&node, 2);
        wait_for_limit(BASE + (value(&node, "remotecopylagbytes") / 120.0).floor());
    });
    wait_for_limit(BASE);
    let quota = "remote.log.manager.copy.max.bytes.per.second=900000000";
    let command =
        format!("configs --alter --entity-type brokers --entity-default --add-config {quota}");
    tiered::run(&node, &command).succeeded();
    wait_for_limit(9e8);
}

#[test]
fn an_open_transaction_and_disabled_copying_are_reasons_but_no_errors() {
    let store = Store::directory();
    let (node, mut log) = start(&store);
    log.begin_transaction(&node, &node);
    log.write_segments(&node, 1);
    assert_waits_for(&node, "transaction");
    assert_eq!(value(&node, "remotecopylagsegments"), 1.0);
    assert_eq!(wait_for_probe(&node, "open transaction (1): t-0"), 200);
    tiered::alter(
        &node,
        "t",
        "remote.log.copy.disable=true,local.retention.bytes=-2",
    );
    assert_eq!(wait_for_probe(&node, "copying is disabled (1): t-0"), 200);
    assert_eq!(value(&node, "remotecopylagsegments"), 0.0);
}

#[test]
fn the_console_reads_across_the_local_start_in_both_directions() {
    let store = Store::directory();
    let (node, log) = start(&store);
    let row = &api(&node, "topic/tiering?topic=t")["items"][0];
    let offsets = [
        "startOffset",
        "localStartOffset",
        "lastTieredOffset",
        "endOffset",
    ];
    assert_eq!(offsets.map(|it| &row[it]), ["0", "200", "199", "205"]);
    assert_eq!(browse(&node, "newest"), Vec::from_iter((0..205).rev()));
    assert_eq!(browse(&node, "oldest"), Vec::from_iter(0..205));
    let from = format!("time&time={}", log.batches[30].time_ms + 1);
    assert_eq!(browse(&node, &from), Vec::from_iter(151..205));
}

mod long {
    use std::time::Duration;

    use chiplog_tests::node::Target;
    use chiplog_tests::tiered::Fault;

    use super::*;

    #[test]
    fn the_console_waits_for_a_slow_store_and_reports_a_stalled_one() {
        let store = Store::s3();
        let (node, mut log) = start(&store);
        // Longer than a fetch waits.
        store.proxy().set_latency(Duration::from_millis(600));
        assert_eq!(browse(&node, "offset&offset=190"), Vec::from_iter(190..205));
        store.proxy().fail_all(Fault::Stall);
        let warnings = api(&node, "records?topic=t&from=oldest")["warnings"].to_string();
        assert!(warnings.contains("tiered storage"), "{warnings}");
        assert!(
            MetricsPage::of(&node).sum("kafka_server_delayedremotefetchmetrics_expires_total", &[])
                > 0.0
        );
        log.write_segments(&node, 1);
        wait_for_probe(&node, "uploading (1): t-0\n  segments: 1,");
    }

    #[test]
    fn a_new_replica_is_counted_and_only_the_leader_reports_sizes() {
        let store = Store::directory();
        let cluster =
            tiered::cluster_of(&store, &[Target::Chiplog; 2], &|_, it| with_http_port(it));
        Log::create_on(&cluster, "t", &[1]).tier(&cluster[1], 2);
        tiered::reassign(&cluster, "t", &[1, 2]);
        assert_eq!(
            value(&cluster[2], "buildremotelogauxstaterequests_total"),
            1.0
        );
        assert_eq!(value(&cluster[2], "remotelogsizebytes"), 0.0);
        let row = &api(&cluster[2], "topic/tiering?topic=t")["items"][0];
        assert_eq!(
            row["remoteBytes"],
            value(&cluster[1], "remotelogsizebytes").to_string()
        );
        assert!(
            row["localStartOffset"] == "200" && row["uncopied"].is_null(),
            "{row}"
        );
    }
}

/// The value of one of Kafka's series for the topic. The broker's total must include it.
fn value(node: &Node, name: &str) -> f64 {
    let (page, name) = (
        MetricsPage::of(node),
        format!("kafka_server_brokertopicmetrics_{name}"),
    );
    assert!(
        page.value(&name, &[]) >= Some(page.sum(&name, TOPIC)),
        "{name}"
    );
    page.sum(&name, TOPIC)
}

fn wait_for_value(node: &Node, name: &str, expected: f64) {
    reach_in_steps(POLL, &format!("{name} is {expected}"), SOON, || {
        (value(node, name) == expected).then_some(())
    });
}

/// Returns the status of the first response with this text.
fn wait_for_probe(node: &Node, text: &str) -> u16 {
    reach_in_steps(POLL, &format!("the probe says {text:?}"), SOON, || {
        let response = HttpTestClient::of(node).get("/tiering");
        response.text().contains(text).then_some(response.status)
    })
}

fn assert_waits_for(node: &Node, reason: &str) {
    let waiting =
        MetricsPage::of(node).sum("chiplog_tiered_waiting_partitions", &[("reason", reason)]);
    assert_eq!(waiting, 1.0, "{reason}");
    assert_eq!(
        api(node, "topic/tiering?topic=t")["items"][0]["uncopied"]["reason"],
        reason
    );
}

fn api(node: &Node, route: &str) -> Value {
    let response = HttpTestClient::of(node).get(&format!("/api/{route}"));
    response.text_with_status(200);
    response.json()
}

/// The offsets of all pages of records.
fn browse(node: &Node, from: &str) -> Vec<i64> {
    let (mut position, mut offsets) = (format!("from={from}"), Vec::new());
    loop {
        let page = api(node, &format!("records?topic=t&{position}"));
        let records = page["records"].as_array().unwrap().iter();
        offsets.extend(records.map(|it| it["offset"].as_str().unwrap().parse::<i64>().unwrap()));
        match page["cursor"].as_str() {
            Some(cursor) => position = format!("cursor={cursor}"),
            None => return offsets,
        }
    }
}
