//! A running fetch, on the shard of its connection. In each round it lets all parts of its session read, and then responds
//! or waits. One task of the shard continues the fetches that are woken, and one those that have reached their deadlines.
//!
//! A fetch without records waits at least `remote.fetch.max.wait.ms` for the store (KIP-1018), so that `max.wait.ms=0` gets
//! some too. One with records does not wait for it, except after [`StoreWait::DownloadingAgain`]. A failed read of the
//! store ends the wait only after [`ERROR_DELAY`].
//!
//! Invariant: a fetch waits only after a round in which every part has begun to watch for more records.

use std::rc::Rc;
use std::time::{Duration, Instant};

use node::metrics::requests::DelayedFetchTime;
use protocol::error::ErrorCode;
use ring::event::{OneshotSender, first_of};

use super::params::FetchParams;
use super::read_changes::ShardRead;
use super::session::Part;
use super::session_cache::OpenSession;
use super::{FetchId, Fetches, Row, response};
use crate::partition::changes::Needed;
use crate::request::ApiRequest;
use crate::request::response_queue::{PendingResponse, ResponseQueue};
use crate::shard::Shard;
use crate::shard_requests::fetch_records::ReadAttempt;
use crate::shard_requests::readable_replicas::ReadableReplicas;
use crate::shard_requests::remote_reads::{ERROR_DELAY, StoreWait};

/// A write to the page cache takes much less, unless its disk stalls.
const WRITE_WAIT_MAX: Duration = Duration::from_millis(1);
/// When a fetch ends, its timer is cancelled only if it is due within this time. A consumer's fetches mostly end early, and
/// one timer can outlast many of them.
const TIMER_CANCELLED_WITHIN: Duration = Duration::from_millis(50);

pub struct Fetch {
    id: FetchId,
    session: OpenSession,
    params: FetchParams,
    then: Then,
    /// The parts that have not returned their reads of this round.
    missing: usize,
    /// The parts of this round wake the fetch.
    may_wait: bool,
    /// One has done so, or has pushed its results, since the round began.
    is_woken: bool,
    waiting: Option<(Instant, DelayedFetchTime)>,
    waited: Duration,
    /// The appends since a follower's last response.
    appends: u32,
    store_needed_since: Option<Instant>,
    writes_awaited_since: Option<Instant>,
}

/// What happens with the results.
#[expect(clippy::large_enum_variant, reason = "the large one is the usual one")]
pub enum Then {
    Respond(ApiRequest, PendingResponse),
    /// A task gets them, with the time that the fetch has waited.
    Return(OneshotSender<(OpenSession, Duration)>),
}

impl Fetches {
    pub(super) fn start(
        self: &Rc<Self>,
        shard: &Rc<Shard>,
        mut session: OpenSession,
        params: FetchParams,
        then: Then,
    ) -> FetchId {
        let id = FetchId {
            shard: self.id,
            key: self.running.borrow().vacant_key(),
            session: session.number,
            number: session.begin_fetch(&params.read),
        };
        self.running.borrow_mut().insert(Fetch {
            id,
            may_wait: params.min_bytes > 0 && ring::timer::now() < params.deadline,
            session,
            params,
            then,
            missing: 0,
            is_woken: false,
            waiting: None,
            waited: Duration::ZERO,
            appends: 0,
            store_needed_since: None,
            writes_awaited_since: None,
        });
        self.begin_round(shard, id.key, ReadAttempt::First);
        id
    }

    fn begin_round(self: &Rc<Self>, shard: &Rc<Shard>, key: usize, attempt: ReadAttempt) {
        let mut running = self.running.borrow_mut();
        let (fetch, mut own) = (&mut running[key], None);
        // One of several shards is expected to contribute only its share.
        let shares = fetch.session.shard_count().max(1);
        let appends = fetch.linger().map_or(0, |(_, missing)| missing);
        let (id, params) = (fetch.id, &fetch.params);
        let wake_after = fetch.may_wait.then_some(Needed {
            bytes: params.min_bytes.div_ceil(shares as u64),
            appends: appends.div_ceil(shares as u32),
        });
        let may_skip = params.allows_push && fetch.may_wait && attempt == ReadAttempt::First;
        for (index, part) in fetch.session.parts.iter_mut().enumerate() {
            if part.slots.is_empty() && part.changes.is_empty() {
                continue;
            }
            let new = || ShardRead::new(id, index, &params.read);
            let mut read = part.read.take().unwrap_or_else(new);
            (read.fetch, read.attempt, read.wake_after) = (id, attempt, wake_after);
            (read.params, read.min_bytes) = (params.read.clone(), params.min_bytes);
            (read.may_push, read.is_push) = (params.allows_push, false);
            std::mem::swap(&mut read.changes, &mut part.changes);
            let known = (part.client_version()).filter(|it| may_skip && it.is_current());
            read.client_version = known.cloned();
            fetch.missing += usize::from(known.is_none());
            match known {
                _ if part.owner == self.id => own = Some(read),
                None => self.lists.add(part.owner, Row::Read(read)),
                Some(version) => {
                    self.lists.send_quietly(part.owner, Row::Read(read));
                    // After a change in between, that shard may have begun to sleep without the read.
                    if !version.is_current() {
                        shard.wake(part.owner);
                    }
                }
            }
        }
        let is_complete = fetch.missing == 0;
        drop(running);
        own.into_iter().for_each(|read| self.read_for(shard, read));
        if is_complete {
            self.end_round(shard, key);
        }
    }

    /// A part has read.
    pub(super) fn on_read(self: &Rc<Self>, shard: &Rc<Shard>, read: Box<ShardRead>) {
        let (mut running, id) = (self.running.borrow_mut(), read.fetch);
        let Some(fetch) = running.get_mut(id.key).filter(|it| it.id == id) else {
            return; // Its connection has ended, or it has responded before this push.
        };
        if read.is_push {
            self.end_wait(fetch);
            fetch.is_woken = true;
        } else {
            fetch.appends = fetch.appends.saturating_add(read.appends);
            fetch.missing -= 1;
        }
        fetch.session.add_reads(read);
        if fetch.missing == 0 {
            drop(running);
            self.end_round(shard, id.key);
        }
    }

    fn end_round(self: &Rc<Self>, shard: &Rc<Shard>, key: usize) {
        let mut running = self.running.borrow_mut();
        let (fetch, now) = (&mut running[key], ring::timer::now());
        let until = fetch.waits_until(shard, now);
        match until.filter(|_| !shard.is_stopping()) {
            Some(until) if now < until && fetch.may_wait && !fetch.is_woken => {
                fetch.session.drop_records();
                self.begin_wait(fetch, until);
            }
            Some(until) if now < until => {
                (fetch.may_wait, fetch.is_woken) = (true, false);
                drop(running);
                self.begin_round(shard, key, ReadAttempt::Repeated);
            }
            Some(_) if let Some(until) = fetch.awaits_writes(now) => self.begin_wait(fetch, until),
            _ => {
                let fetch = running.remove(key);
                drop(running);
                fetch.finish(shard, now);
            }
        }
    }

    /// Lets a fetch read again, if it still runs.
    pub(super) fn wake(self: &Rc<Self>, shard: &Rc<Shard>, id: FetchId) {
        if (self.running.borrow().get(id.key)).is_some_and(|it| it.id == id) {
            self.resume(shard, id.key);
        }
    }

    fn resume(self: &Rc<Self>, shard: &Rc<Shard>, key: usize) {
        let mut running = self.running.borrow_mut();
        let fetch = &mut running[key];
        if !self.end_wait(fetch) {
            fetch.is_woken = true;
            return;
        }
        // Otherwise this round is expected to be the last, and no part should wake the fetch after its response.
        fetch.may_wait = fetch.params.min_bytes > 1 || fetch.linger().is_some();
        let quotas = match &fetch.then {
            Then::Respond(request, _) => request.quotas.clone(),
            Then::Return(_) => Default::default(),
        };
        drop(running);
        quotas.measure(&shard.quotas, || {
            self.begin_round(shard, key, ReadAttempt::Repeated)
        });
    }

    fn begin_wait(&self, fetch: &mut Fetch, until: Instant) {
        fetch.waiting = Some((until, DelayedFetchTime::begin()));
        self.deadlines.borrow_mut().insert((until, fetch.id.key));
        if self.timer.get().is_none_or(|timer| until < timer) {
            self.timer.set(Some(until));
            self.timer_changed.notify();
        }
    }

    /// Returns whether the fetch was waiting.
    fn end_wait(&self, fetch: &mut Fetch) -> bool {
        let Some((until, time)) = fetch.waiting.take() else {
            return false;
        };
        self.deadlines.borrow_mut().remove(&(until, fetch.id.key));
        fetch.waited += time.end();
        // The timer would soon wake the shard for nothing.
        if self.timer.get() == Some(until) && until < ring::timer::now() + TIMER_CANCELLED_WITHIN {
            self.timer_changed.notify();
        }
        true
    }

    pub(super) async fn wake_forever(self: Rc<Self>, shard: Rc<Shard>) {
        let mut sessions = Vec::new();
        loop {
            self.woken.added.wait().await;
            std::mem::swap(&mut sessions, &mut self.woken.parts.borrow_mut());
            for session in sessions.drain(..) {
                self.on_part_woken(&shard, session);
            }
        }
    }

    pub(super) async fn expire_forever(self: Rc<Self>, shard: Rc<Shard>) {
        loop {
            let next = self.deadlines.borrow().first().map(|(at, _)| *at);
            self.timer.set(next);
            let until = next.unwrap_or(ring::timer::now() + ring::timer::LONGEST);
            first_of(self.timer_changed.wait(), ring::timer::sleep_until(until)).await;
            while let Some(key) = self.pop_due(&shard) {
                self.resume(&shard, key);
            }
        }
    }

    fn pop_due(&self, shard: &Shard) -> Option<usize> {
        let mut deadlines = self.deadlines.borrow_mut();
        let is_due = deadlines.first()?.0 <= ring::timer::now() || shard.is_stopping();
        is_due.then(|| deadlines.pop_first())?.map(|(_, key)| key)
    }

    /// The number of fetches that wait.
    pub fn waiting(&self) -> usize {
        let all = self.running.borrow();
        all.iter().filter(|(_, it)| it.waiting.is_some()).count()
    }

    /// Drops the fetches of a connection that has ended.
    pub fn abandon(&self, responses: &Rc<ResponseQueue>) {
        self.remove(|it| matches!(&it.then, Then::Respond(_, to) if to.is_in(responses)));
    }

    /// Drops the fetch of a task, if it still runs.
    pub(super) fn cancel(&self, id: FetchId) {
        self.remove(|it| it.id == id);
    }

    fn remove(&self, selects: impl Fn(&Fetch) -> bool) {
        self.running.borrow_mut().retain(|_, fetch| {
            if selects(fetch) {
                self.end_wait(fetch);
            }
            !selects(fetch)
        });
    }
}

impl Fetch {
    /// Until when the fetch waits with its present results. `None`, or a time that has passed, if it responds.
    fn waits_until(&mut self, shard: &Shard, now: Instant) -> Option<Instant> {
        let is_follower = self.params.read.follower.is_some();
        let (mut available, mut excess, mut needs_store) = (0u64, 0, false);
        for (entry, read) in &self.session.reads {
            if read.is_urgent() && (is_follower || !is_unavailable(read.error)) {
                return None;
            }
            let max_bytes = self.session.entries[*entry as usize].wanted.max_bytes;
            let of_read = read.available_bytes(max_bytes);
            available = available.saturating_add(of_read);
            // One batch may exceed the limit of its partition.
            excess = excess.max((read.bytes() as u64).saturating_sub(of_read));
            needs_store |= read.store_wait.is_some();
        }
        let available = available.saturating_add(excess);
        let until = match self.linger() {
            _ if self.session.shard_count() == 0 => return None,
            Some((until, _)) if available > 0 && self.params.min_bytes > 0 => {
                until.min(self.params.deadline)
            }
            _ if available >= self.params.min_bytes => now,
            _ => self.params.deadline,
        };
        match needs_store {
            true => Some(self.store_wait_until(shard, until, available > 0)),
            false => Some(until),
        }
    }

    /// A fetch that a push has completed waits for the rest of the produce request that caused it. The shards end their
    /// writes at slightly different times, and the client would send a fetch for each.
    fn awaits_writes(&mut self, now: Instant) -> Option<Instant> {
        let will_push = |it: &Part| it.client_version().is_some_and(|it| !it.is_current());
        // Every fetch of a follower changes the version of a consumer that may be redirected.
        let is_redirectable = matches!(self.params.read.replicas, ReadableReplicas::Near(_));
        let expects_pushes = self.params.allows_push && self.may_wait && !is_redirectable;
        if !expects_pushes || !self.is_woken || !self.session.parts.iter().any(will_push) {
            return None;
        }
        let until = *self.writes_awaited_since.get_or_insert(now) + WRITE_WAIT_MAX;
        Some(until.min(self.params.deadline)).filter(|until| now < *until)
    }

    /// [`Self::waits_until`] for a fetch that would wait until `otherwise` if no partition needed the store.
    fn store_wait_until(
        &mut self,
        shard: &Shard,
        otherwise: Instant,
        has_records: bool,
    ) -> Instant {
        let configured = (shard.borrow_live().tiering.as_ref()).map(|it| it.fetch_wait_max);
        let (wait, now) = (configured.unwrap_or_default(), ring::timer::now());
        let began = *self.store_needed_since.get_or_insert(now);
        let waits = || (self.session.reads.iter()).filter_map(|(_, it)| it.store_wait);
        let for_records = self.params.deadline.max(began + wait);
        let until = match has_records {
            true => otherwise,
            false if waits().any(|it| matches!(it, StoreWait::Failed(_))) => began + ERROR_DELAY,
            false => for_records,
        };
        let until = waits().fold(until, |until, it| match it {
            StoreWait::DownloadingAgain(since) => until.max(since + wait),
            _ => until,
        });
        let until = until.min(for_records.max(began + ERROR_DELAY));
        if let Some(remote) = &shard.node.remote
            && now >= for_records.max(until)
            && waits().any(|it| it == StoreWait::Downloading)
        {
            remote.counters.expired_fetches.add(1);
        }
        until
    }

    /// Until when a follower's response is delayed for more appends, and for how many.
    fn linger(&self) -> Option<(Instant, u32)> {
        let limit = self.session.linger.next(ring::timer::now())?;
        (limit.appends > self.appends).then(|| (limit.until, limit.appends - self.appends))
    }

    fn finish(mut self, shard: &Shard, now: Instant) {
        if self.params.read.follower.is_some() {
            self.session.linger.on_response(self.appends, now);
        }
        match self.then {
            Then::Return(task) => task.send((self.session, self.waited)),
            Then::Respond(request, pending) => {
                request.metrics.on_fetch_waited(self.waited);
                let respond =
                    || response::respond(shard, &request, self.session, &self.params.read);
                pending.complete(request.quotas.measure(&shard.quotas, respond));
            }
        }
    }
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
