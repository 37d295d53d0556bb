//! ShareFetch: updates the share session, stores the acknowledgements, and then acquires records from the partitions that are
//! marked in the session. If they have none, it waits until a share partition wakes the session.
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
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::{Shard, ShardId};
use broker::shard_requests::fetch_records::FirstBatch;
use coordinator::share::state::Refusal;
use coordinator::share::window::{Demand, Mode, parse_acks};
use node::TopicIdPartition;
use node::metrics::requests::DelayedFetchTime;
use node::state::share_sessions::{FINAL_EPOCH, INITIAL_EPOCH, Marked, Session, View};
use protocol::error::ErrorCode;
use protocol::messages::share_fetch::{ShareFetchRequest, ShareFetchResponse};
use ring::event::first_of;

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
    min_bytes: u64,
    deadline: Instant,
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
        sleep(&call, pending(), deadline).await;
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
        min_bytes: (body.min_bytes.max(0) as u64).min(bytes as u64),
        deadline,
        checked: HashMap::new(),
        refused: 0,
        response,
    };
    fetch.run(partitions).await;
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
    /// Visits the marked ones of the session's `partitions`, and waits while none has anything.
    async fn run(&mut self, partitions: usize) {
        let (shard, request) = (self.call.shard, self.call.request);
        let mut marked = self.marked();
        // The errors so far do not end the wait for other partitions, since the client may keep them in its session.
        let refused = self.refused;
        // A member that has opened its session again no longer reads this response.
        while !self.session.is_closed() && self.session.generation() == self.generation {
            let now = ring::timer::now();
            let may_wait = now < self.deadline
                && !shard.is_stopping()
                && !self.budget.is_spent()
                && refused < partitions
                && refused == self.refused;
            let throttled_until = request.quotas.acquires_from(now);
            let min_bytes = if may_wait { self.min_bytes } else { 0 };
            let has_results =
                throttled_until.is_none() && self.acquire(&marked.partitions, min_bytes).await;
            if has_results || !may_wait || shard.is_stopping() {
                return;
            }
            match throttled_until {
                Some(until) => sleep(self.call, pending(), until.min(self.deadline)).await,
                None => self.wait(marked.wakes).await,
            }
            marked = self.marked();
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

    /// Asks the shards in turn until the response is full. Returns whether one had records or an error.
    async fn acquire(&mut self, partitions: &[TopicIdPartition], min_bytes: u64) -> bool {
        let (owners, mut has_results) = (by_owner(self.call.shard, partitions), false);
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
                min_bytes: if has_results { 0 } else { share },
            };
            let (fetched, budget) = self.call.shard.send_request(owner, acquire).await;
            self.budget = budget;
            has_results |= !fetched.is_empty();
            (fetched.into_iter()).for_each(|it| self.response.add_fetched(it));
        }
        has_results
    }

    /// Waits until the deadline, or until the session is woken after the first `wakes` times.
    async fn wait(&self, wakes: u64) {
        let fetch = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let _end = EndWait(&self.session, &fetch);
        let woken = poll_fn(|_| self.session.poll_woken(&fetch, wakes));
        sleep(self.call, woken, self.deadline).await;
    }
}

/// Removes a fetch from its session, also if it is dropped with its connection.
struct EndWait<'a>(&'a Session, &'a Waker);

impl Drop for EndWait<'_> {
    fn drop(&mut self) {
        self.0.end_wait(self.1);
    }
}

async fn sleep(call: &Call<'_>, woken: impl Future<Output = ()>, until: Instant) {
    let time = DelayedFetchTime::begin();
    let ended = first_of(call.shard.until_stopping(), ring::timer::sleep_until(until));
    first_of(woken, ended).await;
    call.request.metrics.on_fetch_waited(time.end());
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
