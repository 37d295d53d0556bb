//! The probes and `chiplog health` in a cluster.

use std::fs;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions, Network};
use chiplog_tests::load::{Acks, Load, LoadOptions};
use rustix::process::Signal;

use super::{assert_health, wait_for_probe};
use crate::http::{HttpTestClient, with_http_port};

fn start_cluster(network: Network) -> Cluster {
    Cluster::start(ClusterOptions {
        adapt: &|_, setup| with_http_port(setup),
        network,
        ..ClusterOptions::replicated([BrokerKind::Chiplog; 3])
    })
}

/// The arguments of `chiplog health` about a broker.
fn by_metadata(cluster: &Cluster, check: &str, id: i32) -> String {
    format!(
        "{check} --bootstrap-server {} --broker {id}",
        cluster.bootstrap()
    )
}

#[test]
fn a_rolling_restart_by_the_probes_gives_producers_no_error() {
    let mut cluster = start_cluster(Network::Loopback);
    let options = LoadOptions {
        acks: Acks::All,
        short_timeouts: false,
        frequent_metadata: false,
        consumer_group: false,
        copiers: None,
        streams: false,
    };
    let mut load = Load::start(&cluster, options);
    let figures = load.measure(|| {
        for id in 1..=3 {
            let port = HttpTestClient::of(&cluster[id]);
            wait_for_probe(port, "/safe-to-stop", 200, "safe to stop");
            cluster[id].stop();
            cluster[id].start_again();
            wait_for_probe(port, "/livez", 200, "live");
            wait_for_probe(port, "/readyz", 200, "ready");
            wait_for_probe(port, "/in-sync", 200, "12 of 12 replicas");
        }
    });
    println!("{figures}");
    let is_of_producer = |it: &String| it.starts_with("produce") || it.starts_with("transaction");
    assert!(!figures.errors.keys().any(is_of_producer), "{figures}");
    load.finish(&cluster);
}

#[test]
fn no_broker_is_safe_to_stop_while_another_is_down_or_behind() {
    let mut cluster = start_cluster(Network::Proxies);
    cluster.create_topic_on("orders", &[1, 2, 3], 2);
    cluster.create_topic_on("pair", &[1, 3], 1);
    let [first, second, third] = [1, 2, 3].map(|id| HttpTestClient::of(&cluster[id]));
    wait_for_probe(first, "/safe-to-stop", 200, "safe to stop\n");

    // The controller cannot take the leaderships over, so the shutdown lasts.
    cluster.pause(1, || {
        cluster[3].signal(Signal::TERM);
        wait_for_probe(third, "/readyz", 503, "PENDING_CONTROLLED_SHUTDOWN");
        third.get("/livez").text_with_status(200);
    });
    cluster[3].stop();
    cluster.wait_until_gone(3);
    let risks = "not safe to stop\nno other replica is in sync (1): pair-0\n\
                 would fall below min.insync.replicas (1): orders-0\n";
    wait_for_probe(first, "/safe-to-stop", 503, risks);
    assert_health(&by_metadata(&cluster, "safe-to-stop", 1), 1, risks);
    wait_for_probe(second, "/safe-to-stop", 503, "(1): orders-0\n");
    second.get("/readyz").text_with_status(200);
    second.get("/in-sync").text_with_status(200);

    // Broker 3 returns, but cannot fetch.
    let leader = &cluster.links(1).from_brokers;
    leader.cut_all_except(cluster[1].process_id());
    cluster[3].start_again();
    wait_for_probe(third, "/readyz", 200, "ready");
    let behind =
        "not in sync: 0 of 2 replicas are in the ISR\nnot in the ISR (2): orders-0, pair-0\n";
    wait_for_probe(third, "/in-sync", 503, behind);
    assert_health(&by_metadata(&cluster, "in-sync", 3), 1, behind);
    first.get("/safe-to-stop").text_with_status(503);
    cluster.links(1).from_brokers.repair();
    assert_health(&by_metadata(&cluster, "in-sync --wait 120", 3), 0, "2 of 2");
    wait_for_probe(first, "/safe-to-stop", 200, "safe to stop\n");
}

#[test]
fn added_replicas_do_not_count_and_only_the_restart_probes_need_zookeeper() {
    let cluster = start_cluster(Network::Proxies);
    let (port, process) = (HttpTestClient::of(&cluster[2]), cluster[2].process_id());
    cluster.create_topic_on("moved", &[3], 1);
    cluster.links(3).from_brokers.cut(process);
    let plan = tempfile::NamedTempFile::new().unwrap();
    let moves = r#"{"version":1,"partitions":[{"topic":"moved","partition":0,"replicas":[2]}]}"#;
    fs::write(&plan, moves).unwrap();
    let file = plan.path().display();
    let command = format!("reassign-partitions --execute --reassignment-json-file {file}");
    cluster.run(1, &command).succeeded();
    cluster.wait_until_all_say("the replica is being added", |it| {
        let partition = it.first_of("moved");
        partition.is_some_and(|it| it.replicas.contains(&2) && it.in_sync == [3])
    });
    wait_for_probe(port, "/in-sync", 200, "in sync: 0 of 0");
    assert_health(&by_metadata(&cluster, "in-sync", 2), 0, "in sync: 0 of 0");

    cluster.links(2).to_metadata_service.cut(process);
    wait_for_probe(port, "/safe-to-stop", 503, "no connection to ZooKeeper");
    port.get("/in-sync").text_with_status(503);
    port.get("/livez").text_with_status(200);
    port.get("/readyz").text_with_status(200);
    cluster.links(2).to_metadata_service.repair();
    wait_for_probe(port, "/safe-to-stop", 200, "safe to stop");
}
