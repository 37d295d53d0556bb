//! The same steps with Kafka's tools and with chiplog's leave the same transcript: output, exit codes and throttles.

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::command_line::chiplog;
use chiplog_tests::java::{self, Tool, ToolOutput};
use chiplog_tests::state::{SOON, reach_in_steps};

use super::{
    SETTINGS, create, create_throttled, file, hold_copies_from, plan, wait_for_settings,
    wait_until_unthrottled,
};

/// Runs steps with the tools of one project.
struct ToolTranscript<'a> {
    cluster: &'a Cluster,
    tools: BrokerKind,
    steps: Vec<String>,
}

impl ToolTranscript<'_> {
    /// Runs a tool. The word FILE is a file with `text`.
    fn run(&mut self, tool: Tool, arguments: &str, text: &str) -> ToolOutput {
        let ((_file, path), bootstrap) = (file(text), self.cluster[1].bootstrap());
        let line = format!(
            "--bootstrap-server {bootstrap} {}",
            arguments.replace("FILE", &path)
        );
        let words = Vec::from_iter(line.split_whitespace());
        let name = match tool {
            Tool::LeaderElection => "leader-election",
            _ => "reassign-partitions",
        };
        let ended = match self.tools {
            BrokerKind::Kafka => java::run(tool, &words),
            BrokerKind::Chiplog => chiplog(&[&[name], &words[..]].concat()),
        };
        // After an error Kafka's tool prints a stack trace, and a proposal is random.
        let mut output = String::new();
        for line in ended.output.split_inclusive('\n') {
            output += line;
            if line.starts_with("Error: ") || line.starts_with("Proposed") {
                break;
            }
        }
        self.steps.push(format!(
            "{name} {arguments} {text}\nexit {}\n{output}",
            ended.exit
        ));
        ended
    }

    fn reassign(&mut self, arguments: &str, plan: &str) -> ToolOutput {
        let arguments = format!("{arguments} --reassignment-json-file FILE");
        self.run(Tool::ReassignPartitions, &arguments, plan)
    }

    fn list(&mut self) -> String {
        self.run(Tool::ReassignPartitions, "--list", "").succeeded()
    }

    /// Waits for the end of a reassignment, and changes nothing.
    fn wait_for(&self, plan: &str) {
        let (_file, path) = file(plan);
        let verify = format!(
            "reassign-partitions --verify --preserve-throttles --reassignment-json-file {path}"
        );
        let wait = format!("{verify} --wait --preserve-leaders");
        self.cluster.run(1, &wait).succeeded();
        let planned: serde_json::Value = serde_json::from_str(plan).unwrap();
        self.cluster
            .wait_until_all_say("the replicas have moved", |it| {
                planned["partitions"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .all(|entry| {
                        it.partitions.iter().any(|it| {
                            entry["topic"] == it.topic
                                && entry["partition"] == it.number
                                && entry["replicas"] == serde_json::json!(it.replicas)
                        })
                    })
            });
    }

    fn rejected_input(&mut self) {
        for plan in [
            plan(&[]),
            plan(&[("ships", 0, &[])]),
            plan(&[("ships", 0, &[1]), ("ships", 0, &[2])]),
            plan(&[("ships", 0, &[1, 1, 2, 2]), ("ships", 1, &[2, 2])]),
            plan(&[("ships", 0, &[1, 9])]),
            plan(&[("nowhere", 0, &[1])]),
            plan(&[("ships", 7, &[1]), ("ships", 20, &[1])]),
            r#"{"version":2}"#.to_owned(),
            r#"{"partitions":[{"topic":"ships","partition":0,"replicas":[1,2],"log_dirs":["any"]}]}"#.to_owned(),
        ] {
            assert_eq!(self.reassign("--execute", &plan).exit, 1, "{plan}");
        }
        let ships = r#"{"topics":[{"topic":"ships"}]}"#;
        let generate = "--generate --topics-to-move-json-file FILE --broker-list";
        for (arguments, text) in [
            (format!("{generate} 1,1"), ships),
            (format!("{generate} 1,x"), ships),
            (format!("{generate} 1"), r#"{"topics":[{"topic":"docks"}]}"#),
            (
                format!("{generate} 1"),
                r#"{"topics":[{"topic":"nowhere"}]}"#,
            ),
            (
                format!("{generate} 1"),
                r#"{"topics":[{"topic":"a"},{"topic":"a"}]}"#,
            ),
            (format!("{generate} 1,2 --throttle 5"), ships),
            ("--generate --broker-list 1".to_owned(), ""),
            ("--list --verify".to_owned(), ""),
            ("--execute".to_owned(), ""),
        ] {
            assert_eq!(
                self.run(Tool::ReassignPartitions, &arguments, text).exit,
                1,
                "{arguments}"
            );
        }
    }

    fn proposal(&mut self) {
        let generate = "--generate --topics-to-move-json-file FILE --broker-list 1,2";
        let topics = r#"{"version":1,"topics":[{"topic":"ships"},{"topic":"docks"}]}"#;
        let output = self
            .run(Tool::ReassignPartitions, generate, topics)
            .succeeded();
        let proposal: serde_json::Value =
            serde_json::from_str(output.lines().last().unwrap()).unwrap();
        let entries = proposal["partitions"].as_array().unwrap().iter();
        let mut replicas =
            Vec::from_iter(entries.map(|it| format!("{} {}", it["topic"], it["replicas"])));
        replicas.sort();
        self.steps.push(replicas.join("\n"));
    }

    fn throttled_move(&mut self) {
        let moved = plan(&[("ships", 0, &[2])]);
        hold_copies_from(self.cluster, 1);
        self.list();
        self.reassign("--execute --throttle 1001", &moved)
            .succeeded();
        for (entity, part) in [
            ("--topic ships", "0:2"),
            ("--broker 1", "=1001"),
            ("--broker 2", "=1001"),
        ] {
            let settings = wait_for_settings(self.cluster, 1, entity, |it| it.contains(part));
            self.steps.push(settings);
        }
        assert!(self.list().contains("adding: 2"));
        self.reassign("--verify", &moved).succeeded();
        assert_eq!(self.reassign("--execute", &moved).exit, 1);
        self.reassign("--cancel --preserve-throttles", &moved)
            .succeeded();
        self.wait_for(&plan(&[("ships", 0, &[1])]));
        self.reassign("--verify --preserve-throttles", &moved)
            .succeeded();
        self.reassign("--cancel", &moved).succeeded();
        wait_until_unthrottled(self.cluster, 1, "ships");
        let moved = plan(&[
            ("ships", 0, &[2]),
            ("ships", 1, &[1]),
            ("docks", 0, &[2, 1]),
            ("docks", 1, &[1, 2]),
        ]);
        self.reassign("--execute --additional --throttle 900000000", &moved)
            .succeeded();
        self.wait_for(&moved);
        self.reassign("--verify", &moved).succeeded();
        wait_until_unthrottled(self.cluster, 2, "ships");
    }

    fn log_dir_move(&mut self) {
        let first = self.cluster[2].log_directory();
        let [here, there] = ["data", "more"].map(|name| {
            let path = serde_json::json!(first.with_file_name(name));
            format!(r#"{{"partitions":[{{"topic":"ships","partition":0,"replicas":[2],"log_dirs":[{path}]}}]}}"#)
        });
        for moved in [&here, &there] {
            self.reassign(
                "--execute --replica-alter-log-dirs-throttle 900000000",
                moved,
            )
            .succeeded();
            self.wait_for(moved);
            self.reassign("--verify", moved).succeeded();
        }
        self.reassign("--verify --preserve-throttles", &here)
            .succeeded();
    }

    fn elections(&mut self) {
        let docks =
            r#"{"partitions":[{"topic":"docks","partition":0},{"topic":"docks","partition":1}]}"#;
        let twice = docks.replace(":1", ":0");
        self.cluster.wait_for_isr(&[1, 2], "docks", 1, &[1, 2]);
        for (arguments, text, exit) in [
            ("preferred --topic docks --partition 0", "", 0),
            ("PREFERRED --path-to-json-file FILE", docks, 0),
            ("unclean --path-to-json-file FILE", docks, 0),
            (
                "preferred --all-topic-partitions --admin.config FILE",
                "client.id=a",
                0,
            ),
            ("preferred --topic docks --partition 9", "", 1),
            ("preferred --path-to-json-file FILE", &twice, 1),
            ("preferred --path-to-json-file FILE", "{}", 1),
            ("preferred --topic docks", "", 1),
            ("preferred", "", 1),
            ("other --all-topic-partitions", "", 1),
        ] {
            let ended = self.run(
                Tool::LeaderElection,
                &format!("--election-type {arguments}"),
                text,
            );
            assert_eq!(ended.exit, exit, "{arguments}: {ended:?}");
        }
        self.cluster.wait_until_settled();
    }
}

fn transcript(cluster: &Cluster, tools: BrokerKind) -> Vec<String> {
    create_throttled(cluster, "ships", "1,2");
    create(cluster, "docks", "1:2,2:1", "");
    let steps = Vec::new();
    let mut transcript = ToolTranscript {
        cluster,
        tools,
        steps,
    };
    transcript.rejected_input();
    transcript.proposal();
    transcript.throttled_move();
    transcript.log_dir_move();
    transcript.elections();
    cluster
        .run(1, "topics --delete --topic ships|docks")
        .succeeded();
    reach_in_steps(
        chiplog_tests::cluster::POLL,
        "the topics are deleted",
        SOON,
        || {
            let znodes = cluster.zookeeper.znodes();
            let is_left = |path: &String| path.ends_with("/ships") || path.ends_with("/docks");
            (!znodes.keys().any(is_left)).then_some(())
        },
    );
    transcript.steps
}

fn assert_same_transcripts(brokers: BrokerKind) {
    let cluster = Cluster::start(ClusterOptions {
        brokers: brokers.with_ids([1, 2]),
        settings: SETTINGS,
        adapt: &|_, setup| setup.set("log.dirs", "data,more"),
        ..ClusterOptions::default()
    });
    let ours = transcript(&cluster, BrokerKind::Chiplog);
    let kafkas = transcript(&cluster, BrokerKind::Kafka);
    let pairs = ours
        .iter()
        .zip(&kafkas)
        .filter(|(ours, kafkas)| ours != kafkas);
    let differences =
        Vec::from_iter(pairs.map(|(ours, kafkas)| format!("ours: {ours}\nKafka's: {kafkas}")));
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

#[test]
fn reassignments_and_elections_print_what_kafkas_tools_print() {
    assert_same_transcripts(BrokerKind::Chiplog);
}

mod long {
    use super::*;

    #[test]
    fn the_same_holds_with_kafkas_brokers() {
        assert_same_transcripts(BrokerKind::Kafka);
    }
}
