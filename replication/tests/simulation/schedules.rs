//! The known defects of Kafka's replication, each as the schedule that shows it. A schedule keeps the invariants
//! with the rules, and breaks one without the rule that it is about.

use std::any::Any;
use std::panic::{RefUnwindSafe, catch_unwind};

use protocol::ids::{BrokerId, Offset};

use crate::cluster::Cluster;
use crate::controller_interface::{ControllerKind, ProposalHandling};
use crate::fault::Fault;

pub const A: BrokerId = BrokerId(0);
pub const B: BrokerId = BrokerId(1);
pub const C: BrokerId = BrokerId(2);

/// What is broken without the rule.
pub const LOSS: &str = "can be elected and lacks";
const UNCOMMITTED: &str = "committed";
const STUCK: &str = "no recovery";

/// A cluster in which A leads and all replicas have one record.
pub fn started(fault: Option<Fault>, min_insync_replicas: usize) -> Cluster {
    let mut cluster = Cluster::new(ControllerKind::Model, 3, min_insync_replicas, fault);
    cluster.publish_to_all();
    cluster.write(A, false).expect("A leads");
    cluster.copy(B);
    cluster.copy(C);
    cluster.copy(B);
    cluster
}

fn play(fault: Option<Fault>, min_insync_replicas: usize, schedule: fn(&mut Cluster)) {
    let mut cluster = started(fault, min_insync_replicas);
    schedule(&mut cluster);
    cluster.recover();
}

/// Checks that a schedule needs a rule.
pub fn requires(rule: Fault, broken: &str, min_insync_replicas: usize, schedule: fn(&mut Cluster)) {
    fails_without(rule, broken, |fault| {
        play(fault, min_insync_replicas, schedule)
    });
}

/// Checks that `play` succeeds with all rules, and fails with the message `broken` without this one.
pub fn fails_without(rule: Fault, broken: &str, play: impl Fn(Option<Fault>) + RefUnwindSafe) {
    play(None);
    let outcome = catch_unwind(|| play(Some(rule)));
    let message = text(outcome.expect_err("the rule is not needed"));
    assert!(message.contains(broken), "{message}");
}

pub fn text(panic: Box<dyn Any + Send>) -> String {
    let formatted = panic.downcast::<String>().map(|text| *text);
    formatted.unwrap_or_else(|panic| panic.downcast_ref::<&str>().expect("a text").to_string())
}

#[test]
fn writes_are_acknowledged_once_they_are_committed() {
    requires(Fault::AcknowledgesUnreplicated, LOSS, 1, |cluster| {
        cluster.write(A, true).expect("A leads");
        cluster.complete_writes(A);
        cluster.check();
    });
}

/// KIP-101, KAFKA-1211: a follower restarts, cuts its log at its own old high watermark, and is elected.
#[test]
fn kip_101_followers_keep_what_is_above_their_high_watermark() {
    requires(Fault::TruncatesToHighWatermark, LOSS, 1, |cluster| {
        cluster.write(A, true).expect("A leads");
        cluster.copy(C);
        cluster.fetch_once(B);
        let lost = cluster.begin_fetch(B);
        drop(lost); // It would show B that the record is committed.
        cluster.complete_writes(A);
        cluster.elect(A);
        cluster.publish_to(B);
        cluster.elect(B);
        cluster.publish_to_all();
    });
}

/// KIP-279, KAFKA-6361, KAFKA-7415: after two fast elections the second leader has no record of its epoch, and
/// a follower has some of the one before. If the leader does not know its own epoch, the follower takes it for one
/// without epochs, and truncates to a high watermark that is behind.
#[test]
fn kafka_6361_logs_are_equal_after_two_fast_elections() {
    requires(Fault::HidesEpochStart, LOSS, 1, |cluster| {
        cluster.write(A, true).expect("A leads");
        cluster.copy(C);
        cluster.fetch_once(B);
        let lost = cluster.begin_fetch(B);
        drop(lost); // It would show B that the record is committed.
        cluster.complete_writes(A);
        cluster.write(A, false).expect("A leads");
        cluster.copy(C);
        cluster.elect(B);
        cluster.publish_to(B);
        cluster.write(B, false).expect("B leads");
        cluster.elect(C);
        cluster.publish_to(C);
    });
}

/// A has an uncommitted record where its successor B writes another one, and B cannot notice that. Either A knows
/// that its own log has no epochs, or it concludes from OFFSET_OUT_OF_RANGE that B's has none.
#[test]
fn followers_truncate_to_their_high_watermark_without_leader_epochs() {
    for old_format in [&[A, B, C][..], &[B]] {
        let mut cluster = started(None, 1);
        for broker in old_format {
            cluster.broker(*broker).log.use_old_format();
        }
        cluster.write(A, false).expect("A leads");
        cluster.elect(B);
        cluster.publish_to_all();
        cluster.write(B, false).expect("B leads");
        assert_eq!(cluster.broker(A).log.cuts(), []);
        cluster.copy(A);
        assert_eq!(cluster.broker(A).log.cuts(), [Offset(1)]);
        cluster.recover();
    }
}

/// KIP-320, KAFKA-7395: A counts what C had in an earlier epoch. Then C hears of the epoch in between, and
/// removes that while it follows B, which does not know that it has been replaced.
#[test]
fn kafka_7395_leaders_refuse_followers_of_other_epochs() {
    requires(Fault::ServesOtherEpochs, LOSS, 1, |cluster| {
        cluster.write(A, false).expect("A leads");
        cluster.fetch_once(C);
        cluster.elect(B);
        cluster.publish_to(B);
        let late = cluster.publish(C);
        cluster.end_session(B);
        cluster.publish_to(A);
        cluster.fetch_once(C);
        cluster.finish(late);
        cluster.fetch_once(C);
    });
}

/// KAFKA-7128: A leads and does not know yet that its last record is committed. B has everything up to A's high
/// watermark, but not that record.
#[test]
fn kafka_7128_replicas_join_with_everything_from_before_the_epoch() {
    requires(Fault::AdmitsBelowEpochStart, LOSS, 1, |cluster| {
        cluster.elect(C);
        cluster.publish_to_all();
        cluster.copy(A);
        cluster.take_out(B);
        cluster.write(C, true).expect("C leads");
        cluster.fetch_once(A);
        let lost = cluster.begin_fetch(A);
        drop(lost);
        assert_eq!(cluster.complete_writes(C), 1);
        cluster.elect(A);
        cluster.publish_to_all();
        let late = cluster.begin_fetch(B);
        cluster.change_isr(A);
        cluster.finish(late);
    });
}

/// C has other records where A's log begins, and the epochs of what A has deleted are unknown. B still has it, and
/// is elected.
#[test]
fn replicas_join_after_they_deleted_what_the_leader_did() {
    requires(Fault::AdmitsBeforeDeletion, LOSS, 1, |cluster| {
        cluster.elect(C);
        cluster.publish_to(C);
        cluster.write(C, false).expect("C leads");
        cluster.end_session(C);
        cluster.publish_to(A);
        cluster.publish_to(B);
        cluster.write(A, true).expect("A leads");
        cluster.copy(B);
        cluster.broker(A).delete_before(Offset(2));
        cluster.register_again(C);
        cluster.publish_to(C);
        cluster.learn_registrations(A);
        let late = cluster.begin_fetch(C);
        cluster.change_isr(A);
        cluster.elect(B);
        cluster.publish_to_all();
        cluster.fetch_once(C);
        cluster.finish(late);
    });
}

/// KAFKA-7164: C misses an election, after which the leader is the same as before.
#[test]
fn kafka_7164_followers_begin_again_in_every_epoch() {
    requires(Fault::KeepsFetchingFromSameLeader, STUCK, 1, |cluster| {
        cluster.elect(B);
        cluster.elect(A);
        cluster.publish_to_all();
    });
}

/// KAFKA-7786: the response says that the epoch is over, when the follower knows the next one already.
#[test]
fn kafka_7786_responses_of_an_earlier_epoch_are_ignored() {
    requires(Fault::UsesResponsesOfOtherEpochs, STUCK, 1, |cluster| {
        let fetch = cluster.fetch(C);
        cluster.elect(A);
        cluster.publish_to(A);
        let response = cluster.deliver(fetch.expect("C follows"));
        cluster.publish_to(C);
        cluster.finish(response);
    });
}

/// KIP-380, KAFKA-7235: A has lost its log and started again when a request for its earlier process arrives.
#[test]
fn kafka_7235_requests_to_an_earlier_process_are_refused() {
    let rule = Fault::ObeysRequestsToEarlierProcess;
    requires(rule, "two leaders", 1, |cluster| {
        let late = cluster.publish(A);
        cluster.crash(A, Offset::ZERO);
        cluster.start(A);
        cluster.finish(late);
    });
}

/// KIP-570, KAFKA-9539: the request to delete a replica arrives when the broker has a new one.
#[test]
fn kafka_9539_late_requests_do_not_stop_a_replica() {
    requires(Fault::StopsInLaterEpoch, LOSS, 1, |cluster| {
        let mut sent = cluster.reassign(C);
        let late = sent.pop();
        cluster.finish(sent.pop());
        cluster.reassign(C);
        cluster.publish_to_all();
        cluster.copy(B);
        cluster.copy(C);
        cluster.change_isr(A);
        assert!(cluster.isr().contains(&C));
        cluster.finish(late);
    });
}

/// KIP-497: A removes C, but the controller does not hear of it.
#[test]
fn kip_497_late_replicas_count_until_the_controller_has_removed_them() {
    requires(Fault::ShrinksBeforeResponse, LOSS, 1, |cluster| {
        cluster.write(A, false).expect("A leads");
        cluster.let_others_lag(A, B);
        let lost = cluster.propose(A, ProposalHandling::ByPresentController);
        assert!(lost.is_some());
        cluster.copy(B);
    });
}

/// KIP-497: the controller adds C, but A does not hear of it.
#[test]
fn kip_497_joining_replicas_count_from_the_proposal_on() {
    requires(Fault::ForgetsProposal, LOSS, 1, |cluster| {
        cluster.take_out(C);
        cluster.copy(B);
        cluster.copy(C);
        let proposal = cluster.propose(A, ProposalHandling::ByPresentController);
        let lost = cluster.deliver(proposal.expect("C may join"));
        assert!(lost.is_some() && cluster.isr().contains(&C));
        cluster.write(A, false).expect("A leads");
        cluster.let_others_lag(A, B);
    });
}

/// KAFKA-12686: A removed C, and hears of it when it leads again and C is in sync.
#[test]
fn kafka_12686_responses_from_before_an_election_change_nothing() {
    requires(Fault::AppliesLateResponse, LOSS, 1, |cluster| {
        cluster.write(A, false).expect("A leads");
        cluster.let_others_lag(A, B);
        let proposal = cluster.propose(A, ProposalHandling::ByPresentController);
        let late = cluster.deliver(proposal.expect("C is late"));
        assert_eq!(cluster.isr(), [A, B]);
        cluster.elect(B);
        cluster.publish_to_all();
        cluster.copy(A);
        cluster.copy(C);
        cluster.change_isr(B);
        assert_eq!(cluster.isr(), [A, B, C]);
        cluster.elect(A);
        cluster.publish_to_all();
        cluster.finish(late);
        cluster.write(A, false).expect("A leads");
        cluster.let_others_lag(A, B);
    });
}

/// KAFKA-13091: a write waits for C, and no fetch follows the response that removes C.
#[test]
fn kafka_13091_the_response_that_removes_a_replica_commits_records() {
    play(None, 1, |cluster| {
        cluster.write(A, true).expect("A leads");
        cluster.let_others_lag(A, B);
        assert_eq!(cluster.complete_writes(A), 0);
        cluster.change_isr(A);
        assert_eq!(cluster.complete_writes(A), 1);
    });
}

/// KAFKA-14144: the controller's response is lost, and the proposal is sent again.
#[test]
fn kafka_14144_repeated_proposals_are_recognized() {
    requires(Fault::ReordersProposal, STUCK, 1, |cluster| {
        cluster.take_out(C);
        cluster.copy(B);
        cluster.copy(C);
        let proposal = cluster.propose(A, ProposalHandling::ByPresentController);
        let lost = cluster.deliver(proposal.expect("C may join"));
        assert!(lost.is_some());
    });
}

/// KIP-841, KAFKA-13916, KAFKA-14140: C fetches once more while it shuts down. It may not join, but B may.
#[test]
fn kafka_14140_a_refused_replica_does_not_hold_others_up() {
    requires(Fault::WaitsAfterRejection, "B joins", 1, |cluster| {
        cluster.take_out(B);
        cluster.take_out(C);
        cluster.controller.on_shutdown(C);
        cluster.copy(C);
        cluster.change_isr(A);
        assert_eq!(cluster.isr(), [A]);
        cluster.copy(B);
        cluster.change_isr(A);
        assert_eq!(cluster.isr(), [A, B], "B joins");
        cluster.crash(C, Offset(i64::MAX));
    });
}

/// KAFKA-13141: B fetches after a record of its own, which A does not have.
#[test]
fn kafka_13141_a_diverging_fetch_is_no_position() {
    requires(Fault::CountsDivergingFetch, LOSS, 1, |cluster| {
        cluster.elect(B);
        cluster.publish_to(B);
        cluster.write(B, false).expect("B leads");
        cluster.elect(A);
        cluster.publish_to_all();
        cluster.write(A, false).expect("A leads");
        cluster.copy(C);
        cluster.fetch_once(B);
    });
}

/// KAFKA-14704: the same, when A has committed other records at these offsets.
#[test]
fn kafka_14704_records_to_remove_are_not_committed() {
    requires(Fault::CommitsBeforeTruncation, UNCOMMITTED, 1, |cluster| {
        cluster.elect(B);
        cluster.publish_to(B);
        cluster.write(B, false).expect("B leads");
        cluster.end_session(B);
        cluster.publish_to(A);
        cluster.publish_to(C);
        cluster.write(A, false).expect("A leads");
        cluster.copy(C);
        cluster.register_again(B);
        cluster.publish_to_all();
        cluster.fetch_once(B);
    });
}

/// KAFKA-18723: A has decided on a response to C. Before it is sent, A follows B, and has B's records there.
#[test]
fn kafka_18723_records_of_a_later_epoch_are_dropped() {
    requires(Fault::AppendsLaterEpochs, LOSS, 1, |cluster| {
        cluster.write(A, false).expect("A leads");
        cluster.copy(C);
        cluster.write(A, false).expect("A leads");
        let response = cluster.begin_fetch(C);
        cluster.elect(B);
        cluster.publish_to(B);
        cluster.write(B, false).expect("B leads");
        cluster.write(B, false).expect("B leads");
        cluster.publish_to(A);
        cluster.copy(A);
        cluster.finish(response);
        cluster.publish_to(C);
        cluster.copy(C);
    });
}

/// The same if B's records are older than C's epoch, so that C cannot recognize them: B wrote them before A was
/// elected, and did not hear of A. Kafka 3.9 has this defect.
#[test]
fn responses_do_not_contain_records_that_replaced_others() {
    requires(Fault::SendsReplacedRecords, LOSS, 1, |cluster| {
        cluster.elect(B);
        cluster.publish_to(B);
        cluster.write(B, false).expect("B leads");
        cluster.write(B, false).expect("B leads");
        cluster.elect(A);
        cluster.publish_to(A);
        cluster.publish_to(C);
        cluster.write(A, false).expect("A leads");
        cluster.copy(C);
        cluster.write(A, false).expect("A leads");
        let response = cluster.begin_fetch(C);
        cluster.elect(B);
        cluster.publish_to(B);
        cluster.publish_to(A);
        cluster.copy(A);
        cluster.finish(response);
        cluster.publish_to(C);
        cluster.copy(C);
    });
}

/// KAFKA-9807, KAFKA-9835: the log grows while a consumer's response is read.
#[test]
fn kafka_9807_consumers_read_up_to_one_high_watermark() {
    requires(Fault::ReadsUncommitted, UNCOMMITTED, 1, |cluster| {
        let response = cluster.read(A, Offset::ZERO, 4);
        cluster.write(A, false).expect("A leads");
        cluster.finish(response);
    });
}

/// KAFKA-15583: A is alone in sync, and may lose what only A has. B has all that was committed before.
#[test]
fn kafka_15583_nothing_is_committed_below_min_insync_replicas() {
    requires(Fault::CommitsBelowMinInsync, LOSS, 2, |cluster| {
        cluster.end_session(C);
        cluster.end_session(B);
        cluster.publish_to(A);
        cluster.write(A, false).expect("A leads");
        cluster.check();
        cluster.crash(A, Offset(1));
        cluster.end_session(A);
        cluster.register_again(B);
    });
}

/// KAFKA-14154: A removes C. Its request reaches an earlier controller, which does not know that C has joined
/// again since A removed it before, and says that this is done.
#[test]
fn kafka_14154_controllers_that_know_less_are_not_believed() {
    requires(Fault::TrustsEarlierController, LOSS, 1, |cluster| {
        cluster.write(A, false).expect("A leads");
        cluster.let_others_lag(A, B);
        cluster.change_isr(A);
        assert_eq!(cluster.isr(), [A, B]);
        cluster.controller.fail_over();
        cluster.elect(B);
        cluster.publish_to_all();
        cluster.copy(A);
        cluster.copy(C);
        cluster.change_isr(B);
        assert_eq!(cluster.isr(), [A, B, C]);
        cluster.elect(A);
        cluster.publish_to_all();
        cluster.write(A, false).expect("A leads");
        cluster.let_others_lag(A, B);
        let proposal = cluster.propose(A, ProposalHandling::ByEarlierController);
        cluster.finish(proposal);
        cluster.copy(B);
    });
}

/// KAFKA-10301: B begins to lead, and has no followers for a moment.
#[test]
fn kafka_10301_followers_are_replaced_in_one_step() {
    requires(Fault::RemovesFollowersFirst, LOSS, 1, |cluster| {
        cluster.write(A, false).expect("A leads");
        cluster.copy(B);
        cluster.elect(B);
        cluster.publish_to(B);
    });
}

/// KIP-903: the proposal to add B arrives when B has lost its disk.
#[test]
fn kip_903_a_replica_joins_only_with_the_log_that_it_had() {
    requires(Fault::IgnoresRegistrations, LOSS, 1, |cluster| {
        cluster.take_out(B);
        cluster.copy(B);
        let late = cluster.propose(A, ProposalHandling::ByPresentController);
        assert!(late.is_some());
        cluster.crash(B, Offset::ZERO);
        cluster.start(B);
        cluster.finish(late);
    });
}

/// ZooKeeper's response to the controller's write is lost, so that a Kafka controller rejects the change for ever.
#[test]
fn a_leader_makes_the_controller_read_a_state_that_it_missed() {
    play(None, 1, |cluster| {
        cluster.take_out(C);
        cluster.copy(B);
        cluster.copy(C);
        let proposal = cluster.propose(A, ProposalHandling::ZkResponseLost);
        cluster.finish(proposal);
        assert_eq!(cluster.isr(), [A, B, C]);
        cluster.write(A, true).expect("A leads");
    });
}
