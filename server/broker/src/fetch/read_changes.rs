//! A session's part on a shard that owns some of its partitions. It keeps the client's fetch offsets, and reads only the
//! partitions that are named or have changed (`partition/changes`).
//!
//! Invariants: a partition stays marked while it has records or an error for the client, so each read returns all of these.
//! A push removes no mark, so its results may be dropped if its fetch has ended meanwhile.

use std::rc::Rc;

use node::metrics::topics::SessionFetchCounter;
use protocol::error::ErrorCode;

use super::{FetchId, Fetches, Row};
use crate::partition::Partition;
use crate::partition::changes::{Changes, Needed, Reader, Version};
use crate::partition::fetch_watcher::FetchWatcher;
use crate::shard::Shard;
use crate::shard_requests::fetch_records::{
    ColdRead, FetchIsolation, LogReadResult, PartitionToFetch, ReadAttempt, ReadParams,
    RemoteBudget,
};
use crate::shard_requests::readable_replicas::ReadableReplicas;

/// A slot of the part, and what it has from now on.
pub type Change = (u32, Option<Wanted>);

#[derive(Clone, Copy)]
pub struct Wanted {
    /// Its key in the session.
    pub entry: u32,
    pub place: u64,
    pub partition: PartitionToFetch,
}

/// One read of a part. It goes to the part's shard, and returns with the results.
pub struct ShardRead {
    pub fetch: FetchId,
    /// The index of the part in its session.
    pub part: usize,
    pub params: ReadParams,
    pub attempt: ReadAttempt,
    pub changes: Vec<Change>,
    /// With this number of available bytes the fetch waits only for appends.
    pub min_bytes: u64,
    /// If the fetch may wait: this part's share of what it needs.
    pub wake_after: Option<Needed>,
    /// Whether the part then pushes its results.
    pub may_push: bool,
    /// The fetch does not wait for these results.
    pub is_push: bool,
    /// The client has all that the part had in this version. The part then keeps the read until it has results to push.
    pub client_version: Option<Version>,
    /// That of the results.
    pub version: Option<Version>,
    /// Each with its entry and that entry's byte limit.
    pub results: Vec<(u32, usize, LogReadResult)>,
    /// The number of appends since the last read, see [`replication::fetch_linger`].
    pub appends: u32,
}

pub struct SessionPart {
    /// The last that has read.
    fetch: FetchId,
    index: usize,
    may_push: bool,
    params: ReadParams,
    slots: Vec<Slot>,
    count: usize,
    changes: Rc<Changes>,
    marked: Vec<u32>,
    counter: SessionFetchCounter,
    remote: RemoteBudget,
    /// For the next push.
    spare: Option<Box<ShardRead>>,
}

#[derive(Default)]
struct Slot {
    wanted: Option<Wanted>,
    /// It is looked up again after an error.
    partition: Option<Rc<Partition>>,
}

/// The reads that need files, with the indexes of their results.
type ColdReads = Vec<(usize, Box<ColdRead>)>;

impl Fetches {
    /// Only a read that needs files gets a task.
    pub(super) fn read_for(self: &Rc<Self>, shard: &Rc<Shard>, mut read: Box<ShardRead>) {
        let mut parts = self.parts.borrow_mut();
        let part = (parts.entry(read.fetch.session)).or_insert_with(|| self.new_part(&read));
        part.update(&mut read);
        if let Some(version) = read.client_version.take() {
            match part.changes.has_changed_since(&version) {
                true => part.changes.wake(),
                false => part.forget_marks(),
            }
            part.counter.on_fetch(part.count);
            part.spare = Some(read);
            return;
        }
        let cold = part.read_marked(shard, &mut read);
        if cold.is_empty() {
            read.count_found(&part.changes);
            drop(parts);
            return self.deliver(shard, read);
        }
        let (this, shard, changes) = (self.clone(), shard.clone(), part.changes.clone());
        ring::spawn(async move {
            for (at, cold) in cold {
                cold.run(&mut read.results[at].2).await;
            }
            read.count_found(&changes);
            this.deliver(&shard, read);
        });
    }

    /// A part has got what its fetch lacks.
    pub(super) fn on_part_woken(self: &Rc<Self>, shard: &Rc<Shard>, session: u64) {
        let mut parts = self.parts.borrow_mut();
        let Some(part) = parts.get_mut(&session) else {
            return;
        };
        let (fetch, pushed) = (part.fetch, part.read_to_push(shard));
        drop(parts);
        match pushed {
            Some(read) => self.deliver(shard, read),
            None if fetch.shard == self.id => self.wake(shard, fetch),
            None => self.lists.add(fetch.shard, Row::Wake(fetch)),
        }
    }

    fn deliver(self: &Rc<Self>, shard: &Rc<Shard>, read: Box<ShardRead>) {
        match read.fetch.shard {
            own if own == self.id => self.on_read(shard, read),
            other => self.lists.add(other, Row::Done(read)),
        }
    }

    fn new_part(&self, read: &ShardRead) -> SessionPart {
        let (woken, session) = (self.woken.clone(), read.fetch.session);
        let changes = Changes::new(move || {
            woken.parts.borrow_mut().push(session);
            woken.added.notify();
        });
        changes.reader.set(reader_of(&read.params));
        SessionPart {
            fetch: read.fetch,
            index: read.part,
            may_push: false,
            params: read.params.clone(),
            slots: Vec::new(),
            count: 0,
            changes,
            marked: Vec::new(),
            counter: SessionFetchCounter::default(),
            remote: RemoteBudget::default(),
            spare: None,
        }
    }

    pub(super) fn end_part(&self, session: u64) {
        self.parts.borrow_mut().remove(&session);
    }
}

impl SessionPart {
    /// Applies the changes of a request, and marks the partitions that it names.
    fn update(&mut self, read: &mut ShardRead) {
        (self.fetch, self.may_push) = (read.fetch, read.may_push);
        // Another limit changes nothing for a partition without records.
        self.params.max_bytes = read.params.max_bytes;
        if self.params != read.params {
            self.params = read.params.clone();
            self.changes.reader.set(reader_of(&self.params));
            (0..self.slots.len()).for_each(|slot| self.changes.mark(slot as u32));
        }
        for (slot, wanted) in read.changes.drain(..) {
            if self.slots.len() <= slot as usize {
                self.slots.resize_with(slot as usize + 1, Slot::default);
            }
            let former = std::mem::replace(&mut self.slots[slot as usize].wanted, wanted);
            self.count = self.count + usize::from(wanted.is_some()) - usize::from(former.is_some());
            match wanted {
                Some(_) => self.changes.mark(slot),
                None => self.detach(slot),
            }
        }
        // Set before the read, so that bytes which arrive during a read from disk are counted.
        read.appends = self.changes.appends.take();
        self.changes.needed.set(read.wake_after);
    }

    /// The client has all that the marked partitions have.
    fn forget_marks(&mut self) {
        self.changes.take(&mut self.marked);
        (self.marked.drain(..)).for_each(|slot| self.changes.on_read(slot));
    }

    /// `None` if the fetch has to be woken instead: a read of files or of the store costs too much for a push, which may
    /// come too late.
    fn read_to_push(&mut self, shard: &Shard) -> Option<Box<ShardRead>> {
        if !self.may_push || self.remote.watcher.is_some() {
            return None;
        }
        let new = || ShardRead::new(self.fetch, self.index, &self.params);
        let mut read = self.spare.take().unwrap_or_else(new);
        (read.fetch, read.attempt, read.is_push) = (self.fetch, ReadAttempt::Repeated, true);
        self.read_marked(shard, &mut read)
            .is_empty()
            .then_some(read)
    }

    fn read_marked(&mut self, shard: &Shard, read: &mut ShardRead) -> ColdReads {
        let (mut marked, mut cold_reads) = (std::mem::take(&mut self.marked), ColdReads::new());
        self.changes.take(&mut marked);
        marked.iter().for_each(|slot| self.attach(shard, *slot));
        self.remote = RemoteBudget::default();
        if shard.node.remote.is_some() {
            let place = |slot: &u32| self.slots[*slot as usize].wanted.map(|it| it.place);
            marked.sort_unstable_by_key(place);
        }
        for &slot in &marked {
            let Some(wanted) = self.slots[slot as usize].wanted else {
                self.changes.on_read(slot);
                continue;
            };
            let (at, requested) = (read.results.len(), &wanted.partition);
            let mut result = LogReadResult::failed(ErrorCode::None);
            let partition = self.slots[slot as usize].partition.clone();
            let partition = partition.map_or_else(|| shard.hosted(&requested.key), Ok);
            let read_one = |it| self.read_one(shard, &it, requested, read.attempt, &mut result);
            match partition.clone().and_then(read_one) {
                Ok(cold) => cold_reads.extend(cold.map(|it| (at, it))),
                Err(error) => {
                    result = LogReadResult::failed(error);
                    self.detach(slot);
                }
            }
            // The result has what the read itself has changed.
            self.changes.on_read(slot);
            let is_done = requested.fetch_offset == result.upper_bound && !result.is_urgent();
            if !is_done || read.is_push || !partition.is_ok_and(|it| self.is_in_sync(&it)) {
                self.changes.mark(slot);
            }
            (read.results).push((wanted.entry, requested.max_bytes, result));
        }
        marked.clear();
        self.marked = marked;
        read.version = Some(self.changes.end_read());
        if read.attempt == ReadAttempt::First {
            self.counter.on_fetch(self.count);
            self.changes.last_fetch.set(Some(ring::timer::now()));
        }
        cold_reads
    }

    fn read_one(
        &mut self,
        shard: &Shard,
        partition: &Rc<Partition>,
        requested: &PartitionToFetch,
        attempt: ReadAttempt,
        result: &mut LogReadResult,
    ) -> Result<Option<Box<ColdRead>>, ErrorCode> {
        let params = &self.params;
        let cold = params.read(shard, partition, requested, attempt, result);
        let cold = cold.inspect_err(|error| partition.counters.on_read_failed(*error))?;
        if result.error != ErrorCode::OffsetMovedToTieredStorage || self.params.follower.is_some() {
            return Ok(cold);
        }
        if self.remote.watcher.is_none() && self.changes.needed.get().is_some() {
            let changes = self.changes.clone();
            self.remote.watcher = Some(FetchWatcher::new(1, move || changes.wake()));
        }
        params.read_remote(shard, partition, requested, &mut self.remote, result)
    }

    /// Each fetch of a follower that is not in sync may let it join.
    fn is_in_sync(&self, partition: &Partition) -> bool {
        let has = |id| partition.leader().is_ok_and(|it| it.isr().contains(&id));
        self.params.follower.is_none_or(|it| has(it.broker))
    }

    fn attach(&mut self, shard: &Shard, slot: u32) {
        if let Slot {
            wanted: Some(wanted),
            partition: place @ None,
        } = &mut self.slots[slot as usize]
            && let Some(partition) = shard.partition(&wanted.partition.key)
        {
            partition.subscribe(&self.changes, slot);
            self.counter.add_partition(&partition.counters);
            *place = Some(partition);
        }
    }

    fn detach(&mut self, slot: u32) {
        if let Some(partition) = self.slots[slot as usize].partition.take() {
            partition.unsubscribe(&self.changes, slot);
            self.counter.remove_partition(&partition.counters);
        }
    }
}

impl Drop for SessionPart {
    fn drop(&mut self) {
        (0..self.slots.len()).for_each(|slot| self.detach(slot as u32));
    }
}

impl ShardRead {
    pub fn new(fetch: FetchId, part: usize, params: &ReadParams) -> Box<ShardRead> {
        Box::new(ShardRead {
            fetch,
            part,
            params: params.clone(),
            attempt: ReadAttempt::First,
            changes: Vec::new(),
            min_bytes: 0,
            wake_after: None,
            may_push: false,
            is_push: false,
            client_version: None,
            version: None,
            results: Vec::new(),
            appends: 0,
        })
    }

    /// Subtracts what the read has found from what its fetch is woken after.
    fn count_found(&self, changes: &Changes) {
        let results = self.results.iter();
        let available = results.map(|(_, max_bytes, it)| it.available_bytes(*max_bytes));
        let found = available.fold(0, u64::saturating_add);
        let is_urgent = self.results.iter().any(|(.., it)| it.is_urgent());
        let needed = changes.needed.get().map(|needed| Needed {
            bytes: needed.bytes.saturating_sub(found).max(1),
            // A follower without records lingers only after the next append, so that no timer wakes an idle one.
            appends: match found {
                0 => 0,
                _ => needed.appends.saturating_sub(self.appends),
            },
        });
        let awaits_store = self.results.iter().any(|(.., it)| it.store_wait.is_some());
        let has_enough = |it: &Needed| found >= self.min_bytes && it.appends == 0 && !awaits_store;
        let needed = needed.filter(|it| !is_urgent && !has_enough(it));
        changes.needed.set(needed);
    }
}

fn reader_of(params: &ReadParams) -> Reader {
    Reader {
        follower: params.follower.map(|it| it.broker),
        reads_to_end: matches!(
            params.isolation,
            FetchIsolation::LogEnd | FetchIsolation::OwnLogEnd
        ),
        may_be_redirected: matches!(params.replicas, ReadableReplicas::Near(_)),
    }
}
