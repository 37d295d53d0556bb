//! A running fetch, on the shard of its connection. It carries out what `wait` decides: sends the orders to the parts of
//! its session, sleeps in `deadlines`, and responds.

use std::rc::Rc;
use std::time::{Duration, Instant};

use node::metrics::requests::DelayedFetchTime;
use ring::event::OneshotSender;

use super::params::FetchParams;
use super::response::{select, withhold, write};
use super::session::Session;
use super::session_part::{PartId, ReadRequest, ReadResponse};
use super::wait::{Demand, Order, PartRead, Step};
use super::{Fetches, Row};
use crate::partition::changes::News;
use crate::request::ApiRequest;
use crate::request::response_queue::{PendingResponse, ResponseQueue};
use crate::shard::Shard;
use crate::shard_requests::fetch_records::{ReadAttempt, ReadParams};

pub struct Fetch {
    session: Box<Session>,
    params: ReadParams,
    then: Then,
    sleep: Option<(Instant, DelayedFetchTime)>,
    slept: Duration,
}

/// What happens with the results.
#[expect(clippy::large_enum_variant, reason = "the large one is the usual one")]
pub enum Then {
    Respond(ApiRequest, PendingResponse),
    /// A task gets them, with the time that the fetch has waited.
    Return(OneshotSender<(Box<Session>, Duration)>),
}

impl Fetches {
    pub(super) fn start(
        self: &Rc<Self>,
        shard: &Rc<Shard>,
        mut session: Box<Session>,
        params: FetchParams,
        then: Then,
    ) {
        let (number, mut waits) = (session.number, self.waits.borrow_mut());
        let wait = waits.entry(number).or_default();
        session.begin_fetch(&params.read, wait);
        let store_wait = (shard.borrow_live().tiering.as_ref()).map(|it| it.fetch_wait_max);
        wait.begin(Demand {
            min_bytes: params.min_bytes,
            deadline: params.deadline,
            is_follower: params.read.follower.is_some(),
            is_urgent: session.is_urgent(),
            store_wait: store_wait.unwrap_or_default(),
        });
        drop(waits);
        let fetch = Fetch {
            session,
            params: params.read,
            then,
            sleep: None,
            slept: Duration::ZERO,
        };
        self.running.borrow_mut().insert(number, fetch);
        self.advance(shard, number, ReadAttempt::First);
    }

    pub(super) fn on_read(self: &Rc<Self>, shard: &Rc<Shard>, response: ReadResponse) {
        let (part, mut running) = (response.part, self.running.borrow_mut());
        let Some(fetch) = running.get_mut(&part.session) else {
            return; // Its connection has ended, and with it the session.
        };
        let read = PartRead {
            is_settled: response.is_settled,
            appends: response.appends,
            found: fetch.session.add_reads(response),
        };
        (self.waits.borrow_mut().get_mut(&part.session))
            .expect("it ends with the session")
            .on_read(part.index, read);
        drop(running);
        self.advance(shard, part.session, ReadAttempt::Repeated);
    }

    pub(super) fn on_news(self: &Rc<Self>, shard: &Rc<Shard>, part: PartId, news: News) {
        if let Some(wait) = self.waits.borrow_mut().get_mut(&part.session) {
            wait.on_news(part.index, news);
        }
        self.resume(shard, part.session);
    }

    /// Continues the fetch of a session, if it has one, and counts that time for its quota.
    pub(super) fn resume(self: &Rc<Self>, shard: &Rc<Shard>, session: u64) {
        let quotas = match self.running.borrow().get(&session).map(|it| &it.then) {
            Some(Then::Respond(request, _)) => request.quotas.clone(),
            Some(Then::Return(_)) => Default::default(),
            None => return,
        };
        quotas.measure(&shard.quotas, || {
            self.advance(shard, session, ReadAttempt::Repeated)
        });
    }

    fn advance(self: &Rc<Self>, shard: &Rc<Shard>, session: u64, attempt: ReadAttempt) {
        let (mut running, mut waits) = (self.running.borrow_mut(), self.waits.borrow_mut());
        let fetch = running.get_mut(&session).expect("the fetch runs");
        let wait = waits.get_mut(&session).expect("it ends with the session");
        if shard.is_stopping() {
            wait.on_stop();
        }
        // The part of this shard responds at once, so it gets its order when nothing is borrowed.
        let mut own = None;
        let step = wait.next(ring::timer::now(), |order| {
            let (Order::Read(index) | Order::Watch(index, _)) = order;
            let part = &mut fetch.session.parts[index];
            let row = match order {
                Order::Watch(_, bytes) => Row::Watch { session, bytes },
                Order::Read(_) => Row::Read(ReadRequest {
                    part: PartId {
                        shard: self.id,
                        session,
                        index,
                    },
                    params: fetch.params.clone(),
                    attempt,
                    lists: std::mem::take(&mut part.lists),
                }),
            };
            match part.owner == self.id {
                true => own = Some(row),
                false => self.lists.add(part.owner, row),
            }
        });
        drop(waits);
        match step {
            Step::Read => self.end_sleep(fetch),
            Step::Sleep(until) => self.sleep(fetch, until),
            Step::Respond {
                has_missed_download,
            } => {
                if let Some(remote) = shard.node.remote.as_ref().filter(|_| has_missed_download) {
                    remote.counters.expired_fetches.add(1);
                }
                self.end_sleep(fetch);
                let fetch = running.remove(&session).expect("the fetch runs");
                drop(running);
                return fetch.finish(shard);
            }
        }
        drop(running);
        own.into_iter().for_each(|row| self.receive(shard, row));
    }

    fn sleep(&self, fetch: &mut Fetch, until: Instant) {
        if fetch.sleep.as_ref().is_none_or(|it| it.0 != until) {
            self.end_sleep(fetch);
            fetch.session.drop_records();
            fetch.sleep = Some((until, DelayedFetchTime::begin()));
            self.deadlines.insert(until, fetch.session.number);
        }
    }

    fn end_sleep(&self, fetch: &mut Fetch) {
        if let Some((until, time)) = fetch.sleep.take() {
            self.deadlines.remove(until, fetch.session.number);
            fetch.slept += time.end();
        }
    }

    /// The number of fetches that sleep.
    pub fn waiting(&self) -> usize {
        let all = self.running.borrow();
        all.values().filter(|it| it.sleep.is_some()).count()
    }

    /// Drops the fetches of a connection that has ended.
    pub fn abandon(&self, responses: &Rc<ResponseQueue>) {
        let mut all = self.running.borrow_mut();
        let is_its = |it: &Fetch| matches!(&it.then, Then::Respond(_, to) if to.is_in(responses));
        (all.extract_if(|_, it| is_its(it))).for_each(|(_, mut it)| self.end_sleep(&mut it));
    }

    /// Drops the fetch of a session, if it still runs.
    pub(super) fn cancel(&self, session: u64) {
        if let Some(mut fetch) = self.running.borrow_mut().remove(&session) {
            self.end_sleep(&mut fetch);
        }
    }
}

impl Fetch {
    fn finish(self, shard: &Shard) {
        match self.then {
            Then::Return(task) => task.send((self.session, self.slept)),
            Then::Respond(request, pending) => {
                request.metrics.on_fetch_waited(self.slept);
                let mut session = self.session;
                let respond = || match select(&request, &mut session, &self.params) {
                    Some(included) => write(shard, &request, session, &included),
                    None => withhold(&request, session),
                };
                pending.complete(request.quotas.measure(&shard.quotas, respond));
            }
        }
    }
}
