//! Single cases by name. Nodes 0 to 2 are the controllers. Partition 0 is on the brokers 3, 4 and 5, and partition 1 on
//! 4, 5 and 6; the first of them leads.

use protocol::ids::{BrokerId, Offset};
use replication::Leader;

use super::active_controller::{KraftRequest, SESSION_MS};
use super::cluster::{KraftCluster, KraftClusterOptions, KraftCoverage, TOPIC, id_of};
use super::metadata::KraftMetadataReader;
use super::network::KraftMessage;
use super::quorum::cluster::SimulatedQuorumKind;
use crate::controller_interface::PartitionState;

const LEADER: usize = 3;
const SECOND: usize = 4;
const THIRD: usize = 5;

pub fn formatted_cluster() -> KraftCluster {
    let options = KraftClusterOptions {
        kind: SimulatedQuorumKind::Static,
        voters: 3,
        controllers: 3,
        brokers: 3..7,
        min_insync_replicas: 2,
        batch_records_max: 1,
        has_elr: false,
    };
    KraftCluster::new(1, options)
}

fn running_cluster() -> KraftCluster {
    let mut cluster = formatted_cluster();
    cluster.run_until(|it| it.committed().brokers().filter(|it| !it.fenced).count() == 4);
    cluster.converge();
    cluster.await_acknowledgements();
    cluster
}

/// The third replica has restarted and caught up, and the proposal to let it join is held.
fn cluster_with_a_proposal() -> KraftCluster {
    let mut cluster = running_cluster();
    cluster.remove_from_isr(THIRD);
    cluster.network.holds = Some(|it| it.proposal().is_some());
    cluster.start_after(THIRD, 0);
    cluster.run_until(|it| it.network.held.iter().any(|it| it.from == LEADER));
    cluster.network.held.retain(|it| it.from == LEADER);
    cluster.seen.clear();
    cluster
}

fn is_proposal_response(message: &KraftMessage) -> bool {
    matches!(
        message,
        KraftMessage::Response(_, KraftRequest::AlterPartition(..), _)
    )
}

impl KraftCluster {
    /// The committed state of partition 0.
    fn state(&self) -> &PartitionState {
        &self
            .present_partitions()
            .next()
            .expect("the topic exists")
            .committed
    }

    fn leader_state(&self) -> &Leader {
        self.partitions[0].replicas[LEADER]
            .leader()
            .expect("it leads")
    }

    fn is_fenced(&self, node: usize) -> bool {
        self.committed()
            .broker(id_of(node))
            .expect("it has registered")
            .fenced
    }

    fn await_acknowledgements(&mut self) {
        let before = self.partitions[0].acknowledged;
        self.run_until(|it| it.partitions[0].acknowledged >= before + 5);
    }

    fn await_event(&mut self, event: KraftCoverage) {
        self.run_until(|it| it.seen.contains(&event));
    }

    fn remove_from_isr(&mut self, node: usize) {
        self.kill(node);
        self.run_until(|it| it.is_fenced(node) && !it.leader_state().isr().contains(&id_of(node)));
    }

    fn stop_installing(&mut self, node: usize) {
        self.broker(node).installs_from_ms = u64::MAX;
    }

    fn reassign(&mut self, replicas: [usize; 3]) {
        self.operate(KraftRequest::Reassign(0, Some(replicas.map(id_of).into())));
    }

    fn replace_topic(&mut self) {
        self.operate(KraftRequest::DeleteTopic);
        self.operate(KraftRequest::CreateTopic);
        self.run_until(|it| it.partitions.len() == 4);
    }

    /// Kills the active controller when only the first batch of a decision is on another voter. Returns when the next
    /// leader has committed that batch.
    fn interrupt_next_decision(&mut self) {
        self.quorum.response_units_max = 1;
        let has_several_batches = |it: &Self, node: usize| {
            let process = it.processes[node].as_ref().expect("it runs");
            let pending = process
                .controller
                .as_ref()
                .and_then(|it| it.pending.as_ref());
            pending.is_some_and(|it| it.end > process.metadata.end + 1)
        };
        self.run_until(|it| {
            it.quorum
                .leader()
                .is_some_and(|node| has_several_batches(it, node))
        });
        let leader = self.quorum.leader().unwrap();
        let start = self.process(leader).metadata.end;
        let has_first = |it: &Self, node: usize| it.quorum.replica(node).log_end().offset > start;
        self.run_until(|it| (0..3).any(|node| node != leader && has_first(it, node)));
        self.kill(leader);
        let is_active = |it: &Self, node| it.quorum.replica(node).established_epoch().is_some();
        self.run_until(|it| it.quorum.leader().is_some_and(|node| is_active(it, node)));
    }
}

#[test]
fn the_next_controller_finishes_a_fencing() {
    let mut cluster = running_cluster();
    // Without records no leader proposes to remove it.
    cluster.converge();
    cluster.write_percent = 0;
    cluster.kill(SECOND);
    cluster.interrupt_next_decision();
    assert!(!cluster.state().isr.contains(&id_of(SECOND)) && !cluster.is_fenced(SECOND));
    assert_eq!(cluster.partitions[1].committed.leader, Some(id_of(SECOND)));
    cluster.run_until(|it| it.is_fenced(SECOND));
    assert_eq!(cluster.partitions[1].committed.leader, Some(id_of(THIRD)));
    cluster.converge();
}

#[test]
fn the_next_controller_aborts_the_first_transaction() {
    let mut cluster = formatted_cluster();
    cluster.interrupt_next_decision();
    assert!(cluster.seen.contains(&KraftCoverage::TransactionAborted));
    assert_eq!(cluster.committed().features().count(), 0);
    cluster.converge();
}

#[test]
fn the_next_controller_finishes_a_controlled_shutdown() {
    let mut cluster = running_cluster();
    cluster.shut_down(SECOND);
    cluster.interrupt_next_decision();
    assert!(
        cluster
            .committed()
            .broker(id_of(SECOND))
            .unwrap()
            .in_controlled_shutdown
    );
    assert_eq!(cluster.partitions[1].committed.leader, Some(id_of(SECOND)));
    cluster.await_event(KraftCoverage::ControlledShutdown);
    assert_eq!(cluster.partitions[1].committed.leader, Some(id_of(THIRD)));
    assert!(
        !cluster
            .seen
            .iter()
            .any(|it| matches!(it, KraftCoverage::Fenced(_)))
    );
    cluster.converge();
}

#[test]
fn a_former_leader_whose_metadata_stands_still_commits_nothing() {
    let mut cluster = running_cluster();
    cluster.stop_installing(LEADER);
    cluster.reassign([SECOND, LEADER, THIRD]);
    cluster.operate(KraftRequest::ElectPreferred);
    cluster.run_until(|it| it.partitions[0].replicas[SECOND].leader().is_some());
    let committed = cluster.leader_state().high_watermark();
    cluster.await_acknowledgements();
    cluster.run_for(2 * SESSION_MS);
    assert!(!cluster.is_fenced(LEADER));
    assert!(cluster.leader_state().log_end() > committed);
    assert_eq!(cluster.leader_state().high_watermark(), committed);
    cluster.converge();
    assert!(cluster.seen.contains(&KraftCoverage::Truncated));
}

#[test]
fn a_leader_without_heartbeats_follows_and_stays_out_of_the_isr() {
    let mut cluster = running_cluster();
    let broker = cluster.broker(LEADER);
    (broker.call, broker.request_due_ms) = (None, u64::MAX);
    cluster.run_until(|it| it.is_fenced(LEADER));
    cluster.await_acknowledgements();
    assert!(cluster.partitions[0].replicas[LEADER].leader().is_none());
    assert_eq!(cluster.state().isr, [SECOND, THIRD].map(id_of));
    cluster.converge();
}

#[test]
fn an_image_that_is_older_than_a_response_does_not_change_the_isr() {
    let mut cluster = cluster_with_a_proposal();
    cluster.stop_installing(LEADER);
    cluster.release_held();
    cluster.run_until(|it| it.leader_state().isr().len() == 3);
    cluster.run_for(1000);
    let reader = &cluster.process(LEADER).metadata;
    let older = KraftMetadataReader {
        replayer: reader.replayer.clone(),
        end: reader.end,
    };
    cluster.quorum.network.cuts.insert((THIRD, LEADER));
    cluster.run_until(|it| it.leader_state().isr().len() == 2);
    let newest = std::mem::replace(&mut cluster.process(LEADER).metadata, older);
    cluster.broker(LEADER).installs_from_ms = 0;
    cluster.install_image(LEADER);
    let installed = cluster.broker(LEADER).installed.clone().unwrap();
    assert_eq!(
        installed
            .topic(TOPIC)
            .unwrap()
            .partitions
            .values()
            .next()
            .unwrap()
            .isr
            .len(),
        3
    );
    assert_eq!(cluster.leader_state().isr(), [LEADER, SECOND].map(id_of));
    cluster.process(LEADER).metadata = newest;
    cluster.converge();
}

#[test]
fn a_response_that_is_older_than_an_image_does_not_change_the_isr() {
    let mut cluster = cluster_with_a_proposal();
    cluster.release_held();
    cluster.network.holds = Some(is_proposal_response);
    cluster.run_until(|it| it.leader_state().isr().len() == 3);
    cluster.remove_from_isr(THIRD);
    cluster.release_held();
    cluster.run_for(1);
    assert_eq!(cluster.leader_state().isr(), [LEADER, SECOND].map(id_of));
    cluster.converge();
}

#[test]
fn the_log_ends_a_proposal_whose_response_is_lost() {
    let mut cluster = cluster_with_a_proposal();
    cluster.stop_installing(LEADER);
    cluster.release_held();
    cluster.network.holds = Some(is_proposal_response);
    cluster.run_until(|it| it.network.held.iter().any(|it| it.to == LEADER));
    cluster.network.held.clear();
    cluster.release_held();
    cluster.run_until(|it| it.leader_state().isr_change().is_none());
    assert!(cluster.seen.contains(&KraftCoverage::OutdatedProposal));
    // The leader still waits for the replica, which the controller may elect.
    cluster.quorum.network.cuts.insert((THIRD, LEADER));
    cluster.run_for(SESSION_MS);
    assert_eq!(
        (
            cluster.leader_state().isr().len(),
            cluster.state().isr.len()
        ),
        (2, 3)
    );
    cluster.converge();
}

#[test]
fn a_change_of_a_directory_outdates_a_proposal() {
    let mut cluster = cluster_with_a_proposal();
    cluster.stop_installing(LEADER);
    let epoch = cluster.state().partition_epoch;
    cluster.move_to_directory(SECOND, 0, 1);
    cluster.run_until(|it| it.state().partition_epoch > epoch);
    cluster.release_held();
    cluster.run_until(|it| it.leader_state().isr_change().is_none());
    assert!(cluster.seen.contains(&KraftCoverage::OutdatedProposal));
    assert_eq!(cluster.state().isr, [LEADER, SECOND].map(id_of));
    cluster.converge();
}

/// KIP-903.
#[test]
fn a_proposal_for_a_follower_that_has_restarted_empty_is_refused() {
    let mut cluster = cluster_with_a_proposal();
    let epoch = cluster.broker(THIRD).epoch;
    cluster.kill(THIRD);
    cluster.lose_unflushed(THIRD, i64::MAX);
    assert_eq!(
        cluster.partitions[0].replicas[THIRD].log.end(),
        Offset::ZERO
    );
    cluster.quorum.network.cuts.insert((THIRD, LEADER));
    cluster.start_after(THIRD, 0);
    cluster.run_until(|it| {
        it.committed()
            .broker(id_of(THIRD))
            .is_some_and(|it| it.epoch > epoch && !it.fenced)
    });
    cluster.release_held();
    cluster.run_until(|it| it.leader_state().isr_change().is_none());
    assert!(cluster.seen.contains(&KraftCoverage::IneligibleReplica));
    assert_eq!(cluster.state().isr, [LEADER, SECOND].map(id_of));
    cluster.converge();
}

/// A fenced broker returns with the same epoch, so a request that has timed out can be valid after its repetition was
/// refused.
#[test]
fn a_late_copy_of_a_refused_proposal_is_not_accepted() {
    let mut cluster = cluster_with_a_proposal();
    let late = cluster.network.held[0].clone();
    let broker = cluster.broker(THIRD);
    (broker.call, broker.request_due_ms) = (None, u64::MAX);
    cluster.quorum.network.cuts.insert((THIRD, LEADER));
    cluster.run_until(|it| it.is_fenced(THIRD));
    cluster.release_held();
    cluster.await_event(KraftCoverage::IneligibleReplica);
    cluster.await_acknowledgements();
    cluster.broker(THIRD).request_due_ms = 0;
    cluster.run_until(|it| !it.is_fenced(THIRD));
    cluster.deliver(late);
    cluster.run_for(1000);
    assert_eq!(cluster.state().isr, [LEADER, SECOND].map(id_of));
    cluster.converge();
}

#[test]
fn a_topic_is_replaced_within_one_difference() {
    let mut cluster = running_cluster();
    cluster.stop_installing(LEADER);
    cluster.replace_topic();
    cluster.run_for(1000);
    assert!(cluster.partitions[0].replicas[LEADER].leader().is_some());
    cluster.converge();
    assert!(
        cluster.partitions[0]
            .replicas
            .iter()
            .all(|it| it.log.range().is_empty())
    );
}

#[test]
fn a_topic_is_replaced_within_one_snapshot() {
    let mut cluster = running_cluster();
    cluster.quorum.isolate(&[LEADER]);
    cluster.replace_topic();
    cluster.run_for(1000);
    (0..3).for_each(|node| cluster.write_snapshot(node, 0));
    assert!(cluster.partitions[0].replicas[LEADER].leader().is_some());
    cluster.converge();
    assert!(cluster.seen.contains(&KraftCoverage::SnapshotLoaded));
    assert!(
        cluster.partitions[0]
            .replicas
            .iter()
            .all(|it| it.log.range().is_empty())
    );
}

#[test]
fn a_replica_is_moved_away_and_back_within_one_difference() {
    let mut cluster = running_cluster();
    cluster.stop_installing(THIRD);
    move_third_away_and_back(&mut cluster);
    cluster.converge();
    assert!(!cluster.state().assigned.contains(&BrokerId(6)));
}

#[test]
fn a_replica_is_moved_away_and_back_within_one_snapshot() {
    let mut cluster = running_cluster();
    cluster.quorum.isolate(&[THIRD]);
    move_third_away_and_back(&mut cluster);
    (0..3).for_each(|node| cluster.write_snapshot(node, 0));
    cluster.converge();
    assert!(cluster.seen.contains(&KraftCoverage::SnapshotLoaded));
    assert!(!cluster.state().assigned.contains(&BrokerId(6)));
}

fn move_third_away_and_back(cluster: &mut KraftCluster) {
    cluster.reassign([LEADER, SECOND, 6]);
    cluster.run_until(|it| !it.state().assigned.contains(&id_of(THIRD)));
    cluster.reassign([LEADER, SECOND, THIRD]);
    cluster.run_until(|it| it.state().assigned.contains(&id_of(THIRD)));
    cluster.await_acknowledgements();
    assert!(!cluster.state().isr.contains(&id_of(THIRD)));
}

/// The ISR shrinks to the leader, which then loses its log and is the first to return.
fn cluster_whose_last_in_sync_replica_lost_its_log() -> KraftCluster {
    let mut cluster = running_cluster();
    cluster.remove_from_isr(THIRD);
    cluster.await_acknowledgements();
    cluster.remove_from_isr(SECOND);
    cluster.kill(LEADER);
    cluster.lose_unflushed(LEADER, i64::MAX);
    assert_eq!(
        cluster.partitions[0].replicas[LEADER].log.end(),
        Offset::ZERO
    );
    cluster.run_until(|it| it.is_fenced(LEADER));
    cluster.start_after(LEADER, 0);
    cluster.start_after(THIRD, 0);
    cluster.run_until(|it| !it.is_fenced(LEADER) && !it.is_fenced(THIRD));
    cluster.run_for(2 * SESSION_MS);
    assert_eq!(cluster.state().leader, None);
    cluster
}

/// KIP-966.
#[test]
fn an_eligible_replica_leads_after_the_last_in_sync_one_has_lost_its_tail() {
    let mut cluster = cluster_whose_last_in_sync_replica_lost_its_log();
    cluster.start_after(SECOND, 0);
    cluster.run_until(|it| it.state().leader.is_some());
    assert_eq!(cluster.state().leader, Some(id_of(SECOND)));
    cluster.converge();
}

#[test]
fn the_longest_log_leads_after_all_candidates_have_lost_power() {
    let mut cluster = cluster_whose_last_in_sync_replica_lost_its_log();
    cluster.lose_unflushed(SECOND, 0);
    cluster.start_after(SECOND, 0);
    cluster.run_until(|it| it.state().leader.is_some());
    assert_eq!(cluster.state().leader, Some(id_of(SECOND)));
    cluster.converge();
}

/// Partition 0 is being moved from the leader to broker 6, and only those two are in sync.
fn cluster_in_a_reassignment() -> KraftCluster {
    let mut cluster = running_cluster();
    cluster.remove_from_isr(THIRD);
    cluster.remove_from_isr(SECOND);
    cluster.reassign([6, SECOND, THIRD]);
    cluster.run_until(|it| it.state().isr.len() == 2);
    cluster.await_acknowledgements();
    cluster
}

#[test]
fn a_reassignment_keeps_a_replica_that_becomes_eligible() {
    let mut cluster = cluster_in_a_reassignment();
    cluster.operate(KraftRequest::ElectPreferred);
    cluster.quorum.network.cuts.insert((LEADER, 6));
    cluster.run_until(|it| it.state().isr == [BrokerId(6)]);
    assert_eq!(cluster.state().complete, [id_of(LEADER)]);
    cluster.converge();
}

#[test]
fn a_second_reassignment_keeps_an_added_replica_that_is_eligible() {
    let mut cluster = cluster_in_a_reassignment();
    cluster.remove_from_isr(6);
    cluster.reassign([LEADER, SECOND, THIRD]);
    cluster.run_until(|it| it.state().assigned[0] == id_of(LEADER));
    assert_eq!(cluster.state().complete, [BrokerId(6)]);
    cluster.converge();
}

#[test]
fn a_cancelled_reassignment_keeps_an_added_replica_until_others_are_in_sync() {
    let mut cluster = cluster_in_a_reassignment();
    for _ in 0..2 {
        cluster.operate(KraftRequest::Reassign(0, None));
        cluster.await_acknowledgements();
    }
    cluster.kill(LEADER);
    cluster.lose_unflushed(LEADER, i64::MAX);
    cluster.converge();
    assert_eq!(cluster.state().assigned, [SECOND, THIRD, LEADER].map(id_of));
}
