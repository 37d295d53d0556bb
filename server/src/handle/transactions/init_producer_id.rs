//! InitProducerId: returns an id for an idempotent producer, or the id and epoch of a transactional
//! one (KIP-98, KIP-360).

use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::txn_producer;
use broker::shard::Shard;
use coordinator::state_machine::ProducerIdAndEpoch;
use coordinator::transaction::{TxnCoordinatorRequest, TxnCoordinatorResponse};
use protocol::error::ErrorCode;
use protocol::ids::{ProducerEpoch, ProducerId};
use protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};

use crate::coordination::producer_ids::ProducerIdManager;
use crate::coordination::transactions;

/// The first version that supports PRODUCER_FENCED.
const FENCED_SINCE: i16 = 4;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(InitProducerIdRequest::decode)?;
    let response = match initialise(&shard, &authorizer, &body).await {
        Ok(producer) => InitProducerIdResponse {
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            ..Default::default()
        },
        Err(error) => InitProducerIdResponse {
            error_code: supported_error(error, request.version(), FENCED_SINCE).code(),
            producer_id: ProducerId::NONE.0,
            producer_epoch: ProducerEpoch::NONE.0,
            ..Default::default()
        },
    };
    request.respond(&response, InitProducerIdResponse::encode)
}

async fn initialise(
    shard: &Rc<Shard>,
    authorizer: &RequestAuthorizer,
    body: &InitProducerIdRequest<'_>,
) -> Result<ProducerIdAndEpoch, ErrorCode> {
    match &body.transactional_id {
        Some(id) => authorizer.check(AclOperation::Write, AclResource::TransactionalId(id))?,
        None if authorizer.allows_idempotent_write() => {}
        None => return Err(ErrorCode::ClusterAuthorizationFailed),
    }
    let given = txn_producer(body.producer_id, body.producer_epoch);
    let expected = match (given.id, given.epoch) {
        (ProducerId::NONE, ProducerEpoch::NONE) => None,
        (ProducerId::NONE, _) | (_, ProducerEpoch::NONE) => return Err(ErrorCode::InvalidRequest),
        _ => Some(given),
    };
    let Some(transactional_id) = &body.transactional_id else {
        let id = ProducerIdManager::next(shard).await?;
        let epoch = ProducerEpoch(0);
        return Ok(ProducerIdAndEpoch { id, epoch });
    };
    let requested = TxnCoordinatorRequest::InitProducerId {
        transactional_id: transactional_id.as_ref().into(),
        timeout_ms: body.transaction_timeout_ms,
        expected,
    };
    match transactions::send_request(shard, transactional_id, requested).await? {
        TxnCoordinatorResponse::Producer(producer) => Ok(producer),
        other => unreachable!("unexpected response to an initialisation: {other:?}"),
    }
}

/// Replaces PRODUCER_FENCED by INVALID_PRODUCER_EPOCH for versions that do not support it.
pub fn supported_error(error: ErrorCode, version: i16, fenced_since: i16) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced if version < fenced_since => ErrorCode::InvalidProducerEpoch,
        error => error,
    }
}
