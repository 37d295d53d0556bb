//! `chiplog bench compare` against two nodes.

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
