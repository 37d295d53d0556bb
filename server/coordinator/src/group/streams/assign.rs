//! The assignor `sticky`. It need not give Kafka's result, and ignores racks and client tags as that does.
//!
//! The members' numbers of active tasks differ by at most one, and the larger shares are spread over the processes. Within that, a
//! task stays with its member, else goes to a process that has its state, else to the least loaded one. Standbys follow, each in
//! a process of its own.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::layout::Tasks;
use super::{Role, Task};

/// A member, as the assignor sees it.
pub struct Candidate<'a> {
    pub process: &'a str,
    pub target: &'a [Task],
}

/// A task with indexes into the members. In both lists the active member is the first.
struct Slot<'a> {
    subtopology: &'a Arc<str>,
    index: i32,
    is_stateful: bool,
    /// Whether its former active member is still in the group.
    was_active: bool,
    former: Vec<usize>,
    members: Vec<usize>,
}

/// The sorted target of each member.
pub fn assign(
    tasks: &BTreeMap<Arc<str>, Tasks>,
    members: &[Candidate<'_>],
    standbys: usize,
) -> Vec<Vec<Task>> {
    let mut targets = vec![Vec::new(); members.len()];
    if members.is_empty() {
        return targets;
    }
    let (mut slots, mut loads) = (slots(tasks, members), Loads::new(members));
    // A member that must give up tasks keeps some of each subtopology.
    slots.sort_by_key(|it| it.index);
    loads.keep_active(&mut slots);
    slots.sort_by_key(|it| (!it.is_stateful, it.subtopology));
    for slot in slots.iter_mut().filter(|it| it.members.is_empty()) {
        loads.give(slot, loads.least_loaded(slot));
    }
    loads.add_standbys(&mut slots, standbys.min(loads.processes.len() - 1));
    for slot in slots {
        for (at, member) in slot.members.into_iter().enumerate() {
            let role = if at == 0 { Role::Active } else { Role::Standby };
            targets[member].push(((role, slot.subtopology.clone()), slot.index));
        }
    }
    targets.iter_mut().for_each(|it| it.sort_unstable());
    targets
}

fn slots<'a>(tasks: &'a BTreeMap<Arc<str>, Tasks>, members: &[Candidate<'_>]) -> Vec<Slot<'a>> {
    let mut former: HashMap<(&str, i32), Vec<usize>> = HashMap::new();
    for (member, candidate) in members.iter().enumerate() {
        for ((role, subtopology), index) in candidate.target {
            let holders = former.entry((subtopology, *index)).or_default();
            holders.insert(
                if *role == Role::Active {
                    0
                } else {
                    holders.len()
                },
                member,
            );
        }
    }
    let mut slots = Vec::new();
    for (subtopology, tasks) in tasks {
        slots.extend((0..tasks.count).map(|index| {
            let former = former.remove(&(&**subtopology, index)).unwrap_or_default();
            let active = ((Role::Active, subtopology.clone()), index);
            let was_active = former
                .first()
                .is_some_and(|it| members[*it].target.binary_search(&active).is_ok());
            Slot {
                subtopology,
                index,
                is_stateful: tasks.is_stateful,
                was_active,
                former,
                members: Vec::new(),
            }
        }));
    }
    slots
}

struct Loads {
    of_member: Vec<usize>,
    process_of: Vec<usize>,
    processes: Vec<Process>,
    /// Each process after its [`Process::rank`].
    by_rank: BTreeSet<([usize; 2], usize)>,
}

#[derive(Default)]
struct Process {
    /// Each after its load.
    members: BTreeSet<(usize, usize)>,
    load: usize,
}

impl Process {
    /// A load and its member.
    fn least_loaded(&self) -> (usize, usize) {
        *self.members.first().expect("a process has a member")
    }

    /// The lowest load of its members, and their mean load in fixed point.
    fn rank(&self) -> [usize; 2] {
        [
            self.least_loaded().0,
            (self.load << 16) / self.members.len(),
        ]
    }
}

impl Loads {
    fn new(members: &[Candidate<'_>]) -> Self {
        let (mut processes, mut process_of, mut by_id) = (Vec::new(), Vec::new(), HashMap::new());
        for (member, candidate) in members.iter().enumerate() {
            let at = *by_id.entry(candidate.process).or_insert_with(|| {
                processes.push(Process::default());
                processes.len() - 1
            });
            processes[at].members.insert((0, member));
            process_of.push(at);
        }
        Self {
            of_member: vec![0; members.len()],
            process_of,
            by_rank: processes.iter().map(Process::rank).zip(0..).collect(),
            processes,
        }
    }

    /// Leaves active tasks where their state is, as far as the shares allow.
    fn keep_active(&mut self, slots: &mut [Slot<'_>]) {
        let count = self.of_member.len();
        let (share, mut larger_shares) = (slots.len() / count, slots.len() % count);
        let processes = self.processes.iter();
        let mut of_process: Vec<_> = processes
            .map(|it| (larger_shares * it.members.len()).div_ceil(count))
            .collect();
        let mut offer = |loads: &mut Self, slot: &mut Slot<'_>, member: usize| {
            let (load, of_process) = (
                loads.of_member[member],
                &mut of_process[loads.process_of[member]],
            );
            let takes_larger = load == share && larger_shares > 0 && *of_process > 0;
            if slot.members.is_empty() && (load < share || takes_larger) {
                larger_shares -= usize::from(takes_larger);
                *of_process -= usize::from(takes_larger);
                loads.give(slot, member);
            }
        };
        for slot in slots.iter_mut().filter(|it| it.was_active) {
            let member = slot.former[0];
            offer(self, slot, member);
        }
        for slot in slots.iter_mut().filter(|it| it.members.is_empty()) {
            for member in slot.former.clone() {
                offer(self, slot, member);
                let (_, other) = self.processes[self.process_of[member]].least_loaded();
                offer(self, slot, other);
            }
        }
    }

    fn add_standbys(&mut self, slots: &mut [Slot<'_>], standbys: usize) {
        let stateful = slots.iter().filter(|it| it.is_stateful).count();
        let share = (slots.len() + stateful * standbys).div_ceil(self.of_member.len());
        for slot in slots.iter_mut().filter(|it| it.is_stateful) {
            for member in slot.former.clone() {
                if slot.members.len() <= standbys
                    && self.of_member[member] < share
                    && !self.has(self.process_of[member], slot)
                {
                    self.give(slot, member);
                }
            }
        }
        for slot in slots.iter_mut().filter(|it| it.is_stateful) {
            while slot.members.len() <= standbys {
                let chosen = self.least_loaded(slot);
                let mut former = slot.former.iter().copied();
                let former = former.find(|it| self.process_of[*it] == self.process_of[chosen]);
                self.give(slot, former.unwrap_or(chosen));
            }
        }
    }

    fn give(&mut self, slot: &mut Slot<'_>, member: usize) {
        let (at, load) = (self.process_of[member], &mut self.of_member[member]);
        let process = &mut self.processes[at];
        self.by_rank.remove(&(process.rank(), at));
        process.members.remove(&(*load, member));
        *load += 1;
        process.load += 1;
        process.members.insert((*load, member));
        self.by_rank.insert((process.rank(), at));
        slot.members.push(member);
    }

    /// Among the members whose process does not have the task.
    fn least_loaded(&self, slot: &Slot<'_>) -> usize {
        let found = self.by_rank.iter().find(|it| !self.has(it.1, slot));
        let (_, process) = found.expect("there are more processes than standbys");
        self.processes[*process].least_loaded().1
    }

    fn has(&self, process: usize, slot: &Slot<'_>) -> bool {
        slot.members
            .iter()
            .any(|it| self.process_of[*it] == process)
    }
}
