//! Converts a classic group with members to a consumer group, and back. A conversion is one batch.

use std::collections::HashSet;

use protocol::error::ErrorCode;
use protocol::records::group::GroupMetadataValue;

use super::classic::{
    decode_assignment, decode_subscription, encode_assignment, subscription_of, with_ids,
};
use super::member::{Classic, Current, Subscription};
use super::{Change, ConsumerGroup, MEMBERS_MAX, Refusal};
use crate::group::GroupState;
use crate::group::classic_group::{CONSUMER, ClassicGroup};
use crate::group::context::GroupEventContext;
use crate::group::logged_events::{RebalanceCause, RebalanceEvent};
use crate::group::member::GroupMember;
use crate::group::modern::Successor;
use crate::group::rebalance::{generation_record, reject_syncs};

impl ConsumerGroup {
    pub(super) fn convert(
        &mut self,
        classic: &mut ClassicGroup,
        context: &mut GroupEventContext<'_>,
    ) -> Result<(), Refusal> {
        if classic.len() == 0 {
            return Ok(());
        }
        self.upgrade(classic, context).map_err(|reason| {
            let id = &self.id;
            let message =
                format!("Cannot upgrade classic group {id} to consumer group because {reason}.");
            Refusal(ErrorCode::GroupIdNotFound, message)
        })
    }

    /// Takes over the members of a classic group. Its generation becomes all epochs.
    fn upgrade(
        &mut self,
        classic: &mut ClassicGroup,
        context: &mut GroupEventContext<'_>,
    ) -> Result<(), &'static str> {
        let settings = &context.settings.consumer;
        if !settings.may_upgrade {
            return Err("online upgrade is disabled");
        } else if !classic.is_of_consumers() {
            return Err("the group does not use the consumer embedded protocol");
        } else if classic.len() >= settings.members_max.min(MEMBERS_MAX) {
            return Err("the group size exceeds the consumer group maximum size");
        }
        let (epoch, mut currents, mut claimed) = (classic.generation, Vec::new(), HashSet::new());
        let protocol = classic
            .protocol
            .clone()
            .or_else(|| classic.choose_protocol())
            .unwrap_or_default();
        for (id, member) in classic.members() {
            let (subscription, mut partitions) =
                converted(member, &protocol, classic.state(), context)?;
            partitions.retain(|it| claimed.insert(*it));
            self.record(Change::Subscription(id.clone(), Some(subscription)));
            currents.push((id.clone(), partitions));
        }
        self.record(Change::Epoch(Some((
            epoch,
            self.topics_hash(context.cluster),
        ))));
        for (id, partitions) in &currents {
            self.record(Change::Target(id.clone(), Some(partitions.clone())));
        }
        self.record(Change::AssignmentEpoch(Some((epoch, None))));
        for (id, partitions) in currents {
            let assigned = partitions.into_iter().map(|it| (it, epoch)).collect();
            let current = Current {
                epoch,
                previous_epoch: epoch,
                assigned,
                ..Current::default()
            };
            self.record(Change::Current(id, Some(current)));
        }
        if !self.writes.fit_with(&[], context.cluster) {
            return Err("its records exceed max.message.bytes of __consumer_offsets");
        }
        self.writes.keep_undivided();
        if classic.state() != GroupState::Stable {
            // Its last assignment is incomplete.
            self.record(Change::Epoch(Some((epoch.saturating_add(1), self.basis))));
        }
        reject_syncs(&self.id, classic, ErrorCode::RebalanceInProgress, context);
        for member in classic.member_ids() {
            if let Some(token) = classic.set_join_request(&member, None) {
                context.reject_join(token, &member, ErrorCode::RebalanceInProgress);
            }
            self.renew_session(&member, context);
        }
        self.report(RebalanceEvent::Upgraded, context);
        Ok(())
    }

    /// Begins the conversion to a classic group if all members are classic, and its records fit into a batch. Returns
    /// whether it has.
    pub(super) fn downgrade(
        &mut self,
        cause: Option<RebalanceCause>,
        context: &mut GroupEventContext<'_>,
    ) -> bool {
        let (count, settings) = (self.len(), context.settings);
        if self.kind.counts.classic_members != count
            || !(1..=settings.members_max).contains(&count)
            || !settings.consumer.may_downgrade
        {
            return false;
        }
        let members = || {
            self.members
                .iter()
                .filter_map(|(id, it)| Some((id.clone(), as_classic(it.subscription.as_ref()?)?)))
        };
        let mut value = GroupMetadataValue {
            protocol_type: CONSUMER.into(),
            generation: self.epoch,
            current_state_timestamp: context.now.wall.0,
            ..Default::default()
        };
        let Some(protocol) = ClassicGroup::of_record(&value, members().collect()).choose_protocol()
        else {
            return false;
        };
        let assigned = members().map(|(id, mut member)| {
            let partitions = self.members[&id].current.assigned.keys();
            member.assignment =
                encode_assignment(partitions, member.metadata(&protocol), context.cluster);
            (id, member)
        });
        let assigned = assigned.collect();
        value.protocol = Some(protocol.into());
        let classic = ClassicGroup::of_record(&value, assigned);
        let mut records = self.tombstones();
        records.push(generation_record(&self.id, &classic, |id| {
            &classic.member(id).expect("a member").assignment
        }));
        if !self.writes.fit_with(&records, context.cluster) {
            return false;
        }
        records.into_iter().for_each(|it| self.writes.queue(it));
        self.writes.keep_undivided();
        self.writes.successor = Some(Successor(classic, cause));
        self.report(RebalanceEvent::Downgraded, context);
        true
    }
}

/// A classic member's subscription and partitions.
fn converted(
    member: &GroupMember,
    protocol: &str,
    state: GroupState,
    context: &GroupEventContext<'_>,
) -> Result<(Subscription, Vec<super::Partition>), &'static str> {
    const MALFORMED: &str = "the embedded consumer protocol is malformed";
    let mut partitions = Vec::new();
    if !member.assignment.is_empty() {
        let assignment = decode_assignment(&member.assignment).ok_or(MALFORMED)?;
        if assignment
            .user_data
            .as_ref()
            .is_some_and(|it| !it.is_empty())
        {
            return Err("an unsupported custom assignor is in use");
        }
        let topics = assignment.assigned_partitions.iter();
        partitions = with_ids(
            topics.map(|it| (&it.topic, &it.partitions)),
            context.cluster,
        );
    }
    // While a rebalance is being prepared, a member may no longer have the group's protocol.
    let known = member
        .protocols
        .iter()
        .find(|it| it.0 == protocol)
        .or(member.protocols.first());
    let said = known
        .and_then(|it| decode_subscription(&it.1))
        .ok_or(MALFORMED)?;
    // During a rebalance, a cooperative member keeps what it has listed in its last JoinGroup.
    let has_joined = member.join_request.is_some()
        || member.assignment.is_empty()
        || state == GroupState::CompletingRebalance;
    if has_joined && state != GroupState::Stable {
        partitions.extend(with_ids(
            said.owned_partitions
                .iter()
                .map(|it| (&it.topic, &it.partitions)),
            context.cluster,
        ));
        partitions.sort_unstable();
    }
    let subscription = Subscription {
        instance: member.instance.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        classic: Some(Classic {
            session_timeout_ms: member.session_timeout_ms,
            protocols: member.protocols.clone(),
        }),
        ..subscription_of(&said)
    };
    Ok((subscription, partitions))
}

fn as_classic(subscription: &Subscription) -> Option<GroupMember> {
    let classic = subscription.classic.as_ref()?;
    Some(GroupMember {
        instance: subscription.instance.clone(),
        client_id: subscription.client_id.clone(),
        client_host: subscription.client_host.clone(),
        session_timeout_ms: classic.session_timeout_ms,
        rebalance_timeout_ms: subscription.rebalance_timeout_ms,
        protocols: classic.protocols.clone(),
        ..GroupMember::default()
    })
}
