//! Losses and errors are reported, and what a client can overcome does not end a run.

use std::fs::File;
use std::sync::atomic::{AtomicBool, Ordering};

use chiplog_tests::node::Node;
use chiplog_tests::secured_node::{self, SecuredClient, SecuredNode, USER_PASSWORD};
use generator::clock::Nanos;
use generator::driver::BenchProducerRate::{Fixed, Highest, Idle};
use generator::driver::{self, BenchGroupRead, BenchRecordValues};
use generator::results::{BenchRunEnd, BenchRunMeasurements, BenchRunPhase};
use protocol::messages::describe_groups::DescribeGroupsRequest;
use protocol::messages::leave_group::LeaveGroupRequest;
use rustix::process::Signal;
use security::connector::ClientSecurityConnector;

use crate::runs::{
    TOPIC, VALUE_BYTES, admin, assert_all_arrived, assert_has_error, delete_records,
    node_with_topic, plan, run, run_observed, run_with_fault, setup,
};

#[track_caller]
fn assert_failed(run: &BenchRunMeasurements, part: &str) {
    let is_expected = matches!(&run.end, BenchRunEnd::Failed(error) if error.contains(part));
    assert!(is_expected && run.has_failed(), "{:?}", run.end);
}

#[test]
fn records_that_are_deleted_before_a_group_reads_them_are_lost() {
    let node = node_with_topic(1);
    let mut plan = plan(Idle, 0);
    (plan.backlog_bytes, plan.groups[0].read) = (1000 * VALUE_BYTES, BenchGroupRead::CatchUp);
    let run = run_observed(&plan, &node.bootstrap(), |interval, _| {
        if interval.phase == BenchRunPhase::Backlog && interval.lag_records == 1000 {
            delete_records(&node, 300);
        }
    });
    assert_eq!((run.accounting.lost, run.accounting.consumed), (300, 700));
    assert_has_error(&run, "OFFSET_OUT_OF_RANGE");
    assert!(run.has_failed());
    assert!(run.disk.is_some() && run.disk_bytes_per_record().is_none());
}

#[test]
fn records_that_a_restarted_broker_no_longer_has_are_lost() {
    let mut node = node_with_topic(1);
    let mut plan = plan(Fixed(200), 200);
    (plan.backlog_bytes, plan.groups) = (100 * VALUE_BYTES, Vec::new());
    plan.producers.is_idempotent = false;
    // The backlog has one interval, which ends when all of it is acknowledged.
    plan.interval = Nanos::from_seconds(600.0);
    let run = run_with_fault(&plan, &node.bootstrap(), || {
        node.kill();
        let log = node.log_directory().join("load-0/00000000000000000000.log");
        File::create(log).expect("the log can be emptied");
        node.start_again();
    });
    assert_eq!(run.end, BenchRunEnd::Completed);
    assert_eq!(
        (run.accounting.acknowledged, run.accounting.lost),
        (300, 100)
    );
    assert_has_error(&run, "the connection to broker");
}

#[test]
fn a_member_that_is_removed_from_its_group_joins_again() {
    let node = node_with_topic(4);
    let mut plan = plan(Fixed(100), 12_000);
    (plan.groups[0].members, plan.groups[0].commit_interval) = (2, Nanos::from_millis(200.0));
    let members = || {
        let request = DescribeGroupsRequest {
            groups: vec![plan.group_id(0, 0).into()],
            include_authorized_operations: false,
        };
        let group = admin(&node).call(&request).unwrap().groups.remove(0);
        let ids = group.members.iter().map(|it| it.member_id.to_string());
        ids.filter(|_| group.group_state == "Stable")
            .collect::<Vec<_>>()
    };
    let mut removed = None;
    let run = run_observed(&plan, &node.bootstrap(), |interval, stop| {
        let members = members();
        let Some(removed) = &removed else {
            let request = LeaveGroupRequest {
                group_id: plan.group_id(0, 0).into(),
                member_id: members[0].as_str().into(),
                members: Vec::new(),
            };
            assert_eq!(admin(&node).call(&request).unwrap().error_code, 0);
            removed = Some(members[0].clone());
            return;
        };
        // A partition without a consumer would soon have a larger lag.
        let is_whole = members.len() == 2 && !members.contains(removed);
        stop.store(is_whole && interval.lag_records < 100, Ordering::Relaxed);
    });
    assert_eq!(
        (&run.end, run.accounting.lost),
        (&BenchRunEnd::Interrupted, 0)
    );
    assert_has_error(&run, "UNKNOWN_MEMBER_ID");
}

#[test]
fn an_error_that_is_not_retriable_ends_the_run() {
    let node = Node::start_with(setup());
    node.create_topic_with(TOPIC, 1, &[("max.message.bytes", "500")]);
    let mut plan = plan(Highest, 1);
    plan.values = BenchRecordValues::Listed([vec![0; 1000]].into());
    let run = run(&plan, &node.bootstrap());
    assert_failed(&run, "MESSAGE_TOO_LARGE");
    assert_eq!((run.accounting.sent, run.accounting.failed), (1, 1));
}

#[test]
fn a_broker_that_stays_away_ends_the_run_after_the_delivery_timeout() {
    let mut node = node_with_topic(1);
    let mut plan = plan(Fixed(100), u64::MAX);
    (plan.groups, plan.producers.delivery_timeout) = (Vec::new(), Nanos::from_seconds(1.0));
    let mut is_running = true;
    let run = run_observed(&plan, &node.bootstrap(), |_, _| {
        if std::mem::take(&mut is_running) {
            node.kill();
        }
    });
    assert_failed(&run, "records for load-0 were not acknowledged within 1 s");
    // About a second of records has waited for a connection.
    assert!(run.accounting.unsent >= 50, "{:?}", run.accounting);
    assert!(run.intervals.iter().any(|it| it.last_error.is_some()));
}

#[test]
fn the_stop_flag_ends_a_run_whose_broker_is_paused() {
    let node = node_with_topic(1);
    let mut plan = plan(Fixed(100), u64::MAX);
    plan.request_timeout = Nanos::from_seconds(3600.0);
    let run = run_observed(&plan, &node.bootstrap(), |interval, stop| {
        if interval.produced.records > 0 {
            node.signal(Signal::STOP);
            stop.store(true, Ordering::Relaxed);
        }
    });
    assert!(run.end == BenchRunEnd::Interrupted && run.produced.records > 0 && !run.has_failed());
    let (connector, stop) = (ClientSecurityConnector::default(), AtomicBool::new(true));
    let unbegun = driver::run(&plan, &node.bootstrap(), &connector, &stop, &mut |_| {}).unwrap();
    assert_eq!(
        (unbegun.end, unbegun.seconds),
        (BenchRunEnd::Interrupted, 0.0)
    );
    node.signal(Signal::CONT);
}

mod long {
    use super::*;

    #[test]
    fn sasl_sessions_over_tls_are_renewed_under_load() {
        let secured = SecuredNode::start(setup().set("connections.max.reauth.ms", "20000"));
        let alice = SecuredClient::with_login("PLAIN", "alice", USER_PASSWORD).java_settings();
        let setting = |key: &str| Some(alice.iter().find(|it| it.0 == key)?.1.clone());
        let connector = ClientSecurityConnector::from_properties(&setting).unwrap();
        let mut plan = plan(Fixed(20), 500);
        plan.topics = vec![secured_node::TOPIC.to_owned()];
        let (bootstrap, stop) = (secured.bootstrap("SASL_SSL"), AtomicBool::new(false));
        let run = driver::run(&plan, &bootstrap, &connector, &stop, &mut |_| {}).unwrap();
        assert_all_arrived(&run, 500, 1);
        assert_eq!(run.errors, []);
    }
}
