//! ElectLeaders: starts preferred and unclean elections (KIP-183, KIP-460).

use std::borrow::Cow;
use std::rc::Rc;

use controller::elections::{Asked, Election, elect};
use controller::{Messages, Refusal};
use protocol::error::ErrorCode;
use protocol::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};

use crate::cluster::controller::administration;
use crate::handle::refusal::{code_of, message_of};
use crate::metadata::change::Change;
use crate::request::Outcome;
use crate::request::Request;
use crate::shard::{METADATA_SHARD, Shard};

pub async fn elect_leaders(shard: Rc<Shard>, request: Request) -> Outcome {
    let body = match request.body(ElectLeadersRequest::decode) {
        Ok(body) => body,
        Err(outcome) => return outcome,
    };
    let asked = named(&body);
    let election = match body.election_type {
        0 => Ok(Election::Preferred),
        1 => Ok(Election::Unclean),
        other => {
            let text = format!("Unknown election type {other}");
            Err(Refusal::new(ErrorCode::InvalidRequest, text))
        }
    };
    let elected = match election {
        Ok(election) if shard.node.member().is_some() => {
            administration::elect(&shard, election, asked).await
        }
        Ok(election) => {
            let change = Change::new(move |image| elect(image, election, &asked));
            shard.ask(METADATA_SHARD, change).await
        }
        Err(refusal) => Err(refusal),
    };
    let error_code = match code_of(&elected) {
        // Only the partitions have this error, as in Kafka.
        code if code == ErrorCode::NotController.code() => ErrorCode::None.code(),
        code => code,
    };
    let results = elected.unwrap_or_else(|refusal| {
        let mut messages = Messages::default();
        let topics = match named(&body) {
            Some(topics) => topics,
            // A response without any error would mean that no election was needed.
            None if request.version() == 0 || error_code == 0 => all_partitions(&shard),
            None => Vec::new(),
        };
        let refused = topics.into_iter().map(|(topic, indexes)| {
            let partitions = indexes.into_iter();
            let partitions = partitions.map(|index| (index, messages.admit(Err(refusal.clone()))));
            (topic, partitions.collect())
        });
        refused.collect()
    });
    let described = results
        .into_iter()
        .map(|(topic, partitions)| ReplicaElectionResult {
            topic: Cow::Owned(topic),
            partition_result: partitions
                .into_iter()
                .map(|(partition_id, result)| PartitionResult {
                    partition_id,
                    error_code: code_of(&result),
                    error_message: message_of(result),
                })
                .collect(),
        });
    let response = ElectLeadersResponse {
        error_code: if request.version() > 0 { error_code } else { 0 },
        replica_election_results: described.collect(),
        ..Default::default()
    };
    request.reply(&response, ElectLeadersResponse::encode)
}

fn named(body: &ElectLeadersRequest<'_>) -> Asked {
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
