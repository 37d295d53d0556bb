//! Tests what a KRaft broker with one shard does for the differences between images, without sockets.

use std::fs;
use std::path::Path;
use std::time::Duration;

use broker::partition::Partition;
use broker::shard::messaging::ShardOutbox;
use broker::shard::services::PerShardServiceRegistry;
use broker::shard::{METADATA_SHARD, unwritable_partitions};
use config::ServerConfig;
use controller::image::{DIRECTORY_LOST, DIRECTORY_UNASSIGNED, METADATA_VERSION};
use controller::record::{FeatureLevelRecord, PartitionRecord, RemoveTopicRecord, TopicRecord};
use controller::standalone_bootstrap::{
    RegisteredBrokerState, StandaloneBrokerRegistration, advance, register,
};
use controller::{MetadataImage, MetadataRecord};
use node::directories::StandaloneLogDirOpener;
use node::state::kraft_status::KraftBrokerStatus;
use node::state::listener_security::ListenerSecurity;
use node::state::metadata_mode::MetadataMode;
use node::{SharedNodeState, TopicIdPartition};
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionIndex, Uuid};
use ring::event::{First, first_of};

use super::*;
use crate::inter_broker::controller_client::offline_replicas;
use crate::metadata::assign_directories::UnsentReplicaDirectoryAssignments;
use crate::metadata::committed_image_feed::CommittedMetadataImage;

const ME: i32 = 1;
const OTHER: i32 = 2;
const TOPIC: Uuid = Uuid([1; 16]);
const KEY: TopicIdPartition = TopicIdPartition {
    topic_id: TOPIC,
    partition: PartitionIndex(0),
};

/// An unfenced broker whose image has the topic `t` without partitions.
struct KraftTestBroker {
    shard: Rc<Shard>,
    feed: Arc<CommittedMetadataImageFeed>,
    /// The id of its one log directory.
    directory: Uuid,
}

fn with_broker(test: impl AsyncFnOnce(KraftTestBroker, &Path)) {
    let path = tempfile::tempdir().unwrap();
    let settings = [
        ("log.dirs", path.path().to_str().unwrap()),
        ("node.id", "1"),
        ("num.shards", "1"),
    ];
    let config = ServerConfig::local(settings).unwrap();
    let image = MetadataImage::new("cluster");
    let opening = StandaloneLogDirOpener::begin(&config).unwrap();
    let directories = opening.finish(&config, &image).unwrap();
    let directory = directories.usable_ids()[0];
    let security = ListenerSecurity::load(&config, &config.listeners[0].name).unwrap();
    let status = KraftBrokerStatus::new(BrokerId(ME), "cluster".to_owned(), security);
    let mode = MetadataMode::Kraft(Arc::new(status));
    let node = Arc::new(SharedNodeState::new(config, mode, directories, &image));
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
    runtime.block_on(async {
        let unsent = Some(UnsentReplicaDirectoryAssignments::default());
        let services = PerShardServiceRegistry::default().with(unsent);
        let outbox = ShardOutbox::new(METADATA_SHARD, Vec::new());
        let shard = Shard::new(METADATA_SHARD, node, outbox, image.into(), services, &[]);
        let feed = Arc::new(CommittedMetadataImageFeed::default());
        ring::spawn(publish_forever(shard.clone(), feed.clone()));
        let broker = KraftTestBroker {
            shard,
            feed,
            directory,
        };
        let (id, epoch) = (BrokerId(ME), BrokerEpoch(1));
        let level = MetadataRecord::FeatureLevel(FeatureLevelRecord {
            name: METADATA_VERSION.into(),
            feature_level: 21,
        });
        let registration = register(&StandaloneBrokerRegistration {
            id,
            epoch,
            incarnation: Uuid([9; 16]),
            endpoints: Vec::new(),
            rack: None,
            log_dirs: vec![directory],
        });
        let unfenced = advance(id, epoch, RegisteredBrokerState::Ready);
        broker
            .commit(&[level, registration, unfenced, topic(TOPIC)])
            .await;
        test(broker, path.path()).await;
    });
}

fn topic(topic_id: Uuid) -> MetadataRecord {
    let name = "t".into();
    MetadataRecord::Topic(TopicRecord { name, topic_id })
}

/// Partition 0 of `t` on both brokers, which are in sync. This broker's replica is recorded in `directory`.
fn led_by(leader: i32, leader_epoch: i32, directory: Uuid) -> PartitionRecord {
    PartitionRecord {
        topic_id: TOPIC,
        partition_id: 0,
        replicas: vec![ME, OTHER],
        directories: vec![directory, DIRECTORY_UNASSIGNED],
        isr: vec![ME, OTHER],
        leader,
        leader_epoch,
        partition_epoch: leader_epoch,
        ..Default::default()
    }
}

impl KraftTestBroker {
    /// Returns when one image with all these records is installed.
    async fn commit(&self, records: &[MetadataRecord]) {
        let mut image = MetadataImage::clone(&self.shard.image());
        for record in records {
            image.apply(record).unwrap();
        }
        let status = self.shard.node.kraft_broker().unwrap();
        let (image, offset) = (Arc::new(image), Offset(status.installed_offset().0 + 1));
        self.feed.put(CommittedMetadataImage { image, offset });
        let installed = status.wait_until(|it| (it.installed_offset() == offset).then_some(()));
        installed.await;
    }

    async fn set(&self, partition: PartitionRecord) {
        self.commit(&[MetadataRecord::Partition(partition)]).await;
    }

    fn partition(&self) -> Rc<Partition> {
        self.shard.partition(&KEY).unwrap()
    }

    /// Removes the directories that wait to be sent to the controller.
    async fn reported(&self) -> Vec<Uuid> {
        let unsent: &UnsentReplicaDirectoryAssignments = self.shard.metadata_service();
        match first_of(unsent.take(10), async {}).await {
            First::A(all) => all.iter().map(|it| it.directory).collect(),
            First::B(()) => Vec::new(),
        }
    }
}

#[test]
fn roles_follow_the_image_across_skipped_epochs() {
    with_broker(async |broker, _| {
        broker.set(led_by(OTHER, 0, broker.directory)).await;
        assert_eq!(broker.partition().followed_leader(), Some(BrokerId(OTHER)));
        broker.set(led_by(ME, 5, broker.directory)).await;
        assert_eq!(broker.partition().leader().unwrap().epoch(), LeaderEpoch(5));
        let shrunk = PartitionRecord {
            isr: vec![ME],
            partition_epoch: 6,
            ..led_by(ME, 5, broker.directory)
        };
        broker.set(shrunk).await;
        assert_eq!(broker.partition().leader().unwrap().isr(), [BrokerId(ME)]);
        assert!(broker.reported().await.is_empty());
    });
}

#[test]
fn a_replica_that_was_moved_away_is_deleted() {
    with_broker(async |broker, path| {
        broker.set(led_by(ME, 0, broker.directory)).await;
        assert!(path.join("t-0").exists());
        let moved = PartitionRecord {
            replicas: vec![OTHER],
            directories: vec![DIRECTORY_UNASSIGNED],
            isr: vec![OTHER],
            ..led_by(OTHER, 1, broker.directory)
        };
        broker.set(moved).await;
        assert!(broker.shard.partition(&KEY).is_none() && !broker.shard.owns(&KEY));
        assert!(!path.join("t-0").exists());
    });
}

#[test]
fn a_topic_that_is_created_again_within_one_image_gets_a_new_log() {
    with_broker(async |broker, path| {
        broker.set(led_by(ME, 3, broker.directory)).await;
        let topic_id = Uuid([2; 16]);
        let removed = MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id: TOPIC });
        let partition = MetadataRecord::Partition(PartitionRecord {
            topic_id,
            ..led_by(ME, 0, broker.directory)
        });
        broker.commit(&[removed, topic(topic_id), partition]).await;
        assert!(broker.shard.partition(&KEY).is_none());
        let key = TopicIdPartition::new(topic_id, KEY.partition);
        let new = broker.shard.partition(&key).unwrap();
        assert_eq!(new.log().unwrap().topic_id(), Some(topic_id));
        assert!(path.join("t-0").exists());
        let mut names = fs::read_dir(path)
            .unwrap()
            .map(|it| it.unwrap().file_name());
        assert!(!names.any(|name| name.to_string_lossy().ends_with("-stray")));
    });
}

#[test]
fn the_directory_is_reported_until_an_image_has_it() {
    with_broker(async |broker, _| {
        for epoch in [0, 1] {
            broker.set(led_by(OTHER, epoch, DIRECTORY_UNASSIGNED)).await;
            assert_eq!(broker.reported().await, [broker.directory]);
        }
        broker.set(led_by(OTHER, 2, broker.directory)).await;
        assert!(broker.reported().await.is_empty());
    });
}

#[test]
fn an_empty_log_does_not_replace_the_last_in_sync_replica() {
    with_broker(async |broker, _| {
        let gone = Uuid([7; 16]);
        let last = |isr, leader, epoch| PartitionRecord {
            isr: vec![isr],
            ..led_by(leader, epoch, gone)
        };
        broker.set(last(ME, -1, 4)).await;
        assert!(broker.reported().await.is_empty());
        broker.set(last(OTHER, OTHER, 5)).await;
        assert_eq!(broker.reported().await, [broker.directory]);
    });
}

#[test]
fn an_unwritable_replica_is_lost_until_its_leadership_has_ended() {
    with_broker(async |broker, _| {
        let shard = &broker.shard;
        broker.set(led_by(ME, 0, broker.directory)).await;
        broker.partition().fail_writes_for(Duration::from_secs(10));
        unwritable_partitions::give_up(shard, &broker.partition());
        offline_replicas::report(shard).await;
        assert_eq!(broker.reported().await, [DIRECTORY_LOST]);
        assert!(shard.node.offline.contains(&KEY));

        // The other replica has failed meanwhile.
        let leaderless = |directory| PartitionRecord {
            isr: vec![ME],
            ..led_by(-1, 1, directory)
        };
        broker.set(leaderless(DIRECTORY_LOST)).await;
        assert!(broker.reported().await.is_empty());
        offline_replicas::report(shard).await;
        assert!(!shard.node.offline.contains(&KEY));
        assert_eq!(broker.reported().await, [broker.directory]);
        broker.set(leaderless(broker.directory)).await;
        let again = broker.reported().await;
        assert_eq!(again, [broker.directory], "only this one elects it");
    });
}

#[test]
fn an_unwritable_leader_delays_its_fetches_until_it_leads_again() {
    with_broker(async |broker, _| {
        broker.set(led_by(ME, 0, broker.directory)).await;
        let partition = broker.partition();
        partition.fail_writes_for(Duration::from_secs(10));
        assert_eq!(partition.fetch_delay_end(), None);
        unwritable_partitions::give_up(&broker.shard, &partition);
        assert!(partition.fetch_delay_end().is_some());
        broker.set(led_by(ME, 1, broker.directory)).await;
        assert_eq!(partition.fetch_delay_end(), None);
    });
}
