//! EndTxn: commits or aborts a producer's transaction (KIP-98).

use std::rc::Rc;

use coordinator::state_machine::TxnBatchProducer;
use coordinator::transaction::TxnRequest as CoordinatorRequest;
use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::{ProducerEpoch, ProducerId};
use protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};

use super::init_producer_id::supported_error;
use crate::coordination::transactions;
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;

/// The first version that supports PRODUCER_FENCED.
const FENCED_SINCE: i16 = 2;

pub async fn end_txn(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(EndTxnRequest::decode)?;
    let requested = CoordinatorRequest::EndTransaction {
        transactional_id: body.transactional_id.as_ref().into(),
        producer: TxnBatchProducer {
            id: ProducerId(body.producer_id),
            epoch: ProducerEpoch(body.producer_epoch),
        },
        result: match body.committed {
            true => TransactionResult::Commit,
            false => TransactionResult::Abort,
        },
    };
    let ended = transactions::send_request(&shard, &body.transactional_id, requested).await;
    let error = ended.err().unwrap_or(ErrorCode::None);
    let response = EndTxnResponse {
        error_code: supported_error(error, request.version(), FENCED_SINCE).code(),
        ..Default::default()
    };
    request.respond(&response, EndTxnResponse::encode)
}
