//! DescribeTransactions: returns the state of transactional ids (KIP-664). A long response omits
//! duplicate ids, since a transaction may be much larger than its id.

use std::borrow::Cow;
use std::collections::HashSet;
use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::partition_walker::yield_between_steps;
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use coordinator::transaction::{TxnCoordinatorRequest, TxnCoordinatorResponse};
use protocol::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TransactionState,
};

use crate::coordination::transactions;
use crate::handle::duplicates::REPEATS_BYTES_MAX;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(DescribeTransactionsRequest::decode)?;
    let ids = &body.transactional_ids;
    let (mut seen, mut described) = (HashSet::new(), 0);
    let version = request.version();
    let mut encoder = request.begin_response();
    let response = DescribeTransactionsResponse::default();
    response.begin(&mut encoder, version, ids.len());
    let begins_at = encoder.len();
    for (n, id) in ids.iter().enumerate() {
        if seen.insert(&**id) || encoder.len() < REPEATS_BYTES_MAX {
            describe(&shard, &authorizer, id)
                .await
                .write(&mut encoder, version);
            described += 1;
        }
        yield_between_steps(n).await;
    }
    encoder.recount(begins_at, ids.len(), described);
    response.end_transaction_states(&mut encoder, version);
    request.finish_response(encoder)
}

/// Describes a transaction, without the topics that the client may not describe.
async fn describe(
    shard: &Rc<Shard>,
    authorizer: &RequestAuthorizer,
    id: &str,
) -> TransactionState<'static> {
    let described = match authorizer.check(AclOperation::Describe, AclResource::TransactionalId(id))
    {
        Ok(()) => {
            transactions::send_request(shard, id, TxnCoordinatorRequest::Describe(id.into())).await
        }
        Err(denied) => Err(denied),
    };
    match described {
        Ok(TxnCoordinatorResponse::Described(mut state)) => {
            let is_visible =
                |topic: &str| authorizer.allows(AclOperation::Describe, AclResource::Topic(topic));
            state.topics.retain(|it| is_visible(&it.topic));
            state
        }
        Ok(other) => unreachable!("unexpected response to a description: {other:?}"),
        Err(error) => TransactionState {
            error_code: error.code(),
            transactional_id: Cow::Owned(id.to_owned()),
            ..Default::default()
        },
    }
}
