//! A topic in a fetch session: its name in the requests, and the route to its partitions or the error for them.

use std::rc::Rc;

use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::Uuid;

use crate::shard::routes::TopicRoute;
use crate::shard::{Shard, ShardId};

/// As the requests have it: since version 13 only the id, and before only the name.
pub type TopicName = (Box<str>, Uuid);

pub struct Topic {
    pub requested: TopicName,
    /// Empty if its id has never been known.
    pub name: Rc<str>,
    pub route: Result<Rc<TopicRoute>, ErrorCode>,
    pub is_denied: bool,
    /// The number of its partitions in the session.
    pub entries: usize,
}

impl Topic {
    pub fn find(shard: &Shard, requested: TopicName) -> Topic {
        let mut topic = Topic {
            name: Rc::from(&*requested.0),
            requested,
            route: Err(ErrorCode::UnknownTopicId),
            is_denied: false,
            entries: 0,
        };
        topic.find_again(shard);
        topic
    }

    /// A client does not send an id again when its topic has been created.
    pub fn find_again(&mut self, shard: &Shard) {
        let found = match &self.requested {
            (name, id) if id.is_zero() => shard.route_by_name(name),
            (_, id) => shard.route_by_id(*id),
        };
        self.route = match found {
            Some(route) => {
                self.name = route.name.clone();
                Ok(route)
            }
            None if self.name.is_empty() => Err(ErrorCode::UnknownTopicId),
            None if shard.route_by_name(&self.name).is_some() => {
                Err(ErrorCode::InconsistentTopicId)
            }
            None => Err(ErrorCode::UnknownTopicOrPartition),
        };
    }

    /// A denial hides whether the partition exists.
    pub fn partition(
        &self,
        shard: &Shard,
        index: i32,
    ) -> Result<(TopicIdPartition, ShardId), ErrorCode> {
        match &self.route {
            _ if self.is_denied => Err(ErrorCode::TopicAuthorizationFailed),
            Ok(route) => route.partition(shard, index),
            Err(error) => Err(*error),
        }
    }
}
