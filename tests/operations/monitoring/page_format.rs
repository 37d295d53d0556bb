//! The page of a broker: what `promtool` says about it, and that it has the documented series.

use std::fs::{self, File};
use std::process::Command;

use chiplog_tests::certificates::CertificateAuthority;
use chiplog_tests::cluster::POLL;
use chiplog_tests::node::Setup;
use chiplog_tests::paths::free_port;
use chiplog_tests::state::{SOON, reach_in_steps};

use super::traffic::{HOSTILE_GROUP, cluster_after_traffic};
use super::{NAMING_SCHEMES, project_path};
use crate::http::HttpTestClient;
use crate::metrics_page::MetricsPage;

/// The table in docs/metrics.md whose series only a KRaft broker has.
pub const KRAFT_SERIES_HEADING: &str = "KRaft broker";
/// The table whose series only a KRaft controller has.
pub const KRAFT_CONTROLLER_SERIES_HEADING: &str = "KRaft controller";
/// The table whose series only a broker with tiered storage has.
pub const TIERED_SERIES_HEADING: &str = "Tiered storage";
/// The table whose series a share group has with its first copy; `node_metrics/consumer_lag` tests them.
const DEAD_LETTER_SERIES_HEADING: &str = "Dead-letter topics";
/// The cleaner has a low priority, so on a busy machine it may never have run.
const OF_CLEANER: &str = "chiplog_cleaner_last_success_timestamp_seconds";
/// A cluster with ZooKeeper has none; `node_metrics/consumer_lag` tests it.
const OF_SHARE_GROUPS: &str = "chiplog_share_group_lag";
/// A group that does not read has none; `node_metrics/consumer_lag` tests it.
const OF_READING_GROUPS: &str = "chiplog_group_catch_up_seconds";
/// Only a cluster with a demoted broker has these; `alerts` tests them.
const OF_DEMOTION: &str = "chiplog_demoted_broker_";

#[test]
fn pages_are_well_formed_and_have_all_documented_series() {
    let authority = CertificateAuthority::new();
    authority.certify("broker");
    let cluster = cluster_after_traffic(&|setup| {
        with_tls_listener(setup, &authority).set("chiplog.metrics.consumer.lag", "partition")
    });
    let scrape_all = |scheme: &str| -> Vec<String> {
        let path = format!("/metrics?names={scheme}");
        let responses = cluster
            .brokers()
            .map(|it| HttpTestClient::of(it).get(&path));
        responses
            .map(|it| it.text_with_status(200).into())
            .collect()
    };
    let has_lag = |text: &String| {
        let labels = [("group", HOSTILE_GROUP)];
        let page = MetricsPage::parse(text);
        let is_measured = !page.samples("chiplog_log_directory_free_bytes").is_empty();
        let lags = ["chiplog_consumer_group_lag", "chiplog_group_lag_seconds"];
        is_measured && lags.iter().all(|it| page.sum(it, &labels) > 0.0)
    };
    let pages = reach_in_steps(POLL, "lag and free space are known", SOON, || {
        Some(scrape_all("strimzi")).filter(|pages| pages.iter().any(has_lag))
    });
    let all = pages.concat();
    assert!(!all.contains("\nchiplog_injected"));
    let mut missing = documented_series(|heading| {
        ![
            KRAFT_SERIES_HEADING,
            KRAFT_CONTROLLER_SERIES_HEADING,
            TIERED_SERIES_HEADING,
            DEAD_LETTER_SERIES_HEADING,
        ]
        .contains(&heading)
    });
    assert!(missing.len() > 100, "{missing:?}");
    missing.retain(|name| !all.contains(&format!("# TYPE {name} ")));
    missing.retain(|name| ![OF_CLEANER, OF_SHARE_GROUPS, OF_READING_GROUPS].contains(&&**name));
    missing.retain(|name| !name.starts_with(OF_DEMOTION));
    assert_eq!(missing, [""; 0]);
    for scheme in NAMING_SCHEMES {
        for page in scrape_all(scheme) {
            MetricsPage::parse(&page);
            assert_eq!(objections_of_promtool(&page), [""; 0], "{scheme}");
        }
    }
}

/// Adds a listener with the certificate `broker.pem` of an authority.
pub fn with_tls_listener(setup: Setup, authority: &CertificateAuthority) -> Setup {
    let port = free_port();
    let listeners = format!("PLAINTEXT://127.0.0.1:{{port}},SSL://127.0.0.1:{port}");
    let key_store = authority.path("broker.pem").display().to_string();
    setup
        .set("listeners", &listeners)
        .set("advertised.listeners", &listeners)
        .set("ssl.keystore.type", "PEM")
        .set("ssl.keystore.location", &key_store)
}

/// The first column of the tables in docs/metrics.md, which are written from the table of series.
pub fn documented_series(has_heading: impl Fn(&str) -> bool) -> Vec<String> {
    let text = fs::read_to_string(project_path("docs/metrics.md")).expect("readable");
    let tables = text.split("\n## ");
    let tables = tables.filter(|it| it.lines().next().is_some_and(&has_heading));
    let lines = tables.flat_map(str::lines);
    let first_cells = lines.filter_map(|line| line.strip_prefix("| `"));
    let names = first_cells.filter_map(|cell| cell.split_once('`'));
    names.map(|(name, _)| name.to_owned()).collect()
}

/// What `promtool check metrics` prints, except about the names that Kafka's exporters have chosen.
pub fn objections_of_promtool(page: &str) -> Vec<String> {
    const ONLY_NAMES_ARE_BAD: i32 = 3;
    let file = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    fs::write(&file, page).expect("writable");
    let output = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(File::open(&file).expect("readable"))
        .output()
        .expect("the Debian package prometheus is installed");
    let text = String::from_utf8_lossy(&output.stderr);
    let code = output.status.code();
    assert!(matches!(code, Some(0 | ONLY_NAMES_ARE_BAD)), "{text}");
    let own = text.lines().filter(|line| !line.starts_with("kafka_"));
    own.map(str::to_owned).collect()
}
