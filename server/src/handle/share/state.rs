//! The requests of other brokers to the share coordinator: InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState,
//! DeleteShareGroupState and ReadShareGroupStateSummary.

use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, CloseReason, RequestOutcome};
use broker::shard::Shard;
use coordinator::group::share::PARTITIONS_MAX;
use coordinator::share::state::{Refusal, merge_repeats};
use coordinator::share::wire::Codec;
use protocol::error::ErrorCode;

use crate::coordination::share_state;

/// The partitions that are served in one turn of the shard.
const CHUNK_PARTITIONS: usize = 512;
/// Later errors of a response have no message.
const MESSAGES_MAX: usize = 4_096;
/// Once a response has this many state batches, the remaining partitions get an error on which the broker asks again.
const RANGES_MAX: usize = 1_000_000;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let codec = Codec::of_api(request.api).expect("an API of the share coordinator");
    let mut refused = authorizer
        .check(AclOperation::ClusterAction, AclResource::Cluster)
        .err();
    let requests = request.body(codec.decode_request)?;
    if requests.len() > PARTITIONS_MAX {
        let reason = format!("{:?} has more than {PARTITIONS_MAX} partitions", codec.api);
        return Err(CloseReason(reason));
    }
    let requests = merge_repeats(requests);
    let (mut outcomes, mut ranges) = (Vec::with_capacity(requests.len()), 0);
    for chunk in requests.chunks(CHUNK_PARTITIONS) {
        let results = match refused {
            None => share_state::serve(&shard, chunk).await,
            Some(error) => vec![Err(Refusal::from(error)); chunk.len()],
        };
        for (asked, mut result) in chunk.iter().zip(results) {
            match &mut result {
                Ok(state) => ranges += state.ranges.len(),
                Err(refusal) => _ = refusal.message.take_if(|_| outcomes.len() >= MESSAGES_MAX),
            }
            outcomes.push((asked.key.topic, asked.key.partition, result));
        }
        if ranges > RANGES_MAX {
            refused = Some(ErrorCode::CoordinatorLoadInProgress);
        }
        ring::yield_now().await;
    }
    drop(requests);
    request.respond(&outcomes, |it, out, version| {
        (codec.encode_response)(it, out, version)
    })
}
