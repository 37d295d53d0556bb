//! The groups by their ids. Each has its committed offsets, and the members and records of one protocol.
//!
//! A conversion replaces a group's protocol, and its offsets stay.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::classic_group::ClassicGroup;
use super::modern::ModernGroup;
use super::offsets::GroupOffsets;
use super::state::GroupState;

pub(super) type GroupsById = BTreeMap<Rc<str>, Group>;

#[derive(Default)]
pub(super) struct Group {
    pub offsets: GroupOffsets,
    pub protocol: Protocol,
}

pub(super) enum Protocol {
    Classic(Box<ClassicGroup>),
    Modern(ModernGroup),
}

impl Default for Protocol {
    /// As in Kafka, a group that only has offsets is a classic group without members.
    fn default() -> Self {
        Self::Classic(Box::default())
    }
}

impl Group {
    pub fn classic_mut(&mut self) -> Option<&mut ClassicGroup> {
        match &mut self.protocol {
            Protocol::Classic(classic) => Some(classic),
            Protocol::Modern(_) => None,
        }
    }

    pub fn modern_mut(&mut self) -> Option<&mut ModernGroup> {
        match &mut self.protocol {
            Protocol::Classic(_) => None,
            Protocol::Modern(modern) => Some(modern),
        }
    }

    pub fn classic(&self) -> Option<&ClassicGroup> {
        match &self.protocol {
            Protocol::Classic(classic) => Some(classic),
            Protocol::Modern(_) => None,
        }
    }

    pub fn modern(&self) -> Option<&ModernGroup> {
        match &self.protocol {
            Protocol::Classic(_) => None,
            Protocol::Modern(modern) => Some(modern),
        }
    }

    /// Whether clients see its offsets. A share group has none, and those of a dead group are being removed.
    pub fn shows_offsets(&self) -> bool {
        !self.is_dead() && !matches!(self.modern(), Some(ModernGroup::Share(_)))
    }

    /// Whether it is a classic group whose tombstones are being appended.
    pub fn is_dead(&self) -> bool {
        self.classic()
            .is_some_and(|it| it.state() == GroupState::Dead)
    }

    /// Whether a member may be reading a topic, whose offsets are then kept.
    pub fn subscribes(&self, topic: &str) -> bool {
        match &self.protocol {
            Protocol::Classic(classic) => classic.subscribes(topic),
            Protocol::Modern(modern) => modern.subscribes(topic),
        }
    }
}

/// The group with this id, if it is classic.
pub(super) fn classic<'a>(groups: &'a mut GroupsById, id: &str) -> Option<&'a mut ClassicGroup> {
    groups.get_mut(id)?.classic_mut()
}

/// The same, with the map's own copy of the id.
pub(super) fn classic_with_id<'a>(
    groups: &'a mut GroupsById,
    id: &str,
) -> Option<(Rc<str>, &'a mut ClassicGroup)> {
    Some((groups.get_key_value(id)?.0.clone(), classic(groups, id)?))
}

/// The group with this id, if it is not classic.
pub(super) fn modern<'a>(groups: &'a mut GroupsById, id: &str) -> Option<&'a mut ModernGroup> {
    groups.get_mut(id)?.modern_mut()
}
