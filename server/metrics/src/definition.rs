//! What a row of the table of series consists of, and the functions with which rows are written.

use crate::naming::PrometheusExporterNamingScheme;

/// The most samples of a series whose labels only an administrator's topics and settings determine.
const SAMPLES_MAX: usize = 1_000_000;
/// The most samples of a series with a group's id.
const GROUP_SAMPLES_MAX: usize = 100_000;
/// The most samples of a series with a client's id or the name of its software.
const CLIENT_SAMPLES_MAX: usize = 10_000;

/// How the values of a series behave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// A value that rises and falls.
    Gauge,
    /// A count since the start. Kafka calls it a meter.
    Counter,
    /// Kafka's histogram: quantiles of recent durations in milliseconds, and a count since the start.
    Quantiles,
    /// Prometheus's histogram: counts since the start of durations up to each bound, in seconds.
    Histogram,
}

/// Where the name of a series comes from.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MetricNameSource {
    /// Kafka's MBean, to which each scheme applies its rules.
    MBean {
        domain_and_type: &'static str,
        name: &'static str,
    },
    /// The same name in all schemes.
    Fixed(&'static str),
    /// Names that follow no rule.
    PerScheme {
        strimzi: &'static str,
        confluent: &'static str,
        reporter: &'static str,
    },
}

/// A row of the table of series.
#[derive(Clone, Copy, Debug)]
pub struct MetricDefinition {
    /// How the values behave.
    pub kind: MetricKind,
    /// The names of the labels as in Kafka's MBean, in the order in which values are given.
    pub labels: &'static [&'static str],
    /// What the series means, in a line without backslashes.
    pub help: &'static str,
    pub(crate) name: MetricNameSource,
    pub(crate) only_in: Option<PrometheusExporterNamingScheme>,
}

impl MetricDefinition {
    const fn new(kind: MetricKind, name: MetricNameSource) -> Self {
        Self {
            kind,
            labels: &[],
            help: "",
            name,
            only_in: None,
        }
    }

    pub(crate) const fn described(
        mut self,
        labels: &'static [&'static str],
        help: &'static str,
    ) -> Self {
        self.labels = labels;
        self.help = help;
        self
    }

    pub(crate) const fn only_in(mut self, scheme: PrometheusExporterNamingScheme) -> Self {
        self.only_in = Some(scheme);
        self
    }

    /// Returns the most samples that a scrape has of this series. It is lower where clients choose
    /// the values of a label.
    pub fn samples_max(&self) -> usize {
        let limit_of_label = |label: &&str| match *label {
            "client_id" | "clientSoftwareName" | "client_software_name" => CLIENT_SAMPLES_MAX,
            "group" | "consumergroup" => GROUP_SAMPLES_MAX,
            _ => SAMPLES_MAX,
        };
        let lowest = self.labels.iter().map(limit_of_label).min();
        lowest.unwrap_or(SAMPLES_MAX)
    }
}

pub(crate) const fn mbean_gauge(
    domain_and_type: &'static str,
    name: &'static str,
) -> MetricDefinition {
    mbean(MetricKind::Gauge, domain_and_type, name)
}

pub(crate) const fn mbean_meter(
    domain_and_type: &'static str,
    name: &'static str,
) -> MetricDefinition {
    mbean(MetricKind::Counter, domain_and_type, name)
}

pub(crate) const fn mbean_histogram(
    domain_and_type: &'static str,
    name: &'static str,
) -> MetricDefinition {
    mbean(MetricKind::Quantiles, domain_and_type, name)
}

const fn mbean(
    kind: MetricKind,
    domain_and_type: &'static str,
    name: &'static str,
) -> MetricDefinition {
    let source = MetricNameSource::MBean {
        domain_and_type,
        name,
    };
    MetricDefinition::new(kind, source)
}

pub(crate) const fn gauge(name: &'static str) -> MetricDefinition {
    MetricDefinition::new(MetricKind::Gauge, MetricNameSource::Fixed(name))
}

pub(crate) const fn counter(name: &'static str) -> MetricDefinition {
    MetricDefinition::new(MetricKind::Counter, MetricNameSource::Fixed(name))
}

pub(crate) const fn histogram(name: &'static str) -> MetricDefinition {
    MetricDefinition::new(MetricKind::Histogram, MetricNameSource::Fixed(name))
}

/// Defines a gauge with a name of its own in each scheme.
pub(crate) const fn per_scheme(
    strimzi: &'static str,
    confluent: &'static str,
    reporter: &'static str,
) -> MetricDefinition {
    let source = MetricNameSource::PerScheme {
        strimzi,
        confluent,
        reporter,
    };
    MetricDefinition::new(MetricKind::Gauge, source)
}
