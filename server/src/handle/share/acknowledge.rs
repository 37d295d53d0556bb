//! ShareAcknowledge: accepts, releases, rejects or renews records, and closes a share session.

use std::rc::Rc;

use broker::authorizer::RequestAuthorizer;
use broker::leader_hints::{LeaderHints, node_endpoints};
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use coordinator::share::state::Refusal;
use coordinator::share::window::parse_acks;
use node::TopicIdPartition;
use node::state::share_sessions::INITIAL_EPOCH;
use protocol::error::ErrorCode;
use protocol::messages::share_acknowledge::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};

use super::{Call, Named, ack_types};
use crate::share::Settings;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let call = Call {
        shard: &shard,
        request: &request,
        authorizer: &authorizer,
    };
    let (result, group) = match call.check_frame() {
        Ok(()) => {
            let body = request.body(ShareAcknowledgeRequest::decode)?;
            (serve(&call, &body).await, body.group_id)
        }
        Err(refusal) => (Err(refusal), None),
    };
    let response = result.unwrap_or_else(|refusal| {
        call.log_refusal(&group.unwrap_or_default(), "the acknowledgements", &refusal);
        ShareAcknowledgeResponse {
            error_code: refusal.code.code(),
            error_message: refusal.message.map(Into::into),
            ..Default::default()
        }
    });
    request.respond(&response, ShareAcknowledgeResponse::encode)
}

async fn serve(
    call: &Call<'_>,
    body: &ShareAcknowledgeRequest<'_>,
) -> Result<ShareAcknowledgeResponse<'static>, Refusal> {
    let partitions = body.topics.iter().map(|it| it.partitions.len()).sum();
    let ids = call.check_body(
        body.group_id.as_deref(),
        body.member_id.as_deref(),
        partitions,
    )?;
    let epoch = body.share_session_epoch;
    if epoch == INITIAL_EPOCH {
        return Err(ErrorCode::InvalidShareSessionEpoch.into());
    }
    let session = call.shard.node.share_sessions.resume(ids, epoch)?;
    let settings = Settings::of(call.shard, &session.group);
    let results = call
        .acknowledge(&session, epoch, settings, named(body))
        .await;
    let mut leaders = LeaderHints::default();
    let mut data = |(key, result): &(TopicIdPartition, Result<(), Refusal>)| {
        let (error, message) = result
            .clone()
            .err()
            .map_or((ErrorCode::None, None), |it| (it.code, it.message));
        let (leader_id, leader_epoch) = call.leader(*key, error, &mut leaders);
        PartitionData {
            partition_index: key.partition.0,
            error_code: error.code(),
            error_message: message.map(Into::into),
            current_leader: LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
            },
        }
    };
    let topics = results.chunk_by(|a, b| a.0.topic_id == b.0.topic_id);
    let responses = Vec::from_iter(topics.map(|it| ShareAcknowledgeTopicResponse {
        topic_id: it[0].0.topic_id,
        partitions: it.iter().map(&mut data).collect(),
    }));
    Ok(ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: settings.rules.lock_ms,
        responses,
        node_endpoints: node_endpoints!(NodeEndpoint, leaders),
        ..Default::default()
    })
}

fn named(body: &ShareAcknowledgeRequest<'_>) -> Vec<Named> {
    let partitions = body
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it)));
    Vec::from_iter(partitions.map(|(topic, it)| {
        let batches = it
            .acknowledgement_batches
            .iter()
            .map(|it| (it.first_offset, it.last_offset, &*it.acknowledge_types));
        (
            TopicIdPartition::new(topic, it.partition_index.into()),
            parse_acks(batches, ack_types(body.is_renew_ack)),
        )
    }))
}
