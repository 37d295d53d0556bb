//! Consumers that read from a follower in their rack (KIP-392), with the requests that they send.

use broker::outbound::connection::SentRequest;
use protocol::batch::BatchIter;
use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use protocol::wire::Records;

use super::*;

const RACK_AWARE: [(&str, &str); 1] = [(
    "replica.selector.class",
    "org.apache.kafka.common.replica.RackAwareReplicaSelector",
)];

/// What a consumer sends with a fetch.
#[derive(Clone, Copy, Debug)]
struct Consumer {
    version: i16,
    rack: &'static str,
    epoch: i32,
    wait_max: Duration,
}

const CONSUMER: Consumer = Consumer {
    version: 12,
    rack: "",
    epoch: 1,
    wait_max: Duration::ZERO,
};

/// The response to a fetch.
#[derive(Debug, PartialEq, Eq)]
enum ConsumerFetchResult {
    /// This number of batches.
    Batches(usize),
    /// The consumer is sent to another replica.
    At(BrokerId),
    Rejected(ErrorCode),
}

/// A fetch that was sent.
struct InFlightFetch {
    asked: SentRequest,
    _link: Link,
}

impl TestNode {
    async fn fetch(&self, consumer: Consumer, offset: i64) -> ConsumerFetchResult {
        self.send_request(consumer, offset).await.response().await
    }

    /// Sends a fetch.
    async fn send_request(&self, consumer: Consumer, offset: i64) -> InFlightFetch {
        let link = self.connect().await;
        let request = FetchRequest {
            max_wait_ms: consumer.wait_max.as_millis() as i32,
            min_bytes: 1,
            rack_id: consumer.rack.into(),
            topics: vec![FetchTopic {
                topic: "t".into(),
                partitions: vec![FetchPartition {
                    current_leader_epoch: consumer.epoch,
                    fetch_offset: offset,
                    partition_max_bytes: 1 << 20,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let asked = link.send_request(ApiKey::Fetch, consumer.version, |encoder, version| {
            request.encode(encoder, version)
        });
        InFlightFetch {
            asked: asked.unwrap(),
            _link: link,
        }
    }
}

impl InFlightFetch {
    async fn response(self) -> ConsumerFetchResult {
        let received = self.asked.response(LATE).await.unwrap();
        let response = received.decode(FetchResponse::decode).unwrap();
        let data = &response.responses[0].partitions[0];
        let Some(Records::Bytes(records)) = &data.records else {
            panic!("{data:?}");
        };
        let batches = BatchIter::new(records).count();
        match (
            ErrorCode::from_code(data.error_code).unwrap(),
            data.preferred_read_replica,
        ) {
            (ErrorCode::None, -1) => ConsumerFetchResult::Batches(batches),
            (ErrorCode::None, replica) => {
                assert_eq!(batches, 0);
                assert!(data.high_watermark >= 0);
                ConsumerFetchResult::At(BrokerId(replica))
            }
            (error, _) => ConsumerFetchResult::Rejected(error),
        }
    }
}

#[test]
fn a_leader_sends_consumers_to_the_follower_in_their_rack() {
    run(async || {
        let pair = Pair::start(&RACK_AWARE).await;
        let near_two = Consumer {
            rack: "rack-2",
            wait_max: LATE,
            ..CONSUMER
        };
        pair.until_in_sync().await;
        assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
        assert_eq!(
            pair.one.fetch(near_two, 0).await,
            ConsumerFetchResult::At(TWO)
        );
        assert_eq!(
            pair.one.fetch(near_two, 1).await,
            ConsumerFetchResult::At(TWO)
        );
        let in_rack = |rack| Consumer { rack, ..CONSUMER };
        let old = Consumer {
            version: 10,
            ..CONSUMER
        };
        // The second one has no replica in this rack.
        for consumer in [
            in_rack("rack-1"),
            in_rack("rack-9"),
            in_rack("x"),
            in_rack(""),
            old,
        ] {
            let fetched = pair.one.fetch(consumer, 0).await;
            assert_eq!(fetched, ConsumerFetchResult::Batches(1), "{consumer:?}");
        }
        let out_of_range = ConsumerFetchResult::Rejected(ErrorCode::OffsetOutOfRange);
        assert_eq!(pair.one.fetch(near_two, 2).await, out_of_range);
        let fenced = Consumer {
            epoch: 0,
            ..near_two
        };
        let rejected = ConsumerFetchResult::Rejected(ErrorCode::FencedLeaderEpoch);
        assert_eq!(pair.one.fetch(fenced, 0).await, rejected);
    });
}

#[test]
fn without_a_replica_selector_a_leader_serves_consumers_of_any_rack() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
        let near_two = Consumer {
            rack: "rack-2",
            ..CONSUMER
        };
        assert_eq!(
            pair.one.fetch(near_two, 0).await,
            ConsumerFetchResult::Batches(1)
        );
    });
}

#[test]
fn a_follower_returns_what_it_knows_to_be_committed() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        for _ in 0..3 {
            assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
        }
        // It has the last record, and does not hear that it is committed.
        pair.two.shard.stop_following(&pair.two.partition());
        let committed = pair.two.partition().high_watermark().0;
        assert!((1..3).contains(&committed), "{committed}");
        let old = Consumer {
            version: 10,
            ..CONSUMER
        };
        let fenced = Consumer {
            epoch: 0,
            ..CONSUMER
        };
        let early = Consumer {
            epoch: 2,
            ..CONSUMER
        };
        let cases = [
            (
                CONSUMER,
                0,
                ConsumerFetchResult::Batches(committed as usize),
            ),
            (CONSUMER, committed, ConsumerFetchResult::Batches(0)),
            (CONSUMER, 3, ConsumerFetchResult::Batches(0)),
            (
                CONSUMER,
                4,
                ConsumerFetchResult::Rejected(ErrorCode::OffsetOutOfRange),
            ),
            (
                old,
                0,
                ConsumerFetchResult::Rejected(ErrorCode::NotLeaderOrFollower),
            ),
            (
                fenced,
                0,
                ConsumerFetchResult::Rejected(ErrorCode::FencedLeaderEpoch),
            ),
            (
                early,
                0,
                ConsumerFetchResult::Rejected(ErrorCode::UnknownLeaderEpoch),
            ),
        ];
        for (consumer, offset, expected) in cases {
            let fetched = pair.two.fetch(consumer, offset).await;
            assert_eq!(fetched, expected, "{consumer:?} {offset}");
        }
    });
}

#[test]
fn a_consumer_that_waits_at_a_follower_gets_records_and_hears_of_elections() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        let waiting = Consumer {
            wait_max: 2 * LATE,
            ..CONSUMER
        };
        let begin_wait = async |offset| {
            let fetch = pair.two.send_request(waiting, offset).await;
            until(|| Fetches::of(&pair.two.shard).waiting() == 1).await;
            fetch
        };
        let fetch = begin_wait(0).await;
        assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
        assert_eq!(fetch.response().await, ConsumerFetchResult::Batches(1));
        let fetch = begin_wait(1).await;
        pair.elect(ONE, 2).await;
        let rejected = ConsumerFetchResult::Rejected(ErrorCode::FencedLeaderEpoch);
        assert_eq!(fetch.response().await, rejected);
    });
}
