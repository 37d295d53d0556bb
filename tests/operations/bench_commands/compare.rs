//! `chiplog bench compare` against two nodes, and with several settings against one.

use chiplog_tests::node::Node;

use super::{SHORT, assert_fails, assert_nothing_remains, results, setup};

#[test]
fn targets_are_warmed_take_turns_and_get_ratios() {
    let nodes = [(); 2].map(|()| Node::start_with(setup()));
    let targets = ["a", "b"].into_iter().zip(&nodes).map(|(name, node)| {
        let (servers, pid) = (node.bootstrap(), node.process_id());
        format!(" --target {name}={servers} --broker-pid {name}={pid}")
    });
    let targets: String = targets.collect();
    let results = results(&format!("compare {SHORT} {targets} --warmup-rounds 2"));
    let runs = results["runs"].as_array().unwrap().iter();
    let order: String = runs.map(|it| it["target"].as_str().unwrap()).collect();
    assert_eq!(order, "abbaabbaabba");
    let comparison = &results["comparisons"][0];
    assert_eq!(comparison["rounds"], 6);
    for target in comparison["targets"].as_array().unwrap() {
        assert_eq!(target["warm_up_rounds"], 2);
        assert_eq!(target["is_steady"], false, "that takes three rounds");
    }
    let metrics = comparison["metrics"].as_array().unwrap();
    for name in ["produced", "end-to-end latency p99", "broker memory"] {
        let metric = metrics.iter().find(|it| it["name"] == name).unwrap();
        let ratio = &metric["ratios"][0];
        let spread = ["low", "median", "high"].map(|it| ratio["ratio"][it].as_f64().unwrap());
        assert!(spread[0] > 0.0 && spread.is_sorted(), "{metric}");
        assert_ne!(ratio["verdict"], "too_few_rounds");
    }
    nodes.iter().for_each(assert_nothing_remains);
}

#[test]
fn a_topics_setting_varies_on_one_cluster() {
    let node = Node::start_with(setup());
    let results = results(&format!(
        "compare {SHORT} --target a={} --set producers.compression=none --rounds 1 \
         --vary topics.config.compression.type=producer,gzip --warmup-rounds 0",
        node.bootstrap()
    ));
    let comparison = &results["comparisons"][0];
    assert_eq!(comparison["targets"][1]["name"], "compression.type=gzip");
    let ratio = |name: &str| {
        let metrics = comparison["metrics"].as_array().unwrap();
        let metric = metrics.iter().find(|it| it["name"] == name).unwrap();
        metric["ratios"][0]["ratio"]["median"].as_f64().unwrap()
    };
    assert!(
        ratio("on disk") < 0.9 * ratio("after compression"),
        "{comparison}"
    );
    assert_nothing_remains(&node);
}

#[test]
fn each_target_gets_a_search_with_the_same_latency() {
    let node = Node::start_with(setup());
    let options = "--target a=@ --target b=@ --set b:producers.acks=0 --set groups.1.members=1 \
                   --duration 20ms --p99-limit 1us --warmup-rounds 0";
    let options = options.replace('@', &node.bootstrap());
    let results = results(&format!(
        "compare linkedin-producer-no-replication {options}"
    ));
    for (index, target) in ["a", "b"].into_iter().enumerate() {
        let search = &results["rate_searches"][index];
        assert_eq!(results["runs"][index]["target"], target);
        assert_eq!([&search["target"], &search["latency"]], [target, "publish"]);
        let step = &search["steps"][1];
        let percentiles = ["p50_ms", "p99_ms", "p999_ms"].map(|it| step[it].as_f64().unwrap());
        assert!(percentiles[0] > 0.0 && percentiles.is_sorted(), "{search}");
    }
    assert_nothing_remains(&node);
}

#[test]
fn targets_and_their_options_must_match() {
    let node = Node::start_with(setup());
    for (options, cause) in [
        ("", "2 to 8 times"),
        ("--target @", "write the name of a target"),
        ("--target a=@", "a has more than one --target"),
        ("--target b=@ --command-config c=x", "has the name c"),
        ("--target b=@ --broker-pid a=1", "b has no --broker-pid"),
        ("--target b=@ --broker-pid a=x", "not a process id"),
    ] {
        let arguments = format!("compare {SHORT} --target a=@ {options}");
        assert_fails(&arguments.replace('@', &node.bootstrap()), cause);
    }
}
