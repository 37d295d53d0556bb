//! Leads from a request's topic and partition index to the shard that owns the partition, without a search in the image.
//!
//! A shard remembers what it has looked up, until its image or the table of owners changes.

use std::cell::Cell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

use controller::image::TopicImage;
use node::TopicIdPartition;
use node::metrics::topics::TopicCounters;
use node::state::integer_hash_map::TrustedKeyMap;
use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, Uuid};
use protocol::topic_name;

use super::{Shard, ShardId};

#[derive(Default)]
pub(super) struct Routes {
    /// By [`TopicIdPartition::topic_number`].
    by_id: TrustedKeyMap<u64, Rc<TopicRoute>>,
    by_name: HashMap<Box<str>, Rc<TopicRoute>>,
    version: u64,
}

/// A topic that exists.
pub struct TopicRoute {
    /// A copy, since all shards would share the reference count of the image's.
    pub name: Rc<str>,
    pub id: Uuid,
    pub is_internal: bool,
    pub counters: Rc<TopicCounters>,
    image: Arc<TopicImage>,
    /// By partition index; `None` until it is looked up.
    owners: Box<[Cell<Option<u16>>]>,
}

impl Shard {
    pub(crate) fn route_by_id(&self, id: Uuid) -> Option<Rc<TopicRoute>> {
        let number = TopicIdPartition::new(id, PartitionIndex(0)).topic_number();
        let by_id = &mut self.routes.borrow_mut().by_id;
        if let Some(known) = by_id.get(&number).filter(|it| it.id == id) {
            return Some(known.clone());
        }
        let route = TopicRoute::new(self.image.borrow().topic_by_id(id)?);
        by_id.insert(number, route.clone());
        Some(route)
    }

    pub(crate) fn route_by_name(&self, name: &str) -> Option<Rc<TopicRoute>> {
        let by_name = &mut self.routes.borrow_mut().by_name;
        if let Some(known) = by_name.get(name) {
            return Some(known.clone());
        }
        let route = TopicRoute::new(self.image.borrow().topic(name)?);
        by_name.insert(name.into(), route.clone());
        Some(route)
    }

    /// Changes when routes that were returned earlier may be wrong.
    pub fn routes_version(&self) -> u64 {
        self.routes.borrow().version
    }

    pub(super) fn forget_routes(&self) {
        self.routes.replace_with(|old| Routes {
            version: old.version + 1,
            ..Routes::default()
        });
    }
}

impl TopicRoute {
    fn new(image: &Arc<TopicImage>) -> Rc<TopicRoute> {
        Rc::new(TopicRoute {
            name: Rc::from(&*image.name),
            id: image.id,
            is_internal: topic_name::is_internal(&image.name),
            counters: TopicCounters::of(image.id),
            owners: vec![Cell::new(None); image.partitions.len()].into(),
            image: image.clone(),
        })
    }

    /// The key of a partition that exists, and [`Shard::owner`].
    pub fn partition(
        &self,
        shard: &Shard,
        index: i32,
    ) -> Result<(TopicIdPartition, ShardId), ErrorCode> {
        let key = TopicIdPartition::new(self.id, PartitionIndex(index));
        let known = self.owners.get(index as usize);
        if let Some(owner) = known.and_then(Cell::get) {
            return Ok((key, ShardId(owner.into())));
        }
        (self.image.partition(key.partition)).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let owner = shard.owner(&key);
        known.inspect(|it| it.set(owner.0.try_into().ok()));
        Ok((key, owner))
    }
}
