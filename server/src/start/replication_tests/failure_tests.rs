//! Replication of logs that are damaged, of logs that move to another log directory, and from a leader that was
//! elected a moment ago.

use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use broker::partition::OpenPartitionArgs;

use super::*;
use crate::log_dir_moves::{LogDirMoves, LogDirMovesShardRequest, RequestedLogDirMove};

const SECOND: TopicIdPartition = TopicIdPartition {
    topic_id: TOPIC,
    partition: PartitionIndex(1),
};

impl TestNode {
    /// Opens the second partition of the topic, with one replica on each node.
    fn open_second(&self, assignment: &Assignment) -> Rc<Partition> {
        let node = &self.shard.node;
        let settings = node.topic_settings(&self.shard.image(), "t");
        let name = TopicPartition::new("t", SECOND.partition);
        let config = settings.log.clone();
        let opening = OpenPartitionArgs {
            topic: "t".into(),
            key: SECOND,
            log: node.directories.create_log(&name, TOPIC, config).unwrap(),
            high_watermark: None,
            settings: &settings,
        };
        self.shard.place_on_only_shard(SECOND);
        self.shard.open_partition(opening, assignment)
    }

    fn log_file(&self) -> PathBuf {
        let partition = self.partition();
        let log = partition.log().unwrap();
        log.directory().join("00000000000000000000.log")
    }

    fn log_directory(&self) -> Uuid {
        let partition = self.partition();
        let log = partition.log().unwrap();
        self.shard.node.directories.id_of(&log)
    }

    /// The end of the copy in the other log directory.
    fn copied_to(&self) -> Option<Offset> {
        let seen = LogDirMoves::of(&self.shard).seen();
        seen.first().map(|(_, copy)| copy.end)
    }
}

#[test]
fn damaged_records_are_not_copied_and_hold_no_other_partition_up() {
    run(async || {
        let pair = Pair::start(&[]).await;
        *pair.controller.isr.borrow_mut() = vec![ONE, TWO];
        pair.two.shard.stop_following(&pair.two.partition());
        assert_eq!(
            pair.one.append(Acks::Leader, b"intact").await,
            ErrorCode::None
        );
        let mut options = fs::OpenOptions::new();
        let file = options.read(true).write(true).open(pair.one.log_file());
        let file = file.unwrap();
        let (mut intact, at) = ([0], 65);
        file.read_exact_at(&mut intact, at).unwrap();
        file.write_all_at(&[!intact[0]], at).unwrap();
        let assignment = pair.assignment(ONE, 2);
        let [_, copy] = [&pair.one, &pair.two].map(|node| node.open_second(&assignment));
        pair.elect(ONE, 2).await;
        let leader = pair.one.shard.partition(&SECOND).unwrap();
        append(&leader, Acks::All, b"other").await;
        assert_eq!(copy.log().unwrap().log_end_offset(), Offset(1));
        assert_eq!(pair.two.log_end(), Offset(0));
        file.write_all_at(&intact, at).unwrap();
        until(|| pair.two.log_end() == Offset(1)).await;
        assert_eq!(pair.one.stored(), pair.two.stored());
    });
}

#[test]
fn a_fetch_is_soon_retried_if_the_leader_does_not_know_its_epoch_yet() {
    run(async || {
        let pair = Pair::start(&[("replica.fetch.backoff.ms", "600000")]).await;
        pair.until_in_sync().await;
        let before = pair.assignment(ONE, 1);
        let [other, _] = [&pair.one, &pair.two].map(|node| node.open_second(&before));
        let next = pair.assignment(ONE, 2);
        pair.two.assign(&next).await;
        // The fetch that confirms this record names the next epoch, and is rejected for the first partition.
        assert_eq!(append(&other, Acks::All, b"other").await, ErrorCode::None);
        pair.one.assign(&next).await;
        assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
        // After a long pause the leader would have committed the record alone.
        assert_eq!(pair.two.log_end(), Offset(1));
    });
}

#[test]
fn a_log_that_is_truncated_while_it_moves_has_the_leaders_records() {
    let slow = [("replica.alter.log.dirs.io.max.bytes.per.second", "1")];
    run(async || {
        let pair = Pair::start(&slow).await;
        pair.until_in_sync().await;
        for _ in 0..10 {
            assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
        }
        pair.two.shard.stop_following(&pair.two.partition());
        for _ in 0..5 {
            pair.one.append(Acks::Leader, b"lost").await;
        }
        let shard = &pair.one.shard;
        let from = pair.one.log_directory();
        let ids = shard.node.directories.ids();
        let to = ids.into_iter().find(|id| *id != from).unwrap();
        let moves = vec![RequestedLogDirMove { key: KEY, to }];
        let begun = shard
            .send_request(METADATA_SHARD, LogDirMovesShardRequest { moves })
            .await;
        assert_eq!(begun, [ErrorCode::None]);
        // The copy has the records that the next leader does not have.
        until(|| pair.one.copied_to() == Some(Offset(15))).await;
        pair.elect(TWO, 2).await;
        for _ in 0..3 {
            assert_eq!(pair.two.append(Acks::All, b"new").await, ErrorCode::None);
        }
        let mut fast = ServerConfig::clone(&shard.live());
        fast.replica_alter_log_dirs_io_max_bytes_per_second = u64::MAX;
        shard.set_image(shard.image(), Arc::new(fast));
        until(|| pair.one.log_directory() == to).await;
        assert_eq!(pair.one.stored(), pair.two.stored());
        assert_eq!(pair.two.append(Acks::All, b"both").await, ErrorCode::None);
        assert_eq!(pair.one.stored(), pair.two.stored());
    });
}
