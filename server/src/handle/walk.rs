//! Walks through the topics and partitions of a request, and serves up to [`STEPS_MAX`] of them at
//! a time, so that the memory for a request does not grow with their number.

use std::rc::Rc;

use protocol::wire::Elements;

use crate::routing::scatter::Scatter;
use crate::shard::mail::Question;
use crate::shard::{STEPS_MAX, Shard};

/// One step of the iteration over a request's topics and partitions.
pub enum Step<T, P> {
    /// The next topic.
    Topic(T),
    /// The next partition of the topic.
    Part(P),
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
pub struct Walk<'a, T, P> {
    topics: protocol::wire::Iter<'a, T>,
    parts_of: fn(&T) -> Elements<'a, P>,
    parts: Option<protocol::wire::Iter<'a, P>>,
}

impl<'a, T, P> Walk<'a, T, P> {
    /// A walk through `topics` and their partitions.
    pub fn new(topics: &Elements<'a, T>, parts_of: fn(&T) -> Elements<'a, P>) -> Self {
        Walk {
            topics: topics.iter(),
            parts_of,
            parts: None,
        }
    }

    /// Sends requests to the owning shards and writes their results. For each partition `plan`
    /// adds one request or one result to the scatter. `write` gets the same steps, with the result of
    /// each partition.
    pub async fn ask<S, A, Q>(
        self,
        shard: &Rc<Shard>,
        plan: impl FnMut(Step<T, P>, &mut Scatter<S, A>),
        mut question: impl FnMut(Vec<S>) -> Q,
        write: impl FnMut(Step<T, (P, A)>),
    ) where
        Q: Question<Answer = Vec<A>>,
    {
        let gather = async |scatter: Scatter<S, A>| scatter.gather(shard, &mut question).await;
        self.ask_with(shard, plan, gather, write).await;
    }

    /// The same, with `gather` in place of [`Scatter::gather`].
    pub async fn ask_with<S, A>(
        mut self,
        shard: &Rc<Shard>,
        mut plan: impl FnMut(Step<T, P>, &mut Scatter<S, A>),
        mut gather: impl AsyncFnMut(Scatter<S, A>) -> Vec<A>,
        mut write: impl FnMut(Step<T, (P, A)>),
    ) {
        let mut written = self.clone();
        loop {
            let mut scatter = Scatter::new(shard.count());
            let mut steps = 0;
            for step in self.by_ref().take(STEPS_MAX) {
                plan(step, &mut scatter);
                steps += 1;
            }
            let mut answers = gather(scatter).await.into_iter();
            for step in written.by_ref().take(steps) {
                write(match step {
                    Step::Topic(topic) => Step::Topic(topic),
                    Step::Part(part) => {
                        Step::Part((part, answers.next().expect("one answer for each partition")))
                    }
                    Step::End => Step::End,
                });
            }
            if steps < STEPS_MAX {
                return;
            }
            ring::yield_now().await;
        }
    }
}

impl<T, P> Clone for Walk<'_, T, P> {
    fn clone(&self) -> Self {
        Walk {
            topics: self.topics.clone(),
            parts_of: self.parts_of,
            parts: self.parts.clone(),
        }
    }
}

impl<T, P> Iterator for Walk<'_, T, P> {
    type Item = Step<T, P>;

    fn next(&mut self) -> Option<Step<T, P>> {
        if let Some(parts) = &mut self.parts {
            let part = parts.next();
            if part.is_none() {
                self.parts = None;
            }
            return Some(part.map_or(Step::End, Step::Part));
        }
        let topic = self.topics.next()?;
        self.parts = Some((self.parts_of)(&topic).iter());
        Some(Step::Topic(topic))
    }
}
