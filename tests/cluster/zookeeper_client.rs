//! The connection to ZooKeeper. Shows: a broker finds the server that works among those that do not, keeps its
//! session and its watches through outages, and repeats requests whose responses are lost.
//! `CHIPLOG_TEST_TARGET=kafka` does the same to Kafka.

mod proxy;

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions, MetadataService};
use chiplog_tests::java::run_client;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::own_network;
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::{Body, CREATE_TOPICS, try_end_offset};
use chiplog_tests::state::{SOON, reach_in_steps};
use chiplog_tests::zookeeper::ZooKeeper;

use proxy::{Fault, Proxy};

const POLL: Duration = Duration::from_millis(20);

/// A cluster without brokers, whose ZooKeeper has no other sessions.
fn start() -> Cluster {
    Cluster::start(ClusterOptions {
        metadata: MetadataService::own_zookeeper(),
        ..ClusterOptions::default()
    })
}

/// Broker 1, which is alone and so the controller.
fn broker(cluster: &Cluster, connect: &str) -> Setup {
    cluster
        .setup(1, BrokerKind::selected())
        .set("zookeeper.connect", connect)
}

/// Creates a topic, and waits until the controller has given it a leader.
fn decide(broker: &Node, topic: &str) {
    let one_replica = Body::new().i32(1).string(topic).i32(1).i16(1).i32(0).i32(0);
    let request = one_replica.i32(0).i8(0);
    let mut client = broker.connect();
    reach_in_steps(POLL, &format!("{topic} has a leader"), SOON, || {
        client.ask(CREATE_TOPICS, 2, &request);
        try_end_offset(&mut client, topic, 0).ok()
    });
}

/// The response to ZooKeeper's command `dump`, once it serves.
fn sessions(zookeeper: &ZooKeeper) -> String {
    reach_in_steps(POLL, "ZooKeeper serves", SOON, || {
        let mut connection = TcpStream::connect((Ipv4Addr::LOCALHOST, zookeeper.port())).ok()?;
        // A server that is starting may never close the connection.
        connection.set_read_timeout(Some(10 * POLL)).ok()?;
        connection.write_all(b"dump").ok()?;
        let mut response = String::new();
        connection.read_to_string(&mut response).ok()?;
        response.contains("Ephemerals").then_some(response)
    })
}

/// The id of the only session with ephemeral znodes.
fn session(zookeeper: &ZooKeeper) -> String {
    let sessions = sessions(zookeeper);
    let (_, owners) = sessions.split_once("Ephemerals (1):").expect(&sessions);
    owners.split_whitespace().next().expect("an id").to_owned()
}

/// `CHIPLOG_TOPICS=20000` is the measurement, with a limit that needs an idle machine.
#[test]
fn a_controller_with_many_topics_decides_again_at_once() {
    let (topics, limit) = match env::var("CHIPLOG_TOPICS") {
        Ok(topics) => (topics, Duration::from_secs(2)),
        Err(_) => ("1600".to_owned(), Duration::from_secs(15)),
    };
    let mut cluster = start();
    run_client(
        "Znodes",
        &["topics", &cluster.zookeeper.port().to_string(), &topics],
    )
    .succeeded();
    let proxy = Proxy::to(cluster.zookeeper.port());
    let broker = Node::start_with(broker(&cluster, &proxy.listen().to_string()));
    for topic in ["during", "after", "restarted"] {
        decide(&broker, topic);
    }
    let before = session(&cluster.zookeeper);
    let grow = |zookeeper: &ZooKeeper, topic: &str| {
        let port = zookeeper.port().to_string();
        run_client("Znodes", &["grow", &port, topic]).succeeded();
    };
    let decides_again = |outage: &str, watched: &str| {
        let back = Instant::now();
        decide(&broker, outage);
        let took = back.elapsed();
        reach_in_steps(POLL, "the new partition has a leader", SOON, || {
            try_end_offset(&mut broker.connect(), watched, 1).ok()
        });
        let watched = back.elapsed();
        println!(
            "{topics} topics, {outage}: a new topic after {took:?}, a changed one after {watched:?}"
        );
        assert!(took < limit, "{outage}: {took:?}");
    };
    proxy.set(Fault::Closes);
    grow(&cluster.zookeeper, "during");
    proxy.set(Fault::None);
    decides_again("lost-connection", "during");
    // Only a watch that was set again reports this.
    grow(&cluster.zookeeper, "after");
    reach_in_steps(POLL, "the watch is set again", SOON, || {
        try_end_offset(&mut broker.connect(), "after", 1).ok()
    });
    proxy.set(Fault::Closes);
    grow(&cluster.zookeeper, "restarted");
    cluster.zookeeper.kill();
    proxy.set(Fault::None);
    cluster.zookeeper.start_again();
    sessions(&cluster.zookeeper);
    decides_again("restart", "restarted");
    assert_eq!(session(&cluster.zookeeper), before);
}

#[test]
fn an_outage_of_12_seconds_does_not_expire_a_session_of_18() {
    let cluster = start();
    let proxy = Proxy::to(cluster.zookeeper.port());
    let servers = [(); 3].map(|()| proxy.listen().to_string()).join(",");
    let broker = Node::start_with(broker(&cluster, &servers));
    let before = session(&cluster.zookeeper);
    decide(&broker, "before");
    proxy.set(Fault::Closes);
    let lost = Instant::now();
    reach_in_steps(POLL, "the outage is over", SOON, || {
        (lost.elapsed() > Duration::from_secs(12)).then_some(())
    });
    proxy.set(Fault::None);
    let back = Instant::now();
    decide(&broker, "after");
    println!("decided {:?} after the outage", back.elapsed());
    assert_eq!(session(&cluster.zookeeper), before);
    if broker.target() == Target::Chiplog {
        let reason = "it refuses or closes the connection";
        assert!(broker.output().contains(reason));
    }
}

#[test]
fn a_broker_starts_although_each_first_response_is_lost() {
    let cluster = start();
    let proxy = Proxy::to(cluster.zookeeper.port());
    proxy.set(Fault::LosesFirstResponses);
    let setup = broker(&cluster, &format!("{}/kafka", proxy.listen()));
    let mut broker = Node::start_with(setup.set("broker.id", "-1"));
    // Kafka pauses for up to 2 s at each loss, and says that a topic exists if it has lost that response.
    if broker.target() == Target::Chiplog {
        broker.create_topic("t", 1);
    }
    println!("{} responses were lost", proxy.lost_responses());
    assert!(proxy.lost_responses() > 20);
    proxy.set(Fault::None);
    let registrations = || {
        sessions(&cluster.zookeeper)
            .matches("/kafka/brokers/ids/")
            .count()
    };
    assert_eq!(registrations(), 1);
    broker.stop();
    assert_eq!(registrations(), 0);
}

#[test]
fn zookeeper_connect_has_the_forms_of_kafka() {
    let test = "zookeeper_client::zookeeper_connect_has_the_forms_of_kafka";
    if !own_network::enter(test, "localhost", "127.0.0.1 localhost\n") {
        return;
    }
    let cluster = start();
    let (port, closed) = (cluster.zookeeper.port(), free_port());
    Proxy::to(port).listen_at("127.0.0.1:2181");
    for (connect, root) in [
        (format!("127.0.0.1:{closed}, 127.0.0.1:{port}"), ""),
        (format!(",unknown:{port},,[::1]:{port} , /a/b"), "/a/b"),
        ("localhost:0,localhost:/c,d/e".to_owned(), "/c,d/e"),
    ] {
        let _broker = Node::start_with(broker(&cluster, &connect));
        let registration = format!("\t{root}/brokers/ids/1");
        assert!(
            sessions(&cluster.zookeeper).contains(&registration),
            "{connect}"
        );
    }
}

#[test]
fn servers_that_hang_are_left_for_one_that_responds() {
    let cluster = start();
    let proxies = [(); 2].map(|()| Proxy::to(cluster.zookeeper.port()));
    let servers = proxies.each_ref().map(|it| it.listen().to_string());
    proxies[0].set(Fault::Hangs);
    let setup = broker(&cluster, &servers.join(","));
    let broker = Node::start_with(setup.set("zookeeper.session.timeout.ms", "10000"));
    let before = session(&cluster.zookeeper);
    proxies[0].set(Fault::None);
    proxies[1].set(Fault::Hangs);
    decide(&broker, "t");
    assert_eq!(session(&cluster.zookeeper), before);
}

#[test]
fn connections_without_a_response_do_not_expire_the_session() {
    if Target::selected() != Target::Chiplog {
        return; // Java's client waits for the whole time-out of the session.
    }
    let cluster = start();
    let proxy = Proxy::to(cluster.zookeeper.port());
    let broker = Node::start_with(broker(&cluster, &proxy.listen().to_string()));
    let before = session(&cluster.zookeeper);
    proxy.ignore_next_connections(3);
    decide(&broker, "t");
    assert_eq!(session(&cluster.zookeeper), before);
}

/// Makes an address drop packets: the queue of its listener is full for as long as the result exists.
fn silence(address: &str) -> (TcpListener, Vec<TcpStream>) {
    let listener = TcpListener::bind(address).expect("the address is free");
    rustix::net::listen(&listener, 0).expect("it listens");
    let address: SocketAddr = listener.local_addr().expect("it is bound");
    let queued = std::iter::from_fn(|| TcpStream::connect_timeout(&address, 10 * POLL).ok());
    (listener, queued.collect())
}

#[test]
fn names_may_come_late_have_silent_addresses_and_move() {
    let test = "zookeeper_client::names_may_come_late_have_silent_addresses_and_move";
    if !own_network::enter(test, "localhost", "127.0.0.1 localhost\n") {
        return;
    }
    // This process has its own file.
    let name = |addresses: &[&str]| {
        let lines: String = addresses.iter().map(|it| format!("{it} zk\n")).collect();
        fs::write("/etc/hosts", format!("127.0.0.1 localhost\n{lines}")).expect("it is writable");
    };
    let cluster = start();
    let proxies = [(); 2].map(|()| Proxy::to(cluster.zookeeper.port()));
    proxies[0].listen_at("127.0.0.200:2181");
    proxies[1].listen_at("127.0.0.201:2181");
    let _silent = silence("127.0.0.2:2181");
    let witness = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
    let servers = format!("zk,{}", witness.local_addr().expect("it is bound"));
    let setup = broker(&cluster, &servers).variable("KAFKA_OPTS", "-Dsun.net.inetaddr.ttl=0");
    let broker = thread::scope(|scope| {
        scope.spawn(|| {
            // After two connections to the other server the name was looked up in vain.
            witness.incoming().take(2).for_each(drop);
            drop(witness);
            name(&["127.0.0.2", "127.0.0.200"]);
        });
        Node::start_with(setup)
    });
    let before = session(&cluster.zookeeper);
    name(&["127.0.0.2", "127.0.0.201"]);
    proxies[0].set(Fault::Closes);
    decide(&broker, "t");
    if broker.target() == Target::Chiplog {
        // Java's client picks an address at random, and may wait for the silent one until the session expires.
        assert_eq!(session(&cluster.zookeeper), before);
    }
}
