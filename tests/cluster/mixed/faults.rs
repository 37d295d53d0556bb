//! Faults of a broker. Each function waits until the others have noticed the fault, repairs it, and returns
//! when all replicas are in sync again.

use chiplog_tests::cluster::Cluster;
use chiplog_tests::load::PLAIN;

/// A fault of the broker with an id, and its name.
pub type Fault = (&'static str, fn(&mut Cluster, i32));

const RESTART: Fault = ("stopped and started", restart);
const KILL: Fault = ("killed and started", kill);
const PAUSE: Fault = ("paused past its session", pause);
const CUT_OFF_FROM_BROKER: Fault = ("cut off from a broker", cut_off_from_broker);
const CUT_OFF_FROM_METADATA_SERVICE: Fault = (
    "cut off from the metadata service",
    cut_off_from_metadata_service,
);

/// All faults.
pub const FAULTS: [Fault; 5] = [
    RESTART,
    KILL,
    PAUSE,
    CUT_OFF_FROM_BROKER,
    CUT_OFF_FROM_METADATA_SERVICE,
];
/// The faults of a controller. Without a connection to it, a leader could not go on without a follower.
pub const CONTROLLER_FAULTS: [Fault; 4] = [PAUSE, RESTART, KILL, CUT_OFF_FROM_METADATA_SERVICE];

fn restart(cluster: &mut Cluster, id: i32) {
    let node = &mut cluster[id];
    node.stop();
    node.start_again();
    cluster.wait_until_settled();
}

fn kill(cluster: &mut Cluster, id: i32) {
    let node = &mut cluster[id];
    node.kill();
    node.start_again();
    cluster.wait_until_settled();
}

/// Pauses the process until its session has ended.
fn pause(cluster: &mut Cluster, id: i32) {
    cluster.pause(id, || cluster.wait_until_gone(id));
    cluster.wait_until_settled();
}

/// Interrupts the connections with another broker, which is not the controller.
fn cut_off_from_broker(cluster: &mut Cluster, id: i32) {
    let controller = cluster.controller();
    let peer = (1..=3).find(|it| ![id, controller].contains(it));
    let peer = peer.expect("there are three brokers");
    let ends = [(id, peer), (peer, id)];
    for (from, to) in ends {
        let process = cluster[from].process_id();
        cluster.links(to).from_brokers.cut(process);
    }
    cluster.wait_until_all_say("leaders go on without the follower", |described| {
        // Replicas of partitions without new records stay in sync.
        let partitions = described.partitions.iter();
        let mut written = partitions.filter(|it| it.topic == PLAIN);
        written.all(|it| {
            let mut lost = ends.iter().filter(|(leader, _)| *leader == it.leader);
            lost.all(|(_, follower)| !it.in_sync.contains(follower))
        })
    });
    for (_, to) in ends {
        cluster.links(to).from_brokers.repair();
    }
    cluster.wait_until_settled();
}

fn cut_off_from_metadata_service(cluster: &mut Cluster, id: i32) {
    let link = &cluster.links(id).to_metadata_service;
    link.cut(cluster[id].process_id());
    cluster.wait_until_gone(id);
    link.repair();
    cluster.wait_until_settled();
}
