//! Latencies show what the clients of a broker would have seen, and agree with Kafka's own tool.

use std::sync::atomic::Ordering;

use generator::clock::Nanos;
use generator::driver::BenchProducerRate::Fixed;
use rustix::process::Signal;

use crate::runs::{node_with_topic, plan, run_observed};

const RATE: u64 = 500;

#[test]
fn a_pause_of_a_second_counts_for_every_record_that_was_due_in_it() {
    let node = node_with_topic(1);
    let (mut paused_at, mut due_until_resumed) = (None, None);
    let (mut produced, mut consumed) = (0u64, 0u64);
    let plan = plan(Fixed(RATE), u64::MAX);
    let run = run_observed(&plan, &node.bootstrap(), |interval, stop| {
        produced += interval.publish_latency.count();
        consumed += interval.end_to_end_latency.count();
        let now = interval.start_seconds + interval.seconds;
        match (paused_at, due_until_resumed) {
            (None, _) => {
                node.signal(Signal::STOP);
                paused_at = Some(Nanos::now());
            }
            (Some(since), None) if since.elapsed() > Nanos::from_seconds(1.1) => {
                node.signal(Signal::CONT);
                due_until_resumed = Some((now * RATE as f64) as u64);
            }
            (_, due) => {
                let has_caught_up = due.is_some_and(|due| produced.min(consumed) >= due);
                stop.store(has_caught_up, Ordering::Relaxed);
            }
        }
    });
    for latencies in [&run.publish_latency, &run.end_to_end_latency] {
        assert!(
            latencies.max().seconds() >= 1.0,
            "{}",
            latencies.percentiles()
        );
        // A generator that waited for the broker would have only the five requests in flight here.
        let slowest_half_second = 1.0 - (RATE / 2) as f64 / latencies.count() as f64;
        let latency = latencies.at_quantile(slowest_half_second);
        assert!(latency.seconds() >= 0.5, "{}", latencies.percentiles());
    }
}

mod long {
    use chiplog_tests::java::{self, Tool};

    use super::*;
    use crate::runs::{TOPIC, run};

    /// Latencies are those of a linger of two seconds, which neither a starting JVM nor a busy machine changes much.
    #[test]
    fn a_fixed_rate_agrees_with_producer_perf_test() {
        let node = node_with_topic(1);
        let mut plan = plan(Fixed(RATE), 20_000);
        (plan.groups, plan.producers.batch_bytes) = (Vec::new(), 500_000);
        plan.producers.linger = Nanos::from_seconds(2.0);
        let run = run(&plan, &node.bootstrap());
        let arguments = format!(
            "--topic {TOPIC} --num-records 20000 --record-size 100 --throughput {RATE} \
             --producer-props bootstrap.servers={} linger.ms=2000 batch.size=500000",
            node.bootstrap()
        );
        let arguments: Vec<&str> = arguments.split(' ').collect();
        let printed = java::run(Tool::ProducerPerfTest, &arguments).succeeded();
        let totals = printed.lines().last().expect("a line with the totals");
        let latency = run.publish_latency.percentiles();
        for (unit, ours) in [
            (" records/sec", run.produced_records_per_second()),
            (" ms avg", Nanos(latency.mean_ns).millis()),
            (" ms 50th", latency.p50_ns.millis()),
            (" ms 95th", latency.p95_ns.millis()),
        ] {
            let before = totals.split_once(unit).expect("the tool prints it").0;
            let kafkas: f64 = before.rsplit(' ').next().unwrap().parse().unwrap();
            println!("{unit}: {ours:.1} and Kafka's {kafkas:.1}");
            assert!((ours / kafkas - 1.0).abs() <= 0.1, "{ours}{unit}; {totals}");
        }
    }
}
