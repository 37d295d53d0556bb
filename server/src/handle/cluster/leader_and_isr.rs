//! LeaderAndIsr: the controller assigns roles to partitions of a broker in ZooKeeper mode.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::{METADATA_SHARD, Shard};
use controller::zk_broker::{ControlRequestEpochs, ReceivedLeaderAndIsrTopic, assigned_topics};
use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::leader_and_isr::{
    LeaderAndIsrPartitionError, LeaderAndIsrRequest, LeaderAndIsrResponse, LeaderAndIsrTopicError,
};
use zk_mode::control_requests::QueueLeaderAndIsrShardRequest;

/// The first version whose response names topics by id.
const BY_ID_SINCE: i16 = 5;

pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let decoded = request.body_from_peer(|decoder, version| {
        let body = LeaderAndIsrRequest::decode(decoder, version)?;
        let epochs = ControlRequestEpochs::from(&body);
        let is_full = epochs.is_full_request(body.r#type);
        Ok((epochs, is_full, assigned_topics(&body)))
    });
    let (epochs, is_full, topics) = decoded.await?;
    let topics: Arc<[ReceivedLeaderAndIsrTopic]> = topics.into();
    let assignment = QueueLeaderAndIsrShardRequest {
        epochs,
        is_full,
        topics: topics.clone(),
    };
    let results = shard.send_request(METADATA_SHARD, assignment).await;
    let response = response(&topics, &results, request.version());
    request.respond(&response, LeaderAndIsrResponse::encode)
}

/// If the whole request is rejected, each partition has the error too.
fn response<'a>(
    topics: &'a [ReceivedLeaderAndIsrTopic],
    results: &Result<Vec<ErrorCode>, ErrorCode>,
    version: i16,
) -> LeaderAndIsrResponse<'a> {
    let mut response = LeaderAndIsrResponse {
        error_code: results.as_ref().err().unwrap_or(&ErrorCode::None).code(),
        ..Default::default()
    };
    let mut each = results.iter().flatten();
    for topic in topics {
        let name: &str = if version < BY_ID_SINCE {
            &topic.name
        } else {
            ""
        };
        let errors = topic.partitions.iter().map(|partition| {
            let error = match results {
                Ok(_) => each.next().expect("one response for each partition"),
                Err(error) => error,
            };
            LeaderAndIsrPartitionError {
                topic_name: Cow::Borrowed(name),
                partition_index: partition.index.0,
                error_code: error.code(),
            }
        });
        if version < BY_ID_SINCE {
            response.partition_errors.extend(errors);
            continue;
        }
        let topic_id = topic.id.unwrap_or(Uuid::ZERO);
        let mut known = response.topics.iter_mut();
        match known.find(|known| known.topic_id == topic_id) {
            // Topics without id have one entry together.
            Some(known) => known.partition_errors.extend(errors),
            None => response.topics.push(LeaderAndIsrTopicError {
                topic_id,
                partition_errors: errors.collect(),
            }),
        }
    }
    response
}

#[cfg(test)]
mod tests {
    use protocol::messages::leader_and_isr::{LeaderAndIsrPartitionState, LeaderAndIsrTopicState};

    use super::*;

    fn topics() -> Vec<ReceivedLeaderAndIsrTopic> {
        let state = |partition_index| LeaderAndIsrPartitionState {
            partition_index,
            ..Default::default()
        };
        let topic = |name: &'static str, id, partitions: &[i32]| LeaderAndIsrTopicState {
            topic_name: name.into(),
            topic_id: Uuid([id; 16]),
            partition_states: partitions.iter().copied().map(state).collect(),
        };
        assigned_topics(&LeaderAndIsrRequest {
            topic_states: vec![
                topic("a", 1, &[0, 1]),
                topic("b", 0, &[2]),
                topic("c", 0, &[3]),
            ],
            ..Default::default()
        })
    }

    #[test]
    fn errors_are_grouped_by_topic_id_since_version_5() {
        let topics = topics();
        let codes = [0, 11, 56, 3].map(|code| ErrorCode::from_code(code).unwrap());
        let results = Ok(codes.to_vec());
        let old = response(&topics, &results, 4);
        let errors: Vec<_> = old
            .partition_errors
            .iter()
            .map(|it| (&*it.topic_name, it.partition_index, it.error_code))
            .collect();
        assert_eq!(
            errors,
            [("a", 0, 0), ("a", 1, 11), ("b", 2, 56), ("c", 3, 3)]
        );
        let new = response(&topics, &results, 5);
        let errors = |topic: &LeaderAndIsrTopicError<'_>| -> Vec<_> {
            let errors = topic.partition_errors.iter();
            errors
                .map(|it| (it.partition_index, it.error_code))
                .collect()
        };
        let by_id: Vec<_> = new
            .topics
            .iter()
            .map(|topic| (topic.topic_id.0[0], errors(topic)))
            .collect();
        assert_eq!(
            by_id,
            [(1, vec![(0, 0), (1, 11)]), (0, vec![(2, 56), (3, 3)])]
        );
    }

    #[test]
    fn each_partition_has_the_error_of_the_request() {
        let rejected = Err(ErrorCode::StaleBrokerEpoch);
        let topics = topics();
        let response = response(&topics, &rejected, 7);
        assert_eq!(response.error_code, 77);
        let mut errors = response.topics.iter().flat_map(|it| &it.partition_errors);
        assert!(errors.all(|error| error.error_code == 77));
    }
}
