//! Shows: a quorum of chiplog's controllers keeps metadata and records when its leader or all its nodes are killed.
//! A voter catches up from a snapshot, and a voter with a new disk takes the place of its former self.

use std::fs;
use std::path::Path;

use chiplog_tests::batch::FetchedBatch;
use chiplog_tests::cluster::{
    BrokerKind, Cluster, KraftQuorumOptions, KraftRoles, KraftVoterSource, POLL, stored_batches,
};
use chiplog_tests::records::{count_missing, write};
use chiplog_tests::state::{SOON, reach_in_steps};
use rustix::process::Signal;

use super::voter_commands::{self, identity, wait_for_voters};

const RECORDS: usize = 10;

#[test]
fn combined_nodes_survive_kills_of_the_leader_and_of_all() {
    let mut cluster = start_combined(KraftVoterSource::Static);
    let active = cluster.active_controller();
    let (second, third) = (active % 3 + 1, (active + 1) % 3 + 1);
    cluster.create_topic_on("t", &[active, second, third], 2);
    write(&cluster[active], "t", 0..RECORDS);

    cluster[active].kill();
    cluster.wait_for_isr(&[second, third], "t", second, &[second, third]);
    write(&cluster[second], "t", RECORDS..2 * RECORDS);
    cluster
        .run(
            third,
            "topics --create --topic later --replication-factor 2",
        )
        .succeeded();
    cluster[active].start_again();
    cluster.wait_until_settled();

    cluster.stop_all_by(Signal::KILL);
    cluster.start_all_again();
    cluster.create_topic("last", 1);
    cluster.wait_until_settled();
    cluster.wait_until_all_say("all topics exist", |it| it.partitions.len() == 3);
    assert_eq!(count_missing(&cluster[active], "t", 2 * RECORDS), 0);
    cluster.assert_logs_of_voters_are_equal();
}

#[test]
fn a_voter_catches_up_from_a_snapshot() {
    let quorum =
        KraftQuorumOptions::three_of_chiplog(KraftRoles::Separate, KraftVoterSource::Static);
    assert_first_voter_catches_up(quorum);
}

/// Controller 101 is down until the others have deleted the records that it needs, and then becomes the leader.
pub fn assert_first_voter_catches_up(quorum: KraftQuorumOptions) -> Cluster {
    let quorum = KraftQuorumOptions {
        properties: "metadata.log.max.record.bytes.between.snapshots=2048\n\
                     metadata.log.segment.ms=100\n\
                     metadata.max.retention.bytes=1\n"
            .into(),
        ..quorum
    };
    let mut cluster = Cluster::start(super::under(quorum, BrokerKind::Chiplog.with_ids([1])));
    let late = 101;
    super::move_lead_to(&mut cluster, 102);
    cluster.quorum_mut()[late].kill();
    let end = base_offsets(&cluster.quorum().metadata_log(late))
        .pop()
        .unwrap_or(0);

    let mut topics = 0;
    reach_in_steps(
        POLL,
        "the leader deletes what the voter needs",
        SOON,
        || {
            topics += 1;
            let create = format!("topics --create --topic t-{topics} --partitions 1");
            cluster.run(1, &create).succeeded();
            let kept = base_offsets(&cluster.quorum().metadata_log(cluster.active_controller()));
            kept.first().filter(|first| **first > end + 20).map(drop)
        },
    );
    cluster.quorum_mut().start_again();
    cluster.assert_logs_of_voters_are_equal();
    assert!(base_offsets(&cluster.quorum().metadata_log(late))[0] > end);

    // As the leader it refuses a topic that it knows only from the snapshot.
    super::move_lead_to(&mut cluster, late);
    let refused = cluster.run(1, "topics --create --topic t-1");
    assert!(refused.output.contains("already exists"), "{refused:?}");
    cluster
}

#[test]
fn a_voter_with_a_new_disk_is_replaced() {
    let mut cluster = start_combined(KraftVoterSource::Dynamic);
    let active = cluster.active_controller();
    let (failed, third) = (active % 3 + 1, (active + 1) % 3 + 1);
    cluster.create_topic_on("t", &[active, failed, third], 2);
    write(&cluster[active], "t", 0..RECORDS);

    let old_directory = identity(&cluster[failed], "directory.id");
    cluster[failed].kill();
    fs::remove_dir_all(cluster[failed].log_directory()).unwrap();
    let cluster_id = format!("--cluster-id={}", cluster.quorum().cluster_id());
    cluster[failed].format_again_with(&[&cluster_id, "--no-initial-controllers"]);
    cluster[failed].start_again();
    voter_commands::remove(&cluster[active], failed, &old_directory).succeeded();
    voter_commands::add(&cluster[active], &cluster[failed]);
    wait_for_voters(&cluster[third], &[&cluster[1], &cluster[2], &cluster[3]]);
    cluster.wait_until_settled();
    cluster.assert_logs_of_voters_are_equal();

    // The next leader needs the new voter's vote.
    cluster[active].kill();
    cluster.wait_for_isr(&[failed, third], "t", failed, &[failed, third]);
    assert_eq!(count_missing(&cluster[failed], "t", RECORDS), 0);
}

fn start_combined(voters: KraftVoterSource) -> Cluster {
    let quorum = KraftQuorumOptions {
        properties: "broker.session.timeout.ms=3000\n".into(),
        ..KraftQuorumOptions::three_of_chiplog(KraftRoles::Combined, voters)
    };
    super::start_replicated(quorum, [BrokerKind::Chiplog; 3])
}

fn base_offsets(log: &Path) -> Vec<i64> {
    let bytes = stored_batches(log).concat();
    FetchedBatch::all(&bytes)
        .map(|it| it.base_offset())
        .collect()
}
