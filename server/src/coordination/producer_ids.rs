//! Producer ids for the clients of one shard, from blocks that the metadata log allocates (KIP-730). A broker
//! in ZooKeeper mode allocates them in ZooKeeper itself, as the controller does for Kafka's brokers: that
//! needs no controller, and is the same for every `inter.broker.protocol.version`. Under a KRaft controller
//! the ids come from `inter_broker/controller_client/allocate_producer_ids`.
//!
//! Invariant: no id is returned twice. After a restart the rest of a block is not used.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use broker::shard::services::PerShardService;
use broker::shard::{METADATA_SHARD, Shard};
use cluster::inter_broker::controller_client::allocate_producer_ids::NextKraftProducerIdShardRequest;
use cluster::metadata::change::MetadataChangeShardRequest;
use protocol::error::ErrorCode;
use protocol::ids::ProducerId;

/// The unused ids of the shard's block.
#[derive(Default)]
pub struct ProducerIdManager {
    left: RefCell<Range<i64>>,
}

impl PerShardService for ProducerIdManager {}

impl ProducerIdManager {
    /// Returns the next id, from a new block if the current one is used up.
    pub async fn next(shard: &Rc<Shard>) -> Result<ProducerId, ErrorCode> {
        let ids: &ProducerIdManager = shard.service();
        loop {
            if let Some(id) = ids.left.borrow_mut().next()
                && !controller::producer_ids::precedes_restore(&shard.image(), id)
            {
                return Ok(ProducerId(id));
            }
            if shard.node.kraft_control().is_some() {
                let request = NextKraftProducerIdShardRequest;
                return shard.send_request(METADATA_SHARD, request).await;
            }
            let node = shard.node.clone();
            let change = MetadataChangeShardRequest::new(move |image| {
                let epoch = node.broker_epoch(image);
                controller::producer_ids::next_block(image, node.broker_id, epoch)
            });
            let block = shard.send_request(METADATA_SHARD, change).await;
            let block = block.map_err(|rejection| {
                // A KRaft controller is taking over in a migration. The producer tries again.
                if rejection.code == ErrorCode::NotController {
                    return ErrorCode::CoordinatorLoadInProgress;
                }
                tracing::warn!(
                    error = rejection.code.name(),
                    "could not allocate producer ids in the cluster's metadata: new idempotent and \
                     transactional producers cannot start"
                );
                rejection.code
            })?;
            // Concurrent callers may each get a block; the rest of the one that is replaced is not
            // used.
            *ids.left.borrow_mut() = block;
        }
    }
}
