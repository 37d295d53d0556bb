//! A cluster of three that has served each kind of client, so that all series exist.

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions, POLL};
use chiplog_tests::fetched::{Isolation, fetch};
use chiplog_tests::node::Setup;
use chiplog_tests::raw::{Body, FIND_COORDINATOR, LIST_OFFSETS, batch, produce_to};
use chiplog_tests::state::{SOON, reach_in_steps};
use chiplog_tests::transactional::TransactionalProducer;

use crate::http::with_http_port;
use crate::metrics_page::MetricsPage;

const OFFSET_COMMIT: i16 = 8;

/// A group whose id would end a label and add a sample, if it were not escaped.
pub const HOSTILE_GROUP: &str = "a\"} 1\nchiplog_injected{b=\"\\<img src=x onerror=alert(1)>";

/// Starts the cluster. Broker 1 is the controller. Each broker N leads the topic `orders.N`, and
/// coordinates a group that lags behind in all three topics.
pub fn cluster_after_traffic(adapt: &dyn Fn(Setup) -> Setup) -> Cluster {
    let cluster = Cluster::start(ClusterOptions {
        adapt: &|_, setup| {
            let setup = with_http_port(setup).set("num.shards", "2");
            adapt(setup.set("chiplog.metrics.kafka.exporter.names", "true"))
        },
        ..ClusterOptions::replicated([BrokerKind::Chiplog; 3])
    });
    let quotas = "configs --alter --entity-type clients --entity-default --add-config \
                  producer_byte_rate=100000000,consumer_byte_rate=100000000,request_percentage=800";
    cluster.run(1, quotas).succeeded();
    for replicas in [[1, 2, 3], [2, 3, 1], [3, 1, 2]] {
        cluster.create_topic_on(&format!("orders.{}", replicas[0]), &replicas, 2);
    }
    cluster.wait_until_settled();
    for id in 1..=3 {
        let topic = format!("orders.{id}");
        use_topic(&cluster, id, &topic);
        // Consecutive ids belong to consecutive partitions of the three of `__consumer_offsets`.
        for group in ["billing-1", "billing-2", "billing-3", HOSTILE_GROUP] {
            commit(&cluster, group, &topic, 1);
        }
    }
    load_transaction_log(&cluster);
    cluster
}

/// Produces and fetches until they have counted for the quotas, which reach a broker late. Also
/// causes an error, and uses a version that Kafka 4 has removed.
fn use_topic(cluster: &Cluster, leader: i32, topic: &str) {
    let mut client = cluster[leader].connect();
    reach_in_steps(POLL, "the quotas apply", SOON, || {
        cluster.produce(leader, topic, &[b"one", b"two", b"three"]);
        fetch(&mut client, topic, 0, Isolation::ReadUncommitted, 1 << 20);
        let page = MetricsPage::of(&cluster[leader]);
        let has = |name: &&str| !page.samples(name).is_empty();
        let quotas = [
            "kafka_server_produce_byte_rate",
            "kafka_server_fetch_byte_rate",
        ];
        quotas.iter().all(has).then_some(())
    });
    let unknown = produce_to(&mut client, "unknown", &batch(&[b"lost"]));
    assert_ne!(unknown.expect("the broker responds").0, 0);
    let partition = Body::new().i32(-1).i32(1).string(topic).i32(1).i32(0);
    client.ask(LIST_OFFSETS, 0, &partition.i64(-1).i32(1));
}

fn load_transaction_log(cluster: &Cluster) {
    let find = Body::new().string("payments").i8(1);
    let coordinator = reach_in_steps(POLL, "the coordinator is known", SOON, || {
        let mut response = cluster[1].connect().ask(FIND_COORDINATOR, 1, &find);
        response.i32(); // throttle time
        let (error, _message) = (response.i16(), response.string());
        (error == 0).then(|| response.i32())
    });
    TransactionalProducer::initialise(&cluster[coordinator], "payments");
}

/// Commits an offset of partition 0 for a group without members.
pub fn commit(cluster: &Cluster, group: &str, topic: &str, offset: i64) {
    let head = Body::new().string(group).i32(-1).string("").i64(-1);
    let partition = head.i32(1).string(topic).i32(1).i32(0);
    let body = partition.i64(offset).string("");
    reach_in_steps(POLL, "a broker accepts the commit", SOON, || {
        let accepted = cluster.brokers().any(|broker| {
            let mut client = broker.connect();
            // It creates the coordinators' topic.
            client.ask(FIND_COORDINATOR, 0, &Body::new().string(group));
            let mut response = client.ask(OFFSET_COMMIT, 2, &body);
            let _partition = (response.i32(), response.string(), response.i32());
            (response.i32(), response.i16()) == (0, 0)
        });
        accepted.then_some(())
    });
}
