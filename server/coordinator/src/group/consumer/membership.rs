//! Admits and replaces the members of a consumer group.

use std::rc::Rc;
use std::sync::Arc;

use protocol::error::ErrorCode;

use super::member::{Current, Interest, Subscription};
use super::{Change, ConsumerGroup, EXPRESSIONS_MAX, NAMES_MAX, Refusal};
use crate::group::context::GroupEventContext;
use crate::group::logged_events::{RebalanceCauseKind, RebalanceEvent};

impl ConsumerGroup {
    /// Checks that a request comes from a member, and for a static one from its latest instance.
    pub(super) fn known(&self, id: &str, instance: Option<&str>) -> Result<&Current, Refusal> {
        let unknown = |message| Refusal(ErrorCode::UnknownMemberId, message);
        if let Some(instance) = instance {
            let latest = self.kind.counts.statics.get(instance);
            let latest =
                latest.ok_or_else(|| unknown(format!("Instance id {instance} is unknown.")))?;
            if **latest != *id {
                let message = format!(
                    "Static member {id} with instance id {instance} was fenced by member {latest}."
                );
                return Err(Refusal(ErrorCode::FencedInstanceId, message));
            }
        }
        self.current(id)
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
        let former = replaced.as_ref().unwrap_or(id);
        let old = self
            .members
            .get(former)
            .map(|it| it.interest())
            .unwrap_or_default();
        self.check_size(former, context.settings.consumer.members_max)?;
        self.check_room(&old, &subscription.interest)?;
        let kind = self.cause_of_subscription(former);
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
        self.subscribe(id, subscription);
        let has_new_interest = old != new;
        if has_new_interest || gives_up {
            self.drop_unused_expressions();
        }
        // A new expression raises the epoch once it is resolved.
        let is_known = new
            .expression()
            .is_none_or(|it| self.kind.resolved.contains_key(it));
        let raises = gives_up
            || has_new_interest && (old.names != new.names || is_known)
            || assignor != self.assignor(&context.settings.consumer);
        self.update_epoch(id, raises.then(|| kind.by(id)), context);
        Ok(has_new_interest)
    }

    fn check_room(&self, old: &Arc<Interest>, new: &Arc<Interest>) -> Result<(), Refusal> {
        let counts = &self.kind.counts;
        let full = |count, what| Err(Self::full(count, what));
        if old == new || counts.interests.contains_key(new) {
            return Ok(());
        }
        let freed = Some(old).filter(|it| counts.interests.get(*it) == Some(&1));
        let topics = |it: &Arc<Interest>| it.names.len() + self.matches(&it.expression);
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
        let computed = self.withhold_target(former);
        self.forget(former, context);
        self.pass_on_target(computed, id);
        self.record(Change::Subscription(id.clone(), subscription));
        self.record(Change::Target(id.clone(), Some(target)));
        self.record(Change::Current(id.clone(), Some(current)));
        self.report(
            RebalanceEvent::Replaced(RebalanceCauseKind::Restarted.by(id)),
            context,
        );
    }
}
