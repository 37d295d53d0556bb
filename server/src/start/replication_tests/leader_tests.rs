//! Tests the responses of leaders to consumers and to other brokers.

use std::pin::pin;
use std::task::{Context, Waker};

use broker::shard_requests::fetch_records::{
    ClientFormats, FetchIsolation, FetchShardRequest, FetchingReplica, FirstBatch, LogReadResult,
    PartitionToFetch, ReadAttempt,
};
use broker::shard_requests::follower_fetch_sessions::{FollowerFetchShardRequest, SessionKey};
use broker::shard_requests::offset_lookup::{ListOffsetsPartitionQuery, ListOffsetsShardRequest};
use broker::shard_requests::readable_replicas::ReadableReplicas;
use broker::shard_requests::remote_reads::search::Deadline;
use engine::{ListOffsetsQuery, TimestampAndOffset};
use protocol::ids::TimestampMs;

use super::*;

impl TestNode {
    async fn find(&self, query: ListOffsetsQuery) -> Result<Option<TimestampAndOffset>, ErrorCode> {
        let shard_request = ListOffsetsShardRequest {
            partitions: vec![ListOffsetsPartitionQuery {
                key: KEY,
                current_leader_epoch: LeaderEpoch::NONE,
                query,
            }],
            isolation: FetchIsolation::ReadUncommitted,
            deadline: Deadline::new(&self.shard, 0),
        };
        let responses = self.shard.send_request(METADATA_SHARD, shard_request);
        responses.await.pop().unwrap()
    }

    /// Fetches once, as a follower or as a consumer.
    async fn read(&self, broker: Option<BrokerId>, epoch: i32, offset: i64) -> LogReadResult {
        let follower = broker.map(|broker| FetchingReplica {
            broker,
            broker_epoch: BrokerEpoch::NONE,
        });
        let shard_request = FetchShardRequest {
            partitions: vec![PartitionToFetch {
                key: KEY,
                fetch_offset: Offset(offset),
                current_leader_epoch: LeaderEpoch(epoch),
                last_fetched_epoch: LeaderEpoch::NONE,
                log_start_offset: Offset(0),
                max_bytes: 1 << 20,
            }],
            isolation: match follower {
                Some(_) => FetchIsolation::LogEnd,
                None => FetchIsolation::ReadUncommitted,
            },
            follower,
            replicas: ReadableReplicas::Leader,
            attempt: ReadAttempt::First,
            supports: ClientFormats {
                batches: true,
                zstd: true,
            },
            max_bytes: 1 << 20,
            first_batch: FirstBatch::Whole,
            watch: None,
        };
        let responses = self.shard.send_request(METADATA_SHARD, shard_request);
        responses.await.pop().unwrap()
    }
}

/// A fetch without partitions, in a session of broker 2 beside that of its fetcher.
pub(super) fn fetch_in_second_session() -> FollowerFetchShardRequest {
    FollowerFetchShardRequest {
        session: SessionKey {
            connection_shard: METADATA_SHARD,
            number: u64::MAX,
        },
        follower: FetchingReplica {
            broker: TWO,
            broker_epoch: BrokerEpoch(TWO.0.into()),
        },
        attempt: ReadAttempt::First,
        named: Vec::new(),
        forgotten: Vec::new(),
        max_bytes: 1 << 20,
        min_bytes: 0,
        watch: None,
        linger_appends: 0,
    }
}

/// Fetches in a follower's session. Returns the partitions with errors, and the size of the session.
async fn fetch_in_session(
    shard: &Rc<Shard>,
    named: &[TopicIdPartition],
    forgotten: &[TopicIdPartition],
) -> (Vec<TopicIdPartition>, usize) {
    let from_start = |key: &TopicIdPartition| PartitionToFetch {
        key: *key,
        fetch_offset: Offset(0),
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start_offset: Offset(0),
        max_bytes: 1 << 20,
    };
    let shard_request = FollowerFetchShardRequest {
        named: named.iter().map(from_start).collect(),
        forgotten: forgotten.to_vec(),
        ..fetch_in_second_session()
    };
    let response = shard.send_request(METADATA_SHARD, shard_request).await;
    let reads = response.reads.iter();
    let failed = reads.filter(|it| it.read.error != ErrorCode::None);
    (failed.map(|it| it.key).collect(), response.partitions)
}

/// Its follower would otherwise get the error with every fetch, also after another shard has got the replica.
#[test]
fn a_partition_without_an_owner_leaves_the_session_with_its_error() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        let shard = &pair.one.shard;
        let absent = TopicIdPartition::new(TOPIC, PartitionIndex(1));
        assert_eq!(
            fetch_in_session(shard, &[KEY, absent], &[]).await,
            (vec![absent], 1)
        );
        assert_eq!(fetch_in_session(shard, &[], &[]).await, (vec![], 1));

        shard.delete_partition(&KEY).await.unwrap();
        assert_eq!(fetch_in_session(shard, &[], &[]).await, (vec![KEY], 1));
        shard.release_replicas(vec![KEY]).await;
        assert_eq!(fetch_in_session(shard, &[], &[]).await, (vec![KEY], 0));
        assert_eq!(fetch_in_session(shard, &[], &[]).await, (vec![], 0));
    });
}

#[test]
fn a_follower_may_forget_a_partition_whose_closing_waits_for_a_write() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        let (shard, partition) = (&pair.one.shard, pair.one.partition());
        assert_eq!(fetch_in_session(shard, &[KEY], &[]).await, (vec![], 1));
        let mut context = Context::from_waker(Waker::noop());
        let mut appending = pin!(append(&partition, Acks::Leader, b"last"));
        let _ = appending.as_mut().poll(&mut context);
        let mut closing = pin!(shard.close_partition(&KEY));
        // A file system in memory is written at once.
        let is_waiting = closing.as_mut().poll(&mut context).is_pending();
        assert_eq!(fetch_in_session(shard, &[], &[KEY]).await, (vec![], 0));
        if is_waiting {
            closing.await;
        }
        assert_eq!(fetch_in_session(shard, &[], &[]).await, (vec![], 0));
    });
}

#[test]
fn consumers_are_not_sent_back_by_a_new_leader() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        for _ in 0..3 {
            assert_eq!(pair.one.append(Acks::All, b"read").await, ErrorCode::None);
        }
        // The second node has the records, and does not hear that the last one is committed.
        pair.two.shard.stop_following(&pair.two.partition());
        let assignment = pair.assignment(TWO, 2);
        pair.two.assign(&assignment).await;
        assert!(pair.two.partition().high_watermark() < Offset(3));
        let unknown = Some(ErrorCode::OffsetNotAvailable);
        for query in [
            ListOffsetsQuery::Latest,
            ListOffsetsQuery::At(TimestampMs(i64::MAX)),
        ] {
            assert_eq!(pair.two.find(query).await.err(), unknown);
        }
        let earliest = pair.two.find(ListOffsetsQuery::Earliest).await.unwrap();
        assert_eq!(earliest.unwrap().offset, Offset(0));
        let read = pair.two.read(None, 2, 3).await;
        assert_eq!((read.error, read.bytes()), (ErrorCode::None, 0));
        // With the other replica it knows what is committed.
        pair.one.assign(&assignment).await;
        until(|| pair.two.partition().high_watermark() == Offset(3)).await;
        let latest = pair.two.find(ListOffsetsQuery::Latest).await.unwrap();
        assert_eq!(latest.unwrap().offset, Offset(3));
    });
}

#[test]
fn refused_fetches_are_no_positions() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.two.shard.stop_following(&pair.two.partition());
        pair.one.append(Acks::Leader, b"one").await;
        let stranger = BrokerId(5);
        // The broker, the epoch that it knows, and the offset.
        let cases = [
            (stranger, 1, 1, ErrorCode::UnknownLeaderEpoch),
            (stranger, -1, 1, ErrorCode::NotLeaderOrFollower),
            (TWO, 0, 1, ErrorCode::FencedLeaderEpoch),
            (TWO, 2, 1, ErrorCode::UnknownLeaderEpoch),
            (TWO, 1, 2, ErrorCode::OffsetOutOfRange),
        ];
        for (broker, epoch, offset, error) in cases {
            let read = pair.one.read(Some(broker), epoch, offset).await;
            assert_eq!(read.error, error, "{broker} {epoch} {offset}");
            let partition = pair.one.partition();
            assert!(partition.leader().unwrap().isr_change().is_none());
        }
        assert_eq!(
            pair.two.read(None, 1, 0).await.error,
            ErrorCode::NotLeaderOrFollower
        );
        let read = pair.one.read(Some(TWO), 1, 1).await;
        assert_eq!(read.error, ErrorCode::None);
        until(|| pair.controller.isr.borrow().len() == 2).await;
    });
}
