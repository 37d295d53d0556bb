//! Splits a request by the shards that own its partitions, and collects the results in the order of the
//! request.

use std::rc::Rc;

use crate::shard::mail::{PendingAnswer, Question};
use crate::shard::{Shard, ShardId};

/// The partitions of a request by owning shard. The results of some may be known without a shard.
pub struct Scatter<P, A> {
    by_shard: Vec<Vec<P>>,
    sources: Vec<AnswerSource<A>>,
}

/// Where the result of a partition comes from.
enum AnswerSource<A> {
    Answered(A),
    /// The next result in this shard's response.
    AskedOf(ShardId),
}

impl<P, A> Scatter<P, A> {
    /// A request without partitions, on a node with `shards` shards.
    pub fn new(shards: usize) -> Scatter<P, A> {
        Scatter {
            by_shard: (0..shards).map(|_| Vec::new()).collect(),
            sources: Vec::new(),
        }
    }

    /// Adds a partition whose result is already known.
    pub fn answered(&mut self, answer: A) {
        self.sources.push(AnswerSource::Answered(answer));
    }

    /// Adds a partition for the shard `owner`. Nothing is sent yet.
    pub fn ask(&mut self, owner: ShardId, part: P) {
        self.by_shard[owner.0].push(part);
        self.sources.push(AnswerSource::AskedOf(owner));
    }

    /// Converts the results that are already known.
    pub fn map_answers<B>(self, map: impl Fn(A) -> B) -> Scatter<P, B> {
        let sources = self.sources.into_iter().map(|source| match source {
            AnswerSource::Answered(answer) => AnswerSource::Answered(map(answer)),
            AnswerSource::AskedOf(shard) => AnswerSource::AskedOf(shard),
        });
        Scatter {
            by_shard: self.by_shard,
            sources: sources.collect(),
        }
    }

    /// The number of shards with partitions.
    pub fn shards_asked(&self) -> usize {
        self.by_shard
            .iter()
            .filter(|parts| !parts.is_empty())
            .count()
    }

    /// Sends each shard its request, and returns the results in the order of the partitions.
    pub async fn gather<Q>(self, shard: &Rc<Shard>, question: impl FnMut(Vec<P>) -> Q) -> Vec<A>
    where
        Q: Question<Answer = Vec<A>>,
    {
        self.ask_all(shard, question).answers().await
    }

    /// Sends each shard its request. All are sent when this returns.
    pub fn ask_all<Q>(self, shard: &Rc<Shard>, mut question: impl FnMut(Vec<P>) -> Q) -> AllAsked<A>
    where
        Q: Question<Answer = Vec<A>>,
    {
        let shards = self.by_shard.into_iter().enumerate();
        let asked = shards.map(|(to, parts)| match parts.is_empty() {
            true => None,
            false => Some(shard.ask(ShardId(to), question(parts))),
        });
        AllAsked {
            asked: asked.collect(),
            sources: self.sources,
        }
    }
}

/// The responses that a split request waits for.
pub struct AllAsked<A> {
    asked: Vec<Option<PendingAnswer<Vec<A>>>>,
    sources: Vec<AnswerSource<A>>,
}

impl<A> AllAsked<A> {
    /// Returns the results in the order of the partitions.
    pub async fn answers(self) -> Vec<A> {
        let mut answers = Vec::with_capacity(self.asked.len());
        for asked in self.asked {
            answers.push(match asked {
                Some(asked) => asked.await.into_iter(),
                None => Vec::new().into_iter(),
            });
        }
        let answers_in_order = self.sources.into_iter().map(|source| match source {
            AnswerSource::Answered(answer) => answer,
            AnswerSource::AskedOf(shard) => {
                answers[shard.0].next().expect("every part is answered")
            }
        });
        answers_in_order.collect()
    }
}
