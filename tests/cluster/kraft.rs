//! chiplog in KRaft mode: as a broker under Kafka's controllers, and as a controller. Replacements of brokers under
//! load, and the comparison of tools, are in the program `mixed`.

mod balance;
mod cancelled_reassignments;
mod controller_failover;
mod controller_listener;
mod copies;
mod cordons;
mod credentials;
mod eligible_replicas;
mod fail_over;
mod features;
mod formatted_by_kafka_4_4;
mod forwarding;
mod growth;
mod host_names;
mod joining_voters;
mod kafka_tools;
mod leader_hints;
mod log_directories;
mod lost_majority;
mod metadata_log;
mod mixed_quorum;
mod operator_errors;
mod outages;
mod own_quorum;
mod replication;
mod resources;
mod same_decisions;
mod second_quorum;
mod set_up;
mod single_broker;
mod slow_nodes;
mod stale_rights;
mod stalls;
mod unclean_starts;
mod unregistered_controllers;
mod voter_commands;
mod voter_errors;

use chiplog_tests::cluster::{
    BrokerKind, Cluster, ClusterOptions, KraftQuorumOptions, KraftRoles, KraftVoterSource,
    MetadataService,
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

/// The options of three combined nodes of chiplog, with three replicas of each partition.
fn combined(voters: KraftVoterSource) -> ClusterOptions<'static> {
    let quorum = KraftQuorumOptions::three_of_chiplog(KraftRoles::Combined, voters);
    ClusterOptions {
        metadata: MetadataService::Kraft(quorum),
        ..ClusterOptions::replicated([BrokerKind::Chiplog; 3])
    }
}

/// Starts combined nodes, none of which would serve alone.
fn start_together(cluster: &mut Cluster, ids: &[i32]) {
    std::thread::scope(|scope| {
        for (_, node) in (1..)
            .zip(cluster.brokers_mut())
            .filter(|(id, _)| ids.contains(id))
        {
            scope.spawn(|| node.start_again());
        }
    });
}

/// Makes one of three separate controllers the leader: it stops the leader while only this one has the whole log.
fn move_lead_to(cluster: &mut Cluster, next: i32) {
    let active = cluster.active_controller();
    if active == next {
        return;
    }
    let mut ids = cluster.quorum().ids().into_iter();
    let third = ids.find(|id| ![active, next].contains(id)).unwrap();
    cluster.quorum_mut()[third].kill();
    let change =
        format!("configs --alter --client lead --add-config request_percentage={active}{next}");
    cluster.run(cluster.controller(), &change).succeeded();
    // The change may have had to wait for an election.
    if cluster.active_controller() != next {
        cluster.quorum_mut()[active].stop();
    }
    cluster.quorum_mut()[third].start_again();
    assert_eq!(cluster.active_controller(), next);
    cluster.quorum_mut().start_again();
}
