//! ElectLeaders: starts preferred and unclean elections (KIP-183, KIP-460).

use std::borrow::Cow;
use std::rc::Rc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use controller::ErrorMessageBudget;
use controller::elect_leaders::{ElectLeadersType, PartitionsToElect};
use protocol::error::ErrorCode;
use protocol::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};

use crate::admin;
use crate::handle::error_fields::{code_of, invalid_request, message_of};

pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(ElectLeadersRequest::decode)?;
    let requested = named(&body);
    let election = match body.election_type {
        0 => Ok(ElectLeadersType::Preferred),
        1 => Ok(ElectLeadersType::Unclean),
        other => Err(invalid_request(format!("Unknown election type {other}"))),
    };
    let elected = match election {
        Ok(election) => admin::elect(&shard, election, requested).await,
        Err(rejection) => Err(rejection),
    };
    let error_code = match code_of(&elected) {
        // Only the partitions have this error, as in Kafka.
        code if code == ErrorCode::NotController.code() => ErrorCode::None.code(),
        code => code,
    };
    let results = elected.unwrap_or_else(|rejection| {
        let mut messages = ErrorMessageBudget::default();
        let topics = match named(&body) {
            Some(topics) => topics,
            // A response without any error would mean that no election was needed.
            None if request.version() == 0 || error_code == 0 => all_partitions(&shard),
            None => Vec::new(),
        };
        let rejected = topics.into_iter().map(|(topic, indexes)| {
            let partitions = indexes.into_iter();
            let partitions =
                partitions.map(|index| (index, messages.admit(Err(rejection.clone()))));
            (topic, partitions.collect())
        });
        rejected.collect()
    });
    let partition = |(partition_id, result)| PartitionResult {
        partition_id,
        error_code: code_of(&result),
        error_message: message_of(result),
    };
    let results = results.into_iter();
    let described = results.map(|(topic, partitions)| ReplicaElectionResult {
        topic: Cow::Owned(topic),
        partition_result: partitions.into_iter().map(partition).collect(),
    });
    let response = ElectLeadersResponse {
        error_code: if request.version() > 0 { error_code } else { 0 },
        replica_election_results: described.collect(),
        ..Default::default()
    };
    request.respond(&response, ElectLeadersResponse::encode)
}

fn named(body: &ElectLeadersRequest<'_>) -> PartitionsToElect {
    let topics = body.topic_partitions.as_ref()?.iter();
    let topics = topics.map(|topic| (topic.topic.to_string(), topic.partitions.clone()));
    Some(topics.collect())
}

fn all_partitions(shard: &Shard) -> Vec<(String, Vec<i32>)> {
    let image = shard.image();
    let topics = image.topics().map(|topic| {
        let indexes = topic.partitions.keys().map(|index| index.0);
        (topic.name.to_string(), indexes.collect())
    });
    topics.collect()
}
