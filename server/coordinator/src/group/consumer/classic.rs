//! Members of the classic protocol in a consumer group. A JoinGroup acts as a heartbeat and waits for no other member.
//! The generation is the member's epoch, and no member is the leader.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use protocol::error::ErrorCode;
use protocol::messages::heartbeat::HeartbeatRequest;
use protocol::messages::join_group::JoinGroupResponse;
use protocol::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberResponse};
use protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};
use protocol::records::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolAssignmentTopicPartition,
    ConsumerProtocolSubscription,
};
use protocol::wire::{DecodeError, WireDecoder};

use super::member::{Classic, Interest, Subscription};
use super::{Cluster, Consumer, ConsumerGroup, Kind, Partition, Request, Response};
use crate::group::classic_group::CONSUMER;
use crate::group::context::{GroupEventContext, millis};
use crate::group::join::{new_member_id, take_protocols};
use crate::group::logged_events::RebalanceCauseKind;
use crate::group::modern::{Progress, by_topic, subscription_budget_bytes};
use crate::group::request::JoinGroupRequestWithClient;
use crate::state_machine::encoded;

impl ConsumerGroup {
    pub(super) fn serve_classic(
        &mut self,
        request: Request,
        context: &mut GroupEventContext<'_>,
    ) -> Response {
        match request {
            Request::Join(join) => Response::Join(self.classic_join(*join, context)),
            Request::Sync(sync) => match self.classic_sync(*sync, context) {
                Ok(response) => Response::Sync(response),
                Err(error) => Response::Sync(Default::default()).failed(error),
            },
            Request::Heartbeat(it) => {
                let error = self.classic_heartbeat(&it, context).err();
                Response::Heartbeat(error.unwrap_or(ErrorCode::None))
            }
            Request::Leave(leave) => Response::Leave(self.classic_leave(*leave, context)),
            other => unreachable!("{other:?} is not of the classic protocol"),
        }
    }

    fn classic_join(
        &mut self,
        mut join: JoinGroupRequestWithClient,
        context: &mut GroupEventContext<'_>,
    ) -> JoinGroupResponse<'static> {
        let is_unknown = join.request.member_id.is_empty();
        let id = if is_unknown {
            new_member_id(&join)
        } else {
            Rc::from(&*join.request.member_id)
        };
        let protocols = take_protocols(&mut join.request);
        let protocol_name = protocols.first().map(|(name, _)| Cow::Owned(name.clone()));
        match self.join_with(&id, &join, protocols, context) {
            Ok(generation_id) => JoinGroupResponse {
                generation_id,
                protocol_type: Some(CONSUMER.into()),
                protocol_name,
                member_id: id.to_string().into(),
                ..Default::default()
            },
            Err(error) => JoinGroupResponse {
                error_code: error.code(),
                generation_id: -1,
                member_id: if error == ErrorCode::MemberIdRequired {
                    id.to_string().into()
                } else {
                    join.request.member_id
                },
                ..Default::default()
            },
        }
    }

    /// Returns the member's epoch.
    fn join_with(
        &mut self,
        id: &Rc<str>,
        join: &JoinGroupRequestWithClient,
        protocols: Vec<(String, Vec<u8>)>,
        context: &mut GroupEventContext<'_>,
    ) -> Result<i32, ErrorCode> {
        let (request, settings, counts) = (&join.request, context.settings, &self.kind.counts);
        let sessions_ms =
            millis(settings.session_timeout_min)..=millis(settings.session_timeout_max);
        if !sessions_ms.contains(&request.session_timeout_ms.into()) {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        let is_common = |name| {
            counts.classic_protocols.get(name).copied().unwrap_or(0) == counts.classic_members
        };
        let is_supported =
            request.protocol_type == CONSUMER && protocols.iter().any(|(name, _)| is_common(name));
        if !is_supported || !settings.consumer.may_upgrade && !settings.consumer.may_downgrade {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if protocols
            .iter()
            .map(|it| it.0.len() + it.1.len())
            .sum::<usize>()
            > subscription_budget_bytes(context.cluster) / 4
        {
            return Err(ErrorCode::InvalidRequest);
        }
        let metadata = protocols[0].1.clone();
        let said = decode_subscription(&metadata).ok_or(ErrorCode::InconsistentGroupProtocol)?;
        if request.member_id.is_empty() && join.requires_known_id {
            return Err(ErrorCode::MemberIdRequired);
        }
        let (instance, mut replaced) = (request.group_instance_id.as_deref(), None);
        match instance {
            Some(instance) if request.member_id.is_empty() => {
                replaced = counts.statics.get(instance).cloned()
            }
            Some(_) => drop(self.known(id, instance).map_err(|it| it.0)?),
            None => {}
        }
        let subscription = Subscription {
            instance: instance.map(str::to_owned),
            client_id: join.client_id.clone(),
            client_host: join.client_host.clone(),
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            classic: Some(Classic {
                session_timeout_ms: request.session_timeout_ms,
                protocols,
            }),
            ..subscription_of(&said)
        };
        let has_new_interest = self
            .admit(id, replaced, subscription, context)
            .map_err(|it| it.0)?;
        let owned = said
            .owned_partitions
            .iter()
            .map(|it| (&it.topic, &it.partitions));
        let owned = with_ids(owned, context.cluster);
        self.update_target(context);
        self.reconcile(id, Some(&owned), has_new_interest, context);
        self.accept_sender(id, context);
        self.await_progress(id);
        let is_stable = self.state() == super::State::Stable;
        self.downgrade(
            (!is_stable).then(|| RebalanceCauseKind::Restarted.by(id)),
            context,
        );
        Ok(self.members[id].current.epoch)
    }

    fn classic_sync(
        &mut self,
        request: SyncGroupRequest<'static>,
        context: &mut GroupEventContext<'_>,
    ) -> Result<SyncGroupResponse<'static>, ErrorCode> {
        let id = self.classic_member(
            &request.member_id,
            &request.group_instance_id,
            request.generation_id,
        )?;
        let member = &self.members[&id];
        let (protocol, metadata) = &member.classic().expect("it was checked").protocols[0];
        if request
            .protocol_type
            .as_ref()
            .is_some_and(|it| it != CONSUMER)
            || request
                .protocol_name
                .as_ref()
                .is_some_and(|it| it != protocol)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if member.current.epoch < self.assignment_epoch
            && member.current.progress != Progress::Unrevoked
        {
            self.accept_sender(&id, context);
            return Err(self.demand_join(&id));
        }
        let assignment =
            encode_assignment(member.current.assigned.keys(), metadata, context.cluster);
        self.end_wait(&id);
        self.accept_sender(&id, context);
        Ok(SyncGroupResponse {
            protocol_type: request.protocol_type,
            protocol_name: request.protocol_name,
            assignment: assignment.into(),
            ..Default::default()
        })
    }

    fn classic_heartbeat(
        &mut self,
        request: &HeartbeatRequest<'_>,
        context: &mut GroupEventContext<'_>,
    ) -> Result<(), ErrorCode> {
        let id = self.classic_member(
            &request.member_id,
            &request.group_instance_id,
            request.generation_id,
        )?;
        self.accept_sender(&id, context);
        // The group may have no other member whose heartbeats would do this.
        self.update_epoch(&id, None, context);
        self.update_target(context);
        let current = &self.members[&id].current;
        let mut awaited = self
            .target(&id)
            .iter()
            .filter(|it| !current.assigned.contains_key(it));
        let can_step = match current.progress {
            Progress::Stable => false,
            Progress::Unrevoked => true,
            Progress::Unreleased => awaited.all(|it| self.is_free(it)),
        };
        match can_step || current.epoch < self.assignment_epoch {
            true => Err(self.demand_join(&id)),
            false => Ok(()),
        }
    }

    /// An administrator can also remove members of the new protocol.
    fn classic_leave(
        &mut self,
        request: LeaveGroupRequest<'static>,
        context: &mut GroupEventContext<'_>,
    ) -> LeaveGroupResponse<'static> {
        let (mut members, mut cause) = (Vec::new(), None);
        for leaving in request.members {
            let instance = leaving.group_instance_id.as_deref();
            let by_instance = instance
                .filter(|_| leaving.member_id.is_empty())
                .and_then(|it| self.kind.counts.statics.get(it));
            let id = by_instance
                .cloned()
                .unwrap_or_else(|| Rc::from(&*leaving.member_id));
            let error = self
                .known(&id, instance)
                .err()
                .map_or(ErrorCode::None, |it| it.0);
            if error == ErrorCode::None {
                self.forget(&id, context);
                cause = Some(RebalanceCauseKind::Left.explained_by(&id, leaving.reason.as_deref()));
            }
            members.push(MemberResponse {
                member_id: leaving.member_id,
                group_instance_id: leaving.group_instance_id,
                error_code: error.code(),
            });
        }
        if let Some(cause) = cause {
            Consumer::after_removal(self, cause, context);
        }
        LeaveGroupResponse {
            members,
            ..Default::default()
        }
    }

    fn classic_member(
        &self,
        id: &str,
        instance: &Option<Cow<'_, str>>,
        generation: i32,
    ) -> Result<Rc<str>, ErrorCode> {
        let current = self.known(id, instance.as_deref()).map_err(|it| it.0)?;
        match self.members[id].classic() {
            None => Err(ErrorCode::UnknownMemberId),
            Some(_) if current.epoch != generation => Err(ErrorCode::IllegalGeneration),
            Some(_) => Ok(id.into()),
        }
    }

    fn demand_join(&mut self, id: &str) -> ErrorCode {
        if !self.members[id].progress.is_set() {
            self.await_progress(id);
        }
        ErrorCode::RebalanceInProgress
    }
}

/// A later version begins with the fields of the last known one.
fn decode<'a, T>(
    bytes: &'a [u8],
    version_max: i16,
    read: fn(&mut WireDecoder<'a>, i16) -> Result<T, DecodeError>,
) -> Option<T> {
    let mut decoder = WireDecoder::new(bytes);
    let version = decoder.i16();
    read(&mut decoder, version.min(version_max)).ok()
}

pub(super) fn decode_subscription(bytes: &[u8]) -> Option<ConsumerProtocolSubscription<'_>> {
    decode(
        bytes,
        ConsumerProtocolSubscription::VERSION_MAX,
        ConsumerProtocolSubscription::decode,
    )
}

pub(super) fn decode_assignment(bytes: &[u8]) -> Option<ConsumerProtocolAssignment<'_>> {
    decode(
        bytes,
        ConsumerProtocolAssignment::VERSION_MAX,
        ConsumerProtocolAssignment::decode,
    )
}

/// The rack and the topics.
pub(super) fn subscription_of(said: &ConsumerProtocolSubscription<'_>) -> Subscription {
    let names = said.topics.iter().map(ToString::to_string).collect();
    Subscription {
        rack: said
            .rack_id
            .as_deref()
            .filter(|it| !it.is_empty())
            .map(str::to_owned),
        interest: Arc::new(Interest {
            names,
            expression: String::new(),
        }),
        ..Subscription::default()
    }
}

/// The sorted partitions of those topics that exist.
pub(super) fn with_ids<'a, 'b: 'a>(
    topics: impl Iterator<Item = (&'a Cow<'b, str>, &'a Vec<i32>)>,
    cluster: &dyn Cluster,
) -> Vec<Partition> {
    let existing = topics.filter_map(|(name, indexes)| Some((cluster.topic(name)?.id, indexes)));
    let mut partitions: Vec<_> = existing
        .flat_map(|(id, indexes)| indexes.iter().map(move |it| (id, *it)))
        .collect();
    partitions.sort_unstable();
    partitions.dedup();
    partitions
}

/// The assignment in the version of the member's `subscription`.
pub(super) fn encode_assignment<'a>(
    partitions: impl IntoIterator<Item = &'a Partition>,
    subscription: &[u8],
    cluster: &dyn Cluster,
) -> Vec<u8> {
    let topics = by_topic(partitions)
        .into_iter()
        .filter_map(|(id, partitions)| {
            Some(ConsumerProtocolAssignmentTopicPartition {
                topic: cluster.topic_name(id)?.into(),
                partitions,
            })
        });
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: topics.collect(),
        user_data: None,
    };
    let version = WireDecoder::new(subscription)
        .i16()
        .clamp(0, ConsumerProtocolAssignment::VERSION_MAX);
    encoded(version, |to, version| assignment.encode(to, version))
}
