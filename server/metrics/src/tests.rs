//! The tables of docs/metrics.md, which are written from the table of series.
//!
//! With `CHIPLOG_WRITE_DOCS=1` the test writes them; otherwise it fails if they are not current.

use std::path::Path;
use std::{env, fs};

use crate::{MetricKind, MetricSeries, PrometheusExporterNamingScheme};

const BEGIN: &str = "<!-- series: begin -->\n";
const END: &str = "<!-- series: end -->";

/// The first series of each table, with its heading.
const HEADINGS: [(MetricSeries, &str); 11] = [
    (MetricSeries::BytesIn, "Topics"),
    (MetricSeries::LeaderCount, "Replicas and logs"),
    (MetricSeries::ActiveControllerCount, "Controller"),
    (MetricSeries::Requests, "Requests and connections"),
    (MetricSeries::ProduceQuotaByteRate, "Quotas"),
    (MetricSeries::BrokerState, "Broker and coordinators"),
    (MetricSeries::RaftCurrentState, "KRaft broker"),
    (MetricSeries::FencedBrokerCount, "KRaft controller"),
    (MetricSeries::ExporterBrokers, "kafka_exporter's series"),
    (MetricSeries::ProcessCpuSeconds, "Process"),
    (MetricSeries::BuildInfo, "chiplog's own series"),
];

#[test]
fn the_documented_series_are_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/metrics.md");
    let text = fs::read_to_string(&path).expect("the document is readable");
    let (before, rest) = text.split_once(BEGIN).expect("the part has its begin");
    let (_, after) = rest.split_once(END).expect("the part has its end");
    let current = format!("{before}{BEGIN}{}{END}{after}", tables());
    if env::var_os("CHIPLOG_WRITE_DOCS").is_some() {
        return fs::write(&path, current).expect("the document can be written");
    }
    assert!(
        text == current,
        "docs/metrics.md is not current: CHIPLOG_WRITE_DOCS=1 cargo test -p chiplog-metrics current"
    );
}

fn tables() -> String {
    let mut text = String::new();
    for &series in MetricSeries::ALL {
        if let Some((_, heading)) = HEADINGS.iter().find(|(first, _)| *first == series) {
            text += &format!(
                "\n## {heading}\n\n| series | kind | labels | meaning |\n|---|---|---|---|\n"
            );
        }
        let Some(name) = PrometheusExporterNamingScheme::Strimzi.series_name(series) else {
            continue;
        };
        let definition = series.definition();
        let kind = match definition.kind {
            MetricKind::Gauge => "gauge",
            MetricKind::Counter => "counter",
            MetricKind::Quantiles => "quantiles",
            MetricKind::Histogram => "histogram",
        };
        let (labels, help) = (definition.labels.join(", "), definition.help);
        text += &format!("| `{name}` | {kind} | {labels} | {help} |\n");
    }
    text + "\n"
}
