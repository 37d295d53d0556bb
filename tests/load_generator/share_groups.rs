//! Share groups acknowledge what their plan says, and each record is accounted for.

use std::num::NonZeroU32;
use std::sync::atomic::AtomicBool;

use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::Node;
use generator::clock::Nanos;
use generator::driver::BenchProducerRate::{self, Fixed, Idle};
use generator::driver::{
    self, BenchGroupPlan, BenchGroupRead, BenchRunPlan, BenchTransactionsPlan, GroupProtocol,
};
use generator::results::{BenchRecordAccounting, BenchRunEnd, BenchRunPhase};
use security::connector::ClientSecurityConnector;

use crate::runs::{
    VALUE_BYTES, assert_has_error, delete_records, node_with_topic, plan, run, run_observed,
    run_with_fault,
};

fn node(partitions: i32) -> Node {
    let node = node_with_topic(partitions);
    features(&node, "upgrade --feature share.version=1");
    node
}

fn features(node: &Node, change: &str) {
    let command = format!("features --bootstrap-server {} {change}", node.bootstrap());
    chiplog(&Vec::from_iter(command.split(' '))).succeeded();
}

fn queue(rate: BenchProducerRate, records: u64) -> BenchRunPlan {
    let mut plan = plan(rate, records);
    plan.groups = vec![BenchGroupPlan {
        protocol: GroupProtocol::Share,
        members: 4,
        checks_crcs: true,
        fetch_max_wait: Nanos::from_millis(100.0),
        ..BenchGroupPlan::default()
    }];
    plan
}

#[test]
fn released_records_return_and_rejected_ones_do_not() {
    let node = node(1);
    let mut plan = queue(Fixed(2000), 1000);
    plan.threads = 2;
    plan.groups[0].release_every = NonZeroU32::new(10);
    plan.groups[0].reject_every = NonZeroU32::new(25);
    let run = run(&plan, &node.bootstrap());
    let expected = BenchRecordAccounting {
        sent: 1000,
        acknowledged: 1000,
        consumed: 1000,
        accepted: 960,
        rejected: 40,
        released: 100,
        redelivered: 100,
        ..BenchRecordAccounting::default()
    };
    assert_eq!(
        (&run.end, run.accounting),
        (&BenchRunEnd::Completed, expected)
    );
    assert_eq!((run.end_to_end_latency.count(), run.errors), (1000, vec![]));
}

#[test]
fn a_backlog_is_accepted_without_earlier_records_and_markers() {
    let node = node(3);
    run(&plan(Fixed(1000), 10), &node.bootstrap());
    let mut plan = queue(Idle, 0);
    plan.id_prefix = "queue".to_owned();
    (plan.backlog_bytes, plan.groups[0].read) = (2000 * VALUE_BYTES, BenchGroupRead::CatchUp);
    plan.producers.transactions = Some(BenchTransactionsPlan {
        duration: Nanos(0),
        abort_every: 0,
    });
    let run = run(&plan, &node.bootstrap());
    let records = run.accounting;
    assert_eq!(
        (records.consumed, records.accepted, records.duplicated),
        (2000, 2000, 0)
    );
    assert!(run.catch_up.unwrap().is_complete && !run.has_failed());
}

#[test]
fn records_that_are_deleted_before_their_delivery_are_lost() {
    let node = node(1);
    let mut plan = queue(Idle, 0);
    (plan.backlog_bytes, plan.groups[0].read) = (1000 * VALUE_BYTES, BenchGroupRead::CatchUp);
    (plan.duration, plan.drain_timeout) = (Some(Nanos::from_seconds(1.0)), Nanos(0));
    let run = run_observed(&plan, &node.bootstrap(), |interval, _| {
        if interval.phase == BenchRunPhase::Backlog && interval.lag_records == 1000 {
            delete_records(&node, 1000);
        }
    });
    assert_eq!((run.accounting.lost, run.accounting.unread), (1000, 0));
    assert!(run.has_failed());
}

#[test]
fn no_accepted_record_returns_after_the_broker_is_killed() {
    let mut node = node(2);
    let run = run_with_fault(&queue(Fixed(500), 1000), &node.bootstrap(), || {
        node.kill();
        node.start_again();
    });
    let records = run.accounting;
    assert_eq!(run.end, BenchRunEnd::Completed);
    assert_eq!(
        (records.consumed, records.lost, records.duplicated),
        (1000, 0, 0)
    );
    assert_eq!(records.accepted + records.unconfirmed, 1000);
    assert_has_error(&run, "the connection to broker");
}

#[test]
fn a_cluster_without_share_groups_is_refused() {
    let node = node(1);
    features(&node, "disable --feature share.version");
    let (connector, stop) = (ClientSecurityConnector::default(), AtomicBool::new(false));
    let refused = driver::run(
        &queue(Fixed(1), 1),
        &node.bootstrap(),
        &connector,
        &stop,
        &mut |_| {},
    );
    let error = refused.unwrap_err().to_string();
    assert!(
        error.contains("upgrade --feature share.version=1"),
        "{error}"
    );
}
