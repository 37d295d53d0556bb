//! Clusters that break while a page is open. The console is that of broker 1.

use std::fs;
use std::path::Path;

use chiplog_tests::ballast::Ballast;
use chiplog_tests::cluster::BrokerKind::Chiplog;
use chiplog_tests::cluster::{
    Cluster, ClusterOptions, KraftQuorumOptions, KraftRoles, KraftVoterSource, MetadataService,
    Network,
};
use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::zookeeper::ZooKeeper;
use rustix::process::Signal;

use super::changes::join;
use super::*;

const PRODUCE: i16 = 0;

#[test]
fn no_page_claims_the_health_of_a_broken_kraft_cluster() {
    let quorum =
        KraftQuorumOptions::three_of_chiplog(KraftRoles::Combined, KraftVoterSource::Static);
    let mut cluster = Cluster::start(ClusterOptions {
        metadata: MetadataService::Kraft(quorum),
        adapt: &|_, setup| {
            with_http_port(setup)
                .set("chiplog.console.write.enable", "true")
                .set("offsets.topic.num.partitions", "1")
                .set("group.initial.rebalance.delay.ms", "0")
        },
        ..ClusterOptions::replicated([Chiplog; 3])
    });
    cluster.create_topic_on("orders", &[1, 2, 3], 2);
    cluster.create_topic_on("__consumer_offsets", &[1, 2], 1);
    cluster.create_topic_on("single", &[3], 1);
    let _member = join(&cluster[1], "billing", "single");
    break_while_watching(&mut cluster, "kraft", Path::new(""));
}

#[test]
fn no_page_claims_the_health_of_brokers_without_their_controller() {
    break_while_watching(&mut with_controllers(1), "controller", Path::new(""));
}

fn with_controllers(controllers: usize) -> Cluster {
    Cluster::start(ClusterOptions {
        brokers: Chiplog.with_ids([1, 2]),
        metadata: MetadataService::Kraft(KraftQuorumOptions {
            controllers,
            // A broker that is cut off must not be fenced before the page has shown that.
            properties: "broker.session.timeout.ms=600000\nchiplog.fast.failover=false\n".into(),
            ..KraftQuorumOptions::three_of_chiplog(KraftRoles::Separate, KraftVoterSource::Static)
        }),
        network: Network::Proxies,
        adapt: &|_, setup| with_http_port(setup),
        ..ClusterOptions::default()
    })
}

/// Broker 4 has no replica, and broker 2 has two disks.
#[test]
fn no_page_claims_the_health_of_a_broken_zookeeper_cluster() {
    let disks = tempfile::tempdir().expect("a temporary directory can be made");
    let [first, second] = ["first", "second"].map(|name| disks.path().join(name));
    let mut cluster = Cluster::start(ClusterOptions {
        brokers: Chiplog.with_ids([1, 2, 3, 4]),
        metadata: MetadataService::own_zookeeper(),
        network: Network::Proxies,
        adapt: &|id, setup| match id {
            2 => setup.set(
                "log.dirs",
                &format!("{},{}", first.display(), second.display()),
            ),
            _ => with_http_port(setup),
        },
        ..ClusterOptions::default()
    });
    cluster.create_topic_on("orders", &[2, 3], 1);
    cluster.create_topic_on("triple", &[2, 1, 3], 1);
    break_while_watching(&mut cluster, "zookeeper", &second);
}

#[test]
fn no_page_claims_the_health_of_a_full_disk_of_the_metadata_log() {
    let Some(disk) = LoopDisk::mount() else {
        return;
    };
    let directory = disk.log_directory();
    let setup = with_http_port(Setup::new()).set("metadata.log.dir", &directory.to_string_lossy());
    let node = Node::start_with(setup);
    let (url, mut ballasts) = (HttpTestClient::of(&node).url("/"), Vec::new());
    run_script_with_steps(&url, "faults.js", &["full"], |_| {
        ballasts.push(Ballast::fill(&node, &directory));
    });
    let bootstrap = node.bootstrap();
    let described = chiplog(&["log-dirs", "--describe", "--bootstrap-server", &bootstrap]);
    let text = described.succeeded();
    assert!(
        !text.contains("disk/data"),
        "other clients get only log.dirs: {text}"
    );
}

#[test]
fn no_page_claims_the_health_of_a_disk_that_hangs() {
    let Some(mut disk) = LoopDisk::mount() else {
        return;
    };
    let setup =
        with_http_port(Setup::new()).set("log.dirs", &disk.log_directory().to_string_lossy());
    let node = Node::start_with(setup);
    node.create_topic("orders", 1);
    let (url, mut client) = (HttpTestClient::of(&node).url("/"), node.connect());
    let (mut unfrozen, mut frozen) = (Some(&mut disk), None);
    run_script_with_steps(&url, "faults.js", &["disk"], |step| match *step {
        ["freeze"] => {
            frozen = unfrozen.take().map(LoopDisk::freeze);
            let records = chiplog_tests::raw::produce("orders", 1, &batch(&[b"v"]));
            client.send(PRODUCE, 7, &records).expect("the node runs");
        }
        _ => drop(frozen.take()),
    });
}

#[test]
fn no_page_claims_the_health_of_a_full_disk_of_a_controller() {
    let Some(disk) = LoopDisk::mount() else {
        return;
    };
    let directory = disk.log_directory();
    let cluster = Cluster::start(ClusterOptions {
        brokers: Chiplog.with_ids([1]),
        metadata: MetadataService::Kraft(KraftQuorumOptions {
            controllers: 1,
            properties: format!("metadata.log.dir={}\n", directory.display()),
            ..KraftQuorumOptions::three_of_chiplog(KraftRoles::Separate, KraftVoterSource::Static)
        }),
        adapt: &|_, setup| with_http_port(setup),
        ..ClusterOptions::default()
    });
    let (url, mut ballasts) = (HttpTestClient::of(&cluster[1]).url("/"), Vec::new());
    run_script_with_steps(&url, "faults.js", &["full-controller"], |_| {
        ballasts.push(Ballast::fill(&cluster.quorum()[101], &directory));
    });
}

#[test]
fn no_page_claims_the_health_of_a_zookeeper_whose_disk_hangs() {
    let Some(mut disk) = LoopDisk::mount() else {
        return;
    };
    let settings = format!(
        "dataLogDir={}\npreAllocSize=1024\n",
        disk.log_directory().display()
    );
    let cluster = Cluster::start(ClusterOptions {
        brokers: Chiplog.with_ids([1]),
        metadata: MetadataService::ZooKeeper(ZooKeeper::start_with(&settings, "")),
        adapt: &|_, setup| with_http_port(setup),
        ..ClusterOptions::default()
    });
    let url = HttpTestClient::of(&cluster[1]).url("/");
    let (mut unfrozen, mut frozen) = (Some(&mut disk), None);
    run_script_with_steps(&url, "faults.js", &["zookeeper-disk"], |step| match *step {
        ["freeze"] => frozen = unfrozen.take().map(LoopDisk::freeze),
        _ => drop(frozen.take()),
    });
}

fn break_while_watching(cluster: &mut Cluster, mode: &str, disk: &Path) {
    let url = HttpTestClient::of(&cluster[1]).url("/");
    let id = |text: &str| text.parse::<i32>().expect("a broker's id");
    run_script_with_steps(&url, "faults.js", &[mode], |step| match *step {
        ["freeze", "zookeeper"] => cluster.zookeeper.signal(Signal::STOP),
        ["thaw", "zookeeper"] => cluster.zookeeper.signal(Signal::CONT),
        ["kill", "zookeeper"] => cluster.zookeeper.signal(Signal::KILL),
        ["freeze", "controller", node] => cluster.quorum()[id(node)].pause(),
        ["thaw", "controller", node] => cluster.quorum()[id(node)].signal(Signal::CONT),
        ["kill", "controllers"] => cluster.quorum_mut().kill(),
        ["cut", "quorum", broker] => cluster
            .links(id(broker))
            .to_metadata_service
            .cut(cluster[id(broker)].process_id()),
        ["repair", "quorum", broker] => cluster.links(id(broker)).to_metadata_service.repair(),
        ["stop", broker] => assert!(cluster[id(broker)].stop().success()),
        ["elect", "1", topic] => elect_broker_1(cluster, topic),
        ["freeze", broker] => cluster[id(broker)].pause(),
        ["thaw", broker] => cluster[id(broker)].signal(Signal::CONT),
        ["kill", broker] => cluster[id(broker)].kill(),
        ["cut", from, broker] => cluster
            .links(id(broker))
            .from_brokers
            .cut(cluster[id(from)].process_id()),
        ["refuse", broker] => cluster.links(id(broker)).from_brokers.refuse_new(),
        ["repair", broker] => cluster.links(id(broker)).from_brokers.repair(),
        ["produce", leader, topic] => {
            let acks_of_leader = chiplog_tests::raw::produce(topic, 1, &batch(&[b"v"]));
            cluster[id(leader)]
                .connect()
                .ask(PRODUCE, 7, &acks_of_leader);
        }
        ["remove", "disk"] => fs::rename(disk, disk.with_file_name("away")).expect("it exists"),
        _ => panic!("unknown step {step:?}"),
    });
}

/// Broker 1 has the leader's records then, so that its high watermark is below the start of its epoch.
fn elect_broker_1(cluster: &Cluster, topic: &str) {
    let file = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    let plan = serde_json::json!({
        "version": 1,
        "partitions": [{ "topic": topic, "partition": 0, "replicas": [1, 2, 3] }],
    });
    fs::write(&file, plan.to_string()).expect("writable");
    let reassign = "reassign-partitions --execute --reassignment-json-file";
    run_tool(&cluster[1], reassign, &[&file.path().to_string_lossy()]);
    let elect = "leader-election --election-type preferred --partition 0 --topic";
    run_tool(&cluster[1], elect, &[topic]);
}

mod long {
    use super::*;

    #[test]
    fn no_page_claims_the_health_of_broken_controllers() {
        break_while_watching(&mut with_controllers(3), "controllers", Path::new(""));
    }

    #[test]
    fn no_page_claims_the_health_of_a_zookeeper_cluster_without_a_controller() {
        let mut cluster = Cluster::start(ClusterOptions {
            brokers: Chiplog.with_ids([2, 1]),
            metadata: MetadataService::own_zookeeper(),
            adapt: &|id, setup| {
                with_http_port(setup).set("chiplog.controller.enable", &(id == 2).to_string())
            },
            ..ClusterOptions::default()
        });
        break_while_watching(&mut cluster, "no-controller", Path::new(""));
    }
}
