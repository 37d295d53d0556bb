//! Shows: clients of three brokers observe no anomaly while brokers are killed, paused and cut off, and while
//! ZooKeeper is down. After each fault the cluster recovers, and at the end all replicas are equal.
//!
//! `schedule` draws faults from a seed, and `faults` applies them to `cluster` and `network`. The clients of
//! `load` record a `history`, which `checker` examines. A seed repeats the faults, but not the timing of the
//! processes. `cargo xtask chaos` selects longer runs.

mod checker;
mod cluster;
mod faults;
mod history;
mod load;
mod network;
mod options;
mod progress;
mod schedule;

use std::collections::BTreeMap;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Instant;

use chiplog_tests::own_network;
use chiplog_tests::paths::target_directory;

use cluster::Cluster;
use history::History;
use load::Load;
use options::Options;
use schedule::Schedule;

/// How many anomalies of each kind are printed.
const SHOWN_ANOMALIES: usize = 5;

#[test]
fn faults_cause_no_anomaly() {
    let options = Options::from_environment();
    if !own_network::enter(
        "faults_cause_no_anomaly",
        "localhost",
        "127.0.0.1 localhost\n",
    ) {
        return;
    }
    println!("{options}");
    let mut cluster = Cluster::start(options.kafka);
    let mut load = Load::start(&cluster, options.acks);
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        run_rounds(&options, &mut cluster, &load);
        load.finish(&cluster);
        assert_no_anomaly(&load.history(), &options);
        cluster.wait_until_replicas_are_equal();
    }));
    if let Err(panic) = outcome {
        let directory = target_directory().join(format!("chaos/{}", options.seed));
        fs::create_dir_all(&directory).expect("writable");
        fs::write(directory.join("history.txt"), load.history().to_string()).expect("writable");
        cluster.save_logs(&directory);
        drop(cluster);
        println!(
            "history and logs: {}\nrepeat with: {options}",
            directory.display()
        );
        resume_unwind(panic);
    }
    println!("no anomaly, and all replicas are equal");
}

fn run_rounds(options: &Options, cluster: &mut Cluster, load: &Load) {
    let progress = load.progress();
    progress.wait_for_all();
    cluster.wait_until_settled();
    println!("start: {}", progress.take_longest_gaps());
    let begin = Instant::now();
    let faults = Schedule::new(options.seed, &options.faults, options.outage);
    for (round, fault) in (1..).zip(faults) {
        if options.ends_before(round, begin.elapsed()) {
            break;
        }
        let (seconds, controller) = (begin.elapsed().as_secs(), cluster.controller());
        println!("{round:3} at {seconds:4} s, controller {controller}: {fault:?}");
        let fault_begin = Instant::now();
        faults::apply(fault, cluster, progress);
        cluster.wait_until_settled();
        progress.wait_for_all();
        let seconds = fault_begin.elapsed().as_secs_f64();
        println!(
            "    recovered after {seconds:.1} s; {}",
            progress.take_longest_gaps()
        );
        faults::hold(options.interval.saturating_sub(fault_begin.elapsed()));
    }
}

fn assert_no_anomaly(history: &History, options: &Options) {
    println!("{}", history.summary());
    let mut by_kind = BTreeMap::<_, Vec<_>>::new();
    for anomaly in checker::check(history) {
        by_kind
            .entry(anomaly.kind)
            .or_default()
            .push(anomaly.evidence);
    }
    for (kind, evidence) in &by_kind {
        println!("{kind:?}: {} times", evidence.len());
        for line in evidence.iter().take(SHOWN_ANOMALIES) {
            println!("    {line}");
        }
    }
    if options.kafka > 0 {
        by_kind.remove(&checker::Kind::SentInTwoEpochs);
    }
    assert!(by_kind.is_empty(), "anomalies: {:?}", by_kind.keys());
}
