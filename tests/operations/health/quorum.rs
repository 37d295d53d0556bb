//! The probes of controllers and combined nodes.

use std::fs;
use std::net::SocketAddr;

use chiplog_tests::cluster::BrokerKind::Chiplog;
use chiplog_tests::cluster::{
    Cluster, ClusterOptions, DroppedPackets, Host, KraftQuorumOptions, KraftRoles,
    KraftVoterSource, MetadataService, Network, NetworkCut,
};
use chiplog_tests::own_network;
use chiplog_tests::paths::free_port;
use chiplog_tests::records::count_missing;
use chiplog_tests::state::SOON;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::probes::NodeThreadHolder;
use super::{assert_health, wait_for_probe};
use crate::http::{HttpTestClient, with_http_port};

fn combined() -> ClusterOptions<'static> {
    let quorum =
        KraftQuorumOptions::three_of_chiplog(KraftRoles::Combined, KraftVoterSource::Dynamic);
    ClusterOptions {
        metadata: MetadataService::Kraft(quorum),
        adapt: &|_, setup| with_http_port(setup),
        ..ClusterOptions::replicated([Chiplog; 3])
    }
}

#[test]
fn no_voter_is_safe_to_stop_until_a_new_disk_votes() {
    let mut cluster = Cluster::start(combined());
    let port = HttpTestClient::of(&cluster[1]);
    wait_for_probe(port, "/safe-to-stop", 200, "safe to stop");
    cluster[3].stop();
    fs::remove_dir_all(cluster[3].log_directory()).unwrap();
    let cluster_id = format!("--cluster-id={}", cluster.quorum().cluster_id());
    cluster[3].format_again_with(&[&cluster_id, "--no-initial-controllers"]);
    cluster[3].start_again();
    let reason = "the voters [3] are not caught up";
    wait_for_probe(port, "/safe-to-stop", 503, reason);
    assert_health(
        &format!(
            "safe-to-stop --bootstrap-server {} --broker 2",
            cluster[1].bootstrap()
        ),
        1,
        reason,
    );
    wait_for_probe(
        HttpTestClient::of(&cluster[3]),
        "/safe-to-stop",
        200,
        "safe to stop",
    );

    let remove = "metadata-quorum remove-controller --controller-id 3 --controller-directory-id controller00000000003A";
    cluster.run(1, remove).succeeded();
    wait_for_probe(
        port,
        "/safe-to-stop",
        503,
        "quorum of 2 would lose its majority",
    );
}

#[test]
fn a_pure_controller_has_true_probes() {
    let quorum = KraftQuorumOptions {
        properties: "chiplog.liveness.timeout.ms=2000\n".into(),
        ..KraftQuorumOptions::three_of_chiplog(KraftRoles::Separate, KraftVoterSource::Static)
    };
    let mut cluster = Cluster::start(ClusterOptions {
        brokers: Chiplog.with_ids([1]),
        metadata: MetadataService::Kraft(quorum),
        ..ClusterOptions::default()
    });
    let [port, other] = [101, 102].map(|id| {
        let (node, address) = (
            &mut cluster.quorum_mut()[id],
            SocketAddr::from(([127, 0, 0, 1], free_port())),
        );
        node.stop();
        node.set("chiplog.http.listener", &address.to_string());
        node.start_again();
        HttpTestClient {
            address,
            from: None,
        }
    });
    let node = &cluster.quorum()[101];
    wait_for_probe(port, "/safe-to-stop", 200, "safe to stop");
    wait_for_probe(port, "/in-sync", 200, "in sync");
    let Some(holder) = NodeThreadHolder::hold(node, "controller") else {
        return test_support::skip("this user may not use ptrace");
    };
    wait_for_probe(port, "/livez", 503, "the controller has completed no turn");
    wait_for_probe(
        other,
        "/safe-to-stop",
        503,
        "the voters [101] are not caught up",
    );
    drop(holder);
    wait_for_probe(other, "/safe-to-stop", 200, "safe to stop");

    fs::remove_file(node.log_directory().join("meta.properties")).unwrap();
    wait_for_probe(port, "/readyz", 503, "was deleted, emptied or unmounted");
    fs::remove_dir_all(node.log_directory()).unwrap();
    node.wait_for_line(&["shut down completed"]);
}

#[test]
fn a_node_that_is_cut_off_sends_its_clients_to_the_others() {
    let test = "health::quorum::a_node_that_is_cut_off_sends_its_clients_to_the_others";
    if !own_network::enter(test, "router", "127.0.0.1 localhost router\n") {
        return;
    }
    let cluster = Cluster::start(ClusterOptions {
        network: Network::Namespaces,
        adapt: &|id, setup| {
            setup.set(
                "chiplog.http.listener",
                &format!("{}:9404", Host::Broker(id).address()),
            )
        },
        ..combined()
    });
    cluster.create_topic_on("t", &[1, 2, 3], 2);
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", cluster[1].bootstrap())
        .create()
        .unwrap();
    let produce = |value| {
        producer
            .send(BaseRecord::<str, str>::to("t").payload(value))
            .unwrap();
        producer.flush(2 * SOON).unwrap();
    };
    produce("0");
    let port = HttpTestClient {
        address: (Host::Broker(1).address(), 9404).into(),
        from: None,
    };
    let cuts = [(1, 2), (2, 1), (1, 3), (3, 1)].map(|(from, to)| NetworkCut {
        from: Host::Broker(from),
        to: Host::Broker(to),
        dropped: DroppedPackets::Everything,
    });
    cluster.namespaces().with_cuts(&cuts, || {
        produce("1");
        wait_for_probe(port, "/readyz", 503, "cut off");
        cluster.wait_until_says(1, "it names no leader", |it| {
            it.leader("t", 0).is_none_or(|id| id < 0) && !it.brokers.contains(&1)
        });
    });
    wait_for_probe(port, "/readyz", 200, "ready");
    cluster.wait_until_settled();
    assert_eq!(count_missing(&cluster[1], "t", 2), 0);
}
