//! Coordinators while the leadership of their partition moves, without a cluster.

use std::sync::Arc;

use broker::partition::OpenPartitionArgs;
use broker::shard::messaging::ShardOutbox;
use broker::shard::services::PerShardServiceRegistry;
use broker::shard::{METADATA_SHARD, ShardId};
use config::ServerConfig;
use controller::image::PartitionImage as Assignment;
use controller::record::{PartitionRecord, TopicRecord};
use controller::{MetadataImage, MetadataRecord};
use coordinator::group::request::{
    GroupCoordinatorRequest, GroupCoordinatorResponse, JoinGroupRequestWithClient,
    OffsetCommitWithSizeLimit, SingleGroupOffsetFetchRequest, TxnOffsetCommitWithSizeLimit,
};
use coordinator::state_machine::ProducerIdAndEpoch;
use coordinator::transaction::{
    TransactionVersion, TxnMarkerWriteAttemptId, TxnMarkersToWrite, TxnTopicPartition,
};
use engine::TopicPartition;
use node::SharedNodeState;
use node::directories::StandaloneLogDirOpener;
use node::state::metadata_mode::{MetadataMode, ZkBrokerStatus, unassigned_partition};
use protocol::batch::control::TransactionResult;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, ProducerEpoch, ProducerId, Uuid};
use protocol::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use super::append_markers::TxnMarker;
use super::*;

const ME: BrokerId = BrokerId(0);
const OTHER: BrokerId = BrokerId(1);
const KEY: TopicIdPartition = TopicIdPartition {
    topic_id: Uuid([1; 16]),
    partition: PartitionIndex(0),
};

/// The only partition of the topic `t`.
const RECORDS: TopicIdPartition = TopicIdPartition {
    topic_id: Uuid([2; 16]),
    partition: PartitionIndex(0),
};
const PRODUCER: ProducerIdAndEpoch = ProducerIdAndEpoch {
    id: ProducerId(7),
    epoch: ProducerEpoch(0),
};

/// A broker in ZooKeeper mode with the only partition of `__consumer_offsets`.
pub(crate) struct Broker {
    pub(crate) shard: Rc<Shard>,
    partition: Rc<Partition>,
}

pub(crate) fn with_broker(test: impl AsyncFnOnce(Broker)) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_str().unwrap();
    let settings = [
        ("log.dirs", path),
        ("num.shards", "1"),
        ("group.initial.rebalance.delay.ms", "60000"),
    ];
    let config = ServerConfig::local(settings).unwrap();
    let mut image = MetadataImage::new("cluster");
    for (name, TopicIdPartition { topic_id, .. }) in
        [(GroupCoordinator::TOPIC, KEY), ("t", RECORDS)]
    {
        let topic = MetadataRecord::Topic(TopicRecord {
            name: name.into(),
            topic_id,
        });
        let partition = MetadataRecord::Partition(PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas: vec![ME.0, OTHER.0],
            ..Default::default()
        });
        for record in [topic, partition] {
            image.apply(&record).unwrap();
        }
    }
    let opening = StandaloneLogDirOpener::begin(&config).unwrap();
    let directories = opening.finish(&config, &image).unwrap();
    let metadata_mode = MetadataMode::ZooKeeper(ZkBrokerStatus::new(BrokerEpoch(1)));
    let node = Arc::new(SharedNodeState::new(
        config,
        metadata_mode,
        directories,
        &image,
    ));
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
    runtime.block_on(async {
        let services = PerShardServiceRegistry::default().with(ShardCoordinators::default());
        let outbox = ShardOutbox::new(METADATA_SHARD, Vec::new());
        let hooks: &[&dyn ReplicaRoleChangeListener] = &[&CoordinatorLeadershipListener];
        let shard = Shard::new(ShardId(0), node, outbox, Arc::new(image), services, hooks);
        let partition = open(&shard, GroupCoordinator::TOPIC, KEY);
        test(Broker { shard, partition }).await;
    });
}

fn open(shard: &Rc<Shard>, topic: &str, key: TopicIdPartition) -> Rc<Partition> {
    let settings = shard.node.topic_settings(&shard.image(), topic);
    let name = TopicPartition::new(topic, key.partition);
    let log_config = settings.log.clone();
    let log = &shard.node.directories;
    let log = log.create_log(&name, key.topic_id, log_config).unwrap();
    let opening = OpenPartitionArgs {
        topic: topic.into(),
        key,
        high_watermark: None,
        log,
        settings: &settings,
    };
    shard.place_on_only_shard(key);
    shard.open_partition(opening, &unassigned_partition())
}

impl Broker {
    async fn elect(&self, leader: BrokerId, epoch: i32) {
        let assignment = led_by(leader, epoch, &[leader]);
        self.shard.update_role(&self.partition, &assignment).await;
    }

    /// Sends the request once the partition is loaded.
    async fn send_request(
        &self,
        request: GroupCoordinatorRequest,
    ) -> Result<GroupCoordinatorResponse, ErrorCode> {
        loop {
            match groups::send_request(&self.shard, "g", request.clone()).await {
                Err(ErrorCode::CoordinatorLoadInProgress) => ring::yield_now().await,
                response => return response,
            }
        }
    }

    /// Commits an offset of `t`-0. Returns the error code.
    async fn commit(&self, committed_offset: i64) -> ErrorCode {
        let partition = OffsetCommitRequestPartition {
            committed_offset,
            commit_timestamp: -1,
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: "g".into(),
            generation_id_or_member_epoch: -1,
            retention_time_ms: -1,
            topics: vec![OffsetCommitRequestTopic {
                name: "t".into(),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        let commit = OffsetCommitWithSizeLimit {
            version: 8,
            request,
            batch_bytes_max: None,
        };
        match self
            .send_request(GroupCoordinatorRequest::Commit(Box::new(commit)))
            .await
        {
            Ok(GroupCoordinatorResponse::Commit(response)) => {
                let code = response.topics[0].partitions[0].error_code;
                ErrorCode::from_code(code).unwrap()
            }
            Ok(other) => panic!("{other:?}"),
            Err(error) => error,
        }
    }

    /// Commits an offset of `t`-0 in a transaction.
    async fn commit_in_transaction(&self, committed_offset: i64) {
        let partition = TxnOffsetCommitRequestPartition {
            committed_offset,
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            group_id: "g".into(),
            producer_id: PRODUCER.id.0,
            producer_epoch: PRODUCER.epoch.0,
            generation_id_or_member_epoch: -1,
            topics: vec![TxnOffsetCommitRequestTopic {
                topic_id: Default::default(),
                name: "t".into(),
                partitions: vec![partition],
            }],
            ..Default::default()
        };
        let commit = TxnOffsetCommitWithSizeLimit {
            version: 5,
            request,
            batch_bytes_max: None,
        };
        let committed = self
            .send_request(GroupCoordinatorRequest::TxnCommit(Box::new(commit)))
            .await;
        let Ok(GroupCoordinatorResponse::TxnCommit(response)) = committed else {
            panic!("{committed:?}")
        };
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
    }

    /// The committed offset of `t`-0.
    async fn committed(&self) -> Result<Option<i64>, ErrorCode> {
        let fetch = SingleGroupOffsetFetchRequest {
            member: None,
            member_epoch: -1,
            group: "g".to_owned(),
            topics: None,
            require_stable: false,
        };
        match self
            .send_request(GroupCoordinatorRequest::Fetch(fetch))
            .await?
        {
            GroupCoordinatorResponse::Fetch(response) => {
                let topic = response.topics.first();
                Ok(topic.map(|topic| topic.partitions[0].committed_offset))
            }
            other => panic!("{other:?}"),
        }
    }
}

fn led_by(leader: BrokerId, epoch: i32, isr: &[BrokerId]) -> Assignment {
    Assignment {
        replicas: vec![ME, OTHER],
        isr: isr.to_vec(),
        leader: Some(leader),
        leader_epoch: LeaderEpoch(epoch),
        ..unassigned_partition()
    }
}

fn join() -> GroupCoordinatorRequest {
    let request = JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    GroupCoordinatorRequest::Join(Box::new(JoinGroupRequestWithClient {
        request,
        client_id: "client".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        random_id: Uuid([1; 16]),
        requires_known_id: false,
        may_skip_assignment: false,
    }))
}

#[test]
fn groups_are_loaded_where_their_partition_is_led() {
    with_broker(async |broker| {
        assert_eq!(broker.commit(1).await, ErrorCode::NotCoordinator);
        broker.elect(ME, 0).await;
        let loading = groups::send_request(&broker.shard, "g", join()).await;
        assert_eq!(loading, Err(ErrorCode::CoordinatorLoadInProgress));
        assert_eq!(broker.commit(2).await, ErrorCode::None);

        broker.elect(OTHER, 1).await;
        assert_eq!(broker.commit(3).await, ErrorCode::NotCoordinator);
        assert_eq!(broker.committed().await, Err(ErrorCode::NotCoordinator));
        broker.elect(ME, 0).await;
        let older = broker.committed().await;
        assert_eq!(older, Err(ErrorCode::NotCoordinator), "an older epoch");
        broker.elect(ME, 2).await;
        assert_eq!(broker.committed().await, Ok(Some(2)));
    });
}

#[test]
fn a_new_epoch_of_the_same_leader_keeps_its_groups() {
    with_broker(async |broker| {
        broker.elect(ME, 0).await;
        assert_eq!(broker.commit(1).await, ErrorCode::None);
        let drivers = || GroupCoordinator::drivers(&broker.shard).of(&KEY).unwrap();
        let before = drivers();
        broker.elect(ME, 1).await;
        assert!(Rc::ptr_eq(&before, &drivers()));
        assert_eq!(broker.commit(2).await, ErrorCode::None);
    });
}

#[test]
fn waiting_members_are_refused_when_the_leadership_moves() {
    with_broker(async |broker| {
        broker.elect(ME, 0).await;
        assert_eq!(broker.committed().await, Ok(None));
        let gather = |response: ring::event::OneshotSender<_>| {
            ResultCollector::new(1, |it| response.send(it))
        };
        let (response, responded) = ring::event::oneshot();
        let driver = GroupCoordinator::drivers(&broker.shard).of(&KEY).unwrap();
        driver.call_coordinator(join(), AppendOrigin::Coordinator, gather(response), 0);
        // The other broker is elected and gone before the group was loaded there.
        broker.elect(OTHER, 1).await;
        broker.elect(ME, 2).await;
        let responses: Vec<CoordinatorResult<GroupCoordinator>> = responded.await.unwrap();
        let [Ok(GroupCoordinatorResponse::Join(rejected))] = &responses[..] else {
            panic!("{responses:?}")
        };
        assert_eq!(rejected.error_code, ErrorCode::NotCoordinator.code());
        let after = GroupCoordinator::drivers(&broker.shard).of(&KEY).unwrap();
        assert!(!Rc::ptr_eq(&driver, &after));
        assert_eq!(broker.commit(1).await, ErrorCode::None);
    });
}

#[test]
fn a_slow_partition_does_not_delay_the_markers_of_others() {
    with_broker(async |broker| {
        broker.elect(ME, 0).await;
        broker.commit_in_transaction(5).await;
        assert_eq!(broker.committed().await, Ok(None));
        let slow = open(&broker.shard, "t", RECORDS);
        let both = led_by(ME, 0, &[ME, OTHER]);
        broker.shard.update_role(&slow, &both).await;
        let shard = broker.shard.clone();
        ring::spawn(async move {
            let marker = TxnMarker {
                producer: PRODUCER,
                result: TransactionResult::Commit,
                coordinator_epoch: 0,
                version: TransactionVersion::V0,
            };
            let partitions =
                ["t", GroupCoordinator::TOPIC].map(|topic| (marker, topic, KEY.partition));
            let errors = append_markers::write(&shard, partitions.into_iter()).await;
            panic!("the other replica of t has no marker: {errors:?}");
        });
        while broker.committed().await != Ok(Some(5)) {
            ring::yield_now().await;
        }
    });
}

#[test]
fn a_marker_waits_for_a_pending_image_that_may_have_its_partition() {
    with_broker(async |broker| {
        let markers = TxnMarkersToWrite {
            id: TxnMarkerWriteAttemptId(0),
            producer: PRODUCER,
            result: TransactionResult::Commit,
            coordinator_epoch: LeaderEpoch(0),
            version: TransactionVersion::V0,
            partitions: vec![TxnTopicPartition {
                topic: "new".into(),
                partition: PartitionIndex(0),
            }],
        };
        for (is_pending, expected) in [
            (true, ErrorCode::NotLeaderOrFollower),
            (false, ErrorCode::UnknownTopicOrPartition),
        ] {
            broker.shard.is_image_pending.set(is_pending);
            let results = send_markers::write_markers(&broker.shard, &markers).await;
            assert_eq!(results[0].1, expected);
        }
    });
}

#[test]
fn a_task_on_a_shard_is_cancelled_with_its_result() {
    with_broker(async |broker| {
        let (sender, mut mailbox) = ring::mailbox::channel(4);
        let outbox = ShardOutbox::new(ShardId(0), vec![sender]);
        let (node, image) = (broker.shard.node.clone(), broker.shard.image());
        let shard = Shard::new(ShardId(0), node, outbox, image, Default::default(), &[]);
        assert_eq!(shard.run_on(shard.id, async |_| 7).await, 7);

        let in_task = Arc::new(());
        let is_running = Arc::downgrade(&in_task);
        let result = shard.run_on(shard.id, async move |_| {
            let _in_task = in_task;
            std::future::pending::<()>().await;
        });
        ring::yield_now().await;
        assert!(is_running.upgrade().is_some());

        drop(result);
        let mut messages = Vec::new();
        assert_eq!(mailbox.recv_batch(&mut messages).await, 1);
        messages.into_iter().for_each(|message| message(&shard));
        ring::yield_now().await;
        assert!(is_running.upgrade().is_none());
    });
}
