//! Subscriptions by regular expression. The server matches them with the topics, since that needs a client's rights and
//! may take long; here they are handed out, and their results recorded.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Change, Consumer, ConsumerGroup, NAMES_MAX, Own, Resolved};
use crate::group::context::GroupEventContext;
use crate::group::logged_events::{RebalanceCauseKind, RebalanceEvent};
use crate::group::{GroupActions, GroupCoordinator};
use crate::time::CoordinatorTime;

/// The time between two resolutions for new topics.
const INTERVAL_MS_MIN: i64 = 10_000;
/// The same for a new expression.
const NEW_INTERVAL_MS_MIN: i64 = 100;
/// The length of a text in a record.
const LENGTH_BYTES_MAX: usize = 2;
/// An upper bound of a batch with the record of an expression, without its texts.
const OVERHEAD_BYTES: usize = 128;

/// The topics that a group's expressions match.
#[derive(Clone, PartialEq, Debug)]
pub struct Resolution {
    /// The group's id.
    pub group: String,
    /// The member with whose rights they were resolved.
    pub member: String,
    /// The offset of the metadata.
    pub version: i64,
    /// Each expression with its topics.
    pub topics: Vec<(String, BTreeSet<String>)>,
}

impl ConsumerGroup {
    /// All expressions, if it is time to resolve them.
    pub(super) fn due_expressions(&mut self, context: &GroupEventContext<'_>) -> Vec<String> {
        let (expressions, now) = (&self.kind.counts.expressions, context.now.elapsed);
        let is_due = !expressions.is_empty()
            && self.kind.resolving.is_none_or(|(at, fingerprint)| {
                let age_ms = now - at;
                age_ms >= context.settings.consumer.expression_refresh_ms
                    || age_ms >= NEW_INTERVAL_MS_MIN
                        && expressions
                            .keys()
                            .any(|it| !self.kind.resolved.contains_key(it))
                    || age_ms >= INTERVAL_MS_MIN
                        && fingerprint != context.cluster.topics_fingerprint()
            });
        if !is_due {
            return Vec::new();
        }
        self.kind.resolving = Some((now, context.cluster.topics_fingerprint()));
        expressions.keys().cloned().collect()
    }

    pub(super) fn drop_unused_expressions(&mut self) {
        let unused = self
            .kind
            .resolved
            .keys()
            .filter(|it| !self.kind.counts.expressions.contains_key(*it));
        for text in unused.cloned().collect::<Vec<_>>() {
            self.record(Change::Own(Own::Expression(text, None)));
        }
    }

    /// The topics of all different subscriptions, by name or by expression. The work of an assignment grows with them.
    pub(super) fn subscribed_total(&self) -> usize {
        let expressions = self.kind.counts.expressions.iter();
        let matched = expressions.map(|(text, interests)| interests * self.matches(text));
        self.kind.counts.names_total + matched.sum::<usize>()
    }

    pub(super) fn matches(&self, expression: &str) -> usize {
        self.kind
            .resolved
            .get(expression)
            .map_or(0, |it| it.topics.len())
    }

    /// Whether the group stays within its limit, and the record fits into a batch.
    fn has_room_for(
        &self,
        text: &str,
        topics: &BTreeSet<String>,
        context: &GroupEventContext<'_>,
    ) -> bool {
        let interests = self.kind.counts.expressions.get(text).unwrap_or(&0);
        let added = interests * topics.len().saturating_sub(self.matches(text));
        let texts = topics.iter().map(String::as_str).chain([text, &*self.id]);
        let bytes: usize = texts.map(|it| it.len() + LENGTH_BYTES_MAX).sum();
        (added == 0 || self.subscribed_total() + added <= NAMES_MAX)
            && bytes + OVERHEAD_BYTES <= context.cluster.batch_bytes_max()
    }

    fn resolve(&mut self, resolution: Resolution, context: &mut GroupEventContext<'_>) {
        let mut is_changed = false;
        for (text, topics) in resolution.topics {
            let mut topics = Arc::new(topics);
            let old = self.kind.resolved.get(&text);
            if !self.has_room_for(&text, &topics, context) {
                self.report(RebalanceEvent::TooManyMatches, context);
                topics = old.map(|it| it.topics.clone()).unwrap_or_default();
            }
            // A version beyond the present one is that of a metadata log which was lost.
            let newer = resolution.version + 1..=context.cluster.version();
            let is_outdated =
                old.is_some_and(|it| it.topics == topics || newer.contains(&it.version));
            if is_outdated || !self.kind.counts.expressions.contains_key(&text) {
                continue;
            }
            // Even without a match, a member may have a target from its former expression.
            is_changed |= old.is_some()
                || !topics.is_empty()
                || self.targets.values().any(|it| !it.is_empty());
            let resolved = Resolved {
                topics,
                version: resolution.version,
                at: context.now.wall,
            };
            self.record(Change::Own(Own::Expression(text, Some(resolved))));
        }
        let cause = is_changed.then(|| RebalanceCauseKind::TopicsChanged.by(&resolution.member));
        self.update_epoch(&resolution.member, cause, context);
    }
}

impl GroupCoordinator {
    pub(in crate::group) fn expressions_resolved(
        &mut self,
        now: CoordinatorTime,
        resolution: Resolution,
        out: &mut GroupActions,
    ) {
        let id = resolution.group.clone();
        if self
            .find::<Consumer>(&id)
            .is_ok_and(|it| it.writes.successor.is_none())
        {
            self.change(now, &id, out, |group: &mut ConsumerGroup, context| {
                group.resolve(resolution, context)
            });
        }
    }
}
