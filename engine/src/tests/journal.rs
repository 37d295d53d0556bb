//! Logs that write through small journals, with the steps of two shards and of the journals' threads made one at a time.

mod cases;
mod copies;
mod direct;
mod large_records;
mod random;
mod sample;
mod verify;

use super::world::{Stop, World, keyed, keyed_with};
use super::*;
use crate::append::flush::LogFlushScope;
use crate::append::route::Way;
use crate::direct::Bypass;
use crate::directory::meta_properties::{JournalMark, MetaProperties, MetaPropertiesVersion};
use crate::journal::Durability::{self, Synced, Written};
use crate::journal::passes::Pace;
use crate::journal::queue::Journal;
use crate::journal::sender::Sender;
use crate::journal::writer::Writer;
use crate::journal::{Kind, Limits, Replayed, Setting, configure, replay_offline, unmark_offline};
use crate::{LogWriteResult, PlannedLogWrite};
use protocol::ids::BrokerId;
use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

const LIMITS: Limits = Limits {
    ring_bytes: 40 << 10,
    record_bytes_max: 8 << 10,
    direct_bytes_min: 200,
};

const AT_ONCE: Pace = Pace {
    time: Duration::from_nanos(1),
    bytes: 1,
};

struct Shard {
    logs: Vec<Log>,
    journals: Vec<Rc<Open>>,
}

/// A journal with its writer, and the senders of two shards.
struct Open {
    journal: std::sync::Arc<Journal>,
    writer: RefCell<Writer>,
    senders: [Rc<Sender>; 2],
}

impl Open {
    fn create(log: &Log, limits: Limits) -> std::io::Result<Rc<Self>> {
        let writer = Writer::create(&log.health, kind_of(log), limits)?;
        let journal = writer.journal.clone();
        let senders = [(); 2].map(|()| Rc::new(Sender::new(journal.clone())));
        let writer = RefCell::new(writer);
        Ok(Rc::new(Self {
            journal,
            writer,
            senders,
        }))
    }

    /// The way of the log with this index. It has a sender if that has got room for the log's queued appends.
    fn way_for(&self, at: usize, log: &Log) -> Way {
        Way {
            sender: Some(self.senders[at % 2].clone()).filter(|it| it.reserve(log.queue.bytes())),
            bypass: Bypass::Off,
        }
    }

    /// Writes what the shards have added.
    fn end_turn(&self) {
        let waker = std::task::Waker::noop();
        self.senders.iter().for_each(|it| it.submit(waker));
        (self.senders.iter()).for_each(|_| self.writer.borrow_mut().write_queued());
        self.senders.iter().for_each(|it| it.complete(waker, drop));
    }
}

impl std::ops::Deref for Open {
    type Target = Journal;

    fn deref(&self) -> &Journal {
        &self.journal
    }
}

fn turn_on(world: &mut World) -> Result<(), Stop> {
    configure(&[world.directory()], 1, Setting::Auto);
    world
        .directory()
        .health()
        .journals
        .disk()
        .map(drop)
        .ok_or(Stop)
}

fn is_marked(world: &World) -> bool {
    MetaProperties::mark(world.root.path()).unwrap() == Some(JournalMark::Here)
}

impl Shard {
    /// Each log has one batch, and is attached by its next write.
    fn start(world: &mut World, topics: &[&str]) -> Result<Self, Stop> {
        let identity = MetaProperties {
            version: MetaPropertiesVersion::V1,
            node_id: Some(BrokerId(1)),
            cluster_id: Some("cluster".to_owned()),
            directory_id: None,
            others: Default::default(),
        };
        world.open()?;
        world.step(|it| it.directory().write_identity(&identity))?;
        turn_on(world)?;
        let mut shard = Self {
            logs: topics
                .iter()
                .map(|it| world.create(it))
                .collect::<Result<_, _>>()?,
            journals: Vec::new(),
        };
        shard.create_journals(world)?;
        shard.turn(world, |_| false)?;
        shard.flush_due(world)?;
        Ok(shard)
    }

    fn create_journals(&mut self, world: &mut World) -> Result<(), Stop> {
        for log in &self.logs {
            let durability = durability_of(log);
            if self.journal(durability).is_none() {
                let journal = world.step(|_| Open::create(log, LIMITS))?;
                world.step(|_| log.health.journals.check(&journal))?;
                self.journals.push(journal);
            }
        }
        Ok(())
    }

    fn journal(&self, durability: Durability) -> Option<Rc<Open>> {
        self.journals
            .iter()
            .find(|it| it.durability() == durability)
            .cloned()
    }

    fn journal_file(&self) -> PathBuf {
        self.logs[0].health.journals.path(self.journals[0].id)
    }

    /// Appends a batch to all logs in each turn, with the flushes that are due.
    fn turns(&mut self, world: &mut World, count: usize) -> Result<(), Stop> {
        for _ in 0..count {
            self.turn(world, |_| true)?;
            self.flush_due(world)?;
        }
        Ok(())
    }

    fn flush_due(&mut self, world: &mut World) -> Result<(), Stop> {
        for log in &mut self.logs {
            if let Some(scope) = log.flush_due() {
                world.flush(log, scope)?;
            }
        }
        Ok(())
    }

    fn turn(
        &mut self,
        world: &mut World,
        mut is_small: impl FnMut(usize) -> bool,
    ) -> Result<(), Stop> {
        let (mut writes, time) = (Vec::new(), world.tick());
        for at in 0..self.logs.len() {
            let journal = self.journal(durability_of(&self.logs[at]));
            let (log, key) = (&mut self.logs[at], (time % 3) as u8);
            let mut append = match is_direct(log) {
                // Some begin and end in one block, and the others in two.
                true => keyed_with(key + 1, time, (time as usize * 977) % 3800),
                false => keyed(key, time),
            };
            append.leader_epoch = log.latest_epoch().unwrap_or(append.leader_epoch);
            log.enqueue(append).map_err(|_| Stop)?;
            let journal = journal.filter(|_| is_small(at));
            let mut way = journal.map_or_else(Way::default, |it| it.way_for(at, log));
            if is_direct(log) {
                log.journaling
                    .attachment()
                    .inspect(|it| it.allow_direct(true));
                way.bypass = way.sender.as_ref().map_or(Bypass::Now, |_| Bypass::Behind);
            }
            writes.push(log.plan_write(NOW, way).unwrap());
        }
        let mut errors = Vec::new();
        for (log, write) in self.logs.iter_mut().zip(writes) {
            let journal = self
                .journals
                .iter()
                .find(|it| it.durability() == durability_of(log));
            let written = run_beside(journal, write);
            let (offset, mut done) = (log.log_end_offset().0, Vec::new());
            log.finish_write(written, &mut done);
            let state = world.state(log);
            state.flushed = log.recovery_point().0;
            match done.pop().unwrap().1 {
                Ok(_) => state.required.insert(offset, (offset, time)),
                Err(error) => {
                    errors.push(error);
                    state.allowed.insert(offset, (offset, time))
                }
            };
        }
        errors.iter().try_for_each(|it| world.record_error(it))
    }

    /// Runs a pass of each journal that has such passes.
    fn pass(&self, world: &mut World, durability: Durability) -> Result<(), Stop> {
        for journal in self
            .journals
            .iter()
            .filter(|it| durability == Written || it.durability() == Synced)
        {
            world.step(|_| journal.pass_if_grown(durability, AT_ONCE, Duration::ZERO))?;
            world.step(|_| journal.note_position(0))?;
            world.step(|_| journal.detach_closed())?;
        }
        Ok(())
    }

    fn remove_journals(&mut self, world: &mut World) -> Result<(), Stop> {
        let mut all = self.journals.drain(..);
        all.try_for_each(|it| world.step(|_| it.remove()))
    }
}

/// Runs a write, and what the shard does for the journal meanwhile.
fn run_beside(journal: Option<&Rc<Open>>, write: PlannedLogWrite) -> LogWriteResult {
    run(async {
        let mut write = write.start();
        std::future::poll_fn(|context| {
            journal.inspect(|it| it.end_turn());
            Pin::new(&mut write).poll(context)
        })
        .await
    })
}

fn begin_next_epoch(log: &mut Log) {
    log.begin_leader_epoch(log.latest_epoch().map_or(LeaderEpoch(0), LeaderEpoch::next));
}

fn is_direct(log: &Log) -> bool {
    log.topic_partition().topic.starts_with("direct")
}

fn kind_of(log: &Log) -> Kind {
    match durability_of(log) {
        Written if is_direct(log) => Kind::Large,
        Written => Kind::Small,
        Synced => Kind::Synced,
    }
}

fn durability_of(log: &Log) -> Durability {
    if log.config().flush_records == 1 {
        Synced
    } else {
        Written
    }
}

pub(super) fn write_and_replay(world: &mut World) -> Result<(), Stop> {
    let mut shard = Shard::start(world, &["synced", "written"])?;
    shard.turns(world, 2)?;
    shard.remove_journals(world)?;
    shard.create_journals(world)?;
    shard.turns(world, 3)?;
    world.flush(&mut shard.logs[1], LogFlushScope::WholeLog)?;
    shard.pass(world, Synced)?;
    shard.turns(world, 1)?;
    shard.pass(world, Written)?;
    shard.turns(world, 2)?;
    drop(shard);
    world.open()?;
    world.load().map(drop)
}

pub(super) fn write_directly(world: &mut World) -> Result<(), Stop> {
    let mut shard = Shard::start(world, &["direct-synced", "direct"])?;
    shard.turns(world, 4)?;
    shard.pass(world, Written)?;
    shard.turns(world, 2)?;
    shard.turn(world, |_| false)?;
    shard.turns(world, 2)?;
    shard.pass(world, Synced)?;
    drop(shard);
    world.open()?;
    world.load().map(drop)
}

/// Leaves a journal with the offsets 2 to 5, in which the record with offset 3 is damaged.
pub(super) fn damaged_before(world: &mut World) -> Result<(), Stop> {
    let mut shard = Shard::start(world, &["synced"])?;
    shard.turns(world, 5)?;
    world.checkpoint(&shard.logs[0])?;
    flip(&shard.journal_file(), 2 * 4096 + 100);
    world.state(&shard.logs[0]).required.split_off(&3);
    world.directory = None;
    Ok(())
}

/// Leaves a journal with the offsets 2 to 5, whose marker was deleted.
pub(super) fn unmarked_before(world: &mut World) -> Result<(), Stop> {
    let mut shard = Shard::start(world, &["large"])?;
    shard.turns(world, 5)?;
    remove_marker(world, &shard);
    world.state(&shard.logs[0]).required.split_off(&2);
    world.directory = None;
    Ok(())
}

fn remove_marker(world: &World, shard: &Shard) {
    let marker = shard.logs[0].journaling.attachment().unwrap().marker;
    std::fs::remove_file(world.path("large").join(marker.to_string())).unwrap();
}

pub(super) fn verify_and_replay(world: &mut World) -> Result<(), Stop> {
    let partition = world.step(|it| crate::verify::Partition::at(&it.path("synced")))?;
    assert!(partition.journal_finding().is_some());
    replay_by_command(world)
}

pub(super) fn replay_by_command(world: &mut World) -> Result<(), Stop> {
    world.step(|it| replay_offline(it.root.path(), &[], &mut |_| {}))?;
    world.step(|it| unmark_offline(it.root.path()))
}

fn flip(file: &Path, at: usize) {
    let mut bytes = std::fs::read(file).unwrap();
    bytes[at] ^= 1;
    std::fs::write(file, bytes).unwrap();
}
