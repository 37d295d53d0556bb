//! What shards count: each series has Kafka's meaning. The requests are raw frames, whose sizes and number are known.

mod clients;
mod requests;
mod topics;

use chiplog_tests::node::{Node, Setup};
use chiplog_tests::raw::Body;
use chiplog_tests::state::{SOON, reach_in_steps};

use crate::http::with_http_port;
use crate::metrics_page::MetricsPage;

/// Connections and partitions are on different shards, and histograms have their sums.
fn setup() -> Setup {
    with_http_port(Setup::new())
        .set("num.shards", "2")
        .set("chiplog.metrics.names", "reporter")
}

/// Scrapes until a page satisfies `holds`, and returns that page.
fn page_when(node: &Node, what: &str, holds: impl Fn(&MetricsPage) -> bool) -> MetricsPage {
    let pause = std::time::Duration::from_millis(50);
    reach_in_steps(pause, what, SOON, || {
        Some(MetricsPage::of(node)).filter(&holds)
    })
}

/// The milliseconds that all requests of a kind have spent in a phase, such as `remotetimems`.
fn milliseconds_in(page: &MetricsPage, phase: &str, request: &str) -> f64 {
    let name = format!("kafka_network_requestmetrics_{phase}_sum");
    let sum = page.value(&name, &[("request", request)]);
    sum.unwrap_or_else(|| panic!("{name} of {request} is missing"))
}

fn purgatory_size(page: &MetricsPage, operation: &str) -> f64 {
    let name = "kafka_server_delayedoperationpurgatory_purgatorysize";
    page.sum(name, &[("delayedOperation", operation)])
}

/// A consumer's fetch of version 4 that reads a topic's first partitions from `offset` on, and waits for a byte.
fn fetch_body(topic: &str, partitions: i32, offset: i64, wait_ms: i32) -> Body {
    let head = Body::new().i32(-1).i32(wait_ms).i32(1).i32(1 << 20).i8(0);
    let head = head.i32(1).string(topic).i32(partitions);
    (0..partitions).fold(head, |body, index| body.i32(index).i64(offset).i32(1 << 20))
}
