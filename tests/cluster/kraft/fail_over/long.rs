//! The longest wait of a transaction while each node in turn fails, which is printed and not checked, and the nodes to
//! which Kafka's timers apply. `CHIPLOG_EVENTS` is the number of failures of each kind.

mod comparison;

use std::io::{BufRead, BufReader};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use chiplog_tests::cluster::{BrokerKind, KraftQuorumOptions, MetadataService};
use chiplog_tests::java::Program;
use chiplog_tests::paths::free_port;
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Message};
use rustix::process::Signal;

use super::*;

/// The manual's settings for librdkafka. A frozen node keeps its connections, so only such a client leaves it in time.
fn short_timeouts() -> Vec<(&'static str, &'static str)> {
    let mut blocks = include_str!("../../../../docs/fail_over.md").split("```properties\n");
    let lines = blocks.nth(1).expect("the page has them").lines();
    lines.map_while(|it| it.split_once('=')).collect()
}

#[test]
fn a_node_without_the_setting_keeps_the_timers() {
    let mut cluster = start(|id, setup| match id {
        1 => setup.older().set("chiplog.fast.failover", "false"),
        _ => setup,
    });
    while let id @ 2.. = cluster.active_controller() {
        cluster[id].stop();
        cluster[id].start_again();
    }
    cluster[1].kill();
    cluster.wait_until_gone(1);
    wait_for_fencing(&cluster, 1, "session_expired");
    assert!(!output(&cluster).contains("leader 1 of the metadata quorum refuses"));
    cluster[1].start_again();
    cluster.wait_until_settled();
}

#[test]
fn a_node_of_kafka_keeps_the_timers() {
    let kinds = [BrokerKind::Kafka, BrokerKind::Chiplog, BrokerKind::Chiplog];
    let mut cluster = start_with(kinds, 3);
    while cluster.active_controller() == 1 {
        cluster[1].stop();
        cluster[1].start_again();
        cluster.wait_until_settled();
    }
    let began = Instant::now();
    cluster[1].kill();
    wait_for_fencing(&cluster, 1, "session_expired");
    println!("Kafka's node was fenced after {:.2?}", began.elapsed());
    cluster[1].start_again();
    cluster.wait_until_settled();
}

#[test]
fn a_restarted_broker_needs_no_witness() {
    let quorum = KraftQuorumOptions {
        kinds: vec![BrokerKind::Chiplog],
        properties: "broker.session.timeout.ms=600000\n".into(),
        ..Default::default()
    };
    let mut cluster = Cluster::start(crate::kraft::under(
        quorum,
        BrokerKind::Chiplog.with_ids([1]),
    ));
    cluster[1].kill();
    cluster[1].start_again();
    cluster.quorum()[cluster.active_controller()].wait_for_line(&["evidence=\"restarted\""]);
}

#[test]
fn a_killed_node_behind_haproxy_waits_for_no_session() {
    let ports = [1, 2, 3].map(|_| (free_port(), free_port()));
    let mut config = "defaults\n mode tcp\n timeout connect 5s\n".to_owned();
    for (proxy, own) in ports {
        config +=
            &format!("listen to-{own}\n bind 127.0.0.1:{proxy}\n server it 127.0.0.1:{own}\n");
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, config).unwrap();
    let mut haproxy = Command::new("/usr/sbin/haproxy");
    let mut haproxy = haproxy.args(["-q", "-f"]).arg(file.path()).spawn().unwrap();
    let outcome = std::panic::catch_unwind(|| {
        let listeners = |port| format!("PLAINTEXT://127.0.0.1:{{port}},BROKERS://127.0.0.1:{port}");
        let mut cluster = start(|id, setup| {
            let (proxy, own) = ports[id as usize - 1];
            setup
                .set("broker.session.timeout.ms", "600000")
                .set("listeners", &listeners(own))
                .set("advertised.listeners", &listeners(proxy))
                .set("inter.broker.listener.name", "BROKERS")
                .set(
                    "listener.security.protocol.map",
                    "PLAINTEXT:PLAINTEXT,BROKERS:PLAINTEXT",
                )
        });
        cluster[1].kill();
        wait_for_fencing(&cluster, 1, "refused");
    });
    haproxy.kill().and_then(|()| haproxy.wait()).unwrap();
    outcome.unwrap();
}

#[test]
fn waits_of_transactions_after_sigkill() {
    measure_transactions("SIGKILL", Signal::KILL, "");
}

#[test]
fn waits_of_transactions_after_sigstop() {
    let settings = "request.timeout.ms=1000\nmetadata.max.age.ms=200\n\
                    socket.connection.setup.timeout.ms=1000\nsocket.connection.setup.timeout.max.ms=1000";
    measure_transactions("SIGSTOP", Signal::STOP, settings);
}

#[test]
fn waits_of_transactions_after_sigterm() {
    measure_transactions("SIGTERM", Signal::TERM, "");
}

fn measure_transactions(name: &str, signal: Signal, settings: &str) {
    let (mut cluster, waits) = (start_selected(3000), Waits::new());
    let mut writer =
        Program::of_kafka_4("TransactionTimes", &[&cluster.bootstrap(), "t", settings]);
    let (lines, of_writer) = (BufReader::new(writer.output()).lines(), waits.clone());
    thread::spawn(move || {
        for ms in lines.map_while(Result::ok) {
            of_writer.add(Duration::from_millis(ms.parse().unwrap()));
        }
    });
    measure(name, &mut cluster, signal, &waits);
}

/// With `CHIPLOG_TEST_TARGET=kafka` the nodes are Kafka 4.
fn start_selected(partitions: usize) -> Cluster {
    start_with([BrokerKind::selected(); 3], partitions)
}

fn start_with(kinds: [BrokerKind; 3], partitions: usize) -> Cluster {
    let cluster = Cluster::start(ClusterOptions {
        adapt: &|_, setup| with_default_timeouts(setup),
        metadata: MetadataService::Kraft(KraftQuorumOptions {
            properties: String::new(),
            ..KraftQuorumOptions::combined_of_kafka_4()
        }),
        ..ClusterOptions::replicated(kinds)
    });
    cluster.create_topic("t", partitions as i32);
    cluster.wait_until_settled();
    cluster
}

fn measure(name: &str, cluster: &mut Cluster, signal: Signal, waits: &Waits) {
    let events = std::env::var("CHIPLOG_EVENTS").map_or(3, |it| it.parse().unwrap());
    let mut all = Vec::new();
    for id in (1..=3).cycle().take(events) {
        waits.longest_until(Instant::now() + Duration::from_secs(1));
        let (controller, began) = (cluster.active_controller(), Instant::now());
        match signal {
            Signal::STOP => cluster[id].pause(),
            Signal::KILL => cluster[id].kill(),
            _ => _ = cluster[id].stop_by(signal),
        }
        // A node that returns within its session was suspected falsely, and later suspicions would back off.
        let absence = Duration::from_secs(if signal == Signal::STOP { 9 } else { 1 });
        let longest = waits.longest_until(Instant::now().max(began + absence));
        println!("{name} for node {id}, controller {controller}: {longest:.2?}");
        all.push(longest);
        match signal {
            Signal::STOP => cluster[id].signal(Signal::CONT),
            _ => cluster[id].start_again(),
        }
        cluster.wait_until_settled();
    }
    all.sort();
    println!(
        "{name}: median {:.2?}, from {:.2?} to {:.2?}",
        all[events / 2],
        all[0],
        all[events - 1]
    );
}

/// When the newest completed transaction began, and the longest wait.
#[derive(Clone)]
struct Waits(Arc<Mutex<(Instant, Duration)>>);

impl Waits {
    fn new() -> Self {
        Self(Arc::new(Mutex::new((Instant::now(), Duration::ZERO))))
    }

    fn add(&self, wait: Duration) {
        let (newest, longest) = &mut *self.0.lock().unwrap();
        (*newest, *longest) = (Instant::now() - wait, wait.max(*longest));
    }

    /// Waits until a later transaction is complete. Returns the longest wait since the last call.
    fn longest_until(&self, time: Instant) -> Duration {
        reach_in_steps(POLL, "a transaction is complete", 3 * SOON, || {
            let (newest, longest) = &mut *self.0.lock().unwrap();
            (*newest > time).then(|| std::mem::take(longest))
        })
    }
}
