//! ShareFetch: updates the share session, stores the acknowledgements, and then acquires records. It waits and sends as Fetch does.
//!
//! A client beyond its quota waits before records are locked for it.

mod response;

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::authorizer::RequestAuthorizer;
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::{Shard, ShardId};
use broker::shard_requests::delayed_fetch::{Next, WatchGuard, read_until_enough};
use broker::shard_requests::fetch_records::FirstBatch;
use broker::shard_requests::fetch_watchers::WakeAfter;
use coordinator::share::state::Refusal;
use coordinator::share::window::{Demand, Mode, parse_acks};
use node::TopicIdPartition;
use node::state::share_sessions::{FINAL_EPOCH, INITIAL_EPOCH, Session};
use protocol::error::ErrorCode;
use protocol::messages::share_fetch::{ShareFetchRequest, ShareFetchResponse};

use super::{Call, Named, ack_types, invalid};
use crate::share::acquire::{Acquire, Budget, Fetched};
use crate::share::{Settings, close_sessions};
use response::Response;

/// A fetch whose session is open.
struct Fetch {
    session: Arc<Session>,
    generation: u64,
    settings: Settings,
    budget: Budget,
    min_bytes: u64,
    deadline: Instant,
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
        read_until_enough(&shard, &request, Some(deadline), async |id| {
            id.map_or(Next::Respond(()), |_| Next::Wait)
        })
        .await;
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
    let mut partitions = session
        .update(named.iter().map(|it| it.0), &forgotten.collect())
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
    // These errors do not end the wait for other partitions, since the client may keep them in its session.
    partitions.retain(|key| {
        call.check_partition(*key)
            .map_err(|it| response.add_fetched((*key, Err(it.into()))))
            .is_ok()
    });
    let bytes = (body.max_bytes.max(0) as usize)
        .min(shard.config.fetch_max_bytes)
        .min(call.request.quotas.fetch_bytes_max());
    let demand = Demand {
        member: session.member.clone(),
        records_max: body.max_records.into(),
        mode,
    };
    let fetch = Fetch {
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
    };
    for fetched in fetch.acquire(call, &partitions).await {
        response.add_fetched(fetched);
    }
    Ok(response)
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

impl Fetch {
    /// Asks the shards in turn until the response is full, and waits while none has anything.
    async fn acquire(mut self, call: &Call<'_>, partitions: &[TopicIdPartition]) -> Vec<Fetched> {
        let (shard, mut watching) = (call.shard, WatchGuard::new(call.shard));
        let may_wait = !partitions.is_empty() && !self.budget.is_spent();
        read_until_enough(
            shard,
            call.request,
            may_wait.then_some(self.deadline),
            async |id| {
                // A member that has opened its session again no longer reads this response.
                if self.session.is_closed() || self.session.generation() != self.generation {
                    return Next::Respond(Vec::new());
                }
                if let Some(from) = call.request.quotas.acquires_from(ring::timer::now()) {
                    return id.map_or(Next::Respond(Vec::new()), |_| Next::WaitUntil(from));
                }
                let (owners, mut all) = (by_owner(shard, partitions), Vec::new());
                let bytes = self.min_bytes.div_ceil(owners.len().max(1) as u64);
                for (owner, partitions) in owners {
                    if self.budget.is_spent() {
                        break;
                    }
                    let id = id
                        .filter(|_| all.is_empty())
                        .inspect(|id| watching.add(owner, *id));
                    let acquire = Acquire {
                        session: self.session.clone(),
                        settings: self.settings,
                        partitions,
                        budget: self.budget.clone(),
                        watch: id.map(|fetch| WakeAfter { fetch, bytes }),
                    };
                    let (fetched, budget) = shard.send_request(owner, acquire).await;
                    if id.is_some() && !fetched.is_empty() {
                        watching.remove(owner);
                    }
                    all.extend(fetched);
                    self.budget = budget;
                }
                match id.is_some() && all.is_empty() {
                    true => Next::Wait,
                    false => Next::Respond(all),
                }
            },
        )
        .await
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
