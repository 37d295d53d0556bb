//! Progress while a broker stays down: a majority of the voters and `min.insync.replicas` complete replicas are enough.

use test_rng::Rng;

use super::cluster::{KraftCluster, KraftCoverage, id_of};
use super::quorum::cluster::SimulatedQuorumKind;

impl KraftCluster {
    /// From any state that the faults have left. The replicas that the metadata shows to be complete count.
    pub fn require_progress_without(&mut self, absent: usize) {
        // The voters of a dynamic quorum may be changing.
        if absent < self.options.controllers
            && !matches!(self.options.kind, SimulatedQuorumKind::Static)
        {
            return;
        }
        self.kept_down.insert(absent);
        self.follow_quorum();
        self.end_faults();
        self.run_until(|cluster| {
            cluster.present_partitions().all(|it| {
                let running = it.committed.candidates().filter(|id| *id != id_of(absent));
                // After unclean starts, two candidates are compared if there are two.
                let compared = it.committed.candidates().count().min(2);
                it.acknowledged > 0
                    || running.count() < cluster.options.min_insync_replicas.max(compared)
            })
        });
    }

    /// All nodes of a cluster that is in sync are killed at once, or stopped in a random order under load. All but
    /// `absent` return, and every partition must take writes, whatever the metadata shows.
    pub fn require_progress_after_outage(&mut self, absent: usize, rng: &mut Rng) {
        let is_spare = self.has_majority_without(absent)
            && self.present_partitions().all(|it| {
                it.committed
                    .assigned
                    .iter()
                    .filter(|id| **id != id_of(absent))
                    .count()
                    >= self.options.min_insync_replicas
            });
        let mut running = Vec::from_iter(0..self.processes.len());
        // With a minimum of one, the last to stop would commit alone.
        let is_orderly = self.options.min_insync_replicas > 1 && rng.one_in(2);
        while !running.is_empty() {
            let node = running.swap_remove(rng.below(running.len()));
            let is_broker = self.options.brokers.contains(&node);
            if is_orderly && is_broker {
                self.stop(node);
            } else {
                self.kill(node);
                match rng.below(3_usize) {
                    0 if is_broker => self.restore(node),
                    1 => self.lose_unflushed(node, i64::MAX),
                    _ => {}
                }
            }
            self.kept_down.insert(node);
        }
        // A connection does not outlast both of its processes, so late heartbeats must not arrive after the start.
        self.run_for(10_000);
        self.kept_down.retain(|it| *it == absent && is_spare);
        self.end_faults();
        self.run_until(|cluster| cluster.present_partitions().all(|it| it.acknowledged > 0));
        self.seen
            .extend(is_spare.then_some(KraftCoverage::ResumedWithoutReplica));
    }

    pub fn has_majority_without(&self, absent: usize) -> bool {
        let leader = self.quorum.leader().expect("it has converged");
        let voters = self.quorum.replica(leader).voters();
        voters.len() > 2 || voters.iter().all(|it| it.key.id != id_of(absent))
    }

    /// Without a quorum, the controlled shutdown times out.
    fn stop(&mut self, node: usize) {
        self.run_until(|it| it.processes[node].is_some());
        self.shut_down(node);
        let end_ms = self.quorum.now_ms + 1500;
        self.run_until(|it| it.processes[node].is_none() || it.quorum.now_ms >= end_ms);
        if self.processes[node].is_some() {
            self.close(node);
        }
    }
}
