//! Applies a member's acknowledgements on the shard that owns their partitions.

use std::rc::Rc;
use std::sync::Arc;

use broker::partition::result_collector::ResultCollector;
use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use coordinator::share::state::Refusal;
use coordinator::share::window::Ack;
use node::TopicIdPartition;
use node::state::share_sessions::Session;
use protocol::error::ErrorCode;

use super::{Settings, SharePartitions};

/// One request's partitions on one shard. The response follows when their changes are stored.
pub struct Acknowledge {
    pub session: Arc<Session>,
    pub settings: Settings,
    pub partitions: Vec<(TopicIdPartition, Vec<Ack>)>,
}

impl ShardRequest for Acknowledge {
    type Response = Vec<Result<(), Refusal>>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        let gather = ResultCollector::new(self.partitions.len(), |results| done.put(results));
        for (slot, (key, acks)) in self.partitions.iter().enumerate() {
            let (found, gather) = (
                SharePartitions::find(shard, key, &self.session.group),
                gather.clone(),
            );
            match found.and_then(|it| it.ok_or(ErrorCode::UnknownTopicOrPartition)) {
                Ok(share) => {
                    share.configure(self.settings);
                    share.acknowledge(
                        &self.session.member,
                        acks,
                        Box::new(move |result| gather.put(slot, result)),
                    );
                }
                Err(error) => gather.put(slot, Err(error.into())),
            }
        }
    }
}
