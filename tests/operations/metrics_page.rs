//! A page in Prometheus's text format, parsed without any code of the node.

use std::collections::{BTreeMap, BTreeSet};

use chiplog_tests::node::Node;

use crate::http::HttpTestClient;

/// The samples of one scrape.
#[derive(Clone, Debug)]
pub struct MetricsPage {
    samples: Vec<MetricsPageSample>,
}

/// A line of a page, or an element of a query's result.
#[derive(Clone, Debug, PartialEq)]
pub struct MetricsPageSample {
    pub name: String,
    pub labels: BTreeMap<String, String>,
    pub value: f64,
}

impl MetricsPage {
    /// Scrapes a node that has an HTTP port, with the names of its settings.
    pub fn of(node: &Node) -> MetricsPage {
        let response = HttpTestClient::of(node).get("/metrics");
        MetricsPage::parse(response.text_with_status(200))
    }

    /// Panics if a line is malformed, or if two have the same name and labels.
    pub fn parse(text: &str) -> MetricsPage {
        let lines = text.split('\n');
        let samples: Vec<_> = lines
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
            .map(|line| parse_line(line).unwrap_or_else(|| panic!("malformed: {line:?}")))
            .collect();
        let mut seen = BTreeSet::new();
        for sample in &samples {
            let is_new = seen.insert((&sample.name, &sample.labels));
            assert!(is_new, "twice on the page: {sample:?}");
        }
        MetricsPage { samples }
    }

    /// All samples with this name.
    pub fn samples(&self, name: &str) -> Vec<&MetricsPageSample> {
        self.samples.iter().filter(|it| it.name == name).collect()
    }

    /// The value of the sample with exactly these labels.
    pub fn value(&self, name: &str, labels: &[(&str, &str)]) -> Option<f64> {
        let mut samples = self.samples(name).into_iter();
        let found = samples.find(|it| it.has(labels) && it.labels.len() == labels.len());
        found.map(|it| it.value)
    }

    /// The sum of the samples with at least these labels; 0 without any.
    pub fn sum(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        let samples = self.samples(name).into_iter();
        let matching = samples.filter(|it| it.has(labels));
        matching.fold(0.0, |sum, it| sum + it.value)
    }
}

impl MetricsPageSample {
    /// The value of a label; empty if the sample does not have it.
    pub fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }

    /// Whether the sample has at least these labels.
    pub fn has(&self, labels: &[(&str, &str)]) -> bool {
        labels
            .iter()
            .all(|&(name, value)| self.label(name) == value)
    }
}

fn parse_line(line: &str) -> Option<MetricsPageSample> {
    let (series, value) = line.rsplit_once(' ')?;
    let (name, mut rest) = series.split_once('{').unwrap_or((series, "}"));
    let mut labels = BTreeMap::new();
    while rest != "}" {
        let (label, quoted) = rest.split_once("=\"")?;
        let (mut characters, mut text) = (quoted.chars(), String::new());
        loop {
            match characters.next()? {
                '"' => break,
                '\\' => text.push(match characters.next()? {
                    'n' => '\n',
                    escaped @ ('\\' | '"') => escaped,
                    _ => return None,
                }),
                other => text.push(other),
            }
        }
        labels.insert(label.to_owned(), text);
        rest = characters.as_str().trim_start_matches(',');
    }
    Some(MetricsPageSample {
        name: name.to_owned(),
        labels,
        value: value.parse().ok()?,
    })
}
