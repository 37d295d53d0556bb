//! Tests the responses of leaders to consumers and to other brokers.

use broker::shard_requests::fetch_records::FetchIsolation;
use broker::shard_requests::offset_lookup::{ListOffsetsShardRequest, OffsetLookup};
use broker::shard_requests::remote_reads::search::Deadline;
use engine::{ListOffsetsQuery, TimestampAndOffset};
use protocol::ids::TimestampMs;

use super::session_tests::{Fetched, Session, from};
use super::*;

impl TestNode {
    async fn find(&self, query: ListOffsetsQuery) -> Result<Option<TimestampAndOffset>, ErrorCode> {
        let shard_request = ListOffsetsShardRequest {
            partitions: vec![OffsetLookup {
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
    async fn read(&self, broker: Option<BrokerId>, epoch: i32, offset: i64) -> Fetched {
        let mut session = Session::open(self, broker).await;
        // Consumers of later versions may read from followers.
        (session.leader_epoch, session.version) = (epoch, 10);
        session.fetch(&[from(0, offset)]).await.remove(0)
    }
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
        assert_eq!((read.error, read.batches), (ErrorCode::None, 0));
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
