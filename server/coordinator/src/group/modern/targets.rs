//! Runs an assignor, and records its targets. A small group computes them within the event. For a large one the server does that
//! on another thread, from a copy of the inputs, while the members continue with their former targets.
//!
//! A group has at most one computation in progress. Its result is for the epoch at which it began: what has changed since then has
//! raised the epoch, and so gets the next one.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use super::{Change, Group, JOIN, Kind, dispatch};
use crate::group::context::GroupEventContext;
use crate::group::groups::modern;
use crate::group::{Effect, GroupActions, GroupCoordinator};
use crate::state_machine::CoordinatorAction;
use crate::time::{CoordinatorPastEventTime, CoordinatorTime};

/// An assignor with its inputs, which any thread can run.
pub struct Assignment(Box<dyn FnOnce() -> Targets + Send>);

/// The result of an [`Assignment`].
pub struct Targets(Box<dyn Any + Send>);

/// What the group needs to record the result of an [`Assignment`].
pub(super) struct Computation {
    epoch: i32,
    /// The members that are still in the group, each with the index of its target.
    members: BTreeMap<Rc<str>, usize>,
}

impl Assignment {
    /// Computes the targets, which may take long.
    pub fn run(self) -> Targets {
        self.0()
    }
}

impl fmt::Debug for Assignment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Assignment")
    }
}

impl GroupCoordinator {
    /// Reports the result of an [`Effect::Assign`]. `id` is the one in the effect, not a copy of its text.
    pub fn on_assigned(
        &mut self,
        now: CoordinatorTime,
        id: &Rc<str>,
        targets: Targets,
        out: &mut GroupActions,
    ) {
        let (groups, mut context) = self.with_context(now, out);
        if let Some(group) = modern(groups, id) {
            dispatch!(group, it => it.finish_computation(id, targets, &mut context));
        }
    }
}

impl<K: Kind> Group<K> {
    /// Whether the target is behind the epoch, the last one is old enough, and none is being computed.
    pub fn is_target_due(&self, context: &GroupEventContext<'_>) -> bool {
        let is_old = |at: CoordinatorPastEventTime| {
            let timing = context.cluster.timing(K::TYPE, &self.id);
            at.age_ms(context.now) >= timing.assignment_interval_ms.into()
        };
        self.assignment_epoch < self.epoch
            && !self.is_computing()
            && self.assigned_at.is_none_or(is_old)
    }

    pub fn is_computing(&self) -> bool {
        self.computation.is_some()
    }

    /// Begins to compute the targets of the present epoch. `assign` gets the former targets of `members`, and returns their sorted
    /// new ones. `size` counts the subscribed topics of all members, and the units to assign.
    pub fn compute_targets(
        &mut self,
        members: Vec<Rc<str>>,
        size: usize,
        assign: impl FnOnce(&[&[K::Unit]]) -> Vec<Vec<K::Unit>> + Send + 'static,
        context: &mut GroupEventContext<'_>,
    ) {
        assert!(!self.is_computing(), "one computation at a time");
        let former = Vec::from_iter(members.iter().map(|it| self.target(it).to_vec()));
        let steps = members.len() + size.max(former.iter().map(Vec::len).sum());
        let run = move || assign(&Vec::from_iter(former.iter().map(Vec::as_slice)));
        let computation = Computation {
            epoch: self.epoch,
            members: members.into_iter().zip(0..).collect(),
        };
        // An assignor visits each of them more than once. Members need a valid epoch meanwhile, which a group lacks if its
        // deletion was interrupted.
        if 2 * steps <= context.settings.steps_max || self.assignment_epoch <= JOIN {
            return self.set_targets(computation, run(), context);
        }
        self.computation = Some(computation);
        let assignment = Assignment(Box::new(move || Targets(Box::new(run()))));
        let effect = Effect::Assign(self.id.clone(), assignment);
        context.out.push(CoordinatorAction::Effect(effect));
    }

    /// A member that leaves gets nothing from the computation in progress, even if it joins again. Returns the index of its target.
    pub fn withhold_target(&mut self, id: &str) -> Option<usize> {
        self.computation.as_mut()?.members.remove(id)
    }

    /// The new instance of a static member gets the target that is being computed for the former one, since the epoch stays.
    pub fn pass_on_target(&mut self, index: Option<usize>, id: &Rc<str>) {
        if let Some((computation, index)) = self.computation.as_mut().zip(index) {
            computation.members.insert(id.clone(), index);
        }
    }

    fn finish_computation(
        &mut self,
        id: &Rc<str>,
        targets: Targets,
        context: &mut GroupEventContext<'_>,
    ) {
        // The group may have ended meanwhile. One that has followed it has an id of its own, with the same text.
        if !Rc::ptr_eq(id, &self.id) || self.writes.successor.is_some() {
            return;
        }
        let computation = self.computation.take().expect("it was begun");
        let targets = targets.0.downcast().expect("the units of this group");
        self.set_targets(computation, *targets, context);
        self.flush(context);
    }

    fn set_targets(
        &mut self,
        computation: Computation,
        mut targets: Vec<Vec<K::Unit>>,
        context: &GroupEventContext<'_>,
    ) {
        assert!(
            computation.epoch <= self.epoch,
            "group {} has epoch {}, but gets the targets of the later epoch {}",
            self.id,
            self.epoch,
            computation.epoch
        );
        for (id, index) in computation.members {
            let target = std::mem::take(&mut targets[index]);
            debug_assert!(target.is_sorted(), "the target of {id} is not sorted");
            if self.targets.get(&id) != Some(&target) {
                self.record(Change::Target(id, Some(target)));
            }
        }
        let assigned = (computation.epoch, Some(context.now.stamp()));
        self.record(Change::AssignmentEpoch(Some(assigned)));
    }
}
