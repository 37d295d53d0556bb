//! Admits, replaces and removes the members of a consumer group, and sets their timers.

use std::rc::Rc;

use protocol::error::ErrorCode;

use super::member::{Current, Interest, Subscription};
use super::record::Change;
use super::{ConsumerGroup, EXPRESSIONS_MAX, MEMBERS_MAX, NAMES_MAX, Refusal, Settings, Timer};
use crate::group::context::{GroupEventContext, GroupTimerKey};
use crate::group::logged_events::{RebalanceCause, RebalanceCauseKind, RebalanceEvent};

impl ConsumerGroup {
    /// Checks that a request comes from a member, and for a static one from its latest instance.
    pub(super) fn known(&self, id: &str, instance: Option<&str>) -> Result<&Current, Refusal> {
        let unknown = |message| Refusal(ErrorCode::UnknownMemberId, message);
        if let Some(instance) = instance {
            let latest = self.counts.statics.get(instance);
            let latest =
                latest.ok_or_else(|| unknown(format!("Instance id {instance} is unknown.")))?;
            if **latest != *id {
                let message = format!(
                    "Static member {id} with instance id {instance} was fenced by member {latest}."
                );
                return Err(Refusal(ErrorCode::FencedInstanceId, message));
            }
        }
        let member = self.members.get(id).map(|it| &it.current);
        member.ok_or_else(|| unknown(format!("Member {id} is not a member of group {}.", self.id)))
    }

    /// Adds or updates a member, which may replace the former instance of a static one, and raises the epoch if
    /// necessary. Returns whether its interest has changed. A refusal changes nothing.
    pub(super) fn admit(
        &mut self,
        id: &Rc<str>,
        replaced: Option<Rc<str>>,
        subscription: Subscription,
        context: &mut GroupEventContext<'_>,
    ) -> Result<bool, Refusal> {
        let former = self.members.get(replaced.as_ref().unwrap_or(id));
        let (is_new, old) = (
            former.is_none(),
            former.map(|it| it.interest()).unwrap_or_default(),
        );
        self.check_room(
            is_new,
            &old,
            &subscription.interest,
            &context.settings.consumer,
        )?;
        let assignor = self.assignor(&context.settings.consumer);
        // A member that takes over an instance gives up its own partitions.
        let gives_up =
            replaced.as_ref().is_some_and(|it| it != id) && self.members.contains_key(id);
        if gives_up {
            self.forget(id, context);
        }
        if let Some(replaced) = replaced {
            self.replace(&replaced, id, context);
        }
        let new = subscription.interest.clone();
        if self.members.get(id).and_then(|it| it.subscription.as_ref()) != Some(&subscription) {
            self.record(Change::Subscription(id.clone(), Some(subscription)));
        }
        let has_new_interest = old != new;
        if has_new_interest || gives_up {
            self.drop_unused_expressions();
        }
        // A new expression raises the epoch once it is resolved.
        let is_known = new
            .expression()
            .is_none_or(|it| self.resolved.contains_key(it));
        let raises = gives_up
            || has_new_interest && (old.names != new.names || is_known)
            || assignor != self.assignor(&context.settings.consumer);
        let kind = if is_new {
            RebalanceCauseKind::Joined
        } else {
            RebalanceCauseKind::MetadataChanged
        };
        self.update_epoch(id, raises.then(|| kind.by(id)), context);
        Ok(has_new_interest)
    }

    fn check_room(
        &self,
        is_new: bool,
        old: &Rc<Interest>,
        new: &Rc<Interest>,
        settings: &Settings,
    ) -> Result<(), Refusal> {
        let (counts, members_max) = (&self.counts, settings.members_max.min(MEMBERS_MAX));
        let full = |count, what| {
            let message =
                format!("The consumer group has reached its maximum capacity of {count} {what}.");
            Err(Refusal(ErrorCode::GroupMaxSizeReached, message))
        };
        if is_new && self.len() >= members_max {
            return full(members_max, "members");
        }
        if old == new || counts.interests.contains_key(new) {
            return Ok(());
        }
        let freed = Some(old).filter(|it| counts.interests.get(*it) == Some(&1));
        let topics = |it: &Rc<Interest>| it.names.len() + self.matches(&it.expression);
        if self.subscribed_total() - freed.map_or(0, topics) + topics(new) > NAMES_MAX {
            return full(NAMES_MAX, "topic names in different subscriptions");
        }
        let adds = new
            .expression()
            .is_some_and(|it| !counts.expressions.contains_key(it));
        let frees = freed.is_some_and(|it| counts.expressions.get(&it.expression) == Some(&1));
        match adds && !frees && counts.expressions.len() >= EXPRESSIONS_MAX {
            true => full(EXPRESSIONS_MAX, "regular expressions"),
            false => Ok(()),
        }
    }

    /// The new instance of a static member inherits the subscription, the target and the partitions.
    fn replace(&mut self, former: &Rc<str>, id: &Rc<str>, context: &mut GroupEventContext<'_>) {
        let (member, target) = (&self.members[former], self.target(former).to_vec());
        let subscription = member.subscription.clone();
        let current = Current {
            epoch: 0,
            previous_epoch: 0,
            ..member.current.clone()
        };
        self.forget(former, context);
        self.record(Change::Subscription(id.clone(), subscription));
        self.record(Change::Target(id.clone(), Some(target)));
        self.record(Change::Current(id.clone(), Some(current)));
        self.report(
            RebalanceEvent::Replaced(RebalanceCauseKind::Restarted.by(id)),
            context,
        );
    }

    /// Removes a member. Kafka requires this order of tombstones.
    pub(super) fn forget(&mut self, id: &Rc<str>, context: &mut GroupEventContext<'_>) {
        for timer in [Timer::Session(id.clone()), Timer::Progress(id.clone())] {
            let key = GroupTimerKey::Consumer(self.id.clone(), timer.clone());
            context
                .alarms
                .forget(self.alarm(&timer).expect("an existing member"), key);
        }
        self.record(Change::Current(id.clone(), None));
        self.record(Change::Target(id.clone(), None));
        self.record(Change::Subscription(id.clone(), None));
    }

    pub(super) fn after_removal(
        &mut self,
        cause: RebalanceCause,
        context: &mut GroupEventContext<'_>,
    ) {
        self.drop_unused_expressions();
        if !self.downgrade(Some(cause.clone()), context) {
            self.update_epoch(&cause.member.clone(), Some(cause), context);
        }
    }

    /// Returns the interval of the member's heartbeats.
    pub(super) fn renew_session(
        &mut self,
        id: &Rc<str>,
        context: &mut GroupEventContext<'_>,
    ) -> i32 {
        let timing = context.cluster.timing(&self.id);
        let member = self.members.get_mut(id).expect("an existing member");
        let timeout_ms = member
            .classic()
            .map_or(timing.session_timeout_ms, |it| it.session_timeout_ms);
        let key = GroupTimerKey::Consumer(self.id.clone(), Timer::Session(id.clone()));
        context.alarms.set(
            &mut member.session,
            context.now.elapsed + timeout_ms.max(1).into(),
            key,
        );
        timing.heartbeat_interval_ms
    }

    /// The member is removed unless it takes its next step within its rebalance timeout.
    pub(super) fn await_progress(&mut self, id: &Rc<str>, context: &mut GroupEventContext<'_>) {
        let member = self.members.get_mut(id).expect("an existing member");
        let timeout_ms = member
            .subscription
            .as_ref()
            .map_or(0, |it| it.rebalance_timeout_ms);
        let key = GroupTimerKey::Consumer(self.id.clone(), Timer::Progress(id.clone()));
        context.alarms.set(
            &mut member.progress,
            context.now.elapsed + timeout_ms.max(1).into(),
            key,
        );
    }

    pub(super) fn end_wait(&mut self, id: &str) {
        self.members
            .get_mut(id)
            .expect("an existing member")
            .progress
            .clear();
    }
}
