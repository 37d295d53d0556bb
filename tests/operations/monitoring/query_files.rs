//! Evaluates files of queries on a cluster: those in `queries/`, or in `CHIPLOG_QUERY_DIR`.
//!
//! A file `queries-NAME.txt` has one expression in each line. NAME is a naming scheme; any other
//! stands for the default one. Comments give the targets' labels and the values of variables, and
//! `# [SECTION]` says what the following expressions must return. A label's final `0` is replaced
//! by each broker's number from 0, which is the controller's.

use std::fs;
use std::path::{Path, PathBuf};

use chiplog_tests::cluster::Cluster;

use super::traffic::cluster_after_traffic;
use super::{NAMING_SCHEMES, parse_pairs, project_path, with_variables};
use crate::prometheus::{PrometheusTarget, PrometheusTestServer};

const LABELS: &str = "# Labels to give the scrape target:";
const VARIABLES: &str = "# Values for $name and ${name}:";

#[derive(Default)]
struct PrometheusQueryFile {
    name: String,
    labels: Vec<(String, String)>,
    /// Sections `data` and `var`, and what those of `alert` and `quiet` compare with a number.
    with_result: Vec<String>,
    /// Section `jvm`.
    without_result: Vec<String>,
    /// Section `none`, and the complete expressions of `alert` and `quiet`.
    only_valid: Vec<String>,
}

#[test]
fn queries_have_data_in_each_naming_scheme() {
    let own = || project_path("tests/operations/monitoring/queries");
    let directory = std::env::var_os("CHIPLOG_QUERY_DIR").map_or_else(own, PathBuf::from);
    let entries = fs::read_dir(&directory).expect("the folder of queries is readable");
    let files: Vec<_> = entries
        .filter_map(|entry| PrometheusQueryFile::read(&entry.expect("readable").path()))
        .collect();
    assert!(!files.is_empty(), "{directory:?} has no queries-*.txt");
    let cluster = cluster_after_traffic(&|setup| setup);
    // The files may give the same labels, so one server would mix their series.
    let servers: Vec<_> = files.iter().map(|file| file.scrape(&cluster)).collect();
    for (file, prometheus) in files.iter().zip(servers) {
        let name = &file.name;
        assert!(!file.with_result.is_empty(), "{name} expects no data");
        prometheus.wait_for("sum(up) == 3");
        let empty = prometheus.without_result(file.with_result.clone());
        assert!(empty.is_empty(), "{name}: no data:\n{}", empty.join("\n"));
        for expression in &file.without_result {
            assert_eq!(prometheus.query(expression), [], "{name}: {expression}");
        }
        for expression in &file.only_valid {
            prometheus.query(expression);
        }
        println!("{name}: {} queries have data", file.with_result.len());
    }
}

impl PrometheusQueryFile {
    fn read(path: &Path) -> Option<PrometheusQueryFile> {
        let name = path.file_name()?.to_str()?.strip_prefix("queries-")?;
        let mut file = PrometheusQueryFile {
            name: name.strip_suffix(".txt")?.to_owned(),
            ..PrometheusQueryFile::default()
        };
        let text = fs::read_to_string(path).expect("the file is readable");
        let (mut section, mut variables) = ("data", Vec::new());
        for line in text.trim_start_matches('\u{feff}').lines().map(str::trim) {
            if let Some(labels) = line.strip_prefix(LABELS) {
                file.labels = parse_pairs(labels);
            } else if let Some(values) = line.strip_prefix(VARIABLES) {
                variables = parse_pairs(values);
            } else if let Some(rest) = line.strip_prefix("# [") {
                section = rest.split_once(']').expect("a section has a name").0;
            } else if !line.is_empty() && !line.starts_with('#') {
                file.add(section, with_variables(line, &variables));
            }
        }
        Some(file)
    }

    fn add(&mut self, section: &str, expression: String) {
        match section {
            "data" | "var" => self.with_result.push(expression),
            "jvm" => self.without_result.push(expression),
            "none" => self.only_valid.push(expression),
            "alert" | "quiet" => {
                let compared = expression.rsplitn(3, ' ').last().expect("a word");
                self.with_result.push(compared.to_owned());
                self.only_valid.push(expression);
            }
            other => panic!("{}: [{other}] is no known section", self.name),
        }
    }

    fn scrape(&self, cluster: &Cluster) -> PrometheusTestServer {
        let mut targets: Vec<_> = cluster.brokers().map(PrometheusTarget::of).collect();
        for (number, target) in targets.iter_mut().enumerate() {
            target.labels.clone_from(&self.labels);
            for (_, value) in &mut target.labels {
                if let Some(stem) = value.strip_suffix('0') {
                    *value = format!("{stem}{number}");
                }
            }
        }
        let scheme = NAMING_SCHEMES.into_iter().find(|it| *it == self.name);
        PrometheusTestServer::start(&targets, scheme.unwrap_or(NAMING_SCHEMES[0]), None)
    }
}
