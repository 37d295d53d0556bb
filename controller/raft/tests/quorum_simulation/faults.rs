//! Random quorums, and random work and faults for them.

use protocol::api::ApiKey;
use raft::{RaftReplica, RaftVoterChange};
use test_rng::Rng;

use super::cluster::{SimulatedPowerLoss, SimulatedQuorumKind, SimulatedRaftCluster};
use super::coverage::RaftQuorumCoverage;
use super::disk::SimulatedQuorumDisk;
use super::network::SimulatedRaftEvent;
use super::node::SimulatedRelease;

const ROUNDS: usize = 120;

/// Plays one seed: faults, and then a time without any, in which the quorum must recover and keep its leader.
pub fn play(seed: u64) -> SimulatedRaftCluster {
    let mut cluster = random_cluster(seed);
    // A quorum that loses a disk and a further voter may stop for good, so a seed has only one of the two.
    let may_lose_disk = cluster.kind == SimulatedQuorumKind::Dynamic
        && cluster.first_voters >= 3
        && cluster.rng.one_in(3);
    let mut disk_loss = may_lose_disk.then(|| cluster.rng.below(ROUNDS));
    let may_lose_records = !may_lose_disk && cluster.rng.one_in(2);
    let mut backups = Vec::new();
    for round in 0..ROUNDS {
        if may_lose_records && cluster.rng.one_in(5) {
            cluster.back_up_or_lose_records(&mut backups);
        }
        // A voter in doubt would wait for the former disk until an operator accepts its log.
        if disk_loss.is_some_and(|it| it <= round)
            && let node = cluster.rng.below(cluster.first_voters)
            && !cluster.is_another_in_doubt(node)
        {
            disk_loss = None;
            cluster.trace(node, format_args!("gets a new disk"));
            cluster.nodes[node].replace_disk();
            cluster.schedule(100, SimulatedRaftEvent::Start(node));
            cluster.seen.insert(RaftQuorumCoverage::DiskReplaced);
        }
        if cluster.rng.one_in(2) {
            cluster.inject_fault();
        }
        for node in 0..cluster.broker() {
            if cluster.leads(node) && cluster.rng.one_in(3) {
                cluster.append(node);
            }
            if cluster.leads(node) && !may_lose_disk && cluster.rng.one_in(3) {
                cluster.change_any_voter(node);
            }
            if cluster.nodes[node].replica().is_some() && cluster.rng.one_in(20) {
                let kept = cluster.rng.one_of(&[0, 0, 1, 3, 100]);
                cluster.write_snapshot(node, kept);
            }
        }
        let longest_ms = cluster.rng.one_of(&[5, 30, 300, 1500_u64]);
        let duration_ms = cluster.rng.below(longest_ms);
        cluster.run_for(duration_ms);
    }
    cluster.converge();
    cluster.check_leader_stays();
    cluster
}

fn random_cluster(seed: u64) -> SimulatedRaftCluster {
    let mut rng = Rng::scrambled(!seed);
    let voters = rng.one_of(&[1, 2, 3, 3, 3, 4, 5_usize]);
    let (kind, voters, controllers) = match rng.below(6_usize) {
        0 | 1 => (SimulatedQuorumKind::Static, voters, voters),
        2 => (SimulatedQuorumKind::Grown, 1, voters),
        _ => (
            SimulatedQuorumKind::Dynamic,
            voters,
            (voters + rng.below(3_usize)).min(5),
        ),
    };
    let mut cluster = SimulatedRaftCluster::new(seed, kind, voters, controllers);
    let is_mixed = rng.one_in(3);
    for node in cluster.nodes.iter_mut().filter(|_| is_mixed) {
        node.release = match rng.below(4_usize) {
            0 if kind == SimulatedQuorumKind::Static => SimulatedRelease::Kafka33,
            0 | 1 => SimulatedRelease::Kafka39,
            _ => SimulatedRelease::Chiplog,
        };
    }
    cluster
}

impl SimulatedRaftCluster {
    pub fn inject_fault(&mut self) {
        let any = self.rng.below(self.nodes.len());
        let node = self.leader().filter(|_| self.rng.one_in(2)).unwrap_or(any);
        let other = self.rng.below(self.nodes.len());
        let runs_as_controller = self.nodes[node].replica().is_some();
        match self.rng.below(20_usize) {
            0 => self.isolate(&[node]),
            1 => self.isolate(&[node, other]),
            2 => _ = self.network.cuts.insert((node, other)),
            3 => self
                .network
                .cuts
                .extend((0..self.nodes.len()).map(|it| (it, node))),
            4 => {
                self.network.blocked =
                    Some(self.rng.one_of(&[ApiKey::Fetch, ApiKey::BeginQuorumEpoch]))
            }
            5..=9 => {
                self.network.cuts.clear();
                self.network.blocked = None;
            }
            10 => self.network.fault_percent = self.rng.one_of(&[0, 0, 2, 10]),
            11 => self.response_units_max = self.rng.one_of(&[1, 1, 2, 100]),
            12 => self.power_loss = Some(SimulatedPowerLoss::AfterActions(self.rng.below(30))),
            13 | 14 => self.power_loss = Some(SimulatedPowerLoss::AfterWrites(self.rng.below(8))),
            15 => self.restart(node),
            16 if runs_as_controller => self.step(node, |it| it.resign("of the simulation")),
            17 if runs_as_controller => {
                self.step(node, RaftReplica::begin_stop);
                let duration_ms = self.rng.below(100);
                self.run_for(duration_ms);
                self.restart(node);
            }
            18 if runs_as_controller => {
                self.nodes[node].disk.checkpoint = self.process(node).applied
            }
            19 if self.kind != SimulatedQuorumKind::Static => {
                self.nodes[node].host = self.rng.one_of(&["first", "second"]);
                self.restart(node);
            }
            _ => {}
        }
    }

    /// Takes a backup of a controller, or lets it return with any of its backups or with an empty disk.
    fn back_up_or_lose_records(&mut self, backups: &mut Vec<(usize, SimulatedQuorumDisk)>) {
        let any = self.rng.below(self.controllers);
        let node = self.leader().filter(|_| self.rng.one_in(3)).unwrap_or(any);
        if self.rng.one_in(2) {
            return backups.push((node, self.nodes[node].disk.backup()));
        }
        let own: Vec<_> = backups.iter().filter(|it| it.0 == node).collect();
        let disk = match own.get(self.rng.below(own.len() + 1)) {
            Some((_, backup)) => backup.clone(),
            None => self.formatted_disk(node),
        };
        if self.may_return_with(node, &disk) {
            self.return_with(node, disk);
        }
    }

    fn restart(&mut self, node: usize) {
        self.crash(node);
        let longest_ms = self.rng.one_of(&[10, 500, 4000_u64]);
        let delay_ms = self.rng.below(longest_ms);
        self.schedule(delay_ms, SimulatedRaftEvent::Start(node));
    }

    pub fn change_any_voter(&mut self, leader: usize) {
        // A voter in doubt waits for all voters of its own log. One that was removed never asks for votes, and the
        // quorum may stop for good. So no doubt from a lost disk lasts into a change.
        if self.nodes.iter().any(|it| it.lost_disk.is_some()) {
            return;
        }
        let entry = self.nodes[self.rng.below(self.controllers)].entry();
        match self
            .replica(leader)
            .voters()
            .iter()
            .any(|it| it.key.id == entry.key.id)
        {
            true if self.rng.one_in(2) => {
                self.change_voters(leader, &RaftVoterChange::Remove(entry.key))
            }
            true => {}
            false => self.change_voters(leader, &RaftVoterChange::Add(entry)),
        }
    }

    /// Once the late messages have arrived, the epoch stays, and the log has the present address of each voter.
    fn check_leader_stays(&mut self) {
        self.run_for(3000);
        let leader = self.converge();
        let epoch = self.replica(leader).epoch();
        self.run_for(5000);
        assert_eq!(
            self.replica(leader).established_epoch(),
            Some(epoch),
            "an election without a fault"
        );
        for voter in self.replica(leader).voters() {
            let node = &self.nodes[voter.key.id.0 as usize];
            assert!(voter.key != node.key || voter.listeners == node.entry().listeners);
        }
    }
}
