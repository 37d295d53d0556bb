//! The senders of one shard, and which writes use one.
//!
//! A journal writes each batch a second time. That pays only for small writes.

use super::Durability;
use super::sender::{BATCHES_BYTES_MAX, Sender};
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
    /// The sender for the log's queued appends, if they are to use a journal. It has room for them.
    pub(crate) fn choose(
        &self,
        log: &mut Log,
        needed: Durability,
        now: TimestampMs,
    ) -> Option<Rc<Sender>> {
        // A partition that is a link to another disk fills up and stalls by itself.
        if log.journaling.attachment().is_none() && log.health.journals.disk()? != log.disk() {
            return None;
        }
        let durability = match log.config.flush_records {
            ..=1 => Durability::Synced,
            _ => log.journaling.kind_for(needed),
        };
        // A sync costs much more than a write.
        let mean_bytes_max = match durability {
            Durability::Synced => 32 << 10,
            Durability::Written => 8 << 10,
        };
        // The mean decides, because a write to the segment has to write the pending bytes first.
        let bytes = log.queue.bytes();
        if log.journaling.mean_with(bytes) > mean_bytes_max || bytes > BATCHES_BYTES_MAX {
            return None;
        }
        let sender = self.find(log, durability, now)?;
        // Pending bytes count as memory for requests.
        let fits = !pool().is_scarce() && sender.reserve(bytes);
        if !fits {
            sender.on_overflow();
        }
        fits.then_some(sender)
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

    fn find(&self, log: &Log, durability: Durability, now: TimestampMs) -> Option<Rc<Sender>> {
        let mut all = self.0.borrow_mut();
        let is_it = |it: &&Rc<Sender>| {
            let journal = &it.journal;
            Arc::ptr_eq(&journal.health, &log.health)
                && journal.durability == durability
                && !journal.is_closed()
        };
        if let Some(sender) = all.iter().find(is_it) {
            return Some(sender.clone());
        }
        let life = &log.health.journals.lives[durability as usize];
        let sender = Rc::new(Sender::new(life.journal_for(log, durability, now)?));
        all.push(sender.clone());
        Some(sender)
    }
}
