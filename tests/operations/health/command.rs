//! `chiplog health` never says yes by mistake.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::thread;

use chiplog_tests::node::Node;
use chiplog_tests::paths::free_port;

use super::{assert_health, health, setup};
use crate::http::HttpTestClient;

#[test]
fn the_command_waits_for_a_node_and_rejects_wrong_options() {
    let mut node = Node::start_with(setup());
    node.create_topic("orders", 2);
    let url = format!("--url {}", HttpTestClient::of(&node).url("/"));
    let cluster = format!("--bootstrap-server {}", node.bootstrap());
    node.stop();
    assert_health(&format!("live {url}"), 1, "/livez does not respond");
    assert_health(&format!("ready {url} --wait 1"), 1, "not ready: ");
    let broker = format!("{cluster} --broker 0");
    thread::scope(|scope| {
        scope.spawn(|| assert_health(&format!("ready {url} --wait 120"), 0, "ready"));
        scope.spawn(|| assert_health(&format!("in-sync {broker} --wait 120"), 0, "2 of 2"));
        node.start_again();
    });
    for check in ["in-sync", "safe-to-stop"] {
        let [by_url, by_metadata] = [&url, &broker].map(|it| health(&format!("{check} {it}")));
        assert_eq!(by_url.succeeded(), by_metadata.succeeded());
        let other = format!("{check} {cluster} --broker 7");
        assert_health(&other, 1, "broker 7 is not one of the live brokers: 0");
    }
    assert_eq!(node.describe().unwrap().partitions.len(), 2);
    assert_health(&format!("ready {broker}"), 2, "use --url");
    assert_health(&format!("in-sync {cluster}"), 1, "--broker");
    assert_health("in-sync --broker 0", 1, "--bootstrap-server");
    assert_health(&format!("in-sync {broker} {url}"), 1, "cannot be used with");
    assert_health(&format!("live {url}livez"), 0, "live");
    assert_health("live --url 9404", 2, "is not an address such as");
    assert_health(
        &format!("live {url}metrics"),
        2,
        "is not a probe of chiplog",
    );
}

#[test]
fn another_program_on_the_port_is_no_yes_and_cannot_control_the_terminal() {
    let server = TcpListener::bind((Ipv4Addr::LOCALHOST, free_port())).unwrap();
    let arguments = format!("ready --url {}", server.local_addr().unwrap());
    for (response, exit, text) in [
        (
            "HTTP/1.0 200 OK\r\n\r\n# HELP jvm\n",
            2,
            "status 200: # HELP jvm",
        ),
        ("HTTP/1.0 503 No\r\n\r\n\u{1b}[2J", 1, r"\u{1b}[2J"),
        ("HTTP/1.0 502 No\r\n\r\n", 1, "/readyz returns status 502"),
        ("SSH-2.0\r\n", 2, "it does not respond in HTTP"),
    ] {
        thread::scope(|scope| {
            scope.spawn(|| {
                let (mut stream, _) = server.accept().unwrap();
                let lines = BufReader::new(&stream).lines().map(Result::unwrap);
                lines.take_while(|line| !line.is_empty()).for_each(drop);
                stream.write_all(response.as_bytes()).unwrap();
            });
            assert_health(&arguments, exit, text);
        });
    }
}

#[test]
fn a_user_who_cannot_see_all_topics_gets_no_answer() {
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let node = Node::start_with(setup().set("authorizer.class.name", authorizer));
    let arguments = format!(
        "safe-to-stop --bootstrap-server {} --broker 0",
        node.bootstrap()
    );
    assert_health(&arguments, 2, "may not describe all topics");
}

mod long {
    use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};

    use super::assert_health;

    #[test]
    fn the_command_judges_kafka_brokers() {
        let mut cluster = Cluster::start(ClusterOptions {
            brokers: BrokerKind::Kafka.with_ids(1..=2),
            ..ClusterOptions::default()
        });
        cluster.create_topic_on("orders", &[1, 2], 1);
        cluster.create_topic_on("strict", &[1, 2], 2);
        let bootstrap = cluster.bootstrap();
        let ask = |check: &str, id: i32, wait: u32| {
            format!("{check} --bootstrap-server {bootstrap} --broker {id} --wait {wait}")
        };
        let note = "note: has no more replicas than min.insync.replicas (1): strict-0";
        assert_health(&ask("safe-to-stop", 2, 60), 0, note);
        cluster[2].stop();
        cluster.wait_until_gone(2);
        let alone = "no other replica is in sync (2): orders-0, strict-0";
        assert_health(&ask("safe-to-stop", 1, 0), 1, alone);
        assert_health(&ask("in-sync", 2, 0), 1, "not one of the live brokers");
        cluster[2].start_again();
        assert_health(&ask("in-sync", 2, 120), 0, "2 of 2 replicas");
        assert_health(&ask("safe-to-stop", 1, 60), 0, note);
    }
}
