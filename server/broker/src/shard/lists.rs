//! Collects what Produce or Fetch has for each other shard, and sends it as one list at the end of the turn.
//!
//! The receiver keeps the emptied list for its own rows, so lists go back and forth. Invariant: the rows for one shard
//! keep their order. So requests whose order matters take one list, and never the mailbox beside it.

use std::cell::RefCell;
use std::rc::Rc;

use node::quota::request_time::RequestTimeNotYetCharged;
use node::quota::shard_quotas::ShardQuotas;
use ring::event::LocalNotify;

use super::messaging::{ShardMessage, ShardOutbox};
use super::{Shard, ShardId};

/// The unused lists that are kept for each shard, and the rows that such a list may have room for.
const SPARE_LISTS_MAX: usize = 4;
const SPARE_ROWS_MAX: usize = 4096;

/// Each row with the quota for which its time counts.
pub type List<R> = Vec<(R, Option<RequestTimeNotYetCharged>)>;

pub struct Lists<R> {
    by_shard: RefCell<Vec<List<R>>>,
    /// The shards whose lists have rows.
    filled: RefCell<Vec<ShardId>>,
    spare: RefCell<Vec<List<R>>>,
    added: LocalNotify,
    outbox: Rc<ShardOutbox>,
    quotas: Rc<ShardQuotas>,
    receive: fn(&Rc<Shard>, List<R>),
}

impl<R: Send + 'static> Lists<R> {
    /// `receive` runs on the other shard, and passes the list to [`Lists::drain`] there.
    pub fn start(shard: &Shard, receive: fn(&Rc<Shard>, List<R>)) -> Rc<Lists<R>> {
        let lists = Rc::new(Lists {
            by_shard: RefCell::new(shard.ids().map(|_| Vec::new()).collect()),
            filled: RefCell::default(),
            spare: RefCell::default(),
            added: LocalNotify::new(),
            outbox: shard.outbox.clone(),
            quotas: shard.quotas.clone(),
            receive,
        });
        ring::spawn(lists.clone().send_forever());
        lists
    }

    pub fn add(&self, to: ShardId, row: R) {
        if self.push(to, row) {
            self.filled.borrow_mut().push(to);
            self.added.notify();
        }
    }

    /// Sends a row that is not worth waking the other shard, which handles it when it is next awake.
    pub fn send_quietly(&self, to: ShardId, row: R) {
        if self.push(to, row) {
            self.outbox.post_quietly(to, self.take(to));
        }
    }

    /// Handles the rows of a list that has arrived.
    pub fn drain(&self, mut list: List<R>, mut handle: impl FnMut(R)) {
        for (row, time) in list.drain(..) {
            match time {
                None => handle(row),
                Some(time) => time.measure(|| handle(row)),
            }
        }
        let (mut spare, shards) = (self.spare.borrow_mut(), self.by_shard.borrow().len());
        if list.capacity() <= SPARE_ROWS_MAX && spare.len() < SPARE_LISTS_MAX * shards {
            spare.push(list);
        }
    }

    /// Returns whether the row is the first of its list.
    fn push(&self, to: ShardId, row: R) -> bool {
        let list = &mut self.by_shard.borrow_mut()[to.0];
        if list.is_empty() {
            *list = self.spare.borrow_mut().pop().unwrap_or_default();
        }
        list.push((row, self.quotas.measured_time()));
        list.len() == 1
    }

    fn take(&self, to: ShardId) -> ShardMessage {
        let list = std::mem::take(&mut self.by_shard.borrow_mut()[to.0]);
        let receive = self.receive;
        Box::new(move |there| receive(there, list))
    }

    async fn send_forever(self: Rc<Self>) {
        loop {
            self.added.wait().await;
            ring::yield_to_end_of_turn().await;
            for to in self.filled.borrow_mut().drain(..) {
                self.outbox.post(to, self.take(to));
            }
        }
    }
}
