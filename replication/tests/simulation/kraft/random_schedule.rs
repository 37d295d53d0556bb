//! Random clusters, and random work and faults for them.

use controller::fail_over::Probe;
use controller::replica_directories::AssignedDirectory;
use test_rng::Rng;

use super::active_controller::{KraftRequest, SESSION_MS};
use super::balancer::Balancing;
use super::cluster::{
    KraftCluster, KraftClusterOptions, KraftCoverage, PARTITIONS, REPLICAS, TOPIC, id_of,
};
use super::lifecycle::directory_of;
use super::quorum::cluster::SimulatedQuorumKind;
use super::quorum::coverage::RaftQuorumCoverage;
use crate::cluster::StepPrinting;

const ROUNDS: usize = 60;

/// Plays one seed: faults, and then a time without any, in which the cluster must recover.
pub fn play(seed: u64, printing: StepPrinting) -> KraftCluster {
    let mut rng = Rng::scrambled(!seed);
    let mut cluster = KraftCluster::new(seed, random_options(&mut rng, seed));
    cluster.quorum.is_traced = printing == StepPrinting::PrintSteps;
    cluster
        .quorum
        .trace(0, format_args!("{:?}", cluster.options));
    let [quorum_percent, broker_percent] = [0; 2].map(|_| rng.one_of(&[10, 25, 50]));
    // Most seeds spend their faults on a cluster that has records.
    if !rng.one_in(8) {
        cluster
            .run_until(|it| it.committed().brokers().filter(|it| !it.fenced).count() >= REPLICAS);
    }
    cluster.allows_unclean = seed.is_multiple_of(3);
    cluster.acks_1_percent = if seed.is_multiple_of(7) { 10 } else { 0 };
    cluster.syncs_writes = seed % 5 == 1;
    if seed % 11 < 4 {
        cluster.balancing = Balancing::Disturbed;
    }
    if seed % 4 == 2 {
        cluster.try_to_demote(cluster.any_broker(&mut rng));
    }
    cluster.quorum.network.fault_percent = rng.one_of(&[0, 2, 5]);
    for _ in 0..ROUNDS {
        if cluster.committed().topic(TOPIC).is_none() {
            cluster.operate(KraftRequest::CreateTopic);
        }
        if rng.percent(quorum_percent) {
            cluster.quorum.inject_fault();
            cluster.follow_quorum();
        }
        if rng.percent(broker_percent) {
            cluster.disturb_broker(&mut rng);
        }
        if rng.one_in(3) {
            cluster.act_as_operator(&mut rng);
        }
        let longest_ms = rng.one_of(&[10, 200, 1000, 1500_u64]);
        cluster.run_for(rng.below(longest_ms));
    }
    cluster.require_progress_without(cluster.any_broker(&mut rng));
    cluster.converge();
    cluster.require_progress_after_outage(cluster.any_broker(&mut rng), &mut rng);
    cluster.converge();
    cluster.require_rest_and_repair(cluster.any_broker(&mut rng));
    if cluster
        .quorum
        .seen
        .contains(&RaftQuorumCoverage::VotersChanged)
    {
        cluster.note(KraftCoverage::VotersChanged);
    }
    cluster
}

fn random_options(rng: &mut Rng, seed: u64) -> KraftClusterOptions {
    use SimulatedQuorumKind::{Dynamic, Grown, Static};
    let (kind, voters, controllers, brokers) = match rng.below(8_usize) {
        0 => (Static, 3, 3, 3..6),
        1 => (Static, 1, 1, 1..5),
        2 | 3 => (Static, 3, 3, 0..4),
        4 => (Grown, 1, 3, 0..4),
        _ => (Dynamic, 3, 3, 0..4),
    };
    KraftClusterOptions {
        kind,
        voters,
        controllers,
        brokers,
        min_insync_replicas: rng.one_of(&[1, 2, 2, 2, 3]),
        batch_records_max: rng.one_of(&[1, 100]),
        has_elr: seed % 2 == 1,
    }
}

impl KraftCluster {
    fn any_broker(&self, rng: &mut Rng) -> usize {
        self.options.brokers.start + rng.below(self.options.brokers.len())
    }

    fn disturb_broker(&mut self, rng: &mut Rng) {
        let leader = self
            .present_partitions()
            .next()
            .and_then(|it| it.committed.leader);
        let node = leader
            .filter(|_| rng.one_in(3))
            .map_or_else(|| self.any_broker(rng), |it| it.0 as usize);
        if self.processes[node].is_none() {
            return;
        }
        let until_ms = self.quorum.now_ms + rng.below(2 * SESSION_MS);
        if rng.one_in(3) {
            self.back_up(node);
        }
        let fault = rng.below(15_usize);
        self.quorum
            .trace(node, format_args!("has the fault {fault}"));
        match fault {
            0 => self.broker(node).installs_from_ms = until_ms,
            1 | 2 => {
                let broker = self.broker(node);
                (broker.call, broker.request_due_ms) = (None, until_ms);
                broker.absence = (until_ms, Probe::from_code((until_ms % 3) as i8));
            }
            3 => self.shut_down(node),
            4 | 5 => {
                self.kill(node);
                if rng.one_in(4) {
                    self.restore(node);
                } else if rng.percent(70) {
                    self.lose_unflushed(node, rng.one_of(&[0, 2, i64::MAX]));
                }
                let longest_ms = rng.one_of(&[50, 4000_u64]);
                self.start_after(node, rng.below(longest_ms));
            }
            6 => {
                _ = self
                    .quorum
                    .network
                    .cuts
                    .insert((node, self.any_broker(rng)))
            }
            7 => self
                .partitions
                .iter_mut()
                .for_each(|it| it.replicas[node].flush()),
            8 if rng.one_in(3) => self.cut_power_of_all(node, rng),
            9 => self.broker(node).copied_until_ms = until_ms + SESSION_MS,
            10 => {
                self.move_to_directory(node, rng.below(PARTITIONS), 1);
                self.run_for(100);
                if self.processes[node].is_some() {
                    self.fail_disk(node, until_ms);
                }
            }
            11 => self.quorum.network.lossy = Some(node),
            // The firewalls of the even nodes reject connections.
            12 if rng.one_in(2) => self.quorum.isolate(&[node]),
            _ => {
                self.quorum.network.cuts.clear();
                self.quorum.network.lossy = None;
            }
        }
    }

    /// `first` is the first to lose records.
    fn cut_power_of_all(&mut self, first: usize, rng: &mut Rng) {
        self.kill(first);
        self.lose_unflushed(first, i64::MAX);
        for node in 0..self.processes.len() {
            self.quorum.crash(node);
            self.start_after(node, rng.below(SESSION_MS));
        }
        self.follow_quorum();
    }

    fn act_as_operator(&mut self, rng: &mut Rng) {
        let (node, index) = (self.any_broker(rng), rng.below(PARTITIONS));
        match rng.below(20_usize) {
            0..3 => self.operate(KraftRequest::ElectPreferred),
            3..6 => {
                let brokers = self
                    .options
                    .brokers
                    .clone()
                    .cycle()
                    .skip_while(|it| *it != node);
                let replicas = brokers.take(REPLICAS).map(id_of).collect();
                self.operate(KraftRequest::Reassign(index as i32, Some(replicas)));
            }
            6 => self.operate(KraftRequest::Reassign(index as i32, None)),
            7 if rng.one_in(2) => {
                self.operate(KraftRequest::DeleteTopic);
                self.operate(KraftRequest::CreateTopic);
            }
            7 if self.options.has_elr => {
                self.operate(KraftRequest::SetElr(rng.one_of(&[0, 1, 1])));
            }
            7 => self.operate(KraftRequest::NoOp),
            8 if self.options.has_elr && rng.one_in(2) => {
                self.operate(KraftRequest::SetMinimumAgain)
            }
            8 => self.operate(KraftRequest::DropOutdatedEligible),
            9 | 10 => self.move_to_directory(node, index, rng.below(2)),
            11..15 => {
                let node = rng.below(self.options.controllers);
                if self.processes[node].is_some() {
                    self.write_snapshot(node, rng.one_of(&[0, 0, 3]));
                }
            }
            _ => {
                if let Some(leader) = self.quorum.leader() {
                    self.quorum.change_any_voter(leader);
                    self.follow_quorum();
                }
            }
        }
    }

    /// The controller records that a replica is in one of its broker's directories, which raises the partition epoch.
    pub fn move_to_directory(&mut self, node: usize, index: usize, directory: usize) {
        let partition = self.present_partitions().nth(index).map(|it| it.key);
        let sender = self
            .committed()
            .broker(id_of(node))
            .map(|it| (it.id, it.epoch));
        if let Some((partition, sender)) = partition.zip(sender) {
            let directory = directory_of(node, directory);
            self.operate(KraftRequest::AssignDirectory(
                sender,
                AssignedDirectory {
                    partition,
                    directory,
                },
            ));
        }
    }
}
