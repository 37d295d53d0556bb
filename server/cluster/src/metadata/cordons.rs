//! Keeps a standalone node's registration up to date with its cordoned log directories (KIP-1066), so that placement
//! sees them. A KRaft broker reports them in its heartbeats instead.

use std::rc::Rc;

use broker::shard::{METADATA_SHARD, Shard};
use controller::{MetadataImage, MetadataRecordsAndResponse, cordons};
use node::SharedNodeState;
use node::state::metadata_mode::MetadataMode;

use crate::metadata::change::MetadataChangeShardRequest;

/// The record that the registration in `image` lacks, if any.
pub fn decide(node: &SharedNodeState, image: &MetadataImage) -> MetadataRecordsAndResponse<()> {
    let (me, cordoned) = (node.broker_id, node.directories.cordoned_ids());
    let had_any = image
        .broker(me)
        .is_some_and(|it| it.cordoned_log_dirs.is_some());
    let record = cordons::report(image, me, &cordoned).filter(|_| had_any || !cordoned.is_empty());
    MetadataRecordsAndResponse {
        records: Vec::from_iter(record),
        outcome: (),
    }
}

/// Queues that record, so that it precedes the requests which follow the change of the setting.
pub fn record(shard: &Rc<Shard>, image: &MetadataImage) {
    let is_standalone = matches!(shard.node.metadata_mode, MetadataMode::Standalone);
    if !is_standalone || decide(&shard.node, image).records.is_empty() {
        return;
    }
    let node = shard.node.clone();
    let change = MetadataChangeShardRequest::new(move |image| Ok(decide(&node, image)));
    let recorded = shard.send_request(METADATA_SHARD, change);
    ring::spawn(async move {
        if let Err(rejection) = recorded.await {
            tracing::warn!(
                error = rejection.code.name(),
                "could not record the cordoned log directories in the cluster's metadata; retrying at its next change"
            );
        }
    });
}
