//! Serves the fetch sessions of followers on the shard that owns the partitions. A shard session keeps the
//! follower's fetch offsets, and reads only the partitions that are named or have changed. The shard with the
//! follower's connection merges the responses (`handle/records/fetch/follower_session`).

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Instant;

use protocol::error::ErrorCode;
use protocol::ids::Offset;

use crate::partition::PartitionKey;
use crate::partition::session_marks::{SessionMark, SessionMarks};
use crate::routing::read::{
    Attempt, ClientSupports, FirstBatch, Follower, Isolation, PartRead, ReadPart, ReadQuestion,
    Reading, available_bytes, watch_for,
};
use crate::routing::readable_replicas::ReadableReplicas;
use crate::routing::watches::Ticket;
use crate::shard::mail::{AnswerSender, Question};
use crate::shard::trusted_keys::TrustedKeyMap;
use crate::shard::{Shard, ShardId};

/// Identifies a follower's session on all shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SessionKey {
    /// The shard of the follower's connection.
    pub home: ShardId,
    /// The number of the session on that shard.
    pub number: u64,
}

/// A follower's fetch, for one shard of its session.
pub struct ShareQuestion {
    pub session: SessionKey,
    pub follower: Follower,
    /// Whether the fetch has waited.
    pub attempt: Attempt,
    /// The partitions that the request names. They must exist.
    pub named: Vec<ReadPart>,
    /// The partitions that are removed from the session.
    pub forgotten: Vec<PartitionKey>,
    /// The byte limit of the response. Each partition is read as if it were the only one.
    pub max_bytes: usize,
    /// With this number of available bytes the fetch does not wait.
    pub min_bytes: u64,
    /// The fetch to wake if fewer bytes are available now, after that number of new ones.
    pub watch: Option<(Ticket, u64)>,
    /// If the fetch waits, it lingers briefly for this number of appends.
    pub gathers: u32,
}

/// The result of a partition that has changed or has records for the follower.
pub struct ShareRead {
    pub key: PartitionKey,
    /// Its byte limit.
    pub max_bytes: usize,
    /// It is in the response even without records.
    pub has_news: bool,
    pub read: PartRead,
}

/// One shard's contribution to the response to a follower.
#[derive(Default)]
pub struct ShareAnswer {
    /// The partitions to return, in the order in which they get room in the response.
    pub reads: Vec<ShareRead>,
    /// The number of partitions in the shard session.
    pub parts: usize,
    /// The number of appends since the last response, see [`replication::gathering`].
    pub appends: u32,
}

/// The followers' sessions on one shard.
#[derive(Default)]
pub struct SessionShares {
    by_session: RefCell<HashMap<SessionKey, SessionShare>>,
}

struct SessionShare {
    follower: Follower,
    marks: Rc<SessionMarks>,
    parts: TrustedKeyMap<PartitionKey, SharePart>,
    next_place: u64,
}

struct SharePart {
    part: ReadPart,
    mark: Rc<SessionMark>,
    /// The high watermark and the log start offset in the last response; `None` if the partition must be in
    /// the next one.
    sent: Option<(Offset, Offset)>,
}

impl Question for ShareQuestion {
    type Answer = ShareAnswer;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<ShareAnswer>) {
        let now = ring::timer::now();
        let shares = shard.part::<SessionShares>();
        let mut by_session = shares.by_session.borrow_mut();
        if self.attempt == Attempt::First {
            let share = by_session
                .entry(self.session)
                .or_insert_with(|| SessionShare::new(self.follower));
            share.update(shard, &self, now);
        }
        let Some(share) = by_session.get_mut(&self.session) else {
            return done.put(ShareAnswer::default()); // The session has ended meanwhile.
        };
        let appends = share.marks.take_appends();
        let needed = self.gathers.saturating_sub(appends);
        let watch = self.watch.map(|watch| watch_for(shard, watch));
        watch.iter().for_each(|watch| watch.needs_appends(needed));
        share.marks.wait(watch.clone());
        let question = ReadQuestion {
            parts: share.take_marked(shard),
            isolation: Isolation::LogEnd,
            follower: Some(self.follower),
            replicas: ReadableReplicas::Leader,
            attempt: self.attempt,
            supports: ClientSupports {
                batches: true,
                zstd: true,
            },
            max_bytes: self.max_bytes,
            first_batch: FirstBatch::Whole,
            watch: None,
        };
        drop(by_session);
        let here = shard.clone();
        Reading::new(question, watch).run(shard, move |parts, reads| {
            let mut by_session = here.part::<SessionShares>().by_session.borrow_mut();
            let answer = match by_session.get_mut(&self.session) {
                None => ShareAnswer::default(),
                Some(share) => {
                    if self.attempt == Attempt::First {
                        share.marks.on_fetch(now);
                    }
                    if available_bytes(&reads) >= self.min_bytes && needed == 0 {
                        share.marks.wait(None);
                    }
                    share.answer(&here, parts, reads)
                }
            };
            drop(by_session);
            done.put(ShareAnswer { appends, ..answer });
        });
    }
}

impl SessionShares {
    /// Ends a session.
    pub fn end(&self, shard: &Shard, session: SessionKey) {
        let Some(share) = self.by_session.borrow_mut().remove(&session) else {
            return;
        };
        for (key, part) in &share.parts {
            if let Some(partition) = shard.partition(key) {
                partition.remove_mark(&part.mark);
            }
        }
    }
}

impl SessionShare {
    fn new(follower: Follower) -> SessionShare {
        SessionShare {
            follower,
            marks: SessionMarks::new(follower.broker),
            parts: TrustedKeyMap::default(),
            next_place: 0,
        }
    }

    /// Applies the changes in a request. Named partitions are read after all others, since their last
    /// records were in a response.
    fn update(&mut self, shard: &Shard, question: &ShareQuestion, now: Instant) {
        if self.follower != question.follower {
            // The leaders have to know the broker's new registration.
            self.follower = question.follower;
            self.parts.values().for_each(|part| part.mark.set());
        }
        for part in &question.named {
            let place = self.next_place;
            self.next_place += 1;
            match self.parts.get_mut(&part.key) {
                Some(known) => {
                    known.part = part.clone();
                    known.mark.set_at(place);
                }
                None => {
                    let new = SharePart {
                        part: part.clone(),
                        mark: SessionMark::new(&self.marks, part.key, place, now),
                        sent: None,
                    };
                    self.parts.insert(part.key, new);
                }
            }
        }
        for key in &question.forgotten {
            if let Some(part) = self.parts.remove(key) {
                part.mark.clear();
                if let Some(partition) = shard.partition(key) {
                    partition.remove_mark(&part.mark);
                }
            }
        }
    }

    /// The partitions to read.
    fn take_marked(&self, shard: &Shard) -> Vec<ReadPart> {
        let marked = self.marks.take().map(|key| {
            let SharePart { part, mark, .. } = &self.parts[&key];
            mark.on_read();
            if let Some(partition) = shard.partition(&key) {
                partition.add_mark(mark);
            }
            part.clone()
        });
        marked.collect()
    }

    fn answer(&mut self, shard: &Shard, parts: Vec<ReadPart>, reads: Vec<PartRead>) -> ShareAnswer {
        let reads = parts
            .into_iter()
            .zip(reads)
            .filter_map(|(part, read)| self.keep_answer(shard, &part, read));
        ShareAnswer {
            reads: reads.collect(),
            parts: self.parts.len(),
            appends: 0,
        }
    }

    /// Returns the result if it must be sent to the follower.
    fn keep_answer(&mut self, shard: &Shard, part: &ReadPart, read: PartRead) -> Option<ShareRead> {
        let known = self.parts.get_mut(&part.key)?;
        let bounds = (read.high_watermark, read.log_start_offset);
        let has_news = read.is_urgent() || known.sent != Some(bounds);
        // After an error the partition is in the response again once the error ends.
        known.sent = (read.error == ErrorCode::None).then_some(bounds);
        if read.is_urgent() || part.fetch_offset < read.upper_bound {
            known.mark.set();
        } else if let Some(partition) = shard.partition(&part.key) {
            partition.mark_for_joining();
        }
        (has_news || read.bytes() > 0).then(|| ShareRead {
            key: part.key,
            max_bytes: part.max_bytes,
            has_news,
            read,
        })
    }
}
