//! Evaluates every expression of the dashboards in `tools/deploy/grafana`.

use std::fs;

use chiplog_tests::cluster::Cluster;
use serde_json::Value;

use super::traffic::cluster_after_traffic;
use super::{NAMING_SCHEMES, parse_pairs, project_path, with_variables};
use crate::prometheus::{PrometheusTarget, PrometheusTestServer};

/// The dashboard that is empty in a cluster with ZooKeeper.
const OF_QUORUM: &str = "chiplog-quorum";
const OF_TIERED_STORAGE: &str = "chiplog-tiered";

#[test]
fn all_panels_and_variables_have_data_in_each_naming_scheme() {
    let expressions = expressions_of_dashboards(|uid| uid != OF_QUORUM && uid != OF_TIERED_STORAGE);
    assert!(expressions.len() > 50, "{expressions:?}");
    assert_all_have_data(&cluster_after_traffic(&|setup| setup), &expressions);
}

mod long {
    use chiplog_tests::node::Target;
    use chiplog_tests::tiered::{self, Log, Store};

    use super::*;
    use crate::http::with_http_port;

    #[test]
    fn all_panels_of_tiered_storage_have_data_in_each_naming_scheme() {
        let expressions = expressions_of_dashboards(|uid| uid == OF_TIERED_STORAGE);
        assert!(expressions.len() > 10, "{expressions:?}");
        let store = Store::directory();
        let cluster =
            tiered::cluster_of(&store, &[Target::Chiplog; 3], &|_, it| with_http_port(it));
        Log::create_on(&cluster, "t", &[1, 2]).tier(&cluster[1], 1);
        assert_all_have_data(&cluster, &expressions);
    }

    #[test]
    fn all_panels_of_the_quorum_have_data_in_each_naming_scheme() {
        let expressions = expressions_of_dashboards(|uid| uid == OF_QUORUM);
        assert!(expressions.len() > 10, "{expressions:?}");
        assert_all_have_data(&crate::kraft::start_combined_nodes(), &expressions);
    }
}

fn expressions_of_dashboards(has_uid: impl Fn(&str) -> bool) -> Vec<String> {
    let files = fs::read_dir(project_path("tools/deploy/grafana")).expect("readable");
    let texts = files.map(|file| fs::read(file.expect("readable").path()).expect("readable"));
    let dashboards = texts.map(|text| serde_json::from_slice::<Value>(&text).expect("JSON"));
    let chosen = dashboards.filter(|it| has_uid(it["uid"].as_str().expect("a text")));
    chosen.flat_map(|it| expressions_of(&it)).collect()
}

fn assert_all_have_data(cluster: &Cluster, expressions: &[String]) {
    let targets: Vec<_> = cluster.brokers().map(PrometheusTarget::of).collect();
    let servers =
        NAMING_SCHEMES.map(|scheme| (scheme, PrometheusTestServer::start(&targets, scheme, None)));
    for (scheme, prometheus) in servers {
        prometheus.wait_for("sum(up) == 3");
        let empty = prometheus.without_result(expressions.to_vec());
        assert!(empty.is_empty(), "{scheme}: no data:\n{}", empty.join("\n"));
    }
}

/// The expressions of all panels and variables, with "All" chosen where a variable offers it.
fn expressions_of(dashboard: &Value) -> Vec<String> {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    let mut values = parse_pairs("job=kafka __rate_interval=1m");
    let mut expressions = Vec::new();
    for variable in list(&dashboard["templating"]["list"]) {
        if variable["includeAll"] == true {
            values.push((text(&variable["name"]), text(&variable["allValue"])));
        }
        if variable["type"] == "query" {
            let query = text(&variable["query"]);
            let arguments = query.strip_prefix("label_values(");
            let arguments = arguments.and_then(|it| it.strip_suffix(')')?.rsplit_once(", "));
            let (selector, label) = arguments.expect("label_values(selector, label)");
            expressions.push(format!(
                "count({selector}) by ({label}) unless on ({label}) vector(1)"
            ));
        }
    }
    for panel in list(&dashboard["panels"]) {
        let targets = list(&panel["targets"]);
        // The panels of a collapsed row would be missed.
        assert_eq!(list(&panel["panels"]).len(), 0, "{panel}");
        assert_eq!(targets.is_empty(), panel["type"] == "row", "{panel}");
        expressions.extend(targets.iter().map(|target| text(&target["expr"])));
    }
    let filled = expressions.iter().map(|it| with_variables(it, &values));
    filled.collect()
}
