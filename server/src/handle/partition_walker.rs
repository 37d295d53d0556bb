//! Walks through the topics and partitions of a request, and serves up to [`STEPS_MAX`] of them at
//! a time, so that the memory for a request does not grow with their number.

use std::rc::Rc;
use std::sync::Arc;

use controller::image::TopicImage;
use protocol::error::ErrorCode;
use protocol::wire::{LazilyDecodedWireArray, WireArrayElementIter};

use crate::partition::TopicIdAndPartitionIndex;
use crate::shard::messaging::ShardRequest;
use crate::shard::{STEPS_MAX, Shard};
use crate::shard_requests::split_by_shard::PartitionsByShard;

/// A topic of a request: `None` if it does not exist, or the error of all its partitions.
pub type TopicLookup<'i> = Result<Option<&'i Arc<TopicImage>>, ErrorCode>;

/// One step of the iteration over a request's topics and partitions.
pub enum RequestTopicOrPartitionItem<T, P> {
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
pub struct RequestTopicPartitionIterator<'a, T, P> {
    topics: WireArrayElementIter<'a, T>,
    partitions_of: fn(&T) -> LazilyDecodedWireArray<'a, P>,
    partitions: Option<WireArrayElementIter<'a, P>>,
}

impl<'a, T, P> RequestTopicPartitionIterator<'a, T, P> {
    pub fn new(
        topics: &LazilyDecodedWireArray<'a, T>,
        partitions_of: fn(&T) -> LazilyDecodedWireArray<'a, P>,
    ) -> Self {
        RequestTopicPartitionIterator {
            topics: topics.iter(),
            partitions_of,
            partitions: None,
        }
    }

    /// Sends requests to the owning shards and writes their results. `plan` gets each partition with the
    /// result of `topic_of` for its topic, and returns its part of a shard's request, or rejects it.
    pub async fn send_request<'i, S, A, Q>(
        self,
        shard: &Rc<Shard>,
        topic_of: impl Fn(&T) -> TopicLookup<'i>,
        mut plan: impl FnMut(TopicLookup<'i>, P) -> Result<(TopicIdAndPartitionIndex, S), ErrorCode>,
        mut shard_request: impl FnMut(Vec<S>) -> Q,
        write: impl FnMut(RequestTopicOrPartitionItem<T, (P, Result<A, ErrorCode>)>),
    ) where
        Q: ShardRequest<Response = Vec<Result<A, ErrorCode>>>,
    {
        let mut known = Ok(None);
        let plan = |step, scatter: &mut PartitionsByShard<_, _>| match step {
            RequestTopicOrPartitionItem::Topic(topic) => known = topic_of(&topic),
            RequestTopicOrPartitionItem::Partition(part) => match plan(known, part) {
                Ok((key, part)) => scatter.add(shard.owner(&key), part),
                Err(error) => scatter.add_result(Err(error)),
            },
            RequestTopicOrPartitionItem::End => {}
        };
        let gather = async |scatter: PartitionsByShard<_, _>| {
            scatter.gather(shard, &mut shard_request).await
        };
        self.send_request_with(plan, gather, write).await;
    }

    /// For each partition `plan` adds one request or one result to the scatter, and `gather` sends the
    /// requests. `write` gets the same steps, with the result of each partition.
    pub async fn send_request_with<S, A>(
        mut self,
        mut plan: impl FnMut(RequestTopicOrPartitionItem<T, P>, &mut PartitionsByShard<S, A>),
        mut gather: impl AsyncFnMut(PartitionsByShard<S, A>) -> Vec<A>,
        mut write: impl FnMut(RequestTopicOrPartitionItem<T, (P, A)>),
    ) {
        let mut written = self.clone();
        loop {
            let mut scatter = PartitionsByShard::default();
            let mut steps = 0;
            for step in self.by_ref().take(STEPS_MAX) {
                plan(step, &mut scatter);
                steps += 1;
            }
            let mut responses = gather(scatter).await.into_iter();
            for step in written.by_ref().take(steps) {
                write(match step {
                    RequestTopicOrPartitionItem::Topic(topic) => {
                        RequestTopicOrPartitionItem::Topic(topic)
                    }
                    RequestTopicOrPartitionItem::Partition(part) => {
                        RequestTopicOrPartitionItem::Partition((
                            part,
                            responses.next().expect("one response for each partition"),
                        ))
                    }
                    RequestTopicOrPartitionItem::End => RequestTopicOrPartitionItem::End,
                });
            }
            if steps < STEPS_MAX {
                return;
            }
            ring::yield_now().await;
        }
    }
}

impl<T, P> Clone for RequestTopicPartitionIterator<'_, T, P> {
    fn clone(&self) -> Self {
        RequestTopicPartitionIterator {
            topics: self.topics.clone(),
            partitions_of: self.partitions_of,
            partitions: self.partitions.clone(),
        }
    }
}

impl<T, P> Iterator for RequestTopicPartitionIterator<'_, T, P> {
    type Item = RequestTopicOrPartitionItem<T, P>;

    fn next(&mut self) -> Option<RequestTopicOrPartitionItem<T, P>> {
        if let Some(partitions) = &mut self.partitions {
            let part = partitions.next();
            if part.is_none() {
                self.partitions = None;
            }
            return Some(part.map_or(
                RequestTopicOrPartitionItem::End,
                RequestTopicOrPartitionItem::Partition,
            ));
        }
        let topic = self.topics.next()?;
        self.partitions = Some((self.partitions_of)(&topic).iter());
        Some(RequestTopicOrPartitionItem::Topic(topic))
    }
}
