//! Producers and groups follow leaders and coordinators through a cluster's faults, and lose or repeat nothing.

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use generator::clock::Nanos;
use generator::driver::BenchProducerRate::Fixed;
use generator::driver::{BenchGroupPlan, BenchRecordKeys, BenchRunPlan, BenchTransactionsPlan};

use crate::runs::{TOPIC, assert_all_arrived, assert_has_error, plan, run_with_fault};

fn cluster() -> Cluster {
    let cluster = Cluster::start(ClusterOptions::replicated([BrokerKind::selected(); 3]));
    cluster.create_topic(TOPIC, 3);
    cluster
}

/// The internal topics have three partitions, so each broker coordinates one of three consecutive ids.
fn plan_for_all_brokers(rate: u64, seconds: u64) -> BenchRunPlan {
    let mut plan = plan(Fixed(rate), rate * seconds);
    (plan.keys, plan.producers.per_topic) = (BenchRecordKeys::Random(1000), 3);
    let group = BenchGroupPlan {
        is_read_committed: true,
        commit_interval: Nanos::from_seconds(1.0),
        ..BenchGroupPlan::default()
    };
    plan.groups = vec![group; 3];
    plan
}

#[test]
fn transactions_go_on_when_a_leader_is_killed_and_returns() {
    let mut cluster = cluster();
    let mut plan = plan_for_all_brokers(30, 12);
    plan.producers.transactions = Some(BenchTransactionsPlan {
        duration: Nanos::from_millis(500.0),
        abort_every: 0,
    });
    let run = run_with_fault(&plan, &cluster.bootstrap(), || {
        cluster[2].kill();
        cluster.wait_until_gone(2);
        cluster[2].start_again();
        cluster.wait_until_settled();
    });
    println!("{:#?}\n{}", run.errors, run.publish_latency.percentiles());
    assert_all_arrived(&run, 360, 3);
    assert_has_error(&run, "the connection to broker 2");
}

mod long {
    use super::*;

    #[test]
    fn pipelined_batches_survive_a_rolling_restart_and_a_kill() {
        let mut cluster = cluster();
        let plan = plan_for_all_brokers(1500, 40);
        let run = run_with_fault(&plan, &cluster.bootstrap(), || {
            for id in [3, 1, 2] {
                cluster[id].stop();
                cluster[id].start_again();
                cluster.wait_until_settled();
            }
            cluster[1].kill();
        });
        println!("{:#?}\n{}", run.errors, run.publish_latency.percentiles());
        assert_all_arrived(&run, 60_000, 3);
        assert_has_error(&run, "NOT_LEADER_OR_FOLLOWER");
    }
}
