//! Shows: in a cluster too, the only replica of a partition gives out no offset twice, and a later follower copies it.
//! A replica of several fetches what it has lost.

use std::fs;

use chiplog_tests::cluster::BrokerKind::{self, Chiplog};
use chiplog_tests::cluster::{
    Cluster, ClusterOptions, KraftQuorumOptions, KraftRoles, KraftVoterSource, MetadataService,
    stored_batches,
};
use chiplog_tests::command_line::chiplog;
use chiplog_tests::raw::{batch, produce_to, try_end_offset};
use chiplog_tests::records::{count_missing, write};
use chiplog_tests::state::{SOON, reach};
use rustix::process::Signal;

const RECORDS: usize = 10;
const SEGMENT: &str = "00000000000000000000.log";

#[test]
fn only_replicas_skip_lost_offsets_in_kraft_mode() {
    let quorum =
        KraftQuorumOptions::three_of_chiplog(KraftRoles::Combined, KraftVoterSource::Static);
    lose_ends(MetadataService::Kraft(quorum), Chiplog);
}

#[test]
fn offsets_that_all_replicas_have_lost_are_skipped() {
    let quorum =
        KraftQuorumOptions::three_of_chiplog(KraftRoles::Combined, KraftVoterSource::Static);
    let mut cluster = Cluster::start(ClusterOptions {
        metadata: MetadataService::Kraft(quorum),
        ..ClusterOptions::replicated([Chiplog; 3])
    });
    cluster.create_topic_on("t", &[1, 2, 3], 1);
    write(&cluster[1], "t", 0..RECORDS);
    cluster.stop_all_by(Signal::TERM);
    for id in 1..=3 {
        let log = cluster.log(id, "t-0");
        fs::write(
            log.join(SEGMENT),
            stored_batches(&log)[..id as usize].concat(),
        )
        .unwrap();
        // A follower may stop before it learns that the last record is committed.
        let checkpoint = log.with_file_name("replication-offset-checkpoint");
        fs::write(checkpoint, format!("0\n1\nt 0 {}\n", RECORDS - 1)).unwrap();
    }
    cluster.start_all_again();
    let leader = &cluster[cluster.leader_in_sync("t")];
    let produced = produce_to(&mut leader.connect(), "t", &batch(&[b"new"]));
    assert_eq!(produced.unwrap(), (0, RECORDS as i64));
}

mod long {
    use super::*;

    #[test]
    fn only_replicas_skip_lost_offsets_with_zookeeper_and_a_follower_of_kafka() {
        lose_ends(MetadataService::own_zookeeper(), BrokerKind::Kafka);
    }
}

fn lose_ends(metadata: MetadataService, follower: BrokerKind) {
    let mut cluster = Cluster::start(ClusterOptions {
        metadata,
        ..ClusterOptions::replicated([Chiplog, follower, Chiplog])
    });
    let topics = [("known", &[1][..]), ("unknown", &[1]), ("shared", &[1, 3])];
    for (topic, replicas) in topics {
        cluster.create_topic_on(topic, replicas, 1);
        write(&cluster[1], topic, 0..RECORDS);
    }
    assert!(cluster[1].stop().success());
    let [known, unknown, shared] = topics.map(|(topic, _)| cluster.log(1, &format!("{topic}-0")));
    for log in [&known, &unknown, &shared] {
        fs::write(log.join(SEGMENT), stored_batches(log)[..2].concat()).unwrap();
    }
    // As if it had been copied from a running node.
    fs::write(unknown.join("chiplog.journal.0123456789abcdef.0.0"), "").unwrap();
    cluster[1].start_again();
    assert_eq!(produce(&cluster, "known"), RECORDS as i64);
    cluster[1].wait_for_line(&["unknown-0", "--accept-loss"]);
    assert!(try_end_offset(&mut cluster[1].connect(), "unknown", 0).is_err());
    assert!(cluster[1].stop().success());
    let path = unknown.to_str().unwrap();
    chiplog(&["segments", "repair", path, "--accept-loss", "--execute"]).succeeded();
    cluster[1].start_again();
    assert_eq!(produce(&cluster, "unknown"), RECORDS as i64);

    let plan = tempfile::NamedTempFile::new().unwrap();
    let json = r#"{"version":1,"partitions":[{"topic":"known","partition":0,"replicas":[1,2]}]}"#;
    fs::write(&plan, json).unwrap();
    let file = plan.path().display();
    let reassign = format!("reassign-partitions --execute --reassignment-json-file {file}");
    cluster.run(1, &reassign).succeeded();
    cluster.wait_for_isr(&[1], "known", 1, &[1, 2]);
    assert_eq!(
        stored_batches(&cluster.log(2, "known-0")),
        stored_batches(&known)
    );
    reach("the replica has fetched its records again", SOON, || {
        (stored_batches(&shared).len() == RECORDS).then_some(())
    });
    cluster.wait_until_settled();
    assert_eq!(count_missing(&cluster[1], "shared", RECORDS), 0);
}

/// Returns the offset of a new record, once broker 1 leads.
fn produce(cluster: &Cluster, topic: &str) -> i64 {
    reach("a leader", SOON, || {
        try_end_offset(&mut cluster[1].connect(), topic, 0).ok()
    });
    let (error, offset) = produce_to(&mut cluster[1].connect(), topic, &batch(&[b"new"])).unwrap();
    assert_eq!(error, 0);
    offset
}
