//! Replication between two nodes in one process. The test assigns their roles, and its own controller
//! decides about the in-sync replicas.

mod consumer_tests;
mod controller_tests;
mod cost_tests;
mod failure_tests;
mod follower_tests;
mod leader_tests;
mod old_format_tests;
mod session_tests;
mod version_tests;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use broker::connection::ClientConnection;
use broker::fetch::Fetches;
use broker::outbound::connection::BrokerConnection as Link;
use broker::outbound::endpoint::endpoint_of;
use broker::partition::result_collector::ResultCollector;
use broker::partition::{Acks, AppendOutcome, DelayedProduce, Partition};
use broker::request::frame::FrameReader;
use broker::shard::messaging::MAILBOX_MESSAGES_MAX;
use broker::shard::{METADATA_SHARD, Shard, ShardId};
use bytes::Bytes;
use cluster::inter_broker;
use cluster::metadata::store::{self, MetadataStore};
use config::ServerConfig;
use controller::MetadataRecord;
use controller::image::{
    AdvertisedEndpoint, LeaderRecoveryState, MetadataImage, PartitionImage as Assignment,
};
use controller::record::{PartitionRecord, TopicRecord};
use controller::standalone_bootstrap::{
    RegisteredBrokerState, StandaloneBrokerRegistration, advance, register,
};
use engine::TopicPartition;
use engine::append::AppendOrigin;
use node::directories::StandaloneLogDirOpener;
use node::state::metadata_mode::{MetadataMode, ZkBrokerStatus};
use node::state::shard_placement::ReplicasToPlaceOnShards;
use node::{SharedNodeState, TopicIdPartition};
use protocol::api::ApiKey;
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::error::ErrorCode;
use protocol::ids::{
    BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch, PartitionIndex, Uuid,
};
use protocol::messages::alter_partition::{
    AlterPartitionRequest, AlterPartitionResponse, ResponsePartitionData, ResponseTopicData,
};
use protocol::messages::api_versions::{ApiVersion, ApiVersionsResponse};
use protocol::messages::controlled_shutdown::{
    ControlledShutdownRequest, ControlledShutdownResponse, RemainingPartition,
};
use protocol::messages::header::{RequestHeader, ResponseHeader};
use protocol::topic_name::SHARE_GROUP_STATE;
use protocol::wire::{WireDecoder, WireEncoder};
use ring::net::{Piece, TcpListener, TcpStream};
use tempfile::TempDir;

use super::load_logs::ShardAssignedLog;
use super::shard_threads::{ShardThreadStartArgs, build, drain};

const TOPIC: Uuid = Uuid([3; 16]);
const KEY: TopicIdPartition = TopicIdPartition {
    topic_id: TOPIC,
    partition: PartitionIndex(0),
};
const ONE: BrokerId = BrokerId(1);
const TWO: BrokerId = BrokerId(2);
const CONTROLLER: BrokerId = BrokerId(9);

/// No test waits for as long as this.
const LATE: Duration = Duration::from_secs(20);

/// A node whose shards all run on the test's thread.
struct TestNode {
    /// The first, which has all connections.
    shard: Rc<Shard>,
    shards: Vec<Rc<Shard>>,
    /// Set to stop the other shards from reading their mailboxes.
    are_others_paused: Rc<Cell<bool>>,
    connections: Rc<RefCell<Vec<Rc<ClientConnection>>>>,
    _directory: TempDir,
}

impl TestNode {
    /// The only leader of some partitions.
    async fn alone(partitions: i32, settings: &[(&str, &str)]) -> TestNode {
        let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap(), 16).unwrap();
        let image = image(&[(ONE, listener.local_addr().unwrap().port())], partitions);
        TestNode::leading(listener, &image, settings, partitions).await
    }

    async fn leading(
        listener: TcpListener,
        image: &MetadataImage,
        settings: &[(&str, &str)],
        partitions: i32,
    ) -> TestNode {
        let node = TestNode::start(ONE, listener, image, settings, partitions);
        for index in (0..partitions).map(PartitionIndex) {
            let (shard, partition) = node.owner_of(index.0);
            let assignment = image.topic("t").unwrap().partition(index).unwrap();
            let elected = Assignment {
                leader_epoch: LeaderEpoch(1),
                ..assignment.clone()
            };
            shard.update_role(&partition, &elected).await;
        }
        node
    }

    fn owner_of(&self, index: i32) -> (&Rc<Shard>, Rc<Partition>) {
        let key = TopicIdPartition::new(TOPIC, PartitionIndex(index));
        let shard = &self.shards[self.shard.owner(&key).0];
        (shard, shard.partition(&key).unwrap())
    }

    /// Starts with the first `replicas` partitions of the topic. With a topic of share states the node is standalone, and
    /// also has that topic's partition.
    fn start(
        id: BrokerId,
        listener: TcpListener,
        image: &MetadataImage,
        settings: &[(&str, &str)],
        replicas: i32,
    ) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let id_text = id.to_string();
        let log_dirs = ["a", "b"].map(|name| directory.path().join(name).display().to_string());
        let log_dirs = log_dirs.join(",");
        let own = [
            ("log.dirs", &*log_dirs),
            ("node.id", &id_text),
            ("num.shards", "1"),
            ("replica.fetch.backoff.ms", "50"),
        ];
        let settings = own.into_iter().chain(settings.iter().copied());
        let config = ServerConfig::local(settings).unwrap();
        let opening = StandaloneLogDirOpener::begin(&config).unwrap();
        let store = store::open(&config, &opening).unwrap();
        let directories = opening.finish(&config, &store.image()).unwrap();
        let member = ZkBrokerStatus::new(BrokerEpoch(i64::from(id.0)));
        member.follow_controller(CONTROLLER);
        let states = image.topic(SHARE_GROUP_STATE);
        let mode = states.map_or(MetadataMode::ZooKeeper(member), |_| {
            MetadataMode::Standalone
        });
        let node = SharedNodeState::new(config, mode, directories, image);
        let keys = (0..replicas).map(|index| TopicIdPartition::new(TOPIC, PartitionIndex(index)));
        let keys = keys.chain(states.map(|it| TopicIdPartition::new(it.id, PartitionIndex(0))));
        let mut placed = ReplicasToPlaceOnShards::default();
        keys.clone().for_each(|key| placed.add(key, &[]));
        node.change_placement(|planner| planner.place(placed));
        let (node, mut store) = (Arc::new(node), Some(store));
        let log_config = node.topic_settings(image, "t").log;
        let channels = (0..node.config.num_shards.unwrap())
            .map(|_| ring::mailbox::channel(MAILBOX_MESSAGES_MAX));
        let (senders, mailboxes): (Vec<_>, Vec<_>) = channels.unzip();
        let (mut shards, are_others_paused) = (Vec::new(), Rc::new(Cell::new(false)));
        for (id, mailbox) in mailboxes.into_iter().enumerate() {
            let own = keys
                .clone()
                .filter(|key| node.partition_owners().shard_of(key) == Some(id));
            let logs = own.map(|key| {
                let topic = image.topic_by_id(key.topic_id).unwrap();
                let name = TopicPartition::new(&topic.name, key.partition);
                let log = node
                    .directories
                    .create_log(&name, key.topic_id, log_config.clone());
                ShardAssignedLog::new(key, log.unwrap(), None)
            });
            let setup = ShardThreadStartArgs {
                id: ShardId(id),
                node: node.clone(),
                image: Arc::new(image.clone()),
                logs: logs.collect(),
                senders: senders.clone(),
                mailbox,
                store: store.take().map(|it| it as _),
                joined: None,
                kraft: None,
                listeners: None,
            };
            let (shard, mailbox) = build(setup, None);
            let (mut drained, is_paused) = (
                Box::pin(drain(shard.clone(), mailbox)),
                are_others_paused.clone(),
            );
            ring::spawn(poll_fn(move |context| match id > 0 && is_paused.get() {
                true => Poll::Pending,
                false => drained.as_mut().poll(context),
            }));
            shards.push(shard);
        }
        let shard = shards[0].clone();
        inter_broker::start(&shard);
        let connections = Rc::default();
        ring::spawn(accept(shard.clone(), listener, Rc::clone(&connections)));
        TestNode {
            shard,
            shards,
            are_others_paused,
            connections,
            _directory: directory,
        }
    }

    async fn connect(&self) -> Link {
        let endpoint = endpoint_of(&self.shard, self.shard.node.broker_id).unwrap();
        let listeners = &self.shard.node.listener_security;
        Link::open(listeners, &endpoint, "client".into(), LATE)
            .await
            .unwrap()
    }

    fn partition(&self) -> Rc<Partition> {
        self.shard.partition(&KEY).unwrap()
    }

    fn log_end(&self) -> Offset {
        self.partition()
            .log()
            .map_or(Offset(-1), |log| log.log_end_offset())
    }

    /// Everything in the segments of the log.
    fn segments(&self) -> Vec<(String, Vec<u8>)> {
        let partition = self.partition();
        let log = partition.log().unwrap();
        let (size, directory) = (log.size_bytes() as usize, log.directory());
        let files = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap());
        let names = files.map(|file| (file.file_name().into_string().unwrap(), file.path()));
        let logs = names.filter(|(name, _)| name.ends_with(".log"));
        let mut logs: Vec<_> = logs
            .map(|(name, path)| (name, fs::read(path).unwrap()))
            .collect();
        logs.sort();
        let bytes: usize = logs.iter().map(|(_, bytes)| bytes.len()).sum();
        assert!(bytes >= size && size > 0, "{bytes} of {size} bytes");
        logs
    }

    /// All records as they are stored. Both nodes may begin segments at different offsets.
    fn stored(&self) -> Vec<u8> {
        let segments = self.segments().into_iter();
        segments.flat_map(|(_, bytes)| bytes).collect()
    }

    async fn assign(&self, assignment: &Assignment) {
        self.shard.update_role(&self.partition(), assignment).await;
    }

    /// Appends a batch, and returns its error.
    async fn append(&self, acks: Acks, value: &[u8]) -> ErrorCode {
        append(&self.partition(), acks, value).await
    }
}

async fn append(partition: &Rc<Partition>, acks: Acks, value: &[u8]) -> ErrorCode {
    let (outcome, received) = ring::event::oneshot();
    let wait = DelayedProduce {
        acks,
        deadline: ring::timer::now() + Duration::from_secs(60),
        gather: ResultCollector::new(1, |outcomes: Vec<AppendOutcome>| {
            outcome.send(outcomes[0].error)
        }),
        slot: 0,
    };
    partition.append(
        batch(value, BatchOptions::default()),
        AppendOrigin::Client,
        wait,
    );
    received.await.unwrap()
}

fn batch(value: &[u8], options: BatchOptions) -> Bytes {
    let mut batch = BatchBuilder::new(options);
    batch.append(&NewRecord {
        value: Some(value),
        ..Default::default()
    });
    Bytes::from(batch.finish())
}

async fn accept(
    shard: Rc<Shard>,
    listener: TcpListener,
    connections: Rc<RefCell<Vec<Rc<ClientConnection>>>>,
) {
    loop {
        let (stream, peer) = listener.accept().await.unwrap();
        stream.set_nodelay().unwrap();
        let connection = ClientConnection::new(0, peer, stream);
        connections.borrow_mut().push(connection.clone());
        let shard = shard.clone();
        ring::spawn(async move {
            let moved = connection.run(shard).await;
            assert!(moved.is_none(), "its clients need no other shard");
        });
    }
}

/// A response to AlterPartition that decides nothing.
#[derive(Clone, Copy)]
enum AlterPartitionFault {
    /// The request is rejected.
    Request(ErrorCode),
    /// The partition is rejected.
    Partition(ErrorCode),
    /// The partition is missing in the response.
    Missing,
}

/// Accepts every change of the in-sync replicas, unless it has [`AlterPartitionFault`]s.
#[derive(Default)]
struct TestController {
    /// The next responses to AlterPartition. Then changes are accepted.
    rejections: RefCell<VecDeque<AlterPartitionFault>>,
    /// The next responses to ControlledShutdown: an error code, and the number of partitions that the broker
    /// still leads.
    shutdown_responses: RefCell<VecDeque<(ErrorCode, usize)>>,
    /// The keys and versions of followers' requests.
    asked: RefCell<BTreeMap<i16, i16>>,
    isr: RefCell<Vec<BrokerId>>,
    partition_epoch: Cell<i32>,
}

impl TestController {
    async fn run(self: Rc<Self>, listener: TcpListener) {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            ring::spawn(self.clone().serve(stream));
        }
    }

    async fn serve(self: Rc<Self>, stream: TcpStream) {
        let mut reader = FrameReader::new(1 << 20);
        let mut frames = Vec::new();
        loop {
            let (buffer, limit) = reader.take_buffer();
            let (received, buffer) = stream.recv_at_most(buffer, limit).await;
            if !received.is_ok_and(|bytes| bytes > 0) {
                return;
            }
            reader.put_buffer(buffer, &mut frames).unwrap();
            for frame in frames.drain(..) {
                let response = Piece::Bytes(self.respond(&frame));
                stream.send_pieces(vec![response]).await.unwrap();
            }
        }
    }

    fn respond(&self, frame: &[u8]) -> Bytes {
        let (key, version) = (i16::from_be_bytes([frame[0], frame[1]]), frame[3].into());
        let spec = ApiKey::from_code(key).unwrap().spec();
        let mut decoder = WireDecoder::new(frame);
        let header_version = spec.request_header_version(version);
        let header = RequestHeader::decode(&mut decoder, header_version).unwrap();
        let mut encoder = WireEncoder::new();
        encoder.i32(0);
        let correlation_id = header.correlation_id;
        let header = ResponseHeader { correlation_id };
        let header_version = spec.response_header_version(version);
        header.encode(&mut encoder, header_version).unwrap();
        match spec.key {
            ApiKey::ApiVersions => {
                let alter_partition = ApiVersion {
                    api_key: ApiKey::AlterPartition.code(),
                    min_version: 0,
                    max_version: 3,
                };
                let response = ApiVersionsResponse {
                    api_keys: vec![alter_partition],
                    ..Default::default()
                };
                response.encode(&mut encoder, version).unwrap();
            }
            ApiKey::AlterPartition => {
                let request = AlterPartitionRequest::decode(&mut decoder, version).unwrap();
                let response = self.alter(&request);
                response.encode(&mut encoder, version).unwrap();
            }
            ApiKey::ControlledShutdown => {
                let request = ControlledShutdownRequest::decode(&mut decoder, version).unwrap();
                assert_eq!((request.broker_id, request.broker_epoch), (ONE.0, 1));
                let received = self.shutdown_responses.borrow_mut().pop_front();
                let (error, remaining) = received.expect("it is asked too often");
                let remaining_partitions = (0..remaining).map(|at| RemainingPartition {
                    topic_name: "t".into(),
                    partition_index: at as i32,
                });
                let response = ControlledShutdownResponse {
                    error_code: error.code(),
                    remaining_partitions: remaining_partitions.collect(),
                };
                response.encode(&mut encoder, version).unwrap();
            }
            other => self.respond_to_follower(other, version, &mut encoder),
        }
        let size = encoder.len() as i32 - 4;
        encoder.patch_i32(0, size);
        Bytes::from(encoder.finish().bytes)
    }

    fn alter(&self, request: &AlterPartitionRequest<'_>) -> AlterPartitionResponse<'static> {
        let [topic] = &request.topics[..] else {
            panic!("{request:?}")
        };
        let change = &topic.partitions[0];
        if let Some(rejection) = self.rejections.borrow_mut().pop_front() {
            return rejection.respond(topic.topic_id);
        }
        assert_eq!(change.partition_epoch, self.partition_epoch.get());
        self.partition_epoch.set(change.partition_epoch + 1);
        let isr: Vec<_> = change
            .new_isr_with_epochs
            .iter()
            .map(|it| it.broker_id)
            .collect();
        *self.isr.borrow_mut() = isr.iter().copied().map(BrokerId).collect();
        let partition = ResponsePartitionData {
            leader_id: request.broker_id,
            leader_epoch: change.leader_epoch,
            isr,
            partition_epoch: self.partition_epoch.get(),
            ..Default::default()
        };
        AlterPartitionResponse {
            topics: vec![ResponseTopicData {
                topic_id: topic.topic_id,
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        }
    }
}

impl AlterPartitionFault {
    fn respond(self, topic_id: Uuid) -> AlterPartitionResponse<'static> {
        let error_code = match self {
            AlterPartitionFault::Request(error) => error.code(),
            AlterPartitionFault::Partition(_) | AlterPartitionFault::Missing => 0,
        };
        let partition = match self {
            AlterPartitionFault::Partition(error) => Some(ResponsePartitionData {
                error_code: error.code(),
                ..Default::default()
            }),
            AlterPartitionFault::Request(_) | AlterPartitionFault::Missing => None,
        };
        let topics = partition.map(|partition| ResponseTopicData {
            topic_id,
            partitions: vec![partition],
            ..Default::default()
        });
        AlterPartitionResponse {
            error_code,
            topics: topics.into_iter().collect(),
            ..Default::default()
        }
    }
}

/// Two nodes with a replica each, of which the first leads alone.
struct Pair {
    one: TestNode,
    two: TestNode,
    controller: Rc<TestController>,
}

impl Pair {
    async fn start(settings: &[(&str, &str)]) -> Pair {
        Pair::with_replicas(settings, 1).await
    }

    /// With one or two partitions. The methods concern the first.
    async fn with_replicas(settings: &[(&str, &str)], replicas: i32) -> Pair {
        let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
        let [one, two, controller] =
            [ONE, TWO, CONTROLLER].map(|_| TcpListener::bind(any, 16).unwrap());
        let listeners = [(ONE, &one), (TWO, &two), (CONTROLLER, &controller)];
        let image = image(
            &listeners.map(|(id, it)| (id, it.local_addr().unwrap().port())),
            2,
        );
        let decides = Rc::new(TestController::default());
        *decides.isr.borrow_mut() = vec![ONE];
        ring::spawn(decides.clone().run(controller));
        let pair = Pair {
            one: TestNode::start(ONE, one, &image, settings, replicas),
            two: TestNode::start(TWO, two, &image, settings, replicas),
            controller: decides,
        };
        pair.elect(ONE, 1).await;
        pair
    }

    /// Begins a leader epoch with this leader.
    async fn elect(&self, leader: BrokerId, epoch: i32) {
        let assignment = self.assignment(leader, epoch);
        self.one.assign(&assignment).await;
        self.two.assign(&assignment).await;
    }

    /// The state of the partition in a new leader epoch.
    fn assignment(&self, leader: BrokerId, epoch: i32) -> Assignment {
        self.controller.partition_epoch.set(100 * epoch);
        Assignment {
            replicas: vec![ONE, TWO],
            directories: vec![Uuid::ZERO; 2],
            isr: self.controller.isr.borrow().clone(),
            removing: Vec::new(),
            adding: Vec::new(),
            leader: Some(leader),
            recovery: LeaderRecoveryState::Recovered,
            leader_epoch: LeaderEpoch(epoch),
            partition_epoch: PartitionEpoch(100 * epoch),
            eligible_leaders: Vec::new(),
            unclean: Vec::new(),
            elr: Vec::new(),
            last_eligible_leaders: Vec::new(),
            restored_end: None,
            move_rate: 0,
        }
    }

    async fn until_in_sync(&self) {
        until(|| self.controller.isr.borrow().len() == 2).await;
        until(|| self.one.log_end() == self.two.log_end()).await;
    }
}

fn image(brokers: &[(BrokerId, u16)], partitions: i32) -> MetadataImage {
    let mut records = Vec::new();
    for (id, port) in brokers {
        let registration = StandaloneBrokerRegistration {
            id: *id,
            epoch: BrokerEpoch(i64::from(id.0)),
            incarnation: TOPIC,
            endpoints: vec![AdvertisedEndpoint {
                name: "PLAINTEXT".into(),
                host: "localhost".into(),
                port: *port,
                security_protocol: 0,
            }],
            rack: Some(format!("rack-{id}")),
            log_dirs: Vec::new(),
        };
        records.push(register(&registration));
        records.push(advance(
            *id,
            registration.epoch,
            RegisteredBrokerState::Ready,
        ));
    }
    records.push(MetadataRecord::Topic(TopicRecord {
        name: "t".into(),
        topic_id: TOPIC,
    }));
    for partition_id in 0..partitions {
        records.push(MetadataRecord::Partition(PartitionRecord {
            partition_id,
            topic_id: TOPIC,
            replicas: vec![ONE.0, TWO.0],
            isr: vec![ONE.0],
            leader: ONE.0,
            ..Default::default()
        }));
    }
    let mut image = MetadataImage::new("cluster");
    for record in records {
        image.apply(&record).unwrap();
    }
    image
}

/// Waits for a state.
async fn until(is_reached: impl Fn() -> bool) {
    let deadline = ring::timer::now() + Duration::from_secs(20);
    while !is_reached() {
        assert!(ring::timer::now() < deadline, "the state is not reached");
        ring::timer::sleep(Duration::from_millis(1)).await;
    }
}

fn run(test: impl AsyncFnOnce()) {
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
    runtime.block_on(test());
}
