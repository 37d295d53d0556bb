//! Writes the samples of a scrape in Prometheus's text format 0.0.4.
//!
//! OpenMetrics is not offered: it requires `_total` at the end of counters, which the names of the
//! confluent scheme lack.

use std::fmt::Write;
use std::time::Duration;

use crate::definition::{MetricKind, MetricNameSource};
use crate::label_value::append_integer;
use crate::naming::PrometheusExporterNamingScheme;
use crate::samples::{MetricSample, MetricSamplesOfScrape, MetricValue};
use crate::series::MetricSeries;

/// The `Content-Type` of what [`write_prometheus_text`] writes.
pub const PROMETHEUS_TEXT_CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The quantiles of Kafka's histograms, with their labels under jmx_exporter.
const QUANTILES: [(f64, &str); 6] = [
    (0.5, "0.50"),
    (0.75, "0.75"),
    (0.95, "0.95"),
    (0.98, "0.98"),
    (0.99, "0.99"),
    (0.999, "0.999"),
];

/// The bounds of chiplog's own histograms are 2^n µs, from 32 µs to 33.6 s. Buckets of
/// `DurationHistogram` end there, so the counts are exact.
const BOUNDS_MICROS_LOG2: std::ops::RangeInclusive<u32> = 5..=25;

/// A chunk ends with the first line that reaches this size.
const CHUNK_BYTES_MIN: usize = 32 * 1024;

/// Writes the page of a scrape with the names of a scheme. Series without samples are left out.
///
/// `take` gets it in chunks of whole lines, so that a caller who compresses it never holds its many megabytes.
pub fn write_prometheus_text(
    samples: &MetricSamplesOfScrape,
    scheme: PrometheusExporterNamingScheme,
    take: &mut dyn FnMut(&[u8]),
) {
    let mut omitted = MetricSamplesOfScrape::new();
    omitted.add(MetricSeries::SamplesOmitted, &[], samples.omitted());
    let writers = MetricSeries::ALL.iter().filter_map(|&series| match series {
        MetricSeries::SamplesOmitted => PrometheusSeriesTextWriter::new(&omitted, series, scheme),
        _ => PrometheusSeriesTextWriter::new(samples, series, scheme),
    });
    let mut out = PrometheusTextOutputBuffer {
        text: String::new(),
        take,
    };
    writers.for_each(|writer| writer.write(&mut out));
    (out.take)(out.text.as_bytes());
}

/// The lines that the caller has not taken yet.
struct PrometheusTextOutputBuffer<'a> {
    text: String,
    take: &'a mut dyn FnMut(&[u8]),
}

/// Writes the lines of one series.
struct PrometheusSeriesTextWriter<'a> {
    samples: &'a MetricSamplesOfScrape,
    series: MetricSeries,
    scheme: PrometheusExporterNamingScheme,
    name: String,
    /// Each label's name with `="`.
    label_starts: Vec<String>,
    needs_escapes: bool,
}

impl<'a> PrometheusSeriesTextWriter<'a> {
    fn new(
        samples: &'a MetricSamplesOfScrape,
        series: MetricSeries,
        scheme: PrometheusExporterNamingScheme,
    ) -> Option<Self> {
        samples.of(series).next()?;
        let labels = series.definition().labels.iter();
        let label_bytes = samples.label_text(series).as_bytes();
        Some(Self {
            samples,
            series,
            scheme,
            name: scheme.series_name(series)?,
            label_starts: labels
                .map(|label| format!("{}=\"", scheme.label_name(label)))
                .collect(),
            needs_escapes: b"\\\"\n".iter().any(|byte| label_bytes.contains(byte)),
        })
    }

    fn write(&self, out: &mut PrometheusTextOutputBuffer<'_>) {
        let definition = self.series.definition();
        let is_mbean = matches!(definition.name, MetricNameSource::MBean { .. });
        match definition.kind {
            MetricKind::Gauge => self.write_values(out, "", "gauge"),
            // Some collectors append `_total` to the name of a counter that lacks it.
            MetricKind::Counter
                if is_mbean && self.scheme == PrometheusExporterNamingScheme::Confluent =>
            {
                self.write_values(out, "", "untyped");
            }
            MetricKind::Counter => self.write_values(out, "", "counter"),
            MetricKind::Quantiles => self.write_kafka_histograms(out),
            MetricKind::Histogram => self.write_own_histograms(out),
        }
    }

    fn write_values(
        &self,
        out: &mut PrometheusTextOutputBuffer<'_>,
        suffix: &str,
        type_name: &str,
    ) {
        self.write_head(out, suffix, type_name);
        for sample in self.samples.of(self.series) {
            self.write_line(out, suffix, sample, None, sample.value());
        }
    }

    fn write_kafka_histograms(&self, out: &mut PrometheusTextOutputBuffer<'_>) {
        let type_name = match self.scheme {
            PrometheusExporterNamingScheme::Strimzi => "gauge",
            PrometheusExporterNamingScheme::Confluent => "untyped",
            PrometheusExporterNamingScheme::Reporter => "summary",
        };
        self.write_head(out, "", type_name);
        for sample in self.samples.of(self.series) {
            let Some(durations) = sample.durations() else {
                continue;
            };
            for (share, mut label) in QUANTILES {
                if self.scheme == PrometheusExporterNamingScheme::Reporter {
                    label = label.trim_end_matches('0');
                }
                let value = milliseconds(durations.distribution.quantile(share));
                self.write_line(out, "", sample, Some(("quantile", label)), value);
            }
            match self.scheme {
                PrometheusExporterNamingScheme::Strimzi => {}
                PrometheusExporterNamingScheme::Confluent => {
                    self.write_line(out, "", sample, None, sample.value());
                }
                PrometheusExporterNamingScheme::Reporter => {
                    let sum = milliseconds(durations.sum_since_start);
                    self.write_line(out, "_sum", sample, None, sum);
                    self.write_line(out, "_count", sample, None, sample.value());
                }
            }
        }
        if self.scheme == PrometheusExporterNamingScheme::Strimzi {
            self.write_values(out, "_count_total", "counter");
        }
    }

    fn write_own_histograms(&self, out: &mut PrometheusTextOutputBuffer<'_>) {
        self.write_head(out, "", "histogram");
        let bounds: Vec<(u64, String)> = BOUNDS_MICROS_LOG2
            .map(|log2| 1_u64 << log2)
            .map(|micros| (micros, (micros as f64 / 1e6).to_string()))
            .collect();
        for sample in self.samples.of(self.series) {
            let Some(durations) = sample.durations() else {
                continue;
            };
            for (micros, label) in &bounds {
                let count = durations.distribution.count_below_micros(*micros);
                self.write_line(out, "_bucket", sample, Some(("le", label)), count.into());
            }
            self.write_line(out, "_bucket", sample, Some(("le", "+Inf")), sample.value());
            self.write_line(out, "_sum", sample, None, durations.sum_since_start.into());
            self.write_line(out, "_count", sample, None, sample.value());
        }
    }

    fn write_head(&self, out: &mut PrometheusTextOutputBuffer<'_>, suffix: &str, type_name: &str) {
        let (name, help) = (&self.name, self.series.definition().help);
        let prefix = if suffix.is_empty() {
            ""
        } else {
            "The number of samples of: "
        };
        // Writing to a string does not fail.
        let _ = writeln!(out.text, "# HELP {name}{suffix} {prefix}{help}");
        let _ = writeln!(out.text, "# TYPE {name}{suffix} {type_name}");
    }

    fn write_line(
        &self,
        chunk: &mut PrometheusTextOutputBuffer<'_>,
        suffix: &str,
        sample: MetricSample<'_>,
        last_label: Option<(&str, &str)>,
        value: MetricValue,
    ) {
        let out = &mut chunk.text;
        out.push_str(&self.name);
        out.push_str(suffix);
        let mut separator = '{';
        for (position, start) in self.label_starts.iter().enumerate() {
            let label = sample.label(position);
            if label.is_empty() {
                continue;
            }
            out.push(std::mem::replace(&mut separator, ','));
            out.push_str(start);
            if self.needs_escapes {
                append_escaped(out, label);
            } else {
                out.push_str(label);
            }
            out.push('"');
        }
        if let Some((name, label)) = last_label {
            out.push(std::mem::replace(&mut separator, ','));
            out.extend([name, "=\"", label, "\""]);
        }
        out.push_str(if separator == ',' { "} " } else { " " });
        append_value(out, value);
        out.push('\n');
        if out.len() >= CHUNK_BYTES_MIN {
            (chunk.take)(out.as_bytes());
            out.clear();
        }
    }
}

fn milliseconds(duration: Duration) -> MetricValue {
    MetricValue::Float(duration.as_micros() as f64 / 1e3)
}

fn append_escaped(out: &mut String, label: &str) {
    for character in label.chars() {
        match character {
            '\\' => out.push_str("\\\\"),
            '"' => out.push_str("\\\""),
            '\n' => out.push_str("\\n"),
            other => out.push(other),
        }
    }
}

fn append_value(out: &mut String, value: MetricValue) {
    match value {
        MetricValue::Integer(integer) => append_integer(out, integer),
        MetricValue::Float(f64::INFINITY) => out.push_str("+Inf"),
        MetricValue::Float(f64::NEG_INFINITY) => out.push_str("-Inf"),
        MetricValue::Float(float) => {
            // Writing to a string does not fail.
            let _ = write!(out, "{float}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::PrometheusExporterNamingScheme::{Confluent, Reporter, Strimzi};
    use super::*;
    use crate::DurationHistogramSnapshot;

    fn chunks(
        samples: &MetricSamplesOfScrape,
        scheme: PrometheusExporterNamingScheme,
    ) -> Vec<String> {
        let mut chunks = Vec::new();
        write_prometheus_text(samples, scheme, &mut |chunk| {
            chunks.push(String::from_utf8(chunk.to_vec()).unwrap());
        });
        chunks
    }

    /// Returns the lines without help texts and the last series, with `X` in place of a stem.
    fn lines(
        samples: &MetricSamplesOfScrape,
        scheme: PrometheusExporterNamingScheme,
        stem: &str,
    ) -> Vec<String> {
        chunks(samples, scheme)
            .concat()
            .lines()
            .filter(|line| !line.starts_with("# HELP") && !line.contains("omitted_samples"))
            .map(|line| line.replace(stem, "X"))
            .collect()
    }

    fn durations(micros: &[u64]) -> DurationHistogramSnapshot {
        let mut snapshot = DurationHistogramSnapshot::default();
        for &micros in micros {
            snapshot.record(Duration::from_micros(micros));
        }
        snapshot
    }

    #[test]
    fn a_meter_has_the_name_and_type_of_each_scheme() {
        let mut samples = MetricSamplesOfScrape::new();
        samples.add(MetricSeries::BytesIn, &[], 7);
        samples.add(MetricSeries::BytesIn, &["my.orders".into()], 5);
        for (scheme, name, type_name) in [
            (Strimzi, "X_total", "counter"),
            (Confluent, "Xpersec", "untyped"),
            (Reporter, "Xpersec_total", "counter"),
        ] {
            let expected = [
                format!("# TYPE {name} {type_name}"),
                format!("{name} 7"),
                format!("{name}{{topic=\"my.orders\"}} 5"),
            ];
            let stem = "kafka_server_brokertopicmetrics_bytesin";
            assert_eq!(lines(&samples, scheme, stem), expected);
        }
    }

    #[test]
    fn quantiles_are_recent_and_counts_are_since_the_start() {
        let mut samples = MetricSamplesOfScrape::new();
        let (recent, all) = (durations(&[12]), durations(&[12, 2000, 500]));
        let labels = ["Produce".into()];
        samples.add_quantiles(MetricSeries::RequestTotalTime, &labels, &recent, &all);
        let stem = "kafka_network_requestmetrics_totaltimems";
        let strimzi = lines(&samples, Strimzi, stem);
        assert_eq!(strimzi[1], r#"X{request="Produce",quantile="0.50"} 0.012"#);
        assert_eq!(strimzi[6], r#"X{request="Produce",quantile="0.999"} 0.012"#);
        let count = r#"X_count_total{request="Produce"} 3"#;
        assert_eq!(strimzi[7..], ["# TYPE X_count_total counter", count]);
        let confluent = lines(&samples, Confluent, stem);
        assert_eq!(confluent[1..7], strimzi[1..7]);
        assert_eq!(confluent[7..], [r#"X{request="Produce"} 3"#]);
        let reporter = lines(&samples, Reporter, stem);
        assert_eq!(reporter[0], "# TYPE X summary");
        assert_eq!(reporter[1], r#"X{request="Produce",quantile="0.5"} 0.012"#);
        let sum = r#"X_sum{request="Produce"} 2.512"#;
        assert_eq!(reporter[7..], [sum, r#"X_count{request="Produce"} 3"#]);
    }

    #[test]
    fn buckets_of_own_histograms_are_cumulative() {
        let mut samples = MetricSamplesOfScrape::new();
        let all = durations(&[10, 40, 60_000_000]);
        samples.add_histogram(MetricSeries::DiskSyncDuration, &[], &all);
        let lines = lines(&samples, Confluent, "chiplog_disk_sync_duration_seconds");
        let first = [
            "# TYPE X histogram",
            r#"X_bucket{le="0.000032"} 1"#,
            r#"X_bucket{le="0.000064"} 2"#,
        ];
        let last = [
            r#"X_bucket{le="33.554432"} 2"#,
            r#"X_bucket{le="+Inf"} 3"#,
            "X_sum 60.00005",
            "X_count 3",
        ];
        assert_eq!(lines[..3], first);
        assert_eq!(lines[lines.len() - 4..], last);
    }

    #[test]
    fn labels_are_escaped_and_empty_ones_are_left_out() {
        let mut samples = MetricSamplesOfScrape::new();
        let series = MetricSeries::FetchQuotaThrottleTime;
        samples.add(series, &["".into(), "a\"} 1\nb\\é".into()], f64::NAN);
        samples.add(series, &["u".into(), "".into()], f64::INFINITY);
        assert_eq!(
            lines(&samples, Confluent, "kafka_server_fetch_throttle_time")[1..],
            [r#"X{client_id="a\"} 1\nb\\é"} NaN"#, r#"X{user="u"} +Inf"#]
        );
    }

    #[test]
    fn labels_have_the_names_of_the_scheme() {
        let mut samples = MetricSamplesOfScrape::new();
        samples.add(MetricSeries::ReplicaFetcherMaxLag, &["Replica".into()], 0);
        let stem = "kafka_server_replicafetchermanager_maxlag";
        assert_eq!(
            lines(&samples, Strimzi, stem)[1],
            r#"X{clientId="Replica"} 0"#
        );
        assert_eq!(
            lines(&samples, Confluent, stem)[1],
            r#"X{clientid="Replica"} 0"#
        );
    }

    #[test]
    fn a_large_page_is_written_in_small_chunks() {
        let mut samples = MetricSamplesOfScrape::new();
        let mut expected = vec!["# TYPE X gauge".to_owned()];
        for index in 0..5000 {
            samples.add(MetricSeries::LogSize, &["t".into(), index.into()], 1);
            expected.push(format!(r#"X{{topic="t",partition="{index}"}} 1"#));
        }
        let largest = chunks(&samples, Strimzi).iter().map(String::len).max();
        assert!(largest < Some(CHUNK_BYTES_MIN + 100), "{largest:?}");
        assert_eq!(lines(&samples, Strimzi, "kafka_log_log_size"), expected);
    }

    #[test]
    fn the_page_ends_with_the_number_of_omitted_samples() {
        let mut samples = MetricSamplesOfScrape::new();
        samples.count_omitted(4);
        let page = chunks(&samples, Strimzi).concat();
        assert!(
            page.ends_with("\nchiplog_scrape_omitted_samples 4\n"),
            "{page}"
        );
    }
}
