//! The partitions of a fetch session (KIP-227), on the shard of its connection: what the client wants of each, which
//! shard reads it, and what the client has got. The client sends only what has changed, and so does the response.
//!
//! Invariant: a partition that is not among `reads` has nothing new for the client.

use std::collections::HashMap;
use std::rc::{Rc, Weak};

use node::TopicIdPartition;
use node::metrics::topics::{SessionFetchCounter, TopicCounters};
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use protocol::messages::fetch::FetchPartition;
use protocol::messages::fetch::in_frame::{FetchRequest, FetchTopic};
use security::principal::KafkaPrincipal;
use slab::Slab;

use super::authorization::denial_of;
use super::params::SessionClaim;
use super::session_part::{ReadLists, ReadResponse, Wanted};
use super::session_topic::{Topic, TopicName};
use super::wait::{Found, Wait};
use super::{Fetches, Row};
use crate::authorizer::RequestAuthorizer;
use crate::shard::{Shard, ShardId};
use crate::shard_requests::fetch_records::{LogReadResult, PartitionToFetch, ReadParams};
use crate::shard_requests::remote_reads::StoreWait;

/// An idle session does not keep the memory that its busiest fetch has needed.
const ROOM_PER_CHANGE: usize = 32;

#[derive(Default)]
pub struct Session {
    pub number: u64,
    /// That of its running fetch. The id is 0 between fetches, and unless the cache knows the session.
    pub claim: SessionClaim,
    /// The client of that fetch, if there is an authorizer.
    pub owner: Option<KafkaPrincipal>,
    /// Those of its last fetch.
    params: Option<ReadParams>,
    pub topics: Slab<Topic>,
    topic_keys: HashMap<TopicName, u32>,
    pub entries: Slab<Entry>,
    /// By [`entry_name`].
    entry_keys: HashMap<u64, u32>,
    /// Keys that were found lately, by a simple hash of their names. A hint may be wrong, but takes less time than `entry_keys`.
    hints: Vec<u32>,
    /// The most entries that it has had. Their memory stays.
    pub size: usize,
    /// The entries of the present request.
    named: Vec<u32>,
    next_place: u64,
    routes_version: u64,
    /// One for each shard that has had partitions of the session.
    pub parts: Vec<Part>,
    /// The latest results of the entries that the next response may have to include.
    pub reads: Vec<(u32, LogReadResult)>,
    counter: SessionFetchCounter,
    pub fetches: Weak<Fetches>,
}

pub struct Entry {
    pub topic: u32,
    pub wanted: PartitionToFetch,
    /// Those with lower places get room in a response first.
    pub place: u64,
    /// Its part, and its slot there. `None` if it is rejected.
    slot: Option<(u32, u32)>,
    /// The high watermark and the log start offset in the last response; `None` if it must be in the next one.
    sent: Option<(Offset, Offset)>,
    /// Its index in `reads`.
    read: Option<u32>,
}

pub struct Part {
    pub owner: ShardId,
    /// Each with the counters of its topic.
    slots: Slab<Rc<TopicCounters>>,
    /// For its next read.
    pub lists: ReadLists,
    /// How many of those names are of earlier requests, and can wait for that read.
    deferred: usize,
    /// The entries for which its last read had anything, each as a client names it that has got all of that.
    /// `None` if another read is needed anyway.
    continuation: Vec<(u32, Option<PartitionToFetch>)>,
}

impl Session {
    pub fn new(fetches: Weak<Fetches>, number: u64, routes_version: u64) -> Box<Session> {
        let mut new = Box::<Session>::default();
        (new.fetches, new.number, new.routes_version) = (fetches, number, routes_version);
        new
    }

    /// Adds or changes partitions. One that is named twice keeps its first place and gets its last parameters.
    pub fn add(
        &mut self,
        shard: &Shard,
        topic: &FetchTopic<'_>,
        partitions: impl Iterator<Item = FetchPartition>,
    ) {
        let name = || (Box::from(&*topic.topic), topic.topic_id);
        let mut topic_key = None;
        for part in partitions {
            let topic = *topic_key.get_or_insert_with(|| self.add_topic(shard, name()));
            let wanted = PartitionToFetch {
                key: TopicIdPartition::new(Uuid::ZERO, PartitionIndex(part.partition)),
                fetch_offset: Offset(part.fetch_offset),
                current_leader_epoch: LeaderEpoch(part.current_leader_epoch),
                last_fetched_epoch: LeaderEpoch(part.last_fetched_epoch),
                log_start_offset: Offset(part.log_start_offset),
                max_bytes: part.partition_max_bytes.max(0) as usize,
            };
            self.add_entry(topic, wanted);
        }
        if self.named.len() > 2 * self.size {
            self.named.sort_unstable();
            self.named.dedup();
        }
    }

    fn add_entry(&mut self, topic: u32, mut wanted: PartitionToFetch) {
        let key = self.find_or_add(topic, wanted);
        let entry = &mut self.entries[key as usize];
        // A follower drops a response that arrives after its new epoch has begun.
        if entry.wanted.current_leader_epoch != wanted.current_leader_epoch {
            entry.sent = None;
        }
        wanted.key = entry.wanted.key;
        entry.wanted = wanted;
        self.named.push(key);
        self.size = self.size.max(self.entries.len());
    }

    fn find_or_add(&mut self, topic: u32, wanted: PartitionToFetch) -> u32 {
        let index = wanted.key.partition;
        self.hints.resize((self.size + 1).next_power_of_two(), 0);
        let hash = topic.wrapping_mul(0x9e37_79b9).wrapping_add(index.0 as u32);
        let at = hash as usize & (self.hints.len() - 1);
        let hint = &mut self.hints[at];
        let is_it = |it: &Entry| it.topic == topic && it.wanted.key.partition == index;
        if !self.entries.get(*hint as usize).is_some_and(is_it) {
            let known = self.entry_keys.entry(entry_name(topic, index.0));
            *hint = *known.or_insert_with(|| {
                self.topics[topic as usize].entries += 1;
                self.next_place += 1;
                self.entries.insert(Entry {
                    topic,
                    wanted,
                    place: self.next_place,
                    slot: None,
                    sent: None,
                    read: None,
                }) as u32
            });
        }
        *hint
    }

    fn add_topic(&mut self, shard: &Shard, name: TopicName) -> u32 {
        let insert = |it: &TopicName| self.topics.insert(Topic::find(shard, it.clone())) as u32;
        *self.topic_keys.entry(name).or_insert_with_key(insert)
    }

    /// Removes the partitions that the request lists for that.
    pub fn forget(&mut self, body: &FetchRequest<'_>) {
        for forgotten in body.forgotten_topics_data.iter() {
            let requested = (Box::from(&*forgotten.topic), forgotten.topic_id);
            let Some(&topic) = self.topic_keys.get(&requested) else {
                continue;
            };
            for index in forgotten.partitions.iter() {
                if let Some(key) = self.entry_keys.remove(&entry_name(topic, index)) {
                    self.leave_part(key);
                    self.remove_read(key);
                    self.entries.remove(key as usize);
                    self.topics[topic as usize].entries -= 1;
                }
            }
            if self.topics[topic as usize].entries == 0 {
                self.topics.remove(topic as usize);
                self.topic_keys.remove(&requested);
            }
        }
    }

    /// Passes the named partitions to their shards, or rejects them. After a change of the metadata or of the client's
    /// rights it looks at all partitions, so that a session does not outlast either.
    pub fn route(&mut self, shard: &Shard, authorizer: &RequestAuthorizer) {
        let is_stale = self.routes_version != shard.routes_version();
        self.routes_version = shard.routes_version();
        let mut has_changed = is_stale;
        if is_stale || authorizer.is_enabled() {
            for (_, topic) in &mut self.topics {
                if is_stale {
                    topic.find_again(shard);
                }
                let is_denied = denial_of(authorizer, &topic.name, topic.entries).is_some();
                has_changed |= std::mem::replace(&mut topic.is_denied, is_denied) != is_denied;
            }
        }
        let mut keys = std::mem::take(&mut self.named);
        for key in keys.drain(..) {
            if self.entries.contains(key as usize) {
                self.route_entry(shard, key, true);
            }
        }
        if has_changed {
            keys.extend(self.entries.iter().map(|(key, _)| key as u32));
            for key in keys.drain(..) {
                self.route_entry(shard, key, false);
            }
        }
        self.named = keys;
    }

    fn route_entry(&mut self, shard: &Shard, key: u32, is_named: bool) {
        let entry = &self.entries[key as usize];
        let topic = entry.topic as usize;
        let found = self.topics[topic].partition(shard, entry.wanted.key.partition.0);
        let present =
            (entry.slot).map(|(part, _)| (entry.wanted.key, self.parts[part as usize].owner));
        if present != found.ok() {
            self.leave_part(key);
        } else if present.is_some() && !is_named {
            return;
        }
        let (partition, owner) = match found {
            Ok(found) => found,
            Err(error) => return self.add_read(key, LogReadResult::failed(error)),
        };
        let entry = &mut self.entries[key as usize];
        let (part, slot) = *entry.slot.get_or_insert_with(|| {
            let known = self.parts.iter().position(|it| it.owner == owner);
            let part = known.unwrap_or(self.parts.len());
            self.parts.extend(known.is_none().then(|| Part::new(owner)));
            let route = self.topics[topic].route.as_ref();
            let counters = route.expect("it has the partition").counters.clone();
            self.counter.add_partition(&counters);
            (part as u32, self.parts[part].slots.insert(counters) as u32)
        });
        entry.wanted.key = partition;
        let wanted = Wanted {
            entry: key,
            place: entry.place,
            partition: entry.wanted,
        };
        (self.parts[part as usize].lists.named).push((slot, Some(wanted)));
    }

    fn leave_part(&mut self, key: u32) {
        if let Some((part, slot)) = self.entries[key as usize].slot.take() {
            let part = &mut self.parts[part as usize];
            (self.counter).remove_partition(&part.slots.remove(slot as usize));
            part.lists.named.push((slot, None));
        }
    }

    /// Counts a fetch, and reports to `wait` what it changes for each part.
    pub fn begin_fetch(&mut self, params: &ReadParams, wait: &mut Wait) {
        let has_new_params = self.params.replace(params.clone()).as_ref() != Some(params);
        let mut partitions = 0;
        for (index, part) in self.parts.iter_mut().enumerate() {
            partitions += part.slots.len();
            let named = part.lists.named.len() - part.deferred;
            // A follower's new offsets commit records, so they cannot wait.
            let may_wait = !has_new_params && params.follower.is_none();
            if may_wait && named > 0 && part.only_continues(named, &self.entries) {
                part.deferred += named;
                wait.on_taken(index);
            } else if has_new_params || named > 0 {
                wait.on_named(index);
            }
            part.continuation.clear();
        }
        self.counter.on_fetch(partitions);
    }

    /// Whether the fetch responds at once, because of the partitions that are rejected here.
    pub fn is_urgent(&self) -> bool {
        let mut rejected =
            (self.reads.iter()).filter(|it| self.entries[it.0 as usize].slot.is_none());
        self.parts.iter().all(|it| it.slots.is_empty())
            || rejected.any(|(key, read)| self.found_in(*key, read).is_urgent)
    }

    /// Takes the results of a part.
    pub fn add_reads(&mut self, mut response: ReadResponse) -> Found {
        let (mut found, index) = (Found::default(), response.part.index);
        self.parts[index].continuation.clear();
        for (key, result) in response.lists.results.drain(..) {
            found.add(self.found_in(key, &result));
            self.parts[index].add_read(key, self.entries[key as usize].wanted, &result);
            self.add_read(key, result);
        }
        (self.parts[index].lists, self.parts[index].deferred) = (response.lists, 0);
        found
    }

    fn found_in(&self, key: u32, read: &LogReadResult) -> Found {
        let is_follower = self.params.as_ref().is_some_and(|it| it.follower.is_some());
        let bytes = read.available_bytes(self.entries[key as usize].wanted.max_bytes);
        let mut found = Found {
            bytes,
            excess_bytes: (read.bytes() as u64).saturating_sub(bytes),
            is_urgent: read.is_urgent() && (is_follower || !is_unavailable(read.error)),
            ..Found::default()
        };
        match read.store_wait {
            Some(StoreWait::Downloading) => found.is_downloading = true,
            Some(StoreWait::DownloadingAgain(at)) => found.downloading_again_since = Some(at),
            Some(StoreWait::Failed(_)) => found.has_failed_download = true,
            None => {}
        }
        found
    }

    /// Replaces an earlier result of the same entry.
    fn add_read(&mut self, key: u32, read: LogReadResult) {
        let entry = &mut self.entries[key as usize];
        match entry.read {
            Some(at) => self.reads[at as usize].1 = read,
            None if entry.is_news(&read) || read.store_wait.is_some() => {
                entry.read = Some(self.reads.len() as u32);
                self.reads.push((key, read));
            }
            None => {}
        }
    }

    /// Releases the memory and the files of records that are not sent now. The next round reads them again.
    pub fn drop_records(&mut self) {
        self.reads.iter_mut().for_each(|it| it.1.slice = None);
    }

    fn remove_read(&mut self, key: u32) {
        if let Some(at) = self.entries[key as usize].read.take() {
            self.reads.swap_remove(at as usize);
            if let Some((moved, _)) = self.reads.get(at as usize) {
                self.entries[*moved as usize].read = Some(at);
            }
        }
    }

    /// The index in `reads` of a partition.
    pub fn read_of(&self, topic: &Topic, index: i32) -> Option<usize> {
        let topic = self.topic_keys.get(&topic.requested)?;
        let key = self.entry_keys.get(&entry_name(*topic, index))?;
        Some(self.entries[*key as usize].read? as usize)
    }

    /// A read is in the response. With records its partition goes behind all others.
    pub fn on_sent(&mut self, at: usize, is_incremental: bool) {
        let (key, read) = &self.reads[at];
        let entry = &mut self.entries[*key as usize];
        // After an error the partition is included again once the error ends.
        entry.sent =
            (read.error == ErrorCode::None).then_some((read.high_watermark, read.log_start_offset));
        if is_incremental && read.slice.is_some() {
            self.next_place += 1;
            entry.place = self.next_place;
        }
    }

    /// The response is written. Rejected partitions are in the next one too. The lists keep room for a multiple of the
    /// `usual` number of changes.
    pub fn clear_reads(&mut self, usual: usize) {
        let mut kept = 0;
        self.reads.retain(|(key, _)| {
            let entry = &mut self.entries[*key as usize];
            entry.read = entry.slot.is_none().then_some(kept);
            kept += u32::from(entry.read.is_some());
            entry.read.is_some()
        });
        let room = ROOM_PER_CHANGE * (usual + 1);
        self.reads.shrink_to(room);
        for part in &mut self.parts {
            part.lists.named.shrink_to(room);
            part.lists.results.shrink_to(room);
            part.continuation.shrink_to(room);
        }
    }
}

impl Part {
    fn new(owner: ShardId) -> Part {
        Part {
            owner,
            slots: Slab::new(),
            lists: ReadLists::default(),
            deferred: 0,
            continuation: Vec::new(),
        }
    }

    fn add_read(&mut self, key: u32, wanted: PartitionToFetch, read: &LogReadResult) {
        if !read.is_at_end(wanted.fetch_offset) {
            let next = PartitionToFetch {
                fetch_offset: read.upper_bound,
                ..wanted
            };
            let has_records = read.slice.is_some() && !read.is_urgent();
            self.continuation.push((key, has_records.then_some(next)));
        }
    }

    /// Whether a request that has `named` partitions of this part continues at the ends of its last read, and does no more.
    fn only_continues(&self, named: usize, entries: &Slab<Entry>) -> bool {
        let continues = |(key, next): &(u32, Option<PartitionToFetch>)| {
            (entries.get(*key as usize)).is_some_and(|it| Some(it.wanted) == *next)
        };
        named == self.continuation.len() && self.continuation.iter().all(continues)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        for (_, counters) in self.parts.iter().flat_map(|it| &it.slots) {
            self.counter.remove_partition(counters);
        }
        let Some(fetches) = self.fetches.upgrade() else {
            return;
        };
        if self.claim.id != 0 {
            fetches.cache.borrow_mut().remove(self.claim.id);
        }
        fetches.waits.borrow_mut().remove(&self.number);
        for part in &self.parts {
            match part.owner == fetches.id {
                true => fetches.end_part(self.number),
                false => (fetches.lists).send_quietly(part.owner, Row::EndSession(self.number)),
            }
        }
    }
}

fn entry_name(topic: u32, index: i32) -> u64 {
    u64::from(topic) << 32 | u64::from(index as u32)
}

/// Whether the partition does not exist, or the client may not read it. This error does not end a consumer's wait
/// for other partitions, since it may keep requesting the partition.
fn is_unavailable(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::TopicAuthorizationFailed
    )
}

impl Entry {
    /// Whether the client must get this result.
    pub fn is_news(&self, read: &LogReadResult) -> bool {
        let has_moved = self.sent != Some((read.high_watermark, read.log_start_offset));
        has_moved || read.slice.is_some() || read.error != ErrorCode::None || read.is_urgent()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_session_gives_back_the_memory_of_its_busiest_fetch() {
        let mut session = Session::new(Weak::new(), 0, 0);
        session.reads.reserve(10_000);
        session.parts.push(Part::new(ShardId(0)));
        session.parts[0].lists.named.reserve(10_000);
        let room = |it: &Session| [it.reads.capacity(), it.parts[0].lists.named.capacity()];
        session.clear_reads(5_000);
        assert!(room(&session).iter().all(|it| *it >= 10_000));
        session.clear_reads(0);
        assert_eq!(room(&session), [ROOM_PER_CHANGE; 2]);
    }
}
