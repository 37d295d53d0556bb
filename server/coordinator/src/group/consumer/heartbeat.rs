//! ConsumerGroupHeartbeat: checks the request, and takes its member through `membership` and `reconcile`.

use std::rc::Rc;

use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    ResponseTopicPartitions,
};

use super::member::{Current, Held, Progress, Subscription, by_topic};
use super::record::Change;
use super::{ConsumerGroup, Refusal, Settings, Timer};
use crate::group::context::GroupEventContext;
use crate::group::logged_events::RebalanceCauseKind;
use crate::group::request::{GroupCoordinatorResponse, error_message};
use crate::group::{GroupActions, GroupCoordinator};
use crate::state_machine::{CoordinatorAction, CoordinatorRequestId};
use crate::time::CoordinatorTime;

const JOIN: i32 = 0;
const LEAVE: i32 = -1;
/// The epoch of a static member that has left, and keeps its partitions until its session ends.
const LEAVE_STATIC: i32 = -2;
/// A rebalance timeout that is unchanged.
const NOT_SET: i32 = -1;

/// A heartbeat and its sender.
#[derive(Clone, PartialEq, Debug)]
pub struct Heartbeat {
    /// As the client sent it. The caller has checked its expression.
    pub request: ConsumerGroupHeartbeatRequest<'static>,
    /// The client's `client.id`.
    pub client_id: String,
    /// The client's address, in Java's format.
    pub client_host: String,
    /// The id for a member that joins without one, as version 0 allows.
    pub new_id: Option<Uuid>,
}

/// The result of a [`Heartbeat`].
#[derive(Clone, PartialEq, Debug, Default)]
pub struct HeartbeatOutcome {
    /// For the client.
    pub response: ConsumerGroupHeartbeatResponse<'static>,
    /// The expressions that the caller must resolve with the rights of this client.
    pub unresolved: Vec<String>,
}

impl HeartbeatOutcome {
    /// An error, and its message.
    pub fn failed(error: ErrorCode, message: Option<String>) -> Self {
        let response = ConsumerGroupHeartbeatResponse {
            error_code: error.code(),
            error_message: message.map(error_message),
            ..Default::default()
        };
        Self {
            response,
            unresolved: Vec::new(),
        }
    }
}

impl GroupCoordinator {
    pub(in crate::group) fn consumer_heartbeat(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        heartbeat: &Heartbeat,
        out: &mut GroupActions,
    ) {
        let (request, reply) = (
            &heartbeat.request,
            GroupCoordinatorResponse::ConsumerHeartbeat,
        );
        let refused = |Refusal(error, message)| HeartbeatOutcome::failed(error, Some(message));
        let found = check_form(
            heartbeat,
            &self.settings.consumer,
            self.cluster.batch_bytes_max(),
        )
        .and_then(|()| {
            self.find_consumer_group(now, &request.group_id, request.member_epoch == JOIN, out)
        });
        if let Err(refusal) = found {
            return out.push(CoordinatorAction::Response(
                token,
                reply(Box::new(refused(refusal))),
            ));
        }
        self.change_consumer_group(now, &request.group_id, out, |group, context| {
            let outcome = match request.member_epoch {
                LEAVE | LEAVE_STATIC => group.leave(request, context),
                _ => group.heartbeat(heartbeat, context),
            };
            group.respond(
                token,
                reply(Box::new(outcome.unwrap_or_else(refused))),
                context,
            );
        });
    }

    pub(in crate::group) fn on_consumer_alarm(
        &mut self,
        now: CoordinatorTime,
        id: &str,
        timer: &Timer,
        out: &mut GroupActions,
    ) {
        self.change_consumer_group(now, id, out, |group, context| {
            let cause = match timer {
                _ if group.writes.successor.is_some() => return,
                Timer::Retry => return,
                Timer::Session(member) => RebalanceCauseKind::SessionExpired.by(member),
                Timer::Progress(member) if group.members[member].classic().is_some() => {
                    RebalanceCauseKind::JoinMissed.by(member)
                }
                Timer::Progress(member) => RebalanceCauseKind::RevocationMissed.by(member),
            };
            group.forget(&cause.member, context);
            group.after_removal(cause, context);
        });
    }
}

fn check_form(
    heartbeat: &Heartbeat,
    settings: &Settings,
    batch_bytes_max: usize,
) -> Result<(), Refusal> {
    let it = &heartbeat.request;
    let is_blank = |text: &str| text.trim().is_empty();
    let (joins, names) = (
        it.member_epoch == JOIN,
        it.subscribed_topic_names.iter().flatten(),
    );
    let needs_id = heartbeat.new_id.is_none() || it.member_epoch > JOIN || it.member_epoch == LEAVE;
    let rules = [
        (
            needs_id && is_blank(&it.member_id),
            "MemberId can't be empty.",
        ),
        (is_blank(&it.group_id), "GroupId can't be empty."),
        (
            it.instance_id.as_deref().is_some_and(is_blank),
            "InstanceId can't be empty.",
        ),
        (
            it.rack_id.as_deref().is_some_and(is_blank),
            "RackId can't be empty.",
        ),
        (
            joins && it.rebalance_timeout_ms == NOT_SET,
            "RebalanceTimeoutMs must be provided in first request.",
        ),
        (
            joins && it.topic_partitions.as_ref().is_none_or(|it| !it.is_empty()),
            "TopicPartitions must be empty when (re-)joining.",
        ),
        (
            joins && it.subscribed_topic_names.is_none() && it.subscribed_topic_regex.is_none(),
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
        ),
        (
            it.member_epoch == LEAVE_STATIC && it.instance_id.is_none(),
            "InstanceId can't be null.",
        ),
        (it.member_epoch < LEAVE_STATIC, "MemberEpoch is invalid."),
        (
            names.map(|it| it.len() + 2).sum::<usize>() > batch_bytes_max / 2,
            "SubscribedTopicNames can't be larger than half of max.message.bytes of __consumer_offsets.",
        ),
    ];
    if let Some((_, message)) = rules.iter().find(|(is_broken, _)| *is_broken) {
        return Err(Refusal(ErrorCode::InvalidRequest, (*message).to_owned()));
    }
    let supported = settings.assignors.iter().map(|it| it.name());
    match &it.server_assignor {
        Some(name) if supported.clone().all(|it| it != name) => {
            let supported = supported.collect::<Vec<_>>().join(", ");
            let message = format!(
                "ServerAssignor {name} is not supported. Supported assignors: {supported}."
            );
            Err(Refusal(ErrorCode::UnsupportedAssignor, message))
        }
        _ => Ok(()),
    }
}

impl ConsumerGroup {
    fn heartbeat(
        &mut self,
        heartbeat: &Heartbeat,
        context: &mut GroupEventContext<'_>,
    ) -> Result<HeartbeatOutcome, Refusal> {
        let request = &heartbeat.request;
        let id: Rc<str> = match heartbeat.new_id.filter(|_| request.member_id.is_empty()) {
            Some(new_id) => new_id.to_string().into(),
            None => Rc::from(&*request.member_id),
        };
        let owned: Option<Vec<_>> = request.topic_partitions.as_ref().map(|topics| {
            topics
                .iter()
                .flat_map(|it| it.partitions.iter().map(|n| (it.topic_id, *n)))
                .collect()
        });
        let (instance, mut replaced) = (request.instance_id.as_deref(), None);
        if request.member_epoch != JOIN {
            check_epoch(
                self.known(&id, instance)?,
                request.member_epoch,
                owned.as_deref(),
            )?;
        } else if let Some(former) = instance.and_then(|it| self.counts.statics.get(it)) {
            let member = &self.members[former];
            // The same member repeats its join if the response was lost.
            if member.current.epoch != LEAVE_STATIC && member.classic().is_none() && *former != id {
                let message = format!(
                    "Static member {id} with instance id {} cannot join the group because the instance id is owned by {former} member.",
                    instance.unwrap_or_default()
                );
                return Err(Refusal(ErrorCode::UnreleasedInstanceId, message));
            }
            replaced = Some(former.clone());
        }
        let former = self.members.get(replaced.as_ref().unwrap_or(&id));
        let subscription = updated(former.and_then(|it| it.subscription.as_ref()), heartbeat);
        let has_new_interest = self.admit(&id, replaced, subscription, context)?;
        self.update_target(context);
        let before = (!self.is_settled(&self.members[&id]) || has_new_interest)
            .then(|| self.members[&id].current.assigned.clone());
        if self.reconcile(&id, owned.as_deref(), has_new_interest, context) {
            match self.members[&id].current.progress {
                Progress::Unrevoked => self.await_progress(&id, context),
                Progress::Stable | Progress::Unreleased => self.end_wait(&id),
            }
        }
        let heartbeat_interval_ms = self.renew_session(&id, context);
        let current = &self.members[&id].current;
        let is_full = request.rebalance_timeout_ms != NOT_SET
            && (request.subscribed_topic_names.is_some()
                || request.subscribed_topic_regex.is_some())
            && owned.is_some();
        let is_changed = before.is_some_and(|it| it != current.assigned);
        let response = ConsumerGroupHeartbeatResponse {
            member_id: Some(id.to_string().into()),
            member_epoch: current.epoch,
            heartbeat_interval_ms,
            assignment: (is_full || is_changed).then(|| assignment(&current.assigned)),
            ..Default::default()
        };
        Ok(HeartbeatOutcome {
            response,
            unresolved: self.due_expressions(context),
        })
    }

    fn leave(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest<'_>,
        context: &mut GroupEventContext<'_>,
    ) -> Result<HeartbeatOutcome, Refusal> {
        let id = Rc::from(&*request.member_id);
        let old = self.known(&id, request.instance_id.as_deref())?;
        if request.member_epoch == LEAVE_STATIC {
            let current = Current {
                epoch: LEAVE_STATIC,
                assigned: old.assigned.keys().map(|it| (*it, 0)).collect(),
                revoking: Held::new(),
                ..*old
            };
            self.record(Change::Current(id.clone(), Some(current)));
            self.end_wait(&id);
        } else {
            self.forget(&id, context);
            self.after_removal(RebalanceCauseKind::Left.by(&id), context);
        }
        let response = ConsumerGroupHeartbeatResponse {
            member_id: Some(id.to_string().into()),
            member_epoch: request.member_epoch,
            ..Default::default()
        };
        Ok(HeartbeatOutcome {
            response,
            unresolved: Vec::new(),
        })
    }
}

/// The previous epoch passes if the response with the present one may have been lost.
fn check_epoch(
    current: &Current,
    epoch: i32,
    owned: super::reconcile::Owned<'_>,
) -> Result<(), Refusal> {
    let owns_no_more =
        || owned.is_some_and(|it| it.iter().all(|it| current.assigned.contains_key(it)));
    if epoch == current.epoch
        || epoch < current.epoch && epoch == current.previous_epoch && owns_no_more()
    {
        return Ok(());
    }
    let message = format!(
        "The consumer group member has a {} member epoch ({epoch}) than the one known by the group coordinator ({}). \
         The member must abandon all its partitions and rejoin.",
        if epoch > current.epoch {
            "greater"
        } else {
            "smaller"
        },
        current.epoch
    );
    Err(Refusal(ErrorCode::FencedMemberEpoch, message))
}

/// A field that is null in the request is unchanged.
fn updated(old: Option<&Subscription>, heartbeat: &Heartbeat) -> Subscription {
    let (mut new, request) = (old.cloned().unwrap_or_default(), &heartbeat.request);
    for (field, given) in [
        (&mut new.instance, &request.instance_id),
        (&mut new.rack, &request.rack_id),
        (&mut new.assignor, &request.server_assignor),
    ] {
        if let Some(given) = given {
            *field = Some(given.to_string());
        }
    }
    if request.rebalance_timeout_ms != NOT_SET {
        new.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(names) = &request.subscribed_topic_names {
        Rc::make_mut(&mut new.interest).names = names.iter().map(ToString::to_string).collect();
    }
    if let Some(expression) = &request.subscribed_topic_regex {
        Rc::make_mut(&mut new.interest).expression = expression.to_string();
    }
    new.client_id.clone_from(&heartbeat.client_id);
    new.client_host.clone_from(&heartbeat.client_host);
    new.classic = None;
    new
}

fn assignment(assigned: &Held) -> Assignment {
    let topics = by_topic(assigned.keys()).into_iter();
    let topics = topics.map(|(topic_id, partitions)| ResponseTopicPartitions {
        topic_id,
        partitions,
    });
    Assignment {
        topic_partitions: topics.collect(),
    }
}
