//! AlterPartition, AllocateProducerIds and ControlledShutdown: brokers send them to the controller.

use std::ops::Range;
use std::rc::Rc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::{METADATA_SHARD, Shard};
use cluster::metadata::change::MetadataChangeShardRequest;
use controller::image::LeaderRecoveryState;
use controller::producer_ids::next_block;
use controller::zk_control::{
    ControllerAction, ControllerEvent, IsrProposalRequest, LeaderIsrProposal, TopicNameOrId,
    VersionedPartitionState,
};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, PartitionIndex};
use protocol::messages::allocate_producer_ids::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse,
};
use protocol::messages::alter_partition::{
    AlterPartitionRequest, AlterPartitionResponse, RequestPartitionData, ResponsePartitionData,
    ResponseTopicData,
};
use protocol::messages::controlled_shutdown::{
    ControlledShutdownRequest, ControlledShutdownResponse, RemainingPartition,
};
use zk_mode::controller::handler_requests::{decide, inspect};

/// The first version of AlterPartition that identifies topics by id.
const BY_ID_SINCE: i16 = 2;

type IsrProposals = Vec<(TopicNameOrId, PartitionIndex, LeaderIsrProposal)>;
/// The states are without their indexes.
type AlteredPartitions = Vec<Result<ResponsePartitionData, ErrorCode>>;

/// Handles an AlterPartition request (KIP-497).
pub async fn alter_partition(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    serve_alter_partition(&request, async |sender, partitions| {
        altered(&shard, sender, partitions).await
    })
    .await
}

/// Decodes the request, and responds with the result that `alter` has for each partition.
pub async fn serve_alter_partition(
    request: &ApiRequest,
    alter: impl AsyncFnOnce(
        (BrokerId, BrokerEpoch),
        IsrProposals,
    ) -> Result<AlteredPartitions, ErrorCode>,
) -> RequestOutcome {
    let decoded = request.body_from_peer(|decoder, version| {
        Ok(AlterPartitionRequest::decode(decoder, version)?.into_owned())
    });
    let body = decoded.await?;
    let mut response = AlterPartitionResponse::default();
    let sender = (BrokerId(body.broker_id), BrokerEpoch(body.broker_epoch));
    let altered = async { alter(sender, proposals(&body, request.version())?).await };
    match altered.await {
        Err(error) => response.error_code = error.code(),
        Ok(results) => {
            let mut results = results.into_iter();
            for topic in body.topics {
                let partitions = topic.partitions.iter().zip(&mut results);
                response.topics.push(ResponseTopicData {
                    topic_name: topic.topic_name,
                    topic_id: topic.topic_id,
                    partitions: partitions
                        .map(|(asked, result)| described(asked.partition_index, result))
                        .collect(),
                });
            }
        }
    }
    request.respond(&response, AlterPartitionResponse::encode)
}

fn proposals(body: &AlterPartitionRequest<'_>, version: i16) -> Result<IsrProposals, ErrorCode> {
    let mut partitions = Vec::new();
    for topic in &body.topics {
        let key = match version {
            ..BY_ID_SINCE => TopicNameOrId::Name((*topic.topic_name).into()),
            _ => TopicNameOrId::Id(topic.topic_id),
        };
        for partition in &topic.partitions {
            let index = PartitionIndex(partition.partition_index);
            partitions.push((key.clone(), index, proposal(partition)?));
        }
    }
    Ok(partitions)
}

async fn altered(
    shard: &Rc<Shard>,
    (broker, broker_epoch): (BrokerId, BrokerEpoch),
    partitions: IsrProposals,
) -> Result<AlteredPartitions, ErrorCode> {
    let event = move |request| {
        ControllerEvent::AlterPartition(IsrProposalRequest {
            request,
            broker,
            broker_epoch,
            partitions,
        })
    };
    match decide(shard, event).await? {
        ControllerAction::AlterPartitionResponse(_, results) => {
            Ok(results?.into_iter().map(|it| it.map(response_of)).collect())
        }
        other => unreachable!("{other:?} is no response to AlterPartition"),
    }
}

fn proposal(partition: &RequestPartitionData) -> Result<LeaderIsrProposal, ErrorCode> {
    // A version has one of the two lists.
    let without_epochs = partition.new_isr.iter();
    let without_epochs = without_epochs.map(|id| (BrokerId(*id), BrokerEpoch::NONE));
    let with_epochs = partition.new_isr_with_epochs.iter();
    let with_epochs = with_epochs.map(|it| (BrokerId(it.broker_id), BrokerEpoch(it.broker_epoch)));
    Ok(LeaderIsrProposal {
        leader_epoch: LeaderEpoch(partition.leader_epoch),
        partition_epoch: PartitionEpoch(partition.partition_epoch),
        isr: without_epochs.chain(with_epochs).collect(),
        recovery: LeaderRecoveryState::from_wire(partition.leader_recovery_state)
            .ok_or(ErrorCode::InvalidRequest)?,
    })
}

fn response_of(
    VersionedPartitionState { state, epoch }: VersionedPartitionState,
) -> ResponsePartitionData {
    ResponsePartitionData {
        leader_id: state.leader.unwrap_or(BrokerId::NONE).0,
        leader_epoch: state.leader_epoch.0,
        isr: state.isr.iter().map(|id| id.0).collect(),
        leader_recovery_state: state.recovery as i8,
        partition_epoch: epoch.0,
        ..Default::default()
    }
}

fn described(
    partition_index: i32,
    result: Result<ResponsePartitionData, ErrorCode>,
) -> ResponsePartitionData {
    match result {
        Ok(state) => ResponsePartitionData {
            partition_index,
            ..state
        },
        Err(error) => ResponsePartitionData {
            partition_index,
            error_code: error.code(),
            ..Default::default()
        },
    }
}

/// Handles an AllocateProducerIds request (KIP-730).
pub async fn allocate_producer_ids(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(AllocateProducerIdsRequest::decode)?;
    let mut response = AllocateProducerIdsResponse::default();
    let (broker, epoch) = (BrokerId(body.broker_id), BrokerEpoch(body.broker_epoch));
    match allocated(&shard, broker, epoch).await {
        Ok(ids) => {
            response.producer_id_start = ids.start;
            response.producer_id_len = (ids.end - ids.start) as i32;
        }
        Err(error) => response.error_code = error.code(),
    }
    request.respond(&response, AllocateProducerIdsResponse::encode)
}

async fn allocated(
    shard: &Rc<Shard>,
    broker: BrokerId,
    epoch: BrokerEpoch,
) -> Result<Range<i64>, ErrorCode> {
    let registered = inspect(shard, move |term| term.broker_epoch(broker)).await?;
    if registered.ok_or(ErrorCode::BrokerIdNotRegistered)? != epoch {
        return Err(ErrorCode::StaleBrokerEpoch);
    }
    let change = MetadataChangeShardRequest::new(move |image| next_block(image, broker, epoch));
    let block = shard.send_request(METADATA_SHARD, change).await;
    block.map_err(|rejection| rejection.code)
}

pub async fn controlled_shutdown(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(ControlledShutdownRequest::decode)?;
    let event = move |request| ControllerEvent::ControlledShutdown {
        request,
        broker: BrokerId(body.broker_id),
        broker_epoch: BrokerEpoch(body.broker_epoch),
    };
    let still_led = match decide(&shard, event).await {
        Ok(ControllerAction::ControlledShutdownResponse(_, still_led)) => still_led,
        Ok(other) => unreachable!("{other:?} is no response to ControlledShutdown"),
        // As in Kafka.
        Err(ErrorCode::NotController) => Err(ErrorCode::StaleControllerEpoch),
        Err(error) => Err(error),
    };
    let partitions = still_led.iter().flatten();
    let remaining = partitions.map(|partition| RemainingPartition {
        topic_name: (*partition.topic).into(),
        partition_index: partition.index.0,
    });
    let response = ControlledShutdownResponse {
        error_code: still_led.as_ref().err().unwrap_or(&ErrorCode::None).code(),
        remaining_partitions: remaining.collect(),
    };
    request.respond(&response, ControlledShutdownResponse::encode)
}
