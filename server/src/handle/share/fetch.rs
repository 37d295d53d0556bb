//! ShareFetch: updates the share session, stores the acknowledgements, and then acquires records from the partitions that are
//! marked in the session. `broker/fetch/wait` decides when it does that again. To that the whole session is one part,
//! since the shards have to acquire in turn.
//!
//! A client beyond its quota waits before records are locked for it.

mod response;

use std::collections::HashMap;
use std::future::{pending, poll_fn};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use broker::authorizer::RequestAuthorizer;
use broker::fetch::wait::{self, Found, PartRead, Step, Wait};
use broker::partition::changes::News;
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::{Shard, ShardId};
use broker::shard_requests::fetch_records::FirstBatch;
use coordinator::share::state::Refusal;
use coordinator::share::window::{Demand, Mode, parse_acks};
use node::TopicIdPartition;
use node::metrics::requests::DelayedFetchTime;
use node::state::share_sessions::{
    FINAL_EPOCH, INITIAL_EPOCH, Marked, ReportedBytes, Session, View,
};
use protocol::error::ErrorCode;
use protocol::messages::share_fetch::{ShareFetchRequest, ShareFetchResponse};
use ring::event::{First, first_of};

use super::{Call, Named, ack_types, invalid};
use crate::share::acquire::{Acquire, Budget};
use crate::share::{Settings, close_sessions};
use response::Response;

/// A fetch whose session is open.
struct Fetch<'a> {
    call: &'a Call<'a>,
    session: Arc<Session>,
    generation: u64,
    settings: Settings,
    budget: Budget,
    /// Whether the client may read a partition, for those that it was checked for.
    checked: HashMap<TopicIdPartition, bool>,
    /// The number of those that it may not read.
    refused: usize,
    response: Response<'a>,
}

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let call = Call {
        shard: &shard,
        request: &request,
        authorizer: &authorizer,
    };
    if let Err(refusal) = call.check_frame() {
        return refuse(&call, "", refusal);
    }
    let body = request.body(ShareFetchRequest::decode)?;
    let deadline = ring::timer::now() + Duration::from_millis(body.max_wait_ms.max(0) as u64);
    let mut refusal = match serve(&call, &body, deadline).await {
        Ok(response) => return response.send(),
        Err(refusal) => refusal,
    };
    if refusal.code == ErrorCode::ShareSessionLimitReached {
        refusal.message = Some("The broker has group.share.max.share.sessions sessions, or they have too many partitions.".into());
        // Clients try again at once.
        sleep(&call, pending::<()>(), deadline).await;
    }
    refuse(&call, &body.group_id.unwrap_or_default(), refusal)
}

fn refuse(call: &Call<'_>, group: &str, refusal: Refusal) -> RequestOutcome {
    call.log_refusal(group, "the fetch", &refusal);
    let response = ShareFetchResponse {
        error_code: refusal.code.code(),
        error_message: refusal.message.map(Into::into),
        ..Default::default()
    };
    call.request.respond(&response, ShareFetchResponse::encode)
}

async fn serve<'a>(
    call: &'a Call<'a>,
    body: &ShareFetchRequest<'_>,
    deadline: Instant,
) -> Result<Response<'a>, Refusal> {
    let (shard, epoch) = (call.shard, body.share_session_epoch);
    let (session, mode) = open_session(call, body)?;
    let mut named = named(body);
    let forgotten = body.forgotten_topics_data.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|it| TopicIdPartition::new(topic.topic_id, (*it).into()))
    });
    let view = View {
        connection: call.request.share_connection,
        shard: shard.id.0,
        version: shard.routes_version(),
    };
    let partitions = session
        .update(named.iter().map(|it| it.0), &forgotten.collect(), view)
        .inspect_err(|_| close_sessions(shard, |it, _| Arc::ptr_eq(it, &session)))?;
    let (settings, generation) = (Settings::of(shard, &session.group), session.generation());
    let mut response = Response::new(call, settings.rules.lock_ms);
    named.retain(|(key, acks)| {
        response.partition(*key);
        acks.as_ref().is_none_or(|it| !it.is_empty())
    });
    for (key, result) in call.acknowledge(&session, epoch, settings, named).await {
        response.add_acknowledged(key, result);
    }
    if epoch == FINAL_EPOCH || body.is_renew_ack {
        return Ok(response);
    }
    let bytes = (body.max_bytes.max(0) as usize)
        .min(shard.config.fetch_max_bytes)
        .min(call.request.quotas.fetch_bytes_max());
    let demand = Demand {
        member: session.member.clone(),
        records_max: body.max_records.into(),
        mode,
    };
    let mut fetch = Fetch {
        call,
        session,
        generation,
        settings,
        budget: Budget {
            demand,
            bytes: bytes as u32,
            first_batch: FirstBatch::Whole,
        },
        checked: HashMap::new(),
        refused: 0,
        response,
    };
    let min_bytes = (body.min_bytes.max(0) as u64).min(bytes as u64).max(1);
    fetch.run(partitions, min_bytes, deadline).await;
    Ok(fetch.response)
}

/// Checks the request as a whole, and counts it in its session.
fn open_session(
    call: &Call<'_>,
    body: &ShareFetchRequest<'_>,
) -> Result<(Arc<Session>, Mode), Refusal> {
    let mut partitions = body.topics.iter().flat_map(|it| &it.partitions);
    let forgotten = body
        .forgotten_topics_data
        .iter()
        .map(|it| it.partitions.len())
        .sum();
    let ids = call.check_body(
        body.group_id.as_deref(),
        body.member_id.as_deref(),
        partitions.clone().count().max(forgotten),
    )?;
    if body.is_renew_ack
        && [
            body.max_bytes,
            body.min_bytes,
            body.max_records,
            body.max_wait_ms,
        ] != [0; 4]
    {
        return Err(invalid(
            "MaxBytes, MinBytes, MaxRecords and MaxWaitMs must be 0 if IsRenewAck is true.",
        ));
    }
    let mode = match body.share_acquire_mode {
        0 => Mode::Batches(body.batch_size),
        1 => Mode::RecordLimit,
        other => return Err(invalid(format!("ShareAcquireMode {other} is unknown."))),
    };
    let sessions = &call.shard.node.share_sessions;
    let session = match body.share_session_epoch {
        INITIAL_EPOCH if partitions.any(|it| !it.acknowledgement_batches.is_empty()) => {
            return Err(invalid(
                "The request that opens a share session can't have acknowledgements.",
            ));
        }
        INITIAL_EPOCH => sessions.open(
            ids,
            call.request.share_connection,
            call.shard.config.groups.share.sessions_max,
        ),
        epoch => sessions.resume(ids, epoch),
    };
    Ok((session?, mode))
}

fn named(body: &ShareFetchRequest<'_>) -> Vec<Named> {
    let partitions = body
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it)));
    Vec::from_iter(partitions.map(|(topic, it)| {
        let batches = it
            .acknowledgement_batches
            .iter()
            .map(|it| (it.first_offset, it.last_offset, &*it.acknowledge_types));
        (
            TopicIdPartition::new(topic, it.partition_index.into()),
            parse_acks(batches, ack_types(body.is_renew_ack)),
        )
    }))
}

impl Fetch<'_> {
    /// Visits the marked ones of the session's `partitions` until the fetch responds.
    async fn run(&mut self, partitions: usize, min_bytes: u64, deadline: Instant) {
        let (shard, quotas) = (self.call.shard, &self.call.request.quotas);
        // The errors of this first check do not end the wait for other partitions, since the client may keep them.
        let first = self.marked();
        let (mut seen, mut first) = (first.reported, Some(first));
        let (refused, mut wait, mut throttled_until) = (self.refused, Wait::default(), None);
        let is_urgent = self.budget.is_spent() || refused >= partitions;
        wait.on_named(0);
        wait.begin(wait::Demand {
            min_bytes,
            deadline,
            is_follower: false,
            is_urgent,
            store_wait: Duration::ZERO,
        });
        // A member that has opened its session again no longer reads this response.
        while !self.session.is_closed() && self.session.generation() == self.generation {
            let now = ring::timer::now();
            if shard.is_stopping() {
                wait.on_stop();
            }
            // The session is always watched, and the step shows whether to read.
            match wait.next(now, |_| {}) {
                Step::Read => {
                    let marked = first.take().unwrap_or_else(|| self.marked());
                    let is_refused = self.refused > refused;
                    let takes_any =
                        is_urgent || is_refused || now >= deadline || shard.is_stopping();
                    (seen, throttled_until) = (marked.reported, quotas.acquires_from(now));
                    let mut read = PartRead::default();
                    if throttled_until.is_none() {
                        let min_bytes = if takes_any { 0 } else { min_bytes };
                        read.found = self.acquire(&marked.partitions, min_bytes).await;
                    }
                    read.found.is_urgent |= is_refused;
                    wait.on_read(0, read);
                }
                Step::Sleep(until) if let Some(end) = throttled_until => {
                    sleep(self.call, pending::<()>(), end.min(until)).await;
                    wait.on_news(0, News::UNKNOWN);
                }
                Step::Sleep(until) => {
                    if let Some(bytes) = self.reported(&mut seen, until).await {
                        wait.on_news(0, News::of_bytes(bytes));
                    }
                }
                Step::Respond { .. } => return,
            }
        }
    }

    /// The marked partitions that the client may read. The others get their errors, and keep their marks.
    fn marked(&mut self) -> Marked {
        let mut marked = self.session.marked();
        marked.partitions.retain(|&key| {
            *self.checked.entry(key).or_insert_with(|| {
                let result = self.call.check_partition(key);
                if let Err(error) = result {
                    self.response.add_fetched((key, Err(error.into())));
                    self.refused += 1;
                }
                result.is_ok()
            })
        });
        marked
    }

    /// Asks the shards in turn until the response is full. Records that are acquired are urgent, since their locks run.
    async fn acquire(&mut self, partitions: &[TopicIdPartition], min_bytes: u64) -> Found {
        let (owners, mut found) = (by_owner(self.call.shard, partitions), Found::default());
        // If they have `min_bytes` together, one has its share.
        let share = min_bytes.div_ceil(owners.len().max(1) as u64);
        for (owner, partitions) in owners {
            if self.budget.is_spent() {
                break;
            }
            let acquire = Acquire {
                session: self.session.clone(),
                settings: self.settings,
                partitions,
                budget: self.budget.clone(),
                min_bytes: if found.is_urgent { 0 } else { share },
            };
            let acquired = self.call.shard.send_request(owner, acquire).await;
            self.budget = acquired.budget;
            found.bytes += acquired.available_bytes;
            found.is_urgent |= !acquired.fetched.is_empty();
            (acquired.fetched.into_iter()).for_each(|it| self.response.add_fetched(it));
        }
        found
    }

    /// The bytes that are reported to the session after `seen`; `None` if none are until that time.
    async fn reported(&self, seen: &mut ReportedBytes, until: Instant) -> Option<u64> {
        let fetch = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let _end = EndWait(&self.session, &fetch);
        let reported = poll_fn(|_| self.session.poll_reported(&fetch, seen));
        sleep(self.call, reported, until).await
    }
}

/// Removes a fetch from its session, also if it is dropped with its connection.
struct EndWait<'a>(&'a Session, &'a Waker);

impl Drop for EndWait<'_> {
    fn drop(&mut self) {
        self.0.end_wait(self.1);
    }
}

async fn sleep<T>(call: &Call<'_>, woken: impl Future<Output = T>, until: Instant) -> Option<T> {
    let time = DelayedFetchTime::begin();
    let ended = first_of(call.shard.until_stopping(), ring::timer::sleep_until(until));
    let first = first_of(woken, ended).await;
    call.request.metrics.on_fetch_waited(time.end());
    match first {
        First::A(result) => Some(result),
        First::B(_) => None,
    }
}

/// The shards in the order of their first partitions.
fn by_owner(
    shard: &Shard,
    partitions: &[TopicIdPartition],
) -> Vec<(ShardId, Vec<TopicIdPartition>)> {
    let mut owners: Vec<(ShardId, Vec<_>)> = Vec::new();
    for key in partitions {
        let owner = shard.owner(key);
        match owners.iter_mut().find(|it| it.0 == owner) {
            Some((_, keys)) => keys.push(*key),
            None => owners.push((owner, vec![*key])),
        }
    }
    owners
}
