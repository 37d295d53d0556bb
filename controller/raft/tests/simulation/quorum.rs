//! A model of three of Kafka's voters. Each step is one complete exchange between two of them.

use protocol::ids::{LeaderEpoch, Offset};
use raft::RaftOffsetAndEpoch;
use test_rng::Rng;

use crate::batches::{SimulatedMetadataBatch, SimulatedMetadataSnapshot, VOTER_COUNT};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModelQuorumKind {
    Static,
    Dynamic,
}

#[derive(Clone, Debug, Default)]
pub struct ModelVoter {
    pub epoch: LeaderEpoch,
    /// A leader that has resigned still names itself.
    pub leader: Option<usize>,
    pub is_leading: bool,
    /// From offset 0. Batches below the oldest snapshot count as deleted once `log_start` has moved.
    pub log: Vec<SimulatedMetadataBatch>,
    pub log_start: Offset,
    pub snapshots: Vec<SimulatedMetadataSnapshot>,
    /// The number of batches that the voter knows to be committed.
    pub committed_count: usize,
    /// As the leader, the number of batches that each voter has fetched.
    fetched_counts: [usize; VOTER_COUNT],
}

impl ModelVoter {
    pub fn end(&self) -> RaftOffsetAndEpoch {
        self.log.last().map(|batch| batch.end).unwrap_or_default()
    }

    /// Unknown until a batch of the leader's own epoch is committed.
    pub fn high_watermark(&self) -> Option<Offset> {
        let last = self.log[..self.committed_count].last()?;
        (last.end.epoch == self.epoch).then_some(last.end.offset)
    }

    pub fn enter_epoch(&mut self, epoch: LeaderEpoch, leader: Option<usize>) {
        (self.epoch, self.leader, self.is_leading) = (epoch, leader, false);
    }
}

#[derive(Clone, Debug)]
pub struct ModelQuorum {
    pub kind: ModelQuorumKind,
    pub voters: [ModelVoter; VOTER_COUNT],
    /// What any leader has committed.
    pub committed: Vec<SimulatedMetadataBatch>,
    /// Advances with every batch and snapshot.
    pub clock_ms: i64,
    pub writes_snapshots: bool,
}

impl ModelQuorum {
    pub fn new(kind: ModelQuorumKind) -> ModelQuorum {
        ModelQuorum {
            kind,
            voters: Default::default(),
            committed: Vec::new(),
            clock_ms: 0,
            writes_snapshots: true,
        }
    }

    pub fn step(&mut self, rng: &mut Rng) {
        let node = rng.below(VOTER_COUNT);
        let other = (node + 1 + rng.below(VOTER_COUNT - 1)) % VOTER_COUNT;
        let has_leader = self.voters.iter().any(|voter| voter.is_leading);
        match rng.below(100) {
            0..4 => self.elect(node, other),
            4..40 if !has_leader => self.elect(node, other),
            4..35 => self.append(node, 1 + rng.below(3_usize)),
            35..40 => self.change_voters(node),
            40..88 => self.replicate(node, other, 1 + rng.below(6_usize)),
            88..90 => self.voters[node].is_leading = false,
            90..96 => self.write_snapshot(node, rng.below(3)),
            _ => self.delete_old_snapshots(node),
        }
    }

    /// `candidate` asks `voter` for its vote in a new epoch. The third voter does not hear of it.
    pub fn elect(&mut self, candidate: usize, voter: usize) {
        let epoch = self.voters[candidate]
            .epoch
            .max(self.voters[voter].epoch)
            .next();
        let rank = |node: usize| {
            (
                self.voters[node].end().epoch,
                self.voters[node].end().offset,
            )
        };
        let is_granted = rank(candidate) >= rank(voter);
        self.voters[voter].enter_epoch(epoch, None);
        self.voters[candidate].enter_epoch(epoch, is_granted.then_some(candidate));
        if is_granted {
            let leader = &mut self.voters[candidate];
            (leader.is_leading, leader.fetched_counts) = (true, [0; VOTER_COUNT]);
            match self.kind == ModelQuorumKind::Dynamic && leader.log.is_empty() {
                true => self.change_voters(candidate),
                false => self.append(candidate, 1),
            }
        }
    }

    pub fn append(&mut self, node: usize, records: usize) {
        self.clock_ms += 1;
        let leader = &mut self.voters[node];
        if leader.is_leading {
            let (offset, epoch) = (leader.end().offset, leader.epoch);
            let batch = SimulatedMetadataBatch::with_records(offset, epoch, self.clock_ms, records);
            leader.log.push(batch);
        }
    }

    /// Gives all voters a new host name.
    pub fn change_voters(&mut self, node: usize) {
        self.clock_ms += 1;
        let leader = &mut self.voters[node];
        if leader.is_leading && self.kind == ModelQuorumKind::Dynamic {
            let (offset, epoch) = (leader.end().offset, leader.epoch);
            let host = format!("host-{}", self.clock_ms);
            let batch = SimulatedMetadataBatch::with_voters(offset, epoch, self.clock_ms, &host);
            leader.log.push(batch);
        }
    }

    /// `follower` truncates what differs from the log of `node`, and fetches up to `count` batches.
    pub fn replicate(&mut self, node: usize, follower: usize, count: usize) {
        let [leader, copy] = self.voters.get_disjoint_mut([node, follower]).unwrap();
        if !leader.is_leading {
            return;
        }
        if copy.epoch > leader.epoch {
            return leader.enter_epoch(copy.epoch, copy.leader);
        }
        copy.enter_epoch(leader.epoch, Some(node));
        let pairs = copy.log.iter().zip(&leader.log);
        let shared = pairs
            .take_while(|(own, leaders)| own.end == leaders.end)
            .count();
        assert!(
            shared >= copy.committed_count,
            "the model lost committed batches"
        );
        copy.log.truncate(shared);
        copy.log
            .extend(leader.log.iter().skip(shared).take(count).cloned());
        leader.fetched_counts[follower] = copy.log.len();
        // With the leader, one follower is a majority.
        let majority = leader.fetched_counts.into_iter().max().unwrap();
        if leader.log[majority - 1].end.epoch == leader.epoch {
            leader.committed_count = leader.committed_count.max(majority);
        }
        let committed = leader.committed_count;
        copy.committed_count = copy.committed_count.max(committed.min(copy.log.len()));
        let known = self.committed.len();
        self.committed
            .extend(leader.log[..committed].iter().skip(known).cloned());
    }

    /// Writes a snapshot that leaves out the last `lag` committed batches.
    pub fn write_snapshot(&mut self, node: usize, lag: usize) {
        self.clock_ms += 1;
        let voter = &mut self.voters[node];
        let covered = &voter.log[..voter.committed_count.saturating_sub(lag)];
        let newest = voter.snapshots.last().map(|snapshot| snapshot.id.offset);
        if self.writes_snapshots && covered.last().map(|batch| batch.end.offset) > newest {
            let snapshot = SimulatedMetadataSnapshot::of(covered, self.clock_ms);
            voter.snapshots.push(snapshot);
        }
    }

    /// Keeps only the newest snapshot, and the log after it.
    pub fn delete_old_snapshots(&mut self, node: usize) {
        let voter = &mut self.voters[node];
        if let Some(newest) = voter.snapshots.pop() {
            voter.log_start = newest.id.offset;
            voter.snapshots = vec![newest];
        }
    }

    /// Ends with one leader whose whole log all voters have, and returns it. A leader of the latest epoch stays.
    pub fn settle(&mut self) -> usize {
        let latest = self.voters.iter().map(|voter| voter.epoch).max().unwrap();
        let is_current = |voter: &ModelVoter| voter.is_leading && voter.epoch == latest;
        let leader = self.voters.iter().position(is_current).unwrap_or_else(|| {
            let rank = |node: &usize| {
                (
                    self.voters[*node].end().epoch,
                    self.voters[*node].end().offset,
                )
            };
            let best = (0..VOTER_COUNT).max_by_key(rank).unwrap();
            self.voters[best].epoch = latest;
            self.elect(best, (best + 1) % VOTER_COUNT);
            best
        });
        for follower in (0..VOTER_COUNT).filter(|node| *node != leader) {
            self.replicate(leader, follower, usize::MAX);
        }
        leader
    }
}
