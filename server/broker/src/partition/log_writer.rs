//! Writes the queued appends of all partitions of a shard. At the end of a turn it starts one write for each log, and it
//! completes those of a disk together, so that their responses and the fetches that they wake need one pass. Under load
//! most are entries for a journal, which all shards share (`engine/journal`).
//!
//! One task does that for the whole shard. Only a write with more steps than adding batches, such as a roll, gets a task
//! of its own. Invariant: a partition is here only while its `task_states::Writer` is busy, and only once.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use engine::journal::{self, Senders};
use engine::{CompletedAppend, RunningLogWrite};
use node::{TopicIdPartition, clock};
use ring::event::{LocalNotify, first_of};
use ring::{MountedFileSystem, PendingWrite};

use super::Partition;
use super::advance_high_watermark::Completed;
use super::stalled_disk::Kind;

/// Further writes begin a new group, so that the first ones do not wait long, and a slow disk shows progress.
const GROUP_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub struct LogWriter {
    queued: RefCell<Vec<Rc<Partition>>>,
    in_flight: RefCell<InFlight>,
    added: LocalNotify,
    is_running: Cell<bool>,
    /// Counts the writes of logs, for tests.
    pub writes: Cell<usize>,
    pub(super) journals: Senders,
    /// Empty lists that the partitions use in turn.
    pub(super) spare_appends: Cell<Vec<CompletedAppend>>,
    pub(super) spare_completed: Cell<Completed>,
}

type Writes = Vec<(Rc<Partition>, RunningLogWrite)>;

/// Writes of one turn to one disk: to its segments, which the kernel makes in order, or to one kind of journal.
struct Group {
    disk: MountedFileSystem,
    journal: Option<journal::Kind>,
    bytes: usize,
    writes: Writes,
    _pending: PendingWrite,
}

#[derive(Default)]
struct InFlight {
    groups: Vec<Group>,
    spare: Vec<Writes>,
}

impl LogWriter {
    /// The partitions whose writes are in flight here. Most of those end long before the next check of deadlines, so they
    /// are not among the `watched` ones.
    pub fn writing(&self) -> Vec<TopicIdPartition> {
        let in_flight = self.in_flight.borrow();
        let writes = in_flight.groups.iter().flat_map(|it| &it.writes);
        writes.map(|(partition, _)| partition.key).collect()
    }

    pub(super) fn add(self: &Rc<Self>, partition: Rc<Partition>) {
        let mut queued = self.queued.borrow_mut();
        queued.push(partition);
        if queued.len() == 1 {
            self.added.notify();
        }
        if !self.is_running.replace(true) {
            ring::spawn(self.clone().run());
        }
    }

    async fn run(self: Rc<Self>) {
        let own = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let mut partitions = Vec::new();
        loop {
            let complete = poll_fn(|context| {
                self.journals.complete(&own, node::metrics::record_flush);
                self.in_flight.borrow_mut().complete(context);
                Poll::<()>::Pending
            });
            let added = async {
                while self.queued.borrow().is_empty() {
                    self.added.wait().await;
                }
            };
            first_of(complete, added).await;
            ring::yield_to_end_of_turn().await;
            std::mem::swap(&mut partitions, &mut self.queued.borrow_mut());
            self.writes.update(|it| it + partitions.len());
            self.in_flight.borrow_mut().start(&mut partitions);
            self.journals.submit(&own);
        }
    }
}

impl InFlight {
    fn start(&mut self, partitions: &mut Vec<Rc<Partition>>) {
        let (earlier, now_ms) = (self.groups.len(), clock::turn_ms());
        for partition in partitions.drain(..) {
            let Some(write) = partition.next_write(now_ms) else {
                continue;
            };
            if !write.is_plain() {
                ring::spawn(async move { partition.run_write(write).await });
                continue;
            }
            let (disk, journal) = (write.disk(), write.journal());
            let has_room =
                |it: &Group| it.disk == disk && it.journal == journal && it.bytes < GROUP_BYTES_MAX;
            let open = self.groups[earlier..].iter().rposition(has_room);
            let at = open.map_or(self.groups.len(), |at| earlier + at);
            if open.is_none() {
                self.groups.push(Group {
                    disk,
                    journal,
                    bytes: 0,
                    writes: self.spare.pop().unwrap_or_default(),
                    _pending: disk.begin_write(ring::timer::now()),
                });
            }
            partition.begin_disk_wait(Kind::Write, disk);
            self.groups[at].bytes += write.bytes();
            self.groups[at].writes.push((partition, write.start()));
        }
    }

    /// Only the last write of a group wakes the task.
    fn complete(&mut self, context: &mut Context<'_>) {
        self.groups.retain_mut(|group| {
            while let Some((partition, write)) = group.writes.last_mut() {
                let Poll::Ready(written) = Pin::new(write).poll(context) else {
                    return true;
                };
                partition.end_disk_wait(Kind::Write);
                partition.finish_write(written);
                group.writes.pop();
            }
            self.spare.push(std::mem::take(&mut group.writes));
            engine::free_written_copies();
            false
        });
    }
}
