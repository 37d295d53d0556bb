//! Shows: a voter that returns with an empty disk or from a backup is reported and elects no leader that lacks
//! metadata, wrong settings of voters are named in the log, and a controller of another cluster stops no broker.
//!
//! Each test prints what happened. `CHIPLOG_TEST_TARGET=kafka` runs them with Kafka's voters, for which a loss or a
//! missing line is printed and is no failure.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use chiplog_tests::cluster::{
    BrokerKind, Cluster, KraftQuorumOptions, KraftRoles, KraftVoterSource, METADATA_LOG, POLL,
    stored_batches,
};
use chiplog_tests::node::Node;
use chiplog_tests::state::{SOON, reach_in_steps};

/// How a voter loses what it has acknowledged.
#[derive(Clone, Copy, Debug)]
enum VoterDiskLoss {
    Formatted,
    Restored,
    LogRemoved,
}

#[test]
fn an_empty_voter_elects_no_leader_that_lacks_metadata() {
    return_while_leader_is_down(KraftVoterSource::Static, VoterDiskLoss::Formatted);
}

mod long {
    use chiplog_tests::paths::free_port;

    use super::super::voter_commands::identity;
    use super::*;

    #[test]
    fn initial_controllers_again_elect_no_leader_that_lacks_metadata() {
        return_while_leader_is_down(KraftVoterSource::Dynamic, VoterDiskLoss::Formatted);
    }

    #[test]
    fn a_restored_voter_elects_no_leader_that_lacks_metadata() {
        return_while_leader_is_down(KraftVoterSource::Static, VoterDiskLoss::Restored);
    }

    #[test]
    fn a_voter_without_its_log_elects_no_leader_that_lacks_metadata() {
        return_while_leader_is_down(KraftVoterSource::Static, VoterDiskLoss::LogRemoved);
    }

    #[test]
    fn a_voter_keeps_the_committed_metadata_that_a_rolled_back_majority_lacks() {
        const TOPIC: &str = "committed-by-two";
        if BrokerKind::selected() == BrokerKind::Kafka {
            return; // It truncates its log.
        }
        let (mut cluster, [leader, voter, behind]) = start(KraftVoterSource::Static);
        cluster.quorum_mut()[behind].kill();
        // A snapshot of a disk does not look like a copy.
        let snapshot = back_up(&cluster.quorum()[voter]);
        fs::remove_file(snapshot.join(METADATA_LOG).join("chiplog.voter")).unwrap();
        cluster.create_topic_on(TOPIC, &[1], 1);
        cluster[1].kill();
        let quorum = cluster.quorum_mut();
        quorum[voter].kill();
        quorum[leader].stop();
        put_back(&snapshot, &quorum[voter]);
        let (kept, end) = (quorum.metadata_log(leader), metadata_bytes(&quorum[behind]));
        let committed = stored_batches(&kept);
        quorum[behind].start_again();
        quorum[voter].start_again();
        reach_in_steps(POLL, "the shorter logs elect a leader", SOON, || {
            let logs = [behind, voter].map(|id| metadata_bytes(&quorum[id]));
            (logs[0] == logs[1] && logs[0] != end).then_some(())
        });
        quorum[leader].spawn_again();
        quorum[leader].wait_for_line(&["refusing the metadata log"]);
        let has_topic =
            |batch: &&Vec<u8>| batch.windows(TOPIC.len()).any(|it| it == TOPIC.as_bytes());
        assert!(stored_batches(&kept).contains(committed.iter().find(has_topic).unwrap()));
    }

    #[test]
    fn voters_without_any_log_begin_no_empty_cluster() {
        let (mut cluster, voters) = start(KraftVoterSource::Static);
        let quorum = cluster.quorum_mut();
        for id in voters {
            quorum[id].stop();
            fs::remove_dir_all(quorum.metadata_log(id)).unwrap();
        }
        for id in voters {
            quorum[id].spawn_again();
        }
        expect_line(&quorum[voters[0]], "no voter has a metadata log");
    }

    #[test]
    fn the_leader_reports_a_voter_that_lost_records() {
        let (mut cluster, [leader, voter, _]) = start(KraftVoterSource::Static);
        let backup = back_up(&cluster.quorum()[voter]);
        cluster.quorum_mut()[voter].kill();
        cluster.quorum_mut().start_again();
        for loss in [VoterDiskLoss::Restored, VoterDiskLoss::Formatted] {
            for n in 0..3 {
                cluster.create_topic_on(&format!("{loss:?}-{n}"), &[1], 1);
                cluster.assert_logs_of_voters_are_equal();
            }
            lose_disk(&mut cluster.quorum_mut()[voter], loss, &backup);
            cluster.quorum_mut().start_again();
            cluster.assert_logs_of_voters_are_equal();
            println!("{:?}: a {loss:?} voter catches up", BrokerKind::selected());
        }
        let line = format!("the voter {voter} has lost metadata records");
        expect_line(&cluster.quorum()[leader], &line);
    }

    #[test]
    fn an_empty_voter_votes_once_its_log_is_accepted() {
        if BrokerKind::selected() == BrokerKind::Kafka {
            return; // It votes at once.
        }
        let (mut cluster, [leader, voter, _]) = start(KraftVoterSource::Static);
        cluster.quorum_mut()[leader].kill();
        let node = &mut cluster.quorum_mut()[voter];
        wipe(node);
        node.format_again();
        node.start_again();
        node.wait_for_line(&["not voting", "--accept-log"]);
        node.stop();
        super::super::lost_majority::recover(node, &["--accept-log"]).succeeded();
        node.start_again();
        cluster.create_topic_on("later", &[1], 1);
    }

    #[test]
    fn voters_that_are_all_copies_elect_a_leader() {
        let (mut cluster, voters) = start(KraftVoterSource::Dynamic);
        cluster.quorum_mut().kill();
        for id in voters {
            let node = &cluster.quorum()[id];
            put_back(&back_up(node), node);
        }
        cluster.quorum_mut().start_again();
        cluster.create_topic_on("later", &[1], 1);
    }

    #[test]
    fn a_voter_with_a_new_directory_says_that_it_only_observes() {
        let (mut cluster, [_, voter, _]) = start(KraftVoterSource::Dynamic);
        let former = identity(&cluster.quorum()[voter], "directory.id");
        let cluster_id = format!("--cluster-id={}", cluster.quorum().cluster_id());
        let node = &mut cluster.quorum_mut()[voter];
        wipe(node);
        node.format_again_with(&[&cluster_id, "--no-initial-controllers"]);
        node.start_again();
        cluster.assert_logs_of_voters_are_equal();
        let line = format!("--controller-id {voter} --controller-directory-id {former}");
        expect_line(&cluster.quorum()[voter], &line);
    }

    #[test]
    fn other_static_voters_and_another_port_are_reported() {
        let (mut cluster, [leader, voter, _]) = start(KraftVoterSource::Static);
        let (key, _) = cluster.quorum().address_setting();
        let own = format!("{voter}@127.0.0.1:{}", free_port());
        let two = format!("{own},{leader}@{}", cluster.quorum().address(leader));
        let node = &mut cluster.quorum_mut()[voter];
        node.kill();
        node.set(key, &two);
        node.start_again();
        cluster.create_topic_on("later", &[1], 1);
        cluster.assert_logs_of_voters_are_equal();
        expect_line(
            &cluster.quorum()[voter],
            "the voters of the quorum have it at",
        );
        expect_line(
            &cluster.quorum()[voter],
            "has last run with [101, 102, 103]",
        );
    }

    #[test]
    fn a_controller_of_another_cluster_stops_no_broker() {
        let quorum = KraftQuorumOptions {
            kinds: vec![BrokerKind::selected()],
            ..KraftQuorumOptions::default()
        };
        let brokers = BrokerKind::Chiplog.with_ids([1]);
        let mut cluster = Cluster::start(super::super::under(quorum, brokers));
        let id = cluster.active_controller();
        let node = &mut cluster.quorum_mut()[id];
        node.kill();
        let right = back_up(node);
        wipe(node);
        node.format_again_with(&["--cluster-id", "another00000000000000A"]);
        node.start_again();
        cluster[1].wait_for_line(&["may be of another cluster"]);
        cluster[1].wait_for_line(&["INCONSISTENT_CLUSTER_ID"]);
        cluster.quorum_mut().kill();
        put_back(&right, &cluster.quorum()[id]);
        cluster.quorum_mut().start_again();
        cluster[1].wait_for_line(&["accepts heartbeats again"]);
        cluster.create_topic_on("later", &[1], 1);
    }
}

/// A topic is committed by the leader and one voter. That one loses it, and meets the third while the leader is down.
fn return_while_leader_is_down(source: KraftVoterSource, loss: VoterDiskLoss) {
    const TOPIC: &str = "committed-by-two";
    let (mut cluster, [leader, voter, behind]) = start(source);
    cluster.quorum_mut()[behind].kill();
    let backup = back_up(&cluster.quorum()[voter]);
    cluster.create_topic_on(TOPIC, &[1], 1);
    cluster[1].kill();
    let quorum = cluster.quorum_mut();
    quorum.kill();
    lose_disk(&mut quorum[voter], loss, &backup);
    quorum[behind].start_again();
    let returned_at = Instant::now();
    quorum[voter].start_again();
    // The backup may have records that the other one did not get before it was killed.
    let end = (metadata_bytes(&quorum[behind]).len()).max(metadata_bytes(&quorum[voter]).len());
    reach_in_steps(POLL, "the voters elect or abstain", SOON, || {
        let abstains = quorum[voter]
            .output()
            .contains("not voting while the voters");
        let has_leader = metadata_bytes(&quorum[voter]).len() > end;
        (abstains || has_leader).then_some(())
    });
    quorum[leader].spawn_again();
    let has_topic = |node: &Node| {
        let log = metadata_bytes(node);
        log.windows(TOPIC.len()).any(|it| it == TOPIC.as_bytes())
    };
    if BrokerKind::selected() == BrokerKind::Kafka {
        let is_kept = has_topic(&quorum[quorum.active()]);
        return println!("Kafka, {source:?}, {loss:?}: the topic is kept: {is_kept}");
    }
    if !matches!(loss, VoterDiskLoss::Formatted) {
        let absence = returned_at.elapsed();
        assert!(absence >= Duration::from_secs(8), "only {absence:?}");
    }
    reach_in_steps(POLL, "all voters have the topic", SOON, || {
        (has_topic(&quorum[voter]) && has_topic(&quorum[behind])).then_some(())
    });
    // The voter that has caught up votes like any other.
    let state = quorum.metadata_log(voter).join("chiplog.voter");
    reach_in_steps(POLL, "the voter has caught up", SOON, || {
        (fs::read_to_string(&state).ok()?.contains("complete")).then_some(())
    });
    quorum[leader].kill();
    cluster[1].start_again();
    assert!(cluster[1].describe().unwrap().first_of(TOPIC).is_some());
}

/// Starts three separate voters of the selected kind and chiplog's broker 1. Returns the voters, the leader first.
pub(super) fn start(source: KraftVoterSource) -> (Cluster, [i32; 3]) {
    let quorum = KraftQuorumOptions {
        kinds: vec![BrokerKind::selected()],
        ..KraftQuorumOptions::three_of_chiplog(KraftRoles::Separate, source)
    };
    let cluster = Cluster::start(super::under(quorum, BrokerKind::Chiplog.with_ids([1])));
    cluster.assert_logs_of_voters_are_equal();
    let (mut ids, leader) = (cluster.quorum().ids(), cluster.active_controller());
    ids.sort_by_key(|id| *id != leader);
    (cluster, ids.try_into().unwrap())
}

fn lose_disk(node: &mut Node, loss: VoterDiskLoss, backup: &Path) {
    wipe(node);
    match loss {
        VoterDiskLoss::LogRemoved => {
            put_back(backup, node);
            fs::remove_dir_all(node.log_directory().join(METADATA_LOG)).unwrap();
            fs::write(node.log_directory().join(".kafka_cleanshutdown"), "").unwrap();
        }
        VoterDiskLoss::Formatted => node.format_again(),
        VoterDiskLoss::Restored => put_back(backup, node),
    }
}

/// Ends the node, and empties its directory.
pub(super) fn wipe(node: &mut Node) {
    if node.is_running() {
        node.kill();
    }
    fs::remove_dir_all(node.log_directory()).unwrap();
    fs::create_dir(node.log_directory()).unwrap();
}

pub(super) fn back_up(node: &Node) -> PathBuf {
    let backup = node.log_directory().with_extension("backup");
    copy(&node.log_directory(), &backup);
    backup
}

pub(super) fn put_back(backup: &Path, node: &Node) {
    fs::remove_dir_all(node.log_directory()).unwrap();
    fs::rename(backup, node.log_directory()).unwrap();
}

pub(super) fn copy(from: &Path, to: &Path) {
    // It fails at a temporary file that a running node renames meanwhile, and copies the others.
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status();
    assert!(copied.is_ok() && to.is_dir());
}

pub(super) fn metadata_bytes(node: &Node) -> Vec<u8> {
    let log = node.log_directory().join(METADATA_LOG);
    match log.exists() {
        true => stored_batches(&log).concat(),
        false => Vec::new(),
    }
}

/// chiplog must log this. Of Kafka, the last warnings are printed.
fn expect_line(node: &Node, part: &str) {
    if BrokerKind::selected() == BrokerKind::Chiplog {
        return println!("{}", node.wait_for_line(&[part]));
    }
    let output = node.output();
    let warnings = output.lines().rev();
    let warnings = warnings.filter(|it| it.contains("WARN") || it.contains("ERROR"));
    println!("Kafka, in place of {part:?}:");
    let warnings = warnings.filter(|it| !it.contains("onnect"));
    warnings.take(4).for_each(|line| println!("    {line}"));
}
