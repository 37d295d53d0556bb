//! Shows: combined nodes that run out of disk space or descriptors keep running, start again, and recover by themselves.

use std::fs::{self, File};
use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use chiplog_tests::cluster::{Cluster, ClusterOptions, KraftVoterSource, POLL};
use chiplog_tests::fetched::{Isolation, fetch};
use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::raw::{batch, produce_to};
use chiplog_tests::records::{count_missing, write};
use chiplog_tests::state::{SOON, reach, reach_in_steps};
use rustix::process::Signal;

use super::combined;

const KAFKA_STORAGE_ERROR: i16 = 56;
const RECORDS: usize = 5;

#[test]
fn a_topic_that_has_filled_all_disks_can_be_deleted() {
    let Some(disks) = disks() else { return };
    let mut cluster = start_on(&disks);
    cluster.create_topic_on("large", &[1, 2, 3], 1);
    let (mut client, records) = (cluster[1].connect(), batch(&[&vec![7; 1_000_000]]));
    reach("the disk is full", 2 * SOON, || {
        (produce_to(&mut client, "large", &records).unwrap().0 == KAFKA_STORAGE_ERROR).then_some(())
    });
    cluster[1].wait_for_line(&["the disk is full"]);
    assert!(
        !fetch(&mut client, "t", 0, Isolation::ReadUncommitted, 1 << 20)
            .records
            .is_empty()
    );
    restart(&mut cluster);
    cluster.run(1, "topics --delete --topic large").succeeded();
    assert_recovers(&mut cluster);
}

#[test]
fn idle_connections_do_not_use_up_the_descriptors() {
    let mut cluster = start_with_512_files();
    let connect = |port| {
        TcpStream::connect_timeout(&([127, 0, 0, 1], port).into(), Duration::from_secs(20)).unwrap()
    };
    let _idle = Vec::from_iter((0..500).map(|_| connect(cluster[1].port())));
    cluster[1].wait_for_line(&["few descriptors are left"]);
    // An election needs files.
    let other = cluster.active_controller().max(2);
    cluster[other].stop();
    cluster[other].start_again();
    assert_recovers(&mut cluster);
}

mod long {
    use super::*;

    #[test]
    fn a_topic_with_more_partitions_than_descriptors_can_be_deleted() {
        let mut cluster = start_with_512_files();
        cluster
            .run(1, "topics --create --topic large --partitions 700")
            .succeeded();
        for node in cluster.brokers() {
            node.wait_for_line(&["Too many open files"]);
        }
        restart(&mut cluster);
        cluster.run(1, "topics --delete --topic large").succeeded();
        assert_recovers(&mut cluster);
        assert!((0..700).all(|it| {
            !cluster[1]
                .log_directory()
                .join(format!("large-{it}"))
                .exists()
        }));
    }

    #[test]
    fn metadata_changes_while_another_program_takes_all_free_space() {
        let Some(disks) = disks() else { return };
        let mut cluster = start_on(&disks);
        let paths = Vec::from_iter(
            disks
                .iter()
                .map(|it| it.log_directory().with_file_name("other")),
        );
        let files = Vec::from_iter(paths.iter().map(|it| File::create(it).unwrap()));
        for round in 0..3 {
            for mut file in &files {
                while file.write_all(&[1; 4096]).is_ok() {}
            }
            let name = "c".repeat(8000 + round);
            cluster
                .run(
                    1,
                    &format!("configs --alter --client {name} --add-config request_percentage=5"),
                )
                .succeeded();
            cluster[1].wait_for_line(&["the disk is full"]);
        }
        drop(files);
        paths.iter().for_each(|it| fs::remove_file(it).unwrap());
        assert_recovers(&mut cluster);
    }
}

fn disks() -> Option<Vec<LoopDisk>> {
    (0..3).map(|_| LoopDisk::mount()).collect()
}

fn start_on(disks: &[LoopDisk]) -> Cluster {
    start(ClusterOptions {
        adapt: &|id, setup| {
            let directory = disks[id as usize - 1].log_directory();
            setup
                .set("log.dirs", &directory.to_string_lossy())
                .set("log.segment.delete.delay.ms", "100")
        },
        ..combined(KraftVoterSource::Static)
    })
}

fn start_with_512_files() -> Cluster {
    start(ClusterOptions {
        adapt: &|_, setup| {
            setup.set("num.shards", "2").through(&[
                "sh",
                "-c",
                "ulimit -n 512 && exec \"$0\" \"$@\"",
            ])
        },
        ..combined(KraftVoterSource::Static)
    })
}

fn start(options: ClusterOptions<'_>) -> Cluster {
    let cluster = Cluster::start(options);
    cluster.create_topic_on("t", &[1, 2, 3], 2);
    write(&cluster[1], "t", 0..RECORDS);
    cluster
}

fn restart(cluster: &mut Cluster) {
    assert!(cluster.brokers_mut().all(|it| it.is_running()));
    cluster.stop_all_by(Signal::KILL);
    cluster.start_all_again();
}

fn assert_recovers(cluster: &mut Cluster) {
    reach_in_steps(POLL, "node 1 accepts connections", SOON, || {
        cluster[1].describe()
    });
    cluster.create_topic_on("later", &[1, 2, 3], 3);
    cluster.wait_until_settled();
    write(&cluster[1], "later", 0..1);
    assert_eq!(count_missing(&cluster[1], "t", RECORDS), 0);
    assert!(cluster.brokers_mut().all(|it| it.is_running()));
}
