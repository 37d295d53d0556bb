//! The series that a node exposes, their names in each naming scheme, and Prometheus's text format.
//!
//! A scrape fills [`MetricSamplesOfScrape`] with values of the rows of [`MetricSeries`], and
//! [`write_prometheus_text`] writes them with the names of one [`PrometheusExporterNamingScheme`]. Shards count
//! durations in a [`DurationHistogram`]. Nothing here uses a clock, a thread, a socket or a file.

mod definition;
mod histogram;
mod label_value;
mod naming;
mod prometheus_text;
mod rare_events;
mod samples;
mod series;
#[cfg(test)]
mod tests;

pub use definition::{MetricDefinition, MetricKind};
pub use histogram::{DurationHistogram, DurationHistogramSnapshot};
pub use label_value::{LABEL_VALUE_BYTES_MAX, MetricLabelValue};
pub use naming::PrometheusExporterNamingScheme;
pub use prometheus_text::{PROMETHEUS_TEXT_CONTENT_TYPE, write_prometheus_text};
pub use rare_events::{RareEventCounter, RareEventDurationRecorder, RecentAndTotalDurations};
pub use samples::{MetricSample, MetricSamplesOfScrape, MetricValue};
pub use series::MetricSeries;
