//! AddOffsetsToTxn: adds the partition of `__consumer_offsets` that stores a group's offsets to a
//! transaction (KIP-98).

use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::txn_producer;
use broker::shard::Shard;
use broker::shard::coordinator_partition::partition_of;
use coordinator::transaction::{TransactionVersion, TxnCoordinatorRequest, TxnTopicPartition};
use protocol::error::ErrorCode;
use protocol::messages::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use protocol::topic_name::CONSUMER_OFFSETS;

use super::init_producer_id::supported_error;
use crate::coordination::{internal_topic, transactions};

/// The first version that supports PRODUCER_FENCED.
const FENCED_SINCE: i16 = 2;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(AddOffsetsToTxnRequest::decode)?;
    let added = add(&shard, &authorizer, &body).await;
    let error = added.err().unwrap_or(ErrorCode::None);
    let response = AddOffsetsToTxnResponse {
        error_code: supported_error(error, request.version(), FENCED_SINCE).code(),
        ..Default::default()
    };
    request.respond(&response, AddOffsetsToTxnResponse::encode)
}

async fn add(
    shard: &Rc<Shard>,
    authorizer: &RequestAuthorizer,
    body: &AddOffsetsToTxnRequest<'_>,
) -> Result<(), ErrorCode> {
    let transactional_id = AclResource::TransactionalId(&body.transactional_id);
    authorizer.check(AclOperation::Write, transactional_id)?;
    authorizer.check(AclOperation::Read, AclResource::Group(&body.group_id))?;
    // The topic may not exist yet.
    internal_topic::ensure(shard, CONSUMER_OFFSETS).await?;
    let key = partition_of(shard, CONSUMER_OFFSETS, &body.group_id)?;
    let offsets = TxnTopicPartition {
        topic: CONSUMER_OFFSETS.into(),
        partition: key.partition,
    };
    let requested = TxnCoordinatorRequest::AddPartitions {
        transactional_id: body.transactional_id.as_ref().into(),
        producer: txn_producer(body.producer_id, body.producer_epoch),
        partitions: [offsets].into(),
        version: TransactionVersion::V0,
        wait_ms_max: 0,
    };
    transactions::send_request(shard, &body.transactional_id, requested).await?;
    Ok(())
}
