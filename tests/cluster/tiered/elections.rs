//! Leaders change while they copy, and by unclean elections, after which the store has two branches of the log.

use chiplog_tests::cluster::Cluster;
use chiplog_tests::node::Target::{self, Chiplog};
use chiplog_tests::tiered::{self, Fault, Log, Store};

#[test]
fn a_new_leader_continues_the_copy_of_a_killed_one() {
    let store = Store::s3();
    let mut cluster = tiered::cluster(&store, 2);
    let mut log = Log::create_on(&cluster, "t", &[1, 2]);
    log.tier(&cluster[1], 1);
    store
        .proxy()
        .fail(|it| it.uploads(".rsm-manifest").then_some(Fault::StallResponse));
    log.write_segments(&cluster[1], 2);
    store.wait_until_stalled();
    cluster[1].kill();
    store.proxy().discard_and_repair();
    log.tier(&cluster[2], 1);
    log.assert_complete(&cluster[2]);
    cluster[1].start_again();
    tiered::reassign(&cluster, "t", &[1, 2]);
    log.assert_complete(&cluster[1]);
    tiered::delete(&cluster[1], "t");
    store.wait_until_deleted("t");
}

#[test]
fn the_late_upload_of_a_former_leader_changes_nothing() {
    let store = Store::s3();
    let cluster = tiered::cluster(&store, 2);
    let mut log = Log::create_on(&cluster, "t", &[1, 2]);
    let mut once = Some(Fault::StallResponse);
    store
        .proxy()
        .fail(move |it| once.take_if(|_| it.uploads(".indexes")));
    log.write_segments(&cluster[1], 1);
    store.wait_until_stalled();
    tiered::reassign(&cluster, "t", &[2, 1]);
    log.tier(&cluster[2], 1);
    store.proxy().repair();
    tiered::reassign(&cluster, "t", &[1, 2]);
    log.tier(&cluster[1], 1);
    log.assert_complete(&cluster[1]);
    tiered::delete(&cluster[1], "t");
    store.wait_until_deleted("t");
}

/// Broker 1 tiers three segments that broker 2 lacks, which then leads. Returns the log of broker 2.
/// Broker 3 keeps the metadata topic available.
pub fn elect_uncleanly(cluster: &mut Cluster, common_batches: usize) -> Log {
    let mut log = Log::create_on(cluster, "t", &[1, 2]);
    log.write(&cluster[1], common_batches);
    log.wait_until_tiered(&cluster[1]);
    cluster[2].stop();
    let mut lost = log.clone();
    lost.tier(&cluster[1], 3);
    log.next_time_ms = lost.next_time_ms;
    cluster[1].stop();
    cluster[2].start_again();
    let elect = "leader-election --election-type unclean --topic t --partition 0";
    tiered::run(&cluster[2], elect).succeeded();
    cluster.wait_for_isr(&[2], "t", 2, &[2]);
    log
}

/// The winner writes `more_batches` before the loser returns.
pub fn assert_lost_branch_is_hidden(third: Target, common_batches: usize, more_batches: usize) {
    let store = Store::directory();
    let mut cluster = tiered::cluster_of(&store, &[Chiplog, Chiplog, third], &|_, setup| setup);
    let mut log = elect_uncleanly(&mut cluster, common_batches);
    log.write(&cluster[2], more_batches);
    log.wait_until_tiered(&cluster[2]);
    log.assert_complete(&cluster[2]);
    cluster[1].start_again();
    // The former leader, and a new replica.
    for leader in [1, 3] {
        tiered::reassign(&cluster, "t", &[leader, 2]);
        log.assert_complete(&cluster[leader]);
        log.tier(&cluster[leader], 2);
        log.assert_complete(&cluster[leader]);
        log.assert_found_by_time(&cluster[leader]);
    }
    tiered::delete(&cluster[1], "t");
    store.wait_until_deleted("t");
}

#[test]
fn an_unclean_election_hides_a_longer_branch() {
    assert_lost_branch_is_hidden(Chiplog, 30, 2);
}

mod long {
    use super::*;

    #[test]
    fn an_unclean_election_hides_a_shorter_branch() {
        assert_lost_branch_is_hidden(Chiplog, 30, 85);
    }

    #[test]
    fn an_unclean_election_hides_a_branch_from_the_end_of_a_segment() {
        assert_lost_branch_is_hidden(Chiplog, 40, 25);
    }
}
