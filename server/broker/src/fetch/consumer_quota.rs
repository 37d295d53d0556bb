//! Applies `consumer_byte_rate` to a fetch.

use node::quota::request_quotas::FetchThrottleDecision;
use protocol::messages::fetch::FetchResponse;

use crate::fetch::session::FetchSessionContext;
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard_requests::fetch_records::LogReadResult;

/// Counts the records of a fetch. Returns the empty response if they exceed the quota. An existing session then
/// continues as if nothing had been read, and a new one is not created.
pub(super) fn throttled_response(
    request: &ApiRequest,
    session: FetchSessionContext,
    reads: &[LogReadResult],
) -> Option<RequestOutcome> {
    let bytes = || reads.iter().map(LogReadResult::bytes).sum();
    if request.quotas.admit_fetch(bytes, ring::timer::now()) == FetchThrottleDecision::Send {
        return None;
    }
    let response = FetchResponse {
        session_id: match session {
            FetchSessionContext::Incremental { id, .. } => id,
            FetchSessionContext::Sessionless | FetchSessionContext::New { .. } => 0,
        },
        ..Default::default()
    };
    Some(request.respond(&response, FetchResponse::encode))
}
