//! Tests the control queue on a node with one shard, without sockets.

mod deletion_tests;
mod migration_tests;
mod settings_tests;
mod stale_tests;

use std::path::Path;
use std::time::Duration;

use broker::partition::{Acks, OpenPartitionArgs, Partition};
use broker::shard::messaging::ShardOutbox;
use broker::shard::role_change_hooks::ReplicaRoleChangeListener;
use broker::shard::services::PerShardServiceRegistry;
use broker::shard::{METADATA_SHARD, ShardId, unwritable_partitions};
use broker::shard_requests::append_records::{AppendParams, AppendShardRequest, PartitionToAppend};
use bytes::Bytes;
use cluster::metadata::change::MetadataChangeQueue;
use config::ServerConfig;
use controller::zk_broker::{assigned_records, assigned_topics, stopped_partitions};
use controller::zookeeper::{ConfigEntity, EntityConfigs, ZnodeContent, ZnodePath};
use engine::TopicPartition;
use engine::append::AppendOrigin;
use node::SharedNodeState;
use node::directories::ZkModeLogDirOpener;
use node::state::metadata_mode::{MetadataMode, ZkBrokerStatus, unassigned_partition};
use protocol::ids::{BrokerEpoch, PartitionIndex, Uuid};
use protocol::messages::leader_and_isr::{
    LeaderAndIsrPartitionState, LeaderAndIsrRequest, LeaderAndIsrTopicState,
};
use protocol::messages::stop_replica::{
    StopReplicaPartitionState, StopReplicaRequest, StopReplicaTopicState,
};
use protocol::messages::update_metadata::{
    UpdateMetadataBroker, UpdateMetadataPartitionState, UpdateMetadataTopicState,
};
use zookeeper::in_memory::InMemoryZooKeeper;
use zookeeper::{ZkWriteOp, ZnodeCreateMode};

use super::*;
use crate::metadata_reader::ZkMetadataReader;
use crate::metadata_store::ZkMetadataStore;

const ME: i32 = 0;
const OTHER: i32 = 1;
const TOPIC: Uuid = Uuid([1; 16]);
const REGISTERED: BrokerEpoch = BrokerEpoch(70);

/// The calls of hooks, as a service of the shard.
#[derive(Default)]
struct Observed(RefCell<Vec<String>>);

impl broker::shard::services::PerShardService for Observed {}

struct Recorder;

impl Recorder {
    fn record(shard: &Shard, what: &str, partition: &Partition) {
        let observed = format!("{what} {}-{}", partition.topic, partition.key.partition);
        shard.service::<Observed>().0.borrow_mut().push(observed);
    }
}

impl ReplicaRoleChangeListener for Recorder {
    fn leadership_began(&self, shard: &Rc<Shard>, partition: &Rc<Partition>) {
        Recorder::record(shard, "leads", partition);
    }

    fn leadership_ended(&self, shard: &Shard, partition: &Partition) {
        Recorder::record(shard, "leads no more", partition);
    }

    fn following_began(&self, shard: &Rc<Shard>, partition: &Rc<Partition>) {
        Recorder::record(shard, "follows", partition);
    }

    fn following_ended(&self, shard: &Shard, partition: &Partition) {
        Recorder::record(shard, "follows no more", partition);
    }

    fn topics_deleted(&self, shard: &Shard, names: &[String]) {
        let observed = format!("deleted {}", names.join(","));
        shard.service::<Observed>().0.borrow_mut().push(observed);
    }
}

/// A broker in ZooKeeper mode with one shard.
struct Broker {
    shard: Rc<Shard>,
    zookeeper: InMemoryZooKeeper,
}

/// Runs a broker with an empty log directory.
fn with_broker(test: impl AsyncFnOnce(Broker, &Path)) {
    let directory = tempfile::tempdir().unwrap();
    with_log_dirs(&[directory.path()], test);
}

/// Runs a broker whose first log directory is empty.
fn with_log_dirs(log_dirs: &[&Path], test: impl AsyncFnOnce(Broker, &Path)) {
    with_status(ZkBrokerStatus::new(REGISTERED), log_dirs, test);
}

fn with_status(status: ZkBrokerStatus, log_dirs: &[&Path], test: impl AsyncFnOnce(Broker, &Path)) {
    let paths: Vec<_> = log_dirs.iter().map(|path| path.to_str().unwrap()).collect();
    let settings = [("log.dirs", &*paths.join(",")), ("num.shards", "1")];
    let config = ServerConfig::local(settings).unwrap();
    let image = MetadataImage::new("cluster");
    let mut opening = ZkModeLogDirOpener::begin(&config, None).unwrap();
    opening.lock().unwrap();
    let directories = opening.finish(image.cluster_id(), config.node_id).unwrap();
    let metadata_mode = MetadataMode::ZooKeeper(status);
    let node = Arc::new(SharedNodeState::new(
        config,
        metadata_mode,
        directories,
        &image,
    ));
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
    runtime.block_on(async {
        let live = Arc::new(LiveMetadataImage::new(image.clone()));
        let zookeeper = InMemoryZooKeeper::new();
        let shared = Arc::new(zookeeper.clone());
        let store = ZkMetadataStore::new(shared.clone(), live.clone(), 1);
        let services = PerShardServiceRegistry::default()
            .with(Some(MetadataChangeQueue::new(Box::new(store))))
            .with(Some(ControlRequestQueue::new(
                live.clone(),
                shared,
                1,
                Default::default(),
                verifier(live),
            )))
            .with(Observed::default());
        let outbox = ShardOutbox::new(METADATA_SHARD, Vec::new());
        let hooks: &[&dyn ReplicaRoleChangeListener] = &[&Recorder];
        let shard = Shard::new(ShardId(0), node, outbox, image.into(), services, hooks);
        test(Broker { shard, zookeeper }, log_dirs[0]).await;
    });
}

fn state(
    partition_index: i32,
    leader: i32,
    leader_epoch: i32,
) -> LeaderAndIsrPartitionState<'static> {
    LeaderAndIsrPartitionState {
        partition_index,
        leader,
        leader_epoch,
        isr: vec![leader],
        replicas: vec![ME, OTHER],
        is_new: true,
        ..Default::default()
    }
}

impl Broker {
    /// Assigns partitions of `t`, whose epochs are those of the registration and of the first controller.
    async fn assign(
        &self,
        topic_id: Uuid,
        partition_states: Vec<LeaderAndIsrPartitionState<'static>>,
    ) -> Vec<i16> {
        let request = self.request(topic_id, partition_states);
        self.send(&request).await.unwrap()
    }

    fn request(
        &self,
        topic_id: Uuid,
        partition_states: Vec<LeaderAndIsrPartitionState<'static>>,
    ) -> LeaderAndIsrRequest<'static> {
        LeaderAndIsrRequest {
            controller_epoch: 1,
            broker_epoch: REGISTERED.0,
            topic_states: vec![LeaderAndIsrTopicState {
                topic_name: "t".into(),
                topic_id,
                partition_states,
            }],
            ..Default::default()
        }
    }

    /// Creates the znode with the settings of `t`.
    async fn store_setting(&self, key: &str, value: &str) {
        let created = self.zookeeper.write(vec![ZkWriteOp::Create {
            znode: ZnodePath::Config(ConfigEntity::Topic("t".into())),
            data: EntityConfigs(vec![(key.into(), value.into())]).to_bytes(),
            lifetime: ZnodeCreateMode::Persistent,
        }]);
        created.await.unwrap();
    }

    /// Opens a partition of `t` as the start does.
    fn open_unassigned(&self, partition: i32) {
        let node = &self.shard.node;
        let settings = node.topic_settings(&self.shard.image(), "t");
        let key = TopicIdPartition {
            topic_id: TOPIC,
            partition: PartitionIndex(partition),
        };
        let name = TopicPartition::new("t", key.partition);
        let config = settings.log.clone();
        let log = node.directories.create_log(&name, TOPIC, config).unwrap();
        let opening = OpenPartitionArgs {
            topic: "t".into(),
            key,
            log,
            high_watermark: None,
            settings: &settings,
        };
        self.shard.place_on_only_shard(key);
        self.shard.open_partition(opening, &unassigned_partition());
    }

    async fn send(&self, request: &LeaderAndIsrRequest<'_>) -> Result<Vec<i16>, ErrorCode> {
        let epochs = ControlRequestEpochs::from(request);
        let assignment = QueueLeaderAndIsrShardRequest {
            epochs,
            is_full: epochs.is_full_request(request.r#type),
            topics: assigned_topics(request).into(),
        };
        let responses = self.shard.send_request(METADATA_SHARD, assignment).await?;
        Ok(responses.iter().map(|error| error.code()).collect())
    }

    /// Stops a partition of `t`.
    async fn stop(&self, partition_index: i32, leader_epoch: i32, delete_partition: bool) -> i16 {
        let request = StopReplicaRequest {
            controller_epoch: 1,
            topic_states: vec![StopReplicaTopicState {
                topic_name: "t".into(),
                partition_states: vec![StopReplicaPartitionState {
                    partition_index,
                    leader_epoch,
                    delete_partition,
                }],
            }],
            ..Default::default()
        };
        let stop = QueueStopReplicaShardRequest {
            epochs: ControlRequestEpochs::from(&request),
            partitions: stopped_partitions(&request).into(),
        };
        self.shard.send_request(METADATA_SHARD, stop).await.unwrap()[0].code()
    }

    /// Publishes `t`-0 with this leader; -2 deletes it.
    async fn publish(&self, leader: i32) {
        let request = UpdateMetadataRequest {
            controller_id: OTHER,
            controller_epoch: 1,
            topic_states: vec![UpdateMetadataTopicState {
                topic_name: "t".into(),
                topic_id: TOPIC,
                partition_states: vec![UpdateMetadataPartitionState {
                    leader,
                    replicas: vec![ME, OTHER],
                    ..Default::default()
                }],
            }],
            live_brokers: [ME, OTHER]
                .map(|id| UpdateMetadataBroker {
                    id,
                    ..Default::default()
                })
                .into(),
            ..Default::default()
        };
        let updated = self
            .shard
            .send_request(METADATA_SHARD, QueueUpdateMetadataShardRequest(request))
            .await;
        assert_eq!(updated, Ok(()));
    }

    fn partition(&self, partition: i32) -> Option<Rc<Partition>> {
        self.shard.partition(&TopicIdPartition {
            topic_id: TOPIC,
            partition: PartitionIndex(partition),
        })
    }

    /// The calls of hooks since the last look.
    fn observed(&self) -> Vec<String> {
        self.shard.service::<Observed>().0.take()
    }
}

fn reader(broker: &Broker) -> ZkMetadataReader<'_> {
    let queue = ControlRequestQueue::of(&broker.shard);
    ZkMetadataReader::new(&broker.zookeeper, 1, &queue.image)
}

fn verifier(live: Arc<LiveMetadataImage>) -> Arc<WrongOrStaleZkDetector> {
    let seen = controller::zk_broker::LastSeenZkClusterAndCounter {
        cluster_id: "cluster".into(),
        broker: BrokerId(1),
        count: Default::default(),
    };
    Arc::new(WrongOrStaleZkDetector::new(seen, live))
}

#[test]
fn roles_are_taken_once_for_each_epoch() {
    with_broker(async |broker, _| {
        let both = || vec![state(0, ME, 3), state(1, OTHER, 3)];
        assert_eq!(broker.assign(TOPIC, both()).await, [0, 0]);
        assert_eq!(broker.observed(), ["leads t-0", "follows t-1"]);
        reader(&broker).read_unread_settings().await.unwrap();
        publish(&broker.shard).await;
        let image = broker.shard.image();
        assert_eq!(image.topic("t").unwrap().partitions.len(), 2);

        assert_eq!(broker.assign(TOPIC, both()).await, [11, 11], "repeated");
        let older = vec![state(0, OTHER, 2), state(1, ME, 2)];
        assert_eq!(broker.assign(TOPIC, older).await, [11, 11]);
        assert!(broker.observed().is_empty());
        assert!(Arc::ptr_eq(&image, &broker.shard.image()));

        let swapped = vec![state(0, OTHER, 4), state(1, ME, 4), state(1, ME, 4)];
        assert_eq!(broker.assign(TOPIC, swapped).await, [0, 0, 11]);
        assert!(broker.partition(1).unwrap().leader().is_ok());
        let mut observed = broker.observed();
        observed.sort();
        let expected = [
            "follows no more t-1",
            "follows t-0",
            "leads no more t-0",
            "leads t-1",
        ];
        assert_eq!(observed, expected);

        let same_roles = vec![state(0, OTHER, 5), state(1, ME, 5)];
        assert_eq!(broker.assign(TOPIC, same_roles).await, [0, 0]);
        assert_eq!(
            broker.observed(),
            ["follows t-0"],
            "every epoch begins a new fetch"
        );
    });
}

#[test]
fn a_leaving_broker_follows_only_where_it_is_in_sync() {
    with_broker(async |broker, _| {
        broker
            .assign(TOPIC, vec![state(0, ME, 3), state(1, ME, 3)])
            .await;
        broker.shard.node.zk_broker().unwrap().begin_leaving();
        let mut in_sync = state(1, OTHER, 4);
        in_sync.isr.push(ME);
        for (state, last) in [
            (state(0, OTHER, 4), "follows no more t-0"),
            (in_sync, "follows t-1"),
        ] {
            assert_eq!(broker.assign(TOPIC, vec![state]).await, [0]);
            assert_eq!(broker.observed().last().unwrap(), last);
        }
    });
}

#[test]
fn partitions_that_cannot_be_assigned_have_their_errors() {
    with_broker(async |broker, _| {
        let mut elsewhere = state(2, OTHER, 0);
        elsewhere.replicas = vec![OTHER];
        let states = vec![state(0, ME, 0), elsewhere];
        assert_eq!(broker.assign(TOPIC, states).await, [0, 3]);
        let other_id = Uuid([2; 16]);
        let states = vec![state(0, ME, 1), state(1, ME, 0)];
        assert_eq!(broker.assign(other_id, states).await, [103, 103]);
        broker
            .shard
            .node
            .offline
            .add(broker.partition(0).unwrap().key);
        assert_eq!(broker.assign(TOPIC, vec![state(0, ME, 1)]).await, [56]);
        assert_eq!(broker.stop(0, -2, true).await, 56);
    });
}

#[test]
fn a_log_that_may_be_in_an_offline_directory_is_not_created() {
    let directory = tempfile::tempdir().unwrap();
    let unusable = directory.path().join("file");
    std::fs::write(&unusable, "").unwrap();
    let usable = tempfile::tempdir().unwrap();
    with_log_dirs(&[usable.path(), &unusable], async |broker, path| {
        let mut known = state(0, ME, 0);
        known.is_new = false;
        let states = vec![known, state(1, ME, 0)];
        assert_eq!(broker.assign(TOPIC, states).await, [56, 0]);
        assert!(!path.join("t-0").exists() && path.join("t-1").exists());
    });
}

#[test]
fn requests_of_former_controllers_and_registrations_are_refused() {
    with_broker(async |broker, _| {
        let request = |controller_epoch, broker_epoch| LeaderAndIsrRequest {
            controller_epoch,
            broker_epoch,
            ..Default::default()
        };
        let stale_broker = broker.send(&request(5, REGISTERED.0 - 1)).await;
        assert_eq!(stale_broker, Err(ErrorCode::StaleBrokerEpoch));
        assert_eq!(broker.send(&request(2, REGISTERED.0)).await, Ok(vec![]));
        let stale_controller = broker.send(&request(1, REGISTERED.0)).await;
        assert_eq!(stale_controller, Err(ErrorCode::StaleControllerEpoch));
    });
}

#[test]
fn another_broker_leads_a_partition_that_cannot_be_written() {
    with_broker(async |broker, _| {
        let mut both = state(0, ME, 3);
        both.isr = vec![ME, OTHER];
        assert_eq!(broker.assign(TOPIC, vec![both.clone()]).await, [0]);
        broker.publish(ME).await;
        let partition = broker.partition(0).unwrap();
        let check = || {
            unwritable_partitions::give_up(&broker.shard, &partition);
            unwritable_partitions::follow_next_leaders(&broker.shard);
        };
        partition.fail_writes_for(Duration::from_secs(9));
        check();
        assert!(partition.leader().is_ok());
        partition.fail_writes_for(Duration::from_secs(10));
        broker.observed();
        check();
        assert!(partition.leader().is_err());
        assert_eq!(broker.observed(), ["leads no more t-0", "follows t-0"]);
        // The controller sends the roles again since it was notified, and elects the other replica.
        assert_eq!(broker.assign(TOPIC, vec![both]).await, [56]);
        let next = state(0, OTHER, 4);
        let published = assigned_topics(&broker.request(TOPIC, vec![next.clone()]));
        let live = ControlRequestQueue::of(&broker.shard).image.clone();
        live.change(|image| assigned_records(image, &published))
            .unwrap();
        publish(&broker.shard).await;
        check();
        assert_eq!(broker.assign(TOPIC, vec![next]).await, [0]);
        assert_eq!(partition.followed_leader(), Some(BrokerId(OTHER)));
    });
}

#[test]
fn a_topic_gets_an_id_in_its_epoch() {
    with_broker(async |broker, directory| {
        let states = || vec![state(0, ME, 3)];
        assert_eq!(broker.assign(Uuid::ZERO, states()).await, [0]);
        assert_eq!(broker.assign(Uuid::ZERO, states()).await, [11]);
        let id_file = directory.join("t-0/partition.metadata");
        assert!(!id_file.exists());
        broker.observed();

        assert_eq!(broker.assign(TOPIC, states()).await, [0]);
        assert!(id_file.exists());
        assert!(broker.partition(0).unwrap().leader().is_ok());
        assert_eq!(broker.shard.image().topic("t").unwrap().id, TOPIC);
        assert!(!broker.observed().contains(&"deleted t".to_owned()));
        assert_eq!(broker.assign(TOPIC, states()).await, [11]);
        assert_eq!(broker.assign(Uuid::ZERO, states()).await, [11]);
        assert_eq!(broker.stop(0, -1, true).await, 0);
    });
}
