//! The senders of one shard, and the way of each write: `choice` names a journal, and the write takes it if it has room.

use super::choice::{BUSY_BYTES_PER_S_MIN, Write};
use super::sender::Sender;
use super::{Durability, Kind};
use crate::append::route::Way;
use crate::direct::{Bypass, WRITE_BYTES_MIN};
use crate::log::Log;
use protocol::ids::TimestampMs;
use ring::buffer::pool;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

/// Owned by the task that writes a shard's logs. In each turn it calls [`Senders::complete`] before it polls their
/// writes, and [`Senders::submit`] after it has started them.
#[derive(Default)]
pub struct Senders(RefCell<Vec<Rc<Sender>>>);

impl Senders {
    /// The way of the log's queued appends. No write of the log may be in flight.
    pub(crate) fn choose(&self, log: &mut Log, needed: Durability, now: TimestampMs) -> Way {
        let attached = log.journaling.attachment().map(|it| it.kind);
        // A partition that is a link to another disk fills up and stalls by itself.
        if attached.is_none() && log.health.journals.disk() != Some(log.disk()) {
            return Way::default();
        }
        let bytes = log.queue.bytes().min(log.config.write_bytes_max);
        let write = Write {
            durability: match log.config.flush_records {
                ..=1 => Durability::Synced,
                _ => log.journaling.durability_for(needed, now),
            },
            mean_bytes: log.journaling.mean_with(bytes),
            is_busy: log.write_rate.bytes_per_second(now) >= BUSY_BYTES_PER_S_MIN,
            attached,
        };
        let may_bypass = write.is_large() && log.may_bypass(now);
        let kind = choose_kind(log, write, may_bypass, now);
        let sender = kind.and_then(|kind| self.with_room(log, write, kind, now));
        let bypass = match (&sender, write.durability) {
            _ if !may_bypass => Bypass::Off,
            (Some(_), _) => Bypass::Behind,
            (None, Durability::Synced) if bytes >= WRITE_BYTES_MIN / 2 => Bypass::Now,
            (None, _) => Bypass::Off,
        };
        Way { sender, bypass }
    }

    /// Takes the results of the journals' writers. `on_sync` gets the duration of synced writes.
    pub fn complete(&self, own: &Waker, on_sync: fn(Duration)) {
        self.0.borrow_mut().retain(|it| {
            it.complete(own, on_sync);
            !it.has_ended()
        });
    }

    /// Queues the entries of this turn.
    pub fn submit(&self, own: &Waker) {
        self.0.borrow().iter().for_each(|it| it.submit(own));
    }

    /// The sender of that journal, if it has got room for the next write of the log.
    fn with_room(
        &self,
        log: &mut Log,
        write: Write,
        kind: Kind,
        now: TimestampMs,
    ) -> Option<Rc<Sender>> {
        let sender = self.find(log, kind, now)?;
        let (first, bytes_max) = (log.queue.front()?, sender.entry_bytes_max());
        let attachment = log.journaling.attachment().map(Arc::as_ref);
        if write.needs_place(kind) && !sender.journal.has_place(attachment) {
            return None;
        }
        if first.bytes.len() > bytes_max {
            log.direct.on_segment_write(now);
            return None;
        }
        // Pending bytes count as memory for requests.
        if !pool().is_scarce() && sender.reserve(log.queue.bytes().min(bytes_max)) {
            return Some(sender);
        }
        sender.on_overflow();
        if kind == Kind::Large {
            log.direct.on_overflow(now);
        }
        None
    }

    fn find(&self, log: &Log, kind: Kind, now: TimestampMs) -> Option<Rc<Sender>> {
        let mut all = self.0.borrow_mut();
        let is_it = |it: &&Rc<Sender>| {
            let journal = &it.journal;
            Arc::ptr_eq(&journal.health, &log.health)
                && journal.kind == kind
                && !journal.is_closed()
        };
        if let Some(sender) = all.iter().find(is_it) {
            return Some(sender.clone());
        }
        let life = &log.health.journals.lives[kind as usize];
        let sender = Rc::new(Sender::new(life.journal_for(log, kind, now)?));
        all.push(sender.clone());
        Some(sender)
    }
}

/// Also lets the passes know how to write the log's pending batches, and gives up a place that it no longer needs.
fn choose_kind(log: &Log, write: Write, may_bypass: bool, now: TimestampMs) -> Option<Kind> {
    let kind = match may_bypass {
        true => write.direct(),
        false => write.cached(),
    };
    let Some(attachment) = log.journaling.attachment() else {
        return kind;
    };
    attachment.allow_direct(may_bypass && !log.rolls_soon(now));
    if attachment.kind == Kind::Large && kind != Some(Kind::Large) {
        // A write to the segment would wait for the device.
        if attachment.pending().is_being_written() {
            return Some(Kind::Large);
        }
        attachment.close();
    }
    kind
}
