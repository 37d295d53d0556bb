//! Walks through the topics and partitions of a request, and serves up to [`STEPS_MAX`] of them at
//! a time, so that the memory for a request does not grow with their number.
//!
//! Other tasks run between the chunks: 20 ms is the longest that a shard may be away from its other connections.

use std::rc::Rc;
use std::sync::Arc;

use controller::image::TopicImage;
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::wire::{LazilyDecodedWireArray, WireArrayElementIter};

use crate::shard::messaging::ShardRequest;
use crate::shard::{STEPS_MAX, Shard};
use crate::shard_requests::split_by_shard::PartitionsByShard;

/// A topic of a request: `None` if it does not exist, or the error of all its partitions.
pub type TopicLookup<'i> = Result<Option<&'i Arc<TopicImage>>, ErrorCode>;

/// One step of the iteration over a request's topics and partitions.
pub enum Step<T, P> {
    Topic(T),
    Partition(P),
    /// The end of the topic's partitions.
    End,
}

/// Lets other tasks run after every [`STEPS_MAX`] steps.
pub async fn yield_between_steps(step: usize) {
    if step % STEPS_MAX == STEPS_MAX - 1 {
        ring::yield_now().await;
    }
}

/// Iterates over a request's topics and partitions.
#[derive(Clone)]
pub struct PartitionWalker<'a, T, P> {
    topics: WireArrayElementIter<'a, T>,
    partitions_of: fn(&T) -> LazilyDecodedWireArray<'a, P>,
    partitions: Option<WireArrayElementIter<'a, P>>,
}

impl<'a, T, P> PartitionWalker<'a, T, P> {
    pub fn new(
        topics: &LazilyDecodedWireArray<'a, T>,
        partitions_of: fn(&T) -> LazilyDecodedWireArray<'a, P>,
    ) -> Self {
        PartitionWalker {
            topics: topics.iter(),
            partitions_of,
            partitions: None,
        }
    }

    /// Sends requests to the owning shards and writes their results. `plan` gets each partition with the
    /// result of `topic_of` for its topic, and returns its part of a shard's request, or rejects it.
    pub async fn send_request<'i, S, A, Q>(
        mut self,
        shard: &Rc<Shard>,
        topic_of: impl Fn(&T) -> TopicLookup<'i>,
        mut plan: impl FnMut(TopicLookup<'i>, P) -> Result<(TopicIdPartition, S), ErrorCode>,
        mut shard_request: impl FnMut(Vec<S>) -> Q,
        mut write: impl FnMut(Step<T, (P, Result<A, ErrorCode>)>),
    ) where
        Self: Clone,
        Q: ShardRequest<Response = Vec<Result<A, ErrorCode>>>,
    {
        let mut known = Ok(None);
        loop {
            let chunk = self.clone();
            let mut scatter = PartitionsByShard::default();
            for step in self.chunk() {
                match step {
                    Step::Topic(topic) => known = topic_of(&topic),
                    Step::Partition(part) => match plan(known, part) {
                        Ok((key, part)) => scatter.add(shard.owner(&key), part),
                        Err(error) => scatter.add_result(Err(error)),
                    },
                    Step::End => {}
                }
            }
            let results = scatter.gather(shard, &mut shard_request).await;
            chunk.with_results(results).for_each(&mut write);
            if self.is_done() {
                return;
            }
            ring::yield_now().await;
        }
    }

    /// The next steps that are served together.
    pub fn chunk(&mut self) -> impl Iterator<Item = Step<T, P>> {
        self.take(STEPS_MAX)
    }

    /// The steps of [`Self::chunk`], each partition with its result.
    pub fn with_results<A>(self, results: Vec<A>) -> impl Iterator<Item = Step<T, (P, A)>> {
        let mut results = results.into_iter();
        self.take(STEPS_MAX).map(move |step| match step {
            Step::Topic(topic) => Step::Topic(topic),
            Step::Partition(part) => {
                Step::Partition((part, results.next().expect("one result for each partition")))
            }
            Step::End => Step::End,
        })
    }

    pub fn is_done(&self) -> bool {
        self.partitions.is_none() && self.topics.len() == 0
    }
}

impl<T, P> Iterator for PartitionWalker<'_, T, P> {
    type Item = Step<T, P>;

    fn next(&mut self) -> Option<Step<T, P>> {
        if let Some(partitions) = &mut self.partitions {
            let part = partitions.next();
            if part.is_none() {
                self.partitions = None;
            }
            return Some(part.map_or(Step::End, Step::Partition));
        }
        let topic = self.topics.next()?;
        self.partitions = Some((self.partitions_of)(&topic).iter());
        Some(Step::Topic(topic))
    }
}
