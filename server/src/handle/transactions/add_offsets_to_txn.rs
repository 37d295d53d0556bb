//! AddOffsetsToTxn: adds the partition of `__consumer_offsets` that stores a group's offsets to a
//! transaction (KIP-98).

use std::rc::Rc;

use controller::topic_name::CONSUMER_OFFSETS;
use coordinator::state_machine::TxnBatchProducer;
use coordinator::transaction::{TxnRequest as CoordinatorRequest, TxnTopicPartition};
use protocol::error::ErrorCode;
use protocol::ids::{ProducerEpoch, ProducerId};
use protocol::messages::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use super::init_producer_id::supported_error;
use crate::coordination::{internal_topic, transactions};
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;

/// The first version that supports PRODUCER_FENCED.
const FENCED_SINCE: i16 = 2;

pub async fn add_offsets_to_txn(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(AddOffsetsToTxnRequest::decode)?;
    let added = add(&shard, &body).await;
    let error = added.err().unwrap_or(ErrorCode::None);
    let response = AddOffsetsToTxnResponse {
        error_code: supported_error(error, request.version(), FENCED_SINCE).code(),
        ..Default::default()
    };
    request.respond(&response, AddOffsetsToTxnResponse::encode)
}

async fn add(shard: &Rc<Shard>, body: &AddOffsetsToTxnRequest<'_>) -> Result<(), ErrorCode> {
    // The topic may not exist yet.
    internal_topic::ensure(shard, CONSUMER_OFFSETS).await?;
    let key = internal_topic::partition_of(shard, CONSUMER_OFFSETS, &body.group_id)?;
    let offsets = TxnTopicPartition {
        topic: CONSUMER_OFFSETS.into(),
        partition: key.partition,
    };
    let requested = CoordinatorRequest::AddPartitions {
        transactional_id: body.transactional_id.as_ref().into(),
        producer: TxnBatchProducer {
            id: ProducerId(body.producer_id),
            epoch: ProducerEpoch(body.producer_epoch),
        },
        partitions: [offsets].into(),
    };
    transactions::send_request(shard, &body.transactional_id, requested).await?;
    Ok(())
}
