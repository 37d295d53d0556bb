//! Producer ids from the blocks that a KRaft controller allocates (AllocateProducerIds).
//!
//! All shards share the block of the metadata shard, and the next one is requested before it is used up: so new
//! producers can start for a while without a controller.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use broker::outbound::connection::error_of;
use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use broker::shard::services::OptionalService;
use config::request_versions::ALLOCATE_PRODUCER_IDS;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::ProducerId;
use protocol::messages::allocate_producer_ids::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse,
};
use ring::event::LocalNotify;

use super::{CHECK_INTERVAL, ControllerClient, ControllerRequestError};

/// The next block is requested when no more ids are left than these.
const RESERVE_IDS: i64 = 100;
/// How long a producer waits for a block before it is told to try again.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The unused producer ids that a KRaft controller has allocated to this broker. Owned by the metadata shard.
#[derive(Default)]
pub struct KraftProducerIdBlocks {
    current: RefCell<Range<i64>>,
    next: Cell<Option<Range<i64>>>,
    is_requesting: Cell<bool>,
    request_ended: LocalNotify,
}

impl OptionalService for KraftProducerIdBlocks {}

/// Requests an id from the metadata shard. COORDINATOR_LOAD_IN_PROGRESS while there is none, as in Kafka.
pub struct NextKraftProducerIdShardRequest;

impl ShardRequest for NextKraftProducerIdShardRequest {
    type Response = Result<ProducerId, ErrorCode>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        let shard = shard.clone();
        ring::spawn(async move {
            let id = ring::timer::timeout(WAIT_MAX, wait_for_id(&shard)).await;
            done.put(id.map_err(|_| ErrorCode::CoordinatorLoadInProgress));
        });
    }
}

impl KraftProducerIdBlocks {
    /// Returns an id if there is one, and whether another block is needed.
    fn take(&self) -> (Option<ProducerId>, bool) {
        let (mut current, mut next) = (self.current.borrow_mut(), self.next.take());
        if let Some(block) = next.take_if(|_| current.is_empty()) {
            *current = block;
        }
        let id = current.next().map(ProducerId);
        let needs_block = next.is_none() && current.end - current.start <= RESERVE_IDS;
        self.next.set(next);
        (id, needs_block)
    }
}

async fn wait_for_id(shard: &Rc<Shard>) -> ProducerId {
    let blocks = shard.metadata_service::<KraftProducerIdBlocks>();
    loop {
        let (id, needs_block) = blocks.take();
        if needs_block && !blocks.is_requesting.replace(true) {
            ring::spawn(add_block(shard.clone()));
        }
        match id {
            Some(id) if controller::producer_ids::precedes_restore(&shard.image(), id.0) => {}
            Some(id) => return id,
            None => blocks.request_ended.wait().await,
        }
    }
}

async fn add_block(shard: Rc<Shard>) {
    let blocks = shard.metadata_service::<KraftProducerIdBlocks>();
    match request_block(&shard).await {
        Ok(block) => blocks.next.set(Some(block)),
        Err(error) => {
            tracing::warn!(
                %error,
                "could not get producer ids from the controller: once its own are used up, new idempotent and \
                 transactional producers cannot start at this broker"
            );
            ring::timer::sleep(CHECK_INTERVAL).await;
        }
    }
    blocks.is_requesting.set(false);
    blocks.request_ended.notify();
}

async fn request_block(shard: &Shard) -> Result<Range<i64>, ControllerRequestError> {
    let controller = ControllerClient::connect(shard).await?;
    let request = AllocateProducerIdsRequest {
        broker_id: shard.node.broker_id.0,
        broker_epoch: shard.node.broker_epoch(&shard.image()).0,
    };
    let encode = |encoder: &mut _, version| request.encode(encoder, version);
    let api = ApiKey::AllocateProducerIds;
    let received = controller.send_request(shard, api, ALLOCATE_PRODUCER_IDS, encode);
    let received = received.await?;
    let response = received.decode(AllocateProducerIdsResponse::decode)?;
    block_in(&response).map_err(ControllerRequestError::Rejected)
}

fn block_in(response: &AllocateProducerIdsResponse) -> Result<Range<i64>, ErrorCode> {
    let first = response.producer_id_start;
    let end = first.checked_add(response.producer_id_len.into());
    match (error_of(response.error_code), end) {
        (ErrorCode::None, Some(end)) if (0..end).contains(&first) => Ok(first..end),
        (ErrorCode::None, _) => Err(ErrorCode::UnknownServerError),
        (error, _) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_block_is_requested_before_one_is_used_up() {
        let blocks = KraftProducerIdBlocks::default();
        assert_eq!(blocks.take(), (None, true));
        blocks.next.set(Some(0..1000));
        for id in 0..900 {
            assert_eq!(blocks.take(), (Some(ProducerId(id)), id == 899));
        }
        blocks.next.set(Some(5000..6000));
        for id in (900..1000).chain(5000..5002) {
            assert_eq!(blocks.take(), (Some(ProducerId(id)), false));
        }
    }

    #[test]
    fn only_blocks_of_valid_ids_are_used() {
        let block = |error: ErrorCode, producer_id_start, producer_id_len| {
            block_in(&AllocateProducerIdsResponse {
                throttle_time_ms: 0,
                error_code: error.code(),
                producer_id_start,
                producer_id_len,
            })
        };
        assert_eq!(block(ErrorCode::None, 0, 1000), Ok(0..1000));
        for (first, count) in [(-1, 1000), (5, 0), (5, -1), (i64::MAX, 1)] {
            let invalid = Err(ErrorCode::UnknownServerError);
            assert_eq!(block(ErrorCode::None, first, count), invalid);
        }
        let stale = ErrorCode::StaleBrokerEpoch;
        assert_eq!(block(stale, 0, 1000), Err(stale));
    }
}
