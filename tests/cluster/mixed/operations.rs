//! Shows: on three chiplog brokers, the commands of `operations/transcript.txt` print what they print on three
//! Kafka 3.9.1 brokers, and change the same znodes in the same way, except where that file says otherwise.
//!
//! `CHIPLOG_TEST_TARGET=kafka` checks the transcript against Kafka. With `CHIPLOG_RECORD=1` differences are no
//! failure, and the actual results are written to the transcript. A new command gets the result `| unknown` for that.

pub mod command;
pub mod masking;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::{Duration, Instant};

use chiplog_tests::cluster::{BrokerKind, Cluster, POLL};
use chiplog_tests::node::Node;
use chiplog_tests::paths::tests_directory;
use chiplog_tests::raw::{batch, produce_to};
use chiplog_tests::state::{SOON, reach_in_steps};
use serde_json::{Value, json};

use self::command::run_tool;
use self::masking::Znodes;
use super::records::write;

/// A cluster that executes commands.
struct Session {
    cluster: Cluster,
    running: BTreeSet<i32>,
    /// The masked znodes after the last command.
    znodes: Znodes,
}

/// The lines of a result that hold for the brokers under test.
fn of_selected_kind<'a>(lines: &[&'a str]) -> Vec<&'a str> {
    let (own, other) = match BrokerKind::selected() {
        BrokerKind::Kafka => ("kafka: ", "chiplog: "),
        BrokerKind::Chiplog => ("chiplog: ", "kafka: "),
    };
    let lines = lines.iter().filter(|line| !line.starts_with(other));
    lines.map(|line| line.trim_start_matches(own)).collect()
}

/// Accepts a result that has not changed for a while: a recording does not know which one to wait for.
fn is_stable() -> impl FnMut(&[String]) -> bool {
    let quiet = Duration::from_secs(10);
    let mut last = (Vec::new(), Instant::now());
    move |found| {
        if found != last.0 {
            last = (found.to_vec(), Instant::now());
        }
        last.1.elapsed() > quiet
    }
}

impl Session {
    fn start() -> Session {
        let cluster = crate::start_with_proxies([BrokerKind::selected(); 3], |id, setup| {
            setup
                .set("delete.topic.enable", &(id != 3).to_string())
                .set("auto.leader.rebalance.enable", "false")
                .set("offsets.topic.num.partitions", "1")
                .set("transaction.state.log.num.partitions", "1")
                .set("controlled.shutdown.max.retries", "1")
                // Nothing changes by itself on a busy machine.
                .set("zookeeper.session.timeout.ms", "18000")
                .set("replica.lag.time.max.ms", "60000")
                // A throttled copy takes one batch in several seconds.
                .set("replica.fetch.max.bytes", "1000")
        });
        Session {
            cluster,
            running: BTreeSet::from([1, 2, 3]),
            znodes: Znodes::new(),
        }
    }

    /// Executes a line, and returns its result once `is_final` accepts it, or after a time-out.
    fn observe(&mut self, line: &str, mut is_final: impl FnMut(&[String]) -> bool) -> Vec<String> {
        let command = &line[2..];
        let output = line.starts_with('$').then(|| self.execute(command));
        let begin = Instant::now();
        reach_in_steps(POLL, line, 2 * SOON, || {
            let is_late = begin.elapsed() > SOON;
            let Some(output) = &output else {
                let found = self.execute(command);
                return (is_final(&found) || is_late).then_some(found);
            };
            let all = self.cluster.zookeeper.znodes();
            let znodes = masking::znodes(&all);
            let mut found = [output.clone(), changes(&self.znodes, &znodes)].concat();
            let outdated = self.outdated_broker(&all);
            found.extend(outdated.map(|id| format!("| broker {id} disagrees with ZooKeeper")));
            (is_final(&found) && outdated.is_none() || is_late).then(|| {
                self.znodes = znodes;
                found
            })
        })
    }

    fn execute(&mut self, command: &str) -> Vec<String> {
        let number = |id: &str| id.parse::<i32>().expect("the id of a broker");
        match command.split(' ').collect::<Vec<_>>()[..] {
            ["stop", id] => {
                self.running.remove(&number(id));
                self.cluster[number(id)].stop();
            }
            ["start", id] => {
                self.running.insert(number(id));
                self.cluster[number(id)].start_again();
            }
            ["fill", topic, id] => fill(&self.cluster[number(id)], topic),
            ["write", path, ref data @ ..] => self.cluster.zookeeper.write(path, &data.concat()),
            _ => {
                let last = self.running.last().expect("a broker runs");
                return masking::output(&run_tool(command, &self.cluster[*last]));
            }
        }
        Vec::new()
    }

    /// Returns a broker that does not describe the brokers, the controller and the partitions as ZooKeeper has them.
    fn outdated_broker(&self, znodes: &Znodes) -> Option<i32> {
        let read = |path: &str| serde_json::from_str::<Value>(znodes.get(path)?).ok();
        let states = znodes.keys().filter_map(|path| {
            let partition = path
                .strip_prefix("/brokers/topics/")?
                .strip_suffix("/state")?;
            let (topic, number) = partition.split_once("/partitions/")?;
            let (state, assignment) = (read(path)?, read(&format!("/brokers/topics/{topic}"))?);
            let state = json!([
                state["leader"],
                state["isr"],
                assignment["partitions"][number]
            ]);
            let is_deleted = znodes.contains_key(&format!("/admin/delete_topics/{topic}"));
            let is_reassigned = assignment["adding_replicas"] != json!({});
            (!is_deleted || is_reassigned).then(|| (format!("{topic}-{number}"), state))
        });
        let states: BTreeMap<_, _> = states.collect();
        let controller = read("/controller").unwrap_or_default();
        self.running.iter().copied().find(|id| {
            self.cluster[*id].describe().is_none_or(|described| {
                let known = described.partitions.iter().map(|it| {
                    (
                        format!("{}-{}", it.topic, it.number),
                        json!([it.leader, it.in_sync, it.replicas]),
                    )
                });
                known.collect::<BTreeMap<_, _>>() != states
                    || controller["brokerid"] != described.controller
                    || described.brokers.len() != self.running.len()
            })
        })
    }
}

/// Writes so many batches to partition 0 that a throttled copy lasts longer than the test.
fn fill(leader: &Node, topic: &str) {
    write(leader, topic, 0..1);
    let mut client = leader.connect();
    for _ in 1..200 {
        let response = produce_to(&mut client, topic, &batch(&[&[b'x'; 1000]]));
        assert_eq!(response.expect("the leader responds").0, 0);
    }
}

/// The lines for znodes that were deleted, created or changed.
fn changes(before: &Znodes, after: &Znodes) -> Vec<String> {
    let deleted = before.keys().filter(|path| !after.contains_key(*path));
    let written = after
        .iter()
        .filter(|(path, data)| before.get(*path) != Some(data));
    let written = written.map(|(path, data)| format!("+ {path} {data}").trim_end().to_owned());
    deleted
        .map(|path| format!("- {path}"))
        .chain(written)
        .collect()
}

mod long {
    use super::*;

    #[test]
    fn tools_print_and_write_the_same_as_with_kafka() {
        let path = tests_directory().join("cluster/mixed/operations/transcript.txt");
        let transcript = fs::read_to_string(&path).expect("the transcript is readable");
        let is_recorded = std::env::var_os("CHIPLOG_RECORD").is_some();
        let mut session = Session::start();
        let mut recorded = Vec::new();
        let lines: Vec<_> = transcript.lines().collect();
        let is_result = |line: &str| !line.is_empty() && !line.starts_with(['#', '$', '?']);
        for step in lines.chunk_by(|_, next| is_result(next)) {
            let (line, expected) = (step[0], of_selected_kind(&step[1..]));
            let mut is_stable = is_stable();
            let is_final = |found: &[String]| found == expected || is_recorded && is_stable(found);
            match line
                .starts_with(['$', '?'])
                .then(|| session.observe(line, is_final))
            {
                Some(found) if found != expected => {
                    let found = [vec![line.to_owned()], found].concat().join("\n");
                    assert!(is_recorded, "{}\nbut found\n{found}", step.join("\n"));
                    recorded.push(found);
                }
                _ => recorded.push(step.join("\n")),
            }
        }
        if is_recorded {
            fs::write(path, recorded.join("\n") + "\n").expect("the file is writable");
        }
    }
}
