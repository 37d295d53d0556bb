//! EndTxn: commits or aborts a producer's transaction (KIP-98, KIP-890).

use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::txn_producer;
use broker::shard::Shard;
use coordinator::transaction::{TransactionVersion, TxnCoordinatorRequest, TxnCoordinatorResponse};
use protocol::batch::control::TransactionResult;
use protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};

use super::init_producer_id::supported_error;
use crate::coordination::transactions;

/// The first version that supports PRODUCER_FENCED.
const FENCED_SINCE: i16 = 2;
/// The first version that returns the epoch of the next transaction.
const NEXT_EPOCH_SINCE: i16 = 5;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(EndTxnRequest::decode)?;
    let requested = TxnCoordinatorRequest::EndTransaction {
        transactional_id: body.transactional_id.as_ref().into(),
        producer: txn_producer(body.producer_id, body.producer_epoch),
        result: match body.committed {
            true => TransactionResult::Commit,
            false => TransactionResult::Abort,
        },
        version: TransactionVersion::of_request(request.version(), NEXT_EPOCH_SINCE),
    };
    let id = &*body.transactional_id;
    let ended = match authorizer.check(AclOperation::Write, AclResource::TransactionalId(id)) {
        Ok(()) => transactions::send_request(&shard, id, requested).await,
        Err(denied) => Err(denied),
    };
    let mut response = EndTxnResponse::default();
    match ended {
        Ok(TxnCoordinatorResponse::Producer(next)) => {
            (response.producer_id, response.producer_epoch) = (next.id.0, next.epoch.0);
        }
        Ok(_) => {}
        Err(error) => {
            response.error_code = supported_error(error, request.version(), FENCED_SINCE).code();
        }
    }
    request.respond(&response, EndTxnResponse::encode)
}
