//! Shows: a client that connects to a new ZooKeeper cluster before it has a controller can create a topic.

use std::net::TcpStream;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions, MetadataService};
use chiplog_tests::node::Node;
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::{Body, Connection, METADATA};
use chiplog_tests::state::{SOON, reach, reach_in_steps};
use rdkafka::ClientConfig;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};

/// Starts the first broker of a cluster, and calls `client` as soon as its port is open.
fn with_open_port<T>(client: impl FnOnce(u16) -> T) -> T {
    let cluster = Cluster::start(ClusterOptions {
        metadata: MetadataService::SharedZooKeeper,
        ..ClusterOptions::default()
    });
    let port = free_port();
    let setup = cluster.setup(1, BrokerKind::Chiplog).on_port(port);
    thread::scope(|scope| {
        let _broker = scope.spawn(|| Node::start_with(setup));
        reach_in_steps(Duration::from_millis(1), "the port is open", SOON, || {
            TcpStream::connect(("127.0.0.1", port)).ok()
        });
        client(port)
    })
}

#[test]
fn the_first_metadata_names_the_controller() {
    let mut response = with_open_port(|port| {
        // The broker also binds the port for a moment before it creates the cluster.
        reach("the broker responds", SOON, || {
            Connection::open(port)
                .ok()?
                .try_ask(METADATA, 1, &Body::new().i32(0))
                .ok()
        })
    });
    assert_eq!((response.i32(), response.i32()), (1, 1), "the brokers");
    let _address_and_rack = (response.string(), response.i32(), response.string());
    assert_eq!(response.i32(), 1, "the controller");
}

#[test]
fn librdkafka_creates_a_topic_once_the_port_is_open() {
    let created = with_open_port(|port| {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", format!("127.0.0.1:{port}"));
        let admin: AdminClient<_> = config.create().unwrap();
        let topics = [NewTopic::new("first", 1, TopicReplication::Fixed(1))];
        let options = AdminOptions::new().request_timeout(Some(SOON / 2));
        let mut creation = pin!(admin.create_topics(&topics, &options));
        reach("the call ends", SOON, || {
            match creation
                .as_mut()
                .poll(&mut Context::from_waker(Waker::noop()))
            {
                Poll::Ready(result) => Some(result),
                Poll::Pending => None,
            }
        })
    });
    assert_eq!(created, Ok(vec![Ok("first".to_owned())]));
}
