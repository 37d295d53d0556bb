//! Shows: in a cluster of two Kafka brokers and chiplog, clients lose no acknowledged record, and read
//! none twice or out of order, while brokers are stopped, killed, paused and cut off; and the logs of all
//! replicas are equal.
//!
//! Prints how long clients waited, and their errors, for the same faults of chiplog and of Kafka. With
//! `CHIPLOG_TEST_TARGET=kafka` the third broker is Kafka too. Each kind fails under a controller of the other
//! kind, and as the controller.

mod combined_rolling;
mod dead_letters;
mod faults;
mod first_batches;
mod frozen_disk;
mod handover;
mod kerberos;
mod kraft_migration;
mod kraft_tools;
mod load_tools;
mod losses;
mod markers;
mod older_copies;
mod operations;
mod rolling;
mod secured_rolling;
mod share_groups;
mod streams_groups;
mod upgrade;

use chiplog_tests::batch::FetchedBatch;
use chiplog_tests::cluster::{
    BrokerKind, Cluster, ClusterOptions, KraftQuorumOptions, KraftRoles, KraftVoterSource,
    MetadataService, Network, stored_batches,
};
use chiplog_tests::load::{Acks, Load, LoadOptions, LoadPace};
use chiplog_tests::node::{KafkaRelease, Setup};
use chiplog_tests::{records, share};

use faults::Fault;

/// Starts brokers 1, 2 and 3, of which the first is the controller.
fn start(kinds: [BrokerKind; 3], adapt: impl Fn(i32, Setup) -> Setup) -> Cluster {
    Cluster::start(ClusterOptions {
        adapt: &adapt,
        ..ClusterOptions::replicated(kinds)
    })
}

/// Like [`start`], with connections that can be interrupted.
fn start_with_proxies(kinds: [BrokerKind; 3], adapt: impl Fn(i32, Setup) -> Setup) -> Cluster {
    Cluster::start(ClusterOptions {
        adapt: &adapt,
        network: Network::Proxies,
        ..ClusterOptions::replicated(kinds)
    })
}

/// Starts three combined nodes of the selected kind, with the default features of Kafka 4.3.
fn start_with_features_of_kafka_4() -> Cluster {
    let quorum = KraftQuorumOptions {
        release: KafkaRelease::V4_4,
        release_version: "4.3",
        ..KraftQuorumOptions::three_of_chiplog(KraftRoles::Combined, KraftVoterSource::Static)
    };
    Cluster::start(ClusterOptions {
        metadata: MetadataService::Kraft(quorum),
        // The partitions of a killed consumer wait for the end of its session.
        adapt: &|_, setup| {
            share::quick(setup)
                .with("group.share.min.session.timeout.ms", "10000")
                .with("group.share.session.timeout.ms", "10000")
        },
        ..ClusterOptions::replicated([BrokerKind::selected(); 3])
    })
}

/// Starts all kinds of clients; Kafka Streams only with `CHIPLOG_STREAMS=1`.
fn start_load(cluster: &Cluster) -> Load {
    start_load_at(cluster, LoadPace::Full)
}

fn start_load_at(cluster: &Cluster, pace: LoadPace) -> Load {
    Load::start_with(cluster, all_clients(cluster), pace, &[])
}

/// Starts the clients with the Java client of Kafka 4.4, which uses transactions of version 2 where it can.
fn start_load_of_kafka_4(cluster: &Cluster, settings: &[(String, String)]) -> Load {
    let options = LoadOptions {
        copiers: Some(KafkaRelease::V4_4),
        streams: false,
        ..all_clients(cluster)
    };
    Load::start_with(cluster, options, LoadPace::Reduced, settings)
}

/// Checks that no node of Kafka has failed to replay what chiplog has written.
fn assert_kafka_loads_all(cluster: &Cluster) {
    for node in cluster.brokers() {
        let is_fault = |line: &&str| {
            // Kafka 4.4 also logs an error for a load that an election has interrupted.
            line.contains("Encountered") && line.contains(" fault")
                || line.contains("Failed to load") && !line.contains("is no longer the leader")
        };
        assert_eq!(node.output().lines().find(is_fault), None);
    }
}

/// Checks that the copiers' producers have had an epoch for each transaction.
fn assert_transactions_had_version_2(cluster: &Cluster) {
    let bytes = stored_batches(&cluster.log(1, "copied-0")).concat();
    let epochs = FetchedBatch::all(&bytes).map(|it| it.producer_epoch());
    assert!(epochs.max() > Some(10));
}

fn all_clients(cluster: &Cluster) -> LoadOptions {
    LoadOptions {
        acks: Acks::All,
        short_timeouts: false,
        // Measurements keep the default of the clients.
        frequent_metadata: cluster.quorum.is_none() && rolling::rounds().is_none(),
        consumer_group: true,
        copiers: Some(KafkaRelease::V3_9),
        streams: std::env::var_os("CHIPLOG_STREAMS").is_some(),
    }
}

/// Applies each fault to a broker under a controller. Brokers 1 and 2 are Kafka.
fn assert_faults_lose_nothing(faults: impl IntoIterator<Item = (Fault, i32, i32)>) {
    let kinds = [BrokerKind::Kafka, BrokerKind::Kafka, BrokerKind::selected()];
    let mut cluster = start_with_proxies(kinds, |_, setup| setup);
    let mut load = start_load(&cluster);
    for ((name, fault), id, controller) in faults {
        cluster.move_controller_to(controller);
        let figures = load.measure(|| fault(&mut cluster, id));
        let role = if id == controller {
            "controller"
        } else {
            "broker"
        };
        println!("{:?} {role} {name}: {figures}", cluster.kind(id));
    }
    load.finish(&cluster);
}

/// Every check has stops and kills of both kinds of broker in `rolling`, and the other faults in `tests/chaos`.
mod long {
    use super::assert_faults_lose_nothing;
    use super::faults::{CONTROLLER_FAULTS, FAULTS};

    #[test]
    fn no_fault_of_a_broker_loses_a_record() {
        let under = |id, controller| FAULTS.map(|fault| (fault, id, controller));
        assert_faults_lose_nothing([under(3, 1), under(2, 3)].concat());
    }

    #[test]
    fn no_fault_of_a_controller_loses_a_record() {
        let faults = CONTROLLER_FAULTS.map(|fault| [(fault, 3, 3), (fault, 1, 1)]);
        assert_faults_lose_nothing(faults.concat());
    }
}
