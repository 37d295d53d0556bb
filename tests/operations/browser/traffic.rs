//! Three brokers under the load of one client. The console is that of broker 1, which gets none of it.

use std::sync::mpsc::{self, RecvTimeoutError};

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};

use super::*;

const SEND_INTERVAL: Duration = Duration::from_millis(50);

#[test]
fn the_pages_show_who_loads_the_cluster_and_whose_share_is_missing() {
    let mut cluster = Cluster::start(ClusterOptions {
        adapt: &|_, setup| with_http_port(setup),
        ..ClusterOptions::replicated([BrokerKind::Chiplog; 3])
    });
    cluster.create_topic_on("__consumer_offsets", &[1], 1);
    cluster.create_topic_on("orders", &[2], 1);
    cluster.create_topic_on("clicks", &[3], 1);
    cluster.produce(2, "orders", &[b"unread"]);
    commit(&mut cluster[1].connect(), "stuck", "orders", &[0]);
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap())
        .set("client.id", HOSTILE_NAME)
        .create()
        .expect("valid settings");
    let url = HttpTestClient::of(&cluster[1]).url("/");
    std::thread::scope(|scope| {
        // The load ends when the sender is dropped, also by a panic.
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(SEND_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                for (topic, bytes) in [("orders", 10_000), ("clicks", 100)] {
                    let value = vec![b'x'; bytes];
                    let sent = producer.send(BaseRecord::<(), _>::to(topic).payload(&value));
                    sent.expect("the queue has room");
                }
                producer.poll(Duration::ZERO);
            }
        });
        run_script_with_steps(&url, "traffic.js", &[], |step| match *step {
            ["stop"] => assert!(cluster[3].stop().success()),
            ["start"] => cluster[3].start_again(),
            _ => panic!("unknown step {step:?}"),
        });
    });
}
