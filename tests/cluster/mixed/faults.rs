//! Faults of a broker. Each function waits until the others have noticed the fault, repairs it, and returns
//! when all replicas are in sync again.

use rustix::process::Signal;

use super::brokers::Cluster;
use super::load::NUMBERED;

/// A fault of the broker with an id.
pub type Fault = fn(&mut Cluster, i32);

/// All faults with their names.
pub const FAULTS: &[(&str, Fault)] = &[
    ("stopped and started", restart),
    ("killed and started", kill),
    ("paused past its session", pause),
    ("cut off from a broker", cut_off_from_broker),
    ("cut off from ZooKeeper", cut_off_from_zookeeper),
];

/// The faults of a controller. Without a connection to it, a leader could not go on without a follower.
pub const CONTROLLER_FAULTS: &[(&str, Fault)] = &[
    ("paused past its session", pause),
    ("stopped and started", restart),
    ("killed and started", kill),
    ("cut off from ZooKeeper", cut_off_from_zookeeper),
];

fn restart(cluster: &mut Cluster, id: i32) {
    let node = &mut cluster.broker_mut(id).node;
    node.stop();
    node.start_again();
    cluster.wait_until_in_sync();
}

fn kill(cluster: &mut Cluster, id: i32) {
    let node = &mut cluster.broker_mut(id).node;
    node.kill();
    node.start_again();
    cluster.wait_until_in_sync();
}

/// Pauses the process until ZooKeeper has ended its session.
fn pause(cluster: &mut Cluster, id: i32) {
    let node = &cluster.broker(id).node;
    node.signal(Signal::STOP);
    cluster.wait_until_gone(id);
    node.signal(Signal::CONT);
    cluster.wait_until_in_sync();
}

/// Interrupts the connections with another broker, which is not the controller.
fn cut_off_from_broker(cluster: &mut Cluster, id: i32) {
    let controller = cluster.controller();
    let peer = (1..=3).find(|it| ![id, controller].contains(it));
    let peer = peer.expect("there are three brokers");
    let ends = [(id, peer), (peer, id)];
    for (from, to) in ends {
        let process = cluster.broker(from).node.process_id();
        cluster.broker(to).proxies().from_brokers.cut(process);
    }
    cluster.wait_until_all_say("leaders go on without the follower", |described| {
        // Replicas of partitions without new records stay in sync.
        let partitions = described.partitions.iter();
        let mut written = partitions.filter(|it| it.topic == NUMBERED);
        written.all(|it| {
            let mut lost = ends.iter().filter(|(leader, _)| *leader == it.leader);
            lost.all(|(_, follower)| !it.in_sync.contains(follower))
        })
    });
    for (_, to) in ends {
        cluster.broker(to).proxies().from_brokers.repair();
    }
    cluster.wait_until_in_sync();
}

fn cut_off_from_zookeeper(cluster: &mut Cluster, id: i32) {
    let broker = cluster.broker(id);
    broker.proxies().to_zookeeper.cut(broker.node.process_id());
    cluster.wait_until_gone(id);
    broker.proxies().to_zookeeper.repair();
    cluster.wait_until_in_sync();
}
