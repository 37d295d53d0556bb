//! The invariants of the group coordinator.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::state_machine::CoordinatorRequestId;

use super::log::{GroupTopicPartition, OffsetAndMetadata};

/// The observed events, which later ones are checked against.
#[derive(Default)]
pub struct Invariants {
    outstanding: BTreeSet<CoordinatorRequestId>,
    /// The latest generation in a response, since the node started.
    reported: BTreeMap<&'static str, i32>,
    /// The assignments by group, number of deletions of the group, and generation.
    given: BTreeMap<(&'static str, u32, i32), BTreeMap<u8, String>>,
    /// The latest generation with an assignment, by group and number of its deletions.
    handed_out: BTreeMap<(&'static str, u32), i32>,
}

impl Invariants {
    /// Records a request.
    pub fn requested(&mut self, token: CoordinatorRequestId) {
        assert!(self.outstanding.insert(token), "tokens are used once");
    }

    /// Records a response: every request gets exactly one.
    pub fn responded_exactly_once(&mut self, token: CoordinatorRequestId) {
        assert!(
            self.outstanding.remove(&token),
            "EXACTLY ONCE: {token:?} gets a response without a waiting request"
        );
    }

    /// Checks that no request is left without a response.
    pub fn all_responded(&self) {
        assert!(
            self.outstanding.is_empty(),
            "EXACTLY ONCE: {:?} never get a response",
            self.outstanding
        );
    }

    /// Records a crash: waiting requests get no response.
    pub fn crashed(&mut self) {
        self.outstanding.clear();
        self.reported.clear();
    }

    /// Records a generation in a response: generations must increase.
    pub fn generation_reported(&mut self, group: &'static str, generation: i32) {
        let latest = self.reported.entry(group).or_insert(generation);
        assert!(
            *latest <= generation,
            "ONE GENERATION: {group} reports {generation} after {latest}"
        );
        *latest = generation;
    }

    /// Records the deletion of a group, which ends its checks.
    pub fn group_gone(&mut self, group: &'static str) {
        self.reported.remove(group);
    }

    /// Records an accepted request: it must be from the latest generation.
    pub fn accepted(&self, group: &'static str, generation: i32, what: &str) {
        if let Some(latest) = self.reported.get(group) {
            assert!(
                generation >= *latest,
                "NO OLDER GENERATION: {what} of generation {generation} accepted in {group}, which \
                 has {latest}"
            );
        }
    }

    /// Records an assignment: each partition has one owner in a generation, and generations must
    /// increase.
    pub fn handed_out(
        &mut self,
        group: &'static str,
        life: u32,
        generation: i32,
        member: &str,
        partitions: &[u8],
    ) {
        let latest = self.handed_out.entry((group, life)).or_insert(generation);
        assert!(
            *latest <= generation,
            "ONE GENERATION: {group} hands out {generation} after {latest}"
        );
        *latest = generation;
        let given = self.given.entry((group, life, generation)).or_default();
        for partition in partitions {
            let owner = given.entry(*partition).or_insert_with(|| member.to_owned());
            assert_eq!(
                owner, member,
                "ONE OWNER: partition {partition} of {group} in generation {generation}"
            );
        }
    }

    /// Checks that fetched offsets equal those in the log, so that no acknowledged offset is lost
    /// or replaced by an earlier one.
    pub fn offsets_are_the_logs(
        said: &BTreeMap<GroupTopicPartition, OffsetAndMetadata>,
        log: &BTreeMap<GroupTopicPartition, OffsetAndMetadata>,
    ) {
        assert_eq!(said, log, "OFFSETS ARE THE LOG'S");
    }
}
