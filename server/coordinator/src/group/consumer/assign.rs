//! The assignors, which compute the target of each member. They need not give Kafka's result, and ignore racks as it does.
//!
//! Members with the same subscription form a class. The work grows with the partitions, the members and the topics of each
//! class, and not with their product.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, HashSet};

use protocol::ids::Uuid;

use super::{Partition, Topic};

/// Members with unequal subscriptions are evened out in up to this number of passes.
const PASSES_MAX: usize = 10;

/// A server-side assignor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Equal shares of all partitions; members keep what they have.
    Uniform,
    /// Consecutive partitions of each topic, so that one member gets the same indexes of topics of one size.
    Range,
}

/// A member, as an assignor sees it.
pub(super) struct Candidate<'a> {
    /// An index into the classes.
    pub class: usize,
    pub target: &'a [Partition],
}

/// The partition count and the subscribed classes of each topic.
type Topics = BTreeMap<Uuid, (i32, Vec<usize>)>;

impl Assignor {
    /// The name by which members choose it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// The assignor with this name, or with this class of Kafka.
    pub fn parse(name: &str) -> Option<Self> {
        match name
            .strip_prefix("org.apache.kafka.coordinator.group.assignor.")
            .unwrap_or(name)
        {
            "uniform" | "UniformAssignor" => Some(Self::Uniform),
            "range" | "RangeAssignor" => Some(Self::Range),
            _ => None,
        }
    }

    /// The sorted target of each member. `classes` has the topics of each class, and each class has a member. Ranges are
    /// given out in the order of `members`.
    pub(super) fn assign(
        self,
        classes: &[Vec<Topic>],
        members: &[Candidate<'_>],
    ) -> Vec<Vec<Partition>> {
        let mut topics = Topics::new();
        for (class, of_class) in classes.iter().enumerate() {
            for topic in of_class {
                topics
                    .entry(topic.id)
                    .or_insert((topic.partitions, Vec::new()))
                    .1
                    .push(class);
            }
        }
        let mut targets = match self {
            Self::Uniform => Uniform::run(&topics, classes.len(), members),
            Self::Range => range(&topics, classes.len(), members),
        };
        targets.iter_mut().for_each(|it| it.sort_unstable());
        targets
    }
}

fn range(topics: &Topics, classes: usize, members: &[Candidate<'_>]) -> Vec<Vec<Partition>> {
    let mut of_class = vec![Vec::new(); classes];
    for (at, member) in members.iter().enumerate() {
        of_class[member.class].push(at);
    }
    let mut targets = vec![Vec::new(); members.len()];
    for (topic, (count, classes)) in topics {
        let count = *count as usize;
        let subscribers: usize = classes.iter().map(|it| of_class[*it].len()).sum();
        // Members beyond the number of partitions get none.
        let mut first: Vec<_> = classes
            .iter()
            .flat_map(|it| of_class[*it].iter().take(count))
            .collect();
        first.sort_unstable();
        let mut indexes = 0..count as i32;
        for (rank, member) in first.into_iter().enumerate() {
            let share = count / subscribers + usize::from(rank < count % subscribers);
            targets[*member].extend(indexes.by_ref().take(share).map(|it| (*topic, it)));
        }
    }
    targets
}

struct Uniform<'a> {
    members: &'a [Candidate<'a>],
    /// The member of each partition.
    owners: BTreeMap<Uuid, Vec<Option<usize>>>,
    loads: Vec<usize>,
    /// The members of each class, with their loads first.
    by_load: Vec<BTreeSet<(usize, usize)>>,
}

/// The classes that subscribe to one topic, each with the least loaded member that it had when it was added.
type Receivers = BinaryHeap<Reverse<((usize, usize), usize)>>;

impl<'a> Uniform<'a> {
    fn run(topics: &Topics, classes: usize, members: &'a [Candidate<'a>]) -> Vec<Vec<Partition>> {
        let mut this = Self::keeping(topics, classes, members);
        // Topics with few subscribers have the fewest choices.
        let mut order: Vec<_> = topics.iter().collect();
        order.sort_by_cached_key(|(_, (_, classes))| {
            classes
                .iter()
                .map(|it| this.by_load[*it].len())
                .sum::<usize>()
        });
        for (topic, (_, classes)) in &order {
            this.give_free(**topic, classes);
        }
        for _ in 0..if classes > 1 { PASSES_MAX } else { 0 } {
            let moves: usize = order
                .iter()
                .rev()
                .map(|(topic, (_, classes))| this.even_out(**topic, classes))
                .sum();
            if moves == 0 {
                break;
            }
        }
        let mut targets = vec![Vec::new(); members.len()];
        for (topic, owners) in this.owners {
            for (index, owner) in owners.into_iter().enumerate() {
                targets[owner.expect("each topic has a subscriber")].push((topic, index as i32));
            }
        }
        targets
    }

    /// Each member keeps what it still subscribes to; with equal subscriptions, up to its share.
    fn keeping(topics: &Topics, classes: usize, members: &'a [Candidate<'a>]) -> Self {
        let mut seen = HashSet::new();
        let total: usize = topics.values().map(|(count, _)| *count as usize).sum();
        let (share, mut larger_shares) =
            (total / members.len().max(1), total % members.len().max(1));
        let mut this = Self {
            members,
            owners: topics
                .iter()
                .map(|(id, (count, _))| (*id, vec![None; *count as usize]))
                .collect(),
            loads: Vec::new(),
            by_load: vec![BTreeSet::new(); classes],
        };
        for (at, member) in members.iter().enumerate() {
            let is_valid = |(topic, index): &&Partition| {
                let is_subscribed = topics.get(topic).is_some_and(|(count, classes)| {
                    (0..*count).contains(index) && classes.binary_search(&member.class).is_ok()
                });
                is_subscribed && seen.insert((*topic, *index))
            };
            let mut kept: Vec<_> = member.target.iter().filter(is_valid).collect();
            if classes == 1 && kept.len() > share {
                kept.truncate(share + usize::from(larger_shares > 0));
                larger_shares = larger_shares.saturating_sub(1);
            }
            for (topic, index) in &kept {
                this.owners.get_mut(topic).expect("it is valid")[*index as usize] = Some(at);
            }
            this.loads.push(kept.len());
            this.by_load[member.class].insert((kept.len(), at));
        }
        this
    }

    fn give_free(&mut self, topic: Uuid, classes: &[usize]) {
        let mut receivers = self.receivers(classes);
        for index in 0..self.owners[&topic].len() {
            if self.owners[&topic][index].is_none() {
                let (_, member) = self.least_loaded(&mut receivers);
                self.give(topic, index, member);
            }
        }
    }

    /// Moves partitions from the most loaded members while that narrows a difference. Returns their number.
    fn even_out(&mut self, topic: Uuid, classes: &[usize]) -> usize {
        let mut owned: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (index, owner) in self.owners[&topic].iter().enumerate() {
            owned
                .entry(owner.expect("all are given"))
                .or_default()
                .push(index);
        }
        let mut givers: BinaryHeap<_> = owned.keys().map(|it| (self.loads[*it], *it)).collect();
        let (mut receivers, mut moves) = (self.receivers(classes), 0);
        while let Some((_, giver)) = givers.pop() {
            let (load, receiver) = self.least_loaded(&mut receivers);
            if load + 1 >= self.loads[giver] {
                break;
            }
            let indexes = owned.get_mut(&giver).expect("it is an owner");
            self.give(
                topic,
                indexes.pop().expect("a giver has a partition"),
                receiver,
            );
            moves += 1;
            if !indexes.is_empty() {
                givers.push((self.loads[giver], giver));
            }
        }
        moves
    }

    fn receivers(&self, classes: &[usize]) -> Receivers {
        classes
            .iter()
            .map(|class| Reverse((self.first_of(*class), *class)))
            .collect()
    }

    /// A load and its member.
    fn least_loaded(&self, receivers: &mut Receivers) -> (usize, usize) {
        loop {
            let mut top = receivers.peek_mut().expect("each topic has a subscriber");
            let Reverse((listed, class)) = &mut *top;
            if *listed == self.first_of(*class) {
                return *listed;
            }
            *listed = self.first_of(*class);
        }
    }

    fn first_of(&self, class: usize) -> (usize, usize) {
        *self.by_load[class]
            .first()
            .expect("each class has a member")
    }

    fn give(&mut self, topic: Uuid, index: usize, to: usize) {
        let owner = &mut self.owners.get_mut(&topic).expect("a subscribed topic")[index];
        if let Some(from) = owner.replace(to) {
            self.set_load(from, self.loads[from] - 1);
        }
        self.set_load(to, self.loads[to] + 1);
    }

    fn set_load(&mut self, member: usize, load: usize) {
        let of_class = &mut self.by_load[self.members[member].class];
        of_class.remove(&(self.loads[member], member));
        of_class.insert((load, member));
        self.loads[member] = load;
    }
}
