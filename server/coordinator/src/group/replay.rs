//! Restores groups and offsets from the log.

use std::collections::HashSet;
use std::rc::Rc;

use protocol::batch::control::TransactionResult;
use protocol::ids::{Offset, ProducerId};
use protocol::records::group::{GroupMetadataValue, MemberMetadata};

use super::classic_group::ClassicGroup;
use super::context::GroupEventContext;
use super::groups::Protocol;
use super::logged_events::RebalanceCauseKind;
use super::member::GroupMember;
use super::modern::dispatch;
use super::rebalance::prepare;
use super::record::{self, GroupRecordKey};
use super::state::GroupState;
use super::{GroupActions, GroupCoordinator};
use crate::state_machine::{CoordinatorReplayBatchMetadata, CoordinatorReplayError};
use crate::time::CoordinatorTime;

/// Records of groups from this version on have a rebalance timeout.
const REBALANCE_TIMEOUT_SINCE: i16 = 1;

impl GroupCoordinator {
    pub(super) fn replay_record(
        &mut self,
        origin: &CoordinatorReplayBatchMetadata,
        at: Offset,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), CoordinatorReplayError> {
        if self.replay_modern(key, value)? {
            return Ok(());
        }
        match GroupRecordKey::decode(key)? {
            GroupRecordKey::Offset(key) => {
                let committed = value.map(record::decode_offset).transpose()?;
                let (topic, partition) = (&*key.topic, key.partition);
                let id: Rc<str> = (&*key.group).into();
                let offsets = &mut self.groups.entry(id.clone()).or_default().offsets;
                match (origin.producer, committed) {
                    (None, Some(committed)) => offsets.put(topic, partition, at, committed),
                    (None, None) => offsets.remove(topic, partition, at),
                    (Some(producer), committed) => {
                        offsets.replay_in_transaction(producer.id, topic, partition, at, committed);
                        self.transactions.entry(producer.id).or_default().insert(id);
                    }
                }
            }
            GroupRecordKey::Group(key) => {
                let group = match value {
                    None => ClassicGroup::default(),
                    Some(value) => {
                        let (value, version) = record::decode_group(value)?;
                        ClassicGroup::of_record(&value, members(&value, version))
                    }
                };
                // As in Kafka, this record replaces a group of any kind.
                self.set_protocol((&*key.group).into(), Protocol::Classic(Box::new(group)));
            }
        }
        Ok(())
    }

    /// Ends a producer's transaction: commits or drops its offsets.
    pub(super) fn end_transaction(&mut self, producer: ProducerId, result: TransactionResult) {
        let Some(mut groups) = self.transactions.remove(&producer) else {
            return;
        };
        groups.retain(|id| {
            let group = self.groups.get_mut(id);
            group.is_some_and(|group| !group.offsets.end_transaction(producer, result))
        });
        if !groups.is_empty() {
            self.transactions.insert(producer, groups);
        }
    }

    /// Starts the members' sessions after the replay.
    pub(super) fn begin(&mut self, now: CoordinatorTime, out: &mut GroupActions) {
        let (groups, mut context) = self.with_context(now, out);
        groups.retain(|_, group| {
            let is_unused = |it: &ClassicGroup| it.generation <= 0 && it.is_idle();
            !(group.offsets.is_empty() && group.classic().is_some_and(is_unused))
        });
        for (id, group) in groups {
            match &mut group.protocol {
                Protocol::Classic(classic) => begin_classic(id, classic, &mut context),
                Protocol::Modern(modern) => dispatch!(modern, it => it.begin(&mut context)),
            }
        }
        self.check_retention_at(now.elapsed);
    }
}

fn begin_classic(id: &Rc<str>, group: &mut ClassicGroup, context: &mut GroupEventContext<'_>) {
    for member in group.member_ids() {
        context.renew_session(id, &member, group.existing_mut(&member));
    }
    if group.state() == GroupState::Stable && group.len() > context.settings.members_max {
        let leader = group.leader.as_deref().unwrap_or_default();
        let cause = RebalanceCauseKind::TooManyMembers.by(leader);
        prepare(id, group, cause, context);
    }
}

/// The members in a record, without duplicates.
fn members(value: &GroupMetadataValue<'_>, version: i16) -> Vec<(Rc<str>, GroupMember)> {
    let mut members: Vec<(Rc<str>, GroupMember)> = Vec::with_capacity(value.members.len());
    let (mut ids, mut instances) = (HashSet::new(), HashSet::new());
    for recorded in &value.members {
        let instance = recorded.group_instance_id.as_deref();
        if !ids.contains(&*recorded.member_id)
            && instance.is_none_or(|instance| instances.insert(instance))
        {
            ids.insert(&*recorded.member_id);
            let protocol = value.protocol.as_deref().unwrap_or_default();
            let id = Rc::from(&*recorded.member_id);
            members.push((id, member(recorded, protocol, version)));
        }
    }
    members
}

fn member(recorded: &MemberMetadata<'_>, protocol: &str, version: i16) -> GroupMember {
    GroupMember {
        instance: recorded.group_instance_id.as_deref().map(str::to_owned),
        client_id: recorded.client_id.to_string(),
        client_host: recorded.client_host.to_string(),
        session_timeout_ms: recorded.session_timeout,
        rebalance_timeout_ms: match version >= REBALANCE_TIMEOUT_SINCE {
            true => recorded.rebalance_timeout,
            false => recorded.session_timeout,
        },
        protocols: vec![(protocol.to_owned(), recorded.subscription.to_vec())],
        assignment: recorded.assignment.to_vec(),
        ..GroupMember::default()
    }
}
