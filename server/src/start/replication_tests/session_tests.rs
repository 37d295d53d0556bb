//! Fetch sessions of consumers and followers (KIP-227), with the requests that they send.

use std::pin::pin;
use std::task::{Context, Waker};

use controller::record::RemoveTopicRecord;
use protocol::batch::BatchIter;
use protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, PartitionData,
};
use protocol::wire::Records;
use ring::event::First::{A, B};
use ring::event::first_of;

use super::*;

/// The client's end of a session. A test may set its fields between fetches.
pub(super) struct Session {
    link: Link,
    follower: Option<BrokerId>,
    id: i32,
    epoch: i32,
    pub(super) leader_epoch: i32,
    pub(super) version: i16,
    topic_id: Uuid,
    min_bytes: i32,
    max_bytes: i32,
    max_wait: Duration,
    /// For the next fetch.
    forgotten: Vec<i32>,
}

/// A partition in a response.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Fetched {
    index: i32,
    pub(super) error: ErrorCode,
    pub(super) batches: usize,
}

pub(super) fn from(partition: i32, fetch_offset: i64) -> FetchPartition {
    FetchPartition {
        partition,
        fetch_offset,
        log_start_offset: 0,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    }
}

fn batches(index: i32, batches: usize) -> Fetched {
    Fetched {
        index,
        error: ErrorCode::None,
        batches,
    }
}

fn failed(index: i32, error: ErrorCode) -> Fetched {
    Fetched {
        index,
        error,
        batches: 0,
    }
}

impl Session {
    pub(super) async fn open(node: &TestNode, follower: Option<BrokerId>) -> Session {
        Session {
            link: node.connect().await,
            follower,
            id: 0,
            epoch: 0,
            leader_epoch: -1,
            version: 13,
            topic_id: TOPIC,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_wait: Duration::ZERO,
            forgotten: Vec::new(),
        }
    }

    pub(super) async fn fetch(&mut self, named: &[FetchPartition]) -> Vec<Fetched> {
        self.try_fetch(named).await.unwrap()
    }

    async fn try_fetch(&mut self, named: &[FetchPartition]) -> Result<Vec<Fetched>, ErrorCode> {
        let in_epoch = |it: &FetchPartition| FetchPartition {
            current_leader_epoch: self.leader_epoch,
            ..it.clone()
        };
        let request = FetchRequest {
            replica_id: self.follower.map_or(-1, |it| it.0),
            session_id: self.id,
            session_epoch: self.epoch,
            max_bytes: self.max_bytes,
            min_bytes: self.min_bytes,
            max_wait_ms: self.max_wait.as_millis() as i32,
            topics: vec![FetchTopic {
                topic: "t".into(),
                topic_id: self.topic_id,
                partitions: named.iter().map(in_epoch).collect(),
            }],
            forgotten_topics_data: vec![ForgottenTopic {
                topic: "t".into(),
                topic_id: self.topic_id,
                partitions: std::mem::take(&mut self.forgotten),
            }],
            ..Default::default()
        };
        let asked = self
            .link
            .send_request(ApiKey::Fetch, self.version, |encoder, version| {
                request.encode(encoder, version)
            });
        let received = asked.unwrap().response(LATE).await.unwrap();
        let response = received.decode(FetchResponse::decode).unwrap();
        if response.error_code != 0 {
            return Err(ErrorCode::from_code(response.error_code).unwrap());
        }
        self.id = response.session_id;
        self.epoch = if self.id == 0 { 0 } else { self.epoch + 1 };
        let fetched = |data: &PartitionData<'_>| Fetched {
            index: data.partition_index,
            error: ErrorCode::from_code(data.error_code).unwrap(),
            batches: match &data.records {
                Some(Records::Bytes(records)) => {
                    BatchIter::new(records).filter(Result::is_ok).count()
                }
                _ => 0,
            },
        };
        Ok(response
            .responses
            .iter()
            .flat_map(|it| &it.partitions)
            .map(fetched)
            .collect())
    }
}

const TWO_SHARDS: [(&str, &str); 1] = [("num.shards", "2")];

async fn append_to(node: &TestNode, index: i32) {
    assert_eq!(
        append(&node.owner_of(index).1, Acks::All, b"value").await,
        ErrorCode::None
    );
}

#[test]
fn incremental_responses_contain_only_changes() {
    run(async || {
        let node = TestNode::alone(4, &TWO_SHARDS).await;
        let mut session = Session::open(&node, None).await;
        let all = [3, 0, 1, 2];
        assert_eq!(
            session.fetch(&all.map(|it| from(it, 0))).await,
            all.map(|it| batches(it, 0))
        );
        assert_eq!(session.fetch(&[]).await, []);
        for index in all {
            append_to(&node, index).await;
            assert_eq!(session.fetch(&[]).await, [batches(index, 1)]);
            assert_eq!(
                session.fetch(&[]).await,
                [batches(index, 1)],
                "the client has not moved on"
            );
            assert_eq!(session.fetch(&[from(index, 1)]).await, []);
        }
        session.forgotten = vec![1];
        append_to(&node, 1).await;
        assert_eq!(session.fetch(&[]).await, []);
        assert_eq!(session.fetch(&[from(1, 0)]).await, [batches(1, 2)]);
        session.forgotten = all.to_vec();
        assert_eq!(
            (session.fetch(&[]).await, session.id),
            (vec![], 0),
            "an empty session ends"
        );
    });
}

#[test]
fn records_on_any_shard_end_a_wait_or_prevent_it() {
    run(async || {
        let node = TestNode::alone(3, &[("num.shards", "3")]).await;
        let mut session = Session::open(&node, None).await;
        session.fetch(&[0, 1, 2].map(|it| from(it, 0))).await;
        session.max_wait = 2 * LATE;
        let mut named = Vec::new();
        for index in 0..3 {
            append_to(&node, index).await;
            assert_eq!(session.fetch(&named).await, [batches(index, 1)]);
            let append_later = async {
                until(|| Fetches::of(&node.shard).waiting() == 1).await;
                append_to(&node, index).await;
                std::future::pending::<Vec<Fetched>>().await
            };
            let (A(fetched) | B(fetched)) =
                first_of(session.fetch(&[from(index, 1)]), append_later).await;
            assert_eq!(fetched, [batches(index, 1)]);
            named = vec![from(index, 2)];
        }
        session.max_wait = Duration::from_millis(1);
        assert_eq!(session.fetch(&named).await, []);
    });
}

#[test]
fn a_wait_outlasts_the_deadline_of_one_that_has_ended_early() {
    run(async || {
        let node = TestNode::alone(1, &[]).await;
        let mut session = Session::open(&node, None).await;
        session.fetch(&[from(0, 0)]).await;
        session.max_wait = Duration::from_millis(200);
        let append_later = async {
            until(|| Fetches::of(&node.shard).waiting() == 1).await;
            append_to(&node, 0).await;
            std::future::pending::<()>().await
        };
        first_of(session.fetch(&[]), append_later).await;
        session.max_wait = Duration::from_millis(400);
        let began = ring::timer::now();
        // On a slow machine the first wait may have ended before the append.
        let end = node.owner_of(0).1.high_watermark();
        session.fetch(&[from(0, end.0)]).await;
        assert!(ring::timer::now() - began >= session.max_wait);
    });
}

#[test]
fn a_consumer_that_has_all_records_does_not_wait_for_other_shards() {
    run(async || {
        let node = TestNode::alone(2, &TWO_SHARDS).await;
        let own = i32::from(node.owner_of(0).0.id != node.shard.id);
        let mut session = Session::open(&node, None).await;
        session.fetch(&[from(0, 0), from(1, 0)]).await;
        session.max_wait = 2 * LATE;
        append_to(&node, 1 - own).await;
        assert_eq!(session.fetch(&[]).await, [batches(1 - own, 1)]);
        append_to(&node, own).await;
        assert_eq!(session.fetch(&[from(1 - own, 1)]).await, [batches(own, 1)]);
        node.are_others_paused.set(true);
        for offset in 1..4 {
            append_to(&node, own).await;
            assert_eq!(session.fetch(&[from(own, offset)]).await, [batches(own, 1)]);
        }
    });
}

/// A fetch that misses a record would wait for longer than the test.
#[test]
fn a_consumer_gets_every_record_whatever_it_takes_of_a_response() {
    const PARTITIONS: usize = 6;
    for seed in test_rng::seeds(10, 200) {
        test_rng::with_seed(seed, |seed| {
            run(async || {
                let node = TestNode::alone(PARTITIONS as i32, &[("num.shards", "3")]).await;
                let (node, mut rng) = (Rc::new(node), test_rng::Rng::scrambled(seed));
                let mut session = Session::open(&node, None).await;
                let mut named = Vec::from_iter((0..PARTITIONS as i32).map(|it| from(it, 0)));
                let (mut ends, mut offsets) = ([0; PARTITIONS], [0; PARTITIONS]);
                session.max_wait = 2 * LATE;
                for round in 0.. {
                    let least = usize::from(offsets == ends);
                    let count = if round < 100 { least + rng.below(3) } else { 0 };
                    if count == 0 && offsets == ends {
                        break;
                    }
                    for _ in 0..count {
                        let (node, index) = (node.clone(), rng.below(PARTITIONS));
                        let delay = Duration::from_micros(rng.one_of(&[0, 50, 200, 1500]));
                        ends[index] += 1;
                        ring::spawn(async move {
                            ring::timer::sleep(delay).await;
                            append_to(&node, index as i32).await;
                        });
                    }
                    if rng.one_in(10) {
                        session.max_bytes = rng.one_of(&[1, 200, 1 << 20]);
                    }
                    for fetched in session.fetch(&std::mem::take(&mut named)).await {
                        let index = fetched.index as usize;
                        assert_eq!(fetched.error, ErrorCode::None);
                        let left = usize::from(rng.one_in(8)).min(fetched.batches);
                        if fetched.batches > left {
                            offsets[index] += (fetched.batches - left) as i64;
                            named.push(from(fetched.index, offsets[index]));
                        }
                        assert!(offsets[index] <= ends[index]);
                    }
                }
            })
        });
    }
}

#[test]
fn partitions_take_turns_in_responses_with_room_for_one() {
    run(async || {
        let node = TestNode::alone(4, &TWO_SHARDS).await;
        let mut session = Session::open(&node, None).await;
        session.fetch(&[0, 1, 2, 3].map(|it| from(it, 0))).await;
        for index in 0..4 {
            append_to(&node, index).await;
        }
        session.max_bytes = 1;
        for turn in 0..8 {
            let mut fetched = session.fetch(&[]).await;
            fetched.retain(|it| it.batches > 0);
            assert_eq!(fetched, [batches(turn % 4, 1)]);
        }
    });
}

#[test]
fn pipelined_fetches_of_a_session_run_one_after_the_other() {
    run(async || {
        let node = TestNode::alone(2, &TWO_SHARDS).await;
        let mut session = Session::open(&node, None).await;
        session.fetch(&[from(0, 0), from(1, 0)]).await;
        let send = |session_epoch| {
            let request = FetchRequest {
                session_id: session.id,
                session_epoch,
                ..Default::default()
            };
            let encode = |encoder: &mut _, version| request.encode(encoder, version);
            session
                .link
                .send_request(ApiKey::Fetch, session.version, encode)
                .unwrap()
        };
        for sent in [1, 2, 3].map(send) {
            let received = sent.response(LATE).await.unwrap();
            assert_eq!(
                received.decode(FetchResponse::decode).unwrap().error_code,
                0
            );
        }
    });
}

#[test]
fn closing_a_connection_ends_its_pipelined_fetches() {
    run(async || {
        let node = TestNode::alone(1, &[]).await;
        let mut session = Session::open(&node, None).await;
        session.fetch(&[from(0, 0)]).await;
        let _sent = [1, 2].map(|session_epoch| {
            let request = FetchRequest {
                session_id: session.id,
                session_epoch,
                min_bytes: 1,
                max_wait_ms: i32::MAX,
                ..Default::default()
            };
            let encode = |encoder: &mut _, version| request.encode(encoder, version);
            (session.link)
                .send_request(ApiKey::Fetch, session.version, encode)
                .unwrap()
        });
        until(|| Fetches::of(&node.shard).waiting() == 1).await;
        node.connections.borrow()[0].close("test");
        until(|| Fetches::of(&node.shard).waiting() == 0).await;
    });
}

#[test]
fn a_waiting_fetch_holds_no_records() {
    run(async || {
        let node = TestNode::alone(1, &[]).await;
        let (mut session, named) = (Session::open(&node, None).await, [from(0, 0)]);
        session.fetch(&named).await;
        node.append(Acks::All, b"too few bytes").await;
        (session.min_bytes, session.max_wait) = (1000, LATE);
        let mut fetch = pin!(session.fetch(&named));
        let waits = until(|| Fetches::of(&node.shard).waiting() == 1);
        assert_eq!(first_of(&mut fetch, waits).await, B(()));
        let with_copy = ring::buffer::pool().in_use_bytes();
        engine::expire_copies();
        engine::expire_copies();
        assert!(ring::buffer::pool().in_use_bytes() < with_copy);
        node.append(Acks::All, &[0; 1000]).await;
        assert_eq!(fetch.await, [batches(0, 2)]);
    });
}

#[test]
fn invalid_sessions_are_refused() {
    run(async || {
        let node = TestNode::alone(1, &[]).await;
        let mut session = Session::open(&node, None).await;
        session.fetch(&[from(0, 0)]).await;
        session.epoch = 2;
        assert_eq!(
            session.try_fetch(&[]).await,
            Err(ErrorCode::InvalidFetchSessionEpoch)
        );
        (session.epoch, session.version) = (1, 12);
        assert_eq!(
            session.try_fetch(&[]).await,
            Err(ErrorCode::FetchSessionTopicIdError)
        );
        (session.version, session.follower) = (13, Some(TWO));
        assert_eq!(
            session.try_fetch(&[]).await,
            Err(ErrorCode::FetchSessionIdNotFound)
        );
        session.follower = None;
        assert_eq!(session.fetch(&[]).await, []);
        let ended = (session.id, session.epoch);
        session.epoch = -1;
        assert_eq!(session.fetch(&[from(0, 0)]).await, [batches(0, 0)]);
        (session.id, session.epoch) = ended;
        assert_eq!(
            session.try_fetch(&[]).await,
            Err(ErrorCode::FetchSessionIdNotFound)
        );
    });
}

#[test]
fn a_full_cache_evicts_only_a_smaller_session() {
    run(async || {
        let node = TestNode::alone(2, &[("max.incremental.fetch.session.cache.slots", "1")]).await;
        let (mut first, mut second) = (
            Session::open(&node, None).await,
            Session::open(&node, None).await,
        );
        first.fetch(&[from(0, 0)]).await;
        assert_eq!(
            (second.fetch(&[from(1, 0)]).await, second.id),
            (vec![batches(1, 0)], 0)
        );
        assert_eq!(first.fetch(&[]).await, []);
        second.fetch(&[from(0, 0), from(1, 0)]).await;
        assert_ne!(second.id, 0);
        assert_eq!(
            first.try_fetch(&[]).await,
            Err(ErrorCode::FetchSessionIdNotFound)
        );
    });
}

#[test]
fn an_unknown_partition_is_in_every_response_until_it_is_forgotten() {
    run(async || {
        let node = TestNode::alone(1, &[]).await;
        let mut session = Session::open(&node, None).await;
        session.fetch(&[from(0, 0)]).await;
        let cases = [
            (TOPIC, ErrorCode::UnknownTopicOrPartition),
            (Uuid([4; 16]), ErrorCode::UnknownTopicId),
        ];
        for (topic_id, error) in cases {
            session.topic_id = topic_id;
            assert_eq!(session.fetch(&[from(7, 0)]).await, [failed(7, error)]);
            assert_eq!(session.fetch(&[]).await, [failed(7, error)]);
            session.forgotten = vec![7];
            assert_eq!(session.fetch(&[]).await, []);
        }
    });
}

#[test]
fn a_partition_of_a_topic_that_is_deleted_during_a_wait_is_unknown() {
    run(async || {
        let node = TestNode::alone(1, &[]).await;
        let (shard, mut session) = (&node.shard, Session::open(&node, None).await);
        session.fetch(&[from(0, 0)]).await;
        session.max_wait = 2 * LATE;
        let delete = async {
            until(|| Fetches::of(shard).waiting() == 1).await;
            let mut image = MetadataImage::clone(&shard.image());
            let removal = RemoveTopicRecord { topic_id: TOPIC };
            image.apply(&MetadataRecord::RemoveTopic(removal)).unwrap();
            shard.set_image(Arc::new(image), shard.live());
            shard.delete_partition(&KEY).await.unwrap();
            std::future::pending::<Vec<Fetched>>().await
        };
        let (A(fetched) | B(fetched)) = first_of(session.fetch(&[]), delete).await;
        assert_eq!(fetched, [failed(0, ErrorCode::UnknownTopicOrPartition)]);
    });
}

#[test]
fn a_follower_hears_that_a_partition_is_gone() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        let mut session = Session::open(&pair.one, Some(TWO)).await;
        assert_eq!(session.fetch(&[from(0, 0)]).await, [batches(0, 0)]);
        pair.one.shard.delete_partition(&KEY).await.unwrap();
        let gone = [failed(0, ErrorCode::NotLeaderOrFollower)];
        assert_eq!(session.fetch(&[]).await, gone);
        pair.one.shard.release_replicas(vec![KEY]).await;
        assert_eq!(session.fetch(&[]).await, gone);
    });
}

#[test]
fn a_follower_may_forget_a_partition_whose_closing_waits_for_a_write() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        let (shard, partition) = (&pair.one.shard, pair.one.partition());
        let mut session = Session::open(&pair.one, Some(TWO)).await;
        session.fetch(&[from(0, 0)]).await;
        let mut context = Context::from_waker(Waker::noop());
        let mut appending = pin!(append(&partition, Acks::Leader, b"last"));
        let _ = appending.as_mut().poll(&mut context);
        let mut closing = pin!(shard.close_partition(&KEY));
        // A file system in memory is written at once.
        let is_waiting = closing.as_mut().poll(&mut context).is_pending();
        session.forgotten = vec![0];
        assert_eq!(session.fetch(&[]).await, []);
        if is_waiting {
            closing.await;
        }
    });
}

#[test]
fn a_followers_session_reads_what_has_changed() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        // Beside the session of its fetcher.
        let mut session = Session::open(&pair.one, Some(TWO)).await;
        assert_eq!(
            session.fetch(&[from(0, 0)]).await,
            [batches(0, 0)],
            "it is new"
        );
        assert_eq!(session.fetch(&[]).await, []);
        assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
        assert_eq!(session.fetch(&[]).await, [batches(0, 1)]);
        assert_eq!(
            session.fetch(&[]).await,
            [batches(0, 1)],
            "it was not stored"
        );
        assert_eq!(session.fetch(&[from(0, 1)]).await, []);
    });
}

#[test]
fn a_session_repeats_the_offsets_of_a_partition_in_a_new_epoch() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        let mut session = Session::open(&pair.one, Some(TWO)).await;
        for epoch in [1, 2] {
            pair.elect(ONE, epoch).await;
            session.leader_epoch = epoch;
            assert_eq!(session.fetch(&[from(0, 0)]).await, [batches(0, 0)]);
            assert_eq!(session.fetch(&[from(0, 0)]).await, []);
        }
    });
}
