//! Selects the replicas a consumer may read from: those of its own rack, if `replica.selector.class` is
//! rack-aware (KIP-392).

use config::replication::ReadReplicaSelectionPolicy;

use crate::request::ApiRequest;
use crate::shard::Shard;
use crate::shard_requests::readable_replicas::ReadableReplicas;

/// The first version whose clients read from followers, and send their rack.
const ANY_REPLICA_SINCE: i16 = 11;

/// The replicas for a consumer with this rack, which is empty if it has none.
pub(super) fn replicas_for(shard: &Shard, request: &ApiRequest, rack: &str) -> ReadableReplicas {
    if request.version() < ANY_REPLICA_SINCE {
        return ReadableReplicas::Leader;
    }
    if rack.is_empty()
        || shard.config.replication.replica_selector == ReadReplicaSelectionPolicy::Leader
    {
        return ReadableReplicas::Any;
    }
    let image = shard.image();
    let listener = shard.node.listener_names.name(request.listener);
    let near = image.brokers().filter(|broker| {
        let is_in_rack = broker.rack.as_deref() == Some(rack);
        is_in_rack && !broker.fenced && broker.endpoint(&listener).is_some()
    });
    ReadableReplicas::Near(near.map(|broker| broker.id).collect())
}
