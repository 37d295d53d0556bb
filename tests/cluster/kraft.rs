//! chiplog as a broker under Kafka's KRaft controllers. Replacements of brokers under load, and the comparison of
//! tools, are in the program `mixed`.

mod controller_failover;
mod credentials;
mod features;
mod forwarding;
mod log_directories;
mod metadata_log;
mod operator_errors;
mod replication;
mod single_broker;

use chiplog_tests::cluster::{
    BrokerKind, Cluster, ClusterOptions, KraftQuorumOptions, MetadataService,
};

/// The options of a cluster with these controllers and brokers, and with Kafka's default settings.
fn under(quorum: KraftQuorumOptions, brokers: Vec<(i32, BrokerKind)>) -> ClusterOptions<'static> {
    ClusterOptions {
        brokers,
        metadata: MetadataService::Kraft(quorum),
        ..ClusterOptions::default()
    }
}

/// Starts brokers 1, 2 and 3, with three replicas of each partition.
fn start_replicated(quorum: KraftQuorumOptions, kinds: [BrokerKind; 3]) -> Cluster {
    Cluster::start(ClusterOptions {
        metadata: MetadataService::Kraft(quorum),
        ..ClusterOptions::replicated(kinds)
    })
}
