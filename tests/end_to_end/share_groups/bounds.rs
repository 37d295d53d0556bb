//! Shows: a share group does what the manual says at the smallest and at the largest values of its settings.

use super::*;

/// A key, its smallest value and its largest one. Times that have no bound get the largest number that they can have.
const SETTINGS: &[[&str; 3]] = &[
    ["group.share.max.size", "1", "1000"],
    ["group.share.max.share.sessions", "1", MAX],
    ["group.share.min.heartbeat.interval.ms", "1", "1"],
    ["group.share.heartbeat.interval.ms", "1", "15000"],
    ["group.share.max.session.timeout.ms", MAX, MAX],
    ["group.share.session.timeout.ms", "45000", MAX],
    ["group.share.assignment.interval.ms", "0", "15000"],
    ["group.share.initialize.retry.interval.ms", "1", MAX],
    [
        "group.share.max.record.lock.duration.ms",
        "3600000",
        "3600000",
    ],
    ["group.share.record.lock.duration.ms", "30000", "3600000"],
    ["group.share.max.delivery.count.limit", "5", "25"],
    [
        "group.share.max.partition.max.record.locks",
        "2000",
        "10000",
    ],
    [
        "share.coordinator.snapshot.update.records.per.snapshot",
        "0",
        "500",
    ],
    [
        "share.coordinator.cold.partition.snapshot.interval.ms",
        "1",
        MAX,
    ],
    ["share.coordinator.state.topic.prune.interval.ms", "1", MAX],
    ["share.coordinator.state.topic.compression.codec", "0", "4"],
    ["share.coordinator.state.topic.num.partitions", "1", "3"],
    ["share.coordinator.state.topic.segment.bytes", "1", MAX],
    ["share.coordinator.write.timeout.ms", "5000", MAX],
];
const MAX: &str = "2147483647";

/// A group with these limits fills its window, and fails on each delivery of the first two records.
fn assert_limits_hold(column: usize, locks: i64, deliveries: i16) {
    let set = |setup: Setup, row: &[&str; 3]| setup.set(row[0], row[column]);
    let mut node = Node::start_with(SETTINGS.iter().fold(setup(), set));
    configure(
        &node,
        "jobs",
        &format!("share.partition.max.record.locks={locks}"),
    );
    configure(
        &node,
        "jobs",
        &format!("share.delivery.count.limit={deliveries}"),
    );
    let partition = queue(&node, "jobs", locks as usize);
    write(&node, "jobs", 1);
    partition.join(&node, "a");
    let mut a = session(&node, &partition, "a");
    assert_eq!(a.acquire(), [(0, locks - 1, 1)]);
    a.assert_gets_nothing();
    // Alternating types make a stored range of each record.
    let types = [RELEASE, RELEASE]
        .into_iter()
        .chain([ACCEPT, REJECT].into_iter().cycle());
    let types = Vec::from_iter(types.take(locks as usize));
    assert_eq!(a.acknowledge(&[(0, locks - 1, &types)]), OK);

    node.kill();
    node.start_again();
    let (mut a, mut attempts) = (session(&node, &partition, "a"), Vec::new());
    reach("both records are dropped", SOON, || {
        for (first, last, count) in a.acquire() {
            let kind = if first == locks { ACCEPT } else { RELEASE };
            assert_eq!(a.acknowledge(&[(first, last, &[kind])]), OK);
            attempts.push((first, last, count));
        }
        (partition.lag(&node) == 0).then_some(())
    });
    attempts.retain(|it| it.2 >= deliveries);
    assert_eq!(attempts, [(0, 0, deliveries), (1, 1, deliveries)]);
}

#[test]
fn a_group_works_with_the_smallest_values() {
    assert_limits_hold(1, 100, 2);
}

#[test]
fn a_group_works_with_the_largest_values() {
    assert_limits_hold(2, 10_000, 25);
}

#[test]
fn a_duration_may_be_zero_or_longer_than_the_clock_has_run() {
    let node = start();
    for (name, duration, first) in [("zero", "PT0S", 1), ("long", "P100000000000000D", 0)] {
        let setting = format!("share.auto.offset.reset=by_duration:{duration}");
        configure(&node, name, &setting);
        let partition = topic(&node, name);
        write(&node, name, 1);
        partition.join(&node, "a");
        let mut a = session(&node, &partition, "a");
        reach("the group has a start offset", SOON, || {
            a.fetch(Fetch::ANY);
            (partition.lag(&node) >= 0).then_some(())
        });
        assert_eq!(partition.lag(&node), 1 - first, "{duration}");
    }
}
