//! Small plans, and the checks that most tests make of their runs.

use std::sync::atomic::AtomicBool;

use chiplog_tests::node::{Node, Setup};
use chiplog_tests::state::SOON;
use generator::admin_client::BenchAdminClient;
use generator::clock::Nanos;
use generator::driver::{self, BenchGroupPlan, BenchProducerRate, BenchRecordValues, BenchRunPlan};
use generator::results::{
    BenchIntervalSample, BenchRecordAccounting, BenchRunEnd, BenchRunMeasurements,
};
use protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use security::connector::ClientSecurityConnector;

pub const TOPIC: &str = "load";
pub const VALUE_BYTES: u64 = 100;

/// Lets groups form at once.
pub fn setup() -> Setup {
    Setup::new()
        .set("group.initial.rebalance.delay.ms", "0")
        .set("offsets.topic.num.partitions", "2")
        .set("transaction.state.log.num.partitions", "2")
}

pub fn node_with_topic(partitions: i32) -> Node {
    let node = Node::start_with(setup());
    node.create_topic(TOPIC, partitions);
    node
}

pub fn admin(node: &Node) -> BenchAdminClient {
    BenchAdminClient::connect(&node.bootstrap(), &ClientSecurityConnector::default()).unwrap()
}

/// Deletes the records of the first partition before `offset`.
pub fn delete_records(node: &Node, offset: i64) {
    let partitions = vec![DeleteRecordsPartition {
        partition_index: 0,
        offset,
    }];
    let name = TOPIC.into();
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic { name, partitions }],
        timeout_ms: 60_000,
    };
    admin(node).call(&request).unwrap();
}

/// One producer sends this number of records, and one consumer reads them.
pub fn plan(rate: BenchProducerRate, records: u64) -> BenchRunPlan {
    let mut plan = BenchRunPlan {
        topics: vec![TOPIC.to_owned()],
        values: BenchRecordValues::Random {
            bytes: VALUE_BYTES as usize,
            random_ratio: 0.5,
        },
        groups: vec![BenchGroupPlan::default()],
        duration: None,
        drain_timeout: Nanos::from_seconds(SOON.as_secs_f64()),
        interval: Nanos::from_millis(250.0),
        ..BenchRunPlan::default()
    };
    (plan.producers.rate, plan.producers.records) = (rate, Some(records));
    plan
}

pub fn run(plan: &BenchRunPlan, bootstrap: &str) -> BenchRunMeasurements {
    run_observed(plan, bootstrap, |_, _| {})
}

/// `observe` gets each interval and the flag that stops the run.
pub fn run_observed(
    plan: &BenchRunPlan,
    bootstrap: &str,
    mut observe: impl FnMut(&BenchIntervalSample, &AtomicBool),
) -> BenchRunMeasurements {
    let (stop, connector) = (AtomicBool::new(false), ClientSecurityConnector::default());
    let mut observe = |interval: &BenchIntervalSample| observe(interval, &stop);
    driver::run(plan, bootstrap, &connector, &stop, &mut observe).expect("the load begins")
}

/// Causes a fault once, after the first interval with acknowledged records.
pub fn run_with_fault(
    plan: &BenchRunPlan,
    bootstrap: &str,
    fault: impl FnOnce(),
) -> BenchRunMeasurements {
    let mut fault = Some(fault);
    run_observed(plan, bootstrap, |interval, _| {
        if let Some(fault) = fault.take_if(|_| interval.produced.records > 0) {
            fault();
        }
    })
}

/// Checks that all records were acknowledged, and that each of `groups` read each of them once.
#[track_caller]
pub fn assert_all_arrived(run: &BenchRunMeasurements, records: u64, groups: u64) {
    let expected = BenchRecordAccounting {
        sent: records,
        acknowledged: records,
        consumed: records * groups,
        ..BenchRecordAccounting::default()
    };
    let found = (&run.end, run.accounting);
    assert_eq!(
        found,
        (&BenchRunEnd::Completed, expected),
        "{:?}",
        run.errors
    );
}

#[track_caller]
pub fn assert_has_error(run: &BenchRunMeasurements, part: &str) {
    let mut messages = run.errors.iter().map(|error| &error.message);
    assert!(messages.any(|it| it.contains(part)), "{:?}", run.errors);
}
