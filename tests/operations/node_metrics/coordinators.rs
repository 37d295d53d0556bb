//! The states of groups, and open transactions.

use chiplog_tests::raw::{Body, Connection};
use chiplog_tests::transactional::TransactionalProducer;

use super::{commit, standalone, value, wait_for_more_than, wait_for_values};
use crate::metrics_page::MetricsPage;

const JOIN_GROUP: i16 = 11;
const SYNC_GROUP: i16 = 14;

/// Sends the JoinGroup of a new member of the group `g`, and returns its correlation id.
fn join(client: &mut Connection) -> i32 {
    const TIMEOUT_MS: i32 = 600_000;
    let member = Body::new()
        .string("g")
        .i32(TIMEOUT_MS)
        .i32(TIMEOUT_MS)
        .string("");
    let body = member.string("connect").i32(1).string("simple").bytes(b"");
    client.send(JOIN_GROUP, 1, &body).unwrap()
}

#[test]
fn groups_are_counted_by_state() {
    let node = standalone(&[
        ("group.initial.rebalance.delay.ms", "0"),
        ("chiplog.metrics.kafka.exporter.names", "true"),
    ]);
    node.create_topic("t", 1);
    commit(&node, "other", "t", &[(0, 0)]);
    commit(&node, "g", "t", &[(0, 0)]);
    let expect = |[empty, preparing, completing, stable]: [i64; 4], members| {
        let expected = [
            ("groups:numgroups", 2),
            ("groups:numgroupsempty", empty),
            ("groups:numgroupspreparingrebalance", preparing),
            ("groups:numgroupscompletingrebalance", completing),
            ("groups:numgroupsstable", stable),
            ("groups:numgroupsdead", 0),
            ("kafka_consumergroup_members consumergroup=g", members),
        ];
        wait_for_values(&node, &expected);
    };
    expect([2, 0, 0, 0], 0);

    let mut first = node.connect();
    let sent = join(&mut first);
    let mut joined = first.receive_response(sent).unwrap();
    assert_eq!(joined.i16(), 0);
    let (generation, _protocol, leader) = (joined.i32(), joined.string(), joined.string().unwrap());
    expect([1, 0, 1, 0], 1);

    let member = Body::new().string("g").i32(generation).string(&leader);
    assert_eq!(
        first
            .ask(SYNC_GROUP, 0, &member.i32(1).string(&leader).bytes(b"all"))
            .i16(),
        0
    );
    expect([1, 0, 0, 1], 1);

    let mut second = node.connect();
    join(&mut second);
    expect([1, 1, 0, 0], 2);
}

#[test]
fn the_oldest_open_transaction_ages_until_it_ends() {
    let node = standalone(&[("transaction.state.log.num.partitions", "2")]);
    node.create_topic("t", 1);
    let load_time = "kafka_server_transaction_coordinator_metrics_partition_load_time";
    let load_times = || {
        let page = MetricsPage::of(&node);
        ["avg", "max"].map(|it| value(&page, &format!("{load_time}_{it}")).unwrap())
    };
    assert!(load_times().iter().all(|it| it.is_nan()));
    let producers = ["a", "b"].map(|id| TransactionalProducer::initialise(&node, id));
    let [mean, max] = load_times();
    assert!(0.0 < mean && mean <= max, "{mean} {max}");

    let (open, age) = (
        "chiplog_open_transactions",
        "chiplog_oldest_open_transaction_age_seconds",
    );
    wait_for_values(&node, &[(open, 0), (age, 0)]);
    let mut client = node.connect();
    producers[0].add(&mut client, "t", &[0]);
    let of_first = wait_for_more_than(&node, age, 0.2);
    producers[1].add(&mut client, "t", &[0]);
    let page = wait_for_values(&node, &[(open, 2)]);
    assert!(value(&page, age).unwrap() >= of_first);
    producers[0].end(&mut client, true);
    producers[1].end(&mut client, false);
    wait_for_values(&node, &[(open, 0), (age, 0)]);
}
