//! Shows: with ZooKeeper a killed broker or controller is replaced before its session ends, also behind a proxy, and a
//! broker that was removed by mistake returns.

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions, MetadataService, Network};

#[test]
fn no_session_of_a_killed_broker_is_awaited() {
    let mut cluster = Cluster::start(ClusterOptions {
        adapt: &|_, setup| setup.set("zookeeper.session.timeout.ms", "40000"),
        network: Network::Proxies,
        metadata: MetadataService::SharedZooKeeper,
        ..ClusterOptions::replicated([BrokerKind::Chiplog; 3])
    });
    cluster.create_topic("t", 3);
    for id in [3, cluster.controller()] {
        cluster[id].kill();
        cluster.wait_until_gone(id);
        cluster[id].start_again();
        cluster.wait_until_settled();
        let line = format!("does not respond through ZooKeeper broker={id}");
        assert!(cluster.brokers().any(|it| it.output().contains(&line)));
    }
    cluster.zookeeper.delete("/brokers/ids/1");
    cluster[1].wait_for_line(&["registered in ZooKeeper again"]);
    cluster.wait_until_settled();
}
