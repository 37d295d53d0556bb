//! A session's part on a shard that owns some of its partitions. It keeps the client's fetch offsets, and obeys the two
//! orders of `wait`: it reads the partitions that are named or marked (`partition/changes`), or watches for more bytes.
//!
//! Invariants: a partition stays marked while it has records or an error for the client, so each read returns all of these.
//! A part reports at most once for each order, and never between the arrival of a read and its response.

use std::cell::RefCell;
use std::rc::Rc;

use protocol::error::ErrorCode;
use ring::event::LocalNotify;

use super::{Fetches, Row};
use crate::partition::Partition;
use crate::partition::changes::{Changes, Reader, Watch};
use crate::shard::{Shard, ShardId};
use crate::shard_requests::fetch_records::{
    ColdRead, FetchIsolation, LogReadResult, PartitionToFetch, ReadAttempt, ReadParams,
    RemoteBudget,
};
use crate::shard_requests::readable_replicas::ReadableReplicas;

/// Where the messages of a part go.
#[derive(Clone, Copy)]
pub struct PartId {
    /// The shard of the session.
    pub shard: ShardId,
    pub session: u64,
    /// Among the parts of the session.
    pub index: usize,
}

pub struct ReadRequest {
    pub part: PartId,
    pub params: ReadParams,
    pub attempt: ReadAttempt,
    pub lists: ReadLists,
}

pub struct ReadResponse {
    pub part: PartId,
    /// See [`super::wait::PartRead`].
    pub is_settled: bool,
    pub appends: u32,
    pub lists: ReadLists,
}

/// A request fills the first list and its response the second. Both go back and forth, so that a read allocates nothing.
#[derive(Default)]
pub struct ReadLists {
    /// Slots of the part, and what they have from now on.
    pub named: Vec<(u32, Option<Wanted>)>,
    /// Each with the key of its entry in the session.
    pub results: Vec<(u32, LogReadResult)>,
}

#[derive(Clone, Copy)]
pub struct Wanted {
    /// Its key in the session.
    pub entry: u32,
    /// Lower ones get room in a response first.
    pub place: u64,
    pub partition: PartitionToFetch,
}

pub struct SessionPart {
    id: PartId,
    params: ReadParams,
    slots: Vec<Slot>,
    changes: Rc<Changes>,
    /// Empty between reads.
    marked: Vec<u32>,
}

#[derive(Default)]
struct Slot {
    wanted: Option<Wanted>,
    /// It is looked up again after an error.
    partition: Option<Rc<Partition>>,
}

/// The sessions whose parts have something to report. A task does that, since a partition's state is borrowed while it changes.
#[derive(Default)]
pub struct DueParts {
    sessions: RefCell<Vec<u64>>,
    added: LocalNotify,
}

/// The reads that need files, with the indexes of their results.
type ColdReads = Vec<(usize, Box<ColdRead>)>;

impl Fetches {
    /// Only a read that needs files gets a task.
    pub(super) fn read_part(self: &Rc<Self>, shard: &Rc<Shard>, mut request: ReadRequest) {
        let mut parts = self.parts.borrow_mut();
        let part = (parts.entry(request.part.session)).or_insert_with(|| self.new_part(&request));
        let appends = part.changes.end_watch().appends;
        part.update(&mut request);
        let cold = part.read_marked(shard, &mut request);
        let is_settled = cold.is_empty() && !part.changes.has_marks();
        if is_settled {
            // The results have what the read itself has changed, such as a high watermark.
            part.changes.take_news();
        }
        let changes = part.changes.clone();
        drop(parts);
        let mut response = ReadResponse {
            part: request.part,
            is_settled,
            appends,
            lists: request.lists,
        };
        if cold.is_empty() {
            changes.watch(Watch::AnyChange);
            return self.send(shard, response.part.shard, Row::Results(response));
        }
        let (this, shard) = (self.clone(), shard.clone());
        ring::spawn(async move {
            for (at, cold) in cold {
                cold.run(&mut response.lists.results[at].1).await;
            }
            changes.watch(Watch::AnyChange);
            this.send(&shard, response.part.shard, Row::Results(response));
        });
    }

    pub(super) fn watch_part(&self, session: u64, bytes: u64) {
        self.parts.borrow()[&session]
            .changes
            .watch(Watch::BytesAbove(bytes));
    }

    pub(super) fn end_part(&self, session: u64) {
        self.parts.borrow_mut().remove(&session);
    }

    pub(super) async fn report_forever(self: Rc<Self>, shard: Rc<Shard>) {
        let mut sessions = Vec::new();
        loop {
            self.due.added.wait().await;
            std::mem::swap(&mut sessions, &mut self.due.sessions.borrow_mut());
            for session in sessions.drain(..) {
                // It may have been read or ended meanwhile.
                let report = (self.parts.borrow().get(&session))
                    .filter(|it| it.changes.is_due())
                    .map(|it| (it.id, it.changes.end_watch()));
                if let Some((part, news)) = report {
                    self.send(&shard, part.shard, Row::News(part, news));
                }
            }
        }
    }

    fn new_part(&self, request: &ReadRequest) -> SessionPart {
        let (due, session) = (self.due.clone(), request.part.session);
        let changes = Changes::new(move |_| {
            due.sessions.borrow_mut().push(session);
            due.added.notify();
        });
        changes.reader.set(reader_of(&request.params));
        SessionPart {
            id: request.part,
            params: request.params.clone(),
            slots: Vec::new(),
            changes,
            marked: Vec::new(),
        }
    }
}

impl SessionPart {
    /// Applies the changes of a request, and marks the partitions that it names.
    fn update(&mut self, request: &mut ReadRequest) {
        // Another limit changes nothing for a partition without records.
        self.params.max_bytes = request.params.max_bytes;
        if self.params != request.params {
            self.params = request.params.clone();
            self.changes.reader.set(reader_of(&self.params));
            (0..self.slots.len()).for_each(|slot| self.changes.mark(slot as u32));
        }
        for (slot, wanted) in request.lists.named.drain(..) {
            if self.slots.len() <= slot as usize {
                self.slots.resize_with(slot as usize + 1, Slot::default);
            }
            self.slots[slot as usize].wanted = wanted;
            match wanted {
                Some(_) => self.changes.mark(slot),
                None => self.detach(slot),
            }
        }
    }

    fn read_marked(&mut self, shard: &Shard, request: &mut ReadRequest) -> ColdReads {
        let (attempt, results) = (request.attempt, &mut request.lists.results);
        let (mut marked, mut cold_reads) = (std::mem::take(&mut self.marked), ColdReads::new());
        self.changes.take_marked(&mut marked);
        let mut remote = RemoteBudget::new(self.changes.clone());
        if shard.node.remote.is_some() {
            let place = |slot: &u32| self.slots[*slot as usize].wanted.map(|it| it.place);
            marked.sort_unstable_by_key(place);
        }
        for slot in marked.drain(..) {
            let Some(wanted) = self.slots[slot as usize].wanted else {
                self.changes.on_read(slot);
                continue;
            };
            let (params, requested) = (&self.params, &wanted.partition);
            let mut result = LogReadResult::failed(ErrorCode::None);
            let partition = self.slots[slot as usize].attach(shard, &self.changes, slot, requested);
            let read = partition.and_then(|partition| {
                let cold = params.read(shard, partition, requested, attempt, &mut result);
                let mut cold = cold.inspect_err(|it| partition.counters.on_read_failed(*it))?;
                if result.error == ErrorCode::OffsetMovedToTieredStorage
                    && params.follower.is_none()
                {
                    cold = params.read_remote(
                        shard,
                        partition,
                        requested,
                        &mut remote,
                        &mut result,
                    )?;
                }
                cold_reads.extend(cold.map(|it| (results.len(), it)));
                Ok(is_settled(params, partition, requested, &result))
            });
            if let Err(error) = read {
                result = LogReadResult::failed(error);
                self.detach(slot);
            }
            self.changes.on_read(slot);
            if read != Ok(true) {
                self.changes.mark(slot);
            }
            results.push((wanted.entry, result));
        }
        self.marked = marked;
        if attempt == ReadAttempt::First {
            self.changes.last_fetch.set(Some(ring::timer::now()));
        }
        cold_reads
    }

    fn detach(&mut self, slot: u32) {
        if let Some(partition) = self.slots[slot as usize].partition.take() {
            partition.unsubscribe(&self.changes, slot);
        }
    }
}

impl Slot {
    /// The partition, which marks the slot from now on.
    fn attach(
        &mut self,
        shard: &Shard,
        changes: &Rc<Changes>,
        slot: u32,
        requested: &PartitionToFetch,
    ) -> Result<&Rc<Partition>, ErrorCode> {
        let partition = match self.partition.take() {
            Some(attached) => attached,
            None => (shard.hosted(&requested.key)).inspect(|it| it.subscribe(changes, slot))?,
        };
        Ok(self.partition.insert(partition))
    }
}

/// Whether another read would tell neither the client nor the leader anything. Each fetch of a follower that is not in
/// sync may let it join.
fn is_settled(
    params: &ReadParams,
    partition: &Partition,
    requested: &PartitionToFetch,
    result: &LogReadResult,
) -> bool {
    let stays = |id| partition.leader().is_ok_and(|it| !it.may_join(id));
    result.is_at_end(requested.fetch_offset) && params.follower.is_none_or(|it| stays(it.broker))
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
