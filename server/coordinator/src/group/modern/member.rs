//! A member, and its steps towards the target. `U` is what is assigned: a partition or a task.
//!
//! Example: A has partitions 0 and 1 at epoch 2, and B joins. The target of epoch 3 gives 1 to B. B takes epoch 3 without
//! partitions, and is Unreleased. A stays at epoch 2, is assigned only 0, and is Unrevoked. Once A lists only 0 it
//! takes epoch 3, and B's next heartbeat gets 1. So each new owner has a higher epoch than the former one had.

use std::collections::{BTreeMap, BTreeSet};

use crate::group::deadlines::GroupTimerDeadline;

/// Units, each with the epoch at which the member got it. That is 0 where the record has no such epoch.
pub type Held<U> = BTreeMap<U, i32>;

pub struct Member<S, U> {
    /// What it has said about itself. `None` only until its record is replayed.
    pub subscription: Option<S>,
    pub current: Current<U>,
    pub session: GroupTimerDeadline,
    /// The end of its time to revoke, or for a classic member to join or sync.
    pub progress: GroupTimerDeadline,
    /// It must take such a step, and no response has said so yet. Its time begins with the next one that succeeds.
    pub awaits_notice: bool,
}

/// A member's epochs and assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Current<U> {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub progress: Progress,
    pub assigned: Held<U>,
    pub revoking: Held<U>,
}

/// How far a member is on its way to the target. The numbers are those of a consumer group's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// It has all of the target of its epoch.
    Stable = 0,
    /// It must give up units before it gets the next epoch.
    Unrevoked = 1,
    /// It waits for units that others hold.
    Unreleased = 2,
}

impl Progress {
    /// A member in a state of a later release takes no step before it has listed what it owns.
    pub fn of_record(state: i8) -> Self {
        match state {
            0 => Self::Stable,
            2 => Self::Unreleased,
            _ => Self::Unrevoked,
        }
    }
}

impl<S, U> Default for Member<S, U> {
    fn default() -> Self {
        Self {
            subscription: None,
            current: Current::default(),
            session: GroupTimerDeadline::default(),
            progress: GroupTimerDeadline::default(),
            awaits_notice: false,
        }
    }
}

impl<U> Default for Current<U> {
    fn default() -> Self {
        Self {
            epoch: 0,
            previous_epoch: -1,
            progress: Progress::Stable,
            assigned: Held::new(),
            revoking: Held::new(),
        }
    }
}

impl<U: Ord + Clone> Current<U> {
    /// The units that it may still work on.
    pub fn held(&self) -> impl Iterator<Item = &U> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    /// The epoch since which it holds a unit.
    pub fn held_since(&self, unit: &U) -> Option<i32> {
        self.assigned.get(unit).or(self.revoking.get(unit)).copied()
    }

    /// Whether it has yet to confirm a revocation.
    pub fn is_blocked(&self, owned: Option<&[U]>) -> bool {
        self.progress == Progress::Unrevoked && (owned.is_none() || owns_any(owned, &self.revoking))
    }

    /// The next step of a member that is not blocked, towards the target of `epoch`. `grant` returns the epoch to note for a
    /// new unit, or `None` while the member must wait for it.
    pub fn towards(
        &self,
        target: BTreeSet<&U>,
        epoch: i32,
        owned: Option<&[U]>,
        grant: impl Fn(&U) -> Option<i32>,
    ) -> Self {
        let (mut assigned, revoking): (Held<U>, Held<U>) = self
            .assigned
            .clone()
            .into_iter()
            .partition(|(it, _)| target.contains(it));
        if owns_any(owned, &revoking) {
            return self.step(self.epoch, Progress::Unrevoked, assigned, revoking);
        }
        let mut progress = Progress::Stable;
        for unit in target
            .into_iter()
            .filter(|it| !self.assigned.contains_key(it))
        {
            match grant(unit) {
                Some(since) => drop(assigned.insert(unit.clone(), since)),
                None => progress = Progress::Unreleased,
            }
        }
        self.step(epoch, progress, assigned, Held::new())
    }

    pub fn step(
        &self,
        epoch: i32,
        progress: Progress,
        assigned: Held<U>,
        revoking: Held<U>,
    ) -> Self {
        Self {
            epoch,
            previous_epoch: self.epoch,
            progress,
            assigned,
            revoking,
        }
    }
}

/// A member that has not said what it owns is taken to own all.
pub fn owns_any<U: Ord>(owned: Option<&[U]>, held: &Held<U>) -> bool {
    owned.map_or(!held.is_empty(), |it| {
        it.iter().any(|it| held.contains_key(it))
    })
}

/// Groups sorted partitions by their topic, or tasks by their subtopology.
pub fn by_topic<'a, T: PartialEq + Clone + 'a>(
    units: impl IntoIterator<Item = &'a (T, i32)>,
) -> Vec<(T, Vec<i32>)> {
    let mut topics: Vec<(T, Vec<_>)> = Vec::new();
    for (topic, index) in units {
        match topics.last_mut() {
            Some((last, indexes)) if last == topic => indexes.push(*index),
            _ => topics.push((topic.clone(), vec![*index])),
        }
    }
    topics
}
