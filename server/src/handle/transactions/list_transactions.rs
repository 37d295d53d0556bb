//! ListTransactions: returns the transactional ids that match the filters (KIP-664, KIP-994, KIP-1152).

use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use coordinator::transaction::{
    ListTransactionsFilter, TxnCoordinatorRequest, TxnCoordinatorResponse,
};
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use protocol::error::ErrorCode;
use protocol::ids::ProducerId;
use protocol::messages::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse, TransactionState,
};
use protocol::topic_name::TRANSACTION_STATE;
use security::re2_pattern;

use crate::coordination::transactions::Transactions;
use crate::coordination::{call_coordinators, internal_topic};

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(ListTransactionsRequest::decode)?;
    let producers = body.producer_id_filters.iter().copied().map(ProducerId);
    let states = body.state_filters.iter().map(AsRef::as_ref);
    let (filter, unknown) = ListTransactionsFilter::new(producers, states, body.duration_filter);
    let pattern = body.transactional_id_pattern.as_deref();
    let listed = match (list(&shard, &authorizer, &filter).await, pattern) {
        (Ok(all), Some(pattern)) if !pattern.is_empty() => {
            let pattern = pattern.to_owned();
            ring::compute(move || matching(all, &pattern)).await
        }
        (listed, _) => listed,
    };
    let response = match listed {
        Ok(transaction_states) => ListTransactionsResponse {
            unknown_state_filters: unknown.into_iter().map(Into::into).collect(),
            transaction_states,
            ..Default::default()
        },
        Err(error) => ListTransactionsResponse {
            error_code: error.code(),
            ..Default::default()
        },
    };
    request.respond(&response, ListTransactionsResponse::encode)
}

/// Keeps the transactions whose id matches `pattern` as a whole. That may take long.
fn matching(
    mut transactions: Vec<TransactionState<'static>>,
    pattern: &str,
) -> Result<Vec<TransactionState<'static>>, ErrorCode> {
    static LINES: LineLimit = LineLimit::few();
    let compiled = re2_pattern::whole(pattern).map_err(|cause| {
        if let Some(more) = LINES.due(pattern) {
            tracing::info!(
                pattern = %Quoted(pattern),
                cause = %Quoted(&cause),
                "refused to list the transactional ids of an invalid pattern{more}"
            );
        }
        ErrorCode::InvalidRegularExpression
    })?;
    transactions.retain(|it| compiled.is_match(&it.transactional_id));
    Ok(transactions)
}

async fn list(
    shard: &Rc<Shard>,
    authorizer: &RequestAuthorizer,
    filter: &ListTransactionsFilter,
) -> Result<Vec<TransactionState<'static>>, ErrorCode> {
    let partitions = internal_topic::partitions(shard, TRANSACTION_STATE).into_iter();
    let mut parts: Vec<_> = partitions.map(|key| (key, None)).collect();
    let mut states = Vec::new();
    let is_visible = |state: &TransactionState<'_>| {
        let id = AclResource::TransactionalId(&state.transactional_id);
        authorizer.allows(AclOperation::Describe, id)
    };
    while !parts.is_empty() {
        let keys: Vec<_> = parts.iter().map(|(key, _)| *key).collect();
        let requested = parts.drain(..);
        let requested =
            requested.map(|(key, after)| (key, TxnCoordinatorRequest::List(filter.clone(), after)));
        let responses = call_coordinators::<Transactions>(shard, requested.collect()).await;
        for (key, result) in keys.into_iter().zip(responses) {
            match result {
                Ok(TxnCoordinatorResponse::Listed(page)) => {
                    states.extend(page.listed.into_iter().filter(|it| is_visible(it)));
                    parts.extend(page.next_after.map(|after| (key, Some(after))));
                }
                Err(ErrorCode::CoordinatorLoadInProgress) => {
                    return Err(ErrorCode::CoordinatorLoadInProgress);
                }
                Ok(_) | Err(_) => {} // Partitions of other nodes are not listed.
            }
        }
        ring::yield_now().await;
    }
    Ok(states)
}
