//! Metadata: returns brokers, topics and partitions. Requested topics that do not exist are created
//! if both sides allow it (KIP-4, 204, 516).

use std::borrow::Cow;
use std::collections::HashMap;
use std::hash::Hash;
use std::rc::Rc;

use broker::audit;
use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::partition_walker::yield_between_steps;
use broker::request::{ApiRequest, CloseReason, RequestOutcome};
use broker::shard::{METADATA_SHARD, Shard};
use cluster::inter_broker::forwarding::auto_topic_creation;
use cluster::metadata::change::MetadataChangeShardRequest;
use controller::image::{MetadataImage, PartitionImage, TopicImage};
use controller::topics::CommitOrValidate;
use controller::topics::internal::new_topic;
use controller::zk_broker::wire_topic_id;
use engine::TopicPartition;
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex};
use protocol::messages::metadata::in_frame::MetadataRequest;
use protocol::messages::metadata::{
    MetadataRequestTopic, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};
use protocol::topic_name;
use protocol::wire::{LazilyDecodedWireArray, WireEncoder};

use crate::handle::authorized_operations;
use crate::handle::duplicates::{DuplicateElementLookupResult, DuplicateRequestElementFinder};
use crate::handle::topics::reachable_brokers::{
    BrokersReachableByClients, await_first_controller, await_pending_image, controller_for_clients,
};

/// The first version that may identify topics by id.
const BY_ID_SINCE: i16 = 12;

/// The first version with LISTENER_NOT_FOUND.
const LISTENER_NOT_FOUND_SINCE: i16 = 6;

/// The number of topics that are created together.
const CREATED_TOGETHER_MAX: usize = 1000;
/// The number of bytes that are written before other tasks run.
const BYTES_A_TURN: usize = 256 * 1024;
/// The estimated size of a topic and a partition in the response, for which memory is reserved
/// before it is written.
const TOPIC_BYTES: usize = 100;
const PARTITION_BYTES: usize = 50;

enum MetadataRequestTopicSelection<'a> {
    All,
    ByName(LazilyDecodedWireArray<'a, MetadataRequestTopic<'a>>),
    ById(LazilyDecodedWireArray<'a, MetadataRequestTopic<'a>>),
}

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(MetadataRequest::decode)?;
    let version = request.version();
    let requested = requested(&body, version).map_err(CloseReason)?;
    await_first_controller(&shard).await;
    await_pending_image(&shard).await;
    let create = body.allow_auto_topic_creation && shard.config.auto_create_topics_enable;
    let (mut rejected, mut creation) = (HashMap::new(), RequestAuthorizer::UNRESTRICTED);
    if let MetadataRequestTopicSelection::ByName(topics) = requested
        && create
    {
        creation = authorizer
            .clone()
            .unless_cluster_allows(AclOperation::Create);
        let may_create = |name: &str| {
            let topic = AclResource::Topic(name);
            authorizer.allows_silently(AclOperation::Describe, topic)
                && creation.allows(AclOperation::Create, topic)
        };
        rejected = create_missing(&shard, &request, may_create, topics).await;
    }
    let image = shard.image();
    if let MetadataRequestTopicSelection::All = requested {
        request.wait_for_room(&shard, response_bytes(&image)).await;
    }
    let mut brokers = shard.node.brokers_for(&image, request.listener);
    if shard.node.is_cut_off() {
        brokers.retain(|it| it.id != shard.node.broker_id);
    }
    // After a response without brokers, librdkafka 2.10 and later may never connect again.
    let itself = image.brokers().filter(|it| it.id == shard.node.broker_id);
    let itself = (brokers.is_empty()).then(|| shard.node.addresses_of(itself, request.listener));
    let listed = itself.as_ref().unwrap_or(&brokers);
    let described = listed.iter().map(|broker| MetadataResponseBroker {
        node_id: broker.id.0,
        host: Cow::Borrowed(&broker.host),
        port: i32::from(broker.port),
        rack: broker.rack.as_deref().map(Cow::Borrowed),
    });
    let with_operations = body.include_cluster_authorized_operations && version <= 10;
    let response = MetadataResponse {
        brokers: described.collect(),
        cluster_id: Some(Cow::Borrowed(image.cluster_id())),
        controller_id: controller_for_clients(&shard, &brokers).0,
        cluster_authorized_operations: match with_operations {
            true => authorized_operations::of_cluster(&authorizer),
            false => authorized_operations::NOT_REQUESTED,
        },
        ..Default::default()
    };
    let count = match requested {
        MetadataRequestTopicSelection::All => image.topics().count(),
        MetadataRequestTopicSelection::ByName(topics)
        | MetadataRequestTopicSelection::ById(topics) => topics.len(),
    };
    let mut encoder = request.begin_response();
    response.begin(&mut encoder, version, count);
    let begins_at = encoder.len();
    let mut topics = MetadataResponseTopicEncoder {
        reachable: BrokersReachableByClients::new(&shard, &image, &brokers),
        image: &image,
        rejected,
        authorizer: &authorizer,
        creation,
        with_operations: body.include_topic_authorized_operations,
        version,
        count: 0,
        yielded_at: begins_at,
        encoder: &mut encoder,
    };
    topics.write(&requested).await;
    let described = topics.count;
    encoder.recount(begins_at, count, described);
    response.end_topics(&mut encoder, version);
    request.finish_response(encoder)
}

fn response_bytes(image: &MetadataImage) -> usize {
    let topics = image.topics();
    topics
        .map(|topic| TOPIC_BYTES + PARTITION_BYTES * topic.partitions.len())
        .sum()
}

fn requested<'a>(
    body: &MetadataRequest<'a>,
    version: i16,
) -> Result<MetadataRequestTopicSelection<'a>, String> {
    let Some(topics) = body.topics else {
        return Ok(MetadataRequestTopicSelection::All);
    };
    if version == 0 && topics.is_empty() {
        return Ok(MetadataRequestTopicSelection::All);
    }
    let mut by_id = false;
    for topic in &topics {
        if version < BY_ID_SINCE && (topic.name.is_none() || !topic.topic_id.is_zero()) {
            return Err(format!("Metadata version {version} asks for a topic by id"));
        }
        by_id |= !topic.topic_id.is_zero();
    }
    Ok(match by_id {
        true => MetadataRequestTopicSelection::ById(topics),
        false => MetadataRequestTopicSelection::ByName(topics),
    })
}

/// Creates the topics that do not exist, up to [`CREATED_TOGETHER_MAX`] at a time. Returns the
/// errors of those that could not be created.
async fn create_missing(
    shard: &Rc<Shard>,
    request: &ApiRequest,
    may_create: impl Fn(&str) -> bool,
    topics: LazilyDecodedWireArray<'_, MetadataRequestTopic<'_>>,
) -> HashMap<String, ErrorCode> {
    let mut rejected = HashMap::new();
    let mut names = topics.iter().filter_map(|topic| topic.name);
    loop {
        let image = shard.image();
        let considered = names.by_ref().take(CREATED_TOGETHER_MAX);
        let (mut count, mut missing) = (0, Vec::new());
        for name in considered {
            count += 1;
            if image.topic(&name).is_none() && !rejected.contains_key(&*name) && may_create(&name) {
                missing.push(name.into_owned());
            }
        }
        if !missing.is_empty() {
            rejected.extend(create(shard, request, missing).await);
        }
        if count < CREATED_TOGETHER_MAX {
            return rejected;
        }
        ring::yield_now().await;
    }
}

async fn create(
    shard: &Rc<Shard>,
    request: &ApiRequest,
    missing: Vec<String>,
) -> Vec<(String, ErrorCode)> {
    if let Some(status) = shard.node.kraft_control() {
        auto_topic_creation::create(shard, status, missing, Some(request)).await;
        return Vec::new();
    }
    let settings = shard.node.internal_topics(&shard.image());
    let new = missing.iter().map(|it| new_topic(it, &settings)).collect();
    let change = MetadataChangeShardRequest::new_topics(&shard.node, new, CommitOrValidate::Commit);
    let change = change.limited_by(&request.quotas);
    let results = shard.send_request(METADATA_SHARD, change).await;
    let created = results
        .iter()
        .flatten()
        .filter(|(_, result)| result.is_ok());
    audit::creator(request)(&mut created.map(|(name, _)| name.as_str()));
    let rejected: Vec<_> = match results {
        Err(rejection) => missing
            .into_iter()
            .map(|name| (name, rejection.clone()))
            .collect(),
        Ok(results) => results
            .into_iter()
            .filter_map(|(name, result)| Some((name, result.err()?)))
            // They were created concurrently.
            .filter(|(_, rejection)| rejection.code != ErrorCode::TopicAlreadyExists)
            .collect(),
    };
    static LINES: LineLimit = LineLimit::few();
    if let Some((name, rejection)) = rejected.first()
        && let Some(more) = LINES.due(name)
    {
        tracing::warn!(
            topic = %Quoted(name),
            error = rejection.code.name(),
            reason = %Quoted(rejection.message.as_deref().unwrap_or_default()),
            "could not create a topic that a client asks for{more}"
        );
    }
    let rejected = rejected.into_iter();
    rejected.map(|(name, error)| (name, error.code)).collect()
}

/// Writes the topics of a response, without duplicates.
struct MetadataResponseTopicEncoder<'a> {
    reachable: BrokersReachableByClients<'a>,
    image: &'a MetadataImage,
    rejected: HashMap<String, ErrorCode>,
    authorizer: &'a RequestAuthorizer,
    /// Decides on the creation of missing topics; unrestricted if none are to be created.
    creation: RequestAuthorizer,
    with_operations: bool,
    version: i16,
    count: usize,
    /// The size of the response when other tasks last ran.
    yielded_at: usize,
    encoder: &'a mut WireEncoder,
}

impl MetadataResponseTopicEncoder<'_> {
    async fn write(&mut self, requested: &MetadataRequestTopicSelection<'_>) {
        match requested {
            MetadataRequestTopicSelection::All => {
                for (n, topic) in self.image.topics().enumerate() {
                    let resource = AclResource::Topic(&topic.name);
                    if self
                        .authorizer
                        .allows_quietly(AclOperation::Describe, resource)
                    {
                        self.put(known(&self.reachable, topic, self.version));
                    }
                    self.yield_between_steps(n).await;
                }
            }
            MetadataRequestTopicSelection::ById(topics) => {
                let id_at = |place| topics.at(place).topic_id;
                self.write_each(topics, id_at, Self::put_by_id).await;
            }
            MetadataRequestTopicSelection::ByName(topics) => {
                let name_at = |place| topics.at(place).name;
                self.write_each(topics, name_at, Self::put_by_name).await;
            }
        }
    }

    async fn write_each<'t, K: Hash + Eq>(
        &mut self,
        topics: &LazilyDecodedWireArray<'t, MetadataRequestTopic<'t>>,
        key_at: impl Fn(u32) -> K,
        put: impl Fn(&mut Self, MetadataRequestTopic<'t>),
    ) {
        let mut names = DuplicateRequestElementFinder::new(topics.len());
        let mut each = topics.iter();
        for n in 0..topics.len() {
            let place = each.bytes_left();
            let topic = each.next().expect("there are more topics");
            if names.add(place, &key_at(place), &key_at) == DuplicateElementLookupResult::First {
                put(self, topic);
            }
            self.yield_between_steps(n).await;
        }
    }

    /// Lets other tasks run after a number of topics or bytes, since the size of topics varies.
    async fn yield_between_steps(&mut self, n: usize) {
        if self.encoder.len() - self.yielded_at >= BYTES_A_TURN {
            self.yielded_at = self.encoder.len();
            ring::yield_now().await;
        }
        yield_between_steps(n).await;
    }

    fn put_by_id(&mut self, requested: MetadataRequestTopic<'_>) {
        if requested.topic_id.is_zero() {
            return;
        }
        let found = self.image.topic_by_id(requested.topic_id);
        let found = found.ok_or(ErrorCode::UnknownTopicId).and_then(|topic| {
            let resource = AclResource::Topic(&topic.name);
            self.authorizer.check(AclOperation::Describe, resource)?;
            Ok(topic)
        });
        match found {
            Ok(topic) => self.put(known(&self.reachable, topic, self.version)),
            Err(error) => self.put_bare(MetadataResponseTopic {
                error_code: error.code(),
                name: None,
                topic_id: requested.topic_id,
                ..Default::default()
            }),
        }
    }

    fn put_by_name(&mut self, requested: MetadataRequestTopic<'_>) {
        let Some(name) = requested.name else {
            return;
        };
        let (found, resource) = (self.image.topic(&name), AclResource::Topic(&name));
        let is_allowed = self.authorizer.allows(AclOperation::Describe, resource)
            && (found.is_some()
                || self
                    .creation
                    .allows_silently(AclOperation::Create, resource));
        match found {
            _ if !is_allowed => self.put_bare(MetadataResponseTopic {
                error_code: ErrorCode::TopicAuthorizationFailed.code(),
                name: Some(Cow::Borrowed(&name)),
                ..Default::default()
            }),
            Some(topic) => self.put(known(&self.reachable, topic, self.version)),
            None => {
                let rejected = self.rejected.get(&*name).copied();
                self.put(unknown(&name, rejected));
            }
        }
    }

    fn put(&mut self, mut topic: MetadataResponseTopic<'_>) {
        if let Some(name) = topic.name.as_deref().filter(|_| self.with_operations) {
            topic.topic_authorized_operations =
                authorized_operations::of_topic(self.authorizer, name);
        }
        self.put_bare(topic);
    }

    /// Writes a topic without authorized operations.
    fn put_bare(&mut self, topic: MetadataResponseTopic<'_>) {
        topic.write(self.encoder, self.version);
        self.count += 1;
    }
}

fn known<'a>(
    reachable: &BrokersReachableByClients<'_>,
    topic: &'a TopicImage,
    version: i16,
) -> MetadataResponseTopic<'a> {
    let mut is_logged = false;
    let partitions = topic.partitions.iter().map(|(index, partition)| {
        let key = TopicIdPartition {
            topic_id: topic.id,
            partition: *index,
        };
        let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect();
        // Clients of version 0 expect that they can reach all replicas.
        let (replicas, isr) = match version {
            0 => (
                reachable.only(&partition.replicas),
                reachable.only(&partition.isr),
            ),
            _ => ((&*partition.replicas).into(), (&*partition.isr).into()),
        };
        let all = partition.replicas.len() + partition.isr.len();
        let leader = reachable.leader(&key, partition);
        if let Err(error) = leader
            && !std::mem::replace(&mut is_logged, true)
        {
            log_no_leader(&topic.name, *index, partition, error);
        }
        let error = match leader {
            Ok(_) if replicas.len() + isr.len() < all => ErrorCode::ReplicaNotAvailable,
            Ok(_) => ErrorCode::None,
            Err(ErrorCode::ListenerNotFound) if version < LISTENER_NOT_FOUND_SINCE => {
                ErrorCode::LeaderNotAvailable
            }
            Err(error) => error,
        };
        MetadataResponsePartition {
            error_code: error.code(),
            partition_index: index.0,
            leader_id: leader.unwrap_or(BrokerId::NONE).0,
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: ids(&replicas),
            isr_nodes: ids(&isr),
            offline_replicas: reachable.offline_replicas(&key, partition),
        }
    });
    MetadataResponseTopic {
        error_code: ErrorCode::None.code(),
        name: Some(Cow::Borrowed(&topic.name)),
        topic_id: wire_topic_id(topic.id),
        is_internal: topic_name::is_internal(&topic.name),
        partitions: partitions.collect(),
        ..Default::default()
    }
}

fn log_no_leader(topic: &str, index: PartitionIndex, state: &PartitionImage, error: ErrorCode) {
    static LINES: LineLimit = LineLimit::few();
    let is_new = state.leader_epoch.0 < 0;
    let Some(more) = LINES.due((topic, is_new, state.leader)) else {
        return;
    };
    let partition = TopicPartition::new(topic, index);
    let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<_>>();
    let (replicas, isr) = (ids(&state.replicas), ids(&state.isr));
    let reason = match (state.leader, error) {
        (None, _) if is_new => {
            tracing::info!(%partition, ?replicas, "clients wait for a partition: the controller has sent no leader yet{more}");
            return;
        }
        (None, _) => {
            "it has no leader until a replica with all committed records is available".to_owned()
        }
        (Some(leader), ErrorCode::ListenerNotFound) => {
            format!("its leader {leader} does not have their listener")
        }
        (Some(leader), _) => format!("its leader {leader} is offline"),
    };
    tracing::warn!(%partition, ?replicas, ?isr, "clients cannot use a partition: {reason}{more}");
}

fn unknown(name: &str, rejected: Option<ErrorCode>) -> MetadataResponseTopic<'_> {
    let error = match rejected {
        Some(error) => error,
        None if topic_name::validate(name).is_err() => ErrorCode::InvalidTopicException,
        None => ErrorCode::UnknownTopicOrPartition,
    };
    MetadataResponseTopic {
        error_code: error.code(),
        name: Some(Cow::Borrowed(name)),
        is_internal: topic_name::is_internal(name),
        ..Default::default()
    }
}
