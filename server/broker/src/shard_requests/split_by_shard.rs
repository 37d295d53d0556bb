//! Splits a request by the shards that own its partitions, and collects the results in the order of the
//! request. The work does not grow with the shards that own none of them.

use std::rc::Rc;

use crate::shard::messaging::{PendingShardResponse, ShardRequest};
use crate::shard::{Shard, ShardId};

/// The partitions of a request by owning shard. The results of some may be known without a shard.
pub struct PartitionsByShard<P, A> {
    /// Sorted by shard. Only those with partitions.
    by_shard: Vec<(ShardId, Vec<P>)>,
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
            by_shard: Vec::new(),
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
        let place = place_of(&self.by_shard, owner).unwrap_or_else(|place| {
            self.by_shard.insert(place, (owner, Vec::new()));
            place
        });
        self.by_shard[place].1.push(requested);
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

    /// Sends each shard its request, and returns the results in the order of the partitions.
    pub async fn gather<Q>(self, shard: &Rc<Shard>, request: impl FnMut(Vec<P>) -> Q) -> Vec<A>
    where
        Q: ShardRequest<Response = Vec<A>>,
    {
        self.send_requests(shard, request).results().await
    }

    /// Sends each shard its request. All are sent when this returns.
    pub fn send_requests<Q>(
        self,
        shard: &Rc<Shard>,
        mut request: impl FnMut(Vec<P>) -> Q,
    ) -> PendingShardResponses<A>
    where
        Q: ShardRequest<Response = Vec<A>>,
    {
        let shards = self.by_shard.into_iter();
        let pending =
            shards.map(|(to, partitions)| (to, shard.send_request(to, request(partitions))));
        PendingShardResponses {
            pending: pending.collect(),
            sources: self.sources,
        }
    }
}

/// The responses that a split request waits for.
pub struct PendingShardResponses<A> {
    /// Sorted by shard.
    pending: Vec<(ShardId, PendingShardResponse<Vec<A>>)>,
    sources: Vec<Source<A>>,
}

impl<A> PendingShardResponses<A> {
    /// Returns the results in the order of the partitions.
    pub async fn results(self) -> Vec<A> {
        let mut results = Vec::with_capacity(self.pending.len());
        for (shard, pending) in self.pending {
            results.push((shard, pending.await.into_iter()));
        }
        let in_order = self.sources.into_iter().map(|source| match source {
            Source::Known(result) => result,
            Source::Shard(shard) => {
                let place = place_of(&results, shard).expect("the shard has responded");
                results[place]
                    .1
                    .next()
                    .expect("every partition has a result")
            }
        });
        in_order.collect()
    }
}

/// The index of a shard's entry, or else the index at which to insert it.
fn place_of<T>(entries: &[(ShardId, T)], shard: ShardId) -> Result<usize, usize> {
    entries.binary_search_by_key(&shard, |(id, _)| *id)
}
