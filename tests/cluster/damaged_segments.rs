//! Shows: a running broker mends a damaged segment from another replica, as a leader and as a follower, and not from one
//! that has the same damage.

use std::fs;
use std::os::unix::fs::FileExt;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::state::{SOON, reach_sparingly};

const FIRST_SEGMENT: &str = "00000000000000000000.log";

#[test]
fn damage_is_mended_from_an_intact_replica_without_a_stop() {
    let kinds = [BrokerKind::Chiplog, BrokerKind::Chiplog, BrokerKind::Kafka];
    let cluster = Cluster::start(ClusterOptions {
        adapt: &|id, setup| match id {
            3 => setup,
            _ => (setup.set("chiplog.verify.bytes.per.second", "20000000"))
                .set("chiplog.verify.interval.ms", "500"),
        },
        ..ClusterOptions::replicated(kinds)
    });
    let create =
        "topics --create --topic t --replica-assignment 1:2:3 --config segment.bytes=3000000";
    cluster.run(1, create).succeeded();
    cluster.wait_for_isr(&[1, 2, 3], "t", 1, &[1, 2, 3]);
    let lines = format!("{}\n", "x".repeat(100_000)).repeat(40);
    cluster
        .run_with_input(1, "console-producer --topic t", &lines)
        .succeeded();
    let path = |id| cluster.log(id, "t-0").join(FIRST_SEGMENT);
    let intact = fs::read(path(3)).unwrap();
    // The second place needs several fetches.
    for id in [1, 2] {
        let file = fs::File::options().write(true).open(path(id)).unwrap();
        file.write_all_at(b"damage", 5000).unwrap();
        file.write_all_at(&vec![0; 1_500_000], 1_000_000).unwrap();
    }
    reach_sparingly("both replicas are mended", SOON, || {
        [1, 2]
            .iter()
            .all(|id| fs::read(path(*id)).unwrap() == intact)
            .then_some(())
    });
    cluster[1].wait_for_line(&["a segment was damaged", "lost: offset 0", "source="]);
    let consume = "console-consumer --topic t --partition 0 --offset 0 --max-messages 40";
    assert!(cluster.run(1, consume).succeeded() == lines);
}
