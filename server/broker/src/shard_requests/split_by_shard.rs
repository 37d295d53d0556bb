//! Splits a request by the shards that own its partitions, and collects the results in the order of the
//! request. The work does not grow with the shards that own none of them.

use std::collections::BTreeMap;
use std::rc::Rc;

use crate::shard::messaging::{Channel, ShardRequest};
use crate::shard::{Shard, ShardId};

/// The partitions of a request by owning shard. The results of some may be known without a shard.
pub struct PartitionsByShard<P, A> {
    by_shard: BTreeMap<ShardId, Vec<P>>,
    sources: Vec<Source<A>>,
}

/// Where the result of a partition comes from.
enum Source<A> {
    Known(A),
    /// The next result in this shard's response.
    Shard(ShardId),
}

impl<P, A> Default for PartitionsByShard<P, A> {
    fn default() -> PartitionsByShard<P, A> {
        PartitionsByShard {
            by_shard: BTreeMap::new(),
            sources: Vec::new(),
        }
    }
}

impl<P, A> PartitionsByShard<P, A> {
    /// Adds a partition whose result is already known.
    pub fn add_result(&mut self, result: A) {
        self.sources.push(Source::Known(result));
    }

    /// Adds a partition for the shard `owner`. Nothing is sent yet.
    pub fn add(&mut self, owner: ShardId, requested: P) {
        self.by_shard.entry(owner).or_default().push(requested);
        self.sources.push(Source::Shard(owner));
    }

    /// Converts the results that are already known.
    pub fn map_results<B>(self, map: impl Fn(A) -> B) -> PartitionsByShard<P, B> {
        let sources = self.sources.into_iter().map(|source| match source {
            Source::Known(result) => Source::Known(map(result)),
            Source::Shard(shard) => Source::Shard(shard),
        });
        PartitionsByShard {
            by_shard: self.by_shard,
            sources: sources.collect(),
        }
    }

    /// Sends each shard its request before it returns. The future has the results in the order of the partitions.
    pub fn gather<Q, F>(self, shard: &Rc<Shard>, request: F) -> impl Future<Output = Vec<A>>
    where
        Q: ShardRequest<Response = Vec<A>>,
        F: FnMut(Vec<P>) -> Q,
    {
        self.gather_by(&**shard, shard, request)
    }

    /// The same in order with what else takes this channel.
    pub fn gather_by<Q, F>(
        self,
        channel: &impl Channel,
        shard: &Rc<Shard>,
        mut request: F,
    ) -> impl Future<Output = Vec<A>>
    where
        Q: ShardRequest<Response = Vec<A>>,
        F: FnMut(Vec<P>) -> Q,
    {
        let send = |(to, partitions)| (to, shard.send_request_by(channel, to, request(partitions)));
        let pending = Vec::from_iter(self.by_shard.into_iter().map(send));
        async move {
            let mut results = BTreeMap::new();
            for (shard, pending) in pending {
                results.insert(shard, pending.await.into_iter());
            }
            let in_order = self.sources.into_iter().map(|source| match source {
                Source::Known(result) => Some(result),
                Source::Shard(shard) => results.get_mut(&shard)?.next(),
            });
            Vec::from_iter(in_order.map(|it| it.expect("every partition has a result")))
        }
    }
}
