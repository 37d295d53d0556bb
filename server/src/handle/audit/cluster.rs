//! The audit rules for replicas and leaders, features, and the members of the cluster and of its quorum.

use node::audit::Activity::{Create, Delete, Update};
use protocol::error::ErrorCode;
use protocol::messages::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};
use protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
};
use protocol::messages::elect_leaders::{ElectLeadersRequest, ElectLeadersResponse};
use protocol::messages::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use protocol::messages::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use protocol::messages::unregister_controller::{
    UnregisterControllerRequest, UnregisterControllerResponse,
};
use protocol::messages::update_features::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::{Errors, Rule, listed};

pub static REASSIGN: Rule = Rule::new(Update, "reassign partitions", |exchange, changes| {
    let (request, response) = exchange.decode(
        AlterPartitionReassignmentsRequest::decode,
        AlterPartitionReassignmentsResponse::decode,
    )?;
    let results = response.responses.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|it| ((&*topic.name, it.partition_index), it.error_code))
    });
    let errors = Errors::new(response.error_code, results);
    for topic in &request.topics {
        let targets = topic.partitions.iter().map(|it| {
            let error = errors.of(&(&*topic.name, it.partition_index));
            match &it.replicas {
                Some(ids) => (
                    error,
                    format!("{} to [{}]", it.partition_index, listed(ids)),
                ),
                None => (error, format!("{} cancelled", it.partition_index)),
            }
        });
        changes.add_parts(("Topic", &topic.name), "partitions", targets);
    }
    Ok(())
});

pub static MOVE: Rule = Rule::new(
    Update,
    "move replicas to a log directory",
    |exchange, changes| {
        let (request, response) = exchange.decode(
            AlterReplicaLogDirsRequest::decode,
            AlterReplicaLogDirsResponse::decode,
        )?;
        let results = response.results.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|it| ((&*topic.topic_name, it.partition_index), it.error_code))
        });
        let errors = Errors::new(0, results);
        for directory in &request.dirs {
            let prefix = format!("to {}, partitions", directory.path);
            for topic in &directory.topics {
                let indexes = topic.partitions.iter();
                let indexes = indexes.map(|index| (errors.of(&(&*topic.name, *index)), index));
                changes.add_parts(("Topic", &topic.name), &prefix, indexes);
            }
        }
        Ok(())
    },
);

pub static ELECT: Rule = Rule::new(Update, "elect leaders", |exchange, changes| {
    let (request, response) =
        exchange.decode(ElectLeadersRequest::decode, ElectLeadersResponse::decode)?;
    let election = if request.election_type == 0 {
        "preferred"
    } else {
        "unclean"
    };
    if response.error_code != 0 && response.replica_election_results.is_empty() {
        changes.add(
            ("Cluster", exchange.image.cluster_id()),
            response.error_code,
            election,
        );
    }
    let prefix = format!("{election}, partitions");
    for topic in &response.replica_election_results {
        let results = (topic.partition_result.iter()).map(|it| (it.error_code, it.partition_id));
        let results = results.filter(|(code, _)| *code != ErrorCode::ElectionNotNeeded.code());
        changes.add_parts(("Topic", &topic.topic), &prefix, results);
    }
    Ok(())
});

pub static FEATURES: Rule = Rule::new(Update, "change a feature's level", |exchange, changes| {
    let (request, response) = exchange.decode(
        UpdateFeaturesRequest::decode,
        UpdateFeaturesResponse::decode,
    )?;
    let results = response
        .results
        .iter()
        .map(|it| (&*it.feature, it.error_code));
    let errors = Errors::new(response.error_code, results);
    for update in request
        .feature_updates
        .iter()
        .filter(|_| !request.validate_only)
    {
        let details = format!("level={}", update.max_version_level);
        changes.add(
            ("Feature", &update.feature),
            errors.of(&&*update.feature),
            &details,
        );
    }
    Ok(())
});

pub static UNREGISTER_BROKER: Rule =
    Rule::new(Delete, "unregister a broker", |exchange, changes| {
        let (request, response) = exchange.decode(
            UnregisterBrokerRequest::decode,
            UnregisterBrokerResponse::decode,
        )?;
        changes.add(
            ("Broker", &request.broker_id.to_string()),
            response.error_code,
            "",
        );
        Ok(())
    });

pub static UNREGISTER_CONTROLLER: Rule =
    Rule::new(Delete, "unregister a controller", |exchange, changes| {
        let (request, response) = exchange.decode(
            UnregisterControllerRequest::decode,
            UnregisterControllerResponse::decode,
        )?;
        changes.add(
            ("Controller", &request.controller_id.to_string()),
            response.error_code,
            "",
        );
        Ok(())
    });

pub static ADD_VOTER: Rule = Rule::new(Create, "add a voter", |exchange, changes| {
    let (request, response) =
        exchange.decode(AddRaftVoterRequest::decode, AddRaftVoterResponse::decode)?;
    let listeners = request.listeners.iter();
    let details = listed(listeners.map(|it| format!("{}://{}:{}", it.name, it.host, it.port)));
    changes.add(
        ("Controller", &request.voter_id.to_string()),
        response.error_code,
        &details,
    );
    Ok(())
});

pub static REMOVE_VOTER: Rule = Rule::new(Delete, "remove a voter", |exchange, changes| {
    let (request, response) = exchange.decode(
        RemoveRaftVoterRequest::decode,
        RemoveRaftVoterResponse::decode,
    )?;
    changes.add(
        ("Controller", &request.voter_id.to_string()),
        response.error_code,
        "",
    );
    Ok(())
});
