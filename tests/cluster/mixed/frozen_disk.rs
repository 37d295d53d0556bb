//! Shows: a broker with a frozen disk gives up the partitions on it, keeps all others in sync, and still follows
//! the controller. After the thaw it is in sync again.

use std::io;

use chiplog_tests::cluster::{BrokerKind, Cluster, POLL};
use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::raw::{PRODUCE, batch, end_offset, produce, produce_to};
use chiplog_tests::state::{SOON, reach_in_steps};

const NOT_LEADER_OR_FOLLOWER: i16 = 6;

/// Broker 2 has its first log directory on the disk.
fn start(disk: &LoopDisk, lag_ms: &str) -> Cluster {
    crate::start([BrokerKind::Chiplog; 3], |id, setup| {
        let setup = setup.set("replica.lag.time.max.ms", lag_ms);
        match id {
            2 => setup.set("log.dirs", &disk.log_dirs()),
            _ => setup,
        }
    })
}

#[test]
fn a_frozen_disk_costs_only_its_own_replicas() -> io::Result<()> {
    let Some(mut disk) = LoopDisk::mount() else {
        return Ok(());
    };
    let mut cluster = start(&disk, "8000");
    let records = batch(&[b"record"]);
    let append = |cluster: &Cluster, leader, topic| {
        let mut client = cluster[leader].connect();
        let appended = produce_to(&mut client, topic, &records);
        appended
            .unwrap_or_else(|error| panic!("{topic} is not written: {error}"))
            .0
    };
    // Broker 2 uses its directories in turn.
    let topics = [
        ("frozen-led", [2, 1, 3]),
        ("healthy-led", [2, 1, 3]),
        ("frozen-followed", [3, 2, 1]),
        ("healthy-followed", [3, 2, 1]),
    ];
    for (topic, replicas) in topics {
        cluster.create_topic_on(topic, &replicas, 2);
        assert_eq!(append(&cluster, replicas[0], topic), 0);
        let log = disk.log_directory().join(format!("{topic}-0"));
        assert_eq!(log.exists(), topic.starts_with("frozen"), "{topic}");
    }

    let frozen = disk.freeze();
    let mut waiting = cluster[2].connect();
    let sent = waiting.send(PRODUCE, 7, &produce("frozen-led", -1, &records))?;
    let mut client = cluster[3].connect();
    client.try_ask(PRODUCE, 7, &produce("frozen-followed", 1, &records))?;
    reach_in_steps(POLL, "the frozen replicas are not in sync", SOON, || {
        assert_eq!(append(&cluster, 2, "healthy-led"), 0);
        assert_eq!(append(&cluster, 3, "healthy-followed"), 0);
        let described = cluster[1].describe()?;
        let has_it = |topic| {
            described
                .first_of(topic)
                .is_some_and(|it| it.in_sync.contains(&2))
        };
        assert!(
            has_it("healthy-led") && has_it("healthy-followed"),
            "{described:?}"
        );
        (!has_it("frozen-led") && !has_it("frozen-followed")).then_some(())
    });
    let mut response = waiting.receive_response(sent)?;
    let _ = (
        response.i32(),
        response.string(),
        response.i32(),
        response.i32(),
    );
    assert_eq!(response.i16(), NOT_LEADER_OR_FOLLOWER);
    cluster.wait_until_all_say("broker 1 leads", |it| it.leader("frozen-led", 0) == Some(1));
    assert_eq!(append(&cluster, 1, "frozen-led"), 0);

    // A replica whose write hangs gets a new leader, and a healthy one is elected.
    cluster[3].stop();
    cluster.wait_until_others_say(3, "both have new leaders", |it| {
        it.leader("frozen-followed", 0) == Some(1) && it.leader("healthy-followed", 0) == Some(2)
    });
    assert_eq!(append(&cluster, 2, "healthy-followed"), 0);
    let output = cluster[2].output();
    assert!(
        output.contains("its write hangs, check the disk"),
        "{output}"
    );

    drop(frozen);
    cluster[3].start_again();
    cluster.wait_until_settled();
    // The append that was refused is not in the log.
    assert_eq!(append(&cluster, 2, "frozen-led"), 0);
    assert_eq!(end_offset(&mut cluster[2].connect(), "frozen-led"), 3);
    Ok(())
}

#[test]
fn a_leader_that_cannot_begin_its_next_epoch_acknowledges_nothing() -> io::Result<()> {
    let Some(mut disk) = LoopDisk::mount() else {
        return Ok(());
    };
    let mut cluster = start(&disk, "4000");
    let records = batch(&[b"record"]);
    cluster.create_topic_on("frozen", &[2, 1, 3], 1);
    let mut waiting = cluster[2].connect();
    assert_eq!(produce_to(&mut waiting, "frozen", &records)?, (0, 0));
    assert!(disk.log_directory().join("frozen-0").exists());

    let frozen = disk.freeze();
    let sent = waiting.send(PRODUCE, 7, &produce("frozen", 1, &records))?;
    cluster[2].wait_for_line(&["a write hangs"]);
    // The leader gets a new epoch when a follower stops.
    cluster[3].stop();
    let leader = &cluster[2];
    leader.wait_for_line(&["the replica cannot take its role"]);
    cluster.wait_until_others_say(3, "broker 1 leads", |it| it.leader("frozen", 0) == Some(1));
    let mut late = leader.connect();
    let sent_late = late.send(PRODUCE, 7, &produce("frozen", 1, &records))?;
    drop(frozen);
    for (client, sent) in [(&mut waiting, sent), (&mut late, sent_late)] {
        let mut response = client.receive_response(sent)?;
        let _ = (
            response.i32(),
            response.string(),
            response.i32(),
            response.i32(),
        );
        assert_eq!(response.i16(), NOT_LEADER_OR_FOLLOWER);
    }
    cluster[3].start_again();
    cluster.wait_until_settled();
    Ok(())
}
